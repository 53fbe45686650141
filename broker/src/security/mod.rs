//! Who may do what. There are no users and no rules, so everything is allowed; but every handler asks.

mod access;
pub mod apis;

pub use access::{Access, Op};
