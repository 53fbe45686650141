//! Rebuilds a table in the topic's current format: `lipno lake rebuild`.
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

pub(crate) use types::rebuild;

use crate::table::files::{self, named};
use crate::table::job::{Change, Progress, TableJob};
use crate::table::lake::Lake;
use crate::table::logs::{self, Log};
use crate::table::names::name_of;
use crate::table::record::{self, accepted, rebuild_as_table};
use crate::table::removal::unproposed::JobFiles;
use crate::table::shaper::TableColumns;
use crate::table::{columns, loss, role};
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use metadata::{Command, LakeRebuild, LakeTable, RebuildStep};
use next::{Known, Next, next};
use protocol::ids::TopicId;
use serde::Serialize;
use shadow::Held;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry, Stopped};
use tiering::columns::{AnyColumns, Format, Shaper};
use tiering::iceberg::commit::Base;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::FileName;
use tiering::pool::StopFlag;
use tiering::rewrite::compact::{CompactError, Named};
use tiering::rewrite::retype::{RetypeError, retype};
use tiering::store::Store;
use tiering::write::convert::{Attempts, Converted, Range, convert};
use tiering::write::shared::{self, SharedError, extract};

/// The most retries after the table changed during the swap, or a file was merged before it could be read.
const TRIES: usize = 20;

/// The most times that a rebuild starts from scratch by itself.
const BEGINNINGS: usize = 5;

/// The result of a rebuild.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Rebuilt {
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
enum Stop {
    Failed(LakeError),
    /// A merge has replaced a file that was to be read.
    Merged,
    /// A day that was to be read has just got ordered files in place of its arranged ones.
    Ordered,
    /// Something has changed since the rebuild began, so it must start over.
    Anew(&'static str),
}

impl<T: Into<LakeError> + ToString> From<T> for Stop {
    fn from(e: T) -> Stop {
        // An interrupted rebuild is reported with its own text, and can be run again.
        Stop::Failed(match (e.to_string(), e.into()) {
            (text, Stopped) => Retry(text),
            (_, e) => e,
        })
    }
}

const LOST: &str = "retention, compaction or an unclean election removed records that it still had to read";
const CHANGED: &str = "the topic's format was changed";
const EXPIRED: &str = "lake.retention.ms removed rows that it had already written";
const MERGED: &str = "files that it had begun to read were merged";

struct Job<'a, P> {
    broker: &'a Arc<Broker>,
    lake: &'a Arc<Lake>,
    store: Arc<Store>,
    topic: &'a Arc<TopicEntry>,
    logs: Arc<[Log]>,
    /// The writer term in which this attempt began.
    term: u64,
    format: Arc<Format>,
    attempts: Attempts,
    stop: &'a StopFlag,
    shadow: LakeRebuild,
    base: Option<Arc<Base>>,
    held: Held,
    arranged: arranged::Arranged,
    /// The append time that each partition's rebuilt rows have reached.
    floors: BTreeMap<i32, i64>,
    /// For a cold table: where each partition's last new file ends.
    ends: Option<BTreeMap<i32, i64>>,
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
    mut progress: impl FnMut(Progress),
) -> Result<Rebuilt, LakeError> {
    // Held until the end: a stored file is protected first by its held name, and later by the Raft record.
    let held = lake.held.rebuild(topic.id);
    lake.schemas.search_again(topic.id);
    let (mut begun, mut earlier) = (0, Arc::<[Log]>::default());
    loop {
        let holes = |logs: &[Log]| Vec::from_iter(logs.iter().map(Log::known_holes_end));
        let mut has_learnt = false;
        let once = match begin(broker, lake, topic, stop, held.names.clone(), &mut progress).await {
            Ok(mut job) => {
                job.logs.iter().zip(earlier.iter()).for_each(|(log, earlier)| log.learn_from(earlier));
                let (before, ran) = (holes(&job.logs), job.run(&is_stopped).await);
                (has_learnt, earlier) = (holes(&job.logs) != before, job.logs.clone());
                ran
            }
            Err(e) => Err(Stop::Failed(e)),
        };
        let why = match once {
            Ok(done) => {
                if done.files > 0 || done.replaced > 0 {
                    begin_history(broker, lake, topic.id, stop).await;
                }
                break Ok(done);
            }
            Err(Stop::Failed(why)) => break Err(why),
            Err(Stop::Merged | Stop::Ordered) => {
                lake.lost.suspect(topic.id);
                let table = broker.metadata.image().lake.get(&topic.id).cloned().unwrap_or_default();
                break Err(match loss::of(&*lake.store()?, &table).await? {
                    Some(loss) => Damaged(format!(
                        "{}, and the rebuild needs such a file. Restore it from a backup, run `lipno lake repair {}`, or end the \
                         rebuild with --cancel",
                        loss.why, topic.name
                    )),
                    None => Conflict(
                        "files were merged each time that it read them. Run it again to continue".into(),
                    ),
                });
            }
            Err(Stop::Anew(why)) => why,
        };
        if let Err(e) = cancel(broker, topic).await {
            break Err(Retry(format!("{why}, and the rebuild could not be cancelled: {e}")));
        }
        // A beginning that found a hole in a log does not count, because the next one goes around it.
        begun += usize::from(!has_learnt);
        if begun == BEGINNINGS {
            break Err(Conflict(format!(
                "the rebuild started {BEGINNINGS} times without an end, the last time because {why}. Run it again later"
            )));
        }
        tracing::info!("lake: the rebuild of topic {} starts again, because {why}", topic.name);
    }
}

/// Discards the rebuild's progress. Returns false if there was no rebuild.
pub async fn cancel(broker: &Broker, topic: &TopicEntry) -> Result<bool, LakeError> {
    let image = broker.metadata.image();
    let Some(r) = image.lake.get(&topic.id).and_then(|t| t.rebuild.as_ref()) else { return Ok(false) };
    let end = Command::EndLakeRebuild { topic: topic.id, location: r.location.clone() };
    accepted(broker.metadata.propose(end).await).map(|()| true)
}

async fn begin<'a, P: FnMut(Progress)>(
    broker: &'a Arc<Broker>,
    lake: &'a Arc<Lake>,
    topic: &'a Arc<TopicEntry>,
    stop: &'a StopFlag,
    attempts: Attempts,
    progress: P,
) -> Result<Job<'a, P>, LakeError> {
    let image = broker.metadata.image();
    let table = image.lake.get(&topic.id).filter(|t| !t.metadata.is_empty());
    let table = table.ok_or_else(|| Refused(format!("topic {} has no table yet", topic.name)))?;
    let (term, logs) = (role::term(broker), logs::all(broker, lake, topic).await?.into());
    let store = lake.store_of(&image, tiering::layout::namespace(&table.location)).await?;
    let format = columns::format_of(broker, topic.id);
    // That format has no typed columns, so the files would lose theirs.
    if columns::has_given_up_schemas(broker, topic.id) {
        return Err(Retry("the schema registry is away. Run it again when it is back".into()));
    }
    let random = u32::from_be_bytes(*broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
    let start = Command::StartLakeRebuild {
        topic: topic.id,
        location: format!("{}/rebuild/{random:08x}", table.location),
        format: format!("{format:?}"),
    };
    accepted(broker.metadata.propose(start).await)?;
    let image = broker.metadata.image();
    let shadow = image.lake.get(&topic.id).and_then(|t| t.rebuild.clone());
    let shadow = shadow.ok_or_else(|| Conflict("the rebuild was cancelled".into()))?;
    let (floors, base, held) = (BTreeMap::new(), None, Held::default());
    Ok(Job {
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
        base,
        held,
        arranged: Default::default(),
        floors,
        ends: image.cold.get(&topic.id).map(|_| BTreeMap::new()),
        rows: 0,
        progress,
    })
}

/// A version of the table, and what is known of each partition.
struct View {
    table: Arc<LakeTable>,
    partitions: BTreeMap<i32, Known>,
    /// Files with rows of several partitions, and how many ranges each has.
    shared: BTreeMap<String, usize>,
    /// In a shared lake, the earliest append time that each partition's next rows can get.
    last_append_ms: BTreeMap<i32, i64>,
    /// The append time of each file's newest row, by its URI.
    youngest_ms: BTreeMap<String, i64>,
    /// All ordered files, if the table is cold.
    cold_files: Vec<DataFile>,
    /// The URIs of the arranged files and of their copies.
    arranged: BTreeSet<String>,
}

/// Files by their partition, in the order of their offsets.
fn by_partition(files: Vec<Named>) -> BTreeMap<i32, Vec<Named>> {
    let mut out: BTreeMap<i32, Vec<Named>> = BTreeMap::new();
    for (name, file) in files {
        out.entry(name.partition).or_default().push((name, file));
    }
    out.values_mut().for_each(|files| files.sort_by_key(|(n, _)| (n.base, n.end)));
    out
}

impl<P: FnMut(Progress)> Job<'_, P> {
    async fn run(&mut self, is_stopped: impl Fn() -> bool) -> Result<Rebuilt, Stop> {
        for pass in 0..TRIES {
            self.lake.held.set_catching_up(self.topic.id, pass > 0);
            // Record the progress even after a failure.
            let all = self.all(&is_stopped).await;
            let lasts = self.make_last().await;
            all.and(lasts)?;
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
    async fn all(&mut self, is_stopped: &impl Fn() -> bool) -> Result<(), Stop> {
        let mut seen = self.view(true).await?;
        self.arranged.passed.clone_from(&seen.arranged);
        // Check before hours of work, because rows may have expired while the rebuild was stopped.
        let ours = self.files().await?;
        self.outlived(&seen, &ours).await?;
        self.resume_ends(&seen, &ours).await?;
        self.resume_times(&seen, ours).await?;
        self.quiet(&seen, is_stopped).await?;
        let mut tries = 0;
        for (n, log) in self.logs.clone().iter().enumerate() {
            loop {
                self.may_go_on(is_stopped)?;
                self.tell(n + 1);
                match self.step(&seen, log).await {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(Stop::Merged) if tries < TRIES => {
                        tries += 1;
                        seen = self.view(true).await?;
                    }
                    Err(Stop::Ordered) => seen = self.view(true).await?,
                    Err(e) => return Err(e),
                }
            }
        }
        Ok(())
    }

    fn may_go_on(&self, is_stopped: &impl Fn() -> bool) -> Result<(), Stop> {
        if self.stop.is_set() || is_stopped() {
            return Err(Retry("the rebuild was interrupted. Run it again to continue".into()).into());
        }
        if !role::is_in_charge(self.broker, self.topic.id, self.term) {
            return Err(Conflict("the table has got another owner. Run it again to continue".into()).into());
        }
        role::unread(&self.broker.metadata.image(), self.topic.id).map(Retry).map_or(Ok(()), Err)?;
        // With different formats, new rows and the rebuild would keep renaming each other's columns.
        match columns::format_of(self.broker, self.topic.id) == self.format {
            true => Ok(()),
            false => Err(Stop::Anew(CHANGED)),
        }
    }

    /// Reports progress; `partition` counts from 1.
    fn tell(&mut self, partition: usize) {
        let (partitions, rows) = (self.topic.count() as usize, self.rows);
        (self.progress)(Progress { partition, partitions, rows });
    }

    fn record(&self) -> Result<Arc<LakeTable>, Stop> {
        self.record_in(&self.broker.metadata.image())
    }

    fn record_in(&self, image: &metadata::Image) -> Result<Arc<LakeTable>, Stop> {
        let table = image.lake.get(&self.topic.id).filter(|t| !t.dropped);
        Ok(table
            .ok_or_else(|| Refused(format!("the table of topic {} was deleted", self.topic.name)))?
            .clone())
    }

    /// With `has_stand_ins`, arranged days count among the partitions' files.
    async fn view(&mut self, has_stand_ins: bool) -> Result<View, Stop> {
        let image = self.broker.metadata.image();
        let table = self.record_in(&image)?;
        let last =
            |log: &Log| Some((log.partition(), metadata::lake::owners::last_append_ms(&image, log.id)?));
        let last_append_ms = self.logs.iter().filter_map(last).collect();
        let all = files::by_kind(&self.store, &table).await?;
        let mut files =
            Vec::from_iter(all.ordered.iter().filter_map(|f| Some((FileName::parse(&f.path)?, f.clone()))));
        if has_stand_ins {
            files.extend(self.stand_ins(&table, &all).await?);
        }
        let starts = record::metadata(&self.store, &table).await?.starts();
        let dead = match &table.dead_letters {
            Some(d) => named(&self.store, &record::as_table(d)).await?,
            None => Vec::new(),
        };
        let youngest_ms = times::of_files(&files);
        let cold_files =
            all.ordered.iter().chain(&all.log).filter(|_| self.ends.is_some()).cloned().collect();
        let (files, shared) = self.parted(files).await?;
        let (mut files, mut dead) = (by_partition(files), by_partition(dead));
        let mut partitions = BTreeMap::new();
        for log in self.logs.iter() {
            let p = log.partition();
            let known = Known {
                files: files.remove(&p).unwrap_or_default(),
                dead: dead.remove(&p).unwrap_or_default(),
                committed: table.offsets.get(&p).copied().unwrap_or(0),
                expired: starts.get(&p).copied().unwrap_or(0),
            };
            partitions.insert(p, known);
        }
        Ok(View {
            table,
            partitions,
            shared,
            last_append_ms,
            youngest_ms,
            cold_files,
            arranged: arranged::uris(&all),
        })
    }

    /// Lists a shared file once for each of its ranges. Also returns how many ranges each shared file has.
    async fn parted(&self, files: Vec<Named>) -> Result<(Vec<Named>, BTreeMap<String, usize>), Stop> {
        let (mut out, mut shared) = (Vec::with_capacity(files.len()), BTreeMap::new());
        for (name, file) in files {
            if !name.is_shared() {
                out.push((name, file));
                continue;
            }
            let path = self.store.path_of(&file.path).unwrap_or_default();
            let spans = match shared::spans(&self.store, &path).await {
                Err(SharedError::Gone(_)) => return Err(Stop::Merged),
                found => found?,
            };
            shared.insert(file.path.clone(), spans.len());
            for s in spans {
                let of = FileName { partition: s.partition, base: s.base, end: s.end, ..name };
                // The file's other fields are left out, because they cover all of its partitions.
                out.push((of, DataFile { path: file.path.clone(), ..DataFile::default() }));
            }
        }
        Ok((out, shared))
    }

    /// Rebuilds one range of a partition and passes it to `keep`; returns false if none is left.
    async fn step(&mut self, seen: &View, log: &Log) -> Result<bool, Stop> {
        let p = log.partition();
        let Some(known) = seen.partitions.get(&p) else { return Ok(false) };
        let at = self.shadow.offsets.get(&p).copied();
        match next(known, log.unbroken_from(), at, self.shadow.log_from.contains_key(&p)) {
            Next::Done => return Ok(false),
            Next::Lost => return Err(Stop::Anew(LOST)),
            Next::Nothing { to } => {
                self.keep(vec![RebuildStep { partition: p, to, from_log: None }], Vec::new()).await?
            }
            Next::Log { start, to } => {
                let Some(done) = self.read_log(seen, log, start, to).await? else { return Ok(true) };
                self.prove_from_log(log, &done).await?;
                self.floors.insert(p, done.append_floor_ms);
                self.rows += done.rows;
                let files = done.data.into_iter().chain(done.dead).collect();
                self.keep(vec![RebuildStep { partition: p, to: done.end, from_log: Some(start) }], files)
                    .await?;
            }
            Next::File { index, start, to } => {
                let Some((name, file)) = known.files.get(index) else { return Ok(false) };
                if file.is_arranged() {
                    return self.restore_order(name.day).await.and(Err(Stop::Ordered));
                }
                let files = match self.read_file(&seen.table, log, file, (start, to)).await? {
                    Some(done) => {
                        self.rows += done.rows;
                        done.data.into_iter().chain(done.dead).collect()
                    }
                    None if start > name.base => return Err(Stop::Anew(MERGED)),
                    None if seen.shared.contains_key(&file.path) => {
                        // A range with only markers gets no file, because a fill of an empty one would never end.
                        let own = self.extract(&seen.table, &(*name, file.clone())).await?;
                        Vec::from_iter((own.rows > 0).then_some(own))
                    }
                    None => vec![file.clone()],
                };
                self.prove_from_file(seen, (p, start..to), file, &files).await?;
                self.floors.extend(times::youngest_ms(file).map(|ms| (p, ms)));
                self.keep(vec![RebuildStep { partition: p, to, from_log: None }], files).await?;
            }
        }
        Ok(true)
    }

    fn range(&self, table: &LakeTable, log: &Log, start: i64, to: i64) -> Range {
        let random = u32::from_be_bytes(*self.broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
        let floor = self.floors.get(&log.partition()).copied().unwrap_or(0);
        let base = self
            .ends
            .as_ref()
            .and_then(|ends| ends.get(&log.partition()))
            .map_or(start, |end| start.min(*end));
        Range {
            location: table.location.clone(),
            id: log.id,
            base,
            start,
            to,
            append_floor_ms: floor,
            random,
        }
    }

    fn shaper(&self) -> Shaper<AnyColumns> {
        let source =
            TableColumns { broker: self.broker.clone(), lake: self.lake.clone(), topic: self.topic.id };
        source.shaper_of_old_rows(self.format.clone(), self.stop)
    }

    /// `None` if the log turns out to lack some of these records, which the table still has.
    async fn read_log(&self, seen: &View, log: &Log, start: i64, to: i64) -> Result<Option<Converted>, Stop> {
        let range = self.range_of_log(seen, log, (start, to), log.glance(start, to)?.append_ms_before);
        let read = |from| seen.chunk_at(log, from, to);
        let done = convert(&range, self.shaper(), &read, &self.store, &self.attempts, self.stop).await;
        Ok((log.unbroken_from() <= start).then_some(done).transpose()?)
    }

    /// Copies a partition's rows unchanged out of a shared file that lacks the records' values.
    async fn extract(&self, table: &LakeTable, of: &Named) -> Result<DataFile, Stop> {
        let random = u32::from_be_bytes(*self.broker.fresh_uuid().0.first_chunk().unwrap_or(&[0; 4]));
        let (columns, topic) = (columns::of_table(table), self.topic.id);
        let done = extract(&self.store, topic, &table.location, of, &columns, random, &self.attempts).await;
        done.map_err(|e| match e {
            CompactError::Gone(_) => Stop::Merged,
            e => e.into(),
        })
    }

    /// Rebuilds a range from a file. `None` if the file lacks the records' values and so stays as it is.
    async fn read_file(
        &self,
        table: &LakeTable,
        log: &Log,
        file: &DataFile,
        (start, to): (i64, i64),
    ) -> Result<Option<Converted>, Stop> {
        let path = self
            .store
            .path_of(&file.path)
            .ok_or_else(|| Damaged(format!("{} is not in this lake", file.path)))?;
        let range = self.range(table, log, start, to);
        let (columns, shaper) = (columns::of_table(table), self.shaper());
        match retype(&range, &path, &columns, shaper, &self.store, &self.attempts, self.stop).await {
            Ok(done) => Ok(done),
            Err(RetypeError::Gone(_)) => Err(Stop::Merged),
            Err(e) => Err(e.into()),
        }
    }

    /// The rebuild's own files.
    async fn files(&self) -> Result<Vec<Named>, Stop> {
        match self.shadow.metadata.is_empty() {
            true => Ok(Vec::new()),
            false => Ok(named(&self.store, &rebuild_as_table(&self.shadow)).await?),
        }
    }

    /// The rebuild's files whose rows `lake.retention.ms` has all removed from the table. A partly expired file forces a restart.
    async fn outlived(&self, seen: &View, ours: &[Named]) -> Result<BTreeSet<String>, Stop> {
        let (ranges, _) = self.parted(ours.to_vec()).await?;
        let (mut gone, mut stay) = (BTreeSet::new(), BTreeSet::new());
        for (n, f) in ranges {
            let expired = seen.partitions.get(&n.partition).map_or(0, |k| k.expired);
            if n.base < expired {
                gone.insert(f.path.clone());
            }
            if n.end > expired {
                stay.insert(f.path);
            }
        }
        match gone.is_disjoint(&stay) {
            true => Ok(gone),
            false => Err(Stop::Anew(EXPIRED)),
        }
    }
}

/// Makes an empty commit, so that the history begins with the current files. Otherwise new incremental readers would get the
/// files from before a rebuild.
pub(crate) async fn begin_history(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId, stop: &StopFlag) {
    let Ok(store) = lake.store() else { return };
    let held = JobFiles::new(broker, lake, topic);
    let t = TableJob {
        broker,
        lake,
        store,
        topic,
        term: role::term(broker),
        attempts: held.names().clone(),
        stop,
    };
    if let Err(why) = t.commit(Change::default()).await
        && why != LakeError::Stopped
    {
        let table = name_of(&broker.metadata.image(), topic);
        tracing::info!(
            "lake: table of {table}: until its next commit, new readers of changes may get older rows without their new \
             values: {why}"
        );
    }
}
