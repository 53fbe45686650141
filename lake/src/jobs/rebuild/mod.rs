//! Rebuilds a table in the topic's current format: `lipno lake rebuild`.
//!
//! The new files collect in a hidden *shadow* table until the *swap*, the commit that puts them in place of the old ones.
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. A *shared*
//! file has rows of several partitions. Consumers of a *cold* topic get its old records from its table. Its new files are
//! *proven*: read back and compared with their source. A log has a *hole* where an unclean election left offsets empty that the
//! table has rows for; only a read finds one, which then raises `unbroken_from`. A *writer term* is a broker's permit to commit
//! files: Raft refuses those that were stored in an earlier one.
//!
//! Invariants:
//! - The table is untouched until one commit adds the new files and removes the old ones.
//! - Progress is recorded in Raft regularly, so that an interrupted rebuild resumes where it was.
//! - Rows come from the log as far back as it goes, and older rows from the table's files.
//! - A file without the records' values stays as it is.
//! - Appends continue meanwhile. Merges do too, until the rebuild has been through all rows once.
//!
//! Called by the HTTP API, on a low-priority thread.

mod arranged;
mod next;
mod place;
mod proof;
mod quiet;
mod shadow;
mod times;
mod types;
mod view;

pub(crate) use types::rebuild;

use crate::table::files::named;
use crate::table::job::{FileReplacement, JobProgress, TableJob};
use crate::table::lake::Lake;
use crate::table::logs::{self, SourceLog};
use crate::table::names::name_of;
use crate::table::record::{accepted, rebuild_as_table};
use crate::table::removal::unproposed::JobFiles;
use crate::table::shaper::TableColumns;
use crate::table::{columns, loss, role};
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use metadata::{Command, LakeRebuild, LakeTable, RebuildStep};
use next::{NextRange, next};
use protocol::ids::TopicId;
use serde::Serialize;
use shadow::UnrecordedRanges;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry, Stopped};
use tiering::Reason;
use tiering::columns::{AnyColumnSource, Format, RowShaper};
use tiering::iceberg::commit::CommitBase;
use tiering::iceberg::manifest::DataFile;
use tiering::pool::StopFlag;
use tiering::rewrite::compact::{CompactError, NamedFile};
use tiering::rewrite::retype::{RetypeError, retype};
use tiering::store::Store;
use tiering::write::convert::{AttemptedPaths, ConversionRange, ConvertedRange, convert};
use tiering::write::shared::extract;
use view::{ArrangedFiles, TableView};

/// The most retries after the table changed during the swap, or a file was merged before it could be read.
const TRIES: usize = 20;

/// The most times that a rebuild starts from scratch by itself.
const BEGINNINGS: usize = 5;

/// The result of a rebuild.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RebuildReport {
    pub topic: String,
    pub table: String,
    /// The table's version with the new files.
    pub version: u64,
    /// Rows that this run rewrote.
    pub rows: u64,
    /// New files, and old ones that they replace.
    pub files: usize,
    pub replaced: usize,
    /// Old files that stay, because they lack the records' values.
    pub kept: usize,
}

/// Why a rebuild did not finish.
enum RebuildError {
    Failed(LakeError),
    /// A merge has replaced a file that was to be read.
    Merged,
    /// A day that was to be read has just got ordered files in place of its arranged ones.
    Ordered,
    /// Something has changed since the rebuild began, so it must start over.
    StartOver(&'static str),
}

impl<T: Into<LakeError> + ToString> From<T> for RebuildError {
    fn from(error: T) -> RebuildError {
        // An interrupted rebuild is reported with its own text, and can be run again.
        let text = error.to_string();
        RebuildError::Failed(match error.into() {
            Stopped => Retry(text.into()),
            other => other,
        })
    }
}

// The reasons for starting over, as the operator reads them.
const LOST: &str = "retention, compaction or an unclean election removed records that it still had to read";
const CHANGED: &str = "the topic's format was changed";
const EXPIRED: &str = "lake.retention.ms removed rows that it had already written";
const MERGED: &str = "files that it had begun to read were merged";

/// One attempt at a rebuild. `P` receives its progress.
struct RebuildJob<'a, P> {
    broker: &'a Arc<Broker>,
    lake: &'a Arc<Lake>,
    store: Arc<Store>,
    topic: &'a Arc<TopicEntry>,
    logs: Arc<[SourceLog]>,
    /// The writer term in which this attempt began.
    term: u64,
    format: Arc<Format>,
    /// The names of the files that this rebuild stores, which sweeps leave alone.
    attempts: AttemptedPaths,
    stop: &'a StopFlag,
    /// The record of the shadow table, which has the new files until the swap. Its offsets include the `held` ranges.
    shadow: LakeRebuild,
    /// The shadow table's metadata after the last checkpoint.
    base: Option<Arc<CommitBase>>,
    held: UnrecordedRanges,
    arranged: arranged::ArrangedDays,
    /// The append time that each partition's rebuilt rows have reached.
    append_floors_ms: BTreeMap<i32, i64>,
    /// For a cold table: where each partition's last new file ends.
    cold_ends: Option<BTreeMap<i32, i64>>,
    rows: u64,
    progress: P,
}

/// Rewrites a table's files, or resumes doing so.
async fn rewrite(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: &Arc<TopicEntry>,
    stop: &StopFlag,
    is_stopped: impl Fn() -> bool,
    mut progress: impl FnMut(JobProgress),
) -> Result<RebuildReport, LakeError> {
    // Held until the end: a stored file is protected first by its held name, and later by the Raft record.
    let held = lake.held.rebuild(topic.id);
    // A schema that the registry has deleted is looked for in the table's files, of which there may be new ones.
    lake.schemas.search_again(topic.id);

    let mut begun = 0;
    let mut earlier_logs = Arc::<[SourceLog]>::default();
    loop {
        let mut found_hole = false;
        let outcome = match begin(broker, lake, topic, stop, held.names.clone(), &mut progress).await {
            Ok(mut job) => {
                // Carry over the holes that the last attempt found.
                for (log, earlier) in job.logs.iter().zip(earlier_logs.iter()) {
                    log.learn_from(earlier);
                }
                let known_holes =
                    |logs: &[SourceLog]| Vec::from_iter(logs.iter().map(SourceLog::known_holes_end));
                let holes_before = known_holes(&job.logs);

                let outcome = job.run(&is_stopped).await;
                found_hole = known_holes(&job.logs) != holes_before;
                earlier_logs = job.logs.clone();
                outcome
            }
            Err(error) => Err(RebuildError::Failed(error)),
        };

        let why = match outcome {
            Ok(done) => {
                if done.files > 0 || done.replaced > 0 {
                    begin_history(broker, lake, topic.id, stop).await;
                }
                break Ok(done);
            }
            Err(RebuildError::Failed(why)) => break Err(why),
            Err(RebuildError::Merged | RebuildError::Ordered) => {
                // A lost file looks like one that a merge has replaced, so find out which it is.
                lake.lost.suspect(topic.id);
                let table = broker.metadata.image().lake.get(&topic.id).cloned().unwrap_or_default();
                break Err(match loss::find_loss(&*lake.store()?, &table).await? {
                    Some(loss) => Damaged(format!(
                        "{}, and the rebuild needs such a file. Restore it from a backup, run `lipno lake repair {}`, or end the \
                         rebuild with --cancel",
                        loss.why, topic.name
                    ).into()),
                    None => Conflict(
                        "files were merged each time that it read them. Run it again to continue".into(),
                    ),
                });
            }
            Err(RebuildError::StartOver(why)) => why,
        };

        if let Err(error) = cancel(broker, topic).await {
            break Err(Retry(Reason::of(error).at(format!("{why}, and the rebuild could not be cancelled"))));
        }

        // A beginning that found a hole in a log does not count, because the next one goes around it.
        if !found_hole {
            begun += 1;
        }
        if begun == BEGINNINGS {
            break Err(Conflict(format!(
                "the rebuild started {BEGINNINGS} times without an end, the last time because {why}. Run it again later"
            ).into()));
        }
        tracing::info!("lake: the rebuild of topic {} starts again, because {why}", topic.name);
    }
}

/// Discards the rebuild's progress. Returns false if there was no rebuild.
pub async fn cancel(broker: &Broker, topic: &TopicEntry) -> Result<bool, LakeError> {
    let image = broker.metadata.image();
    let Some(rebuild) = image.lake.get(&topic.id).and_then(|table| table.rebuild.as_ref()) else {
        return Ok(false);
    };
    let end = Command::EndLakeRebuild { topic: topic.id, location: rebuild.location.clone() };
    accepted(broker.metadata.propose(end).await).map(|()| true)
}

/// The random part of the name of a new file or folder.
fn random_suffix(broker: &Broker) -> u32 {
    let [first, second, third, fourth, ..] = broker.fresh_uuid().0;
    u32::from_be_bytes([first, second, third, fourth])
}

/// Proposes the start of a rebuild, and makes a job for the one that the table's record then has.
async fn begin<'a, P: FnMut(JobProgress)>(
    broker: &'a Arc<Broker>,
    lake: &'a Arc<Lake>,
    topic: &'a Arc<TopicEntry>,
    stop: &'a StopFlag,
    attempts: AttemptedPaths,
    progress: P,
) -> Result<RebuildJob<'a, P>, LakeError> {
    let image = broker.metadata.image();
    let table = image.lake.get(&topic.id).filter(|table| !table.metadata.is_empty());
    let table = table.ok_or_else(|| Refused(format!("topic {} has no table yet", topic.name).into()))?;

    let term = role::term(broker);
    let logs = logs::all(broker, lake, topic).await?.into();
    let store = lake.store_of(&image, tiering::layout::namespace(&table.location)).await?;
    let format = columns::format_of(broker, topic.id);
    // Without the registry the format has no typed columns, so the files would lose theirs.
    if columns::has_given_up_schemas(broker, topic.id) {
        return Err(Retry("the schema registry is away. Run it again when it is back".into()));
    }

    let random = random_suffix(broker);
    let start = Command::StartLakeRebuild {
        topic: topic.id,
        location: format!("{}/rebuild/{random:08x}", table.location),
        // A rebuild that was begun with the same format is resumed; another format begins a new one.
        format: format!("{format:?}"),
    };
    accepted(broker.metadata.propose(start).await)?;

    let image = broker.metadata.image();
    let shadow = image.lake.get(&topic.id).and_then(|table| table.rebuild.clone());
    let shadow = shadow.ok_or_else(|| Conflict("the rebuild was cancelled".into()))?;

    Ok(RebuildJob {
        broker,
        lake,
        store,
        topic,
        logs,
        term,
        format,
        attempts,
        stop,
        shadow,
        base: None,
        held: UnrecordedRanges::default(),
        arranged: Default::default(),
        append_floors_ms: BTreeMap::new(),
        cold_ends: image.cold.get(&topic.id).map(|_| BTreeMap::new()),
        rows: 0,
        progress,
    })
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Rebuilds all rows and swaps the files; catches up and tries again if the table has moved on meanwhile.
    async fn run(&mut self, is_stopped: impl Fn() -> bool) -> Result<RebuildReport, RebuildError> {
        for pass in 0..TRIES {
            // Merges wait from the second pass on, because a file that mixes rebuilt rows with newer ones cannot be replaced.
            self.lake.held.set_catching_up(self.topic.id, pass > 0);
            // Record the progress even after a failure.
            let rebuilt = self.rebuild_all(&is_stopped).await;
            let recorded = self.checkpoint().await;
            rebuilt?;
            recorded?;

            if let Some(done) = self.swap(&is_stopped).await? {
                return Ok(done);
            }
        }

        Err(Conflict(
            "the table changed each time that its files were to be replaced. Run it again to continue".into(),
        )
        .into())
    }

    /// Rebuilds all rows of the table.
    async fn rebuild_all(&mut self, is_stopped: &impl Fn() -> bool) -> Result<(), RebuildError> {
        // The table's files by partition. An arranged day is listed by its ordered copies, or else by its offset
        // ranges.
        let mut view = self.view(ArrangedFiles::AsStandIns).await?;
        // The swap may remove only those arranged files that this pass goes through.
        self.arranged.passed.clone_from(&view.arranged);

        // Check before hours of work, because rows may have expired while the rebuild was stopped.
        let rebuilt_files = self.files().await?;
        self.expired_files(&view, &rebuilt_files).await?;
        // Restore `cold_ends` and `append_floors_ms` from the files that are rebuilt already.
        self.resume_ends(&view, &rebuilt_files).await?;
        self.resume_times(&view, rebuilt_files).await?;

        // Partitions with few records come first, so that they can share files.
        self.rebuild_quiet_partitions(&view, is_stopped).await?;

        let mut tries = 0;
        for (index, log) in self.logs.clone().iter().enumerate() {
            loop {
                self.may_go_on(is_stopped)?;
                self.report_progress(index + 1);
                match self.step(&view, log).await {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(RebuildError::Merged) if tries < TRIES => {
                        tries += 1;
                        view = self.view(ArrangedFiles::AsStandIns).await?;
                    }
                    Err(RebuildError::Ordered) => view = self.view(ArrangedFiles::AsStandIns).await?,
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn may_go_on(&self, is_stopped: &impl Fn() -> bool) -> Result<(), RebuildError> {
        if self.stop.is_set() || is_stopped() {
            return Err(Retry("the rebuild was interrupted. Run it again to continue".into()).into());
        }
        if !role::is_in_charge(self.broker, self.topic.id, self.term) {
            return Err(Conflict("the table has got another owner. Run it again to continue".into()).into());
        }
        // Some partition has no in-sync replica on a broker that writes the lake.
        if let Some(why) = role::unread(&self.broker.metadata.image(), self.topic.id) {
            return Err(Retry(why.into()).into());
        }

        // With different formats, new rows and the rebuild would keep renaming each other's columns.
        if columns::format_of(self.broker, self.topic.id) != self.format {
            return Err(RebuildError::StartOver(CHANGED));
        }
        Ok(())
    }

    /// Reports progress; `partition` counts from 1.
    fn report_progress(&mut self, partition: usize) {
        let partitions = self.topic.count() as usize;
        (self.progress)(JobProgress { partition, partitions, rows: self.rows });
    }

    /// The table's newest record in the cluster's metadata.
    fn record(&self) -> Result<Arc<LakeTable>, RebuildError> {
        self.record_in(&self.broker.metadata.image())
    }

    fn record_in(&self, image: &metadata::Image) -> Result<Arc<LakeTable>, RebuildError> {
        let table = image.lake.get(&self.topic.id).filter(|table| !table.dropped);
        Ok(table
            .ok_or_else(|| Refused(format!("the table of topic {} was deleted", self.topic.name).into()))?
            .clone())
    }

    /// Rebuilds one range of a partition; returns false if none is left. `keep` advances the offsets of `shadow`, and
    /// has the new files wait in `held` until a checkpoint records them in Raft.
    async fn step(&mut self, view: &TableView, log: &SourceLog) -> Result<bool, RebuildError> {
        let partition = log.partition();
        let Some(known) = view.partitions.get(&partition) else { return Ok(false) };

        match self.next_range(known, log) {
            NextRange::Done => return Ok(false),
            NextRange::Lost => return Err(RebuildError::StartOver(LOST)),
            // There are no rows up to `to`, so only the progress moves.
            NextRange::Nothing { to } => {
                self.keep(vec![RebuildStep { partition, to, from_log: None }], Vec::new()).await?
            }
            NextRange::Log { start, to } => self.rebuild_from_log(view, log, start, to).await?,
            NextRange::File { index, start, to } => {
                let Some(source) = known.files.get(index) else { return Ok(false) };
                self.rebuild_from_file(view, log, source, start, to).await?;
            }
        }
        Ok(true)
    }

    /// What is to be rebuilt next in a log's partition, given the progress so far.
    fn next_range(&self, known: &next::PartitionFiles, log: &SourceLog) -> NextRange {
        let rebuilt_to = self.shadow.offsets.get(&log.partition()).copied();
        let has_switched_to_log = self.shadow.log_from.contains_key(&log.partition());
        next(known, log.unbroken_from(), rebuilt_to, has_switched_to_log)
    }

    /// Rebuilds offsets from `start` on. If the log turns out to lack some, nothing is kept and the next step decides again.
    async fn rebuild_from_log(
        &mut self,
        view: &TableView,
        log: &SourceLog,
        start: i64,
        to: i64,
    ) -> Result<(), RebuildError> {
        let partition = log.partition();
        let Some(converted) = self.read_log(view, log, start, to).await? else { return Ok(()) };
        self.prove_from_log(log, &converted).await?;

        self.append_floors_ms.insert(partition, converted.append_floor_ms);
        self.rows += converted.rows;
        // `dead` are the files for the dead-letter table.
        let files = converted.data.into_iter().chain(converted.dead).collect();
        self.keep(vec![RebuildStep { partition, to: converted.end, from_log: Some(start) }], files).await
    }

    /// Rebuilds the offsets [start, to) from a file of the table. Rows without their records' values are taken over unchanged.
    async fn rebuild_from_file(
        &mut self,
        view: &TableView,
        log: &SourceLog,
        source: &NamedFile,
        start: i64,
        to: i64,
    ) -> Result<(), RebuildError> {
        let partition = log.partition();
        let NamedFile { name, file } = source;
        if file.is_arranged() {
            // This commits ordered files for the day to the table itself, so the caller needs a new view.
            self.restore_order(name.day).await?;
            return Err(RebuildError::Ordered);
        }

        let files = match self.read_file(&view.table, log, file, start, to).await? {
            Some(converted) => {
                self.rows += converted.rows;
                converted.data.into_iter().chain(converted.dead).collect()
            }
            // The file can only stay as a whole, but its first rows are rebuilt already.
            None if start > name.base => return Err(RebuildError::StartOver(MERGED)),
            None if view.shared.contains_key(&file.path) => {
                // A range with only transaction markers gets no file, because adding a column to an empty one would never end.
                let extracted = self.extract(&view.table, source).await?;
                if extracted.rows > 0 { vec![extracted] } else { Vec::new() }
            }
            None => vec![file.clone()],
        };
        self.prove_from_file(view, partition, start..to, file, &files).await?;

        if let Some(youngest_ms) = times::youngest_ms(file) {
            self.append_floors_ms.insert(partition, youngest_ms);
        }
        self.keep(vec![RebuildStep { partition, to, from_log: None }], files).await
    }

    /// Describes the conversion of the offsets [start, to) of a log's partition.
    fn range(&self, table: &LakeTable, log: &SourceLog, start: i64, to: i64) -> ConversionRange {
        let random = random_suffix(self.broker);
        let floor = self.append_floors_ms.get(&log.partition()).copied().unwrap_or(0);

        // A cold table's files leave no hole, so the new one covers from where the last one ends.
        let last_end = self.cold_ends.as_ref().and_then(|ends| ends.get(&log.partition()));
        let base = last_end.map_or(start, |end| start.min(*end));
        ConversionRange {
            location: table.location.clone(),
            id: log.id,
            base,
            start,
            to,
            append_floor_ms: floor,
            random,
        }
    }

    /// What decodes records into the table's typed columns, in this rebuild's format.
    fn shaper(&self) -> RowShaper<AnyColumnSource> {
        let source =
            TableColumns { broker: self.broker.clone(), lake: self.lake.clone(), topic: self.topic.id };
        source.shaper_of_old_rows(self.format.clone(), self.stop)
    }

    /// Converts records of the log. `None` if it turns out to lack some of them, which the table still has.
    async fn read_log(
        &self,
        view: &TableView,
        log: &SourceLog,
        start: i64,
        to: i64,
    ) -> Result<Option<ConvertedRange>, RebuildError> {
        // The append time of the record before `start` may raise the floor for the rows' append times.
        let range = self.range_of_log(view, log, start, to, log.glance(start, to)?.append_ms_before);
        let read = |from| view.chunk_at(log, from, to);
        let done = convert(&range, self.shaper(), &read, &self.store, &self.attempts, self.stop).await;
        if log.unbroken_from() > start {
            return Ok(None);
        }
        Ok(Some(done?))
    }

    /// Copies a partition's rows unchanged out of a shared file that lacks the records' values.
    async fn extract(&self, table: &LakeTable, source: &NamedFile) -> Result<DataFile, RebuildError> {
        let random = random_suffix(self.broker);
        let columns = columns::of_table(table);
        let topic = self.topic.id;

        let done =
            extract(&self.store, topic, &table.location, source, &columns, random, &self.attempts).await;
        done.map_err(|error| match error {
            CompactError::Gone(_) => RebuildError::Merged,
            error => error.into(),
        })
    }

    /// Rebuilds a range from a file. `None` if the file lacks the records' values and so stays as it is.
    async fn read_file(
        &self,
        table: &LakeTable,
        log: &SourceLog,
        file: &DataFile,
        start: i64,
        to: i64,
    ) -> Result<Option<ConvertedRange>, RebuildError> {
        let path = self
            .store
            .path_of(&file.path)
            .ok_or_else(|| Damaged(format!("{} is not in this lake", file.path).into()))?;

        let range = self.range(table, log, start, to);
        let columns = columns::of_table(table);
        let shaper = self.shaper();
        match retype(&range, &path, &columns, shaper, &self.store, &self.attempts, self.stop).await {
            Ok(done) => Ok(done),
            Err(RetypeError::Gone(_)) => Err(RebuildError::Merged),
            Err(error) => Err(error.into()),
        }
    }

    /// The rebuild's own files.
    async fn files(&self) -> Result<Vec<NamedFile>, RebuildError> {
        if self.shadow.metadata.is_empty() {
            return Ok(Vec::new());
        }
        Ok(named(&self.store, &rebuild_as_table(&self.shadow)).await?)
    }

    /// The rebuild's files whose rows `lake.retention.ms` has all removed from the table. A partly expired file forces a restart.
    async fn expired_files(
        &self,
        view: &TableView,
        rebuilt_files: &[NamedFile],
    ) -> Result<BTreeSet<String>, RebuildError> {
        // Each entry covers the offsets [base, end) of one partition, and `expired` is the first that retention left.
        let ranges = self.split_shared(rebuilt_files.to_vec()).await?.ranges;
        let mut with_expired_rows = BTreeSet::new();
        let mut with_live_rows = BTreeSet::new();
        for NamedFile { name, file } in ranges {
            let expired = view.partitions.get(&name.partition).map_or(0, |known| known.expired);
            if name.base < expired {
                with_expired_rows.insert(file.path.clone());
            }
            if name.end > expired {
                with_live_rows.insert(file.path);
            }
        }

        if !with_expired_rows.is_disjoint(&with_live_rows) {
            return Err(RebuildError::StartOver(EXPIRED));
        }
        Ok(with_expired_rows)
    }
}

/// Makes an empty commit, so that the history begins with the current files. Otherwise new incremental readers would get the
/// files from before a rebuild.
pub(crate) async fn begin_history(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId, stop: &StopFlag) {
    let Ok(store) = lake.store() else { return };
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

    if let Err(why) = job.commit(FileReplacement::default()).await
        && why != LakeError::Stopped
    {
        let table = name_of(&broker.metadata.image(), topic);
        tracing::info!(
            "lake: table of {table}: until its next commit, new readers of changes may get older rows without their new \
             values: {why}"
        );
    }
}
