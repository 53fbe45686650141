//! Samples a batch that has more keys than the decoder tracks, to find the frequent ones.
//!
//! A *key* is a field's name in a value, and a *path* is the keys that lead to a field. The decoder counts the values
//! that no column took: by path in `unfit.seen`, or in `unfit.untracked` if it has no room for the path. `is_record` is
//! false for a row that stands for a broken Kafka batch.
//!
//! Invariants:
//! - The same rows give the same keys.
//! - The decoder is left empty.
//!
//! Called by `shape`.

use super::decode::json::{DecodedBatch, RecordDecoder};
use super::tree::CHILDREN_MAX;
use crate::write::rows::RecordRows;
use arrow_array::Array;
use arrow_schema::ArrowError;
use std::collections::{BTreeMap, BTreeSet};

/// Positions sampled in a batch. `NEIGHBOURS` rows are read at each, because kinds of records may alternate.
const PLACES: usize = 16;
const NEIGHBOURS: usize = 16;
/// Sampled rows that must have a key to make decoding the batch again worthwhile.
const FREQUENT: u64 = 3;

/// The paths without a column that are frequent in rows from all over the batch, the most frequent first.
fn frequent_paths(decoder: &mut RecordDecoder, rows: &RecordRows) -> Result<Vec<Vec<String>>, ArrowError> {
    let values = rows.values();
    let stride = values.len().div_ceil(PLACES).max(NEIGHBOURS);

    let mut counts = BTreeMap::new();
    for start in (0..values.len()).step_by(stride) {
        let sample = values.slice(start, NEIGHBOURS.min(values.len() - start));
        decoder.decode(&sample, |row| rows.is_record(start + row));
        for seen in decoder.finish()?.unfit.seen {
            *counts.entry(seen.path).or_insert(0) += seen.counts.total();
        }
    }

    let mut frequent: Vec<_> = counts.into_iter().filter(|(_, count)| *count >= FREQUENT).collect();
    frequent.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    Ok(frequent.into_iter().take(CHILDREN_MAX).map(|(path, _)| path).collect())
}

/// Decodes a batch once. If it has more keys than the decoder tracks, the first ones are counted.
pub fn decode(decoder: &mut RecordDecoder, rows: &RecordRows) -> Result<DecodedBatch, ArrowError> {
    decoder.decode_records(&rows.records(), |row| rows.is_record(row));
    decoder.finish()
}

/// Decodes a batch. If it has more keys than the decoder tracks, the frequent ones are counted instead of the first.
pub fn decode_for_inference(
    decoder: &mut RecordDecoder,
    rows: &RecordRows,
) -> Result<DecodedBatch, ArrowError> {
    let decoded = decode(decoder, rows)?;
    if decoded.unfit.untracked == 0 {
        return Ok(decoded);
    }

    let frequent = frequent_paths(decoder, rows)?;
    let tracked: BTreeSet<_> = decoded.unfit.seen.iter().map(|seen| &seen.path).collect();
    if frequent.iter().all(|path| tracked.contains(path)) {
        return Ok(decoded);
    }

    // Give these paths their room in the decoder before other keys can take it.
    for path in &frequent {
        decoder.tree.track_path(path);
    }
    decode(decoder, rows)
}
