//! Cold topics: their tables are the only copy of their old records.
//!
//! - `reads` serves consumers from tables, with the memory of `buffers`. `verify` reads their files back on request.
//! - `task` does the owner's work: `adopt` proves older files, and `mend` looks for damaged ones.
//! - `release` takes records off the disks once `presence` has seen their files.
//! - `status` says how far a topic is.
//!
//! The job `saves` makes the saves without which no record is released.

mod adopt;
mod buffers;
mod mend;
pub(crate) mod presence;
pub(crate) mod reads;
pub mod release;
pub mod status;
pub(crate) mod task;
pub(crate) mod verify;

use crate::table::files::{data_files, index_of};
use crate::table::lake::Lake;
use crate::table::state::lost::Harm;
use metadata::{ColdTopic, Image, LakeTable};
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use tiering::LakeError;
use tiering::cold::{Entry, Files, Index};
use tiering::pool::Pool;
use tiering::store::Store;
use tokio::runtime::Runtime;

/// An index that nobody has used for this long is dropped.
const INDEX_KEPT_MS: i64 = 60_000;

/// The files of one version of a table.
pub(crate) struct Known {
    pub table: Arc<LakeTable>,
    pub cold: Option<Arc<ColdTopic>>,
    pub index: Index,
}

/// What goes wrong with a table on this broker.
#[derive(Default)]
struct Troubles {
    /// The last failure of a read, and its monotonic time.
    read: Option<(String, i64)>,
    /// Why the owner's work stands still.
    work: Option<String>,
    /// Why this broker keeps records that are due for release.
    release: Option<String>,
    /// By their paths, the files that could not be written again.
    damaged: BTreeMap<String, Harm>,
    /// Paths that a read has failed on.
    suspects: BTreeSet<String>,
}

/// What this broker has for reading and checking the tables of cold topics.
pub struct ColdTables {
    lake: Arc<Lake>,
    /// Proves older files, one table at a time.
    pub(crate) proofs: Pool,
    /// Scans files for damage, one table at a time.
    pub(crate) scans: Pool,
    /// With the monotonic time of their last use. The inner lock makes readers share one load of the manifests.
    indexes: Mutex<BTreeMap<TopicId, (i64, Arc<tokio::sync::Mutex<Option<Arc<Known>>>>)>>,
    pub(crate) files: Files,
    troubles: Mutex<BTreeMap<TopicId, Troubles>>,
    buffers: buffers::Buffers,
    /// The logs that are set aside on this broker, as of the last look.
    pub set_aside: Mutex<Vec<storage::set_aside::KeptLog>>,
    /// The threads `lake-read`, started by the first read.
    readers: OnceLock<std::io::Result<Runtime>>,
}

impl Drop for ColdTables {
    fn drop(&mut self) {
        // A runtime must not wait for its threads inside another one.
        self.readers.take().into_iter().flatten().for_each(Runtime::shutdown_background);
    }
}

impl ColdTables {
    pub(crate) fn new(lake: &Arc<Lake>) -> ColdTables {
        ColdTables {
            lake: lake.clone(),
            proofs: lake.pool.beside(),
            scans: lake.pool.beside(),
            indexes: Mutex::default(),
            files: Files::default(),
            troubles: Mutex::default(),
            buffers: buffers::Buffers::default(),
            set_aside: Mutex::default(),
            readers: OnceLock::new(),
        }
    }

    /// The index that was made last, if it is of the image's version or `is_enough`; else a new one.
    pub(crate) async fn index(
        &self,
        store: &Store,
        (image, topic): (&Image, TopicId),
        now_ms: i64,
        is_enough: impl Fn(&Known) -> bool,
    ) -> Result<Arc<Known>, LakeError> {
        let table =
            image.lake.get(&topic).ok_or_else(|| LakeError::Retry("the topic has no table".into()))?;
        let cell = {
            let mut all = self.indexes.lock();
            let (used_ms, cell) = all.entry(topic).or_default();
            *used_ms = now_ms;
            cell.clone()
        };
        let mut known = cell.lock().await;
        let fits = |k: &&Arc<Known>| {
            k.table.generation == table.generation && (k.table.version >= table.version || is_enough(k))
        };
        if let Some(known) = known.as_ref().filter(fits) {
            return Ok(known.clone());
        }
        let index =
            index_of(store, table, &data_files(store, table).await?, known.as_ref().map(|k| &k.index));
        Ok(known
            .insert(Arc::new(Known { table: table.clone(), cold: image.cold.get(&topic).cloned(), index }))
            .clone())
    }

    /// Forgets what was wrong with a table, because it was repaired.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.troubles.lock().remove(&topic);
    }

    fn forget_idle(&self, image: &Image, now_ms: i64) {
        self.indexes.lock().retain(|_, (used_ms, _)| now_ms - *used_ms < INDEX_KEPT_MS);
        self.troubles.lock().retain(|topic, _| image.topics.contains_key(topic));
    }

    fn trouble<T>(&self, topic: TopicId, change: impl FnOnce(&mut Troubles) -> T) -> T {
        change(self.troubles.lock().entry(topic).or_default())
    }
}

fn is_expired(entry: &Entry, retention_ms: i64, now_ms: i64) -> bool {
    retention_ms >= 0 && now_ms.saturating_sub(entry.age_ms) > retention_ms
}
