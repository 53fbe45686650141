//! Samples a batch that has more keys than the decoder tracks, to find the frequent ones.
//!
//! Invariants:
//! - The same rows give the same keys.
//! - The decoder is left empty.
//!
//! Called by `shape`.

use super::decode::json::{Decoded, Decoder};
use super::tree::{CHILDREN_MAX, ROOT};
use crate::write::rows::Rows;
use arrow_array::Array;
use arrow_schema::ArrowError;
use std::collections::{BTreeMap, BTreeSet};

/// Positions sampled in a batch. `NEIGHBOURS` rows are read at each, because kinds of records may alternate.
const PLACES: usize = 16;
const NEIGHBOURS: usize = 16;
/// Sampled rows that must have a key to make decoding the batch again worthwhile.
const FREQUENT: u64 = 3;

/// Paths without a column in rows from all over the batch, and how many of these have them.
fn paths(decoder: &mut Decoder, rows: &Rows) -> Result<BTreeMap<Vec<String>, u64>, ArrowError> {
    let (values, mut out) = (rows.values(), BTreeMap::new());
    for from in (0..values.len()).step_by(values.len().div_ceil(PLACES).max(NEIGHBOURS)) {
        let some = values.slice(from, NEIGHBOURS.min(values.len() - from));
        decoder.decode(&some, |row| rows.is_record(from + row));
        for s in decoder.finish()?.unfit.seen {
            *out.entry(s.path).or_insert(0) += s.counts.total();
        }
    }
    Ok(out)
}

/// Decodes a batch. With `infers`, if it has more keys than the decoder tracks, the frequent ones are kept instead of the first.
pub fn decode(decoder: &mut Decoder, rows: &Rows, infers: bool) -> Result<Decoded, ArrowError> {
    decoder.decode_records(&rows.records(), |row| rows.is_record(row));
    let decoded = decoder.finish()?;
    if !infers || decoded.unfit.untracked == 0 {
        return Ok(decoded);
    }
    let mut frequent: Vec<_> = paths(decoder, rows)?.into_iter().filter(|(_, n)| *n >= FREQUENT).collect();
    frequent.sort_by_key(|(_, n)| std::cmp::Reverse(*n));
    frequent.truncate(CHILDREN_MAX);
    let seen: BTreeSet<_> = decoded.unfit.seen.iter().map(|s| &s.path).collect();
    if frequent.iter().all(|(path, _)| seen.contains(path)) {
        return Ok(decoded);
    }
    for (path, _) in &frequent {
        path.iter().fold(ROOT, |at, key| decoder.tree.child(at, key));
    }
    decoder.decode_records(&rows.records(), |row| rows.is_record(row));
    decoder.finish()
}
