//! Three brokers and one partition: starts, deaths, lost disks and late copies of commands.

use super::*;
use crate::command::{IsrChange, LakeMove};
use crate::image::{Broker, LEVEL, Partition};
use crate::lake::owners::{Fate, converts, fate, may_remove_files};
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicPartition, Uuid};

pub const TOPIC: TopicId = TopicId(Uuid([1; 16]));
pub const P: TopicPartition = TopicPartition { topic: TOPIC, partition: PartitionIndex(0) };

pub struct Cluster(pub Image);

pub fn create(name: &str, id: TopicId, replicas: &[i32]) -> Command {
    let assignment = vec![replicas.iter().copied().map(BrokerId).collect()];
    Command::CreateTopic { name: name.into(), id, assignment, configs: vec![] }
}

pub fn cluster(replicas: &[i32]) -> Cluster {
    let mut c = Cluster(Image::default());
    (1..=3).for_each(|id| c.restart(id, &[]));
    c.must(Command::RaiseLevel { level: LEVEL });
    c.must(create("t", TOPIC, replicas));
    c.must(Command::CreateLakeTable { topic: TOPIC, table: "t".into(), location: "t".into() });
    c
}

impl Cluster {
    pub fn must(&mut self, command: Command) {
        assert_eq!(apply(&mut self.0, &command), Outcome::Done, "{command:?}");
        let stored = serde_json::from_slice::<Image>(&serde_json::to_vec(&self.0).unwrap()).unwrap();
        assert_eq!(stored.loaded(), self.0, "a broker that starts from a snapshot has the same");
    }

    pub fn refusal(&mut self, command: &Command) -> Refusal {
        let before = self.0.clone();
        let Outcome::Refused(why) = apply(&mut self.0, command) else { panic!("accepted: {command:?}") };
        assert_eq!(self.0, before);
        why
    }

    pub fn p(&self) -> &Partition {
        self.0.partition(P).unwrap()
    }

    #[track_caller]
    pub fn has(&self, leader: i32, isr: &[i32]) {
        assert_eq!((self.p().leader.0, self.p().isr.iter().map(|b| b.0).collect()), (leader, isr.to_vec()));
    }

    pub fn epoch(&self, id: i32) -> i64 {
        self.0.brokers[&BrokerId(id)].epoch
    }

    fn registration(&self, id: i32, defaults: Policy) -> Command {
        let incarnation = Uuid([self.0.version as u8 + 1; 16]);
        let (id, broker) =
            (BrokerId(id), Broker { incarnation, level: LEVEL, defaults, ..Broker::default() });
        Command::StartBroker { id, broker, replaces: self.0.brokers.get(&id).map(|b| b.epoch) }
    }

    fn start(&mut self, id: i32) {
        self.must(self.registration(id, Policy::default()));
    }

    fn ready(&mut self, id: i32, gone: &[TopicPartition]) {
        self.must(Command::ReadyBroker { id: BrokerId(id), epoch: self.epoch(id), gone: gone.to_vec() });
    }

    pub fn restart(&mut self, id: i32, gone: &[TopicPartition]) {
        self.start(id);
        self.ready(id, gone);
    }

    pub fn fence(&mut self, id: i32) {
        self.must(Command::FenceBroker { id: BrokerId(id), epoch: self.epoch(id) });
    }

    pub fn unfence(&mut self, id: i32) {
        self.must(Command::UnfenceBroker { id: BrokerId(id), epoch: self.epoch(id) });
    }

    pub fn isr(&self, members: &[i32]) -> Command {
        let Partition { leader, leader_epoch, partition_epoch, .. } = *self.p();
        let isr = members.iter().map(|b| (BrokerId(*b), self.epoch(*b))).collect();
        let changes = vec![IsrChange { partition: P, leader_epoch, partition_epoch, isr, successor: None }];
        Command::AlterPartitions { id: leader, epoch: self.epoch(leader.0), changes }
    }

    fn elect(&self, unclean: bool) -> Command {
        Command::ElectLeaders { unclean, partitions: vec![(P, self.p().leader_epoch)] }
    }

    pub fn set(&mut self, resource: Resource, key: &str, value: &str) {
        self.must(Command::AlterConfigs {
            resource,
            topic: None,
            changes: vec![(key.into(), Some(value.into()))],
        });
    }

    /// Ten more rows, in a metadata file that is named after its base.
    fn commit(&self, id: i32) -> Command {
        let (base, from) = (self.0.lake[&TOPIC].version, self.0.lake[&TOPIC].offsets.get(&0).copied());
        let (start, leader_epoch) = (from.unwrap_or(0), converts(&self.0, BrokerId(id), P));
        let command = Command::CommitLakeTable {
            topic: TOPIC,
            base,
            metadata: base.to_string(),
            moves: vec![LakeMove {
                partition: 0,
                from,
                start,
                to: start + 10,
                leader_epoch,
                append_ms: None,
                rows: None,
            }],
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: vec![],
            checked: None,
            arranged: None,
        };
        Command::FromSoleWriter { id: BrokerId(id), epoch: self.epoch(id), command: Box::new(command) }
    }
}

#[test]
fn every_start_ends_the_leader_epoch() {
    for replicas in [&[1][..], &[1, 2, 3]] {
        let mut c = cluster(replicas);
        c.restart(1, &[]);
        c.has(*replicas.get(1).unwrap_or(&1), replicas);
        assert!(c.p().leader_epoch > LeaderEpoch(0) && c.p().unclean_epoch.is_none());
    }
}

#[test]
fn late_commands_of_a_dead_process_leave_the_living_one_alone() {
    let mut c = cluster(&[1, 2, 3]);
    let (late, id, epoch) = (c.registration(1, Policy::default()), BrokerId(1), c.epoch(1));
    c.fence(1);
    let living = c.registration(1, Policy::default());
    c.must(living.clone());
    c.ready(1, &[]);
    for late in [late, Command::FenceBroker { id, epoch }, Command::RetireBroker { id, epoch }] {
        assert_eq!(c.refusal(&late), Refusal::StaleBrokerEpoch(1));
    }
    c.must(c.isr(&[1, 2, 3]));
    c.must(living);
    c.ready(1, &[P]);
    assert!(c.0.is_live(id), "copies of its own commands change nothing either");
    c.has(2, &[1, 2, 3]);
}

#[test]
fn a_late_copy_does_not_revive_a_deleted_topic() {
    let mut c = cluster(&[1]);
    c.must(Command::DeleteTopic { id: TOPIC, drop_table: false });
    assert_eq!(c.refusal(&create("t", TOPIC, &[1])), Refusal::TopicDeleted);
}

#[test]
fn the_isr_stops_at_min_isr_and_only_its_live_members_lead() {
    let mut c = cluster(&[1, 2, 3]);
    for (dead, leader) in [(1, 2), (2, 3), (3, -1)] {
        c.fence(dead);
        c.has(leader, &[2, 3]);
    }
    c.unfence(1);
    c.has(-1, &[2, 3]);
    c.unfence(2);
    c.must(c.isr(&[2]));
    c.has(2, &[2, 3]);
    c.must(c.isr(&[2, 1]));
    c.has(2, &[1, 2]);
    assert_eq!(c.p().unclean_epoch, None);
}

#[test]
fn after_a_kill_of_all_any_member_that_returns_leads() {
    let mut c = cluster(&[1, 2]);
    c.start(1);
    c.fence(2);
    c.unfence(1);
    c.has(-1, &[1, 2]);
    c.ready(1, &[]);
    c.has(1, &[1, 2]);
}

#[test]
fn a_retired_broker_hands_over_and_stays_away() {
    let mut c = cluster(&[1, 2, 3]);
    c.must(Command::RetireBroker { id: BrokerId(1), epoch: c.epoch(1) });
    c.unfence(1);
    c.ready(1, &[]);
    c.must(c.isr(&[1, 2, 3]));
    c.has(2, &[2, 3]);
}

#[test]
fn a_proposal_that_is_turned_down_or_withdrawn_uses_up_its_epoch() {
    let mut c = cluster(&[1, 2, 3]);
    c.must(c.isr(&[1, 2]));
    let (before_restart, epoch) = (c.isr(&[1, 2, 3]), c.p().partition_epoch);
    c.restart(3, &[]);
    c.must(before_restart);
    let withdrawn = c.isr(&[1, 2, 3]);
    for members in [&[1, 2][..], &[2, 3], &[1, 1]] {
        c.must(c.isr(members));
    }
    c.must(withdrawn);
    c.has(1, &[1, 2]);
    assert_eq!(c.p().partition_epoch, epoch + 4);
}

#[test]
fn an_empty_disk_leads_only_when_an_operator_says_so() {
    let mut c = cluster(&[1, 2]);
    c.set(Resource::Topic("t".into()), Policy::UNCLEAN, "true");
    c.fence(2);
    c.restart(1, &[P]);
    c.has(-1, &[]);
    let mut forced = Cluster(c.0.clone());
    forced.must(forced.elect(true));
    forced.has(1, &[1]);
    assert!(forced.p().gone.is_empty());
    c.unfence(2);
    c.has(2, &[2]);
    assert_eq!(c.p().unclean_epoch, Some(c.p().leader_epoch));
}

#[test]
fn failed_logs_leave_the_isr_but_for_the_last() {
    let mut c = cluster(&[1, 2, 3]);
    let lose = |c: &Cluster, id| Command::LoseReplicas {
        id: BrokerId(id),
        epoch: c.epoch(id),
        lost: vec![(P, c.p().partition_epoch)],
    };
    let late = lose(&c, 1);
    (1..=3).for_each(|id| c.must(lose(&c, id)));
    c.has(3, &[3]);
    c.must(c.isr(&[1, 3]));
    c.must(late);
    c.has(3, &[1, 3]);
}

#[test]
fn a_preferred_leader_returns_only_from_the_isr() {
    let mut c = cluster(&[1, 2, 3]);
    let late = c.elect(false);
    c.fence(1);
    c.unfence(1);
    c.must(c.elect(false));
    c.must(c.elect(true));
    c.must(c.isr(&[1, 2, 3]));
    c.must(late);
    c.has(2, &[1, 2, 3]);
    c.must(c.elect(false));
    c.has(1, &[1, 2, 3]);
}

#[test]
fn defaults_are_the_clusters_and_the_more_careful_one_counts() {
    let min_isr = |c: &Cluster| c.0.min_isr(&c.0.topics[&TOPIC], c.p());
    assert_eq!([&[1][..], &[1, 2], &[1, 2, 3]].map(|r| min_isr(&cluster(r))), [1, 1, 2]);
    let mut c = cluster(&[1, 2, 3]);
    for (id, n, unclean) in [(1, 1, true), (2, 3, false)] {
        c.must(c.registration(id, Policy { min_isr: Some(n), unclean: Some(unclean) }));
        assert_eq!((min_isr(&c), c.0.defaults().allows_unclean()), (n as usize, unclean));
    }
    c.set(Resource::Broker(String::new()), Policy::MIN_ISR, "1");
    assert_eq!(min_isr(&c), 1);
    c.set(Resource::Topic("t".into()), Policy::MIN_ISR, "9");
    assert_eq!(min_isr(&c), 3);
}

#[test]
fn new_partitions_begin_with_the_live_replicas_and_others_are_not_copied() {
    let mut c = cluster(&[2, 3]);
    let before = c.0.clone();
    c.fence(1);
    assert_eq!(c.0.topics.unshared(&before.topics).count(), 0);
    assert_ne!(c.0.checksum(), before.checksum());
    c.must(create("u", TopicId(Uuid([2; 16])), &[1, 3]));
    let p = &c.0.topic("u").unwrap().partitions[0];
    assert_eq!((p.leader, &p.isr[..]), (BrokerId(3), &[BrokerId(3)][..]));
}

#[test]
fn a_log_of_level_0_replays_by_its_own_rules() {
    let mut c = Cluster(Image::default());
    let old = Command::RegisterBroker { id: BrokerId(1), broker: Broker::default() };
    [old.clone(), create("t", TOPIC, &[1]), old.clone()].into_iter().for_each(|command| c.must(command));
    assert_eq!(*c.p(), Partition::new(&[BrokerId(1)]));
    assert!(matches!(c.refusal(&Command::RaiseLevel { level: 1 }), Refusal::Level { broker: 1, .. }));
    c.restart(1, &[P]);
    c.has(1, &[1]);
    c.must(Command::RaiseLevel { level: 1 });
    assert!(matches!(c.refusal(&old), Refusal::Level { .. }));
}

#[test]
fn a_recovered_broker_serves_alone_until_others_have_caught_up() {
    let mut c = cluster(&[1, 2, 3]);
    c.fence(3);
    recover(&mut c.0, BrokerId(3));
    c.restart(3, &[]);
    c.has(3, &[3]);
    assert_eq!((c.p().unclean_epoch, c.0.next_producer_id), (Some(LeaderEpoch(1_000)), 1_000_000));
    assert_eq!((c.0.registered().count(), c.0.sole_writer), (1, Some(BrokerId(3))));
    c.restart(1, &[P]);
    assert_eq!(c.0.defaults().min_isr_of(c.p()), 1);
    c.must(c.isr(&[1, 3]));
    assert_eq!(c.0.defaults().min_isr_of(c.p()), 2);
    assert!(c.0.lake[&TOPIC].is_unverified);
    c.must(Command::TrustLakeTable { topic: TOPIC });
    assert!(!c.0.lake[&TOPIC].is_unverified);
}

#[test]
fn rows_outlast_a_clean_election_but_not_an_unclean_one() {
    let mut c = cluster(&[2, 1]);
    let as_follower = c.commit(1);
    c.fence(2);
    c.must(as_follower);
    let late = c.commit(1);
    c.fence(1);
    c.unfence(2);
    c.set(Resource::Broker(String::new()), Policy::UNCLEAN, "true");
    c.unfence(1);
    assert_eq!(c.refusal(&late), Refusal::LakeEpoch(0));
    assert_eq!(converts(&c.0, BrokerId(1), P), None, "its log may not be cut yet");
    c.must(c.isr(&[2, 1]));
    c.must(c.commit(1));
}

#[test]
fn only_the_present_start_of_the_sole_writer_commits_and_removes_files() {
    let mut c = cluster(&[1, 2, 3]);
    assert_eq!([1, 2].map(|id| may_remove_files(&c.0, BrokerId(id))), [true, false]);
    assert_eq!(c.refusal(&c.commit(2)), Refusal::NotSoleWriter(2));
    let late = c.commit(1);
    c.start(1);
    assert_eq!(c.refusal(&late), Refusal::StaleBrokerEpoch(1), "the start has removed its files");
}

#[test]
fn the_refusal_of_a_second_copy_does_not_lose_the_first() {
    let mut c = cluster(&[1]);
    let commit = c.commit(1);
    assert_eq!(fate(&c.0, TOPIC, 0, "0", None), Fate::Open);
    c.must(commit.clone());
    let refused = Outcome::Refused(c.refusal(&commit));
    assert_eq!(
        ["0", "other"].map(|file| fate(&c.0, TOPIC, 0, file, Some(&refused))),
        [Fate::Committed, Fate::Lost]
    );
    c.must(c.commit(1));
    assert_eq!(fate(&c.0, TOPIC, 0, "0", Some(&refused)), Fate::Open);
}

#[test]
fn a_leader_hands_over_only_to_a_live_member() {
    let mut c = cluster(&[1, 2, 3]);
    let hand_over = |c: &mut Cluster, to: i32| {
        let mut command = c.isr(&[]);
        let Command::AlterPartitions { changes, .. } = &mut command else { panic!("another command") };
        changes[0].successor = Some(BrokerId(to));
        c.must(command);
    };
    c.must(c.isr(&[1, 2]));
    c.fence(2);
    hand_over(&mut c, 2);
    hand_over(&mut c, 3);
    c.has(1, &[1, 2]);
    c.unfence(2);
    hand_over(&mut c, 2);
    c.has(2, &[1, 2]);
}
