//! The lake write task: observes partitions, runs conversions and drives their tables' commits, as the machines decide.
//!
//! A *range* is offsets of one partition that are converted together; it is *cut* when its end is chosen. The *machines* decide
//! and do no I/O: one times each topic's rounds, one cuts each partition's ranges, and one commits each table's. Files whose
//! names are in `lake.held` are not removed as orphans. A *cold* topic deletes records from its disks once they are in its
//! table.
//!
//! A *version* is a new state of a table's Iceberg metadata. The table's *record* in Raft names the current one, and
//! has each partition's next offset. A *term* is this broker's permit to commit; Raft refuses an old one.
//!
//! Invariants:
//! - A file is in the store before its offset is proposed, and only the Raft record makes it part of the table.
//! - Produce and fetch never run or wait for this code: a timer polls the partitions, and the pool converts the ranges.
//! - No failure of the lake stops the broker.
//!
//! Spawned by `service::start` and stopped by `LakeService::stop`.

mod poll;
mod quiet;
mod tables;

use super::commits::{self, CommitStanding, TableCommits, write_rows};
use super::conversions::{ConversionJob, WriteReport, discard, send};
use super::loans::{DuePartition, LoanDesk};
use super::machine::commit::{self, CommitPiece};
use super::machine::round::RoundMachine;
use super::machine::upload::{Action, Event, ProposalOutcome, UploadedRange};
use super::part::{PartitionUpload, Pending, partitions_of};
use super::watch::PartitionWatch;
use crate::table::commit::FilesGone;
use crate::table::commit::propose::propose;
use crate::table::fill::FillOlderFiles;
use crate::table::lake::Lake;
use crate::table::state::held::METADATA_PARTITION;
use crate::table::{role, version_hint};
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict};
use tiering::crash_points;
use tiering::pool::JobSlot;
use tiering::usage::LakeJob;
use tiering::write::convert::ConvertedRange;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinSet;

/// The most versions that are stored at once. They share the cost of syncing the disk.
const WRITES_AT_ONCE: usize = 64;
/// A converted range waits so long for the others of its round, or for a commit interval if that is less.
const GATHER_MS: i64 = 2_000;
/// A smaller range mostly waits for the store, which a further thread does not help.
const SPARE_BYTES_MIN: u64 = 1 << 20;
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
struct DueRange {
    id: TopicPartition,
    start: i64,
    to: i64,
}

/// How far the creation or cleaning of a table has got, which must end before its first rows.
enum TableState {
    Asked,
    Ready,
    /// The last attempt failed; the next is due at this time of the monotonic clock.
    RetryAt(i64),
}

struct WriteTask {
    broker: Arc<Broker>,
    lake: Arc<Lake>,
    fill_older_files: FillOlderFiles,
    watch: PartitionWatch,
    /// Partitions with something to do.
    parts: BTreeMap<TopicPartition, PartitionUpload>,
    polls: poll::PollCount,
    /// The topics whose records wait. All partitions of one are cut at once, so that quiet ones share files.
    rounds: BTreeMap<TopicId, RoundMachine>,
    /// The topics for which the other brokers are yet to be asked, and how many questions are under way.
    to_borrow: BTreeSet<TopicId>,
    borrows: usize,
    /// What is yet to be told to the owners of tables.
    reminders: BTreeMap<BrokerId, Vec<DuePartition>>,
    /// The cold partitions that get a new replica and have had their early commit for that, each with its partition epoch.
    moves: BTreeMap<TopicPartition, i32>,
    /// Ranges that wait for a slot of the pool; those in `tableless` wait for their table first.
    waiting: VecDeque<DueRange>,
    tableless: BTreeMap<TopicId, Vec<DueRange>>,
    /// Topics that need an empty table, as of the last poll.
    missing: VecDeque<Arc<TopicEntry>>,
    /// Since when each poll has found many new topics.
    yields_since_ms: Option<i64>,
    /// The disk of the lake's folder is nearly full, and that has been reported.
    is_paused: bool,
    tables: BTreeMap<TopicId, TableState>,
    /// How many of `tables` are `Asked`.
    asked: usize,
    /// Tables whose commits are under way.
    commits: BTreeMap<TopicId, TableCommits>,
    reports: mpsc::Sender<WriteReport>,
    /// Limits the versions that are being stored to `WRITES_AT_ONCE`.
    writes: Arc<Semaphore>,
    /// Collects the ranges that share a file; `Some` only during `take_shared`.
    shared: Option<Vec<CommitPiece>>,
    /// Proposals and removals in progress. They are aborted when the task stops.
    effects: JoinSet<()>,
}

/// Runs until the lake stops; it only waits while this broker does not write the lake.
pub async fn run(
    broker: Arc<Broker>,
    lake: Arc<Lake>,
    stop: Arc<WriteStop>,
    loans: Arc<LoanDesk>,
    fill_older_files: FillOlderFiles,
) {
    if !role::until_writer(&broker).await {
        return;
    }
    let _running = stop.running.lock().await;
    let mut loan_requests = loans.requests.lock().await;

    let (reports, mut arrived) = mpsc::channel(REPORTS_MAX);
    let mut task = WriteTask {
        broker,
        lake: lake.clone(),
        fill_older_files,
        watch: PartitionWatch::default(),
        parts: BTreeMap::new(),
        polls: poll::PollCount::default(),
        rounds: BTreeMap::new(),
        to_borrow: BTreeSet::new(),
        borrows: 0,
        reminders: BTreeMap::new(),
        moves: BTreeMap::new(),
        waiting: VecDeque::new(),
        tableless: BTreeMap::new(),
        missing: VecDeque::new(),
        yields_since_ms: None,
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
        // `observe_all` polls the partitions that have work, and returns the time until the next poll.
        let wait = Duration::from_millis(task.observe_all() as u64);
        // Conversions that get no CPU at their low priority are stopped, and start again at a higher one.
        lake.pool.stop_starved(task.broker.clock.mono_ms());
        task.start_conversions();

        let timer = tokio::time::sleep(wait);
        tokio::pin!(timer);
        loop {
            tokio::select! {
                () = stop.asked.notified() => break 'running,
                () = &mut timer => break,
                // Somebody waits for a commit, so poll at once.
                () = task.broker.hurry.wait() => break,
                Some(_) = task.effects.join_next(), if !task.effects.is_empty() => {}
                Some(request) = loan_requests.recv() => task.take_loan_request(request),
                Some(report) = arrived.recv() => {
                    task.take_report(report);
                    task.make_tables();
                    task.start_conversions();
                }
            }
        }
    }

    task.effects.shutdown().await;
}

impl WriteTask {
    /// Gives an event to a partition's upload machine, and carries out all actions that follow from it.
    fn on_upload(&mut self, id: TopicPartition, event: Event) {
        let now_ms = self.broker.clock.now().mono_ms;
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let Some(part) = self.parts.get_mut(&id) else { return };
            let mut actions = Vec::new();
            part.machine.on(now_ms, event, &mut actions);
            if part.machine.has_rest() {
                part.pending = Pending::UnderWay;
            }
            for action in actions {
                events.extend(self.act_upload(id, action));
            }
        }
    }

    /// Carries out one action; returns an event if the result is known at once.
    fn act_upload(&mut self, id: TopicPartition, action: Action) -> Option<Event> {
        let part = self.parts.get_mut(&id)?;
        match action {
            Action::Sync => part.source.replica()?.request_sync(),
            Action::Convert { start, to } => {
                crash_points::reached(crash_points::CUT);
                part.began = self.broker.clock.instant_now();
                // The term is this broker's permit to commit. Raft refuses the range's files if it has changed by then.
                part.term = role::term(&self.broker);
                // The range goes into `waiting`, or into `tableless` if its table is not ready.
                self.line_up(DueRange { id, start, to });
            }
            Action::Propose { from, to } => self.propose(id, from, to),
            Action::ReadRecord => {
                let image = self.broker.metadata.image();
                let record =
                    image.lake.get(&id.topic).and_then(|table| table.offsets.get(&id.partition.0).copied());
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

    /// Hands a converted range to its table's commits, to move the partition's committed offset from `from` to `to`.
    fn propose(&mut self, id: TopicPartition, from: Option<i64>, to: i64) {
        let Some(part) = self.parts.get_mut(&id) else { return };
        let partition = id.partition.0;
        let name = part.known_as(&self.broker.metadata.image());
        let table = self.commits.entry(id.topic).or_insert_with(|| TableCommits::new(name));
        // The machine gets only offsets. The files and their `origin`, such as leader epoch and term, wait in `table`.
        table.hold(partition, part.origin(&self.broker.metadata.image()), part.converted_files.clone());

        let piece = CommitPiece { partition, from, start: part.converted_start, to, file_holder: partition };
        match &mut self.shared {
            Some(pieces) => pieces.push(piece),
            None => self.gather(id.topic, vec![piece]),
        }
    }

    /// Adds converted ranges to those that wait for the others of their round.
    fn gather(&mut self, topic: TopicId, pieces: Vec<CommitPiece>) {
        let interval_ms =
            self.watch.topic(topic).map_or(0, |entry| entry.config.load().lake_commit_interval_ms);
        let Some(table) = self.commits.get_mut(&topic) else { return };
        if table.gathered.is_empty() {
            table.gathered_until_ms = self.broker.clock.mono_ms() + interval_ms.min(GATHER_MS);
        }

        table.gathered.extend(pieces);
        self.commit_gathered(topic);
    }

    /// Commits the gathered ranges once no other one of their table is being converted, or they have waited long enough.
    fn commit_gathered(&mut self, topic: TopicId) {
        let Some(table) = self.commits.get_mut(&topic).filter(|table| !table.gathered.is_empty()) else {
            return;
        };
        // From the end, because ranges are converted in the order of their partitions.
        let is_converting =
            self.parts.range(partitions_of(topic)).rev().any(|(_, part)| part.machine.is_converting());

        if !is_converting || self.broker.clock.mono_ms() >= table.gathered_until_ms {
            let pieces = std::mem::take(&mut table.gathered);
            self.on_commit(topic, commit::Event::Add(pieces));
        }
    }

    /// Hands ranges that share a file to their table's commits, all at once. The first range holds the file.
    fn take_shared(&mut self, parts: Vec<(TopicPartition, ConvertedRange)>) {
        let Some(&(holder, _)) = parts.first() else { return };
        let range_count = parts.len();

        // While `shared` is set, `propose` collects the ranges there instead of committing each alone.
        self.shared = Some(Vec::with_capacity(range_count));
        for (id, converted) in parts {
            self.take_converted(id, converted);
        }
        let mut pieces = self.shared.take().unwrap_or_default();
        for piece in &mut pieces {
            piece.file_holder = holder.partition.0;
        }
        if pieces.len() == range_count {
            return self.gather(holder.topic, pieces);
        }

        // Give up all ranges, because the file has rows that no machine expects any more.
        for piece in pieces {
            let id = TopicPartition { topic: holder.topic, partition: PartitionIndex(piece.partition) };
            self.on_upload(id, Event::Proposed(ProposalOutcome::Refused));
        }
    }

    /// Tells a partition's upload machine that its range is converted and stored.
    fn take_converted(&mut self, id: TopicPartition, mut converted: ConvertedRange) {
        if let Some(part) = self.parts.get_mut(&id) {
            // Moves what `propose` needs, such as the manifest entries, into `part`. The fields read below stay.
            part.take_result(&self.broker, &mut converted);
        }

        let range = UploadedRange {
            start: converted.start,
            end: converted.end,
            files: converted.files,
            rows: converted.rows,
        };
        self.on_upload(id, Event::Converted(range));
    }

    /// Gives an event to a table's commit machine, and carries out all actions that follow from it.
    fn on_commit(&mut self, topic: TopicId, event: commit::Event) {
        let now_ms = self.broker.clock.now().mono_ms;
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let Some(table) = self.commits.get_mut(&topic) else { return };
            let mut actions = Vec::new();
            table.machine.on(now_ms, event, &mut actions);

            // First, because the next version replaces the stored one.
            self.publish(topic);
            for action in actions {
                events.extend(self.act_commit(topic, action));
            }
        }
    }

    /// Carries out one action of a table's commit machine; returns an event if the result is known at once.
    fn act_commit(&mut self, topic: TopicId, action: commit::Action) -> Option<commit::Event> {
        let table = self.commits.get_mut(&topic)?;
        let broker = self.broker.clone();
        let reports = self.reports.clone();

        match action {
            commit::Action::Write(pieces) => {
                // The version's metadata objects are held under a partition index that no topic has.
                let attempts = self.lake.held.range(TopicPartition { topic, partition: METADATA_PARTITION });
                let write = self
                    .lake
                    .store()
                    .map(|store| table.prepare_write(&broker, store, attempts, topic, pieces));
                let turn = self.lake.commit_lock(topic);
                let lake = self.lake.clone();
                let writes = self.writes.clone();
                let fill = self.fill_older_files.clone();
                // Starved: this broker has lost so many commits that it asks the others to pause. The generation rises
                // when a lost table begins again, and rows that were converted for an earlier one are not committed.
                let standing =
                    CommitStanding { is_starved: table.is_starved(), generation: table.generation() };

                let store = async move {
                    let stored =
                        async { write_rows(&broker, &lake, &fill, &turn, &writes, standing, write?).await };
                    send(&reports, WriteReport::Written(topic, stored.await.map(Box::new))).await;
                };
                self.effects.spawn_on(LakeJob::Commit.run(store), &self.lake.tasks.handle());
            }
            commit::Action::Propose { base, metadata, pieces } => {
                // `moves` are the offsets that the partitions gain, and `beside` is what else the commit carries, such
                // as the dead letters. The `None` below says that it completes no rebuild.
                let beside = table.beside(&metadata);
                let lake = self.lake.clone();
                let moves = table.moves(&pieces);
                let term = table.term;

                self.effects.spawn(async move {
                    let answer =
                        propose(&broker, &lake, topic, term, base, metadata, moves, beside, None).await;
                    send(&reports, WriteReport::Commit(topic, answer)).await;
                });
            }
            commit::Action::ReadRecord => {
                return Some(commit::Event::Record(commits::record(&broker.metadata.image(), topic)));
            }
            // The range's commit has ended, with or without success.
            commit::Action::Answer { piece, outcome } => {
                table.release(piece.partition);
                let id = TopicPartition { topic, partition: PartitionIndex(piece.partition) };
                self.lake.held.release(id);
                self.on_upload(id, Event::Proposed(outcome));
            }
        }
        None
    }

    /// Publishes the stored version for readers without a catalog, if it has become the current one.
    fn publish(&mut self, topic: TopicId) {
        let image = self.broker.metadata.image();
        let Some(record) = image.lake.get(&topic) else { return };
        let Some(table) = self.commits.get_mut(&topic) else { return };
        let (Some(committed), Ok(store)) = (table.take_committed(&record.metadata), self.lake.store()) else {
            return;
        };

        let broker = self.broker.clone();
        let lake = self.lake.clone();
        let record = record.clone();
        let copy = async move {
            version_hint::publish(
                &broker,
                &lake,
                &store,
                topic,
                &record,
                committed.bytes,
                committed.dead_letters,
            )
            .await
        };
        self.effects.spawn_on(LakeJob::Hint.run(copy), &self.lake.tasks.handle());
    }

    fn take_report(&mut self, report: WriteReport) {
        match report {
            WriteReport::Event(id, event) => {
                self.on_upload(id, event);
                self.commit_gathered(id.topic);
            }
            WriteReport::Borrowed { topics, ranges } => self.take_borrowed(topics, ranges),
            WriteReport::Converted(id, converted) => self.take_converted(id, converted),
            WriteReport::Shared(parts) => self.take_shared(parts),
            WriteReport::Written(topic, Ok(stored)) => {
                let base = stored.base;
                let metadata = stored.metadata.clone();
                if let Some(table) = self.commits.get_mut(&topic) {
                    table.stored(*stored);
                }
                self.on_commit(topic, commit::Event::Written { base, metadata });
            }
            WriteReport::Written(topic, Err(error)) => self.take_failed_write(topic, error),
            WriteReport::Commit(topic, answer) => {
                if let Some(table) = self.commits.get_mut(&topic) {
                    // Counts the conflicts in a row, after too many of which other brokers are asked to pause.
                    table.answered(answer);
                }
                self.on_commit(topic, commit::Event::Proposed(answer));
                // The rest of a backlog does not wait for the next poll.
                if self
                    .parts
                    .range(partitions_of(topic))
                    .any(|(_, part)| part.machine.is_idle() && part.machine.has_rest())
                {
                    self.observe_topic(&self.broker.metadata.image(), topic, false);
                }
            }
            WriteReport::Table(topic, result) => {
                self.asked = self.asked.saturating_sub(1);
                // On success the table's ranges go from `tableless` to `waiting`.
                self.take_table(topic, result);
            }
        }
    }

    /// Tells a table's commit machine that its version could not be stored.
    fn take_failed_write(&mut self, topic: TopicId, error: LakeError) {
        // After a conflict the rows are converted again, which is no failure.
        if !matches!(error, Conflict(_)) {
            self.lake.failed(&self.broker, topic, error.reason());
        }
        if let Some(table) = self.commits.get_mut(&topic) {
            // Ends the pause in commits that other brokers may have been asked for.
            table.let_others_go_on();
        }

        self.on_commit(topic, commit::Event::WriteFailed);
        // The data files went into a place that was not the lake, so the ranges are given up and converted again.
        if error.find_cause::<FilesGone>().is_some() {
            self.on_commit(topic, commit::Event::Replaced);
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
        // Nothing is written while it is in doubt whether the lake is this cluster's.
        while !self.waiting.is_empty() && self.lake.findings.doubt().is_none() {
            let Some(slot) = self.lake.pool.slot().or_else(|| self.spare_slot_for_next()) else { return };
            let is_full = self.is_full();
            let image = self.broker.metadata.image();

            let mut job = ConversionJob::default();
            while let Some(cut) = self.next_cut(&image, is_full) {
                let DueRange { id, start, to } = cut;
                let Some(part) = self.parts.get(&id) else { continue };
                if self.broker.topics.by_id(id.topic).is_none() {
                    self.on_upload(id, Event::ConvertFailed { leftovers: vec![] });
                    continue;
                }
                let Some(table) = image.lake.get(&id.topic) else {
                    // The range waits in `tableless` until its table is created.
                    self.line_up(cut);
                    continue;
                };

                // A job that is full refuses the range, which is then the first for the next slot.
                if job.add(part.order(&self.broker, &image, table, start, to)).is_err() {
                    self.waiting.push_front(DueRange { id, start, to });
                    break;
                }
            }

            if !job.is_empty() {
                // Spare slots go to the ranges that wait, before any range is cut into pieces for them.
                if self.waiting.is_empty() {
                    job.take_spare_slots(&self.lake.pool, &image);
                }
                job.run(slot, &self.broker, &self.lake, &self.reports);
            } else if is_full {
                return;
            }
        }
    }

    /// A slot that gets only idle time, if the next range is large enough to keep a thread busy, and nobody waits for it.
    fn spare_slot_for_next(&self) -> Option<JobSlot> {
        let DueRange { id, start, to } = self.waiting.front()?;
        let slot = self.lake.pool.spare_slot()?;
        let bytes = self.parts.get(id)?.source.bytes(*start, *to, SPARE_BYTES_MIN);
        (bytes >= SPARE_BYTES_MIN && !self.broker.hurry.has(id.topic)).then_some(slot)
    }

    /// While the lake's disk is full, only cold topics on a full disk go on, because nothing else makes room for them.
    fn next_cut(&mut self, image: &Image, is_full: bool) -> Option<DueRange> {
        let is_cramped = |cut: &DueRange| {
            self.parts.get(&cut.id).is_some_and(|part| part.source.is_disk_full(&self.broker))
        };
        let position = self
            .waiting
            .iter()
            .position(|cut| !is_full || (image.cold.contains_key(&cut.id.topic) && is_cramped(cut)));
        self.waiting.remove(position?)
    }
}
