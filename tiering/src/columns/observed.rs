//! Counts of the values in a batch that no column took, by path and sort.
//!
//! A *path* is the keys that lead to a value; into a container column it leads by a reserved key, the *step*. A *sort* is a class
//! of values, finer than a type.
//!
//! Invariants:
//! - Paths are in the order in which they were first seen.
//! - At most `tree::NODES_MAX` paths are kept; values of further ones are only counted.
//! - Only rows that decode are counted.
//!
//! Built by the decoders, read by `infer`.

use super::framing::RecordSide;
use crate::row_error::RowReason;
use arrow_array::ArrayRef;
use schemas::Schema;
use schemas::frame::Tag;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The schema that a row's value names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowSchemaId {
    pub row: usize,
    pub id: Tag,
}

/// A row whose value was decoded with a schema.
pub struct SchemaDecodedRow {
    pub row: usize,
    /// The typed columns have all of the value.
    pub is_whole_in_columns: bool,
}

/// The result of decoding a batch.
pub struct DecodedBatch {
    pub rows: usize,
    /// Rows that decoded: the denominator for how frequent a key is.
    pub objects: u64,
    /// The typed arrays, in the order of `Columns::roots`.
    pub columns: Vec<ArrayRef>,
    /// Of each row, the JSON object of the keys whose value no column took, or not all of it; only if asked for.
    pub rest: Option<ArrayRef>,
    /// Rows that could not be decoded, and why, in order.
    pub problems: Vec<RowReason>,
    /// The rows among `problems` whose value names a schema that is not known.
    pub rows_without_schema: BTreeSet<usize>,
    /// Rows that decoded but have a column that lacks the written value, with the reason, in order.
    pub notes: Vec<RowReason>,
    /// Ids of schemas that a registry's serializer put before values, by row.
    pub schema_ids: Vec<RowSchemaId>,
    /// If `rest` is asked for: the rows that a schema has decoded, each with whether its columns have all of it.
    pub by_schema: Vec<SchemaDecodedRow>,
    /// The values that no column took.
    pub unfit: ObservedValues,
}

/// Sorts of values that make a difference for a column. Their numbers are stored in Raft (`ValueSorts`), so new ones come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSort {
    Bool,
    /// An integer that a double holds exactly.
    Int,
    /// Another integer of 64 bits.
    BigInt,
    /// Any other number that a double holds. In CSV, its point can only be a decimal mark.
    Number,
    Text,
    /// A string YYYY-MM-DD.
    Date,
    /// A string that is a date and time of RFC 3339.
    Time,
    /// An array or an object, as text.
    Json,
    /// An object whose keys may get columns of their own. At the step into a struct: an object that has a key without a field.
    Object,
    /// Digits that no column of numbers may hold, because they have a leading zero.
    Code,
    /// A bare word such as `NaN`: no reason for a column.
    Word,
    /// An array that may become a list.
    Array,
    /// An object that may become a struct or a map. At the step into a struct: an object that has only keys without a field.
    Struct,
    /// A text that stands for "no value".
    NoValue,
    /// An integer beyond 64 bits, of up to 38 digits.
    Wide,
    /// These four are numbers only in a column that has others: `"30.25"` in JSON, `1 200` in CSV.
    WeakInt,
    WeakBigInt,
    WeakWide,
    WeakNumber,
    /// CSV: `12E3`, which may be a code.
    Power,
    /// CSV with commas: `"2,4"`, which may be a list.
    Pair,
    /// CSV: its comma can only be a decimal mark.
    CommaNumber,
    /// CSV: `1.200` and `1,200`.
    PointOrGroup,
    CommaOrGroup,
    /// CSV: `1.234.567` and `1,234,567`.
    PointGroups,
    CommaGroups,
    /// These three are numbers that are a likely time in this unit, and an unlikely one in milliseconds.
    Seconds,
    Micros,
    Nanos,
    /// A number that is unlikely as days since 1970.
    NoDays,
    /// Any other number in a column of times.
    Count,
    /// A word such as `n/a`.
    NoValueWord,
    /// CSV: `1,234.50` and `1.234,50`, which show what both marks are for.
    GroupedNumber,
    GroupedCommaNumber,
}

impl ValueSort {
    /// Numbers with a fraction, whatever their column decides.
    pub const FRACTIONS: [ValueSort; 4] =
        [ValueSort::Number, ValueSort::CommaNumber, ValueSort::GroupedNumber, ValueSort::GroupedCommaNumber];
    /// CSV fields that show which mark is between the thousands.
    pub const GROUPED: [ValueSort; 4] = [
        ValueSort::PointGroups,
        ValueSort::CommaGroups,
        ValueSort::GroupedNumber,
        ValueSort::GroupedCommaNumber,
    ];
    const COUNT: usize = ValueSort::GroupedCommaNumber as usize + 1;

    /// The sort of such a number if it may also be text.
    pub fn weak(self) -> ValueSort {
        match self {
            ValueSort::Int => ValueSort::WeakInt,
            ValueSort::BigInt => ValueSort::WeakBigInt,
            ValueSort::Wide => ValueSort::WeakWide,
            ValueSort::Number => ValueSort::WeakNumber,
            other => other,
        }
    }
}

/// The sorts of values that a column has had, so that its type does not depend on how they fell into batches.
#[derive(Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ValueSorts(pub u64);

/// The name must stay `Sorts`: a rebuild stores this text, and starts over if it differs.
impl std::fmt::Debug for ValueSorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Sorts").field(&self.0).finish()
    }
}

impl ValueSorts {
    /// No sorts yet, but all will be noted. A column without this bit may have had any.
    pub const FRESH: ValueSorts = ValueSorts(1 << 63);

    /// Whether the column has noted its sorts from its first value on.
    pub fn is_complete(self) -> bool {
        self.0 & ValueSorts::FRESH.0 != 0
    }

    pub fn has(self, sort: ValueSort) -> bool {
        self.0 & (1 << sort as u32) != 0
    }

    pub fn has_any(self, sorts: &[ValueSort]) -> bool {
        sorts.iter().any(|sort| self.has(*sort))
    }

    /// These sorts and those that occur in `counts`.
    pub fn with(self, counts: &SortCounts) -> ValueSorts {
        let mut bits = self.0;
        for (bit, count) in counts.0.iter().enumerate() {
            if *count > 0 {
                bits |= 1 << bit;
            }
        }
        ValueSorts(bits)
    }

    /// Counts with one value of each of these sorts.
    pub fn counts(self) -> SortCounts {
        SortCounts(std::array::from_fn(|bit| (self.0 >> bit & 1) as u32))
    }
}

/// How many values there were of each sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SortCounts([u32; ValueSort::COUNT]);

impl Default for SortCounts {
    fn default() -> SortCounts {
        SortCounts([0; ValueSort::COUNT])
    }
}

impl SortCounts {
    pub fn get(&self, sort: ValueSort) -> u64 {
        self.0.get(sort as usize).map_or(0, |count| u64::from(*count))
    }

    pub fn add(&mut self, sort: ValueSort, more: u32) {
        if let Some(count) = self.0.get_mut(sort as usize) {
            *count = count.saturating_add(more);
        }
    }

    pub fn halve(&mut self) {
        for count in &mut self.0 {
            *count /= 2;
        }
    }

    /// The sum of both counts, sort by sort.
    pub fn plus(mut self, other: &SortCounts) -> SortCounts {
        for (count, more) in self.0.iter_mut().zip(other.0) {
            *count = count.saturating_add(more);
        }
        self
    }

    pub fn sum(&self, sorts: &[ValueSort]) -> u64 {
        sorts.iter().map(|sort| self.get(*sort)).sum()
    }

    pub fn total(&self) -> u64 {
        self.0.iter().copied().map(u64::from).sum()
    }

    /// These counts with the given sorts set to zero.
    pub fn without(mut self, sorts: &[ValueSort]) -> SortCounts {
        for sort in sorts {
            if let Some(count) = self.0.get_mut(*sort as usize) {
                *count = 0;
            }
        }
        self
    }

    /// Values that may need a column which is not a container.
    pub fn values(&self) -> u64 {
        self.without(&[ValueSort::Object, ValueSort::Word, ValueSort::Array, ValueSort::Struct]).total()
    }

    /// How many values have a say in a column's type: the `values` that do not stand for "no value".
    pub fn deciding(&self) -> u64 {
        self.without(&[ValueSort::NoValue, ValueSort::NoValueWord]).values()
    }

    /// Whether a column of whole numbers may need doubles for them.
    pub fn may_be_fractions(&self) -> bool {
        let unsure =
            [ValueSort::WeakNumber, ValueSort::Pair, ValueSort::PointOrGroup, ValueSort::CommaOrGroup];
        self.sum(&ValueSort::FRACTIONS) + self.sum(&unsure) > 0
    }

    pub fn is_zero(&self) -> bool {
        self.0.iter().all(|count| *count == 0)
    }
}

/// Values at a path that no column took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathCounts {
    pub path: Vec<String>,
    pub counts: SortCounts,
}

/// A schema by which keys or values were decoded, and their type in it.
#[derive(Clone)]
pub struct UsedSchema {
    pub side: RecordSide,
    pub schema: Arc<Schema>,
    pub root: u32,
}

impl PartialEq for UsedSchema {
    fn eq(&self, other: &UsedSchema) -> bool {
        Arc::ptr_eq(&self.schema, &other.schema) && (self.side, self.root) == (other.side, other.root)
    }
}

impl Eq for UsedSchema {}

impl std::fmt::Debug for UsedSchema {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {:?}", self.side.name(), self.schema.types().get(self.root))
    }
}

/// What a decoder saw that may call for other columns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedValues {
    pub seen: Vec<PathCounts>,
    /// Values whose path was not remembered: too many paths, or too long a key.
    pub untracked: u64,
    /// By id of a column that a new sort may change (`Column::is_watched`): its values of sorts that it had not had.
    pub taken: BTreeMap<i32, SortCounts>,
    /// The schemas by which rows were decoded, in the order of their first use.
    pub used: Vec<UsedSchema>,
}

impl ObservedValues {
    /// Whether there is nothing to infer columns from. The schemas in `used` do not count.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty() && self.untracked == 0 && self.taken.is_empty()
    }

    /// Adds what was observed in further rows.
    pub fn add(&mut self, other: ObservedValues) {
        self.untracked += other.untracked;

        let new_schemas = Vec::from_iter(other.used.into_iter().filter(|used| !self.used.contains(used)));
        self.used.extend(new_schemas);

        for (id, counts) in other.taken {
            let all = self.taken.entry(id).or_default();
            *all = all.plus(&counts);
        }

        for seen in other.seen {
            match self.seen.iter_mut().find(|earlier| earlier.path == seen.path) {
                Some(earlier) => earlier.counts = earlier.counts.plus(&seen.counts),
                None => self.seen.push(seen),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_for_ever() {
        let bits = [
            ValueSort::Bool,
            ValueSort::Word,
            ValueSort::NoValue,
            ValueSort::Pair,
            ValueSort::Seconds,
            ValueSort::Count,
        ]
        .map(|s| s as u8);
        assert_eq!(bits, [0, 10, 13, 20, 26, 30]);
    }
}
