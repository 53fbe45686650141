//! Encryption (`tls`), authentication (`login`, `issuer`, `names`, `tokens`), authorization (`Access`) and the audit log (`audit`).

mod access;
pub mod acls;
pub mod audit;
mod authorizer;
pub mod issuer;
pub mod login;
pub mod names;
pub mod passwords;
pub mod tls;
pub mod tokens;
pub mod users;

pub use access::{Access, IMPORTS_TOPIC, VIEWS_TOPIC};
pub use acls::propose;
pub use authorizer::{Authorizer, Who};
pub use metadata::{Kind, Op};
