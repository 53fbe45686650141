//! One piece of an owner's work on an arranged table. Each ends with one commit, so that any owner can go on from there.
//!
//! A table's *owner* is the broker that maintains it, and its *record* is its entry in the Raft metadata.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. A *lot* is
//! the ordered files that one step arranges, all of one append day. The table `<table>_log` has ordered *copies* of arranged
//! rows, without the typed columns.
//!
//! Consumers of a *cold* topic get its old records from its table. They read ordered files only, from each partition's offset
//! `first` on. A *shared* file has rows of several partitions, so only its footer tells their offsets; other ordered files have
//! theirs in their names.

use super::status::{self, ArrangeStatus, UnfitCounts};
use crate::table::job::{FileReplacement, TableJob};
use crate::table::machine::exclusion::{TableMark, TableWork};
use crate::table::marks::TableMarks;
use crate::table::{columns, configs, files, record};
use lipno_broker::config::topic::TopicConfig;
use lipno_broker::lake::space;
use metadata::{Checked, ColdTopic, Image, LakeTable};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict};
use tiering::arrange::plan::{self, FilesByLayout, NextLot};
use tiering::arrange::{self, ArrangeFailure, ArrangeOutcome, ArrangeTarget, SPILL_BYTES};
use tiering::iceberg::ledger::LayoutLedger;
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::metadata::TableMetadata;
use tiering::iceberg::spec::SortOrder;
use tiering::layout::{Day, OrderedFileName};
use tiering::write::shared::PartitionSpan;
use wrong::Rule;

const DAY_MS: i64 = 86_400_000;
/// When a table is looked at again that waits for something outside its record.
const WAIT_MS: i64 = 5_000;
/// A lot is large only where its sort takes a small part of the free space.
const FREE_BYTES_PER_LOT_BYTE: u64 = 16;
/// The due time of a step that follows without a pause.
pub(super) const DUE_AT_ONCE: i64 = i64::MIN;

/// What the owner remembers of a table between steps.
#[derive(Clone, Default)]
pub(super) struct ArrangeMemory {
    /// By their URIs, the files that stay as they are, each with the reason if it is damaged.
    pub apart: BTreeMap<String, Option<String>>,
    pub unfit: UnfitCounts,
    /// The last step met an obstacle.
    met_obstacle: bool,
}

/// One step of arranging a table, with the state of the cluster that it goes by.
pub(super) struct ArrangeStep<'a> {
    pub job: &'a TableJob<'a>,
    pub image: &'a Image,
    pub table: &'a LakeTable,
    pub config: &'a TopicConfig,
    pub memory: &'a mut ArrangeMemory,
}

pub(super) struct StepOutcome {
    /// The table's state before the step.
    pub status: ArrangeStatus,
    /// The wall time at which the next step is due.
    pub due_ms: i64,
}

/// Ordered files, split by whether they still need a copy in `<table>_log`.
#[derive(Default)]
struct FilesByDemand {
    unread: Vec<DataFile>,
    still_read: Vec<DataFile>,
    /// By partition, the offset at which the `unread` files end.
    unread_ends: BTreeMap<i32, i64>,
}

/// What is left to do.
enum WorkLeft {
    More,
    /// Nothing until this wall time in milliseconds.
    Until(i64),
    Waits(String),
    /// Other work on the table must end first.
    HeldBy(TableMark),
}

/// Whether consumers may read any of these offsets.
fn is_read(cold: &ColdTopic, ranges: &[PartitionSpan]) -> bool {
    ranges
        .iter()
        .any(|span| cold.partition(span.partition).is_none_or(|partition| span.end > partition.first))
}

fn uris(files: &[DataFile]) -> BTreeSet<String> {
    files.iter().map(|file| file.path.clone()).collect()
}

impl ArrangeStep<'_> {
    /// Does the table's most urgent piece of work, if it has any.
    pub async fn run(&mut self) -> Result<StepOutcome, LakeError> {
        let store = &self.job.store;
        let metadata = record::metadata(store, self.table).await?;
        let files = files::by_kind(store, self.table).await?;

        let mut listed = uris(&files.ordered);
        listed.extend(uris(&files.arranged));
        self.memory.apart.retain(|uri, _| listed.contains(uri));

        let mut status = ArrangeStatus::of(self.table, self.config, &files, metadata.default_spec_id);
        let left = self.work(&metadata, &files).await?;
        // Adds warnings of values that do not fit a partition column, whose type cannot change.
        status::add_unfit(&mut status, self.job, self.table, self.config, &files, &mut self.memory.unfit)
            .await?;

        if let Some(why) = self.memory.apart.values().flatten().next() {
            status.warnings.push(format!("a file cannot be arranged: {why}. Run lipno lake repair"));
        }

        let now_ms = self.job.broker.clock.now().wall_ms;
        let due_ms = match left {
            WorkLeft::More => DUE_AT_ONCE,
            WorkLeft::Until(due_ms) => due_ms,
            WorkLeft::HeldBy(mark) => {
                status.waits_because = Some(mark.reason().into());
                status.waits_for_rebuild = mark == TableMark::RebuildBegun;
                now_ms + WAIT_MS
            }
            WorkLeft::Waits(why) => {
                status.waits_because = Some(why);
                now_ms + WAIT_MS
            }
        };
        Ok(StepOutcome { status, due_ms })
    }

    fn cold(&self) -> Option<&ColdTopic> {
        self.image.cold.get(&self.job.topic).map(|cold| &**cold)
    }

    /// Why no file may be replaced now, if that is so.
    fn obstacle(&self) -> Option<WorkLeft> {
        let TableJob { broker, lake, topic, .. } = *self.job;
        if let Some(mark) = TableMarks::of(broker, lake, self.image, topic).obstacle(TableWork::Arrange) {
            return Some(WorkLeft::HeldBy(mark));
        }

        if lake.must_pause() {
            Some(WorkLeft::Waits("the disk of the lake's folder is nearly full".into()))
        } else if !space::has_room(&broker.config.data_dir, SPILL_BYTES) {
            Some(WorkLeft::Waits("sorting needs 1 GiB free in the data folder".into()))
        } else {
            None
        }
    }

    /// Does the first that is needed: commit a new layout, update `<table>_log`, merge arranged files, arrange ordered ones.
    async fn work(&mut self, metadata: &TableMetadata, files: &FilesByLayout) -> Result<WorkLeft, LakeError> {
        if let Some(obstacle) = self.obstacle() {
            self.memory.met_obstacle = true;
            return Ok(obstacle);
        }
        // Only look, because the status would otherwise name the obstacle until a whole lot is arranged.
        if std::mem::take(&mut self.memory.met_obstacle) {
            return Ok(WorkLeft::More);
        }

        let job = self.job;
        // The ledger is a table property with the table's partition specs and sort orders, by their ids.
        let ledger = record::ledger(metadata)?.unwrap_or_default();
        let wanted = configs::layout(job.broker, job.topic, &columns::of_table(self.table));
        // `None` means that the topic is gone. An inner error says why its configs give no layout yet.
        let Some(wanted) = wanted else { return Ok(WorkLeft::Until(i64::MAX)) };
        // Every commit makes the wanted layout the default, and gives it its ids.
        if wanted.as_ref().is_ok_and(|wanted| !metadata.has_layout(&ledger, wanted)) {
            job.commit(FileReplacement::default()).await?;
            return Ok(WorkLeft::More);
        }

        if self.update_log_table(files).await? {
            return Ok(WorkLeft::More);
        }

        let now_ms = job.broker.clock.now().wall_ms;
        let today = Day::of_ms(now_ms);
        let apart = BTreeSet::from_iter(self.memory.apart.keys().cloned());
        let id = metadata.default_sort_order_id;
        let order = SortOrder { id, keys: ledger.keys(id).unwrap_or_default().to_vec() };

        let to_merge = files.to_merge(today, &apart);
        if !to_merge.is_empty() {
            self.merge(&to_merge, &ledger, order).await?;
            return Ok(WorkLeft::More);
        }

        let layout_config = &self.config.lake_layout;
        let tomorrow_ms = (i64::from(today.0) + 1) * DAY_MS;
        let free_bytes = space::bytes(&job.broker.config.data_dir).map_or(0, |(free, _)| free);
        let lot_bytes =
            ((free_bytes / FREE_BYTES_PER_LOT_BYTE) as i64).clamp(plan::LOT_BYTES, plan::BACKLOG_LOT_BYTES);
        // With an empty `layout_config` the user wants neither partitions nor a sort order, so no lot is arranged.
        match (wanted, files.next(now_ms, layout_config.interval_ms, lot_bytes, &apart)) {
            (Err(why), _) => Ok(WorkLeft::Waits(why)),
            (_, NextLot::At(due_ms)) if !layout_config.is_empty() => {
                Ok(WorkLeft::Until(due_ms.min(tomorrow_ms)))
            }
            (_, NextLot::Lot(lot)) if !layout_config.is_empty() => {
                let spec = ledger.spec(metadata.default_spec_id).cloned().map(Arc::new);
                let has_same_day_and_spec = |file: &&DataFile| {
                    lot.first().is_some_and(|first| first.day == file.day)
                        && file.spec_id() == metadata.default_spec_id
                };
                let existing = partitions(files.arranged.iter().filter(has_same_day_and_spec));
                // So many further partitions may get files of their own on this day. The rows of all others share files.
                let room = layout_config.partitions_max.saturating_sub(existing.len());
                self.arrange(&lot, &ArrangeTarget { spec, order, existing, room }).await?;
                Ok(WorkLeft::More)
            }
            _ => Ok(WorkLeft::Until(tomorrow_ms)),
        }
    }

    /// Brings `<table>_log` one step closer to what is needed. Returns false if it is that already.
    async fn update_log_table(&self, files: &FilesByLayout) -> Result<bool, LakeError> {
        if logs_all(self.image, self.config) {
            // A day whose rows lack copies becomes ordered again, and gets its copies when it is arranged anew.
            let Some(day) = files.unlogged_days().first().copied() else { return Ok(false) };
            self.job.restore_order(self.table, files, day).await?;
            return Ok(true);
        }

        // Only the oldest day, so that few footers are read.
        let oldest = files.log.iter().map(|file| file.day).min();
        let candidates = files.log.iter().filter(|file| {
            Some(file.day) == oldest
                || OrderedFileName::parse(&file.path).is_some_and(|name| !name.is_shared())
        });
        let FilesByDemand { unread, unread_ends, .. } =
            self.split_by_demand(candidates.cloned().collect()).await?;
        if unread.is_empty() {
            return Ok(false);
        }

        self.commit(FileReplacement::of(Vec::new(), uris(&unread)), unread_ends).await?;
        Ok(true)
    }

    /// Splits ordered files into those that no consumer of a cold topic reads any more, and the others.
    async fn split_by_demand(&self, files: Vec<DataFile>) -> Result<FilesByDemand, LakeError> {
        let Some(cold) = self.cold() else {
            return Ok(FilesByDemand { unread: files, ..FilesByDemand::default() });
        };

        let mut split = FilesByDemand::default();
        for file in files {
            let ranges = match OrderedFileName::parse(&file.path).filter(|name| !name.is_shared()) {
                Some(OrderedFileName { partition, base, end, .. }) => {
                    vec![PartitionSpan { partition, base, end, rows: 0 }]
                }
                // Consumers may read every offset, so the footer need not be fetched.
                None if cold.partitions.iter().all(|partition| partition.first == 0) => {
                    split.still_read.push(file);
                    continue;
                }
                None => arrange::ranges(&self.job.store, std::slice::from_ref(&file)).await?,
            };

            if is_read(cold, &ranges) {
                split.still_read.push(file);
                continue;
            }
            for span in ranges {
                let end = split.unread_ends.entry(span.partition).or_insert(span.end);
                *end = span.end.max(*end);
            }
            split.unread.push(file);
        }
        Ok(split)
    }

    /// Writes the rows of `inputs` in the target's layout. `None` if an input is damaged; later steps leave that file alone.
    /// The outcome's `taken` are the inputs that were used: those with the first one's day, columns and decoding.
    async fn rewrite(
        &mut self,
        inputs: &[DataFile],
        target: &ArrangeTarget,
    ) -> Result<Option<ArrangeOutcome>, LakeError> {
        let columns = columns::of_table(self.table);
        match arrange::arrange(self.job.work(&self.table.location, &columns), inputs, target).await {
            Ok(done) => Ok(Some(done)),
            Err(ArrangeFailure { why, input: None }) => Err(why),
            Err(ArrangeFailure { why, input: Some(uri) }) => {
                // An unreadable file is no damage if the table no longer lists it.
                let current =
                    self.job.broker.metadata.image().lake.get(&self.job.topic).cloned().unwrap_or_default();
                if record::files(&self.job.store, &current).await?.iter().all(|file| file.path != uri) {
                    return Err(Conflict(format!("{uri} was replaced").into()));
                }

                let text = format!(
                    "table {}: a file cannot be arranged and stays as it is: {why}",
                    self.table.table
                );
                self.job.lake.report(self.job.broker, self.job.topic, &text);
                self.memory.apart.insert(uri, Some(why.into()));
                Ok(None)
            }
        }
    }

    /// Replaces ordered files with arranged ones, and copies those that are still read by offset to `<table>_log`.
    async fn arrange(&mut self, lot: &[DataFile], target: &ArrangeTarget) -> Result<(), LakeError> {
        let Some(ArrangeOutcome { taken, mut files }) = self.rewrite(lot, target).await? else {
            return Ok(());
        };
        let remove = uris(&taken);
        let split = if logs_all(self.image, self.config) {
            FilesByDemand { still_read: taken, ..FilesByDemand::default() }
        } else {
            self.split_by_demand(taken).await?
        };

        // Only a test that plants this bug skips the copies.
        if !wrong::is(Rule::ArrangedWithoutLog) {
            let location = self.job.log_location(self.table);
            let columns = columns::of_table(self.table);
            files.extend(arrange::copy_bare(self.job.work(&location, &columns), &split.still_read).await?);
        }

        self.commit(FileReplacement::of(files, remove), split.unread_ends).await
    }

    /// Compacts arranged files within the partitions that they have.
    async fn merge(
        &mut self,
        inputs: &[DataFile],
        ledger: &LayoutLedger,
        order: SortOrder,
    ) -> Result<(), LakeError> {
        let spec = inputs.first().and_then(|first| ledger.spec(plan::spec_id(first))).cloned().map(Arc::new);
        // With `room: 0`, no further partition gets files of its own.
        let target = ArrangeTarget { spec, order, existing: partitions(inputs.iter()), room: 0 };
        let Some(ArrangeOutcome { taken, files }) = self.rewrite(inputs, &target).await? else {
            return Ok(());
        };

        // Nothing was gained, because a rewrite takes only inputs that were decoded alike. Leave these alone from now on, so that
        // the next step merges the others.
        if files.len() >= taken.len() {
            self.memory.apart.extend(taken.into_iter().map(|file| (file.path, None)));
            return Ok(());
        }
        self.commit(FileReplacement::of(files, uris(&taken)), BTreeMap::new()).await
    }

    /// Commits a change that gives up the ordered files below `unread_ends`.
    /// Raft refuses it if the topic has become cold since the step began, because then it lacks the copies.
    async fn commit(
        &self,
        change: FileReplacement,
        unread_ends: BTreeMap<i32, i64>,
    ) -> Result<(), LakeError> {
        // A cold topic's commit tells Raft below which offsets the rows are then only in arranged files.
        let unordered = Some(unread_ends.into_iter().collect());
        let checked = self.cold().map(|_| Checked { unordered, ..Checked::default() });
        // If this has changed, the topic became cold or consumers are to get older rows. A refusal is then only a conflict.
        let since =
            |image: &Image| image.cold.get(&self.job.topic).map(|cold| (cold.since, cold.wants_history));

        match self.job.commit_checked(change, checked).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Conflict("other commits were faster each time".into())),
            Err(why) if since(&self.job.broker.metadata.image()) != since(self.image) => {
                Err(Conflict(why.reason()))
            }
            Err(why) => Err(why),
        }
    }
}

/// The distinct Iceberg partitions of these files.
fn partitions<'a>(
    files: impl Iterator<Item = &'a DataFile>,
) -> BTreeSet<Vec<tiering::iceberg::transform::Datum<'static>>> {
    files.filter_map(|file| Some(file.partition.as_ref()?.values.clone())).collect()
}

/// Whether all arranged rows need ordered copies: the table of each key's newest row (`lake.latest`) is computed from these, and
/// a restore from the metadata in the lake (`saves`) refills a compacted topic (`clean`) from them.
fn logs_all(image: &Image, config: &TopicConfig) -> bool {
    config.lake_latest.is_some() || (config.clean.is_some() && image.saves.is_on)
}
