//! The signals that stop a broker: SIGTERM, SIGINT and SIGHUP, on which Kafka also shuts down cleanly.
//!
//! Invariants:
//! - SIGHUP stays ignored if it was at the start, as under `nohup`, so that closing the terminal does not stop the broker.
//! - A broker with certificates reloads them at SIGHUP instead of stopping.
//!
//! Used by `program`.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub struct Signals {
    stopping: Vec<Signal>,
    /// Catches SIGXFSZ, so that a write beyond the file size limit is an error instead of ending the process.
    _too_large: Signal,
    /// Keeps SIGHUP from ending a start that does not watch its certificates yet.
    _reload: Option<Signal>,
}

impl Signals {
    pub fn new(has_certificates: bool) -> io::Result<Signals> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mut kinds = vec![SignalKind::terminate(), SignalKind::interrupt()];
        if !has_certificates && !is_ignored(&status, SignalKind::hangup()) {
            kinds.push(SignalKind::hangup());
        }
        let too_large = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
        Ok(Signals {
            stopping: kinds.into_iter().map(signal).collect::<io::Result<_>>()?,
            _too_large: signal(too_large)?,
            _reload: has_certificates.then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Ends when the process is told to stop.
    pub async fn told(&mut self) {
        poll_fn(|cx| match self.stopping.iter_mut().any(|s| s.poll_recv(cx).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

/// Reads a process's status as Linux shows it: one bit for each signal, the first for number 1.
fn is_ignored(status: &str, kind: SignalKind) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);
    mask.checked_shr(kind.as_raw_value().unsigned_abs().saturating_sub(1)).is_some_and(|bits| bits & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nohup_ignores() {
        let status =
            "Name:\tlipno\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\nSigCgt:\t0000000000004002\n";
        let ignored = |kind| is_ignored(status, kind);
        assert!(ignored(SignalKind::hangup()) && ignored(SignalKind::pipe()));
        assert!(!ignored(SignalKind::terminate()) && !ignored(SignalKind::interrupt()));
        assert!(!is_ignored("", SignalKind::hangup()));
    }
}
