//! The Iceberg table format, version 2, as far as topic tables need it.
//!
//! `schema` has the columns and `metadata` the table's JSON with its snapshots. `manifest` lists data files in the container
//! format of `avro`, with statistics from `stats`. `commit` builds the next version, and `expire` and `root` deal with old
//! snapshots. `live` builds the metadata of a live table.
//!
//! The code follows the Iceberg table spec and is pure: no IO, clock or randomness. The caller supplies ids, times and locations.

pub mod avro;
pub mod commit;
pub mod expire;
pub mod live;
pub mod manifest;
pub mod metadata;
pub mod root;
pub mod schema;
pub mod stats;
