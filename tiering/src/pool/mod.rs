//! The threads that convert records to Parquet and maintain tables.
//!
//! They use idle CPU time where there is some, and otherwise the share that `share` gives them.
//!
//! A job *starves* if it is in Linux's idle scheduling class and hardly gets a CPU. Only root could raise its priority, so it is
//! stopped and begun again on a new thread.
//!
//! Invariants:
//! - At most `size` conversions and one maintenance job run at once, so a merge that takes minutes delays no new rows.
//! - Further conversions run in *spare* slots. These get only idle time, and none is given out for a while once that is short.
//! - Each job has its own thread, which ends with it, so an idle broker has none.
//! - `stop` returns soon, once no job runs. A job that waits for an unresponsive store is cancelled, which is no worse than a
//!   crash.
//!
//! Called by the lake write task and by table maintenance.

mod scheduler;
mod share;

use crate::LakeError::{self, Retry};
use crate::Reason;
use crate::usage::LakeJob;
use parking_lot::Mutex;
use scheduler::ProcThread;
use share::{CpuShare, StarvationDetector, ThreadPriority};
use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// How long a job may take to end once it was told to.
const STOP_GRACE: Duration = Duration::from_secs(3);

/// Tells a running job to stop, because the broker is stopping or the job is to be restarted.
#[derive(Clone, Debug, Default)]
pub struct StopFlag {
    signal: Arc<StopSignal>,
    /// The flag also counts as set once this job starves.
    job: Option<Arc<JobState>>,
}

#[derive(Debug, Default)]
struct StopSignal {
    is_set: AtomicBool,
    waiters: Notify,
}

/// The state of one job for starvation checks.
#[derive(Debug, Default)]
struct JobState {
    /// Set only if the job is in the idle scheduling class.
    thread: OnceLock<ProcThread>,
    starvation: Mutex<StarvationDetector>,
    is_starved: AtomicBool,
    is_awaited: AtomicBool,
    is_spare: bool,
}

impl JobState {
    fn record(&self, share: &Mutex<CpuShare>, priority: ThreadPriority, ran_ms: u64, waited_ms: u64) {
        if self.is_spare {
            share.lock().record_spare_job(ran_ms, waited_ms);
        } else {
            share.lock().record_job(priority, ran_ms, waited_ms);
        }
    }
}

impl StopFlag {
    pub fn is_set(&self) -> bool {
        self.signal.is_set.load(Ordering::Acquire)
            || self.job.as_ref().is_some_and(|job| job.is_starved.load(Ordering::Acquire))
    }

    pub fn set(&self) {
        self.signal.is_set.store(true, Ordering::Release);
        self.signal.waiters.notify_waiters();
    }

    /// Stops only the job whose flag this is. See `JobPool::stop_flag_of`.
    pub fn stop_job(&self) {
        if let Some(job) = &self.job {
            job.is_starved.store(true, Ordering::Release);
        }
    }

    /// Returns when the flag is set.
    async fn wait(&self) {
        let notified = self.signal.waiters.notified();
        tokio::pin!(notified);
        // Register before the check, so that a flag set in between still wakes us.
        notified.as_mut().enable();
        if !self.is_set() {
            notified.await;
        }
    }
}

/// Runs each job on a thread of its own, and limits how many run at once.
pub struct JobPool {
    conversion_slots: Arc<Semaphore>,
    /// How many conversion slots there are, free or taken.
    size: u32,
    spare_slots: Arc<Semaphore>,
    spare_size: u32,
    /// The single slot for maintenance.
    maintenance: Arc<Semaphore>,
    stop: StopFlag,
    share: Arc<Mutex<CpuShare>>,
    /// No job has a lower priority.
    priority_min: ThreadPriority,
    /// The jobs that are stopped if they starve.
    watched_jobs: Mutex<Vec<Weak<JobState>>>,
}

/// The right to run one job, and the lowest priority that the job may get.
pub struct JobSlot {
    _permit: OwnedSemaphorePermit,
    job: Arc<JobState>,
    priority_min: ThreadPriority,
}

impl JobSlot {
    fn new(permit: OwnedSemaphorePermit, priority_min: ThreadPriority) -> JobSlot {
        JobSlot { _permit: permit, job: Arc::default(), priority_min }
    }

    /// Somebody waits for the job, so it runs at ordinary priority.
    pub fn hurry(&self) {
        self.job.is_awaited.store(true, Ordering::Relaxed);
    }
}

/// How many blocking calls of commits run at once.
const TASK_THREADS: usize = 4;

/// Threads of low priority for tasks that wait for the store most of the time: commits of tables. Started when first
/// needed.
#[derive(Default)]
pub struct CommitRuntime(OnceLock<Option<Runtime>>);

impl CommitRuntime {
    /// The runtime to spawn on; the caller's own if no thread can be started.
    pub fn handle(&self) -> Handle {
        match self.0.get_or_init(|| Self::start().ok()) {
            Some(runtime) => runtime.handle().clone(),
            None => Handle::current(),
        }
    }

    fn start() -> io::Result<Runtime> {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(TASK_THREADS)
            .thread_name("lake-commit")
            .on_thread_start(|| scheduler::set_priority(ThreadPriority::Low))
            .enable_time()
            .build()
    }
}

impl Drop for CommitRuntime {
    fn drop(&mut self) {
        // A runtime must not be waited for on a thread of another one.
        if let Some(Some(runtime)) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts a thread for each core to read tables for consumers. They give way to the threads that serve clients, but get a quarter
/// of a busy core, because a consumer waits for them.
pub fn reader_runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .thread_name("lake-read")
        .on_thread_start(|| scheduler::set_priority(ThreadPriority::Middle))
        .enable_all()
        .build()
}

impl JobPool {
    pub fn new(size: u32) -> JobPool {
        let size = size.max(1);
        let slots = |count: u32| Arc::new(Semaphore::new(count as usize));
        JobPool {
            conversion_slots: slots(size),
            size,
            spare_slots: slots(0),
            spare_size: 0,
            maintenance: slots(1),
            stop: StopFlag::default(),
            share: Arc::default(),
            priority_min: ThreadPriority::Idle,
            watched_jobs: Mutex::default(),
        }
    }

    /// The same pool with so many spare slots.
    pub fn with_spare_slots(self, spare_size: u32) -> JobPool {
        JobPool { spare_slots: Arc::new(Semaphore::new(spare_size as usize)), spare_size, ..self }
    }

    /// A pool for one job at a time that shares this pool's CPU priority state.
    pub fn side_pool(&self) -> JobPool {
        JobPool { share: self.share.clone(), ..JobPool::new(1) }
    }

    /// The same for `size` jobs at once. They may be long, so like maintenance they never get the idle class.
    pub fn side_pool_of(&self, size: u32) -> JobPool {
        JobPool { share: self.share.clone(), priority_min: ThreadPriority::Low, ..JobPool::new(size) }
    }

    /// A pool for jobs that rows or a query wait for. Such a job cannot be restarted when it starves, so it has the priority of
    /// the thread that calls `run`.
    pub fn awaited(size: u32) -> JobPool {
        JobPool { priority_min: ThreadPriority::Ordinary, ..JobPool::new(size) }
    }

    /// Like `stop_flag`, but also set if the slot's job starves. For a job that is restarted after it was stopped.
    pub fn stop_flag_of(&self, slot: &JobSlot) -> StopFlag {
        let mut watched_jobs = self.watched_jobs.lock();
        watched_jobs.retain(|job| job.strong_count() > 0);
        watched_jobs.push(Arc::downgrade(&slot.job));
        StopFlag { signal: self.stop.signal.clone(), job: Some(slot.job.clone()) }
    }

    /// Stops starving jobs that use `stop_flag_of`, so that they restart at a higher priority. Call it at least once a second.
    pub fn stop_starved(&self, now_ms: i64) {
        let watched_jobs: Vec<Arc<JobState>> =
            self.watched_jobs.lock().iter().filter_map(Weak::upgrade).collect();
        for job in watched_jobs {
            let Some(thread) = job.thread.get() else { continue };
            let Some(times) = thread.cpu_times() else { continue };

            // `check` gives a time only if the job starves: runnable for half a second, with at most a tenth of a CPU.
            if let Some(waited_ms) = job.starvation.lock().check(now_ms, thread.is_runnable(), times.ran_ms) {
                job.is_starved.store(true, Ordering::Release);
                // It counts as a job that ran for 0 ms and only waited, so the next ones leave the idle class.
                job.record(&self.share, ThreadPriority::Idle, 0, waited_ms);
            }
        }
        self.share.lock().tick(now_ms);
    }

    pub fn stop_flag(&self) -> StopFlag {
        self.stop.clone()
    }

    /// A free slot, if there is one and the pool is not stopping.
    pub fn slot(&self) -> Option<JobSlot> {
        if self.stop.is_set() {
            return None;
        }
        let permit = self.conversion_slots.clone().try_acquire_owned().ok()?;
        Some(JobSlot::new(permit, self.priority_min))
    }

    /// A free spare slot, while there is idle time. Its job must use `stop_flag_of`, because it may never get a CPU.
    pub fn spare_slot(&self) -> Option<JobSlot> {
        if self.stop.is_set() || !self.share.lock().has_idle_time() {
            return None;
        }

        let permit = self.spare_slots.clone().try_acquire_owned().ok()?;
        let job = Arc::new(JobState { is_spare: true, ..JobState::default() });
        Some(JobSlot { _permit: permit, job, priority_min: ThreadPriority::Idle })
    }

    /// Waits for a free slot; `None` if the pool is stopping.
    pub async fn next_slot(&self) -> Option<JobSlot> {
        self.wait_for_slot(&self.conversion_slots, self.priority_min).await
    }

    /// Waits for the maintenance slot; `None` if the pool is stopping.
    ///
    /// Its job never gets the idle class, because it runs for seconds or minutes. Linux would take its core for free and wake the
    /// machine's other programs there, but let them wait for its time slice if they are in another session or cgroup.
    pub async fn maintenance_slot(&self) -> Option<JobSlot> {
        self.wait_for_slot(&self.maintenance, self.priority_min.max(ThreadPriority::Low)).await
    }

    async fn wait_for_slot(&self, slots: &Arc<Semaphore>, priority_min: ThreadPriority) -> Option<JobSlot> {
        // The semaphore is never closed.
        let permit = slots.clone().acquire_owned().await.ok()?;
        if self.stop.is_set() {
            return None;
        }
        Some(JobSlot::new(permit, priority_min))
    }

    /// Like `run`, and waits for the job's result. The job goes on if the caller stops waiting.
    pub async fn result_of<T: Send + 'static>(
        &self,
        slot: JobSlot,
        job: impl AsyncFnOnce() -> Result<T, LakeError> + Send + 'static,
    ) -> Result<T, LakeError> {
        let (sender, receiver) = oneshot::channel();
        let run = move || async move { drop(sender.send(job().await)) };
        self.run(slot, run).map_err(|e| Retry(Reason::of(e).at("a thread could not be started")))?;
        receiver.await.unwrap_or_else(|_| Err(Retry("it was interrupted".into())))
    }

    /// Runs a job to its end on a thread of its own. Its cost counts for the caller's `LakeJob`.
    pub fn run<F>(&self, slot: JobSlot, job: impl FnOnce() -> F + Send + 'static) -> io::Result<()>
    where
        F: Future<Output = ()>,
    {
        let stop = self.stop.clone();
        let share = self.share.clone();
        let counted_for = LakeJob::current();
        let is_awaited = slot.job.is_awaited.load(Ordering::Relaxed);
        let priority_min = if is_awaited { ThreadPriority::Ordinary } else { slot.priority_min };

        // The thread that sends jobs' temporary files to the disk starts here, because it would inherit the low priority of a job
        // that started it.
        storage::disk::Spill::start_thread();
        std::thread::Builder::new().name("lake".into()).spawn(move || {
            let work = || block_on_job(|| counted_for.run(job()), &stop);
            run_at_shared_priority(&share, priority_min, &slot.job, work);
            // This moves the whole slot into the thread, so that its permit is held until the job has ended.
            drop(slot);
        })?;
        Ok(())
    }

    /// Tells running jobs to end and waits until they have.
    pub async fn stop(&self) {
        self.stop.set();
        // The semaphores are never closed.
        drop(self.conversion_slots.acquire_many(self.size).await);
        drop(self.spare_slots.acquire_many(self.spare_size).await);
        drop(self.maintenance.acquire().await);
    }
}

/// Gives this thread the priority that `share` advises, does the work, and tells `share` how long it waited for a CPU.
fn run_at_shared_priority(
    share: &Mutex<CpuShare>,
    priority_min: ThreadPriority,
    job: &JobState,
    work: impl FnOnce(),
) {
    let priority = if job.is_spare { priority_min } else { share.lock().priority().max(priority_min) };
    let thread = ProcThread::current();
    if priority == ThreadPriority::Idle
        && let Some(thread) = &thread
    {
        job.thread.get_or_init(|| thread.clone());
    }
    scheduler::set_priority(priority);

    work();

    // `stop_starved` has already recorded the wait of a starved job.
    if let Some(times) = thread.and_then(|thread| thread.cpu_times())
        && !job.is_starved.load(Ordering::Acquire)
    {
        job.record(share, priority, times.ran_ms, times.waited_ms);
    }
}

/// Runs a job on this thread. It is cancelled if it still waits for something `STOP_GRACE` after the stop.
fn block_on_job<F: Future<Output = ()>>(job: impl FnOnce() -> F, stop: &StopFlag) {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_time().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            tracing::error!("a lake thread has no runtime: {e}");
            return;
        }
    };

    let overdue = async {
        stop.wait().await;
        tokio::time::sleep(STOP_GRACE).await;
    };
    runtime.block_on(async {
        tokio::select! {
            biased;
            () = job() => {}
            () = overdue => tracing::info!("lake: a job was interrupted by the stop"),
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `policy` as the kernel counts them.
    const IDLE_CLASS: i32 = 5;
    const BATCH_CLASS: i32 = 3;

    /// A pool that has seen idle time.
    fn idle_pool() -> JobPool {
        let pool = JobPool::new(1);
        pool.share.lock().record_job(ThreadPriority::Low, 1_000, 0);
        pool
    }

    /// The scheduling class of this thread; 0 is the normal one, and what systems without classes have.
    fn class() -> i32 {
        let Ok(text) = std::fs::read_to_string("/proc/thread-self/stat") else { return 0 };
        // Field 41, after the name in brackets, which may hold spaces.
        let (_, fields) = text.rsplit_once(") ").unwrap();
        fields.split(' ').nth(38).unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn jobs_are_few_and_nice() {
        let pool = idle_pool();
        let (tx, rx) = std::sync::mpsc::channel();
        let slot = pool.slot().unwrap();
        assert!(pool.slot().is_none(), "the pool has one");
        let stop = pool.stop_flag();
        pool.run(slot, move || async move {
            tx.send(rustix::process::getpriority_process(None).unwrap()).unwrap();
            tx.send(class()).unwrap();
            while !stop.is_set() {
                tokio::task::yield_now().await;
            }
            tx.send(-1).unwrap();
        })
        .unwrap();

        assert_eq!(rx.recv().unwrap(), ThreadPriority::Idle.nice());
        assert_eq!(rx.recv().unwrap(), if cfg!(target_os = "linux") { IDLE_CLASS } else { 0 });
        assert_ne!(
            rustix::process::getpriority_process(None).unwrap(),
            ThreadPriority::Idle.nice(),
            "only the thread's own"
        );
        assert_eq!(class(), 0, "only the thread's own");

        pool.stop().await;
        assert_eq!(rx.try_recv(), Ok(-1), "stop waits for the job");
        assert!(pool.slot().is_none(), "and nothing starts any more");
        assert!(pool.maintenance_slot().await.is_none(), "of either kind");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_job_that_starves_is_stopped_and_the_next_gets_a_share() {
        let pool = idle_pool();
        let (tx, rx) = std::sync::mpsc::channel();
        let slot = pool.slot().unwrap();
        let stop = pool.stop_flag_of(&slot);
        let spin = move || async move {
            while !stop.is_set() {
                std::hint::spin_loop();
            }
            tx.send(()).unwrap();
        };
        pool.run(slot, spin).unwrap();

        // By a clock that races, it hardly runs.
        for hours in 0.. {
            pool.stop_starved(hours * 3_600_000);
            if rx.try_recv().is_ok() {
                break;
            }
        }
        assert!(
            !pool.stop_flag().is_set() && pool.side_pool().share.lock().priority() > ThreadPriority::Idle
        );
    }

    #[tokio::test]
    async fn a_job_that_rows_wait_for_does_not_rely_on_idle_time() {
        let pool = JobPool { share: idle_pool().share, ..JobPool::awaited(1) };
        let (tx, rx) = std::sync::mpsc::channel();
        let nice = || rustix::process::getpriority_process(None).unwrap();
        pool.run(pool.slot().unwrap(), move || async move { tx.send((nice(), class())).unwrap() }).unwrap();
        assert_eq!(
            rx.recv().unwrap(),
            (nice().max(0), if cfg!(target_os = "linux") { BATCH_CLASS } else { 0 })
        );
    }

    #[tokio::test]
    async fn maintenance_stays_out_of_the_idle_class() {
        let pool = idle_pool();
        let seen = pool.result_of(pool.maintenance_slot().await.unwrap(), async || Ok(class())).await;
        assert_eq!(seen, Ok(if cfg!(target_os = "linux") { BATCH_CLASS } else { 0 }));
    }

    #[tokio::test]
    async fn tasks_are_nice_too_and_may_outlive_their_owner() {
        let tasks = CommitRuntime::default();
        let seen =
            tasks.handle().spawn(async { (class(), tokio::task::spawn_blocking(class).await.unwrap()) });
        let batch = if cfg!(target_os = "linux") { BATCH_CLASS } else { 0 };
        assert_eq!(seen.await.unwrap(), (batch, batch));
        tasks.handle().spawn(std::future::pending::<()>());
        drop(tasks);
    }

    #[tokio::test]
    async fn a_job_that_hears_nothing_from_its_store_does_not_hold_the_stop_up() {
        let pool = JobPool::new(1);
        let slot = pool.slot().unwrap();
        pool.run(slot, std::future::pending).unwrap();
        pool.stop().await;
        assert!(pool.conversion_slots.try_acquire().is_ok(), "its thread is gone");
    }

    #[tokio::test]
    async fn upkeep_takes_no_slot_of_conversions() {
        let pool = JobPool::new(1);
        let maintenance = pool.maintenance_slot().await.unwrap();
        assert!(pool.slot().is_some(), "a conversion need not wait for it");
        let stop = pool.stop_flag();
        let (tx, rx) = std::sync::mpsc::channel();
        pool.run(maintenance, move || async move {
            while !stop.is_set() {
                tokio::task::yield_now().await;
            }
            tx.send(()).unwrap();
        })
        .unwrap();
        assert!(pool.maintenance.clone().try_acquire_owned().is_err(), "one job of upkeep at a time");
        pool.stop().await;
        assert_eq!(rx.try_recv(), Ok(()), "stop waits for it");
    }
}
