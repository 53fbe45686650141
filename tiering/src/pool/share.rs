//! Chooses the CPU priority of the lake's jobs: they use only idle time, until that makes them wait.
//!
//! Invariants:
//! - The priority rises as soon as a job has waited too long for a CPU, and falls one step at a time.
//! - No job relies on idle time until an earlier job has shown that there is some.
//!
//! Driven by `pool`.

/// A thread's priority, the lowest first. Beside one busy thread of ordinary priority it gets about 0.3, 10, 25 and 50 %.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ThreadPriority {
    Idle,
    #[default]
    Low,
    Middle,
    Ordinary,
}

impl ThreadPriority {
    /// The nice value of a thread with this priority.
    pub fn nice(self) -> i32 {
        match self {
            ThreadPriority::Idle => 19,
            ThreadPriority::Low => 10,
            ThreadPriority::Middle => 5,
            ThreadPriority::Ordinary => 0,
        }
    }

    fn higher(self) -> ThreadPriority {
        match self {
            ThreadPriority::Idle => ThreadPriority::Low,
            ThreadPriority::Low => ThreadPriority::Middle,
            ThreadPriority::Middle | ThreadPriority::Ordinary => ThreadPriority::Ordinary,
        }
    }

    fn lower(self) -> ThreadPriority {
        match self {
            ThreadPriority::Idle | ThreadPriority::Low => ThreadPriority::Idle,
            ThreadPriority::Middle => ThreadPriority::Low,
            ThreadPriority::Ordinary => ThreadPriority::Middle,
        }
    }
}

/// A job that waited so long for a CPU needs a higher priority.
const LATE_MS: u64 = 500;
/// Shorter waits are ignored, in a job above `ThreadPriority::Low` and in any other job.
const RAISED_WAIT_MS_MIN: u64 = LATE_MS / 10;
const LOW_WAIT_MS_MIN: u64 = 5;
/// One job that ran so long without much waiting is enough to lower the priority.
const LONG_RUN_MS: u64 = LATE_MS / 10;
/// The priority falls after this many consecutive jobs did not need it. A single short job may have been lucky.
const CALM_JOBS: u32 = 10;
/// No spare job begins for so long after one has found too little idle time.
const SPARE_PAUSE_MS: i64 = 10_000;

/// The priority that the lake's jobs need, as learned from how long earlier ones waited for a CPU.
#[derive(Debug, Default)]
pub struct CpuShare {
    priority: ThreadPriority,
    /// How many jobs in a row have hardly waited, since the priority last fell.
    calm_jobs: u32,
    /// The time of the last `tick`.
    now_ms: i64,
    spare_paused_until_ms: Option<i64>,
}

impl CpuShare {
    /// The priority for a job that starts now.
    pub fn priority(&self) -> ThreadPriority {
        self.priority
    }

    pub fn tick(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        self.spare_paused_until_ms.take_if(|until_ms| now_ms >= *until_ms);
    }

    /// Whether a job that gets only idle time is worth starting.
    pub fn has_idle_time(&self) -> bool {
        self.priority <= ThreadPriority::Low && self.spare_paused_until_ms.is_none()
    }

    /// Like `record_job`, for a job that gets only idle time. It says nothing about what the others need.
    pub fn record_spare_job(&mut self, ran_ms: u64, waited_ms: u64) {
        if waited_ms > ran_ms && waited_ms >= RAISED_WAIT_MS_MIN {
            self.spare_paused_until_ms = Some(self.now_ms + SPARE_PAUSE_MS);
        }
    }

    /// Records that a job ran for `ran_ms` and waited `waited_ms` for a CPU, and adjusts the priority of later jobs.
    pub fn record_job(&mut self, job_priority: ThreadPriority, ran_ms: u64, waited_ms: u64) {
        // A job that waits over half its run time at a higher priority would hardly run at all in the idle class.
        let wait_ms_min =
            if job_priority > ThreadPriority::Low { RAISED_WAIT_MS_MIN } else { LOW_WAIT_MS_MIN };
        let is_crowded = waited_ms > ran_ms / 2 && waited_ms >= wait_ms_min;

        if is_crowded {
            let is_late = waited_ms >= LATE_MS && waited_ms > ran_ms;
            let needed = if is_late { job_priority.higher() } else { job_priority.max(ThreadPriority::Low) };
            self.priority = self.priority.max(needed);
            self.calm_jobs = 0;
            return;
        }

        self.calm_jobs += 1;
        if self.calm_jobs >= CALM_JOBS || ran_ms >= LONG_RUN_MS {
            self.priority = self.priority.lower();
            self.calm_jobs = 0;
        }
    }
}

/// Detects starvation of a job in the idle class, whose priority only root could raise.
#[derive(Debug, Default)]
pub struct StarvationDetector {
    /// The check since which the job has always been runnable, and has had at most a tenth of a CPU.
    waiting_since: Option<CpuSample>,
}

/// How much CPU time a job had used at some moment.
#[derive(Clone, Copy, Debug)]
struct CpuSample {
    at_ms: i64,
    ran_ms: u64,
}

impl StarvationDetector {
    /// Returns how long the job has waited, if it starves. `ran_ms` is its CPU time so far.
    pub fn check(&mut self, now_ms: i64, is_runnable: bool, ran_ms: u64) -> Option<u64> {
        if !is_runnable {
            self.waiting_since = None;
            return None;
        }

        let now = CpuSample { at_ms: now_ms, ran_ms };
        let since = *self.waiting_since.get_or_insert(now);
        let waited_ms = now_ms.abs_diff(since.at_ms);

        let had_over_a_tenth = ran_ms.saturating_sub(since.ran_ms) * 10 > waited_ms;
        if had_over_a_tenth {
            self.waiting_since = Some(now);
            return None;
        }
        (waited_ms >= LATE_MS).then_some(waited_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The priorities of so many jobs that need `ran_ms` each, beside `busy` threads of ordinary priority.
    fn run(share: &mut CpuShare, jobs: usize, ran_ms: u64, busy: u64) -> Vec<ThreadPriority> {
        let mut priorities = Vec::new();
        for _ in 0..jobs {
            let priority = share.priority();
            let scheduler_weight = [3, 110, 335, 1_024][priority as usize];
            share.record_job(priority, ran_ms, ran_ms * busy * 1_024 / scheduler_weight);
            priorities.push(priority);
        }
        priorities
    }

    #[test]
    fn the_priority_grows_with_the_wait_and_stays_while_it_is_needed() {
        let mut share = CpuShare::default();
        assert!(run(&mut share, 100, 20, 1).iter().all(|priority| *priority == ThreadPriority::Low));
        assert_eq!(
            run(&mut share, 4, 300, 1),
            [ThreadPriority::Low, ThreadPriority::Middle, ThreadPriority::Ordinary, ThreadPriority::Ordinary]
        );
        assert!(run(&mut share, 100, 20, 1).iter().all(|priority| *priority > ThreadPriority::Idle));
        assert_eq!(share.priority(), ThreadPriority::Middle);
    }

    #[test]
    fn a_machine_with_idle_time_gives_only_that() {
        let mut share = CpuShare::default();
        assert_eq!(
            run(&mut share, 3, 100, 0),
            [ThreadPriority::Low, ThreadPriority::Idle, ThreadPriority::Idle]
        );
        assert_eq!(run(&mut share, 2, 1, 1), [ThreadPriority::Idle, ThreadPriority::Low]);
        assert_eq!(run(&mut share, 11, 1, 0)[9..], [ThreadPriority::Low, ThreadPriority::Idle]);
    }

    #[test]
    fn a_job_starves_only_while_it_wants_to_run_and_hardly_does() {
        let mut starvation = StarvationDetector::default();
        let looks =
            [(0, true, 0), (600, true, 300), (1_200, false, 300), (1_800, true, 300), (2_400, true, 303)];
        assert_eq!(
            looks.map(|(ms, is_runnable, ran)| starvation.check(ms, is_runnable, ran)),
            [None, None, None, None, Some(600)]
        );
    }
}
