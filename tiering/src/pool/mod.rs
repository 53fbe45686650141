//! The threads that convert ranges and maintain tables.
//!
//! They use idle CPU time where there is some, and otherwise the share that `machine::share` gives them.
//!
//! Invariants:
//! - At most `size` conversions and one maintenance job run at once, so a merge that takes minutes delays no new rows.
//! - Each job has its own thread, which ends with it, so an idle broker has none.
//! - `stop` returns soon, once no job runs. A job that waits for an unresponsive store is cancelled, which is no worse than a
//!   crash.
//!
//! Called by the lake write task and by table maintenance.

mod scheduler;

use crate::LakeError::{self, Retry};
use crate::machine::share::{Hunger, Priority, Share};
use parking_lot::Mutex;
use scheduler::Thread;
use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// How long a job may take to end once it was told to.
const END: Duration = Duration::from_secs(3);

/// Tells a running job to stop, because the broker is stopping or the job is to be restarted.
#[derive(Clone, Debug, Default)]
pub struct StopFlag(Arc<(AtomicBool, Notify)>, Option<Arc<Job>>);

/// The state of one job for starvation checks.
#[derive(Debug, Default)]
struct Job {
    /// Set only if the job is in the idle scheduling class.
    thread: OnceLock<Thread>,
    hunger: Mutex<Hunger>,
    is_starved: AtomicBool,
    is_awaited: AtomicBool,
}

impl StopFlag {
    pub fn is_set(&self) -> bool {
        self.0.0.load(Ordering::Acquire)
            || self.1.as_ref().is_some_and(|job| job.is_starved.load(Ordering::Acquire))
    }

    pub fn set(&self) {
        self.0.0.store(true, Ordering::Release);
        self.0.1.notify_waiters();
    }

    /// Returns when the flag is set.
    async fn wait(&self) {
        let told = self.0.1.notified();
        tokio::pin!(told);
        // Register before the check, so that a flag set in between still wakes us.
        told.as_mut().enable();
        if !self.is_set() {
            told.await;
        }
    }
}

pub struct Pool {
    free: Arc<Semaphore>,
    size: u32,
    upkeep: Arc<Semaphore>,
    stop: StopFlag,
    share: Arc<Mutex<Share>>,
    /// No job has a lower priority.
    floor: Priority,
    jobs: Mutex<Vec<Weak<Job>>>,
}

/// The right to run one job, and the lowest priority that the job may get.
pub struct Slot(OwnedSemaphorePermit, Arc<Job>, Priority);

impl Slot {
    /// Somebody waits for the job, so it runs at ordinary priority.
    pub fn hurry(&self) {
        self.1.is_awaited.store(true, Ordering::Relaxed);
    }
}

/// Blocking calls of tasks that run at once.
const TASK_THREADS: usize = 4;

/// Threads of low priority for tasks that wait for the store most of the time: commits of tables. Started when first
/// needed.
#[derive(Default)]
pub struct Tasks(OnceLock<Option<Runtime>>);

impl Tasks {
    /// Where to spawn; the caller's own runtime if no thread can be started.
    pub fn handle(&self) -> Handle {
        let start = || {
            let mut threads = tokio::runtime::Builder::new_multi_thread();
            threads.worker_threads(1).max_blocking_threads(TASK_THREADS).thread_name("lake-commit");
            threads.on_thread_start(|| scheduler::take(Priority::Low)).enable_time().build().ok()
        };
        self.0.get_or_init(start).as_ref().map_or_else(Handle::current, |rt| rt.handle().clone())
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        // A runtime must not be waited for on a thread of another one.
        if let Some(Some(runtime)) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts a thread for each core to read tables for consumers. They give way to the threads that serve clients, but get a quarter
/// of a busy core, because a consumer waits for them.
pub fn readers() -> io::Result<Runtime> {
    let mut threads = tokio::runtime::Builder::new_multi_thread();
    threads
        .thread_name("lake-read")
        .on_thread_start(|| scheduler::take(Priority::Middle))
        .enable_all()
        .build()
}

impl Pool {
    pub fn new(size: u32) -> Pool {
        let size = size.max(1);
        let slots = |n: u32| Arc::new(Semaphore::new(n as usize));
        Pool {
            free: slots(size),
            size,
            upkeep: slots(1),
            stop: StopFlag::default(),
            share: Arc::default(),
            floor: Priority::Idle,
            jobs: Mutex::default(),
        }
    }

    /// A pool for one job at a time that shares this pool's CPU priority state.
    pub fn beside(&self) -> Pool {
        Pool { share: self.share.clone(), ..Pool::new(1) }
    }

    /// A pool for jobs that rows or a query wait for. Such a job cannot be restarted when it starves, so it has the priority of
    /// the thread that calls `run`.
    pub fn awaited(size: u32) -> Pool {
        Pool { floor: Priority::Ordinary, ..Pool::new(size) }
    }

    /// Like `stop_flag`, but also set if the slot's job starves. For a job that is restarted after it was stopped.
    pub fn stop_flag_of(&self, slot: &Slot) -> StopFlag {
        let mut jobs = self.jobs.lock();
        jobs.retain(|job| job.strong_count() > 0);
        jobs.push(Arc::downgrade(&slot.1));
        StopFlag(self.stop.0.clone(), Some(slot.1.clone()))
    }

    /// Stops starving jobs that use `stop_flag_of`, so that they restart at a higher priority. Call it at least once a second.
    pub fn stop_starved(&self, now_ms: i64) {
        let jobs: Vec<Arc<Job>> = self.jobs.lock().iter().filter_map(Weak::upgrade).collect();
        for job in jobs {
            let Some((thread, (ran_ms, _))) = job.thread.get().and_then(|t| Some((t, t.times()?))) else {
                continue;
            };
            if let Some(waited_ms) = job.hunger.lock().look(now_ms, thread.is_runnable(), ran_ms) {
                job.is_starved.store(true, Ordering::Release);
                self.share.lock().ran(Priority::Idle, 0, waited_ms);
            }
        }
    }

    pub fn stop_flag(&self) -> StopFlag {
        self.stop.clone()
    }

    /// A free slot, if there is one and the pool is not stopping.
    pub fn slot(&self) -> Option<Slot> {
        if self.stop.is_set() {
            return None;
        }
        self.free.clone().try_acquire_owned().ok().map(|permit| Slot(permit, Arc::default(), self.floor))
    }

    /// Waits for a free slot; `None` if the pool is stopping.
    pub async fn next_slot(&self) -> Option<Slot> {
        self.slot_of(&self.free, self.floor).await
    }

    /// Waits for the maintenance slot; `None` if the pool is stopping.
    ///
    /// Its job never gets the idle class, because it runs for seconds or minutes. Linux would take its core for free and wake the
    /// machine's other programs there, but let them wait for its time slice if they are in another session or cgroup.
    pub async fn upkeep_slot(&self) -> Option<Slot> {
        self.slot_of(&self.upkeep, self.floor.max(Priority::Low)).await
    }

    async fn slot_of(&self, slots: &Arc<Semaphore>, floor: Priority) -> Option<Slot> {
        // The semaphore is never closed.
        let slot = slots.clone().acquire_owned().await.ok();
        slot.filter(|_| !self.stop.is_set()).map(|permit| Slot(permit, Arc::default(), floor))
    }

    /// Like `run`, and waits for the job's result. The job goes on if the caller stops waiting.
    pub async fn result_of<T: Send + 'static>(
        &self,
        slot: Slot,
        job: impl AsyncFnOnce() -> Result<T, LakeError> + Send + 'static,
    ) -> Result<T, LakeError> {
        let (tell, told) = oneshot::channel();
        let run = move || async move { drop(tell.send(job().await)) };
        self.run(slot, run).map_err(|e| Retry(format!("a thread could not be started: {e}")))?;
        told.await.unwrap_or_else(|_| Err(Retry("it was interrupted".into())))
    }

    /// Runs a job to its end on a thread of its own.
    pub fn run<F>(&self, slot: Slot, job: impl FnOnce() -> F + Send + 'static) -> io::Result<()>
    where
        F: Future<Output = ()>,
    {
        let (stop, share) = (self.stop.clone(), self.share.clone());
        let floor = if slot.1.is_awaited.load(Ordering::Relaxed) { Priority::Ordinary } else { slot.2 };
        let overdue = async move {
            stop.wait().await;
            tokio::time::sleep(END).await;
        };
        storage::disk::Spill::start_thread();
        std::thread::Builder::new()
            .name("lake".into())
            .spawn(move || {
                let (Slot(_held, watched, _), priority, thread) =
                    (slot, share.lock().priority().max(floor), Thread::own());
                if let Some(thread) = thread.clone().filter(|_| priority == Priority::Idle) {
                    watched.thread.get_or_init(|| thread);
                }
                scheduler::take(priority);
                match tokio::runtime::Builder::new_current_thread().enable_time().build() {
                    Ok(rt) => rt.block_on(async {
                        tokio::select! {
                            biased;
                            () = job() => {}
                            () = overdue => tracing::info!("lake: a job was interrupted by the stop"),
                        }
                    }),
                    Err(e) => tracing::error!("a lake thread has no runtime: {e}"),
                }
                let times =
                    thread.and_then(|t| t.times()).filter(|_| !watched.is_starved.load(Ordering::Acquire));
                if let Some((ran_ms, waited_ms)) = times {
                    share.lock().ran(priority, ran_ms, waited_ms);
                }
            })
            .map(|_| ())
    }

    /// Tells running jobs to end and waits until they have.
    pub async fn stop(&self) {
        self.stop.set();
        // The semaphores are never closed.
        drop(self.free.acquire_many(self.size).await);
        drop(self.upkeep.acquire().await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `policy` as the kernel counts them.
    const IDLE_CLASS: i32 = 5;
    const BATCH_CLASS: i32 = 3;

    /// A pool that has seen idle time.
    fn idle_pool() -> Pool {
        let pool = Pool::new(1);
        pool.share.lock().ran(Priority::Low, 1_000, 0);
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
        assert_eq!(rx.recv().unwrap(), Priority::Idle.nice());
        assert_eq!(rx.recv().unwrap(), if cfg!(target_os = "linux") { IDLE_CLASS } else { 0 });
        assert_ne!(
            rustix::process::getpriority_process(None).unwrap(),
            Priority::Idle.nice(),
            "only the thread's own"
        );
        assert_eq!(class(), 0, "only the thread's own");
        pool.stop().await;
        assert_eq!(rx.try_recv(), Ok(-1), "stop waits for the job");
        assert!(pool.slot().is_none(), "and nothing starts any more");
        assert!(pool.upkeep_slot().await.is_none(), "of either kind");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_job_that_starves_is_stopped_and_the_next_gets_a_share() {
        let (pool, (tx, rx)) = (idle_pool(), std::sync::mpsc::channel());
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
        (0..).map(|hours| pool.stop_starved(hours * 3_600_000)).find(|()| rx.try_recv().is_ok());
        assert!(!pool.stop_flag().is_set() && pool.beside().share.lock().priority() > Priority::Idle);
    }

    #[tokio::test]
    async fn a_job_that_rows_wait_for_does_not_rely_on_idle_time() {
        let (pool, (tx, rx)) =
            (Pool { share: idle_pool().share, ..Pool::awaited(1) }, std::sync::mpsc::channel());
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
        let seen = pool.result_of(pool.upkeep_slot().await.unwrap(), async || Ok(class())).await;
        assert_eq!(seen, Ok(if cfg!(target_os = "linux") { BATCH_CLASS } else { 0 }));
    }

    #[tokio::test]
    async fn tasks_are_nice_too_and_may_outlive_their_owner() {
        let tasks = Tasks::default();
        let seen =
            tasks.handle().spawn(async { (class(), tokio::task::spawn_blocking(class).await.unwrap()) });
        let batch = if cfg!(target_os = "linux") { BATCH_CLASS } else { 0 };
        assert_eq!(seen.await.unwrap(), (batch, batch));
        tasks.handle().spawn(std::future::pending::<()>());
        drop(tasks);
    }

    #[tokio::test]
    async fn a_job_that_hears_nothing_from_its_store_does_not_hold_the_stop_up() {
        let pool = Pool::new(1);
        let slot = pool.slot().unwrap();
        pool.run(slot, std::future::pending).unwrap();
        pool.stop().await;
        assert!(pool.free.try_acquire().is_ok(), "its thread is gone");
    }

    #[tokio::test]
    async fn upkeep_takes_no_slot_of_conversions() {
        let pool = Pool::new(1);
        let upkeep = pool.upkeep_slot().await.unwrap();
        assert!(pool.slot().is_some(), "a conversion need not wait for it");
        let (stop, (tx, rx)) = (pool.stop_flag(), std::sync::mpsc::channel());
        pool.run(upkeep, move || async move {
            while !stop.is_set() {
                tokio::task::yield_now().await;
            }
            tx.send(()).unwrap();
        })
        .unwrap();
        assert!(pool.upkeep.clone().try_acquire_owned().is_err(), "one job of upkeep at a time");
        pool.stop().await;
        assert_eq!(rx.try_recv(), Ok(()), "stop waits for it");
    }
}
