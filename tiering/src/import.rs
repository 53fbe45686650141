//! Finds the data files of a table whose rows were committed without Iceberg metadata.
//!
//! Invariants:
//! - A file is taken only if its name shows that all of its offsets are committed.
//! - Each file is described from its own footer.
//!
//! Called once per such table, before its first commit.

use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{self, OrderedFileName};
use crate::store::{Store, StoreError};
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaDataReader;
use std::collections::BTreeMap;

/// No data file of ours is larger.
const FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, #[source] ParquetError),
}

/// The files below `location` whose offsets are all below their partition's next one.
pub async fn committed_files(
    store: &Store,
    location: &str,
    next_offsets: &BTreeMap<i32, i64>,
) -> Result<Vec<DataFile>, ImportError> {
    let mut files = Vec::new();
    for day_folder in store.list(&layout::data_prefix(location)).await?.folders {
        for partition_folder in store.list(&day_folder).await?.folders {
            for path in store.list(&partition_folder).await?.objects {
                let Some(name) = OrderedFileName::parse(&path) else { continue };
                if next_offsets.get(&name.partition).is_some_and(|next| name.end <= *next) {
                    files.push(describe(store, path, name).await?);
                }
            }
        }
    }
    Ok(files)
}

/// Reads a data file, and describes it for a manifest with the statistics in its footer.
async fn describe(store: &Store, path: String, name: OrderedFileName) -> Result<DataFile, ImportError> {
    let bytes = store.get(&path, FILE_BYTES_MAX).await?;
    let bytes = bytes.ok_or_else(|| ImportError::Gone(path.clone()))?;
    let footer = ParquetMetaDataReader::new()
        .parse_and_finish(&bytes)
        .map_err(|e| ImportError::Parquet(path.clone(), e))?;
    Ok(stats::data_file(store.uri(&path), name.day.0, bytes.len() as i64, &footer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::Columns;
    use crate::layout::Day;
    use crate::write::parquet::DataFileBuilder;
    use protocol::ids::{TopicId, Uuid};
    use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
    use std::sync::Arc;

    async fn put(store: &Arc<Store>, partition: i32, end: i64) -> String {
        let mut file =
            DataFileBuilder::new(TopicId(Uuid([1; 16])), partition, 0, &Columns::default()).unwrap();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(NewRecord { value: Some(b"v"), ..NewRecord::default() });
        let batch = builder.finish().unwrap();
        file.push(&BatchHeader::read(&batch).unwrap(), &batch, 5_000).unwrap();
        let parts = file.finish(end).unwrap().parts;
        let name = OrderedFileName { day: Day(3), partition, base: 0, end, leader_epoch: 0, random: 7 };
        store.put(&name.path("ns/t"), parts).await.unwrap();
        name.path("ns/t")
    }

    #[tokio::test]
    async fn committed_files_are_found_and_described() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let committed = put(&store, 0, 10).await;
        let _later = put(&store, 0, 11).await;
        let _other = put(&store, 1, 1).await;

        let files = committed_files(&store, "ns/t", &[(0, 10)].into()).await.unwrap();
        assert_eq!(files.len(), 1);
        let file = &files[0];
        assert_eq!((file.path.as_str(), file.day, file.rows), (store.uri(&committed).as_str(), 3, 1));

        let broken =
            "ns/t/data/dt=1970-01-04/kp=00000/00000000000000000002-00000000000000000003-0-00000007.parquet";
        store.put(broken, vec![bytes::Bytes::from_static(b"no footer")]).await.unwrap();
        let e = committed_files(&store, "ns/t", &[(0, 10)].into()).await.unwrap_err();
        assert!(e.to_string().contains(broken), "{e}");
    }
}
