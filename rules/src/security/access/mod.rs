//! Who may do what, as Kafka's `StandardAuthorizer` decides it.
//!
//! Super users may do everything. Otherwise any DENY that matches wins, then any ALLOW; the rest is denied, unless no ACL at all
//! names the resource and `allow.everyone.if.no.acl.found` is set. Called by the broker's `Access`.

mod binding;
mod compiled;
mod memo;
mod switch;
mod warnings;

pub use binding::{Binding, Filter, check, pattern_code, permission_code};
pub use compiled::{Rules, is_host};
pub use memo::Memo;
pub use switch::{remarks, wish};
pub use warnings::warning_about;

#[cfg(test)]
mod access_test;
