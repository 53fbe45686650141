//! Finds out which files a table lacks, and whether that matters.
//!
//! A topic is *cold* if consumers get its old records from its table. Its *first offsets* are the log starts that clients see. A
//! table's *dead letters* (bad records) and its `<table>_log` (copies of rows in the order of offsets) are tables of their own.

use crate::table::files::bound;
use crate::table::record;
use lipno_broker::broker::Broker;
use metadata::{Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use tiering::LakeError::{self, Retry};
use tiering::Reason;
use tiering::iceberg::manifest::DataFile;
use tiering::schema::{OFFSET, PARTITION};
use tiering::store::Store;

/// What is wrong with a table.
#[derive(Debug, PartialEq, Eq)]
pub struct TableLoss {
    /// The first problem that was found.
    pub why: String,
    /// Rows in files that are still there; `None` if the metadata cannot be read.
    pub intact_rows: Option<i64>,
    /// The data files that are missing or too short; empty if the metadata cannot be read.
    pub files: Vec<DataFile>,
}

/// What a table, its dead letters or its `<table>_log` lack. An error says that the store did not answer.
pub async fn find_loss(store: &Store, table: &LakeTable) -> Result<Option<TableLoss>, LakeError> {
    let side_tables = Vec::from_iter(table.dead_letters.iter().chain(table.log()).map(record::as_table));
    let mut first_problem = None;
    let mut intact_rows = 0;
    let mut lacking = Vec::new();

    for table in [table].into_iter().chain(&side_tables) {
        // It has no version yet, and so no files to lose.
        if table.metadata.is_empty() {
            continue;
        }

        // Unreadable metadata counts as a loss only if the store answers the listing.
        let files = record::files(store, table).await;
        let objects = store.list_all(&table.location).await?;
        let files = match files {
            Ok(files) => files,
            Err(e @ Retry(_)) => return Err(e),
            Err(e) => {
                return Ok(Some(TableLoss { why: e.to_string(), intact_rows: None, files: Vec::new() }));
            }
        };

        let sizes = objects.iter().map(|object| (store.uri(&object.path), object.bytes)).collect();
        for file in files {
            if let Some(problem) = problem_of(&file, &sizes) {
                first_problem.get_or_insert(problem);
                lacking.push(file);
            } else {
                intact_rows += file.rows;
            }
        }
    }

    Ok(first_problem.map(|why| TableLoss { why, intact_rows: Some(intact_rows), files: lacking }))
}

/// Says that a file is missing or too short, if it is. `sizes` has the bytes of the stored objects, by URI.
fn problem_of(file: &DataFile, sizes: &BTreeMap<String, u64>) -> Option<String> {
    match sizes.get(&file.path) {
        None => Some(format!("{} is missing", file.path)),
        Some(bytes) if *bytes < file.bytes.unsigned_abs() => {
            Some(format!("{} has only {bytes} of {} bytes", file.path, file.bytes))
        }
        Some(_) => None,
    }
}

/// Whether all rows of a file lie before the first offsets of a cold topic.
pub(crate) fn is_given_up(image: &Image, topic: TopicId, file: &DataFile) -> bool {
    let Some(first_partition) = bound(&file.lower, PARTITION) else { return false };
    let Some(last_partition) = bound(&file.upper, PARTITION) else { return false };
    let Some(last_offset) = bound(&file.upper, OFFSET) else { return false };

    // `lipno lake history` moves the first offsets back, so nothing is given up while it runs.
    let cold = image.cold.get(&topic).filter(|cold| !cold.wants_history);
    let is_deleted = |index: i32| {
        // A quiet partition may end before the file's highest offset.
        let end = image.lake.get(&topic)?.offsets.get(&index).copied().unwrap_or(0);
        // `first` counts only once the partition is open, that is, once consumers read it from the table.
        cold?
            .partition(index)
            .map(|partition| partition.is_open && (last_offset < partition.first || end <= partition.first))
    };

    // Bounds of a damaged manifest may be reversed.
    first_partition <= last_partition
        && (first_partition..=last_partition)
            .all(|index| i32::try_from(index).ok().and_then(is_deleted) == Some(true))
}

/// Describes a table's first problem. `None` also if the table is being dropped, or if it lacks only files whose
/// records were deleted from a cold topic anyway.
pub(super) async fn lack(
    broker: &Broker,
    store: &Store,
    topic: TopicId,
) -> Result<Option<String>, LakeError> {
    let image = broker.metadata.image();
    let Some(table) = image.lake.get(&topic).filter(|table| !table.dropped) else { return Ok(None) };

    let loss = find_loss(store, table).await?;
    let matters = |loss: &TableLoss| {
        loss.files.is_empty() || !loss.files.iter().all(|file| is_given_up(&image, topic, file))
    };
    Ok(loss.filter(matters).map(|loss| loss.why))
}

/// Adds the way out to a message about a table that lacks files, unless it has one.
pub(crate) fn with_advice(image: &Image, topic: TopicId, why: Reason) -> String {
    // A closed topic is deleted, and has a name that no user can give.
    let name = image.topics.get(&topic).filter(|topic| !topic.is_closed()).map(|topic| &topic.name);
    match name.or_else(|| Some(&image.lake.get(&topic)?.table)) {
        Some(name) => {
            why.with_advice(&format!("If it cannot be put back, run `lipno lake repair {name}`")).to_string()
        }
        None => why.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::Uuid;
    use tiering::iceberg::schema::id_by_name;

    #[tokio::test]
    async fn metadata_that_is_missing_is_a_loss_and_a_read_that_fails_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let table = LakeTable { location: "ns/t".into(), metadata: "v1.json".into(), ..LakeTable::default() };
        assert!(find_loss(&store, &table).await.unwrap().unwrap().why.ends_with("v1.json is missing"));
        // A link to itself fails every read, while the table's folder can still be listed.
        std::os::unix::fs::symlink("v1.json", dir.path().join("v1.json")).unwrap();
        assert!(matches!(find_loss(&store, &table).await, Err(Retry(_))));
    }

    #[test]
    fn a_file_with_reversed_bounds_is_not_given_up() {
        let mut file = DataFile::default();
        file.lower.insert(id_by_name(PARTITION), 1i32.to_le_bytes().into());
        file.upper.insert(id_by_name(PARTITION), 0i32.to_le_bytes().into());
        file.upper.insert(id_by_name(OFFSET), 9i64.to_le_bytes().into());
        assert!(!is_given_up(&Image::default(), TopicId(Uuid([1; 16])), &file));
    }
}
