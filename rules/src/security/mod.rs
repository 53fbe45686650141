//! Who a client is (`login`), what it may do (`access`), and what is recorded of it (`audit`).

pub mod access;
pub mod apis;
pub mod audit;
pub mod login;
