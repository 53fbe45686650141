//! Time as a value. The broker reads it from the real clocks; the simulator makes it up.

/// Monotonic and wall-clock milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub mono_ms: i64,
    pub wall_ms: i64,
}
