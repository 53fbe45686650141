//! A second look at some rows of a batch, for keys that the first one did not remember.
//!
//! Invariant: the same rows give the same keys; a decoder is left without rows. Called by `shape`.

use super::decode::json::{Decoded, Decoder};
use super::observed::Sort;
use super::tree::{CHILDREN_MAX, ROOT};
use crate::write::rows::Rows;
use arrow_array::Array;
use arrow_schema::ArrowError;
use std::collections::{BTreeMap, BTreeSet};

/// Places in a batch that are looked at, and neighbours at each: kinds of records may take turns.
const PLACES: usize = 16;
const NEIGHBOURS: usize = 16;
/// Rows of these that have a key, for it to be worth decoding the batch again.
const FREQUENT: u64 = 3;

/// Paths without a column in rows from all over the batch, and how many of these have them.
fn paths(decoder: &mut Decoder, rows: &Rows) -> Result<BTreeMap<Vec<String>, u64>, ArrowError> {
    let (values, mut out) = (rows.values(), BTreeMap::new());
    for from in (0..values.len()).step_by(values.len().div_ceil(PLACES).max(NEIGHBOURS)) {
        let some = values.slice(from, NEIGHBOURS.min(values.len() - from));
        decoder.decode(&some, |row| rows.is_record(from + row));
        for s in decoder.finish()?.unfit.seen {
            *out.entry(s.path).or_insert(0) += s.counts.sum(&Sort::ALL);
        }
    }
    Ok(out)
}

/// Decodes a batch. `infers`: if it has more keys than a decoder remembers, the frequent ones count and not the first.
pub fn decode(decoder: &mut Decoder, rows: &Rows, infers: bool) -> Result<Decoded, ArrowError> {
    decoder.decode(rows.values(), |row| rows.is_record(row));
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
    decoder.decode(rows.values(), |row| rows.is_record(row));
    decoder.finish()
}
