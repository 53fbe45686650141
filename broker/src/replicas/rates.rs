//! The replication throttles of this broker, from its configs and from what other brokers on the same machine copy.

use crate::config::dynamic::Dynamic;
use crate::config::listeners::is_loopback;
use metadata::{Broker, Image};
use protocol::ids::BrokerId;
use replica::throttles::Rates;
use rules::cluster::moves::copying_beside;

pub(super) fn of(me: BrokerId, live: &Dynamic, image: &Image) -> Rates {
    // An equal host name proves nothing, because it may be that of a load balancer.
    let is_here = |b: &Broker| b.listeners.iter().all(|l| is_loopback(&l.host));
    let moves_shared_with = if live.is_move_rate_set { 0 } else { copying_beside(image, me, is_here) };
    Rates { moves_shared_with, ..live.rates }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;
    use metadata::machine::apply;
    use metadata::{Command, Listener, MOVES_LEVEL, Outcome, Reassignment};
    use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};

    /// Brokers 2 and 3 advertise these hosts, and each copies a partition from broker 1.
    fn moving_to(hosts: [&[&str]; 2]) -> Image {
        let listener = |host: &&str| Listener { name: "L".into(), host: host.to_string(), port: 9092 };
        let broker =
            |hosts: &[&str]| Broker { listeners: hosts.iter().map(listener).collect(), ..Broker::default() };
        let brokers = (1..).map(BrokerId).zip([&["localhost"], hosts[0], hosts[1]].map(broker)).collect();
        let mut image = Image { brokers, level: MOVES_LEVEL, ..Image::default() };
        let (id, assignment) = (TopicId(Uuid([1; 16])), vec![vec![BrokerId(1)]; 2]);
        let moves = [0, 1].map(|n| Reassignment {
            partition: TopicPartition { topic: id, partition: PartitionIndex(n) },
            partition_epoch: 0,
            to: vec![BrokerId(n + 2)],
            elects: false,
        });
        for command in [
            Command::CreateTopic { name: "t".into(), id, assignment, configs: vec![] },
            Command::MoveReplicas { moves: moves.into(), is_given: true },
        ] {
            assert_eq!(apply(&mut image, &command), Outcome::Done);
        }
        image
    }

    #[test]
    fn only_the_default_rate_is_shared_and_only_on_loopback() {
        let shared_with = |hosts, is_move_rate_set| {
            let mut live = Dynamic::from(BrokerConfig::from_values(Default::default()).unwrap());
            live.is_move_rate_set = is_move_rate_set;
            of(BrokerId(2), &live, &moving_to(hosts)).moves_shared_with
        };
        let local: [&[&str]; 2] = [&["localhost"], &["127.0.0.1", "::1"]];
        assert_eq!([shared_with(local, false), shared_with(local, true)], [1, 0]);
        let others: [[&[&str]; 2]; 3] = [
            [&["kafka.example.com"], &["kafka.example.com"]],
            [&["localhost", "10.0.0.2"], &["localhost"]],
            [&["localhost"], &["localhost", "10.0.0.3"]],
        ];
        assert_eq!(others.map(|hosts| shared_with(hosts, false)), [0; 3]);
    }
}
