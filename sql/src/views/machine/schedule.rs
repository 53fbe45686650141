//! Decides when a process runs a scheduled table.
//!
//! A *scheduled table* is a materialized view, which runs every `every_ms` or else only at its creation and at REFRESH. `run`
//! is its last success. An `attempt` is a later try, which is under way or, if it `has_ended`, has failed; `seen_ms` is its
//! last sign of life. The `owner` of either is the process that made it.
//!
//! This only avoids wasted work. If two processes run at once, the transaction of the later one fences the other.

use super::log::ViewsState;

/// Between two signs of life of a run.
pub const HEARTBEAT_MS: i64 = 5_000;
/// After this long without one, its process counts as gone.
pub const SILENCE_MS: i64 = 3 * HEARTBEAT_MS;
/// The head start of the process that ran last.
const GRACE_MS: i64 = 3_000;
const RETRY_MS_MIN: i64 = 5_000;

/// When the process `process` runs the table next, unless something else is written before. `None` if it does not.
pub fn due_ms(state: &ViewsState, name: &str, process: &str) -> Option<i64> {
    let schedule = state.schedule(name)?;
    let run = state.run(name);
    // A table that is away takes no rows, because they are being copied.
    if schedule.is_table || schedule.away.is_some() || (schedule.starts_empty && run.is_none()) {
        return None;
    }

    let (owner, due_ms) = match (state.attempt(name), run, schedule.every_ms) {
        // Runs of one process exclude each other, so this attempt is from before a restart.
        (Some(attempt), ..) if !attempt.has_ended && attempt.owner == process => {
            return Some(attempt.began_ms);
        }
        (Some(attempt), ..) if !attempt.has_ended => return Some(attempt.seen_ms.saturating_add(SILENCE_MS)),
        // Without a period, one run is enough. This comes after the arms above, because the transaction of a run that
        // has stopped must be ended.
        (_, Some(_), None) => return None,
        (Some(failed), _, every_ms) => {
            // The pause is ten times as long as the failed attempt, but no longer than the period.
            let pause_ms =
                failed.seen_ms.saturating_sub(failed.began_ms).saturating_mul(10).max(RETRY_MS_MIN);
            (failed.owner.as_str(), failed.seen_ms.saturating_add(pause_ms.min(every_ms.unwrap_or(i64::MAX))))
        }
        // At the next multiple of the period, such as the full hour. Runs that were missed are not made up for.
        (None, Some(run), Some(every_ms)) => {
            (run.owner.as_str(), (run.at_ms / every_ms.max(1) + 1).saturating_mul(every_ms))
        }
        // No process has a head start here, so the CREATE statement has time to begin the first run itself.
        (None, None, _) => ("", schedule.created_ms),
    };

    Some(due_ms.saturating_add(if owner == process { 0 } else { GRACE_MS }))
}

#[cfg(test)]
mod tests {
    use super::super::log::Attempt;
    use super::super::log::tests::{page, record, run, scheduled};
    use super::*;

    fn due(
        every_ms: Option<i64>,
        run_ms: Option<i64>,
        attempt: Option<(i64, i64, bool)>,
    ) -> [Option<i64>; 2] {
        let mut records = vec![record(0, "view/v", &scheduled("1", every_ms), None)];
        records.extend(run_ms.map(|at_ms| record(1, "run/v", &run(at_ms), None)));
        records.extend(attempt.map(|(began_ms, seen_ms, has_ended)| {
            record(
                2,
                "attempt/v",
                &Attempt { id: "1".into(), owner: "a".into(), began_ms, seen_ms, has_ended, error: None },
                None,
            )
        }));
        let mut state = ViewsState::default();
        state.apply(0, page(records));
        ["a", "b"].map(|process| due_ms(&state, "v", process))
    }

    #[test]
    fn runs_are_on_the_clock_and_the_last_owner_comes_first() {
        assert_eq!(
            due(Some(60_000), Some(61_000), Some((61_000, 61_000, false))),
            [Some(120_000), Some(123_000)]
        );
        assert_eq!(due(None, Some(61_000), None), [None; 2]);
        assert_eq!(due(None, None, None), [Some(3_000); 2]);
    }

    #[test]
    fn a_run_that_has_stopped_is_taken_over() {
        assert_eq!(due(None, Some(0), Some((60_000, 70_000, false))), [Some(60_000), Some(85_000)]);
        assert_eq!(due(Some(60_000), Some(0), Some((60_000, 70_000, false))), [Some(60_000), Some(85_000)]);
    }

    #[test]
    fn a_failure_is_tried_again_by_the_next_period() {
        assert_eq!(due(Some(60_000), Some(0), Some((60_000, 60_010, true)))[0], Some(65_010));
        assert_eq!(due(Some(60_000), Some(0), Some((60_000, 90_000, true)))[0], Some(150_000));
        assert_eq!(due(Some(1_000), Some(0), Some((1_000, 1_010, true)))[0], Some(2_010));
    }
}
