//! Stores Iceberg metadata that has one snapshot and needs no older object.

use crate::table::commit::objects::store_all;
use crate::table::commit::shown;
use crate::table::job::TableJob;
use crate::table::names::{snapshot_id, uuid_text};
use metadata::LakeTable;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError;
use tiering::columns::Columns;
use tiering::iceberg::commit::{CommitBase, CommitInput};
use tiering::iceberg::manifest::DataFile;
use tiering::iceberg::metadata::TableMetadata;

/// The contents of a table version that begins a new history.
pub(super) struct FreshVersion<'a> {
    pub topic_name: &'a str,
    /// The record of the topic's table, for its offsets and its version.
    pub table: &'a LakeTable,
    pub location: &'a str,
    /// What is left of the metadata. Its UUID, schemas and partition specs stay, because engines and catalogs remember them.
    pub former: Option<&'a TableMetadata>,
    pub files: Vec<DataFile>,
    pub columns: Columns,
    /// By partition, the offset below which rows have expired.
    pub starts: BTreeMap<i32, i64>,
}

impl FreshVersion<'_> {
    /// Stores the version's manifests, manifest list and metadata file, and returns the path of the last. It does not
    /// commit the version in Raft.
    pub async fn store(self, job: &TableJob<'_>) -> Result<String, LakeError> {
        let now_ms = job.broker.clock.now().wall_ms;
        let location_uri = job.store.uri(self.location);
        let former = match self.former {
            Some(former) => former.clone(),
            None => {
                let uuid = uuid_text(job.broker);
                TableMetadata::new(&uuid, &location_uri, now_ms, self.topic_name, &job.topic.to_string())
            }
        };

        let table = TableMetadata {
            // No lost version had a higher one, since each commit takes one number.
            last_sequence_number: former.last_sequence_number.max(self.table.version as i64),
            current_snapshot_id: None,
            refs: BTreeMap::new(),
            snapshots: Vec::new(),
            snapshot_log: Vec::new(),
            metadata_log: Vec::new(),
            ..former
        };
        let addition = CommitInput {
            location: self.location.to_string(),
            location_uri,
            version: self.table.version + 1,
            uuid: uuid_text(job.broker),
            snapshot_id: snapshot_id(job.broker),
            now_ms,
            files: self.files,
            starts: self.starts,
            offsets: self.table.offsets.clone(),
            // A column that some files lack is in the schema only if it was before, or if the former schema is lost.
            columns: shown(&self.columns, &table, self.former.is_none()),
            ..CommitInput::default()
        };

        let base = Arc::new(CommitBase { table, metadata_uri: None, manifests: Vec::new() });
        // The objects' names are added to `attempts`, so that the sweep for orphan files spares them.
        let (metadata, _) = store_all(&job.store, &job.attempts, base, addition).await?;
        Ok(metadata.path)
    }
}
