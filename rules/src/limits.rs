//! Limits that the state machines enforce themselves. All others are in the broker's `limits`.

/// Most idempotent producers that one partition remembers. At the limit, those of the last minutes stay and new ones are refused.
pub const PRODUCERS_MAX: usize = 100_000;
pub const PRODUCER_IDLE_MS: i64 = 5 * 60 * 1000;
/// The offsets of one group as records (`offsets::record_bytes`). Its deletion writes a tombstone for each, all in one batch.
pub const GROUP_OFFSETS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A group's record in the offsets topic.
pub const GROUP_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
