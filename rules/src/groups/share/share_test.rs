//! Share groups: random runs of a partition and its stored state beside a model of single records, then sessions and the coordinator.

use super::partition::{Acknowledgement, Batch, Borrower, Borrowing, Content, SharePartition};
use super::sessions::{CLOSES, OPENS, SessionKey, Sessions, Turn};
use super::{
    Cause, Place, ShareBeat, ShareConfig, ShareGroup, ShareSettings, ShareState, StoredFate, StoredRun,
};
use crate::clock::Now;
use crate::coordinator::Outcome;
use crate::groups::GroupConfig;
use crate::groups::coordinator::journal_calls::{Answer, Call, ShareCall};
use crate::groups::coordinator::letters::WaitingLetters;
use crate::groups::coordinator::{
    Coordinator, Effect, Entry, Loaded, Reply, Request, journal_records, records,
};
use metadata::{Command, Image};
use protocol::ids::{BrokerId, TopicId};
use protocol::{ErrorCode, Uuid};
use std::ops::Range;
use std::sync::Arc;
use wrong::Rule;

const PLACE: Place = Place { topic: Uuid([1; 16]), partition: 0 };
const NOW: Now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// What is wrong, if anything.
type Verdict = Result<(), String>;

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Verdict {
    holds.then_some(()).ok_or_else(otherwise)
}

fn with_wrong<R>(rule: Rule, work: impl FnOnce() -> R) -> R {
    wrong::set(Some(rule), None);
    let result = work();
    wrong::set(None, None);
    result
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<V: Copy>(&mut self, all: &[V]) -> V {
        all[self.below(all.len())]
    }
}

/// The model of one offset.
#[derive(Clone, Copy, Debug, Default)]
struct Cell {
    is_given_up: bool,
    is_finished: bool,
    deliveries: i16,
    /// The member, and the end of its lock.
    lock: Option<(usize, i64)>,
}

impl Cell {
    fn give_up(&mut self, settings: &ShareSettings) {
        self.lock = None;
        self.is_given_up = true;
        self.is_finished = settings.dead_letter_topic.is_none();
    }

    fn release(&mut self, settings: &ShareSettings) {
        self.lock = None;
        if self.deliveries >= settings.config.deliveries_max {
            self.give_up(settings);
        }
    }

    fn as_stored(&self) -> Cell {
        Cell { deliveries: self.deliveries - i16::from(self.lock.is_some()), lock: None, ..*self }
    }
}

/// A write on its way to the coordinator, which may get it late, twice or never.
#[derive(Clone)]
struct Write {
    state: ShareState,
    cells: Vec<Cell>,
}

struct World {
    random: Random,
    settings: ShareSettings,
    now_ms: i64,
    log: Vec<Batch>,
    group: ShareGroup,
    partition: SharePartition,
    holder: i32,
    number: i32,
    writes: Vec<Write>,
    cells: Vec<Cell>,
    stored_cells: Vec<Cell>,
    /// The holder and number of the last write that had to be taken; `None` after a reset.
    stored_by: Option<(i32, i32)>,
    /// Where the log was cut since that write.
    sound_end: i64,
}

fn borrower(member: usize) -> Borrower {
    member.to_string().into()
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random(seed);
        let config = ShareConfig {
            lock_ms: 100,
            deliveries_max: random.pick(&[2, 3, 5]),
            window: random.pick(&[5, 20, 2_000]),
            ..ShareConfig::default()
        };
        let dead_letter_topic = random.pick(&[None, Some("dlq.t")]).map(String::from);
        let mut group = ShareGroup::new();
        group.reset(PLACE, 1, 0);

        let mut world = World {
            random,
            settings: ShareSettings { config, dead_letter_topic, ..ShareSettings::default() },
            now_ms: 0,
            log: Vec::new(),
            group,
            partition: SharePartition::loaded(&ShareState::starting_at(0), i64::MAX),
            holder: 0,
            number: 0,
            writes: Vec::new(),
            cells: Vec::new(),
            stored_cells: Vec::new(),
            stored_by: None,
            sound_end: i64::MAX,
        };
        world.elect();
        world
    }

    fn end(&self) -> usize {
        self.log.last().map_or(0, |batch| batch.offsets.end as usize)
    }

    fn records(&self) -> impl Iterator<Item = i64> {
        let batches = self.log.iter().filter(|batch| batch.content == Content::Records);
        batches.flat_map(|batch| batch.offsets.clone())
    }

    /// Sometimes after a gap, as compaction leaves them.
    fn append(&mut self) {
        let first = self.end() as i64 + self.random.pick(&[0, 0, 0, 3]);
        let offsets = first..first + self.random.pick(&[1, 2, 9]);
        let others = [Content::Marker, Content::Aborted, Content::Empty];
        let content = if self.random.below(4) == 0 { self.random.pick(&others) } else { Content::Records };

        self.log.push(Batch { offsets, bytes: self.log.len()..self.log.len() + 1, content });
        self.cells.resize(self.end(), Cell::default());
    }

    fn fetch(&mut self, member: usize) -> Verdict {
        let Some(from) = self.partition.next_offset(&self.settings) else { return Ok(()) };
        let asked = Borrowing {
            borrower: &borrower(member),
            now_ms: self.now_ms,
            records_max: self.random.pick(&[1, 4, 500]),
            is_exact: self.random.pick(&[false, true]),
        };
        let read = self.log.iter().filter(|batch| batch.offsets.end > from).take(1 + self.random.below(6));
        let loan = self.partition.lend(asked, &self.settings, from, read.cloned());
        require(!asked.is_exact || loan.records <= asked.records_max, || format!("too many: {loan:?}"))?;

        let sent = &self.log[loan.bytes.clone()];
        require(sent.iter().all(|batch| batch.content != Content::Empty), || {
            "an empty batch is sent".into()
        })?;
        for delivery in &loan.deliveries {
            for offset in delivery.offsets.clone() {
                let batch = sent.iter().find(|batch| batch.offsets.contains(&offset));
                let is_record = batch.is_some_and(|batch| batch.content == Content::Records);
                let cell = &mut self.cells[offset as usize];
                let is_free = !cell.is_finished && !cell.is_given_up && cell.lock.is_none();
                let is_counted = delivery.count == cell.deliveries + 1;
                require(is_record && is_free && is_counted, || {
                    format!("{offset} is lent: {cell:?}, {loan:?}")
                })?;

                cell.deliveries += 1;
                cell.lock = Some((member, self.now_ms + 100));
            }
        }
        Ok(())
    }

    /// Acknowledges a stretch that one member holds, in that member's name or another's.
    fn acknowledge(&mut self, member: usize, kinds: &[i8]) -> Verdict {
        let owner_of = |offset: usize| Some(self.cells.get(offset)?.lock?.0);
        let lent = Vec::from_iter((0..self.cells.len()).filter(|offset| owner_of(*offset).is_some()));
        if lent.is_empty() {
            return Ok(());
        }
        let first = self.random.pick(&lent);
        let stretch =
            (first..=first + self.random.below(12)).take_while(|at| owner_of(*at) == owner_of(first));
        let types = Vec::from_iter(stretch.map(|_| self.random.pick(kinds)));

        let is_own = owner_of(first) == Some(member);
        let last = (first + types.len() - 1) as i64;
        let all = [Acknowledgement { first: first as i64, last, types: types.clone() }];
        let taken = self.partition.acknowledge(self.now_ms, &borrower(member), &self.settings, &all);
        require(taken.is_ok() == is_own, || format!("{all:?} of member {member}: {taken:?}"))?;

        for (cell, kind) in self.cells[first..].iter_mut().zip(types).filter(|_| is_own) {
            match kind {
                RELEASE => cell.release(&self.settings),
                REJECT => cell.give_up(&self.settings),
                RENEW => cell.lock = Some((member, self.now_ms + 100)),
                _ => *cell = Cell { is_finished: true, ..Cell::default() },
            }
        }
        Ok(())
    }

    fn release_where(&mut self, is_released: impl Fn((usize, i64)) -> bool) {
        for cell in self.cells.iter_mut().filter(|cell| cell.lock.is_some_and(&is_released)) {
            cell.release(&self.settings);
        }
    }

    fn pass_time(&mut self, ms: i64) {
        let now_ms = self.now_ms + ms;
        self.now_ms = now_ms;
        self.partition.expire(now_ms, &self.settings);
        self.release_where(|(_, until_ms)| until_ms <= now_ms);
    }

    fn bury(&mut self) -> Verdict {
        let dead: Vec<Range<i64>> = self.partition.dead().map(|run| run.offsets).collect();
        self.partition.bury(&dead);
        for offset in dead.into_iter().flatten() {
            let cell = &mut self.cells[offset as usize];
            require(cell.is_given_up && !cell.is_finished, || {
                format!("{offset} is a dead letter: {cell:?}")
            })?;
            cell.is_finished = true;
        }
        Ok(())
    }

    fn send_write(&mut self) {
        self.number += 1;
        let state = ShareState { holder: self.holder, number: self.number, ..self.partition.state() };
        let state = ShareState::of_snapshot(&state.snapshot());
        self.writes.push(Write { state, cells: self.cells.iter().map(Cell::as_stored).collect() });
    }

    fn deliver_write(&mut self) {
        let Some(write) = self.writes.iter().rev().nth(self.random.below(4)).cloned() else { return };
        let ShareState { holder, number, .. } = write.state;
        let _ = self.group.store(PLACE, write.state);

        if self.stored_by.is_some_and(|stored| stored.0 == holder && stored.1 < number) {
            self.stored_by = Some((holder, number));
            self.stored_cells = write.cells;
            self.sound_end = i64::MAX;
        }
    }

    fn reset(&mut self) {
        let start = self.random.below(self.end() + 1);
        self.group.reset(PLACE, 1, start as i64);
        self.stored_cells = vec![Cell { is_finished: true, ..Cell::default() }; start];
        self.stored_by = None;
        self.sound_end = i64::MAX;
    }

    fn elect(&mut self) {
        self.holder += 1;
        self.number = 0;
        self.stored_by = Some((self.holder, 0));
        let state = self.group.load(PLACE, self.holder, self.holder).unwrap();
        self.partition = SharePartition::loaded(&state, self.sound_end);

        self.cells = self.stored_cells.clone();
        self.cells.resize(self.end(), Cell::default());
    }

    fn elect_uncleanly(&mut self) {
        self.log.truncate(self.log.len().saturating_sub(self.random.below(4)));
        self.sound_end = self.sound_end.min(self.end() as i64);
        self.stored_cells.truncate(self.end());
        self.elect();
    }

    fn step(&mut self) -> Verdict {
        let member = self.random.below(2);
        match self.random.below(100) {
            0..8 => self.append(),
            8..32 => self.fetch(member)?,
            32..62 => self.acknowledge(member, &[ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW])?,
            62..68 => self.pass_time(40),
            68..70 => {
                self.partition.release(&borrower(member), &self.settings);
                self.release_where(|(owner, _)| owner == member);
            }
            70..74 => self.bury()?,
            74..84 => self.send_write(),
            84..95 => self.deliver_write(),
            95..98 => self.elect(),
            98 => self.elect_uncleanly(),
            _ => self.reset(),
        }
        self.compare()
    }

    fn compare(&self) -> Verdict {
        let state = self.partition.state();
        self.records().try_for_each(|offset| {
            let run = state.runs.iter().find(|run| (run.first..run.end).contains(&offset));
            let is_finished = offset < state.start || run.is_some_and(|run| run.fate == StoredFate::Finished);
            let cell = self.cells[offset as usize];
            require(is_finished == cell.is_finished, || format!("{offset} is {cell:?} in {state:?}"))
        })
    }

    /// One member takes all that is left.
    fn drain(&mut self) -> Verdict {
        self.pass_time(100);
        for _ in 0..2 * self.end() + 1 {
            self.bury()?;
            self.fetch(0)?;
            self.acknowledge(0, &[ACCEPT])?;
        }

        let state = self.partition.state();
        require(state.start == self.end() as i64, || format!("it stands still at {state:?}"))?;
        self.compare()
    }
}

fn run(seed: u64) -> Verdict {
    let mut world = World::new(seed);
    (0..400).try_for_each(|_| world.step())?;
    world.drain()
}

#[test]
fn a_partition_does_what_the_model_of_its_records_does() {
    for seed in 0..300 {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_finds_each_wrong_rule() {
    for rule in [
        Rule::LateShareWriteWins,
        Rule::OldShareLeaderWrites,
        Rule::ShareStateOutlivesReset,
        Rule::ShareStateOutlivesTruncation,
        Rule::StartPassesLentRecord,
        Rule::OtherMemberAcknowledges,
        Rule::AbortedRecordLent,
    ] {
        assert!(with_wrong(rule, || (0..300).any(|seed| run(seed).is_err())), "{rule:?}");
    }
}

#[test]
fn records_that_keep_failing_are_lent_in_smaller_parts_and_at_last_alone() {
    let settings = ShareSettings::default();
    let member = borrower(0);
    let asked = Borrowing { borrower: &member, now_ms: 0, records_max: 500, is_exact: false };
    let mut partition = SharePartition::loaded(&ShareState::starting_at(0), i64::MAX);

    let attempt = |_| {
        let batch = Batch { offsets: 0..16, bytes: 0..1, content: Content::Records };
        let loan = partition.lend(asked, &settings, 0, [batch].into_iter());
        partition.release(&member, &settings);
        loan.records
    };
    assert_eq!(Vec::from_iter((0..5).map(attempt)), [16, 16, 16, 8, 1]);
    assert_eq!(partition.state().start, 1);
}

/// The broker lends nothing until the version that it has loaded is stored.
#[test]
fn a_first_start_is_a_version_to_store() {
    let partition = SharePartition::loaded(&ShareState::starting_at(7), i64::MAX);
    assert!(partition.version() > 0);
    assert_eq!(partition.state(), ShareState::starting_at(7));
}

fn key(member: usize) -> SessionKey {
    SessionKey { group: "g".into(), borrower: borrower(member) }
}

fn take(sessions: &mut Sessions<()>, member: usize, epoch: i32) -> Result<Arc<()>, ErrorCode> {
    let turn = Turn { epoch, named: &[PLACE], forgotten: &[] };
    sessions.take(&key(member), turn, || ()).map(|taken| taken.session.seat)
}

#[test]
fn a_session_counts_its_requests_and_their_number_is_bounded() {
    let mut sessions = Sessions::new(1);
    assert_eq!(take(&mut sessions, 0, 1), Err(ErrorCode::SHARE_SESSION_NOT_FOUND));
    take(&mut sessions, 0, OPENS).unwrap();
    take(&mut sessions, 0, 1).unwrap();
    assert_eq!(take(&mut sessions, 0, 1), Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH));
    assert_eq!(take(&mut sessions, 1, OPENS), Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED));

    let seat = take(&mut sessions, 0, CLOSES).unwrap();
    assert_eq!(*sessions.close(&key(0), &seat).unwrap().places, [PLACE]);
    take(&mut sessions, 1, OPENS).unwrap();
}

#[test]
fn an_old_connection_leaves_the_new_session_open() {
    let goes_on = || {
        let mut sessions = Sessions::new(1);
        let old = take(&mut sessions, 0, OPENS).unwrap();
        take(&mut sessions, 0, OPENS).unwrap();
        sessions.close(&key(0), &old);
        take(&mut sessions, 0, 1).is_ok()
    };
    assert!(goes_on());
    assert!(!with_wrong(Rule::OldConnectionClosesSession, goes_on));
}

fn read_back(entry: Entry) -> Entry {
    let Entry::Journaled { group, record } = entry else { panic!("{entry:?}") };
    let pair = journal_records::record(&group, &record).unwrap();
    let read = records::parse(&pair.key, pair.value.as_ref()).unwrap();
    assert!(matches!(&read, Entry::Journaled { record: same, .. } if *same == record), "{record:?}");
    read
}

/// A coordinator with the topic `t`, and its log.
struct Rig {
    coordinator: Coordinator<()>,
    log: Vec<Loaded>,
}

impl Rig {
    fn loaded(log: Vec<Loaded>) -> Rig {
        let mut image = Image::default();
        image.brokers.insert(BrokerId(1), metadata::Broker::default());
        let create = Command::CreateTopic {
            name: "t".into(),
            id: TopicId(PLACE.topic),
            assignment: vec![vec![BrokerId(1)]],
            configs: Vec::new(),
        };
        metadata::machine::apply(&mut image, &create);

        let mut coordinator = Coordinator::new(GroupConfig::default(), 1, 1 << 20);
        coordinator.follow(&Arc::new(image));
        coordinator.load(NOW, 0, log);
        Rig { coordinator, log: Vec::new() }
    }

    /// Returns at the answer, so an append that does not come before it is lost.
    fn ask(&mut self, call: ShareCall) -> Result<Answer, ErrorCode> {
        let mut out = Vec::new();
        let request = Request::Journaled { group: "g".into(), call: Box::new(Call::Share(call)) };
        self.coordinator.request(NOW, request, (), &mut out);
        loop {
            match out.remove(0) {
                Effect::Reply((), Reply::Journaled(answer)) => return answer.map_err(|refused| refused.code),
                Effect::Reply((), other) => panic!("{other:?}"),
                Effect::Append { number, entries, .. } => {
                    let at = self.log.len() as i64;
                    self.log.extend(entries.into_iter().map(|entry| Loaded::Record {
                        at,
                        producer_id: -1,
                        entry: read_back(entry),
                    }));
                    self.coordinator.finish(NOW, number, Outcome::Stored { base_offset: at }, &mut out);
                }
            }
        }
    }

    fn join(&mut self) {
        let beat =
            ShareBeat { member: "m".into(), topics: Some(["t".into()].into()), ..ShareBeat::default() };
        self.ask(ShareCall::Heartbeat(beat)).unwrap();
    }

    fn load_start(&mut self, holder: i32, leader_epoch: i32) -> Result<i64, ErrorCode> {
        match self.ask(ShareCall::Load { place: PLACE, holder, leader_epoch })? {
            Answer::Loaded(state) => Ok(state.start),
            other => panic!("{other:?}"),
        }
    }

    fn store_start(&mut self, holder: i32, leader_epoch: i32, start: i64) -> Result<(), ErrorCode> {
        let state = ShareState { holder, number: 1, leader_epoch, ..ShareState::starting_at(start) };
        self.ask(ShareCall::Store { place: PLACE, state }).map(drop)
    }
}

#[test]
fn what_was_answered_is_there_for_the_next_coordinator() {
    let start_after_crash = || {
        let mut rig = Rig::loaded(Vec::new());
        rig.join();
        assert_eq!(rig.load_start(1, 0), Ok(-1));
        rig.store_start(1, 0, 7).unwrap();
        Rig::loaded(rig.log).load_start(2, 1)
    };
    assert_eq!(start_after_crash(), Ok(7));
    assert_ne!(with_wrong(Rule::AnsweredBeforeStored, start_after_crash), Ok(7));
}

#[test]
fn the_next_coordinator_fences_old_leaders_and_knows_the_members() {
    let mut rig = Rig::loaded(Vec::new());
    rig.join();
    rig.load_start(1, 3).unwrap();
    rig.store_start(1, 3, 7).unwrap();
    rig.load_start(2, 4).unwrap();

    let mut next = Rig::loaded(rig.log);
    assert_eq!(next.store_start(1, 3, 9), Err(ErrorCode::FENCED_STATE_EPOCH));
    assert_eq!(next.load_start(3, 2), Err(ErrorCode::FENCED_LEADER_EPOCH));
    assert_eq!(next.ask(ShareCall::Reset(vec![(PLACE, 0)])).err(), Some(ErrorCode::NON_EMPTY_GROUP));
}

/// Of the offsets 0 to 9, the letters of 2 and 3 wait, and 4 and 5 are finished.
fn with_waiting_letters() -> ShareState {
    let run = |first, fate| StoredRun { first, end: first + 2, fate, deliveries: 1 };
    let runs = vec![run(2, StoredFate::Dead(Cause::Rejected)), run(4, StoredFate::Finished)];
    ShareState { holder: 1, number: 1, runs, ..ShareState::starting_at(0) }
}

#[test]
fn retention_takes_no_waiting_letter_and_counts_what_it_takes_once() {
    let mut partition = SharePartition::loaded(&with_waiting_letters(), i64::MAX);
    assert_eq!(partition.follow_log_start(10), 6);
    assert_eq!(partition.state().start, 2);

    let version = partition.version();
    assert_eq!(partition.follow_log_start(10), 0);
    assert_eq!(partition.version(), version);

    let waiting = Vec::from_iter(partition.dead().map(|run| run.offsets));
    partition.bury(&waiting);
    assert_eq!(partition.state().start, 10);
}

#[test]
fn deleted_records_are_acknowledged_without_an_error_while_letters_wait() {
    let settings = ShareSettings::default();
    let mut partition = SharePartition::loaded(&with_waiting_letters(), i64::MAX);
    let asked = Borrowing { borrower: &borrower(0), now_ms: 0, records_max: 100, is_exact: false };
    let batch = Batch { offsets: 6..20, bytes: 0..1, content: Content::Records };
    assert_eq!(partition.lend(asked, &settings, 6, [batch].into_iter()).records, 14);

    partition.follow_log_start(10);
    let released = Acknowledgement { first: 6, last: 19, types: vec![RELEASE] };
    assert_eq!(partition.acknowledge(0, &borrower(0), &settings, &[released]), Ok(()));
    assert_eq!(partition.next_offset(&settings), Some(10));
}

#[test]
fn the_coordinator_reports_waiting_letters_and_those_that_an_operator_drops() {
    let share = |call| Request::Journaled { group: "g".into(), call: Box::new(Call::Share(call)) };
    let report = |rig: &mut Rig| {
        let mut out = Vec::new();
        rig.coordinator.request(NOW, Request::Letters, (), &mut out);
        let Some(Effect::Reply((), Reply::Letters(report))) = out.pop() else { panic!("{out:?}") };
        report
    };

    for (request, dropped) in [
        (share(ShareCall::Reset(vec![(PLACE, 0)])), None),
        (share(ShareCall::Reset(vec![(PLACE, 3)])), Some(1)),
        (share(ShareCall::Forget(vec![PLACE.topic])), Some(2)),
        (Request::Delete { group: "g".into() }, Some(2)),
    ] {
        let mut rig = Rig::loaded(Vec::new());
        rig.ask(ShareCall::Reset(vec![(PLACE, 0)])).unwrap();
        rig.load_start(1, 0).unwrap();
        rig.ask(ShareCall::Store { place: PLACE, state: with_waiting_letters() }).unwrap();
        assert_eq!(report(&mut rig).waiting, [WaitingLetters { group: "g".into(), place: PLACE }]);

        rig.coordinator.request(NOW, request, (), &mut Vec::new());
        let after = report(&mut rig);
        assert_eq!(after.waiting, []);
        assert_eq!(after.dropped.0.get("g").copied(), dropped);
        assert!(report(&mut rig).dropped.0.is_empty());
    }
}
