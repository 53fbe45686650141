//! Cold topics: their tables are the only copy of their old records.
//!
//! - `reads` serves consumers from tables, with the memory of `buffers`. `checks` proves files before they are committed.
//! - `task` does the owner's work: `adopt` proves older files, and `mend` looks for damaged ones.
//! - `release` takes records off the disks once `presence` has seen their files.
//! - `status` says how far a topic is.
//!
//! `crate::saves` makes the saves without which no record is released.

mod adopt;
mod buffers;
pub(crate) mod checks;
mod mend;
pub mod presence;
pub mod reads;
pub mod release;
pub mod status;
pub(crate) mod task;

use crate::arrange::bound;
use crate::columns;
use metadata::{ColdTopic, Image, LakeTable};
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use tiering::LakeError;
use tiering::cold::{Files, Index};
use tiering::iceberg::manifest::DataFile;
use tiering::schema::{OFFSET, PARTITION};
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

/// Files that are missing or damaged.
pub(crate) struct Harm {
    pub why: String,
    /// They have only records that no consumer may read any more, so keeping a log cannot help.
    pub is_given_up: bool,
}

/// Whether all rows of a file lie before the first offsets of a cold topic.
pub(crate) fn is_given_up(image: &Image, topic: TopicId, file: &DataFile) -> bool {
    let bounds = [(&file.lower, PARTITION), (&file.upper, PARTITION), (&file.upper, OFFSET)];
    let [Some(from), Some(to), Some(last)] = bounds.map(|(all, name)| bound(all, name)) else { return false };
    // `lake history` moves the first offsets back.
    let cold = image.cold.get(&topic).filter(|cold| !cold.wants_history);
    let is_deleted = |index: i32| {
        // A quiet partition may end before the file's highest offset.
        let end = image.lake.get(&topic)?.offsets.get(&index).copied().unwrap_or(0);
        cold?.partition(index).map(|p| p.is_open && (last < p.first || end <= p.first))
    };
    // Bounds of a damaged manifest may be reversed.
    from <= to && (from..=to).all(|index| i32::try_from(index).ok().and_then(is_deleted) == Some(true))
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

#[derive(Default)]
pub struct Cold {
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

impl Drop for Cold {
    fn drop(&mut self) {
        // A runtime must not wait for its threads inside another one.
        self.readers.take().into_iter().flatten().for_each(Runtime::shutdown_background);
    }
}

/// The ordered files of the version that the record names, with those of its `<table>_log`.
pub async fn data_files(store: &Store, table: &LakeTable) -> Result<Vec<DataFile>, LakeError> {
    let files = crate::arrange::files(store, table).await?;
    Ok([files.ordered, files.log].concat())
}

pub fn index_of(store: &Store, table: &LakeTable, files: &[DataFile], before: Option<&Index>) -> Index {
    Index::of(store, files, columns::of_table(table).rest().map(|(_, rest)| rest.id), before)
}

impl Cold {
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

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::Uuid;
    use tiering::iceberg::schema::id_by_name;

    #[test]
    fn a_file_with_reversed_bounds_is_not_given_up() {
        let mut file = DataFile::default();
        file.lower.insert(id_by_name(PARTITION), 1i32.to_le_bytes().into());
        file.upper.insert(id_by_name(PARTITION), 0i32.to_le_bytes().into());
        file.upper.insert(id_by_name(OFFSET), 9i64.to_le_bytes().into());
        assert!(!is_given_up(&Image::default(), TopicId(Uuid([1; 16])), &file));
    }
}
