//! Reads for consumers and followers.
//!
//! `wanted` lists the partitions of a request, `plan` reads them, and `parked` is a fetch that waits for records. `cold` loads
//! what has left the page cache, and `rack` picks the nearest replica.

pub mod cold;
pub mod parked;
pub mod plan;
pub(crate) mod rack;
pub mod wanted;
