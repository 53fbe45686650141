//! A sum over all columns of some rows, which does not depend on their order.

use super::keys::Cells;
use crate::LakeError;
use crate::iceberg::transform::Value;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_schema::DataType;
use twox_hash::XxHash64;

/// The count of the rows, and the sum of their hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum(u64, u128);

/// Never gives the same for two values of `n` with one seed.
#[inline]
fn mix(seed: u64, n: u64) -> u64 {
    let mixed = (seed ^ n).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

fn of_rows(columns: &[ArrayRef], rows: usize) -> Result<Vec<u64>, LakeError> {
    let mut hashes = vec![0; rows];
    columns.iter().try_for_each(|column| add(&mut hashes, column))?;
    Ok(hashes)
}

/// The hashes of the lists that `ends` cuts these items into.
fn of_lists(ends: &[i32], items: &[ArrayRef]) -> Result<Vec<u64>, LakeError> {
    let items = of_rows(items, items.first().map_or(0, |first| first.len()))?;
    let lists = ends.iter().zip(ends.iter().skip(1));
    let lists = lists.map(|(start, end)| items.get(*start as usize..*end as usize).unwrap_or_default());
    Ok(lists.map(|list| list.iter().fold(1, |hash, item| mix(hash, *item))).collect())
}

fn add(hashes: &mut [u64], column: &ArrayRef) -> Result<(), LakeError> {
    let inner = match column.data_type() {
        DataType::Struct(_) => of_rows(column.as_struct().columns(), column.len())?,
        DataType::List(_) => {
            let lists = column.as_list::<i32>();
            of_lists(lists.value_offsets(), std::slice::from_ref(lists.values()))?
        }
        DataType::Map(..) => of_lists(column.as_map().value_offsets(), column.as_map().entries().columns())?,
        _ => {
            let cells = Cells::of(column)?;
            for (row, hash) in hashes.iter_mut().enumerate() {
                *hash = match cells.get(row) {
                    Value::Null => mix(*hash, 0),
                    Value::Number(n) => mix(mix(*hash, n as u64), (n >> 64) as u64),
                    Value::Bytes(bytes) => XxHash64::oneshot(*hash, &bytes),
                };
            }
            return Ok(());
        }
    };
    let nulls = column.nulls();
    for (row, (hash, inner)) in hashes.iter_mut().zip(inner).enumerate() {
        *hash = mix(*hash, if nulls.is_some_and(|nulls| nulls.is_null(row)) { 0 } else { inner });
    }
    Ok(())
}

impl Sum {
    /// All batches must have the same columns in the same order.
    pub fn add(&mut self, batch: &RecordBatch) -> Result<(), LakeError> {
        for hash in of_rows(batch.columns(), batch.num_rows())? {
            *self = Sum(self.0 + 1, self.1 + u128::from(hash));
        }
        Ok(())
    }
}
