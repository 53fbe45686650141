//! What a broker remembers of its tables, for all jobs. `Lake` has one of each.

pub(crate) mod copies;
pub(crate) mod failures;
pub(crate) mod findings;
pub(crate) mod held;
pub(crate) mod lost;
pub(crate) mod pauses;
pub(crate) mod schemas;
pub(crate) mod tallies;
pub(crate) mod versions;
