//! Data files that replace others: `compact` merges small ones, `fill` adds columns, and `retype` changes their types.

pub mod compact;
pub mod fill;
pub mod retype;
