//! The audit log: who logged in, was refused, read, wrote or changed something.
//!
//! ```text
//!  any thread ── record ──► rules::security::audit::Queue ──► thread `audit` ──► files
//!                                                                 └──► backlog ──► leader of the topic ──► table
//! ```
//! Invariants:
//! - Recording waits for no disk and no other broker.
//! - The files do not wait for the topic.
//! - A disabled audit log has no thread, folder or topic.

mod files;
mod line;
pub(crate) mod topic;
mod writer;

pub use crate::config::audit::AuditConfig;
pub use rules::security::audit::{Event, Kind, Outcome, TOPIC, Weight};
pub use writer::{Writer, start};

use crate::clock::Clock;
use crate::metrics::table::{AUDIT_DROPPED, AUDIT_USES};
use parking_lot::Mutex;
use rules::security::audit::{Fate, Kept, Lack, Queue};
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
            let (queue, (filled, emptied)) = (Queue::new(config.file_bytes).into(), Default::default());
            Arc::new(Shared { clock, file_bytes: config.file_bytes, queue, filled, emptied })
        }))
    }

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Allocates and takes a lock, so it is not for every produce or fetch.
    pub fn record(&self, event: &Event<'_>) {
        self.push(event);
    }

    /// Records a connection's first read or write of a topic. False if that failed: the request must then not be served.
    #[must_use]
    pub fn record_use(&self, event: &Event<'_>) -> bool {
        self.push(&Event { weight: Weight::Use, ..*event }) != Fate::Refused
    }

    fn push(&self, event: &Event<'_>) -> Fate {
        let Some(shared) = &self.0 else { return Fate::Kept };
        let (now, kept) = (shared.clock.now(), Arc::new(Kept::of(event)));
        let (fate, has_rows) = {
            let mut queue = shared.queue.lock();
            (queue.push(now, &kept), queue.has_rows())
        };
        if has_rows {
            shared.filled.notify_one();
        }
        match fate {
            Fate::Kept => {}
            Fate::Shortened => AUDIT_USES.counter(&["shortened"]).increment(1),
            Fate::Refused => AUDIT_USES.counter(&["refused"]).increment(1),
            Fate::Dropped(Lack::Share) => AUDIT_DROPPED.counter(&["share"]).increment(1),
            Fate::Dropped(Lack::Room) => AUDIT_DROPPED.counter(&["queue"]).increment(1),
        }
        fate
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
