//! Three brokers and a shared lake: who converts and owns, and whose commits count.

use super::*;
use crate::command::LakeMove;
use crate::image::Broker;
use crate::machine::apply;
use protocol::ids::{PartitionIndex, TopicPartition, Uuid};

const TOPIC: TopicId = TopicId(Uuid([1; 16]));
const URI: &str = "s3://lake";

struct Cluster(Image);

/// The partitions are on brokers 1 and 2, on 2 and 1, and on 3.
fn cluster(level: u32) -> Cluster {
    let mut c = Cluster(Image::default());
    (1..=3).for_each(|id| c.restart(id));
    c.must(Command::RaiseLevel { level });
    let assignment =
        [&[1, 2][..], &[2, 1], &[3]].map(|ids| ids.iter().copied().map(BrokerId).collect()).into();
    c.must(Command::CreateTopic { name: "t".into(), id: TOPIC, assignment, configs: vec![] });
    c.must(Command::CreateLakeTable { topic: TOPIC, table: "t".into(), location: "t".into() });
    c
}

fn begin() -> LakeSharing {
    LakeSharing::Begin { namespace: "lipno".into(), now_ms: 500 }
}

fn shared() -> Cluster {
    let mut c = cluster(MOVES_LEVEL);
    c.must(c.says(1, begin()));
    (2..=3).for_each(|id| c.must(c.says(id, LakeSharing::Join)));
    c
}

impl Cluster {
    #[track_caller]
    fn must(&mut self, command: Command) {
        assert_eq!(apply(&mut self.0, &command), Outcome::Done, "{command:?}");
        let stored = serde_json::from_slice::<Image>(&serde_json::to_vec(&self.0).unwrap()).unwrap();
        assert_eq!(stored.loaded(), self.0);
    }

    #[track_caller]
    fn refusal(&mut self, command: &Command) -> Refusal {
        let before = self.0.clone();
        let Outcome::Refused(why) = apply(&mut self.0, command) else { panic!("accepted: {command:?}") };
        assert_eq!(self.0, before);
        why
    }

    fn epoch(&self, id: i32) -> i64 {
        self.0.brokers[&BrokerId(id)].epoch
    }

    fn restart(&mut self, n: i32) {
        let (id, incarnation) = (BrokerId(n), Uuid([self.0.version as u8 + 1; 16]));
        let broker = Broker {
            incarnation,
            raft_node: self.0.removed.len() as u64,
            level: MOVES_LEVEL,
            ..Broker::default()
        };
        self.must(Command::StartBroker { id, broker, replaces: self.0.brokers.get(&id).map(|b| b.epoch) });
        self.must(Command::ReadyBroker { id, epoch: self.epoch(n), gone: vec![] });
    }

    fn fence(&mut self, id: i32) {
        self.must(Command::FenceBroker { id: BrokerId(id), epoch: self.epoch(id) });
    }

    fn says(&self, id: i32, change: LakeSharing) -> Command {
        Command::ShareLake { id: BrokerId(id), epoch: self.epoch(id), uri: URI.into(), change }
    }

    fn signed(&self, id: i32, command: Command) -> Command {
        owners::signed(
            BrokerId(id),
            self.epoch(id),
            owners::term(&self.0, BrokerId(id)).unwrap_or(0),
            command,
        )
    }

    /// Ten more rows of a partition, or a merge.
    fn commit(&self, id: i32, partition: Option<i32>, append_ms: Option<i64>) -> Command {
        let table = &self.0.lake[&TOPIC];
        let rows = |partition| {
            let from = table.offsets.get(&partition).copied();
            let start = from.unwrap_or(0);
            LakeMove { partition, from, start, to: start + 10, leader_epoch: None, append_ms, rows: None }
        };
        let command = Command::CommitLakeTable {
            topic: TOPIC,
            base: table.version,
            metadata: table.version.to_string(),
            moves: partition.map(rows).into_iter().collect(),
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: vec![],
            checked: None,
            arranged: None,
        };
        self.signed(id, command)
    }

    /// The converters, the owner and the pinned broker; 0 is nobody.
    fn roles(&self) -> (Vec<i32>, i32, i32) {
        let (image, n) = (&self.0, |id: Option<BrokerId>| id.map_or(0, |id| id.0));
        let converters = image.topics[&TOPIC].partitions.iter().map(|p| n(owners::converter(image, p)));
        (converters.collect(), n(owners::owner(image, TOPIC)), n(owners::pinned(image)))
    }
}

#[test]
fn only_the_sole_writer_shares_the_lake_and_only_at_its_level() {
    let mut old = cluster(MOVES_LEVEL - 1);
    assert!(matches!(old.refusal(&old.says(1, begin())), Refusal::Level { .. }));
    let mut c = cluster(MOVES_LEVEL);
    assert_eq!(c.refusal(&c.says(2, begin())), Refusal::NotSoleWriter(2));
    assert_eq!(c.refusal(&c.says(2, LakeSharing::Join)), Refusal::NotLakeWriter(2));
    assert_eq!(c.roles(), (vec![1, 1, 0], 1, 1));
    let begun_alone = c.commit(1, Some(1), None);
    c.must(c.says(1, begin()));
    assert_eq!(c.roles(), (vec![1, 1, 0], 1, 1), "nobody else reaches it yet");
    assert!(!owners::may_remove_files(&c.0, BrokerId(1)));
    assert_eq!(c.refusal(&c.commit(2, Some(1), None)), Refusal::NotLakeWriter(2));
    (2..=3).for_each(|id| c.must(c.says(id, LakeSharing::Join)));
    c.must(c.says(1, begin()));
    assert_eq!(c.roles(), (vec![1, 2, 3], 1, 0), "a late copy changes nothing");
    c.must(begun_alone);
}

#[test]
fn the_owner_moves_and_the_old_one_is_refused() {
    let mut c = shared();
    assert_eq!(c.refusal(&c.commit(2, None, None)), Refusal::NotLakeOwner(2));
    let merge = c.commit(1, None, None);
    c.fence(1);
    assert_eq!(c.roles(), (vec![2, 2, 3], 2, 0));
    let topic = TOPIC;
    let more =
        [Command::SweepLakeTable { topic }, Command::ForgetLakeTable { topic }].map(|m| c.signed(1, m));
    for late in more.iter().chain([&merge]) {
        assert_eq!(c.refusal(late), Refusal::NotLakeOwner(1));
    }
    c.must(c.commit(2, None, None));
    c.fence(2);
    assert_eq!(c.roles(), (vec![0, 0, 3], 3, 0));
    c.must(Command::DeleteTopic { id: TOPIC, drop_table: false });
    assert_eq!(owners::owner(&c.0, TOPIC), Some(BrokerId(3)), "a table without a topic has one, too");
}

#[test]
fn a_sweep_voids_for_good_what_a_silent_broker_holds() {
    let mut c = shared();
    let (of_silent, of_live) = (c.commit(3, Some(2), None), c.commit(2, Some(1), None));
    c.fence(3);
    c.must(c.signed(1, Command::SweepLakeTable { topic: TOPIC }));
    c.must(Command::UnfenceBroker { id: BrokerId(3), epoch: c.epoch(3) });
    assert_eq!(owners::writers(&c.0).count(), 2);
    assert_eq!(c.refusal(&of_silent), Refusal::NotLakeWriter(3));
    c.must(c.says(3, LakeSharing::Join));
    assert_eq!(c.refusal(&of_silent), Refusal::NotLakeWriter(3));
    c.must(of_live);
    c.must(c.commit(3, Some(2), None));
}

#[test]
fn every_start_joins_anew_and_the_last_to_leave_is_the_sole_writer() {
    let mut c = shared();
    c.restart(3);
    assert_eq!(c.roles(), (vec![1, 2, 0], 1, 0));
    let other =
        Command::ShareLake { id: BrokerId(3), epoch: c.epoch(3), uri: "x".into(), change: LakeSharing::Join };
    assert_eq!(c.refusal(&other), Refusal::NotLakeWriter(3));
    c.must(c.says(3, LakeSharing::Trouble { why: "away".into() }));
    assert_eq!(owners::members(&c.0).count(), 3);
    for id in [1, 3, 2] {
        assert!(c.0.shared_lake.is_some());
        c.restart(id);
        c.must(c.says(id, LakeSharing::Leave { why: "another lake.url".into() }));
    }
    assert_eq!(c.roles(), (vec![2, 2, 0], 2, 2));
    assert!(owners::may_remove_files(&c.0, BrokerId(2)));
}

#[test]
fn the_next_converter_knows_the_last_append_time() {
    let mut c = shared();
    let last = |c: &Cluster| {
        owners::last_append_ms(&c.0, TopicPartition { topic: TOPIC, partition: PartitionIndex(0) })
    };
    assert_eq!(last(&c), None);
    c.must(c.commit(1, Some(0), None));
    assert_eq!(last(&c), Some(500), "the sole writer had begun these rows alone");
    c.must(c.commit(2, Some(0), Some(700)));
    assert_eq!(last(&c), Some(700));
}

#[test]
fn the_sole_writer_can_be_decommissioned_once_another_broker_has_joined() {
    let mut c = cluster(MOVES_LEVEL);
    c.must(c.says(1, begin()));
    c.must(Command::DeleteTopic { id: TOPIC, drop_table: false });
    c.must(Command::SetDuty { id: BrokerId(1), duty: crate::Duty::Leaving });
    let remove = Command::RemoveBroker { id: BrokerId(1), epoch: c.epoch(1) };
    assert_eq!(c.refusal(&remove), Refusal::BrokerInUse(1));
    c.must(c.says(3, LakeSharing::Join));
    c.must(remove);
    c.restart(1);
    assert_eq!(
        Vec::from_iter(owners::members(&c.0)),
        [BrokerId(3)],
        "a new broker with its id has proved nothing"
    );
}
