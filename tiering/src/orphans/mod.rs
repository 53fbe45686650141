//! Orphan files: `sweep` removes the objects that no snapshot refers to, and `seen` remembers what the snapshots refer to.
//! `abandoned` finds those among them that have the only copy of their rows.

pub mod abandoned;
mod kept;
pub mod seen;
pub mod sweep;
