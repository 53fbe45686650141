//! `lipno restore`: makes the folder of one broker from the newest save in a lake.
//!
//! Invariants:
//! - Nothing changes without `--yes`, or in a folder that has a broker's data.
//! - The takeover is stored before the folder is written, so the old cluster removes no file that the new one needs.
//! - A marker file keeps a broker from starting until the folder is complete. A restore that was killed is run again.
//!
//! `plan` decides and reports, and `logs` writes the partitions. Called by `cli::restore`.

mod logs;
mod plan;

pub use plan::{Fate, Report};

use crate::cluster::entry::configured_secret;
use crate::cluster::notes;
use crate::identity::{self, random_uuid};
use futures::{StreamExt, TryStreamExt};
use lake::saves::format;
use lake::saves::newest::Reader;
use lipno_broker::clock::Clock;
use lipno_broker::config::{BrokerConfig, Secret};
use metadata::{Image, LakeTable};
use plan::Plan;
use protocol::ids::BrokerId;
use raft::Survivor;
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
/// A shared file that is this much older than the save is not opened to see whether it is beyond its table's end.
const OLD_MS: i64 = 3_600_000;

/// Is told what the restore is doing.
pub type Progress<'a> = &'a dyn Fn(&str);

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

/// Shows what a restore would give, and with `is_confirmed` does it. `skip` is the number of offsets that stay unused.
pub async fn run(
    config: &BrokerConfig,
    skip: i64,
    is_confirmed: bool,
    progress: Progress<'_>,
) -> Result<Report, String> {
    if let Some(dir) = folders(config)
        .find(|dir| !contents(dir).is_empty())
        .filter(|_| !config.metadata_log_dir.join(MARKER).exists())
    {
        return Err(format!(
            "{} has a broker's data. Restore into an empty folder; to go on with this one, see `lipno cluster recover`",
            dir.display()
        ));
    }
    let none = |place: &str| {
        format!(
            "{place} has no saves of namespace {}. A cluster makes them with lake.saves=true or a cold topic; for another \
             namespace, add --set lake.namespace=NAME",
            config.lake.namespace
        )
    };
    let store = lake::open_store(config)?
        .ok_or_else(|| none(config.lake.url.as_deref().unwrap_or("the data folder's lake")))?;
    let (mut reader, secret) =
        (Reader::new(Arc::new(store), &config.lake.namespace), configured_secret(config)?);
    let (place, cluster_id, fresh) = (reader.store.uri(""), random_uuid().to_base64(), Secret::random());
    let _locks = is_confirmed.then(|| identity::hold(config)).transpose().map_err(|e| e.to_string())?;
    let take = async || {
        progress("reading the saves");
        let newest = reader.newest().await?.ok_or_else(|| LakeError::Refused(none(&place)))?;
        let mut plan = Plan::of(config, &reader, newest, secret.as_ref(), (&cluster_id, skip)).await?;
        if is_confirmed {
            notes::replace(&config.metadata_log_dir, MARKER, &[], 0o666)
                .map_err(|e| LakeError::Refused(at(&config.metadata_log_dir)(e)))?;
            let stamp = (random_uuid(), Clock::new().now().wall_ms);
            reader
                .take_over(plan.top, &mut plan.image, &plan.notes, secret.as_ref().unwrap_or(&fresh), stamp)
                .await?;
        }
        Ok(plan)
    };
    let mut plan = until_won(take).await?;
    if is_confirmed {
        crash_points::reached(crash_points::TAKEOVER);
        let written = write(config, &reader, &mut plan, secret.is_none().then_some(&fresh), progress).await;
        written.map_err(|why| format!("{why}. The lake is taken over already; run the restore again"))?;
    }
    Ok(plan.report)
}

/// Writes the folder, and moves the files that no table has.
async fn write(
    config: &BrokerConfig,
    reader: &Reader,
    plan: &mut Plan,
    secret: Option<&Secret>,
    progress: Progress<'_>,
) -> Result<(), String> {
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
    secret.map_or(Ok(()), |secret| notes::write_secret(dir, secret))?;
    if let Some(url) = &config.lake.url {
        notes::replace(dir, LAKE, url.as_bytes(), 0o666).map_err(at(dir))?;
    }
    logs::write(config, reader, plan, progress).await?;
    for dir in &config.log_dirs {
        std::fs::File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(at(dir))?;
    }
    crash_points::reached(crash_points::SEEDED);
    let folder = Survivor::empty(Arc::new(RealDisk), dir, identity.raft_node).map_err(|e| e.to_string())?;
    folder.go_on_alone(BrokerId(config.node_id), plan.image.clone()).await.map_err(|e| e.to_string())?;
    progress("looking for files beyond the tables' ends");
    plan.report.moved_files = move_beyond(reader, &plan.saved, plan.top + 1, plan.report.saved_ms).await?;
    std::fs::remove_file(dir.join(MARKER))
        .and_then(|()| std::fs::File::open(dir)?.sync_all())
        .map_err(at(dir))?;
    (plan.report.is_done, plan.report.new_cluster_id) = (true, Some(plan.image.cluster_id.clone()));
    Ok(())
}

/// Moves the data files that were written after the save, because new records will get their offsets. `takeover` is the number
/// of the caller's own save. Returns how many.
pub async fn move_beyond(
    reader: &Reader,
    image: &Image,
    takeover: u64,
    saved_ms: i64,
) -> Result<usize, LakeError> {
    let store = &*reader.store;
    let each = image.lake.values().filter(|table| !table.dropped).map(|table| beyond(store, table, saved_ms));
    let files: Vec<Vec<String>> =
        futures::stream::iter(each).buffer_unordered(TABLES_AT_ONCE).try_collect().await?;
    // After the listing, because the files of a cluster that took over later are beyond these ends, too.
    if format::numbers(store, &reader.namespace).await?.into_iter().max() != Some(takeover) {
        return Err(LakeError::Refused("another restore has taken the lake over meanwhile".into()));
    }
    for path in files.iter().flatten() {
        store.rename(path, &layout::lost_and_found(path)).await?;
    }
    Ok(files.iter().map(Vec::len).sum())
}

async fn beyond(store: &Store, table: &LakeTable, saved_ms: i64) -> Result<Vec<String>, LakeError> {
    let mut found = Vec::new();
    for file in store.list_all(&layout::data_prefix(&table.location)).await? {
        let is_old = file.modified_ms < saved_ms - OLD_MS
            && layout::FileName::parse(&file.path).is_some_and(|name| name.is_shared());
        if !is_old && lake::is_beyond(store, table, &file.path).await {
            found.push(file.path);
        }
    }
    Ok(found)
}
