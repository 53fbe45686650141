//! Appends by the broker's own tasks: a coordinator's records, a transaction marker, lines of the audit log, dead letters.

use crate::broker::Broker;
use crate::error_of::of_log;
use crate::replicas::Replica;
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::BatchHeader;
use replica::partition::Produced;
use replica::partition::wake::{AckToken, Mailbox};
use rules::error_of::of_refuse;
use rules::partition::Ack;
use rules::partition::producer::Origin;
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

/// Appends a batch that a broker has made and validated, as a producer with `acks=all` would.
pub async fn append_checked(
    broker: &Broker,
    replica: &Arc<Replica>,
    batch: &Bytes,
    header: &BatchHeader,
) -> Result<(), ErrorCode> {
    ready(replica).await;
    let now = broker.clock.now();
    let begun = Begun::new(|token| replica.produce(now, batch, header, Origin::CLIENT, true, || token));
    match begun.map_err(|e| of_log(&e))?.ack().await {
        Ack::Stored { .. } => Ok(()),
        Ack::Refused(why) => Err(of_refuse(&why)),
        Ack::Lost => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Ack::Moved => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}
