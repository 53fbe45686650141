//! Four brokers and one partition whose replicas move; topics that grow; brokers that leave.

use super::cluster_test::{Cluster, P, TOPIC, cluster, create};
use super::*;
use crate::command::Reassignment;
use crate::image::{Broker, Duty, MOVES_LEVEL, NO_LEADER};
use protocol::ids::{BrokerId, Uuid};

fn four(replicas: &[i32]) -> Cluster {
    let mut c = cluster(replicas);
    c.restart(4, &[]);
    c
}

fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

impl Cluster {
    fn moving(&self, to: &[i32], elects: bool) -> Command {
        let m = Reassignment { partition: P, partition_epoch: self.p().partition_epoch, to: ids(to), elects };
        Command::MoveReplicas { moves: vec![m], is_given: false }
    }

    fn move_to(&mut self, to: &[i32]) {
        self.must(self.moving(to, false));
    }

    fn joins(&mut self, isr: &[i32]) {
        self.must(self.isr(isr));
    }

    #[track_caller]
    fn rests_on(&self, replicas: &[i32]) {
        let p = self.p();
        assert_eq!((&p.replicas, &p.moving, self.0.sums.moving), (&ids(replicas), &None, 0));
    }

    fn min_isr(&self) -> usize {
        self.0.min_isr(&self.0.topics[&TOPIC], self.p())
    }

    fn grows(&self, name: &str) -> bool {
        self.0.topic(name).unwrap().grows
    }
}

#[test]
fn a_replica_is_added_catches_up_and_takes_the_place_in_one_entry() {
    let mut c = four(&[1, 2, 3]);
    let (epoch, begin) = (c.p().leader_epoch, c.moving(&[1, 4, 3], false));
    c.must(begin.clone());
    assert_eq!((&c.p().replicas, &c.p().adding, c.min_isr()), (&ids(&[1, 4, 3, 2]), &ids(&[4]), 2));
    c.joins(&[1, 2, 3, 4]);
    c.rests_on(&[1, 4, 3]);
    c.has(1, &[1, 4, 3]);
    assert_eq!((c.p().leader_epoch, c.0.sums.load(BrokerId(2))), (epoch, (0, 0)), "no client notices");
    c.move_to(&[3, 4]);
    c.has(3, &[3, 4]);
    c.must(begin);
    c.rests_on(&[3, 4]);
}

#[test]
fn a_replica_that_comes_back_finds_another_leader_epoch() {
    let mut c = four(&[1, 2]);
    let epoch = c.p().leader_epoch.0;
    c.move_to(&[1, 2, 3]);
    c.move_to(&[1, 2]);
    c.rests_on(&[1, 2]);
    assert_eq!(c.p().leader_epoch.0, epoch);
    c.move_to(&[1, 2, 3]);
    assert_eq!((c.p().leader.0, c.p().leader_epoch.0), (1, epoch + 1));
}

#[test]
fn a_growing_partition_takes_writes_and_never_elects_a_newcomer() {
    let mut c = four(&[1]);
    c.set(Resource::Topic("t".into()), Policy::UNCLEAN, "true");
    c.move_to(&[2, 3, 1]);
    c.fence(1);
    assert_eq!(c.p().leader, NO_LEADER);
    c.unfence(1);
    c.joins(&[1, 2]);
    assert_eq!(c.min_isr(), 1);
    c.joins(&[1, 2, 3]);
    c.rests_on(&[2, 3, 1]);
    assert_eq!((c.p().leader.0, c.min_isr()), (1, 2));
}

#[test]
fn members_go_only_when_enough_stay() {
    let mut c = four(&[1, 2, 3]);
    c.fence(3);
    c.set(Resource::Topic("t".into()), Policy::MIN_ISR, "2");
    c.move_to(&[3, 4]);
    c.joins(&[1, 2, 4]);
    assert!(c.p().moving.is_some(), "only 4 would be in sync");
    c.set(Resource::Topic("t".into()), Policy::MIN_ISR, "1");
    c.rests_on(&[3, 4]);
    c.has(4, &[4]);
}

#[test]
fn a_cancellation_waits_if_only_a_newcomer_has_the_records() {
    let mut c = four(&[1]);
    c.move_to(&[2, 3]);
    c.joins(&[1, 2]);
    c.fence(1);
    c.has(2, &[2]);
    c.move_to(&[1]);
    assert_eq!((&c.p().replicas, c.p().target()), (&ids(&[1, 2]), &ids(&[1])[..]));
    c.unfence(1);
    c.joins(&[1, 2]);
    c.rests_on(&[1]);
    c.has(1, &[1]);
}

#[test]
fn odd_targets_change_nothing_and_only_a_rebalance_elects() {
    let mut c = four(&[1, 2]);
    for to in [&[][..], &[1, 1], &[1, 9]] {
        c.move_to(to);
        c.rests_on(&[1, 2]);
    }
    c.move_to(&[2, 1]);
    c.has(1, &[2, 1]);
    c.must(c.moving(&[2, 1], true));
    c.has(2, &[2, 1]);
}

#[test]
fn topics_from_the_time_of_one_broker_grow() {
    let mut c = Cluster(Image::default());
    c.restart(1, &[]);
    c.must(create("t", TOPIC, &[1]));
    assert_eq!(c.refusal(&c.moving(&[1], false)), Refusal::NoMoves);
    (2..=3).for_each(|id| c.restart(id, &[]));
    let mut older = Cluster(c.0.clone());
    c.must(Command::RaiseLevel { level: MOVES_LEVEL });
    c.must(create("later", TopicId(Uuid([2; 16])), &[1]));
    assert_eq!((c.grows("t"), c.grows("later"), c.0.sums.growing), (true, false, 1));
    let mut given = Cluster(c.0.clone());
    c.move_to(&[2]);
    assert!(c.grows("t"), "a drain chooses no factor");
    c.move_to(&[1, 2, 3]);
    let Command::MoveReplicas { moves, .. } = given.moving(&[1, 2], false) else { unreachable!() };
    given.must(Command::MoveReplicas { moves, is_given: true });
    assert_eq!((c.0.sums.growing, given.0.sums.growing), (0, 0));
    older.must(create("__consumer_offsets", TopicId(Uuid([3; 16])), &[2]));
    older.must(Command::RaiseLevel { level: MOVES_LEVEL });
    assert_eq!(
        (older.grows("t"), older.grows("__consumer_offsets")),
        (false, true),
        "it was a cluster before"
    );
}

#[test]
fn a_broker_is_removed_only_without_replicas_and_its_disk_stays_out() {
    let (mut c, id) = (four(&[1]), BrokerId(4));
    c.move_to(&[1, 4]);
    c.0.brokers.get_mut(&id).unwrap().raft_node = 44;
    c.must(Command::SetDuty { id, duty: Duty::Leaving });
    let remove = Command::RemoveBroker { id, epoch: c.epoch(4) };
    assert_eq!(c.refusal(&remove), Refusal::BrokerInUse(4));
    c.move_to(&[1]);
    c.must(remove.clone());
    let again = |raft_node| Command::StartBroker {
        id,
        broker: Broker { raft_node, level: crate::LEVEL, ..Broker::default() },
        replaces: None,
    };
    assert_eq!(c.refusal(&again(44)), Refusal::Decommissioned(4));
    c.must(again(45));
    assert_eq!((c.refusal(&remove), c.0.brokers[&id].duty), (Refusal::StaleBrokerEpoch(4), Duty::Serving));
    c.must(Command::SetDuty { id, duty: Duty::Draining });
    c.restart(4, &[]);
    assert_eq!(c.0.brokers[&id].duty, Duty::Draining);
    [2, 3].into_iter().for_each(|n| c.must(Command::SetDuty { id: BrokerId(n), duty: Duty::Draining }));
    assert_eq!(c.refusal(&Command::SetDuty { id: BrokerId(1), duty: Duty::Leaving }), Refusal::LastBroker(1));
}

#[test]
fn a_recovery_ends_a_move_and_keeps_the_survivors_copy() {
    for (survivor, replicas) in [(2, [1, 2]), (4, [1, 4]), (3, [1, 2])] {
        let mut c = four(&[1, 2]);
        c.move_to(&[1, 4]);
        recover(&mut c.0, BrokerId(survivor));
        c.rests_on(&replicas);
    }
}

#[test]
fn internal_topics_grow_again_after_the_cluster_has_shrunk() {
    let mut c = cluster(&[1]);
    c.must(create("__consumer_offsets", TopicId(Uuid([3; 16])), &[1, 2]));
    let id = BrokerId(3);
    assert_eq!(c.refusal(&Command::RemoveMember { id, disk: 9 }), Refusal::BrokerInUse(3));
    c.must(Command::SetDuty { id, duty: Duty::Leaving });
    c.must(Command::RemoveBroker { id, epoch: c.epoch(3) });
    assert_eq!((c.grows("t"), c.grows("__consumer_offsets"), &c.0.former_ids), (false, true, &vec![id]));
    c.must(Command::RemoveMember { id: BrokerId(7), disk: 9 });
    assert!(c.0.removed.contains(&9));
}
