//! Orphan files: `sweep` removes the objects that no snapshot refers to, and `seen` remembers what the snapshots refer to.

mod kept;
pub mod seen;
pub mod sweep;
