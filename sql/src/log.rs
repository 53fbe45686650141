//! What the process writes to its log about statements.

use crate::error::{Error, code};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

const SQL_CHARS_MAX: usize = 8_000;
/// The least time between two lines, because any client can cause them.
const PAUSE_MS: i64 = 100;

/// Catalog statements that could not be answered, and internal errors, since the start.
pub static UNANSWERED: AtomicU64 = AtomicU64::new(0);

/// Logs the failures that are ours to mend. Only a statement on the catalog is quoted, because others may hold users' values.
pub fn failure(error: &Error, sql: &str) {
    static LAST_MS: AtomicI64 = AtomicI64::new(0);

    // Drivers and tools write the statements on the catalog, so there these errors mean that we lack something of PostgreSQL.
    let is_lacking = [
        code::UNSUPPORTED,
        code::SYNTAX,
        code::NO_FUNCTION,
        code::NO_COLUMN,
        code::NO_TABLE,
        code::WRONG_TYPE,
    ]
    .contains(&error.code);
    let is_of_catalog = is_lacking
        && ["pg_catalog", "information_schema", "pg_class", "pg_type"].iter().any(|name| sql.contains(name));
    if !is_of_catalog && error.code != code::INTERNAL {
        return;
    }

    let count = UNANSWERED.fetch_add(1, Relaxed) + 1;
    let now_ms = crate::clock::now_ms();
    if !(0..PAUSE_MS).contains(&(now_ms - LAST_MS.load(Relaxed))) {
        LAST_MS.store(now_ms, Relaxed);
        let shown = String::from_iter(sql.chars().take(if is_of_catalog { SQL_CHARS_MAX } else { 0 }));
        tracing::warn!("a statement was not answered ({count} so far): {:?} {shown:?}", error.message);
    }
}
