//! The names of a segment's files.

use std::path::{Path, PathBuf};

/// `<base>-<generation>.log`, the base with 20 digits as Kafka writes it.
pub fn file_name(base: i64, generation: u32, suffix: &str) -> String {
    format!("{base:020}-{generation}.{suffix}")
}

/// Reads base and generation back from a log file's name.
pub fn parse_name(name: &str) -> Option<(i64, u32)> {
    parse_suffixed(name, "log")
}

pub(crate) fn parse_suffixed(name: &str, suffix: &str) -> Option<(i64, u32)> {
    let stem = name.strip_suffix(suffix)?.strip_suffix('.')?;
    let (base, generation) = stem.split_once('-')?;
    let parsed = (base.parse().ok()?, generation.parse().ok()?);
    (file_name(parsed.0, parsed.1, suffix) == name).then_some(parsed)
}

pub fn log_path(dir: &Path, base: i64, generation: u32) -> PathBuf {
    dir.join(file_name(base, generation, "log"))
}

pub fn index_path(dir: &Path, base: i64, generation: u32) -> PathBuf {
    dir.join(file_name(base, generation, "index"))
}

pub fn producers_path(dir: &Path, base: i64, generation: u32) -> PathBuf {
    dir.join(file_name(base, generation, "producers"))
}

pub fn txn_index_path(dir: &Path, base: i64, generation: u32) -> PathBuf {
    dir.join(file_name(base, generation, "txnindex"))
}

/// Every file that a segment may have.
pub fn paths(dir: &Path, base: i64, generation: u32) -> [PathBuf; 4] {
    [
        log_path(dir, base, generation),
        index_path(dir, base, generation),
        producers_path(dir, base, generation),
        txn_index_path(dir, base, generation),
    ]
}
