//! Chooses the CPU priority of the lake's jobs: they use only idle time, until that makes them wait.
//!
//! Invariants:
//! - The priority rises as soon as a job has waited too long for a CPU, and falls one step at a time.
//! - No job relies on idle time until an earlier job has shown that there is some.
//!
//! Driven by `pool`.

/// A thread's priority, the lowest first. Beside one busy thread of ordinary priority it gets about 0.3, 10, 25 and 50 %.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    Idle,
    #[default]
    Low,
    Middle,
    Ordinary,
}

impl Priority {
    /// Its nice value.
    pub fn nice(self) -> i32 {
        match self {
            Priority::Idle => 19,
            Priority::Low => 10,
            Priority::Middle => 5,
            Priority::Ordinary => 0,
        }
    }

    fn higher(self) -> Priority {
        match self {
            Priority::Idle => Priority::Low,
            Priority::Low => Priority::Middle,
            Priority::Middle | Priority::Ordinary => Priority::Ordinary,
        }
    }

    fn lower(self) -> Priority {
        match self {
            Priority::Idle | Priority::Low => Priority::Idle,
            Priority::Middle => Priority::Low,
            Priority::Ordinary => Priority::Middle,
        }
    }
}

/// A job that waited for so long needs a higher priority, and one that waited a tenth of it keeps its own.
const LATE_MS: u64 = 500;
/// The priority falls after this many consecutive jobs did not need it. A single short job may have been lucky.
const CALM_JOBS: u32 = 10;

#[derive(Debug, Default)]
pub struct Share {
    priority: Priority,
    calm: u32,
}

impl Share {
    /// The priority for a job that starts now.
    pub fn priority(&self) -> Priority {
        self.priority
    }

    /// Records that a job of priority `had` ran for `ran_ms` and waited `waited_ms` for a CPU.
    pub fn ran(&mut self, had: Priority, ran_ms: u64, waited_ms: u64) {
        // A job that waits over half its run time at a higher priority would hardly run at all in the idle class.
        let is_crowded =
            waited_ms > ran_ms / 2 && waited_ms >= if had > Priority::Low { LATE_MS / 10 } else { 5 };
        if is_crowded {
            let needed = if waited_ms >= LATE_MS && waited_ms > ran_ms {
                had.higher()
            } else {
                had.max(Priority::Low)
            };
            (self.priority, self.calm) = (self.priority.max(needed), 0);
            return;
        }
        self.calm += 1;
        if self.calm >= CALM_JOBS || ran_ms >= LATE_MS / 10 {
            (self.priority, self.calm) = (self.priority.lower(), 0);
        }
    }
}

/// Detects starvation of a job in the idle class, whose priority only root could raise.
#[derive(Debug, Default)]
pub struct Hunger {
    /// Since when the job has been runnable at every check, and its CPU time at that moment.
    since: Option<(i64, u64)>,
}

impl Hunger {
    /// `ran_ms` is the job's CPU time so far. Returns how long it has waited, if it starves.
    pub fn look(&mut self, now_ms: i64, is_runnable: bool, ran_ms: u64) -> Option<u64> {
        let is_fed = |(ms, ran): (i64, u64)| ran_ms.saturating_sub(ran) * 10 > now_ms.abs_diff(ms);
        self.since =
            self.since.filter(|since| !is_fed(*since)).or(Some((now_ms, ran_ms))).filter(|_| is_runnable);
        self.since.map(|(ms, _)| now_ms.abs_diff(ms)).filter(|ms| *ms >= LATE_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The priorities of so many jobs that need `ran_ms` each, beside `busy` threads of ordinary priority.
    fn run(share: &mut Share, jobs: usize, ran_ms: u64, busy: u64) -> Vec<Priority> {
        let mut one = || {
            let had = share.priority();
            share.ran(had, ran_ms, ran_ms * busy * 1_024 / [3, 110, 335, 1_024][had as usize]);
            had
        };
        (0..jobs).map(|_| one()).collect()
    }

    #[test]
    fn the_priority_grows_with_the_wait_and_stays_while_it_is_needed() {
        let mut share = Share::default();
        assert!(run(&mut share, 100, 20, 1).iter().all(|p| *p == Priority::Low));
        assert_eq!(
            run(&mut share, 4, 300, 1),
            [Priority::Low, Priority::Middle, Priority::Ordinary, Priority::Ordinary]
        );
        assert!(run(&mut share, 100, 20, 1).iter().all(|p| *p > Priority::Idle));
        assert_eq!(share.priority(), Priority::Middle);
    }

    #[test]
    fn a_machine_with_idle_time_gives_only_that() {
        let mut share = Share::default();
        assert_eq!(run(&mut share, 3, 100, 0), [Priority::Low, Priority::Idle, Priority::Idle]);
        assert_eq!(run(&mut share, 2, 1, 1), [Priority::Idle, Priority::Low]);
        assert_eq!(run(&mut share, 11, 1, 0)[9..], [Priority::Low, Priority::Idle]);
    }

    #[test]
    fn a_job_starves_only_while_it_wants_to_run_and_hardly_does() {
        let mut hunger = Hunger::default();
        let looks =
            [(0, true, 0), (600, true, 300), (1_200, false, 300), (1_800, true, 300), (2_400, true, 303)];
        assert_eq!(
            looks.map(|(ms, is_runnable, ran)| hunger.look(ms, is_runnable, ran)),
            [None, None, None, None, Some(600)]
        );
    }
}
