//! Fetches that wait for a table's next commit, which happens only with `lake.cold.read.always`.
//!
//! Invariant: such a fetch begins no read of the table, so its wait is never a failure and holds no other read up.

use crate::broker::Broker;
use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Waiters are also woken this often, so that closed connections are forgotten while nothing is committed.
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// The mailboxes of the waiting connections, by their addresses.
#[derive(Default)]
pub(crate) struct CommitWaiters(Mutex<BTreeMap<usize, Arc<Mailbox>>>);

impl CommitWaiters {
    /// Has the next image wake this connection. Call it before looking at the image, so that no commit is missed.
    pub fn add(&self, mailbox: &Arc<Mailbox>) {
        self.0.lock().insert(Arc::as_ptr(mailbox).addr(), mailbox.clone());
    }
}

/// Wakes the waiters after each image, until the task is aborted or the metadata ends.
pub async fn run(broker: Arc<Broker>) {
    let mut images = broker.metadata.images();
    while !matches!(tokio::time::timeout(FORGET_AFTER, images.changed()).await, Ok(Err(_))) {
        let waiters = std::mem::take(&mut *broker.cold.commit_waiters.0.lock());
        waiters.values().for_each(|mailbox| mailbox.wake());
    }
}
