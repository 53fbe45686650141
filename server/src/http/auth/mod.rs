//! Who sent a request (`authenticate`, `oauth`), what it may do (`rights`), and the `guard` against requests from web pages.

pub(crate) mod authenticate;
pub(crate) mod guard;
pub(crate) mod oauth;
pub(crate) mod rights;
