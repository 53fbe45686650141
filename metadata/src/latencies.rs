//! How fast a broker is, as its heartbeats report it. It is not part of the image.

use serde::{Deserialize, Serialize};

/// How fast a broker has been in the last seconds: medians in milliseconds, `None` without a sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Latencies {
    /// The sync time of its slowest log dir.
    pub sync_ms: Option<u32>,
    /// The scheduling delay on its network threads.
    pub turn_ms: Option<u32>,
    /// It has stepped aside because a controller found it slow.
    pub is_aside: bool,
}
