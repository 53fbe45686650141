//! Maintenance of tables.
//!
//! `task` is the loop: `merge` compacts small files and applies retention, `widen` fills new columns, and `orphans` removes the
//! files that nothing refers to and that are not `held`. `begin_again` replaces a lost table on request.

pub mod begin_again;
pub(crate) mod expired;
mod expiry;
pub(crate) mod held;
pub(crate) mod merge;
pub(crate) mod orphans;
pub(crate) mod task;
pub(crate) mod widen;
