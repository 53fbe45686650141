//! Appends by the broker's own tasks: a coordinator's records, or a transaction marker.

use crate::replicas::Replica;
use replica::partition::Produced;
use replica::partition::wake::{AckToken, Mailbox};
use rules::partition::Ack;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use storage::LogError;
use tokio::sync::oneshot;

/// How long the first segment of a partition is waited for.
const READY_WAIT: Duration = Duration::from_secs(10);

/// Waits until the partition can take an append, or will refuse it.
pub async fn ready(replica: &Replica) {
    let mailbox = Arc::new(Mailbox::default());
    let waiting = async {
        while !replica.ready_or_wake(&mailbox) {
            poll_fn(|cx| mailbox.poll_filled(cx)).await;
        }
    };
    // The append that follows reports a log that is still not ready.
    let _ = tokio::time::timeout(READY_WAIT, waiting).await;
}

/// An append that the partition has accepted or refused; its ack may still be pending.
pub struct Begun {
    produced: Produced,
    later: oneshot::Receiver<Ack>,
}

impl Begun {
    /// Calls `append` with the token that receives the ack. After an error nothing was written.
    pub fn new(append: impl FnOnce(AckToken) -> Result<Produced, LogError>) -> Result<Begun, LogError> {
        let (tx, later) = oneshot::channel();
        Ok(Begun { produced: append(AckToken::Task(tx))?, later })
    }

    /// Waits for the ack, without a timeout: until the high watermark passes the batch or this broker stops leading.
    pub async fn ack(self) -> Ack {
        match self.produced {
            Produced::Now(ack) => ack,
            Produced::Waiting => self.later.await.unwrap_or(Ack::Lost),
        }
    }
}
