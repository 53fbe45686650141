//! The upload machine step by step, and against a store and a record that fail in every way they can.

use super::upload::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

const VIEW: PartitionView = PartitionView {
    is_enabled: true,
    log_start: 0,
    readable_end: 0,
    durable_end: 0,
    sealed_end: 0,
    pending_bytes: 0,
    interval_ms: 60_000,
    commit_bytes: 1000,
};

fn ends(end: i64) -> PartitionView {
    PartitionView { readable_end: end, durable_end: end, ..VIEW }
}

struct Steps {
    machine: UploadMachine,
    now_ms: i64,
}

impl Steps {
    fn new(committed: Option<i64>) -> Steps {
        Steps { machine: UploadMachine::new(committed), now_ms: 1_000_000 }
    }

    fn on(&mut self, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        self.machine.on(self.now_ms, event, &mut actions);
        actions
    }

    fn after(&mut self, ms: i64, view: PartitionView) -> Vec<Action> {
        self.now_ms += ms;
        self.on(Event::Observe(view))
    }

    /// Brings a range of offsets up to `end` to where its proposal is on its way.
    fn uploaded(&mut self, end: i64) {
        let start = self.machine.next(0);
        let mut actions = self.after(0, ends(end));
        actions.extend(self.after(60_000, ends(end)));
        assert_eq!(actions, [Action::Convert { start, to: end }]);
        let from = self.machine.committed();
        assert_eq!(self.on(Event::Converted(range(start, end))), [Action::Propose { from, to: end }]);
    }
}

fn range(start: i64, end: i64) -> UploadedRange {
    UploadedRange { start, end, files: vec![format!("{start}-{end}")], rows: (end - start) as u64 }
}

fn discard(start: i64, end: i64) -> Action {
    Action::Discard(vec![format!("{start}-{end}")])
}

const COMMITTED_10: Action = Action::Committed { rows: 10, files: 1 };

#[test]
fn a_range_is_cut_by_interval_bytes_or_seal() {
    let mut steps = Steps::new(None);
    assert_eq!(steps.after(0, ends(10)), []);
    assert_eq!(steps.after(59_999, ends(10)), [], "not yet");
    assert_eq!(steps.after(1, ends(12)), [Action::Convert { start: 0, to: 12 }]);

    let mut steps = Steps::new(Some(5));
    assert_eq!(steps.after(0, PartitionView { pending_bytes: 999, ..ends(10) }), []);
    let full = PartitionView { pending_bytes: 1000, ..ends(10) };
    assert_eq!(steps.after(0, full), [Action::Convert { start: 5, to: 10 }]);

    // What a seal makes due ends with the segment.
    let mut steps = Steps::new(Some(5));
    let sealed = |sealed_end| PartitionView { sealed_end, ..ends(10) };
    assert_eq!(steps.after(0, sealed(5)), [], "that segment is in the lake");
    assert_eq!(steps.after(0, sealed(8)), [Action::Convert { start: 5, to: 8 }]);
}

#[test]
fn an_idle_partition_cuts_nothing() {
    let mut steps = Steps::new(Some(10));
    assert_eq!(steps.after(0, ends(10)), []);
    assert_eq!(steps.after(1_000_000, PartitionView { sealed_end: 10, pending_bytes: 5000, ..ends(10) }), []);
    // The time before the first record of a range does not count.
    assert_eq!(steps.after(1_000_000, ends(11)), []);
    assert_eq!(steps.after(60_000, ends(11)), [Action::Convert { start: 10, to: 11 }]);
}

#[test]
fn nothing_past_the_durable_end_is_cut() {
    let mut steps = Steps::new(None);
    let view = |durable_end| PartitionView { durable_end, ..ends(10) };
    steps.after(0, view(0));
    assert_eq!(steps.after(60_000, view(4)), [Action::Sync]);
    assert_eq!(steps.after(100, view(9)), [], "asked once");
    assert_eq!(steps.after(100, view(11)), [Action::Convert { start: 0, to: 10 }]);
}

#[test]
fn off_keeps_what_is_there_and_on_goes_on() {
    let mut steps = Steps::new(Some(5));
    let off = |end| PartitionView { is_enabled: false, ..ends(end) };
    assert_eq!(steps.after(60_000, off(50)), []);
    assert_eq!(steps.after(60_000, off(60)), []);
    // Retention went on meanwhile.
    let on = PartitionView { log_start: 40, ..ends(60) };
    assert_eq!(steps.after(0, on), [], "the interval starts anew");
    assert_eq!(steps.after(60_000, on), [Action::Convert { start: 40, to: 60 }]);
    // Switched off while a range is on its way: it is finished.
    let up = UploadedRange { start: 40, ..range(40, 60) };
    steps.after(0, off(60));
    assert_eq!(steps.on(Event::Converted(up)), [Action::Propose { from: Some(5), to: 60 }]);
}

#[test]
fn a_range_converted_in_parts_goes_on_at_once() {
    let mut steps = Steps::new(None);
    steps.after(0, ends(100));
    assert_eq!(steps.after(60_000, ends(100)), [Action::Convert { start: 0, to: 100 }]);
    assert_eq!(steps.on(Event::Converted(range(0, 10))), [Action::Propose { from: None, to: 10 }]);
    assert_eq!(steps.on(Event::Proposed(ProposalOutcome::Done)), [COMMITTED_10]);
    assert_eq!(steps.after(0, ends(120)), [Action::Convert { start: 10, to: 100 }]);
    steps.on(Event::Converted(range(10, 100)));
    steps.on(Event::Proposed(ProposalOutcome::Done));
    assert_eq!(steps.after(0, ends(120)), [], "the rest waits for its own interval");
}

#[test]
fn a_failed_conversion_is_cleaned_up_and_retried_later() {
    let mut steps = Steps::new(None);
    steps.after(0, ends(10));
    steps.after(60_000, ends(10));
    let failed = Event::ConvertFailed { leftovers: vec!["0-10".into()] };
    assert_eq!(steps.on(failed), [discard(0, 10)]);
    assert_eq!(steps.after(60_000, ends(10)), [], "no new range while a file may be there");
    assert_eq!(steps.on(Event::Discarded(false)), []);
    assert_eq!(steps.after(999, ends(10)), []);
    assert_eq!(steps.after(1, ends(10)), [discard(0, 10)]);
    assert_eq!(steps.on(Event::Discarded(true)), []);
    assert_eq!(steps.after(0, ends(10)), [Action::Convert { start: 0, to: 10 }]);
    assert_eq!(steps.on(Event::ConvertFailed { leftovers: vec![] }), []);
    assert_eq!(steps.after(1_999, ends(10)), [], "waits longer each time");
    assert_eq!(steps.after(1, ends(10)), [Action::Convert { start: 0, to: 10 }]);
}

#[test]
fn a_lost_commit_removes_its_files() {
    let mut steps = Steps::new(None);
    steps.uploaded(10);
    assert_eq!(
        steps.on(Event::Proposed(ProposalOutcome::Conflict(Some(10)))),
        [discard(0, 10)],
        "that was another's"
    );
    steps.on(Event::Discarded(true));
    assert_eq!(steps.machine.committed(), Some(10));
    steps.now_ms += 500;
    steps.uploaded(20);
    assert_eq!(steps.on(Event::Proposed(ProposalOutcome::Refused)), [discard(10, 20)]);
}

#[test]
fn an_unknown_commit_is_resolved_by_the_record() {
    // It was committed.
    let mut steps = Steps::new(None);
    steps.uploaded(10);
    assert_eq!(steps.on(Event::Proposed(ProposalOutcome::Unknown)), []);
    assert_eq!(steps.after(499, ends(20)), []);
    assert_eq!(steps.after(1, ends(20)), [Action::ReadRecord]);
    assert_eq!(steps.on(Event::Record(Some(10))), [COMMITTED_10]);

    // It was not, as far as can be seen: the same proposal decides.
    let mut steps = Steps::new(None);
    steps.uploaded(10);
    steps.on(Event::Proposed(ProposalOutcome::Unknown));
    steps.after(500, ends(20));
    assert_eq!(steps.on(Event::Record(None)), [Action::Propose { from: None, to: 10 }]);
    assert_eq!(
        steps.on(Event::Proposed(ProposalOutcome::Conflict(Some(10)))),
        [COMMITTED_10],
        "the first one was late"
    );

    // Somebody else's range is there.
    let mut steps = Steps::new(None);
    steps.uploaded(10);
    steps.on(Event::Proposed(ProposalOutcome::Unknown));
    steps.after(500, ends(20));
    assert_eq!(steps.on(Event::Record(Some(7))), [discard(0, 10)]);
    assert_eq!(steps.machine.committed(), Some(7));
}

/// A partition with its log, store and record, and everything that is on its way.
#[derive(Default)]
struct World {
    record: Option<i64>,
    files: BTreeSet<(i64, i64, u32)>,
    log_end: i64,
    log_start: i64,
    now_ms: i64,
    /// A proposal whose outcome nobody knows yet: applied when the world likes.
    late: Option<(Option<i64>, i64)>,
    next_file: u32,
    committed_ranges: Vec<(i64, i64)>,
}

impl World {
    fn apply(&mut self, from: Option<i64>, to: i64) -> ProposalOutcome {
        if self.record != from {
            return ProposalOutcome::Conflict(self.record);
        }
        self.committed_ranges.push((self.record.unwrap_or(self.log_start).max(self.log_start), to));
        self.record = Some(to);
        ProposalOutcome::Done
    }

    fn settle_late(&mut self) {
        if let Some((from, to)) = self.late.take() {
            self.apply(from, to);
        }
    }

    /// What the broker does at a start, before anything new is written.
    fn restart(&mut self) -> UploadMachine {
        // What was in the Raft log is applied by then, or is not there.
        let committed = self.record.unwrap_or(i64::MIN);
        self.files.retain(|(_, end, _)| *end <= committed);
        UploadMachine::new(self.record)
    }

    /// Each offset that the record counts is in exactly one file, and nothing is lost.
    fn check(&self) {
        let counted =
            self.files.iter().filter(|(_, end, _)| self.record.is_some_and(|committed| *end <= committed));
        let mut at = None;
        for (start, end, _) in counted {
            assert!(
                at.is_none_or(|previous_end| previous_end <= *start),
                "two files overlap: {:?}",
                self.files
            );
            at = Some(*end);
        }
        let sum: i64 = self.committed_ranges.iter().map(|(start, end)| end - start).sum();
        let there: i64 = self
            .files
            .iter()
            .filter(|(_, end, _)| self.record.is_some_and(|committed| *end <= committed))
            .map(|(start, end, _)| end - start)
            .sum();
        assert_eq!(sum, there, "{:?} against {:?}", self.committed_ranges, self.files);
    }

    /// Carries out one action under one of its possible fates; `None` if the process dies in it.
    fn act(&mut self, action: Action, fate: u8) -> Option<Vec<Event>> {
        Some(match action {
            Action::Sync | Action::Committed { .. } => vec![],
            Action::Convert { start, to } => {
                self.next_file += 1;
                // Sometimes only a first part.
                let end = if fate.is_multiple_of(3) { start + (to - start + 1) / 2 } else { to };
                let name = format!("{start}-{end}-{}", self.next_file);
                if fate % 5 != 4 {
                    self.files.insert((start, end, self.next_file));
                }
                match fate % 5 {
                    0 | 1 => vec![Event::Converted(UploadedRange {
                        start,
                        end,
                        files: vec![name],
                        rows: (end - start) as u64,
                    })],
                    2 => return None,
                    // Unknown: stored or not, it is said to have failed.
                    _ => vec![Event::ConvertFailed { leftovers: vec![name] }],
                }
            }
            Action::Propose { from, to } => match fate % 6 {
                0 | 1 => vec![Event::Proposed(self.apply(from, to))],
                2 => {
                    self.apply(from, to);
                    return None;
                }
                3 => return None,
                // Committed, or on its way, and nobody says so.
                4 => {
                    self.apply(from, to);
                    vec![Event::Proposed(ProposalOutcome::Unknown)]
                }
                _ => {
                    self.late = Some((from, to));
                    vec![Event::Proposed(ProposalOutcome::Unknown)]
                }
            },
            Action::ReadRecord => {
                let seen = self.record;
                // The late one may come right after the look.
                if fate.is_multiple_of(2) {
                    self.settle_late();
                }
                vec![Event::Record(seen)]
            }
            Action::Discard(files) => {
                let numbers: Vec<u32> =
                    files.iter().filter_map(|file| file.rsplit('-').next()?.parse().ok()).collect();
                let gone = !fate.is_multiple_of(3);
                if gone {
                    self.files.retain(|(_, _, number)| !numbers.contains(number));
                }
                vec![Event::Discarded(gone)]
            }
        })
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn every_offset_counts_once_whatever_fails(steps in prop::collection::vec((any::<u8>(), any::<u8>()), 1..120)) {
        let mut world = World::default();
        let mut machine = world.restart();
        for (what, fate) in steps {
            if what % 7 == 0 {
                world.log_end += i64::from(fate % 10);
            }
            if what % 31 == 0 {
                world.log_start = world.log_start.max(world.record.unwrap_or(0)).min(world.log_end);
            }
            world.now_ms += i64::from(what) * 50;
            let view = PartitionView {
                log_start: world.log_start,
                is_enabled: what % 11 != 0,
                interval_ms: 1_000,
                ..ends(world.log_end)
            };
            let mut events = vec![Event::Observe(view)];
            let mut fate = fate;
            while let Some(event) = events.pop() {
                let mut actions = Vec::new();
                machine.on(world.now_ms, event, &mut actions);
                for action in actions {
                    fate = fate.rotate_left(3).wrapping_add(101);
                    match world.act(action, fate) {
                        Some(more) => events.extend(more),
                        None => {
                            world.settle_late();
                            machine = world.restart();
                            events.clear();
                            break;
                        }
                    }
                }
                world.check();
            }
        }

        // In the end a crash, and then nothing fails any more.
        world.settle_late();
        machine = world.restart();
        for _ in 0..8 {
            world.now_ms += 60_000;
            let last_view = PartitionView { log_start: world.log_start, ..ends(world.log_end) };
            let mut events = vec![Event::Observe(last_view)];
            while let Some(event) = events.pop() {
                let mut actions = Vec::new();
                machine.on(world.now_ms, event, &mut actions);
                for action in actions {
                    events.extend(world.act(action, 1).unwrap_or_default());
                }
            }
        }
        world.check();
        let lake_end = world.record.unwrap_or(world.log_start).max(world.log_start);
        prop_assert!(world.log_end <= lake_end, "all of the log is in the lake");
    }
}
