//! The configs of connections and requests.
//!
//! Invariant: every bound has a value that is safe to run with; -1 means that the machine decides.
//!
//! Read by `config::broker`, used by `connection` and `net`.

use super::ConfigError;
use super::broker::Reader;
use crate::limits;
use crate::open_files;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetConfig {
    pub request_bytes_max: usize,
    pub request_memory_max: usize,
    pub connections_max: usize,
    pub connections_per_ip_max: usize,
    pub connections_per_second_max: u32,
    /// Whether somebody chose that rate. Handshakes of TLS have bounds of their own.
    pub is_rate_set: bool,
    pub idle_ms: i64,
    pub frame_ms: i64,
    pub frame_bytes_per_second_min: u64,
    /// `None` leaves the socket's buffer to the operating system.
    pub send_buffer_bytes: Option<usize>,
    pub receive_buffer_bytes: Option<usize>,
}

impl Default for NetConfig {
    fn default() -> Self {
        let bounds = limits::connection_limits(open_files::files_max());
        NetConfig {
            request_bytes_max: limits::REQUEST_BYTES_MAX,
            request_memory_max: crate::memory::memory_bytes() / limits::REQUEST_MEMORY_SHARE,
            connections_max: bounds.total,
            connections_per_ip_max: bounds.per_ip,
            connections_per_second_max: limits::CONNECTIONS_PER_SECOND_MAX,
            is_rate_set: false,
            idle_ms: limits::IDLE_MS_MAX,
            frame_ms: limits::FRAME_MS_MAX,
            frame_bytes_per_second_min: limits::FRAME_BYTES_PER_SECOND_MIN,
            send_buffer_bytes: Some(limits::SEND_BUFFER_BYTES),
            receive_buffer_bytes: None,
        }
    }
}

impl NetConfig {
    pub fn read(r: &Reader<'_>) -> Result<NetConfig, ConfigError> {
        let machine = NetConfig::default();
        // -1 leaves it to the machine.
        let or = |key: &str, default: usize| -> Result<usize, ConfigError> {
            let n: i64 = r.number(key)?;
            Ok(usize::try_from(n).unwrap_or(default))
        };
        let buffer = |key: &str| -> Result<Option<usize>, ConfigError> {
            let n = or(key, 0)?;
            Ok(Some(n).filter(|n| *n > 0))
        };
        // Kafka spells "no limit" as the largest number; the limit on open files still applies.
        let connections = |key: &str, default: usize| -> Result<usize, ConfigError> {
            let n = or(key, default)?;
            Ok(if n == i32::MAX as usize { default } else { n })
        };
        let connections_max = connections("max.connections", machine.connections_max)?;
        let per_ip = machine.connections_per_ip_max.min(connections_max);
        Ok(NetConfig {
            request_bytes_max: r.number("socket.request.max.bytes")?,
            request_memory_max: or("queued.max.request.bytes", machine.request_memory_max)?,
            connections_max,
            connections_per_ip_max: connections("max.connections.per.ip", per_ip)?,
            connections_per_second_max: r.number("max.connection.creation.rate")?,
            is_rate_set: r.is_set("max.connection.creation.rate"),
            idle_ms: match r.number("connections.max.idle.ms")? {
                -1 => limits::INTERVAL_MS_MAX,
                ms => limits::INTERVAL_MS_MAX.min(ms),
            },
            frame_ms: r.number("socket.request.timeout.ms")?,
            frame_bytes_per_second_min: r.number("socket.request.min.bytes.per.second")?,
            send_buffer_bytes: buffer("socket.send.buffer.bytes")?,
            receive_buffer_bytes: buffer("socket.receive.buffer.bytes")?,
        })
    }
}
