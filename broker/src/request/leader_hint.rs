//! Tells a client that asked the wrong broker who leads now and where that is (KIP-951), which saves it a metadata request.
//! Called by Produce and Fetch, only for requests that would be refused.

use crate::broker::{Broker, Endpoint};
use crate::request::Peer;
use metadata::Image;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Half of what clients wait after a refusal (`retry.backoff.ms`).
pub const NEWS_WAIT: Duration = Duration::from_millis(50);

/// True if metadata is on its way, because a client that follows a hint can arrive before this broker has applied its own
/// election. The request is then handled again when the mailbox is woken, and must not wait a second time.
#[cold]
pub fn awaits_news(broker: &Broker, peer: &Peer) -> bool {
    let Some(arrived) = broker.metadata.arriving() else { return false };
    let mailbox = peer.mailbox.clone();
    peer.has_awaited_news.set(true);
    tokio::spawn(async move {
        tokio::select! {
            _ = arrived => {}
            () = tokio::time::sleep(NEWS_WAIT) => {}
        }
        mailbox.wake();
    });
    true
}

/// The leaders that one response names.
pub struct Hints {
    image: Arc<Image>,
    is_old: bool,
    named: BTreeSet<BrokerId>,
}

impl Hints {
    pub fn new(broker: &Broker) -> Hints {
        // Use the image, because a replica that stops leading answers its waiters before its `TopicEntry` shows the new leader.
        Hints {
            image: broker.metadata.image(),
            is_old: super::old_metadata::is_old(broker),
            named: BTreeSet::new(),
        }
    }

    /// The leader's id, or -1 without a leader, and the leader epoch. Both are -1 if the partition is gone, or the metadata old.
    pub fn leader(&mut self, topic: TopicId, partition: i32) -> (i32, i32) {
        let id = TopicPartition { topic, partition: PartitionIndex(partition) };
        let Some(p) = self.image.partition(id).filter(|_| !self.is_old) else { return (-1, -1) };
        self.named.extend(p.led_by());
        (p.leader.0, p.leader_epoch.0)
    }

    /// The addresses of those that `leader` named, for a client of the listener with this index.
    pub fn endpoints(&self, broker: &Broker, listener: usize) -> impl Iterator<Item = Endpoint> {
        self.named.iter().filter_map(move |id| broker.endpoint(&self.image, *id, listener))
    }
}
