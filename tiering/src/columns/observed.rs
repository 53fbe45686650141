//! Counts of the values in a batch that no column took, by path and sort.
//!
//! Invariants:
//! - Paths are in the order in which they were first seen.
//! - At most `tree::NODES_MAX` paths are kept; values of further ones are only counted.
//! - Only rows that decode are counted.
//!
//! Built by the decoders, read by `infer`.

use arrow_array::ArrayRef;

/// The result of decoding a batch.
pub struct Decoded {
    pub rows: usize,
    /// Rows that decoded: the denominator for how frequent a key is.
    pub objects: u64,
    /// In the order of the columns.
    pub columns: Vec<ArrayRef>,
    /// Of each row, the JSON object of the keys whose value no column took, or not all of it; only if asked for.
    pub rest: Option<ArrayRef>,
    /// Rows that could not be decoded, and why, in order.
    pub problems: Vec<(usize, String)>,
    /// Rows that decoded but have a column that lacks the written value, with the reason, in order.
    pub notes: Vec<(usize, String)>,
    /// Ids of schemas that a registry's serializer put before values, by row.
    pub schema_ids: Vec<(usize, u32)>,
    pub unfit: Observed,
}

/// Sorts of values that make a difference for a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sort {
    Bool,
    /// An integer that a double holds exactly.
    Int,
    /// Another integer of 64 bits.
    BigInt,
    /// Any other number that a double holds.
    Number,
    Text,
    /// A string YYYY-MM-DD.
    Date,
    /// A string that is a date and time of RFC 3339.
    Time,
    /// An array, an object that lies too deep.
    Json,
    Object,
    /// Digits that no column of numbers may hold: a code with a leading zero, an integer beyond 64 bits.
    Code,
    /// A bare word such as `NaN`: no reason for a column.
    Word,
}

impl Sort {
    pub const ALL: [Sort; 11] = [
        Sort::Bool,
        Sort::Int,
        Sort::BigInt,
        Sort::Number,
        Sort::Text,
        Sort::Date,
        Sort::Time,
        Sort::Json,
        Sort::Object,
        Sort::Code,
        Sort::Word,
    ];
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts([u32; Sort::ALL.len()]);

impl Counts {
    pub fn get(&self, sort: Sort) -> u64 {
        self.0.get(sort as usize).map_or(0, |n| u64::from(*n))
    }

    pub fn add(&mut self, sort: Sort, n: u32) {
        if let Some(c) = self.0.get_mut(sort as usize) {
            *c = c.saturating_add(n);
        }
    }

    pub fn halve(&mut self) {
        self.0.iter_mut().for_each(|n| *n /= 2);
    }

    /// Both together.
    pub fn plus(mut self, other: &Counts) -> Counts {
        for (a, b) in self.0.iter_mut().zip(other.0) {
            *a = a.saturating_add(b);
        }
        self
    }

    pub fn sum(&self, sorts: &[Sort]) -> u64 {
        sorts.iter().map(|s| self.get(*s)).sum()
    }

    pub fn is_zero(&self) -> bool {
        self.0.iter().all(|n| *n == 0)
    }
}

/// Values at a path that no column took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    pub path: Vec<String>,
    pub counts: Counts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    pub seen: Vec<Seen>,
    /// Values whose path was not remembered: too many paths, or too long a key.
    pub untracked: u64,
}

impl Observed {
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty() && self.untracked == 0
    }

    /// Both together.
    pub fn add(&mut self, other: Observed) {
        self.untracked += other.untracked;
        for s in other.seen {
            match self.seen.iter_mut().find(|had| had.path == s.path) {
                Some(had) => had.counts = had.counts.plus(&s.counts),
                None => self.seen.push(s),
            }
        }
    }
}
