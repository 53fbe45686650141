//! The audit log: who logged in, was refused, read, wrote or changed something.
//!
//! ```text
//!  any thread ── record ──► rules::audit::Queue ──► thread `audit` ──► files
//!                                                                 └──► backlog ──► leader of the topic ──► table
//! ```
//! Invariants: recording waits for no disk and no other broker; the files do not wait for the topic; a log that is off has no
//! thread, folder or topic.

mod files;
mod line;
pub(crate) mod topic;
mod writer;

pub use crate::config::audit::AuditConfig;
pub use rules::audit::{Event, Kind, Outcome, TOPIC};
pub use writer::{Writer, start};

use crate::clock::Clock;
use parking_lot::Mutex;
use rules::audit::{Kept, Queue};
use std::sync::Arc;
use tokio::sync::Notify;

struct Shared {
    clock: Clock,
    file_bytes: u64,
    queue: Mutex<Queue>,
    filled: Notify,
    emptied: Notify,
}

/// Takes events from any thread. The default is a log that is off.
#[derive(Clone, Default)]
pub struct Audit(Option<Arc<Shared>>);

impl Audit {
    /// Events wait in memory until `start`.
    pub fn new(config: &AuditConfig, clock: Clock) -> Audit {
        Audit(config.is_on.then(|| {
            let (queue, filled, emptied) = Default::default();
            Arc::new(Shared { clock, file_bytes: config.file_bytes, queue, filled, emptied })
        }))
    }

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Allocates and takes a lock, so it is not for every produce or fetch.
    pub fn record(&self, event: &Event<'_>) {
        let Some(shared) = &self.0 else { return };
        let (now, kept) = (shared.clock.now(), Kept::of(event));
        if shared.queue.lock().push(now, kept) {
            shared.filled.notify_one();
        }
    }

    /// Waits until the log can take the events of an administrator's request.
    pub async fn room(&self) {
        let Some(shared) = &self.0 else { return };
        loop {
            let emptied = shared.emptied.notified();
            if shared.queue.lock().has_room() {
                return;
            }
            emptied.await;
        }
    }
}
