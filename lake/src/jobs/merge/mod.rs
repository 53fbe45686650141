//! Merges a table's small files and removes those that are older than `lake.retention.ms`.
//!
//! Invariants:
//! - A new version has exactly the rows of the old one, except the expired rows.
//! - It is proposed by the same compare-and-set as every commit, so a concurrent append forces a retry.
//! - Replaced files stay until no snapshot needs them, and are then removed as orphan files.
//!
//! Called by the maintenance task, on a thread of the pool.

mod expiry;
mod files;

use crate::table::configs::{self, may_share};
use crate::table::files::{by_kind, named, named_one};
use crate::table::job::{Change, TableJob};
use crate::table::lake::Lake;
use crate::table::machine::exclusion::Work;
use crate::table::marks::TableMarks;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{columns, record, role};
use expiry::{is_older, oldest_day, too_old, unread_before};
use files::Files;
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Stopped};
use tiering::columns::Columns;
use tiering::layout::{Day, location_of};
use tiering::pool::StopFlag;
use tiering::rewrite::compact::{CompactError, Named, merge, plan, plan_dead};
use tiering::write::shared;
/// The most changes to one table in one pass, so that other tables get their turn.
const CHANGES_MAX: usize = 16;

/// What was done to a table.
#[derive(Clone, Debug, Default)]
pub struct Merged {
    pub merged: u64,
    pub expired: u64,
    /// There is more to do.
    pub is_unfinished: bool,
    /// URIs of files that cannot be merged with their neighbours. The next pass skips them.
    pub apart: BTreeSet<String>,
}

/// Bytes that are merged before they are committed, because each commit adds a snapshot that the metadata keeps for a day.
const COMMIT_BYTES: i64 = 128 << 20;

/// Merges and expires files, up to `CHANGES_MAX` changes. `apart` is the `Merged::apart` of the last pass. Fails with `Stopped`
/// if the broker stops.
pub async fn merge_and_expire(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    apart: BTreeSet<String>,
    stop: &StopFlag,
) -> Result<Merged, LakeError> {
    let (store, held) = (lake.store()?, JobFiles::new(broker, lake, topic));
    let job = TableJob {
        broker,
        lake,
        store,
        topic,
        term: role::term(broker),
        attempts: held.names().clone(),
        stop,
    };

    Merger { job }.run(apart).await
}

/// One pass of merges and expiry over a table.
struct Merger<'a> {
    job: TableJob<'a>,
}

impl Merger<'_> {
    async fn run(&self, apart: BTreeSet<String>) -> Result<Merged, LakeError> {
        let known = apart.len();
        let (mut done, mut merges) = (Merged { apart, ..Merged::default() }, Change::default());
        for _ in 0..CHANGES_MAX {
            let image = self.job.broker.metadata.image();
            let Some(table) = image.lake.get(&self.job.topic).filter(|t| !t.metadata.is_empty()) else {
                return Ok(done);
            };
            self.job.check_charge()?;
            let now_ms = self.job.broker.clock.now().wall_ms;
            let files = self.files(table).await?;
            if !files.have(&merges) {
                // A rebuild has replaced what was merged.
                merges = Change::default();
            }
            let marks = TableMarks::of(self.job.broker, self.job.lake, &image, self.job.topic);
            let may_expire = merges.is_empty() && marks.allow(Work::ExpireRows);
            let expired = match self.retention_ms().filter(|_| may_expire) {
                Some(ms) => self.expired(&files, now_ms.saturating_sub(ms).saturating_mul(1000)).await?,
                None => Change::default(),
            };
            let gone = (expired.remove.len() + expired.dead_remove.len()) as u64;
            // A state table must have read the rows first.
            let read = |p| table.latest.as_ref().and_then(|l| l.offsets.get(p).filter(|_| !l.is_stale));
            let is_read = !configs::wants_latest(self.job.broker, self.job.topic)
                || expired.starts.iter().all(|(p, end)| read(p) >= Some(end));
            if gone > 0 && is_read {
                if !self.job.commit(expired).await? {
                    return Ok(done);
                }
                done.expired += gone;
                continue;
            }
            let files = files.after(&merges, &self.job.store);
            let Some((inputs, is_dead)) = self.next(table, &marks, &files, Day::of_ms(now_ms), &done.apart)
            else {
                return self.commit_merges(merges).await.map(|_| done);
            };
            match self.merge(table, &inputs, is_dead).await {
                Ok(change) => {
                    done.merged += (change.remove.len() + change.dead_remove.len()) as u64;
                    merges.and(change);
                    if merges.bytes() >= COMMIT_BYTES
                        && !self.commit_merges(std::mem::take(&mut merges)).await?
                    {
                        return Ok(done);
                    }
                }
                Err(CompactError::Stopped) => return Err(Stopped),
                Err(e) => match e.input().map(|path| self.job.store.uri(path)) {
                    // The bad file stays as it is, and the others are merged around it.
                    Some(uri) if inputs.iter().any(|(_, f)| f.path == uri) => {
                        self.said_of_input(&table.table, &e);
                        done.apart.insert(uri);
                    }
                    _ => return Err(e.into()),
                },
            }
        }
        let has_moved = done.merged + done.expired > 0 || done.apart.len() > known;
        done.is_unfinished = self.commit_merges(merges).await? && has_moved;
        Ok(done)
    }

    /// The change that removes the files past the retention.
    async fn expired(&self, files: &Files, before_us: i64) -> Result<Change, LakeError> {
        if !files.arranged.is_empty() {
            return self.expired_day(files, before_us).await;
        }
        let mut spans = BTreeMap::new();
        for (_, f) in files.table.iter().filter(|(n, f)| n.is_shared() && is_older(f, before_us)) {
            let path = self.job.store.path_of(&f.path).unwrap_or_default();
            let found = shared::spans(&self.job.store, &path).await?;
            spans.insert(f.path.clone(), found);
        }
        let cold = self.job.broker.metadata.image().cold.get(&self.job.topic).cloned();
        Ok(too_old(
            files,
            cold.map_or(before_us, |cold| unread_before(files, before_us, &spans, &cold)),
            &spans,
        ))
    }

    /// The same for an arranged table, which loses whole days, because its files share their offsets.
    async fn expired_day(&self, files: &Files, before_us: i64) -> Result<Change, LakeError> {
        let Some((own, dead)) = oldest_day(files, before_us) else { return Ok(Change::default()) };
        let ranges = tiering::arrange::ranges(&self.job.store, &[&own[..], &dead].concat()).await?;
        let cold = self.job.broker.metadata.image().cold.get(&self.job.topic).cloned();
        let is_read = |s: &shared::Span| {
            cold.as_ref()
                .is_some_and(|c| c.partition(s.partition).is_none_or(|p| !p.is_open || s.end > p.first))
        };
        if ranges.iter().any(is_read) {
            return Ok(Change::default());
        }
        let [remove, dead_remove] =
            [own, dead].map(|files| files.into_iter().map(|file| file.path).collect());
        Ok(Change {
            remove,
            dead_remove,
            starts: ranges.iter().map(|s| (s.partition, s.end)).collect(),
            ..Change::default()
        })
    }

    /// Returns false if appends won, or if the inputs were rebuilt or given columns meanwhile. The next pass then merges again.
    async fn commit_merges(&self, merges: Change) -> Result<bool, LakeError> {
        if merges.is_empty() {
            return Ok(true);
        }
        let result = self.job.commit(merges.clone()).await;
        if let Err(why) = &result
            && *why != LakeError::Stopped
        {
            let image = self.job.broker.metadata.image();
            let Some(table) = image.lake.get(&self.job.topic) else { return Ok(false) };
            if !self.files(table).await?.have(&merges) {
                tracing::debug!("lake: table {}: merged files were replaced: {why}", table.table);
                return Ok(false);
            }
        }
        result
    }

    /// The files to merge next, and whether they are dead letters.
    fn next(
        &self,
        table: &LakeTable,
        marks: &TableMarks<'_>,
        files: &Files,
        today: Day,
        apart: &BTreeSet<String>,
    ) -> Option<(Vec<Named>, bool)> {
        // A merge needs disk space for both its inputs and its output, until the inputs may be deleted.
        if self.job.lake.must_pause() {
            return None;
        }
        if !marks.allow(Work::Merge) {
            return None;
        }
        let is_own = |(_, f): &Named| location_of(&f.path) == self.job.store.uri(&table.location);
        let (own, copies): (Vec<_>, Vec<_>) = files.table.iter().cloned().partition(is_own);
        let of = |files: &[Named]| {
            shared::plan(files, today, apart, may_share(self.job.broker, self.job.topic))
                .or_else(|| plan(files, today, apart))
        };
        let may_merge_beside = marks.allow(Work::MergeBeside);
        if let Some(inputs) = of(&own).or_else(|| of(&copies).filter(|_| may_merge_beside)) {
            return Some((inputs, false));
        }
        may_merge_beside
            .then(|| plan_dead(&files.dead, &files.table, today, apart))?
            .map(|inputs| (inputs, true))
    }

    async fn files(&self, table: &LakeTable) -> Result<Files, LakeError> {
        let dead = match &table.dead_letters {
            Some(d) => named(&self.job.store, &record::as_table(d)).await?,
            None => Vec::new(),
        };
        let all = by_kind(&self.job.store, table).await?;
        let table =
            all.ordered.into_iter().chain(all.log).filter_map(|f| named_one(&self.job.store, f)).collect();
        Ok(Files { table, dead, arranged: all.arranged })
    }

    /// Merges the inputs into one stored file.
    async fn merge(
        &self,
        table: &LakeTable,
        inputs: &[Named],
        is_dead: bool,
    ) -> Result<Change, CompactError> {
        let random = u32::from_be_bytes(*self.job.broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
        let (columns, store) =
            (if is_dead { Columns::default() } else { columns::of_table(table) }, &self.job.store);
        let path = inputs.first().and_then(|(_, f)| store.path_of(&f.path)).unwrap_or_default();
        let location = location_of(&path);
        let (topic, attempts, stop) = (self.job.topic, &self.job.attempts, self.job.stop);
        let first = inputs.first().map(|(n, _)| n.partition);
        let is_one = inputs.iter().all(|(n, _)| Some(n.partition) == first && !n.is_shared());
        let all = || inputs.iter().map(|(_, f)| f.path.clone()).collect();
        let (merged, remove) = match is_one {
            true => (merge(store, topic, location, inputs, &columns, random, attempts, stop).await?, all()),
            false => shared::merge(store, topic, location, inputs, &columns, random, attempts, stop).await?,
        };
        let add = vec![merged];
        Ok(match is_dead {
            true => Change { dead_add: add, dead_remove: remove, ..Change::default() },
            false => Change { add, remove, ..Change::default() },
        })
    }

    /// `None` if rows stay for good.
    fn retention_ms(&self) -> Option<i64> {
        let entry: Arc<TopicEntry> = self.job.broker.topics.by_id(self.job.topic)?;
        Some(entry.config.load().lake_retention_ms).filter(|ms| *ms >= 0)
    }

    fn said_of_input(&self, table: &str, e: &CompactError) {
        match e {
            CompactError::Mixed(_) => tracing::debug!("lake: table {table}: {e}"),
            e => self
                .job
                .broker
                .metrics
                .lake
                .failed(&format!("table {table}: a file cannot be merged and stays as it is: {e}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::manifest::DataFile;
    use tiering::iceberg::schema::id_by_name;
    use tiering::layout::FileName;

    #[test]
    fn only_what_is_old_as_a_whole_goes_and_only_from_the_start() {
        let append_time = id_by_name(tiering::schema::APPEND_TIME);
        let file = |partition, base: i64, youngest: i64| {
            let name = FileName { day: Day(0), partition, base, end: base + 10, leader_epoch: 0, random: 0 };
            let upper = [(append_time, youngest.to_le_bytes().to_vec())].into();
            (name, DataFile { path: name.path("ns/t"), upper, ..DataFile::default() })
        };
        let table =
            vec![file(0, 0, 100), file(0, 10, 200), file(0, 20, 150), file(1, 0, 300), file(2, 5, 10)];
        let files = Files { table, dead: Vec::new(), ..Files::default() };
        let change = too_old(&files, 180, &BTreeMap::new());
        assert_eq!(change.starts, [(0, 10), (2, 15)].into(), "not behind one that stays");
        assert_eq!(change.remove.len(), 2);
        assert_eq!(too_old(&files, 0, &BTreeMap::new()), Change::default());
    }

    #[test]
    fn dead_letters_go_with_the_rows_around_them() {
        let append_time = id_by_name(tiering::schema::APPEND_TIME);
        let file = |base: i64, end: i64, youngest: i64| {
            let name = FileName { day: Day(0), partition: 0, base, end, leader_epoch: 0, random: 0 };
            let upper = [(append_time, youngest.to_le_bytes().to_vec())].into();
            (name, DataFile { path: format!("{base}-{end}"), upper, ..DataFile::default() })
        };
        let gone = |table: &[Named], dead: &[Named]| {
            let change = too_old(
                &Files { table: table.to_vec(), dead: dead.to_vec(), ..Files::default() },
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
        let merge = |to: &str, of: &[&str]| Change {
            add: vec![file(to)],
            remove: of.iter().map(|name| name.to_string()).collect(),
            ..Change::default()
        };
        let mut all = merge("ab", &["a", "b"]);
        all.and(merge("cd", &["c", "d"]));
        all.and(merge("abcd", &["ab", "cd"]));
        all.and(Change { dead_add: vec![file("xy")], dead_remove: ["x".into()].into(), ..Change::default() });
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
            let name = FileName { day: Day(0), partition, base, end: base + 10, leader_epoch: 0, random: 0 };
            let bound = |us: i64| [(append_time, us.to_le_bytes().to_vec())].into();
            let (lower, upper) = (bound(oldest), bound(youngest));
            (name, DataFile { path: name.path("ns/t"), lower, upper, ..DataFile::default() })
        };
        // Offsets 10 to 20 of partition 0 are in a file with rows of another partition, which came later.
        let shared = file(tiering::layout::SHARED, 1_000, 100, 300);
        let table = vec![file(0, 0, 10, 90), shared, file(0, 20, 150, 160), file(0, 30, 170, 400)];
        let change = too_old(&Files { table, dead: Vec::new(), ..Files::default() }, 200, &BTreeMap::new());
        assert_eq!(change.starts, [(0, 10)].into());
        assert_eq!(change.remove.len(), 1);
    }
}
