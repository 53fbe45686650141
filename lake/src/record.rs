//! Connects a table's record in the cluster's metadata to its Iceberg metadata in the store.

use metadata::{DeadLetters, LakeTable, Outcome, Refusal};
use raft::MetadataError;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::iceberg::metadata::TableMetadata;
use tiering::read::fetch;
use tiering::store::Store;

/// Dead letters as a table of their own.
pub fn as_table(d: &DeadLetters) -> LakeTable {
    LakeTable { location: d.location.clone(), metadata: d.metadata.clone(), ..LakeTable::default() }
}

/// Reads the Iceberg metadata file that the table's record names.
pub async fn metadata(store: &Store, t: &LakeTable) -> Result<TableMetadata, LakeError> {
    let at = store.uri(&t.metadata);
    let bytes = fetch(store, &at).await?;
    let table: TableMetadata = serde_json::from_slice(&bytes).map_err(|e| Damaged(format!("{at}: {e}")))?;
    if table.location != store.uri(&t.location) {
        return Err(Refused(format!(
            "{at} says that its table is at {}: the lake was moved. Put it back there, or set lake.url to that place",
            table.location
        )));
    }
    Ok(table)
}

/// The result of a proposal to the cluster's metadata. A proposal whose outcome is unknown gives `Retry`.
pub(crate) fn accepted(answer: Result<Outcome, MetadataError>) -> Result<(), LakeError> {
    match answer {
        Ok(Outcome::Refused(e @ (Refusal::LakeVersion { .. } | Refusal::LakeConflict { .. }))) => {
            Err(Conflict(e.to_string()))
        }
        Ok(Outcome::Refused(e)) => Err(Refused(e.to_string())),
        Ok(_) => Ok(()),
        Err(e) => Err(Retry(e.to_string())),
    }
}
