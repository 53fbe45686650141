//! Reads for consumers and followers.
//!
//! `wanted` lists the partitions of a request, `plan` reads them, and `parked` is a fetch that waits for records. `uncached` loads
//! what has left the page cache, `cold` serves what only the table has, and `rack` picks the nearest replica.

pub(crate) mod cold;
pub mod parked;
pub mod plan;
pub(crate) mod rack;
pub mod seek;
pub mod uncached;
pub mod wanted;
