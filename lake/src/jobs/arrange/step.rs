//! One piece of an owner's work on an arranged table. Each ends with one commit, so that any owner can go on from there.

use super::status::{self, Status, Unfit};
use crate::table::job::{Change, TableJob};
use crate::table::machine::exclusion::Work;
use crate::table::marks::TableMarks;
use crate::table::{columns, configs, files, record};
use lipno_broker::config::topic::TopicConfig;
use lipno_broker::lake::space;
use metadata::{Checked, ColdTopic, Image, LakeTable};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict};
use tiering::arrange::plan::{self, Files, Next};
use tiering::arrange::{self, Arranged, Failure, SPILL_BYTES, Target};
use tiering::iceberg::ledger::Ledger;
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::metadata::TableMetadata;
use tiering::iceberg::spec::SortOrder;
use tiering::layout::{Day, FileName};
use tiering::write::shared::Span;
use wrong::Rule;

const DAY_MS: i64 = 86_400_000;
/// When a table is looked at again that waits for something outside its record.
const WAIT_MS: i64 = 5_000;

/// What the owner remembers of a table between steps.
#[derive(Clone, Default)]
pub(super) struct Memory {
    /// By their URIs, the files that stay as they are, each with the reason if it is damaged.
    pub apart: BTreeMap<String, Option<String>>,
    pub unfit: Unfit,
    /// The last step met an obstacle.
    is_held: bool,
}

pub(super) struct Step<'a> {
    pub job: &'a TableJob<'a>,
    pub image: &'a Image,
    pub table: &'a LakeTable,
    pub config: &'a TopicConfig,
    pub memory: &'a mut Memory,
}

/// What is left to do.
enum Left {
    More,
    /// Nothing until this wall time in milliseconds.
    Until(i64),
    Waits(String),
}

/// Whether consumers may read any of these offsets.
fn is_read(cold: &ColdTopic, ranges: &[Span]) -> bool {
    ranges.iter().any(|s| cold.partition(s.partition).is_none_or(|p| s.end > p.first))
}

fn uris(files: &[DataFile]) -> BTreeSet<String> {
    files.iter().map(|file| file.path.clone()).collect()
}

impl Step<'_> {
    /// Returns the table's state before the step, and the wall time in milliseconds at which the next one is due.
    pub async fn run(&mut self) -> Result<(Status, i64), LakeError> {
        let store = &self.job.store;
        let (metadata, files) =
            (record::metadata(store, self.table).await?, files::by_kind(store, self.table).await?);
        let there = uris(&files.ordered).into_iter().chain(uris(&files.arranged)).collect::<BTreeSet<_>>();
        self.memory.apart.retain(|uri, _| there.contains(uri));
        let mut status = Status::of(self.table, self.config, &files, metadata.default_spec_id);
        let left = self.work(&metadata, &files).await?;
        status::add_unfit(&mut status, self.job, (self.table, self.config), &files, &mut self.memory.unfit)
            .await?;
        let damaged = self.memory.apart.values().flatten().next();
        status
            .warnings
            .extend(damaged.map(|why| format!("a file cannot be arranged: {why}. Run lipno lake repair")));
        let now_ms = self.job.broker.clock.now().wall_ms;
        Ok(match left {
            Left::More => (status, i64::MIN),
            Left::Until(ms) => (status, ms),
            Left::Waits(why) => (Status { waits_because: Some(why), ..status }, now_ms + WAIT_MS),
        })
    }

    fn cold(&self) -> Option<&ColdTopic> {
        self.image.cold.get(&self.job.topic).map(|cold| &**cold)
    }

    /// Why no file may be replaced now, if that is so.
    fn obstacle(&self) -> Option<&'static str> {
        let TableJob { broker, lake, topic, .. } = *self.job;
        if let Some(mark) = TableMarks::of(broker, lake, self.image, topic).obstacle(Work::Arrange) {
            return Some(mark.reason());
        }

        match () {
            () if lake.must_pause() => Some("the disk of the lake's folder is nearly full"),
            () if !space::has_room(&broker.config.data_dir, SPILL_BYTES) => {
                Some("sorting needs 1 GiB free in the data folder")
            }
            () => None,
        }
    }

    async fn work(&mut self, metadata: &TableMetadata, files: &Files) -> Result<Left, LakeError> {
        if let Some(why) = self.obstacle() {
            self.memory.is_held = true;
            return Ok(Left::Waits(why.into()));
        }
        // Only look, because the status would otherwise name the obstacle until a whole lot is arranged.
        if std::mem::take(&mut self.memory.is_held) {
            return Ok(Left::More);
        }
        let (job, ledger) = (self.job, record::ledger(metadata)?.unwrap_or_default());
        let wanted = configs::layout(job.broker, job.topic, &columns::of_table(self.table));
        let Some(wanted) = wanted else { return Ok(Left::Until(i64::MAX)) };
        // Every commit makes the wanted layout the default, and gives it its ids.
        if wanted.as_ref().is_ok_and(|wanted| !metadata.has_layout(&ledger, wanted)) {
            return job.commit(Change::default()).await.map(|_| Left::More);
        }
        if self.keep_log(files).await? {
            return Ok(Left::More);
        }
        let (now_ms, wish) = (job.broker.clock.now().wall_ms, &self.config.lake_layout);
        let (today, apart) = (Day::of_ms(now_ms), BTreeSet::from_iter(self.memory.apart.keys().cloned()));
        let id = metadata.default_sort_order_id;
        let order = SortOrder { id, keys: ledger.keys(id).unwrap_or_default().to_vec() };
        let merged = files.to_merge(today, &apart);
        if !merged.is_empty() {
            return self.merge(&merged, &ledger, order).await.map(|()| Left::More);
        }
        let tomorrow_ms = (i64::from(today.0) + 1) * DAY_MS;
        match (wanted, files.next(now_ms, wish.interval_ms, &apart)) {
            (Err(why), _) => Ok(Left::Waits(why)),
            (_, Next::At(ms)) if !wish.is_empty() => Ok(Left::Until(ms.min(tomorrow_ms))),
            (_, Next::Lot(lot)) if !wish.is_empty() => {
                let spec = ledger.spec(metadata.default_spec_id).cloned().map(Arc::new);
                let is_alike = |f: &&DataFile| {
                    lot.first().is_some_and(|first| first.day == f.day)
                        && f.spec_id() == metadata.default_spec_id
                };
                let existing = partitions(files.arranged.iter().filter(is_alike));
                let room = wish.partitions_max.saturating_sub(existing.len());
                self.arrange(&lot, &Target { spec, order, existing, room }).await.map(|()| Left::More)
            }
            _ => Ok(Left::Until(tomorrow_ms)),
        }
    }

    /// Brings `<table>_log` one step closer to what is needed. Returns false if it is that already.
    async fn keep_log(&self, files: &Files) -> Result<bool, LakeError> {
        if logs_all(self.image, self.config) {
            let Some(day) = files.unlogged_days().first().copied() else { return Ok(false) };
            return self.job.restore_order(self.table, files, day).await.map(|()| true);
        }
        // Only the oldest day, so that few footers are read.
        let oldest = files.log.iter().map(|file| file.day).min();
        let near = files.log.iter().filter(|file| {
            Some(file.day) == oldest || FileName::parse(&file.path).is_some_and(|name| !name.is_shared())
        });
        let (unread, _, below) = self.split_read(near.cloned().collect()).await?;
        if unread.is_empty() {
            return Ok(false);
        }
        self.commit(Change::of(Vec::new(), uris(&unread)), below).await.map(|()| true)
    }

    /// Splits ordered files into those that no consumer reads any more and the others. Also returns where the former end.
    async fn split_read(
        &self,
        files: Vec<DataFile>,
    ) -> Result<(Vec<DataFile>, Vec<DataFile>, Vec<(i32, i64)>), LakeError> {
        let Some(cold) = self.cold() else { return Ok((files, Vec::new(), Vec::new())) };
        let (mut unread, mut read, mut below) = (Vec::new(), Vec::new(), BTreeMap::<i32, i64>::new());
        for file in files {
            let ranges = match FileName::parse(&file.path).filter(|name| !name.is_shared()) {
                Some(FileName { partition, base, end, .. }) => vec![Span { partition, base, end, rows: 0 }],
                None if cold.partitions.iter().all(|p| p.first == 0) => {
                    read.push(file);
                    continue;
                }
                None => arrange::ranges(&self.job.store, std::slice::from_ref(&file)).await?,
            };
            if is_read(cold, &ranges) {
                read.push(file);
                continue;
            }
            ranges.iter().for_each(|s| {
                _ = below.entry(s.partition).and_modify(|end| *end = s.end.max(*end)).or_insert(s.end)
            });
            unread.push(file);
        }
        Ok((unread, read, below.into_iter().collect()))
    }

    /// `None` if an input is damaged; it is set apart.
    async fn rewrite(&mut self, inputs: &[DataFile], target: &Target) -> Result<Option<Arranged>, LakeError> {
        let columns = columns::of_table(self.table);
        match arrange::arrange(self.job.work(&self.table.location, &columns), inputs, target).await {
            Ok(done) => Ok(Some(done)),
            Err(Failure { why, input: None }) => Err(why),
            Err(Failure { why, input: Some(uri) }) => {
                let now =
                    self.job.broker.metadata.image().lake.get(&self.job.topic).cloned().unwrap_or_default();
                if record::files(&self.job.store, &now).await?.iter().all(|file| file.path != uri) {
                    return Err(Conflict(format!("{uri} was replaced")));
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

    async fn arrange(&mut self, lot: &[DataFile], target: &Target) -> Result<(), LakeError> {
        let Some(Arranged { taken, mut files }) = self.rewrite(lot, target).await? else { return Ok(()) };
        let remove = uris(&taken);
        let (_, copied, below) = match logs_all(self.image, self.config) {
            true => (Vec::new(), taken, Vec::new()),
            false => self.split_read(taken).await?,
        };
        if !wrong::is(Rule::ArrangedWithoutLog) {
            let (location, columns) = (self.job.log_location(self.table), columns::of_table(self.table));
            files.extend(arrange::copy_bare(self.job.work(&location, &columns), &copied).await?);
        }
        self.commit(Change::of(files, remove), below).await
    }

    async fn merge(
        &mut self,
        inputs: &[DataFile],
        ledger: &Ledger,
        order: SortOrder,
    ) -> Result<(), LakeError> {
        let spec = inputs.first().and_then(|first| ledger.spec(plan::spec_id(first))).cloned().map(Arc::new);
        let target = Target { spec, order, existing: partitions(inputs.iter()), room: 0 };
        let Some(Arranged { taken, files }) = self.rewrite(inputs, &target).await? else { return Ok(()) };
        // The others of their partitions were decoded otherwise, and the next step merges those.
        if files.len() >= taken.len() {
            self.memory.apart.extend(taken.into_iter().map(|file| (file.path, None)));
            return Ok(());
        }
        self.commit(Change::of(files, uris(&taken)), Vec::new()).await
    }

    /// Raft refuses it if the topic has become cold since the step began, because then it lacks the copies.
    async fn commit(&self, change: Change, below: Vec<(i32, i64)>) -> Result<(), LakeError> {
        let checked = self.cold().map(|_| Checked { unordered: Some(below), ..Checked::default() });
        let since =
            |image: &Image| image.cold.get(&self.job.topic).map(|cold| (cold.since, cold.wants_history));
        match self.job.commit_checked(change, checked).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Conflict("other commits were faster each time".into())),
            Err(why) if since(&self.job.broker.metadata.image()) != since(self.image) => {
                Err(Conflict(why.into()))
            }
            Err(why) => Err(why),
        }
    }
}

fn partitions<'a>(
    files: impl Iterator<Item = &'a DataFile>,
) -> BTreeSet<Vec<tiering::iceberg::transform::Value<'static>>> {
    files.filter_map(|file| Some(file.partition.as_ref()?.values.clone())).collect()
}

/// Whether all arranged rows need ordered copies: a state table is computed from these, and a restore fills a compacted topic.
fn logs_all(image: &Image, config: &TopicConfig) -> bool {
    config.lake_latest.is_some() || (config.clean.is_some() && image.saves.is_on)
}
