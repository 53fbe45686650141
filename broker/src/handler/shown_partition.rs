//! A partition as Metadata (3) and DescribeTopicPartitions (75) show it.
//!
//! Members of the ISR on brokers that are not live are shown as Kafka's eligible leader replicas, the others as its ISR.

use crate::topics::TopicEntry;
use metadata::{Image, Partition};
use protocol::ErrorCode;
use protocol::ids::BrokerId;

/// Broker ids as they go on the wire.
pub struct Shown {
    pub error: ErrorCode,
    /// -1 if there is no leader that the client can reach.
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub eligible: Vec<i32>,
    pub offline: Vec<i32>,
}

/// The cluster as a client of one listener of this broker sees it.
pub struct ClusterView<'a> {
    pub image: &'a Image,
    pub me: BrokerId,
    /// The brokers whose addresses the client is told.
    pub listed: Vec<i32>,
    /// See `old_metadata::is_outvoted`.
    pub is_outvoted: bool,
}

fn ids(all: &[BrokerId], is_meant: impl Fn(BrokerId) -> bool) -> Vec<i32> {
    all.iter().filter(|b| is_meant(**b)).map(|b| b.0).collect()
}

impl ClusterView<'_> {
    /// `p` is partition `index` of `t`.
    pub fn show(&self, t: &TopicEntry, index: i32, p: &Partition) -> Shown {
        let shown = self.of(p, t.local(index).is_some_and(|r| r.why_offline().is_some()));
        match self.is_outvoted && t.local(index).is_some_and(|r| r.is_cut_off()) {
            true => Shown { error: ErrorCode::LEADER_NOT_AVAILABLE, leader: -1, ..shown },
            false => shown,
        }
    }

    fn of(&self, p: &Partition, has_failed_here: bool) -> Shown {
        let is_live = |b| self.image.is_live(b);
        let is_reached = |b: BrokerId| is_live(b) && self.listed.contains(&b.0);
        let has_failed = |b| has_failed_here && b == self.me;
        let error = match p.leader {
            b if !is_live(b) => ErrorCode::LEADER_NOT_AVAILABLE,
            b if !is_reached(b) => ErrorCode::LISTENER_NOT_FOUND,
            b if has_failed(b) => ErrorCode::KAFKA_STORAGE_ERROR,
            _ => ErrorCode::NONE,
        };
        Shown {
            error,
            leader: if is_reached(p.leader) { p.leader.0 } else { -1 },
            replicas: ids(&p.replicas, |_| true),
            isr: ids(&p.isr, is_live),
            eligible: ids(&p.isr, |b| !is_live(b)),
            offline: ids(&p.replicas, |b| !is_reached(b) || has_failed(b)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{Broker, BrokerState};

    #[test]
    fn fenced_members_are_eligible_and_only_the_leaders_trouble_is_an_error() {
        let states = [BrokerState::Live, BrokerState::Live, BrokerState::Fenced];
        let brokers = (1..).map(BrokerId).zip(states.map(|state| Broker { state, ..Broker::default() }));
        let image = Image { brokers: brokers.collect(), ..Image::default() };
        let show = |leader, listed: &[i32], has_failed| {
            let p = Partition { leader: BrokerId(leader), ..Partition::new(&[1, 2, 3].map(BrokerId)) };
            ClusterView { image: &image, me: BrokerId(1), listed: listed.to_vec(), is_outvoted: false }
                .of(&p, has_failed)
        };
        let s = show(2, &[1, 2], true);
        assert_eq!(
            (s.error, s.isr, s.eligible, s.offline),
            (ErrorCode::NONE, vec![1, 2], vec![3], vec![1, 3])
        );
        let told = |s: Shown| (s.error, s.leader);
        assert_eq!(told(show(1, &[1, 2], true)), (ErrorCode::KAFKA_STORAGE_ERROR, 1));
        assert_eq!(told(show(2, &[1], false)), (ErrorCode::LISTENER_NOT_FOUND, -1));
        assert_eq!(told(show(-1, &[1, 2], false)), (ErrorCode::LEADER_NOT_AVAILABLE, -1));
    }
}
