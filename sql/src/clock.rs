//! The one reader of the wall clock.

#[expect(clippy::disallowed_methods, reason = "this is the one reader")]
pub fn now_micros() -> i64 {
    std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |since| since.as_micros() as i64)
}

pub fn now_ms() -> i64 {
    now_micros() / 1_000
}
