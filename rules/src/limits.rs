//! Bounds that the machines keep by themselves. All others are in the broker's `limits`.

/// Idempotent producers that one partition remembers; above it those of the last minutes stay, new ones are refused.
pub const PRODUCERS_MAX: usize = 100_000;
pub const PRODUCER_IDLE_MS: i64 = 5 * 60 * 1000;
/// The offsets of one group as records (`offsets::record_bytes`). Its deletion writes a tombstone for each, all in one batch.
pub const GROUP_OFFSETS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A group's record in the offsets topic.
pub const GROUP_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
