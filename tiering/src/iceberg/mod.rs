//! The Iceberg table format, version 2, as far as topic tables need it.
//!
//! `schema` has the columns and `metadata` the table's JSON with its snapshots. `manifest` lists data files in the container
//! format of `avro`, with statistics from `stats`. `commit` builds the next version, which `gzip` may compress, and `expire`,
//! `root` and `twins` deal with old snapshots. `live` builds the metadata of a live table. `spec`, `transform` and `ledger` have
//! the partition specs and sort orders that users choose.
//!
//! The code follows the Iceberg table spec and is pure: no IO, clock or randomness. The caller supplies ids, times and locations.

pub mod avro;
pub mod commit;
pub mod deletes;
pub mod expire;
pub mod gzip;
pub mod ledger;
pub mod live;
pub mod manifest;
pub mod metadata;
pub mod root;
pub mod schema;
pub mod spec;
pub mod stats;
pub mod transform;
pub mod twins;
