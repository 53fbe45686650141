//! A note in a table's folder of how far its rows have expired.
//!
//! The files of expired rows stay until a sweep removes them. If the metadata is lost meanwhile, only this note keeps a repair
//! from bringing them back. It is written after the commit, so it never names rows that the table still has.

use std::collections::BTreeMap;
use tiering::iceberg::metadata::{offsets_text, parse_offsets};
use tiering::read::METADATA_BYTES_MAX;
use tiering::store::Store;
use tiering::{LakeError, layout};

/// Notes the first offset of each partition that has not expired.
pub(crate) async fn write(
    store: &Store,
    location: &str,
    starts: &BTreeMap<i32, i64>,
) -> Result<(), LakeError> {
    Ok(store.put_over(&layout::expired_note(location), offsets_text(starts).into()).await?)
}

/// The first offset of each partition that has not expired; empty if the note is missing or damaged.
pub(crate) async fn read(store: &Store, location: &str) -> Result<BTreeMap<i32, i64>, LakeError> {
    let note = store.get(&layout::expired_note(location), METADATA_BYTES_MAX).await?.unwrap_or_default();
    Ok(str::from_utf8(&note).ok().and_then(parse_offsets).unwrap_or_default())
}
