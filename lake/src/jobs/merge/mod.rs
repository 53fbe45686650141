//! Merges a table's small files and removes those that are older than `lake.retention.ms`.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. The table
//! `<table>_log` has ordered *copies* of arranged rows, without the typed columns. A *shared* file has rows of several
//! partitions, so only its footer tells their offsets; other ordered files have theirs in their names. *Dead letters* are the
//! rows of bad records, in a table of their own. A *state table* has the newest row of each key.
//!
//! Invariants:
//! - A new version has exactly the rows of the old one, except the expired rows.
//! - It is proposed by the same compare-and-set as every commit, so a concurrent append forces a retry.
//! - Replaced files stay until no snapshot needs them, and are then removed as orphan files.
//!
//! Called by the maintenance task, on a thread of the pool.

mod expiry;
mod files;
mod scope;

use crate::table::configs::{self, may_share};
use crate::table::files::{by_kind, named, named_one};
use crate::table::job::{FileReplacement, TableJob};
use crate::table::lake::Lake;
use crate::table::machine::exclusion::TableWork;
use crate::table::marks::TableMarks;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{columns, names, record, role};
use expiry::{
    DayFiles, SpansByFile, follows_starts, is_older, may_be_read, oldest_day, too_old, unread_before,
};
use files::VersionFiles;
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::topics::TopicEntry;
use metadata::LakeTable;
use protocol::ids::TopicId;
use scope::DayScope;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Stopped};
use tiering::arrange::SPILL_BYTES;
use tiering::columns::Columns;
use tiering::layout::{Day, location_of};
use tiering::pool::StopFlag;
use tiering::read;
use tiering::rewrite::compact::{CompactError, NamedFile, merge, plan, plan_dead};
use tiering::write::shared;
use tiering::write::shared::MergedFile;

/// The most changes to one table in one pass, so that other tables get their turn.
const CHANGES_MAX: usize = 16;

/// What was done to a table.
#[derive(Clone, Debug, Default)]
pub struct MergeOutcome {
    /// How many files were merged into others.
    pub merged: u64,
    /// How many files the retention removed.
    pub expired: u64,
    /// There is more to do.
    pub is_unfinished: bool,
    /// Merges could not be committed, and are to be done again.
    pub has_lost: bool,
    /// URIs of files that cannot be merged with their neighbours. The next pass skips them.
    pub unmergeable: BTreeSet<String>,
}

/// Bytes that are merged before they are committed, because each commit adds a snapshot that the metadata keeps for a day.
const COMMIT_BYTES: i64 = 128 << 20;

/// Expires files and, with `may_merge`, merges them, up to `CHANGES_MAX` changes. `apart` is the `MergeOutcome::unmergeable` of
/// the last pass. Fails with `Stopped` if the broker stops.
pub async fn merge_and_expire(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    may_merge: bool,
    apart: BTreeSet<String>,
    stop: &StopFlag,
) -> Result<MergeOutcome, LakeError> {
    let store = lake.store()?;
    // Keeps the job's new files from being removed as orphans. When it is dropped, it deletes those that were never proposed.
    let held = JobFiles::new(broker, lake, topic);
    let job = TableJob {
        broker,
        lake,
        store,
        topic,
        term: role::term(broker),
        attempts: held.names().clone(),
        stop,
    };

    let today = Day::of_ms(broker.clock.now().wall_ms);
    Merger { job, may_merge, today, random: names::random(broker) }.run(apart).await
}

/// The files that one merge turns into a single file.
struct MergeInputs {
    files: Vec<NamedFile>,
    kind: MergeKind,
}

impl MergeInputs {
    fn is_shared(&self) -> bool {
        let is_planted =
            wrong::is(wrong::Rule::MergeAcrossSharedFiles) || wrong::is(wrong::Rule::WiderFileCommitted);
        self.kind == MergeKind::Shared
            && !(is_planted && self.files.iter().all(|named| !named.name.is_shared()))
    }
}

/// Only the plan knows this: files of one partition may have other files' offsets between them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MergeKind {
    /// The result covers all offsets from the first input to the last.
    Neighbours,
    /// The result's footer lists the offsets that it covers.
    Shared,
    DeadLetters,
}

/// One pass of merges and expiry over a table.
struct Merger<'a> {
    job: TableJob<'a>,
    may_merge: bool,
    today: Day,
    /// Chooses the older days of a large table that this pass looks at.
    random: u64,
}

impl Merger<'_> {
    /// Each step commits an expiry or does one merge. Merges are collected, and committed once they reach `COMMIT_BYTES`.
    async fn run(&self, apart: BTreeSet<String>) -> Result<MergeOutcome, LakeError> {
        let apart_before = apart.len();
        let mut done = MergeOutcome { unmergeable: apart, ..MergeOutcome::default() };
        let mut merges = FileReplacement::default();
        let mut files = VersionFiles::default();

        for _ in 0..CHANGES_MAX {
            let image = self.job.broker.metadata.image();
            // `metadata` names the table's metadata file, and is empty until it has one.
            let Some(table) = image.lake.get(&self.job.topic).filter(|table| !table.metadata.is_empty())
            else {
                return Ok(done);
            };
            // Fails if the table is no longer this broker's to maintain.
            self.job.check_charge()?;

            let now_ms = self.job.broker.clock.now().wall_ms;
            if files.metadata != table.metadata {
                files = self.files(table).await?;
            }
            if !files.has_inputs_of(&merges) {
                // A rebuild has replaced what was merged.
                merges = FileReplacement::default();
            }

            let marks = TableMarks::of(self.job.broker, self.job.lake, &image, self.job.topic);
            // No rows expire while a rebuild runs, because it would have to start over.
            let may_expire = merges.is_empty() && marks.allow(TableWork::ExpireRows);
            let expired = match self.retention_ms().filter(|_| may_expire) {
                Some(ms) => {
                    self.expired(table, &files, now_ms.saturating_sub(ms).saturating_mul(1000)).await?
                }
                None => FileReplacement::default(),
            };
            let expired_count = (expired.remove.len() + expired.dead_remove.len()) as u64;
            if expired_count > 0 && self.state_table_has_read(table, &expired) {
                // False means that appends won each attempt. The next pass tries again.
                if !self.job.commit(expired).await? {
                    return Ok(done);
                }
                done.expired += expired_count;
                continue;
            }

            // Plan as if the collected merges were committed, so that their outputs can be merged further.
            let merged = files.clone().after(&merges, &self.job.store);
            let Some(inputs) =
                self.next_inputs(table, &marks, &merged, Day::of_ms(now_ms), &done.unmergeable)
            else {
                done.has_lost = !self.commit_merges(merges).await?;
                return Ok(done);
            };
            match self.merge(table, &inputs).await {
                Ok(change) => {
                    done.merged += (change.remove.len() + change.dead_remove.len()) as u64;
                    merges.add_merge(change);
                    if merges.bytes() >= COMMIT_BYTES
                        && !self.commit_merges(std::mem::take(&mut merges)).await?
                    {
                        return Ok(MergeOutcome { has_lost: true, ..done });
                    }
                }
                Err(CompactError::Stopped) => return Err(Stopped),
                Err(error) => {
                    // The bad file stays as it is, and the others are merged around it.
                    done.unmergeable.insert(self.blame_input(&table.table, &inputs, error)?);
                }
            }
        }

        let has_progressed = done.merged + done.expired > 0 || done.unmergeable.len() > apart_before;
        done.has_lost = !self.commit_merges(merges).await?;
        done.is_unfinished = has_progressed && !done.has_lost;
        Ok(done)
    }

    /// Whether the topic's state table, if it is to have one, has read all rows that are about to expire.
    fn state_table_has_read(&self, table: &LakeTable, expired: &FileReplacement) -> bool {
        if !configs::wants_latest(self.job.broker, self.job.topic) {
            return true;
        }

        // `latest` is the state table. A stale one is about to be computed again, and needs all rows for that.
        let latest = table.latest.as_ref().filter(|latest| !latest.is_stale);
        // `starts` has each partition's first offset after the expiry.
        expired.starts.iter().all(|(partition, end)| {
            let read_to = latest.and_then(|latest| latest.offsets.get(partition));
            read_to.is_some_and(|read_to| read_to >= end)
        })
    }

    /// The change that removes the files past the retention.
    async fn expired(
        &self,
        table: &LakeTable,
        files: &VersionFiles,
        before_us: i64,
    ) -> Result<FileReplacement, LakeError> {
        if !files.arranged.is_empty() {
            return self.expired_day(files, before_us).await;
        }

        let (change, spans) = self.expired_prefixes(files, before_us).await?;
        match &files.starts_if_partial {
            // A file of a day that was not read may lie before or between these.
            Some(starts) if !follows_starts(files, &change, &spans, starts) => {
                Ok(self.expired_prefixes(&self.all_files(table).await?, before_us).await?.0)
            }
            _ => Ok(change),
        }
    }

    /// The change that removes each partition's oldest files, and the ranges of the shared files that are past the retention.
    async fn expired_prefixes(
        &self,
        files: &VersionFiles,
        before_us: i64,
    ) -> Result<(FileReplacement, SpansByFile), LakeError> {
        let mut spans = BTreeMap::new();
        for NamedFile { file, .. } in files
            .table
            .iter()
            .filter(|NamedFile { name, file }| name.is_shared() && is_older(file, before_us))
        {
            let path = self.job.store.path_of(&file.path).unwrap_or_default();
            let file_spans = shared::read_file_spans(&self.job.store, &path).await?;
            spans.insert(file.path.clone(), file_spans);
        }

        // Consumers of a cold topic read old records from the table, so what they may still ask for stays.
        let cold = self.job.broker.metadata.image().cold.get(&self.job.topic).cloned();
        let cutoff_us = cold.map_or(before_us, |cold| unread_before(files, before_us, &spans, &cold));
        Ok((too_old(files, cutoff_us, &spans), spans))
    }

    /// The change that removes an arranged table's oldest day. It loses whole days, because its files share their offsets.
    async fn expired_day(&self, files: &VersionFiles, before_us: i64) -> Result<FileReplacement, LakeError> {
        let Some(DayFiles { rows, dead }) = oldest_day(files, before_us) else {
            return Ok(FileReplacement::default());
        };
        let ranges = tiering::arrange::ranges(&self.job.store, &[&rows[..], &dead].concat()).await?;
        let cold = self.job.broker.metadata.image().cold.get(&self.job.topic).cloned();
        // The day stays while consumers may still read any of it from the table.
        if let Some(cold) = cold
            && ranges.iter().any(|span| may_be_read(&cold, span.partition, span.end))
        {
            return Ok(FileReplacement::default());
        }

        Ok(FileReplacement {
            remove: rows.into_iter().map(|file| file.path).collect(),
            dead_remove: dead.into_iter().map(|file| file.path).collect(),
            starts: ranges.iter().map(|span| (span.partition, span.end)).collect(),
            ..FileReplacement::default()
        })
    }

    /// Returns false if appends won, or if the inputs were rebuilt or given columns meanwhile. The next pass then merges again.
    async fn commit_merges(&self, merges: FileReplacement) -> Result<bool, LakeError> {
        if merges.is_empty() {
            return Ok(true);
        }

        let result = self.job.commit(merges.clone()).await;
        if let Err(why) = &result
            && *why != LakeError::Stopped
        {
            let image = self.job.broker.metadata.image();
            let Some(table) = image.lake.get(&self.job.topic) else { return Ok(false) };
            if !self.files(table).await?.has_inputs_of(&merges) {
                tracing::debug!("lake: table {}: merged files were replaced: {why}", table.table);
                return Ok(false);
            }
        }
        result
    }

    /// The files to merge next: first the table's own, then those of `<table>_log`, then its dead letters. `apart` are left out.
    fn next_inputs(
        &self,
        table: &LakeTable,
        marks: &TableMarks<'_>,
        files: &VersionFiles,
        today: Day,
        apart: &BTreeSet<String>,
    ) -> Option<MergeInputs> {
        // A merge needs disk space for both its inputs and its output, until the inputs may be deleted.
        if !self.may_merge || self.job.lake.must_pause() {
            return None;
        }
        // A rebuild is about to end, and could not replace a file that mixes rebuilt rows with newer ones.
        if !marks.allow(TableWork::Merge) {
            return None;
        }

        let is_own = |NamedFile { file, .. }: &NamedFile| {
            location_of(&file.path) == self.job.store.uri(&table.location)
        };
        let (own, copies): (Vec<_>, Vec<_>) = files.table.iter().cloned().partition(is_own);
        // A merge into a shared file comes before one within a partition. `may_share` is false if bad records are
        // dropped or become dead letters; then only files that are shared already go into one.
        let choose_from = |files: &[NamedFile]| {
            let shared = shared::plan(files, today, apart, may_share(self.job.broker, self.job.topic));
            shared.map(|files| MergeInputs { files, kind: MergeKind::Shared }).or_else(|| {
                plan(files, today, apart).map(|files| MergeInputs { files, kind: MergeKind::Neighbours })
            })
        };
        let may_merge_beside = marks.allow(TableWork::MergeBeside);
        if let Some(inputs) = choose_from(&own) {
            return Some(inputs);
        }

        // A rebuild that has begun relies on where the copies and the files of dead letters end.
        if !may_merge_beside {
            return None;
        }
        if let Some(inputs) = choose_from(&copies) {
            return Some(inputs);
        }
        let files = plan_dead(&files.dead, &files.table, today, apart)?;
        Some(MergeInputs { files, kind: MergeKind::DeadLetters })
    }

    /// Lists the files that this pass chooses from: all, or those of some days if the table is large.
    async fn files(&self, table: &LakeTable) -> Result<VersionFiles, LakeError> {
        // Dead letters and arranged files are merged and expired by what all other files are.
        if table.dead_letters.is_some() || table.arranged.is_some() {
            return self.all_files(table).await;
        }

        let store = &self.job.store;
        let metadata = record::metadata(store, table).await?;
        let mut manifests = match metadata.current_snapshot() {
            Some(snapshot) => read::manifests(store, snapshot).await?,
            None => Vec::new(),
        };
        let scope = DayScope::choose(&manifests, self.today, self.retention_ms().is_some(), self.random);
        manifests.retain(|manifest| scope.as_ref().is_none_or(|scope| scope.needs(manifest)));

        let mut files = read::files_in(store, &manifests).await?;
        files.retain(|file| scope.as_ref().is_none_or(|scope| scope.has(file.day)));
        Ok(VersionFiles {
            metadata: table.metadata.clone(),
            starts_if_partial: scope.map(|_| metadata.starts()),
            arranged: files.extract_if(.., |file| file.is_arranged()).collect(),
            table: files.into_iter().filter_map(|file| named_one(store, file)).collect(),
            dead: Vec::new(),
        })
    }

    /// Lists the files of the table's current version. The result's `table` has the ordered files and the copies.
    async fn all_files(&self, table: &LakeTable) -> Result<VersionFiles, LakeError> {
        let dead = match &table.dead_letters {
            Some(dead_letters) => named(&self.job.store, &record::as_table(dead_letters)).await?,
            None => Vec::new(),
        };

        let all = by_kind(&self.job.store, table).await?;
        let metadata = table.metadata.clone();
        let table = all
            .ordered
            .into_iter()
            .chain(all.log)
            .filter_map(|file| named_one(&self.job.store, file))
            .collect();
        Ok(VersionFiles { metadata, starts_if_partial: None, table, dead, arranged: all.arranged })
    }

    /// Merges the inputs into one stored file, and returns the change to commit. A merge into a shared file skips
    /// inputs that were made differently from the first, so these stay.
    async fn merge(&self, table: &LakeTable, inputs: &MergeInputs) -> Result<FileReplacement, CompactError> {
        let TableJob { broker, topic, stop, .. } = self.job;
        let TableJob { store, attempts, .. } = &self.job;
        let files = &inputs.files;
        let random = u32::from_be_bytes(*broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
        let are_dead_letters = inputs.kind == MergeKind::DeadLetters;
        let columns = if are_dead_letters { Columns::default() } else { columns::of_table(table) };
        let path = files.first().and_then(|named| store.path_of(&named.file.path)).unwrap_or_default();
        let location = location_of(&path);

        let MergedFile { file: merged, replaced: remove } = if inputs.is_shared() {
            shared::merge(store, topic, location, files, &columns, random, attempts, stop).await?
        } else {
            let data_dir = broker.config.data_dir.as_path();
            let spill =
                Some(data_dir).filter(|folder| !store.is_folder() && space::has_room(folder, SPILL_BYTES));
            let merged =
                merge(store, topic, location, files, &columns, random, spill, attempts, stop).await?;
            MergedFile { file: merged, replaced: files.iter().map(|named| named.file.path.clone()).collect() }
        };

        let add = vec![merged];
        if are_dead_letters {
            Ok(FileReplacement { dead_add: add, dead_remove: remove, ..FileReplacement::default() })
        } else {
            Ok(FileReplacement { add, remove, ..FileReplacement::default() })
        }
    }

    /// The topic's `lake.retention.ms`, or `None` if rows stay for good.
    fn retention_ms(&self) -> Option<i64> {
        let entry: Arc<TopicEntry> = self.job.broker.topics.by_id(self.job.topic)?;
        Some(entry.config.load().lake_retention_ms).filter(|ms| *ms >= 0)
    }

    /// Reports the input that made a merge fail, and returns its URI. Fails with the error if that names no input.
    fn blame_input(
        &self,
        table: &str,
        inputs: &MergeInputs,
        error: CompactError,
    ) -> Result<String, LakeError> {
        let uri = error.input().map(|path| self.job.store.uri(path));
        let Some(uri) = uri.filter(|uri| inputs.files.iter().any(|named| named.file.path == *uri)) else {
            return Err(error.into());
        };

        // `Mixed` is no damage: the file's values were decoded with other settings than its neighbour's.
        if matches!(error, CompactError::Mixed(_)) {
            tracing::debug!("lake: table {table}: {error}");
        } else {
            let why = format!("table {table}: a file cannot be merged and stays as it is: {error}");
            self.job.broker.metrics.lake.failed(&why);
        }
        Ok(uri)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::manifest::DataFile;
    use tiering::iceberg::schema::id_by_name;
    use tiering::layout::OrderedFileName;

    #[test]
    fn only_what_is_old_as_a_whole_goes_and_only_from_the_start() {
        let append_time = id_by_name(tiering::schema::APPEND_TIME);
        let file = |partition, base: i64, youngest: i64| {
            let name =
                OrderedFileName { day: Day(0), partition, base, end: base + 10, leader_epoch: 0, random: 0 };
            let upper = [(append_time, youngest.to_le_bytes().to_vec())].into();
            NamedFile { name, file: DataFile { path: name.path("ns/t"), upper, ..DataFile::default() } }
        };
        let table =
            vec![file(0, 0, 100), file(0, 10, 200), file(0, 20, 150), file(1, 0, 300), file(2, 5, 10)];
        let files = VersionFiles { table, dead: Vec::new(), ..VersionFiles::default() };
        let change = too_old(&files, 180, &BTreeMap::new());
        assert_eq!(change.starts, [(0, 10), (2, 15)].into(), "not behind one that stays");
        assert_eq!(change.remove.len(), 2);
        assert_eq!(too_old(&files, 0, &BTreeMap::new()), FileReplacement::default());
    }

    #[test]
    fn dead_letters_go_with_the_rows_around_them() {
        let append_time = id_by_name(tiering::schema::APPEND_TIME);
        let file = |base: i64, end: i64, youngest: i64| {
            let name = OrderedFileName { day: Day(0), partition: 0, base, end, leader_epoch: 0, random: 0 };
            let upper = [(append_time, youngest.to_le_bytes().to_vec())].into();
            NamedFile { name, file: DataFile { path: format!("{base}-{end}"), upper, ..DataFile::default() } }
        };
        let gone = |table: &[NamedFile], dead: &[NamedFile]| {
            let change = too_old(
                &VersionFiles { table: table.to_vec(), dead: dead.to_vec(), ..VersionFiles::default() },
                100,
                &BTreeMap::new(),
            );
            let start = change.starts.get(&0).copied();
            (change.remove.len(), change.dead_remove.len(), start)
        };
        let table = [file(0, 40, 50), file(40, 80, 60), file(80, 100, 200)];
        assert_eq!(gone(&table, &[file(3, 9, 50), file(50, 60, 60), file(85, 90, 200)]), (2, 2, Some(80)));
        assert_eq!(
            gone(&table, &[file(50, 60, 200)]),
            (1, 0, Some(40)),
            "a letter that stays keeps its range"
        );
        assert_eq!(gone(&table, &[file(30, 90, 60)]), (0, 0, None), "one reaches into what stays");
        assert_eq!(gone(&[], &[file(3, 9, 50), file(50, 60, 60)]), (0, 2, Some(60)), "nothing but letters");
    }

    #[test]
    fn merges_of_merges_are_one_change() {
        let file = |name: &str| DataFile { path: name.into(), bytes: 1, ..DataFile::default() };
        let merge = |to: &str, of: &[&str]| FileReplacement {
            add: vec![file(to)],
            remove: of.iter().map(|name| name.to_string()).collect(),
            ..FileReplacement::default()
        };
        let mut all = merge("ab", &["a", "b"]);
        all.add_merge(merge("cd", &["c", "d"]));
        all.add_merge(merge("abcd", &["ab", "cd"]));
        all.add_merge(FileReplacement {
            dead_add: vec![file("xy")],
            dead_remove: ["x".into()].into(),
            ..FileReplacement::default()
        });
        assert_eq!(all.add, [file("abcd")]);
        assert_eq!(all.remove, ["a", "b", "c", "d"].map(String::from).into());
        assert_eq!((all.bytes(), all.dead_add.len(), all.dead_remove.len()), (2, 1, 1));
    }

    /// Without `kept_from`, `too_old` would remove rows from the middle of a partition, and the table's first offset would be
    /// wrong for the earlier rows that remain.
    #[test]
    fn what_came_after_the_rows_of_a_shared_file_stays_as_long_as_that_does() {
        let append_time = id_by_name(tiering::schema::APPEND_TIME);
        let file = |partition, base: i64, oldest: i64, youngest: i64| {
            let name =
                OrderedFileName { day: Day(0), partition, base, end: base + 10, leader_epoch: 0, random: 0 };
            let bound = |us: i64| [(append_time, us.to_le_bytes().to_vec())].into();
            let lower = bound(oldest);
            let upper = bound(youngest);
            NamedFile {
                name,
                file: DataFile { path: name.path("ns/t"), lower, upper, ..DataFile::default() },
            }
        };
        // Offsets 10 to 20 of partition 0 are in a file with rows of another partition, which came later.
        let shared = file(tiering::layout::SHARED, 1_000, 100, 300);
        let table = vec![file(0, 0, 10, 90), shared, file(0, 20, 150, 160), file(0, 30, 170, 400)];
        let change = too_old(
            &VersionFiles { table, dead: Vec::new(), ..VersionFiles::default() },
            200,
            &BTreeMap::new(),
        );
        assert_eq!(change.starts, [(0, 10)].into());
        assert_eq!(change.remove.len(), 1);
    }
}
