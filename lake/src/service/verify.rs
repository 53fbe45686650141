//! Proofs that a topic's table equals its log: `lipno lake verify`, and samples in the background.
//!
//! Invariants:
//! - A proof compares one version of the table with the log below that version's offsets.
//! - It runs on a low-priority thread and holds nothing back.
//! - Records that retention deletes meanwhile are not reported as a fault.
//!
//! Called by the HTTP API and the maintenance task.

use crate::jobs::{cold, latest};
use crate::service::state::LakeService;
use crate::service::status::lags;
use crate::table::columns;
use crate::table::job::Progress;
use crate::table::lake::Lake;
use crate::table::logs::{self, Log, Reach};
use crate::table::record::{self, gaps};
use crate::table::removal::door;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use lipno_broker::topics::TopicEntry;
use metadata::{Command, DeadLetters, Image, LakeTable};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::columns::Format;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::FileName;
use tiering::read;
use tiering::store::Store;
use tiering::verify::{ArrangedFiles, Partition, Report, SharedFiles, Source, verify};

/// The verdict on a table.
#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    pub ok: bool,
    pub topic: String,
    pub table: String,
    pub version: u64,
    pub partitions: Vec<Report>,
    /// Records in the log past the offsets up to which the partitions were compared.
    pub lag_offsets: i64,
    /// Why those records are not in the table, unless they are simply not due yet.
    pub lag_reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<tiering::latest::check::Report>,
}

/// One version of a table, as far as a proof needs it.
struct View {
    image: Arc<Image>,
    table: Arc<LakeTable>,
    format: Arc<Format>,
    files: ByPartition,
    shared: SharedFiles,
    arranged: ArrangedFiles,
    dead: ByPartition,
    /// First offsets of partitions that lost older rows to `lake.retention.ms`.
    starts: BTreeMap<i32, i64>,
}

async fn view(broker: &Broker, store: &Store, topic: &TopicEntry) -> Result<View, LakeError> {
    let image = broker.metadata.image();
    let table =
        image.lake.get(&topic.id).ok_or_else(|| Refused(format!("topic {} has no table", topic.name)))?;
    let (mut starts, mut files, mut ledger) = (BTreeMap::new(), Vec::new(), None);
    if !table.metadata.is_empty() {
        let metadata = record::metadata(store, table).await?;
        (starts, ledger) = (metadata.starts(), record::ledger(&metadata)?);
        if let Some(s) = metadata.current() {
            files = read::live_files(store, s).await?;
        }
    }
    let dead = match &table.dead_letters {
        Some(d) => dead_files(store, d).await?,
        None => ByPartition::new(),
    };
    let is_shared = |f: &DataFile| {
        store.path_of(&f.path).and_then(|path| FileName::parse(&path)).is_some_and(|n| n.is_shared())
    };
    let arranged = files.extract_if(.., |file| file.is_arranged()).collect();
    let (shared, own) = files.into_iter().partition(is_shared);
    let (shared, files) = (SharedFiles::new(shared), by_partition(store, own)?);
    Ok(View {
        image: image.clone(),
        table: table.clone(),
        format: columns::format_of(broker, topic.id),
        files,
        shared,
        arranged: ArrangedFiles::new(arranged, ledger.unwrap_or_default(), broker.config.data_dir.clone()),
        dead,
        starts,
    })
}

/// The most attempts at one partition's proof while commits replace its files.
const TRIES: usize = 5;

/// Repeats a failed proof, reloading `seen`, if the table's version changed meanwhile, because files of an older version may be
/// gone without any fault.
async fn settled<V, R>(
    seen: &mut V,
    load: impl AsyncFn() -> Result<V, LakeError>,
    is_current: impl Fn(&V) -> bool,
    is_ok: impl Fn(&R) -> bool,
    mut prove: impl AsyncFnMut(&V) -> Result<R, LakeError>,
) -> Result<R, LakeError> {
    for _ in 0..TRIES {
        let found = prove(seen).await;
        if found.as_ref().is_ok_and(&is_ok) || is_current(seen) {
            return found;
        }
        *seen = load().await?;
    }
    Err(Conflict(format!("the table changed during each of {TRIES} comparisons; try again later")))
}

fn is_current(broker: &Broker, topic: &TopicEntry, seen: &View) -> bool {
    broker.metadata.image().lake.get(&topic.id).is_some_and(|t| t.version == seen.table.version)
}

/// Why records of a topic are not in its table, unless they are simply not due yet.
async fn obstacle(broker: &Arc<Broker>, service: &Arc<LakeService>, topic: &TopicEntry) -> Option<String> {
    if !wants(topic) {
        return Some("lake.mode=off".into());
    }
    lags::all(broker, service, &broker.metadata.image(), &[topic.id]).await.remove(&topic.id)?.why
}

/// Verifies a topic's table, one partition at a time. An error means that there is no verdict.
pub async fn prove(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    topic: &TopicEntry,
    is_stopped: impl Fn() -> bool,
    mut progress: impl FnMut(Progress),
) -> Result<Verdict, LakeError> {
    if !broker.metadata.image().lake.contains_key(&topic.id) {
        let why = obstacle(broker, service, topic).await.or_else(|| service.shared.trouble());
        why.map_or(Ok(()), |why| Err(Refused(format!("topic {} has no table: {why}", topic.name))))?;
    }
    let unread =
        |why| Retry(format!("the table of topic {} cannot be compared with its log: {why}", topic.name));
    let logs = logs::all(broker, &service.shared, topic).await.map_err(unread)?;
    let store = service.shared.store()?;
    let mut seen =
        view(broker, &store, topic).await.inspect_err(|_| service.shared.lost.suspect(topic.id))?;
    let mut reports = Vec::new();
    let (mut rows, mut read_back) = (0, Default::default());
    for (n, log) in logs.iter().enumerate() {
        let at = |rows| Progress { partition: n + 1, partitions: topic.count() as usize, rows };
        progress(at(rows));
        let one = async |v: &View| {
            let partition = log.partition();
            let range = Offsets { first: v.starts.get(&partition).copied().unwrap_or(0), to: None };
            let files = v.files.get(&partition).map_or(&[][..], Vec::as_slice);
            let files = (files, &v.shared);
            prove_partition(&store, v, log, files, range, &is_stopped, |n| progress(at(rows + n))).await
        };
        let load = async || view(broker, &store, topic).await;
        let report = settled(&mut seen, load, |v| is_current(broker, topic, v), Report::is_ok, one).await?;
        let report =
            cold::verify::add_proven(broker, &service.cold, log.id, report, &mut read_back, &is_stopped)
                .await?;
        if report.lost_files > 0 {
            service.shared.lost.suspect(topic.id);
        }
        rows += report.rows;
        reports.push(report);
    }
    let known = |p: &&i32| topic.has(**p);
    if let Some(other) = seen.files.keys().find(|p| !known(p)) {
        return Err(Damaged(format!(
            "the table has files of partition {other}, which the topic does not have"
        )));
    }
    let lag = |(log, r): (&Log, &Report)| {
        let Reach { log_start, end, .. } = log.reach();
        (end - r.end.max(log_start)).max(0)
    };
    let lag_offsets = logs.iter().zip(&reports).map(lag).sum();
    if seen.table.is_unverified && reports.iter().all(Report::is_ok) {
        door::note_fork(broker, &service.shared, topic.id).await?;
        let trusted = broker.metadata.propose(Command::TrustLakeTable { topic: topic.id }).await;
        trusted.map_err(|e| {
            Retry(format!("the table equals its log, but that could not be noted: {e}. Run it again"))
        })?;
    }
    let latest = latest::prove(broker, &service.shared, topic.id, &service.audits.stop_flag()).await?;
    Ok(Verdict {
        lag_offsets,
        lag_reason: if lag_offsets > 0 { obstacle(broker, service, topic).await } else { None },
        ok: reports.iter().all(Report::is_ok) && latest.as_ref().is_none_or(|r| r.different == 0),
        latest,
        topic: topic.name.to_string(),
        table: seen.table.table.clone(),
        version: seen.table.version,
        partitions: reports,
    })
}

/// Larger files are left to `lipno lake verify`, because a sample must not fetch much.
const SAMPLED_BYTES_MAX: i64 = 64 << 20;

/// Verifies up to `rows` offsets of one file; `random` chooses both. `None` if there is nothing to compare.
pub async fn sample(
    broker: &Broker,
    lake: &Lake,
    topic: &TopicEntry,
    rows: u64,
    random: u64,
    is_stopped: impl Fn() -> bool,
) -> Result<Option<Report>, LakeError> {
    let store = lake.store()?;
    let mut seen = view(broker, &store, topic).await?;
    let logs = logs::here(broker, topic);
    let one = async |v: &View| {
        let chosen = choose(&store, &logs, v, rows, random).await?;
        let Some(Chosen { log, file, shared, first, to }) = chosen else { return Ok(None) };
        let range = Offsets { first, to: Some(to) };
        let files = (file.map_or(&[][..], std::slice::from_ref), &shared);
        prove_partition(&store, v, log, files, range, &is_stopped, |_| {}).await.map(Some)
    };
    let load = async || view(broker, &store, topic).await;
    let is_ok = |r: &Option<Report>| r.as_ref().is_none_or(Report::is_ok);
    settled(&mut seen, load, |v| is_current(broker, topic, v), is_ok, one).await
}

/// A sample: some offsets of a file whose records are still in the log.
struct Chosen<'a> {
    log: &'a Log,
    /// The partition's own file; `None` if the sample is from the file in `shared`.
    file: Option<&'a DataFile>,
    shared: SharedFiles,
    first: i64,
    to: i64,
}

async fn choose<'a>(
    store: &Store,
    logs: &'a [Log],
    seen: &'a View,
    rows: u64,
    random: u64,
) -> Result<Option<Chosen<'a>>, LakeError> {
    let mut candidates = Vec::new();
    for log in logs {
        let files = seen.files.get(&log.partition()).map_or(&[][..], Vec::as_slice);
        for file in files.iter().filter(|f| f.bytes <= SAMPLED_BYTES_MAX) {
            let name = store.path_of(&file.path).and_then(|path| FileName::parse(&path));
            let Some(name) = name.filter(|n| n.base.max(log.whole_from()) < n.end) else { continue };
            candidates.push((log, Some(file), name.base, name.end));
        }
    }
    // A shared file counts as one candidate; its ranges are read only once it is chosen.
    let n = (candidates.len() + seen.shared.len()) as u64;
    let Some(at) = random.checked_rem(n) else { return Ok(None) };
    let mut shared = SharedFiles::default();
    if let Some(of) = (at as usize).checked_sub(candidates.len()) {
        shared = seen.shared.one(of);
        let spans = shared.spans(store).await?;
        candidates.clear();
        for s in spans.iter().flatten() {
            let log = logs.iter().find(|log| log.partition() == s.partition);
            let log = log.filter(|log| s.base.max(log.whole_from()) < s.end);
            candidates.extend(log.map(|log| (log, None, s.base, s.end)));
        }
    }
    let Some(at) = (random >> 16).checked_rem(candidates.len() as u64) else { return Ok(None) };
    let Some((log, file, base, end)) = candidates.get(at as usize).copied() else { return Ok(None) };
    let first = base.max(log.whole_from());
    let room = u64::try_from(end - first).unwrap_or(0).saturating_sub(rows);
    let first = first + ((random >> 32) % (room + 1)) as i64;
    let to = end.min(first.saturating_add(rows as i64));
    Ok(Some(Chosen { log, file, shared, first, to }))
}

type ByPartition = BTreeMap<i32, Vec<DataFile>>;

fn by_partition(store: &Store, files: Vec<DataFile>) -> Result<ByPartition, LakeError> {
    let mut out = ByPartition::new();
    for f in files {
        let name = store.path_of(&f.path).and_then(|path| FileName::parse(&path));
        let name =
            name.ok_or_else(|| Damaged(format!("{} is not the name of a file of this lake", f.path)))?;
        out.entry(name.partition).or_default().push(f);
    }
    Ok(out)
}

async fn dead_files(store: &Store, d: &DeadLetters) -> Result<ByPartition, LakeError> {
    let metadata = record::metadata(store, &record::as_table(d)).await?;
    match metadata.current() {
        Some(s) => by_partition(store, read::live_files(store, s).await?),
        None => Ok(ByPartition::new()),
    }
}

/// Offsets to verify: from `first` or the log's start, whichever is later, up to `to` or else the committed offset.
struct Offsets {
    first: i64,
    to: Option<i64>,
}

async fn prove_partition(
    store: &Store,
    seen: &View,
    log: &Log,
    (files, shared): (&[DataFile], &SharedFiles),
    range: Offsets,
    is_stopped: impl Fn() -> bool,
    progress: impl FnMut(u64),
) -> Result<Report, LakeError> {
    let partition = log.partition();
    let (columns, format) = (columns::of_table(&seen.table), seen.format.clone());
    let gaps = gaps(&seen.table, partition, log.reach().log_start);
    let dead = seen.dead.get(&partition).map_or(&[][..], Vec::as_slice);
    // Rows that `lake.retention.ms` removed are not looked for.
    let start = log.whole_from().max(range.first);
    // The range is empty if nothing is committed, or if the log no longer has any of the table's rows.
    let committed = seen.table.offsets.get(&partition).copied().unwrap_or(start);
    let end = range.to.map_or(committed, |to| to.min(committed)).max(start);
    let is_part = range.to.is_some();
    let (gaps, columns, format) = (&gaps[..], &columns, &format);
    let (timed_from, shared_ms) =
        (log.timed_from(&seen.image), seen.image.shared_lake.as_ref().map(|s| s.since_ms));
    let of = Partition {
        partition,
        start,
        end,
        gaps,
        files,
        shared,
        // A sample is of one ordered file.
        arranged: (!is_part).then_some(&seen.arranged),
        dead,
        is_part,
        columns,
        format,
        timed_from,
        shared_ms,
    };
    let source = Committed { log, end: committed };
    let report = verify(store, &of, source, is_stopped, progress).await;
    report.map_err(|e| LakeError::at(format_args!("partition {partition}"), e))
}

/// The part of a log that is committed to its table.
struct Committed<'a> {
    log: &'a Log,
    end: i64,
}

impl Source for Committed<'_> {
    fn start(&self) -> i64 {
        self.log.whole_from()
    }

    fn read(&mut self, from: i64) -> Result<Option<Chunk>, LogError> {
        self.log.chunk_at(from, self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn a_fault_in_a_version_that_has_been_replaced_is_looked_at_again() {
        let current = Cell::new(1);
        let load = async || Ok(current.get());
        let is_current = |seen: &u64| *seen == current.get();
        // Version 1 is replaced during its proof, which finds a file gone; version 2 is whole.
        let mut seen = 1;
        let prove = async |v: &u64| {
            current.set(2);
            Ok(*v == 2)
        };
        assert_eq!(settled(&mut seen, load, is_current, |ok| *ok, prove).await, Ok(true));
        assert_eq!(seen, 2);
        // A result for the current version is final, good or bad.
        let stands = settled(&mut seen, load, is_current, |ok| *ok, async |_: &u64| Ok(false)).await;
        assert_eq!(stands, Ok(false));
        let prove = async |_: &u64| Err(Retry("the store is away".into()));
        assert_eq!(
            settled(&mut seen, load, is_current, |ok: &bool| *ok, prove).await,
            Err(Retry("the store is away".into()))
        );
        // A table that keeps changing gets no verdict.
        let prove = async |v: &u64| {
            current.set(v + 1);
            Ok(false)
        };
        assert!(
            settled(&mut seen, load, is_current, |ok| *ok, prove)
                .await
                .unwrap_err()
                .to_string()
                .contains("changed during")
        );
    }
}
