//! The commit machine against a store and a record that fail in every way they can.

use super::commit::*;
use super::upload::ProposalOutcome;
use crate::table::commit::answer::CommitOutcome;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// The world around one machine: the record, a proposal whose outcome its proposer never learnt, another committer.
struct World {
    machine: CommitMachine,
    now_ms: i64,
    record: TableRecord,
    /// Which pieces each metadata file has.
    written: BTreeMap<String, (u64, Vec<CommitPiece>)>,
    /// Proposals that may still be applied.
    late: Vec<(u64, String, Vec<CommitPiece>)>,
    /// Committed ranges of each partition, in the order of their commits.
    rows: BTreeMap<i32, Vec<(i64, i64)>>,
    answered: Vec<(CommitPiece, ProposalOutcome)>,
    names: u64,
    /// Answers wrongly: what the tests must find.
    wrong: Option<Wrong>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrong {
    /// Takes an unknown outcome for a refusal: builds the same rows again.
    BlindRetry,
    /// Takes an unknown outcome for success.
    BlindTrust,
}

impl World {
    fn new(wrong: Option<Wrong>) -> World {
        World {
            machine: CommitMachine::default(),
            now_ms: 0,
            record: TableRecord::default(),
            written: BTreeMap::new(),
            late: Vec::new(),
            rows: BTreeMap::new(),
            answered: Vec::new(),
            names: 0,
            wrong,
        }
    }

    fn apply(&mut self, base: u64, metadata: &str, pieces: &[CommitPiece]) -> CommitOutcome {
        let checks_offsets = self.wrong != Some(Wrong::BlindRetry);
        let moved = |piece: &CommitPiece| self.record.offsets.get(&piece.partition).copied() != piece.from;
        if self.record.version != base || (checks_offsets && pieces.iter().any(moved)) {
            return CommitOutcome::Conflict;
        }
        self.record.version += 1;
        self.record.metadata = metadata.to_string();
        for piece in pieces {
            self.record.offsets.insert(piece.partition, piece.to);
            self.rows.entry(piece.partition).or_default().push((piece.start, piece.to));
        }
        CommitOutcome::Done
    }

    /// Hands an event in and carries actions out; `choices` says how each effect ends.
    fn run(&mut self, event: Event, choices: &mut impl Iterator<Item = u8>) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let mut actions = Vec::new();
            self.machine.on(self.now_ms, event, &mut actions);
            for action in actions {
                let next = choices.next().unwrap_or(0);
                events.extend(self.act(action, next));
            }
        }
    }

    fn act(&mut self, action: Action, choice: u8) -> Option<Event> {
        match action {
            Action::Write(_) if choice % 5 == 1 => Some(Event::WriteFailed),
            Action::Write(pieces) => {
                self.names += 1;
                let metadata = format!("m{}", self.names);
                self.written.insert(metadata.clone(), (self.record.version, pieces));
                Some(Event::Written { base: self.record.version, metadata })
            }
            Action::Propose { base, metadata, pieces } => {
                assert_eq!(
                    self.written[&metadata],
                    (base, pieces.clone()),
                    "what is proposed is what is stored"
                );
                let answer = match choice % 6 {
                    // Applied, but the answer is lost.
                    1 => {
                        self.apply(base, &metadata, &pieces);
                        CommitOutcome::Unknown
                    }
                    // Lost, or applied later.
                    2 => {
                        self.late.push((base, metadata, pieces));
                        CommitOutcome::Unknown
                    }
                    // Somebody else's upkeep came first.
                    3 => {
                        self.record.version += 1;
                        self.record.metadata = format!("other{}", self.record.version);
                        self.apply(base, &metadata, &pieces)
                    }
                    _ => self.apply(base, &metadata, &pieces),
                };
                Some(Event::Proposed(match (answer, self.wrong) {
                    (CommitOutcome::Unknown, Some(Wrong::BlindRetry)) => CommitOutcome::Conflict,
                    (CommitOutcome::Unknown, Some(Wrong::BlindTrust)) => CommitOutcome::Done,
                    (answer, _) => answer,
                }))
            }
            Action::ReadRecord => {
                let mut record = self.record.clone();
                if self.wrong == Some(Wrong::BlindRetry) {
                    record.offsets.clear();
                }
                Some(Event::Record(Some(record)))
            }
            Action::Answer { piece, outcome } => {
                self.answered.push((piece, outcome));
                None
            }
        }
    }

    /// A proposal that was thought lost arrives.
    fn deliver_late(&mut self) {
        if let Some((base, metadata, pieces)) = self.late.pop() {
            self.apply(base, &metadata, &pieces);
        }
    }

    /// Lets time pass without further faults until nothing is under way.
    fn settle(&mut self) {
        for _ in 0..200 {
            self.now_ms += 60_000;
            self.run(Event::Tick, &mut std::iter::empty());
            if self.machine.is_idle() {
                return;
            }
        }
        panic!("never settles");
    }
}

/// Runs one schedule; an error names the promise that was broken.
fn check(wrong: Option<Wrong>, ranges: &[(i32, i64)], choices: &[u8]) -> Result<(), String> {
    let mut world = World::new(wrong);
    let mut given: BTreeMap<i32, i64> = BTreeMap::new();
    let mut choices = choices.iter().copied();
    for (partition, len) in ranges {
        // An owner has one range under way, as the upload machine sees to.
        world.settle();
        let from = given.get(partition).copied();
        let start = from.unwrap_or(0);
        let piece =
            CommitPiece { partition: *partition, from, start, to: start + len, file_holder: *partition };
        given.insert(*partition, start + len);
        world.run(Event::Add(vec![piece]), &mut choices);
        if choices.next().is_some_and(|choice| choice % 2 == 0) {
            world.deliver_late();
        }
        world.now_ms += 1_000;
        world.run(Event::Tick, &mut choices);
    }
    world.settle();
    world.deliver_late();

    if world.answered.len() != ranges.len()
        || world.answered.iter().any(|(_, outcome)| *outcome != ProposalOutcome::Done)
    {
        return Err(format!("answers: {:?}", world.answered));
    }
    for (partition, end) in &given {
        let mut at = 0;
        for (start, to) in world.rows.get(partition).into_iter().flatten() {
            if *start != at {
                return Err(format!("partition {partition}: rows from {start} after {at}"));
            }
            at = *to;
        }
        if at != *end || world.record.offsets.get(partition) != Some(end) {
            return Err(format!("partition {partition} ends at {at}, not {end}"));
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]
    #[test]
    fn each_range_counts_once(
        ranges in prop::collection::vec((0..3i32, 1..50i64), 1..12),
        choices in prop::collection::vec(any::<u8>(), 0..80),
    ) {
        prop_assert_eq!(check(None, &ranges, &choices), Ok(()));
    }
}

#[test]
fn wrong_rules_are_found() {
    let ranges = [(0, 10), (1, 5), (0, 7), (0, 3)];
    for (wrong, choices) in [(Wrong::BlindRetry, [0, 1, 0, 0]), (Wrong::BlindTrust, [0, 2, 0, 1])] {
        assert_eq!(check(None, &ranges, &choices), Ok(()), "{wrong:?}: the right rule");
        let found = check(Some(wrong), &ranges, &choices);
        assert!(found.is_err(), "{wrong:?} is not found");
    }
}

#[test]
fn ranges_that_come_together_are_one_commit() {
    let mut machine = CommitMachine::default();
    let piece = |partition| CommitPiece { partition, from: None, start: 0, to: 5, file_holder: partition };
    let mut actions = Vec::new();
    machine.on(0, Event::Add(vec![piece(0)]), &mut actions);
    machine.on(0, Event::Add(vec![piece(1)]), &mut actions);
    machine.on(0, Event::Add(vec![piece(2)]), &mut actions);
    assert_eq!(actions, [Action::Write(vec![piece(0)])]);
    actions.clear();
    machine.on(0, Event::Written { base: 0, metadata: "a".into() }, &mut actions);
    machine.on(0, Event::Proposed(CommitOutcome::Done), &mut actions);
    assert_eq!(actions.last(), Some(&Action::Write(vec![piece(1), piece(2)])));

    // The topic went: both are told.
    actions.clear();
    machine.on(0, Event::Written { base: 1, metadata: "b".into() }, &mut actions);
    machine.on(0, Event::Proposed(CommitOutcome::Refused), &mut actions);
    let told = |partition| Action::Answer { piece: piece(partition), outcome: ProposalOutcome::Refused };
    assert_eq!(actions[1..], [told(1), told(2)]);
    assert!(machine.is_idle());
}

#[test]
fn a_table_that_is_gone_is_not_waited_for() {
    let piece = CommitPiece { partition: 0, from: None, start: 0, to: 10, file_holder: 0 };
    let mut machine = CommitMachine::default();
    let mut actions = Vec::new();
    machine.on(0, Event::Add(vec![piece]), &mut actions);
    machine.on(0, Event::WriteFailed, &mut actions);
    machine.on(100_000, Event::Tick, &mut actions);
    assert_eq!(actions.pop(), Some(Action::ReadRecord));
    machine.on(100_000, Event::Record(None), &mut actions);
    assert_eq!(actions.pop(), Some(Action::Answer { piece, outcome: ProposalOutcome::Refused }));
    assert!(machine.is_idle());
}

#[test]
fn a_proposal_that_counted_is_done_although_a_later_one_of_it_is_refused() {
    let piece = CommitPiece { partition: 0, from: None, start: 0, to: 10, file_holder: 0 };
    let mut machine = CommitMachine::default();
    let mut step = |now_ms, event| {
        let mut actions = Vec::new();
        machine.on(now_ms, event, &mut actions);
        actions
    };
    let record = |version, metadata: &str, offsets: &[(i32, i64)]| {
        let offsets = offsets.iter().copied().collect();
        Event::Record(Some(TableRecord { version, metadata: metadata.into(), offsets }))
    };
    step(0, Event::Add(vec![piece]));
    step(0, Event::Written { base: 0, metadata: "m1".into() });
    step(0, Event::Proposed(CommitOutcome::Unknown));
    assert_eq!(step(1_000, Event::Tick), [Action::ReadRecord]);

    // Not applied yet: the same is proposed again. Meanwhile the first one is applied, and somebody's upkeep follows.
    assert!(matches!(step(1_000, record(0, "", &[]))[..], [Action::Propose { base: 0, .. }]));
    assert_eq!(step(1_000, Event::Proposed(CommitOutcome::Conflict)), [Action::ReadRecord]);
    let actions = step(1_000, record(2, "merged", &[(0, 10)]));
    assert_eq!(actions, [Action::Answer { piece, outcome: ProposalOutcome::Done }]);

    // A range whose proposals were all refused for sure did lose.
    let next = CommitPiece { from: Some(10), start: 10, to: 20, ..piece };
    step(1_000, Event::Add(vec![next]));
    step(1_000, Event::Written { base: 2, metadata: "m2".into() });
    step(1_000, Event::Proposed(CommitOutcome::Conflict));
    let actions = step(1_000, record(3, "other", &[(0, 20)]));
    assert_eq!(actions, [Action::Answer { piece: next, outcome: ProposalOutcome::Conflict(Some(20)) }]);
}

/// `compare` that looks at each range alone: no test has ranges with a common file, whose rows would be committed twice.
#[test]
fn ranges_with_a_common_file_count_together_or_not_at_all() {
    let piece = |partition, file_holder| CommitPiece { partition, from: None, start: 0, to: 5, file_holder };
    let first = piece(0, 0);
    let second = piece(1, 0);
    let own = piece(2, 2);
    let mut machine = CommitMachine::default();
    let mut step = |event| {
        let mut actions = Vec::new();
        machine.on(0, event, &mut actions);
        actions
    };
    step(Event::Add(vec![first, second, own]));
    step(Event::Written { base: 0, metadata: "a".into() });
    assert_eq!(step(Event::Proposed(CommitOutcome::Conflict)), [Action::ReadRecord]);
    // The record has moved for one of the two.
    let record = TableRecord { version: 1, metadata: "other".into(), offsets: [(1, 5)].into() };
    let told = |piece, at| Action::Answer { piece, outcome: ProposalOutcome::Conflict(at) };
    assert_eq!(
        step(Event::Record(Some(record))),
        [told(first, None), told(second, Some(5)), Action::Write(vec![own])]
    );
}
