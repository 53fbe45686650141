//! `lipno restore`: makes the folder of one broker from a save in a lake, or in a copy of a lake.
//!
//! Invariants:
//! - Nothing changes without `--yes`, or in a folder that has a broker's data. A drill changes only its own folder.
//! - The takeover is stored before the folder is written, so the old cluster removes no file that the new one needs.
//! - A marker file keeps a broker from starting until the folder is complete. A restore that was killed is run again.
//! - A rehearsal runs the same code without its writes, so it finds the same losses.
//! - No object of the lake is deleted, and only `move_all` moves any.
//!
//! `plan` decides, from the save that `source` chooses, with `versions`, `configs`, `records`, `kept` and `groups`. Then `rewrite`
//! gives tables new metadata, `points` notes where they go on, and `logs` writes the partitions, some with `fill`.
//! Called by `cli::restore`.

mod configs;
mod drill;
mod fill;
mod groups;
mod inventory;
mod kept;
mod logs;
mod plan;
mod points;
mod records;
mod report;
mod rewrite;
mod source;
mod versions;

pub use report::{Fate, Report, SaveSummary};

use crate::cluster::entry::configured_secret;
use crate::cluster::notes;
use crate::identity::{self, random_uuid};
use futures::{StreamExt, TryStreamExt};
use lake::jobs::saves::newest::SaveReader;
use lake::table::saves::format::{RestoreNote, SaveNotes};
use lipno_broker::clock::Clock;
use lipno_broker::config::{BrokerConfig, Secret};
use metadata::lake::restore::Wishes;
use metadata::{Image, LakeTable};
use plan::Plan;
use protocol::ids::BrokerId;
use raft::Survivor;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use storage::RealDisk;
use storage::dir::Meta;
use tiering::LakeError::{self, Conflict};
use tiering::store::Store;
use tiering::{crash_points, layout};

/// In the metadata folder, while a restore has not finished.
const MARKER: &str = "restoring";
/// In the metadata folder: the `lake.url` that it was restored from.
const LAKE: &str = "restored-from";
/// How often a running cluster may be faster with its next save.
const TRIES: usize = 50;
const TABLES_AT_ONCE: usize = 32;
const REQUESTS_AT_ONCE: usize = 16;
/// A shared file that is this much older than the save is not opened to see whether it is beyond its table's end.
const OLD_MS: i64 = 3_600_000;

/// Is told what the restore is doing.
pub type Progress<'a> = &'a dyn Fn(&str);

/// What the operator has chosen.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Without it, nothing is changed.
    pub is_confirmed: bool,
    /// Write the folder of a cluster that only reads the lake. It does not go with `is_confirmed`.
    pub is_drill: bool,
    /// The number of the save; `None` for the newest.
    pub save: Option<u64>,
    /// Offsets that each partition leaves unused.
    pub skip_offsets: i64,
    /// Groups get their newest offsets, even if tables had not reached that time.
    pub takes_newest_offsets: bool,
    /// Topics whose logs are not filled from their tables.
    pub left_empty: Vec<String>,
}

/// What all steps of one restore share.
struct Job<'a> {
    config: &'a BrokerConfig,
    options: &'a Options,
    progress: Progress<'a>,
    secret: Option<Secret>,
    /// The new cluster's secret, if the configs have none.
    fresh_secret: Secret,
    cluster_id: String,
}

/// The error for a broker's start in a folder whose restore has not finished, or without the lake that has its records.
pub fn refusal(config: &BrokerConfig) -> Option<String> {
    let dir = &config.metadata_log_dir;
    if dir.join(MARKER).exists() {
        return Some(format!(
            "the restore into {} has not finished: run `lipno restore` again",
            dir.display()
        ));
    }
    let url = std::fs::read_to_string(dir.join(LAKE)).ok().filter(|_| config.lake.url.is_none())?;
    Some(format!("this folder was restored from a lake that has its records: set lake.url={url}"))
}

/// Repeats a takeover for as long as the old cluster stores its next save first.
pub async fn until_won<T>(mut take: impl AsyncFnMut() -> Result<T, LakeError>) -> Result<T, String> {
    for _ in 0..TRIES {
        match take().await {
            Err(Conflict(_)) => {}
            done => return done.map_err(String::from),
        }
    }
    Err("a running cluster has stored its next save first each time. Stop it, and run this again".into())
}

fn folders(config: &BrokerConfig) -> impl Iterator<Item = &Path> {
    std::iter::once(&config.metadata_log_dir).chain(&config.log_dirs).map(|dir| dir.as_path())
}

/// What a restore or a broker has put into a folder.
fn contents(dir: &Path) -> Vec<std::path::PathBuf> {
    let is_ours = |e: &std::fs::DirEntry| match e.file_name().to_str() {
        Some("meta.properties" | "log" | "snapshot" | "joined") => e.path().is_file(),
        name => name.and_then(protocol::ids::TopicPartition::parse).is_some(),
    };
    std::fs::read_dir(dir).into_iter().flatten().flatten().filter(is_ours).map(|e| e.path()).collect()
}

fn at(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |e| format!("{}: {e}", path.display())
}

/// The saves that can be restored, oldest first.
pub async fn list_saves(config: &BrokerConfig) -> Result<Vec<SaveSummary>, String> {
    let mut reader = open(config, false)?;
    until_won(async || source::list(&mut reader).await).await
}

fn open(config: &BrokerConfig, may_write: bool) -> Result<SaveReader, String> {
    let namespace = &config.lake.namespace;
    let place = config.lake.url.as_deref().unwrap_or("the data folder's lake");
    let store =
        lake::table::lake::open_store(config)?.ok_or_else(|| source::no_saves(place, namespace, &[]))?;
    Ok(SaveReader::new(Arc::new(if may_write { store } else { store.read_only() }), namespace))
}

/// Shows what a restore would give, and with `is_confirmed` does it.
pub async fn run(config: &BrokerConfig, options: &Options, progress: Progress<'_>) -> Result<Report, String> {
    if let Some(dir) = folders(config)
        .find(|dir| !contents(dir).is_empty())
        .filter(|_| !config.metadata_log_dir.join(MARKER).exists())
    {
        return Err(format!(
            "{} has a broker's data. Restore into an empty folder; to go on with this one, see `lipno cluster recover`",
            dir.display()
        ));
    }

    let mut reader = open(config, options.is_confirmed)?;
    let prefix = if options.is_drill { Image::DRILL_PREFIX } else { "" };
    let secret = configured_secret(config)?;
    let job = Job {
        config,
        options,
        progress,
        secret,
        fresh_secret: Secret::random(),
        cluster_id: prefix.chars().chain(random_uuid().to_base64().chars().skip(prefix.len())).collect(),
    };
    let _locks = (options.is_confirmed || options.is_drill)
        .then(|| identity::hold(config))
        .transpose()
        .map_err(|e| e.to_string())?;

    let mut plan = until_won(async || Plan::of(&job, &mut reader).await).await?;
    if options.is_drill {
        return drill::carry_out(&job, &reader.store, plan).await;
    }
    if !options.is_confirmed {
        rewrite::tables(&job, &reader.store, &mut plan).await?;
        logs::rehearse(&job, &reader.store, &mut plan).await?;
        return Ok(plan.into_report());
    }

    notes::replace(&config.metadata_log_dir, MARKER, &[], 0o666).map_err(at(&config.metadata_log_dir))?;
    let fence = until_won(async || fence(&job, &mut reader, &plan).await).await?;
    let done = carry_out(&job, &mut reader, plan, fence).await;
    done.map_err(|why| format!("{why}. The lake is taken over already; run the restore again"))
}

/// Stops the old cluster with a save that changes no table, and returns its number. Making a plan takes too long to get between
/// two saves of a busy cluster.
async fn fence(job: &Job<'_>, reader: &mut SaveReader, plan: &Plan) -> Result<u64, LakeError> {
    let mut newest = source::newest(reader).await?;
    let is_unlocked = job.secret.as_ref().is_some_and(|secret| newest.unlock(secret));
    let mut note = RestoreNote { takeover: newest.top + 1, ..plan.note };
    if newest.top != plan.top && job.options.save.is_none() {
        let repeated = newest.notes.restore.filter(|last| last.takeover == newest.head.number);
        note.source = repeated.map_or(newest.head.number, |last| last.source);
    }
    newest.notes.is_secured &= is_unlocked;

    let wishes = Wishes {
        broker: BrokerId(job.config.node_id),
        cluster_id: &job.cluster_id,
        marks: &plan.marks,
        skip: 0,
        may_be_cold: &|_| false,
    };
    let mut image = metadata::lake::restore::restore(&newest.image, &wishes);
    store_save(job, reader, &mut image, &newest.notes, note).await?;
    Ok(note.takeover)
}

async fn store_save(
    job: &Job<'_>,
    reader: &SaveReader,
    image: &mut Image,
    notes: &SaveNotes,
    note: RestoreNote,
) -> Result<(), LakeError> {
    let notes = SaveNotes { restore: Some(note), is_stopped: false, ..notes.clone() };
    let secret = job.secret.as_ref().unwrap_or(&job.fresh_secret);
    let save_id = random_uuid();
    let now_ms = Clock::new().now().wall_ms;
    reader.take_over(note.takeover - 1, image, &notes, secret, save_id, now_ms).await
}

/// All that follows the save with the number `fence`.
async fn carry_out(
    job: &Job<'_>,
    reader: &mut SaveReader,
    mut plan: Plan,
    fence: u64,
) -> Result<Report, String> {
    if fence != plan.top + 1 {
        plan = until_won(async || Plan::of(job, reader).await).await?;
        plan.report.seems_alive = true;
    }
    if plan.report.newer_saves > 0 {
        source::keep_saves(reader).await?;
    }
    for location in plan.tables.values().filter_map(|table| table.awaits_files_at.as_ref()) {
        lake::table::removal::fork::mark_fork(&reader.store, location).await?;
    }
    let rewritten = rewrite::tables(job, &reader.store, &mut plan).await?;

    plan.notes.offsets = vec![groups::store(reader, &plan.offsets).await?];
    plan.note.takeover = fence + 1;
    store_save(job, reader, &mut plan.image, &plan.notes, plan.note).await?;
    crash_points::reached(crash_points::TAKEOVER);

    points::write(job, &reader.store, &plan).await?;
    write_folder(job, &reader.store, &mut plan).await?;

    (job.progress)("looking for files beyond the tables' ends");
    let sound = plan.sound_tables();
    plan.report.moved_files =
        move_beyond(reader, &sound, plan.note.takeover, plan.report.saved_ms, &rewritten.unused).await?;
    // Their copies are in place already. This leaves only those files in `lost+found/` that the tables lack.
    move_all(reader, plan.note.takeover, &rewritten.taken_back).await?;
    rewritten.write_hints(&reader.store).await?;
    finish(job, plan)
}

/// Lets a broker start in the folder.
fn finish(job: &Job<'_>, mut plan: Plan) -> Result<Report, String> {
    let dir = &job.config.metadata_log_dir;
    std::fs::remove_file(dir.join(MARKER))
        .and_then(|()| std::fs::File::open(dir)?.sync_all())
        .map_err(at(dir))?;
    plan.report.is_done = true;
    plan.report.new_cluster_id = Some(job.cluster_id.clone());
    Ok(plan.into_report())
}

async fn write_folder(job: &Job<'_>, store: &Store, plan: &mut Plan) -> Result<(), String> {
    let config = job.config;
    let dir = &config.metadata_log_dir;
    for path in folders(config).flat_map(contents) {
        if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }
            .map_err(at(&path))?;
    }
    let meta = Meta {
        cluster_id: plan.image.cluster_id.clone(),
        node_id: config.node_id,
        directory_id: random_uuid(),
    };
    let identity = identity::identify(config, meta).map_err(|e| e.to_string())?;
    if job.secret.is_none() {
        notes::write_secret(dir, &job.fresh_secret)?;
    }
    if let Some(url) = &config.lake.url {
        notes::replace(dir, LAKE, url.as_bytes(), 0o666).map_err(at(dir))?;
    }
    logs::write(job, store, plan).await?;
    for dir in &config.log_dirs {
        std::fs::File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(at(dir))?;
    }
    crash_points::reached(crash_points::SEEDED);
    let folder = Survivor::empty(Arc::new(RealDisk), dir, identity.raft_node).map_err(|e| e.to_string())?;
    folder.go_on_alone(BrokerId(config.node_id), plan.image.clone()).await.map_err(|e| e.to_string())?;
    Ok(())
}

/// Moves the data files that were written after the save, because new records will get their offsets. `takeover` is the number
/// of the caller's own save. `unused` are further files that no sweep may get. Returns the number of data files.
pub async fn move_beyond(
    reader: &SaveReader,
    image: &Image,
    takeover: u64,
    saved_ms: i64,
    unused: &[String],
) -> Result<usize, LakeError> {
    let store = &*reader.store;
    let each = image.lake.values().filter(|table| !table.dropped).map(|table| beyond(store, table, saved_ms));
    let files: Vec<Vec<String>> =
        futures::stream::iter(each).buffer_unordered(TABLES_AT_ONCE).try_collect().await?;

    let paths: BTreeSet<&String> = files.iter().flatten().chain(unused).collect();
    let moves = Vec::from_iter(
        paths.iter().map(|path| ObjectMove { from: path.to_string(), to: layout::lost_and_found(path) }),
    );
    move_all(reader, takeover, &moves).await?;
    Ok(paths.iter().filter(|path| path.ends_with(".parquet")).count())
}

struct ObjectMove {
    from: String,
    to: String,
}

async fn move_all(reader: &SaveReader, takeover: u64, moves: &[ObjectMove]) -> Result<(), LakeError> {
    let store = &*reader.store;
    // After the caller's listing, which may have found the files of a cluster that took over later.
    let mut evidence = reader.evidence(takeover).await?;

    let mut large = Vec::new();
    for some in moves.chunks(REQUESTS_AT_ONCE) {
        if !evidence.is_recent() {
            evidence = reader.evidence(takeover).await?;
        }
        let are_done = at_once(some.iter().map(async |ObjectMove { from, to }| {
            let moved = store.rename_if_small(&evidence, from, to).await;
            moved.or_else(|why| store.unless_denied(Err(why)).map(|()| true))
        }))
        .await?;
        large.extend(some.iter().zip(are_done).filter_map(|(object, is_done)| (!is_done).then_some(object)));
    }

    // Each of these is whole in memory.
    for ObjectMove { from, to } in large {
        if !evidence.is_recent() {
            evidence = reader.evidence(takeover).await?;
        }
        store.unless_denied(store.rename(&evidence, from, to).await)?;
    }
    Ok(())
}

/// Runs several of these at a time, and gives the results in their order.
async fn at_once<T>(
    work: impl Iterator<Item = impl Future<Output = Result<T, LakeError>>>,
) -> Result<Vec<T>, LakeError> {
    futures::stream::iter(work).buffered(REQUESTS_AT_ONCE).try_collect().await
}

async fn beyond(store: &Store, table: &LakeTable, saved_ms: i64) -> Result<Vec<String>, LakeError> {
    let mut found = Vec::new();
    for file in store.list_all(&layout::data_prefix(&table.location)).await? {
        let is_old = file.modified_ms < saved_ms - OLD_MS
            && layout::OrderedFileName::parse(&file.path).is_some_and(|name| name.is_shared());
        if !is_old && lake::table::removal::kept::is_beyond(store, table, &file.path).await {
            found.push(file.path);
        }
    }
    Ok(found)
}
