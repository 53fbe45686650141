//! Reads the files of all listeners with TLS again, every ten seconds and at SIGHUP.
//!
//! Invariants:
//! - A change is detected by content, because a mounted secret may change without a new modification time.
//! - Refused files are tried again each time, and the failure is logged once.
//!
//! Started by the server's `run`.

use super::Tls;
use crate::broker::Broker;
use crate::metrics::table;
use crate::security::audit::{Event, Kind, Outcome};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

const EVERY: Duration = Duration::from_secs(10);

struct Watched {
    tls: Arc<Tls>,
    /// Why keys and trust were refused the last time.
    refused: [Option<String>; 2],
}

/// Watches until the task is aborted. Without listeners there is no task, and SIGHUP is left alone.
pub fn watch(broker: Arc<Broker>, all: Vec<Arc<Tls>>) -> io::Result<Option<JoinHandle<()>>> {
    if all.is_empty() {
        return Ok(None);
    }
    let mut hangup = signal(SignalKind::hangup())?;
    let mut all: Vec<_> = all.into_iter().map(|tls| Watched { tls, refused: [None, None] }).collect();
    all.iter().for_each(|watched| watched.measure(&broker, false));
    Ok(Some(tokio::spawn(async move {
        loop {
            let is_asked = tokio::select! {
                Some(()) = hangup.recv() => true,
                () = tokio::time::sleep(EVERY) => false,
            };
            let broker = broker.clone();
            let look = tokio::task::spawn_blocking(move || {
                all.iter_mut().for_each(|watched| watched.look(&broker, is_asked));
                all
            });
            match look.await {
                Ok(back) => all = back,
                Err(e) => return tracing::error!("certificates are no longer reloaded: {e}"),
            }
        }
    })))
}

impl Watched {
    fn look(&mut self, broker: &Broker, is_asked: bool) {
        let listener = self.tls.listener.as_str();
        let results = [
            ("key and certificate", self.tls.reload_keys(broker.clock.now().wall_ms)),
            ("trust store and revocation lists", self.tls.reload_trust()),
        ];
        if is_asked && results.iter().all(|(_, result)| *result == Ok(false)) {
            tracing::info!("listener {listener}: the files of TLS have not changed");
        }
        let has_changed = results.iter().any(|(_, result)| *result == Ok(true));
        let event = Event { kind: Kind::Reload, listener, api: "TLS", ..Event::default() };
        for ((what, result), refused) in results.into_iter().zip(&mut self.refused) {
            match &result {
                Ok(true) => {
                    tracing::info!("listener {listener}: reloaded {what}");
                    broker.audit.record(&Event { detail: what, ..event });
                }
                Err(why) if is_asked || refused.as_ref() != Some(why) => {
                    tracing::warn!(
                        "listener {listener}: the reload failed, the former {what} stay in use: {why}"
                    );
                    broker.audit.record(&Event { outcome: Outcome::Failed, detail: why, ..event });
                }
                Ok(false) | Err(_) => {}
            }
            *refused = result.err();
        }
        self.measure(broker, has_changed);
    }

    fn measure(&self, broker: &Broker, has_changed: bool) {
        let labels = [self.tls.listener.as_str()];
        let until = self.tls.current().keys.all().map(|pair| pair.until).min().unwrap_or(0);
        table::TLS_EXPIRY.gauge(&labels).set((until - broker.clock.now().wall_ms / 1000) as f64);
        table::TLS_RELOAD_FAILED.gauge(&labels).set(u8::from(self.refused.iter().any(Option::is_some)));
        table::TLS_RELOADS.counter(&labels).increment(has_changed.into());
        table::TLS_HANDSHAKES_FAILED.counter(&labels).increment(0);
    }
}
