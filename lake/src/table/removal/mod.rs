//! Guards removals. Without evidence that the lake is this cluster's, no object is removed, and no record is deleted from a disk
//! because its table has it.
//!
//! - `look` finds out whether this is the lake that the cluster remembers, and `fork` whether a newer copy has written a table.
//! - `evidence` hands out the result, and `door` adds what the removal of a table's files needs.
//! - `kept` names the unused files that must stay, and `unproposed` removes those of failed attempts.

pub(crate) mod door;
pub(crate) mod evidence;
pub mod fork;
pub mod kept;
pub mod look;
pub(crate) mod unproposed;
