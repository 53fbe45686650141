//! A sum over all columns of some rows, which does not depend on their order.
//!
//! A job that rewrites files compares the sums of the old and the new ones, to prove that no row was lost or changed.

use super::keys::ScalarColumn;
use crate::LakeError;
use crate::iceberg::transform::Datum;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_schema::DataType;
use twox_hash::XxHash64;

/// The count of the rows, and the sum of their hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContentSum {
    rows: u64,
    hash_sum: u128,
}

/// Mixes a number into a hash. With one seed, no two numbers give the same result.
#[inline]
fn mix(seed: u64, number: u64) -> u64 {
    let mixed = (seed ^ number).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// The hash of each row over all of these columns.
fn hash_rows(columns: &[ArrayRef], rows: usize) -> Result<Vec<u64>, LakeError> {
    let mut hashes = vec![0; rows];
    for column in columns {
        mix_column(&mut hashes, column)?;
    }
    Ok(hashes)
}

/// The hash of each list that `offsets` cuts the items into. The items of a map have two columns.
fn hash_lists(offsets: &[i32], item_columns: &[ArrayRef]) -> Result<Vec<u64>, LakeError> {
    let item_count = item_columns.first().map_or(0, |first| first.len());
    let item_hashes = hash_rows(item_columns, item_count)?;

    let mut hashes = Vec::with_capacity(offsets.len());
    for (start, end) in offsets.iter().zip(offsets.iter().skip(1)) {
        let items = item_hashes.get(*start as usize..*end as usize).unwrap_or_default();
        // The seed is 1, because 0 stands for a null list.
        hashes.push(items.iter().copied().fold(1, mix));
    }
    Ok(hashes)
}

/// Mixes each value of a column into the hash of its row.
fn mix_column(hashes: &mut [u64], column: &ArrayRef) -> Result<(), LakeError> {
    let content_hashes = match column.data_type() {
        DataType::Struct(_) => hash_rows(column.as_struct().columns(), column.len())?,
        DataType::List(_) => {
            let lists = column.as_list::<i32>();
            hash_lists(lists.value_offsets(), std::slice::from_ref(lists.values()))?
        }
        DataType::Map(..) => {
            let maps = column.as_map();
            hash_lists(maps.value_offsets(), maps.entries().columns())?
        }
        _ => return mix_scalars(hashes, column),
    };

    let nulls = column.nulls();
    for (row, (hash, content_hash)) in hashes.iter_mut().zip(content_hashes).enumerate() {
        let is_null = nulls.is_some_and(|nulls| nulls.is_null(row));
        *hash = mix(*hash, if is_null { 0 } else { content_hash });
    }
    Ok(())
}

/// Mixes each value of a column that is no container into the hash of its row.
fn mix_scalars(hashes: &mut [u64], column: &ArrayRef) -> Result<(), LakeError> {
    let cells = ScalarColumn::of(column)?;
    for (row, hash) in hashes.iter_mut().enumerate() {
        *hash = match cells.get(row) {
            Datum::Null => mix(*hash, 0),
            Datum::Number(number) => mix(mix(*hash, number as u64), (number >> 64) as u64),
            Datum::Bytes(bytes) => XxHash64::oneshot(*hash, &bytes),
        };
    }
    Ok(())
}

impl ContentSum {
    /// Adds rows. All batches must have the same columns in the same order.
    pub fn add(&mut self, batch: &RecordBatch) -> Result<(), LakeError> {
        for hash in hash_rows(batch.columns(), batch.num_rows())? {
            self.rows += 1;
            self.hash_sum += u128::from(hash);
        }
        Ok(())
    }
}
