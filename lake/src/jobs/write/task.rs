//! The lake write task: observes partitions, runs conversions and drives their tables' commits, as the machines decide.
//!
//! Invariants:
//! - A file is in the store before its offset is proposed, and only the Raft record makes it part of the table.
//! - Produce and fetch never run or wait for this code: a timer polls the partitions, and the pool converts the ranges.
//! - No failure of the lake stops the broker.
//!
//! Spawned by `service::start` and stopped by `LakeService::stop`.

mod tables;

use super::commits::{self, TableCommits, write_rows};
use super::conversions::{Job, Report, discard, is_disk_full, send};
use super::machine::commit::{self, Piece};
use super::machine::upload::{Action, Event, Proposal, Uploaded, View};
use super::part::{Part, move_of, wait_ms};
use super::view::{has_new, view};
use super::watch::Watch;
use crate::table::commit::FILES_GONE;
use crate::table::commit::propose::propose;
use crate::table::fill::FillOlderFiles;
use crate::table::lake::Lake;
use crate::table::progress::committed;
use crate::table::state::held::TABLE;
use crate::table::{record, role, version_hint};
use lipno_broker::broker::Broker;
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::Conflict;
use tiering::crash_points;
use tiering::write::convert::Converted;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinSet;

/// Bounds of the poll interval, which is a tenth of the shortest `lake.commit.interval.ms`.
const POLL_MS_MIN: i64 = 50;
const POLL_MS_MAX: i64 = 1_000;
/// The most versions that are stored at once. They share the cost of syncing the disk.
const WRITES_AT_ONCE: usize = 256;
/// A table's state stays in memory for this long, plus two commit intervals, after its last commit.
const KNOWN_MS: i64 = 5_000;
/// The state of idle tables is kept only while at most this many tables have state.
const KNOWN_MAX: usize = 1_000;
/// The most reports of finished work that are queued for the task.
const REPORTS_MAX: usize = 4_096;

/// Stops the write task.
#[derive(Default)]
pub struct WriteStop {
    asked: Notify,
    /// Held by the task while any of its work is in progress.
    running: tokio::sync::Mutex<()>,
}

impl WriteStop {
    pub fn ask(&self) {
        self.asked.notify_one();
    }

    /// Returns when no work of the task is in progress.
    pub async fn wait(&self) {
        drop(self.running.lock().await);
    }
}

/// A range [start, to) that is due.
struct Cut {
    id: TopicPartition,
    start: i64,
    to: i64,
}

enum TableState {
    Asked,
    Ready,
    RetryAt(i64),
}

struct WriteTask {
    broker: Arc<Broker>,
    lake: Arc<Lake>,
    fill_older_files: FillOlderFiles,
    watch: Watch,
    /// Partitions with something to do.
    parts: BTreeMap<TopicPartition, Part>,
    /// Since when each topic has records that its table lacks. All its partitions are cut at once, so that quiet ones share
    /// files.
    since_ms: BTreeMap<TopicId, i64>,
    /// The moves that have had their early commit: see `move_of`.
    moves: BTreeMap<TopicPartition, i32>,
    /// Ranges that wait for a slot of the pool; those in `tableless` wait for their table first.
    waiting: VecDeque<Cut>,
    tableless: BTreeMap<TopicId, Vec<Cut>>,
    /// Topics that need an empty table, as of the last poll.
    missing: VecDeque<Arc<TopicEntry>>,
    /// The disk of the lake's folder is nearly full, and that has been reported.
    is_paused: bool,
    tables: BTreeMap<TopicId, TableState>,
    /// How many of `tables` are `Asked`.
    asked: usize,
    /// Tables that had a commit since the start.
    commits: BTreeMap<TopicId, TableCommits>,
    reports: mpsc::Sender<Report>,
    writes: Arc<Semaphore>,
    /// Collects the ranges that share a file; `Some` only during `take_shared`.
    shared: Option<Vec<Piece>>,
    /// Proposals and removals in progress. They are aborted when the task stops.
    effects: JoinSet<()>,
}

/// Runs until the lake stops; it only waits while this broker does not write the lake.
pub async fn run(
    broker: Arc<Broker>,
    lake: Arc<Lake>,
    stop: Arc<WriteStop>,
    fill_older_files: FillOlderFiles,
) {
    if !role::until_writer(&broker).await {
        return;
    }
    let _running = stop.running.lock().await;
    let (reports, mut arrived) = mpsc::channel(REPORTS_MAX);
    let mut task = WriteTask {
        broker,
        lake: lake.clone(),
        fill_older_files,
        watch: Watch::default(),
        parts: BTreeMap::new(),
        since_ms: BTreeMap::new(),
        moves: BTreeMap::new(),
        waiting: VecDeque::new(),
        tableless: BTreeMap::new(),
        missing: VecDeque::new(),
        is_paused: false,
        tables: BTreeMap::new(),
        asked: 0,
        commits: BTreeMap::new(),
        reports,
        writes: Arc::new(Semaphore::new(WRITES_AT_ONCE)),
        shared: None,
        effects: JoinSet::new(),
    };
    'running: loop {
        let wait = Duration::from_millis(task.observe_all() as u64);
        lake.pool.stop_starved(task.broker.clock.mono_ms());
        task.start_conversions();
        let timer = tokio::time::sleep(wait);
        tokio::pin!(timer);
        loop {
            tokio::select! {
                () = stop.asked.notified() => break 'running,
                () = &mut timer => break,
                () = task.broker.hurry.wait() => break,
                Some(_) = task.effects.join_next(), if !task.effects.is_empty() => {}
                Some(report) = arrived.recv() => {
                    task.take(report);
                    task.make_tables();
                    task.start_conversions();
                }
            }
        }
    }
    task.effects.shutdown().await;
}

impl WriteTask {
    /// Polls the partitions that have work; returns the milliseconds until the next poll.
    fn observe_all(&mut self) -> i64 {
        let image = self.broker.metadata.image();
        if self.watch.follow(&image, &self.broker.topics) {
            self.tables.retain(|id, _| self.broker.topics.by_id(*id).is_some());
        }
        let shortest = self.watch.interval_ms().unwrap_or(i64::MAX).min(POLL_MS_MAX * 10);
        for p in self.watch.news() {
            self.begin(&image, p);
        }
        let (mut seen, now_ms) = (BTreeSet::new(), self.broker.clock.now().mono_ms);
        let (mut waiting, mut due) = (BTreeSet::new(), BTreeSet::new());
        let parts: Vec<TopicPartition> = self.parts.keys().copied().collect();
        for id in parts {
            let Some(part) = self.parts.get_mut(&id) else { continue };
            if !part.follow(&image, self.broker.me, self.watch.topic(id.topic)) {
                continue;
            }
            let Some(t) = self.watch.topic(id.topic) else {
                // Partitions of deleted or switched-off topics only finish the work in progress.
                self.on(id, Event::Observe(View::default()));
                continue;
            };
            let committed = committed(&image, id);
            // A partition without work is left out of `seen`, and so is dropped below.
            if part.epoch.is_none() && part.machine.is_idle() {
                // Keep it if another broker converts it, because that broker may die before it commits.
                seen.extend(has_new(&part.replica, committed).then_some(id));
            } else if has_new(&part.replica, committed) || !part.machine.is_idle() {
                part.replica.note_conversion(now_ms);
                let mut view = view(t, &part.replica, part.epoch.is_some(), committed);
                let since_ms = match part.machine.is_idle() {
                    true => {
                        waiting.insert(id.topic);
                        *self.since_ms.entry(id.topic).or_insert(now_ms)
                    }
                    false => now_ms,
                };
                let moving = move_of(&image, id).filter(|_| part.machine.is_idle());
                if t.is_closed
                    || moving.is_some_and(|epoch| self.moves.insert(id, epoch) != Some(epoch))
                    || self.broker.hurry.has(id.topic)
                    || now_ms - since_ms >= wait_ms(&image, id.topic, &view)
                {
                    view.interval_ms = 0;
                    due.insert(id.topic);
                }
                seen.insert(id);
                self.on(id, Event::Observe(view));
            }
        }
        self.since_ms.retain(|topic, _| waiting.contains(topic) && !due.contains(topic));
        self.moves.retain(|id, _| move_of(&image, *id).is_some());
        self.find_missing(&image);
        self.make_tables();
        self.ask_again();
        self.tick_commits(&image);
        self.parts.retain(|id, part| {
            let stays = seen.contains(id) || !part.machine.is_idle();
            if !stays {
                self.lake.held.release(*id);
            }
            stays
        });
        self.forget_quiet_tables(shortest);
        (shortest / 10).clamp(POLL_MS_MIN, POLL_MS_MAX)
    }

    fn tick_commits(&mut self, image: &Image) {
        let tables: Vec<TopicId> =
            self.commits.iter().filter(|(_, t)| !t.machine.is_idle()).map(|(id, _)| *id).collect();
        for topic in tables {
            if record::is_past(image, topic, self.commits.get(&topic).and_then(TableCommits::generation)) {
                self.on_commit(topic, commit::Event::Replaced);
            }
            self.on_commit(topic, commit::Event::Tick);
        }
    }

    /// Drops the state of idle tables. It is read again for their next commit.
    fn forget_quiet_tables(&mut self, interval_ms: i64) {
        let busy: BTreeSet<TopicId> = self.parts.keys().map(|id| id.topic).collect();
        let now_ms = self.broker.clock.now().mono_ms;
        let has_room = self.commits.len() <= KNOWN_MAX;
        self.commits.retain(|topic, table| {
            let is_busy = busy.contains(topic) || !table.machine.is_idle();
            if is_busy {
                table.busy_ms = now_ms;
            } else {
                self.lake.held.release(TopicPartition { topic: *topic, partition: TABLE });
            }
            // A table that was only created is not kept while it waits for its first rows.
            is_busy || (has_room && table.had_rows && now_ms - table.busy_ms < KNOWN_MS + 2 * interval_ms)
        });
    }

    /// Creates the machine for a partition that has new records and no machine yet.
    fn begin(&mut self, image: &Image, replica: Arc<Replica>) {
        let committed = committed(image, replica.id);
        if has_new(&replica, committed) && !self.parts.contains_key(&replica.id) {
            self.parts.insert(replica.id, Part::new(replica, committed, self.broker.clock.instant_now()));
        }
    }

    fn on(&mut self, id: TopicPartition, event: Event) {
        let now_ms = self.broker.clock.now().mono_ms;
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let Some(part) = self.parts.get_mut(&id) else { return };
            let mut actions = Vec::new();
            part.machine.on(now_ms, event, &mut actions);
            for action in actions {
                events.extend(self.act(id, action));
            }
        }
    }

    /// Carries out one action; returns an event if the result is known at once.
    fn act(&mut self, id: TopicPartition, action: Action) -> Option<Event> {
        let part = self.parts.get_mut(&id)?;
        match action {
            Action::Sync => part.replica.request_sync(),
            Action::Convert { start, to } => {
                crash_points::reached(crash_points::CUT);
                (part.began, part.term) = (self.broker.clock.instant_now(), role::term(&self.broker));
                self.line_up(Cut { id, start, to });
            }
            Action::Propose { from, to } => self.propose(id, from, to),
            Action::ReadRecord => {
                let image = self.broker.metadata.image();
                let record = image.lake.get(&id.topic).and_then(|l| l.offsets.get(&id.partition.0).copied());
                return Some(Event::Record(record));
            }
            Action::Discard(files) => {
                self.effects.spawn(discard(
                    self.broker.clone(),
                    self.lake.clone(),
                    id,
                    files,
                    self.reports.clone(),
                ));
            }
            Action::Committed { rows, files } => {
                self.lake.failures.forget(id.topic);
                let took = self.broker.clock.instant_now() - part.began;
                self.broker.metrics.lake.committed(
                    &part.known_as(&self.broker.metadata.image()),
                    rows,
                    files as u64,
                    took,
                );
            }
        }
        None
    }

    /// Hands a converted range to its table's commits.
    fn propose(&mut self, id: TopicPartition, from: Option<i64>, to: i64) {
        let Some(part) = self.parts.get_mut(&id) else { return };
        let (start, files, dead) = part.converted.clone();
        let (partition, name) = (id.partition.0, part.known_as(&self.broker.metadata.image()));
        let table = self.commits.entry(id.topic).or_insert_with(|| TableCommits::new(name));
        table.hold(partition, part.origin(&self.broker.metadata.image()), files, dead);
        let piece = Piece { partition, from, start, to, with: partition };
        match &mut self.shared {
            Some(all) => all.push(piece),
            None => self.on_commit(id.topic, commit::Event::Add(vec![piece])),
        }
    }

    /// Hands ranges that share a file to their table's commits, all at once. The first range holds the file.
    fn take_shared(&mut self, parts: Vec<(TopicPartition, Converted)>) {
        let (Some(holder), n) = (parts.first().map(|(id, _)| *id), parts.len()) else { return };
        self.shared = Some(Vec::with_capacity(n));
        parts.into_iter().for_each(|(id, part)| self.take_converted(id, part));
        let mut pieces = self.shared.take().unwrap_or_default();
        pieces.iter_mut().for_each(|p| p.with = holder.partition.0);
        if pieces.len() == n {
            return self.on_commit(holder.topic, commit::Event::Add(pieces));
        }
        // Give up all ranges, because the file has rows that no machine expects any more.
        for p in pieces {
            let id = TopicPartition { topic: holder.topic, partition: PartitionIndex(p.partition) };
            self.on(id, Event::Proposed(Proposal::Refused));
        }
    }

    fn take_converted(&mut self, id: TopicPartition, mut c: Converted) {
        self.parts.get_mut(&id).into_iter().for_each(|part| part.take(&self.broker, &mut c));
        let range = Uploaded { start: c.start, end: c.end, files: c.files, rows: c.rows };
        self.on(id, Event::Converted(range));
    }

    fn on_commit(&mut self, topic: TopicId, event: commit::Event) {
        let now_ms = self.broker.clock.now().mono_ms;
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let Some(table) = self.commits.get_mut(&topic) else { return };
            let mut actions = Vec::new();
            table.machine.on(now_ms, event, &mut actions);
            // Take over the committed version first, because the next one builds on it.
            self.publish(topic);
            for action in actions {
                events.extend(self.act_commit(topic, action));
            }
        }
    }

    /// Carries out one action of a table's commit machine; returns an event if the result is known at once.
    fn act_commit(&mut self, topic: TopicId, action: commit::Action) -> Option<commit::Event> {
        let table = self.commits.get_mut(&topic)?;
        let (broker, reports) = (self.broker.clone(), self.reports.clone());
        match action {
            commit::Action::Write(pieces) => {
                let attempts = self.lake.held.range(TopicPartition { topic, partition: TABLE });
                let write =
                    self.lake.store().map(|store| table.write(&broker, store, attempts, topic, pieces));
                let (turn, lake, writes) = (self.lake.turn(topic), self.lake.clone(), self.writes.clone());
                let fill = self.fill_older_files.clone();
                let how = (table.is_starved(), table.generation());
                let store = async move {
                    let stored =
                        async { write_rows(&broker, &lake, &fill, &turn, &writes, how, write?).await };
                    send(&reports, Report::Written(topic, stored.await.map(Box::new))).await;
                };
                self.effects.spawn_on(store, &self.lake.tasks.handle());
            }
            commit::Action::Propose { base, metadata, pieces } => {
                let beside = table.beside(&metadata);
                let (lake, moves, of) = (self.lake.clone(), table.moves(&pieces), (topic, table.term));
                self.effects.spawn(async move {
                    let answer = propose(&broker, &lake, of, base, metadata, moves, beside, None).await;
                    send(&reports, Report::Commit(topic, answer)).await;
                });
            }
            commit::Action::ReadRecord => {
                return Some(commit::Event::Record(commits::record(&broker.metadata.image(), topic)));
            }
            commit::Action::Answer { piece, outcome } => {
                table.release(piece.partition);
                let id = TopicPartition { topic, partition: PartitionIndex(piece.partition) };
                self.lake.held.release(id);
                self.on(id, Event::Proposed(outcome));
            }
        }
        None
    }

    /// Publishes the stored version for readers without a catalog, if it has become the current one.
    fn publish(&mut self, topic: TopicId) {
        let image = self.broker.metadata.image();
        let (Some(record), Some(table)) = (image.lake.get(&topic), self.commits.get_mut(&topic)) else {
            return;
        };
        let (Some((bytes, dead)), Ok(store)) = (table.committed(&record.metadata), self.lake.store()) else {
            return;
        };
        let (broker, lake, record) = (self.broker.clone(), self.lake.clone(), record.clone());
        let copy =
            async move { version_hint::publish(&broker, &lake, &store, (topic, &record), bytes, dead).await };
        self.effects.spawn_on(copy, &self.lake.tasks.handle());
    }

    fn take(&mut self, report: Report) {
        match report {
            Report::Event(id, event) => self.on(id, event),
            Report::Converted(id, c) => self.take_converted(id, c),
            Report::Shared(parts) => self.take_shared(parts),
            Report::Written(topic, Ok(stored)) => {
                let (base, metadata) = (stored.base, stored.metadata.clone());
                if let Some(table) = self.commits.get_mut(&topic) {
                    table.stored(*stored);
                }
                self.on_commit(topic, commit::Event::Written { base, metadata });
            }
            Report::Written(topic, Err(e)) => {
                // After a conflict the rows are converted again, which is no failure.
                if !matches!(e, Conflict(_)) {
                    self.lake.failed(&self.broker, topic, &e.to_string());
                }
                self.commits.get_mut(&topic).into_iter().for_each(TableCommits::let_others_go_on);
                self.on_commit(topic, commit::Event::WriteFailed);
                if e == Conflict(FILES_GONE.into()) {
                    self.on_commit(topic, commit::Event::Replaced);
                }
            }
            Report::Commit(topic, answer) => {
                self.commits.get_mut(&topic).into_iter().for_each(|table| table.answered(answer));
                self.on_commit(topic, commit::Event::Proposed(answer));
            }
            Report::Table(topic, result) => {
                self.asked = self.asked.saturating_sub(1);
                self.take_table(topic, result);
            }
        }
    }

    /// Whether the disk of the lake's folder is nearly full. Reports that once per pause.
    fn is_full(&mut self) -> bool {
        let is_full = self.lake.must_pause();
        if is_full && !self.is_paused {
            let why = "no more rows are written, because the disk of its folder is nearly full";
            self.broker.metrics.lake.failed(why);
        }
        self.is_paused = is_full;
        is_full
    }

    /// Gives waiting ranges to the pool, in order, while it has free slots.
    fn start_conversions(&mut self) {
        while !self.waiting.is_empty() && self.lake.findings.doubt().is_none() {
            let Some(slot) = self.lake.pool.slot() else { return };
            let (is_full, image, mut job) = (self.is_full(), self.broker.metadata.image(), Job::default());
            while let Some(cut) = self.next_cut(&image, is_full) {
                let Cut { id, start, to } = cut;
                let Some(part) = self.parts.get(&id) else { continue };
                if self.broker.topics.by_id(id.topic).is_none() {
                    self.on(id, Event::ConvertFailed { leftovers: vec![] });
                    continue;
                }
                let Some(table) = image.lake.get(&id.topic) else {
                    self.line_up(cut);
                    continue;
                };
                if job.add(part.order(&self.broker, &image, table, start, to)).is_err() {
                    self.waiting.push_front(Cut { id, start, to });
                    break;
                }
            }
            if !job.is_empty() {
                job.run(slot, &self.broker, &self.lake, &self.reports);
            } else if is_full {
                return;
            }
        }
    }

    /// While the lake's disk is full, only cold topics on a full disk go on, because nothing else makes room for them.
    fn next_cut(&mut self, image: &Image, is_full: bool) -> Option<Cut> {
        let is_cramped =
            |cut: &Cut| self.parts.get(&cut.id).is_some_and(|p| is_disk_full(&self.broker, &p.replica));
        let at = self
            .waiting
            .iter()
            .position(|cut| !is_full || (image.cold.contains_key(&cut.id.topic) && is_cramped(cut)));
        self.waiting.remove(at?)
    }
}
