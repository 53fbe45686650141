//! Replicas that are moved away and back: their logs, what their leader believes of them, and their throttle.

use crate::cache_test::{large, one_record};
use crate::rig_test::{Cluster, ID};
use crate::throttles::Rates;
use metadata::{Command, LakeTable, Reassignment};
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use rules::partition::Ack;
use std::sync::Arc;

impl Cluster {
    pub fn move_to(&mut self, to: &[i32]) {
        let (partition_epoch, to) =
            (self.image.partition(ID).unwrap().partition_epoch, to.iter().copied().map(BrokerId).collect());
        let moves = vec![Reassignment { partition: ID, partition_epoch, to, elects: false }];
        self.apply(Command::MoveReplicas { moves, is_given: true });
    }

    /// Broker 3 has lost its replica, and its log is removed.
    pub fn without_third() -> Cluster {
        let mut c = Cluster::new();
        c.move_to(&[1, 2]);
        c.disk(3);
        assert!(c.nodes[&3].get(ID).is_none() && !c.folder(3).exists() && !c.nodes[&3].is_replicated());
        c
    }
}

#[test]
fn a_replica_comes_back_before_or_after_its_log_is_removed() {
    for mut c in [Cluster::without_third(), Cluster::new()] {
        c.move_to(&[1, 2]);
        c.put(1, "b");
        c.move_to(&[1, 2, 3]);
        c.converges_at(2);
    }
}

#[test]
fn a_log_that_was_moved_away_during_a_stop_goes_at_the_start() {
    let mut c = Cluster::new();
    c.checkpoint(3);
    c.kill(3);
    c.move_to(&[1, 2]);
    c.start(3);
    assert!(!c.folder(3).exists() && c.nodes[&3].dirs()[0].listed().is_empty());
    c.move_to(&[1, 2, 3]);
    c.converges_at(1);
}

#[test]
fn the_journal_brings_nothing_back_from_a_former_life() {
    for restarts in [false, true] {
        let mut c = Cluster::new();
        // Only broker 3 gets it, by the journal; it is lost when 2 leads.
        c.put(1, "x");
        c.catch_up(3, 1);
        c.move_to(&[2]);
        c.disk(1);
        c.disk(3);
        if restarts {
            c.start(3);
        }
        c.move_to(&[1, 2, 3]);
        c.settle();
        c.start(3);
        assert_eq!((c.at(3).why_offline(), c.at(3).ends().log_end), (None, 1));
        c.converges_at(1);
    }
}

#[test]
fn a_kill_between_the_new_folder_and_its_generation_brings_nothing_back() {
    // The journal has the former log's end, or all of it.
    for checkpoints in [true, false] {
        let mut c = Cluster::new();
        if checkpoints {
            c.checkpoint(3);
        }
        c.put(1, "b");
        c.catch_up(3, 1);
        c.move_to(&[1, 2]);
        c.disk(3);
        c.move_to(&[1, 2, 3]);
        std::fs::create_dir(c.folder(3)).unwrap();
        c.start(3);
        assert_eq!((c.at(3).why_offline(), c.at(3).ends().log_end), (None, 0));
        c.converges_at(2);
    }
}

#[test]
fn a_leader_that_missed_the_removal_does_not_believe_the_former_log() {
    let mut c = Cluster::new();
    let leader = c.nodes.remove(&1).unwrap();
    c.move_to(&[1, 2]);
    c.disk(3);
    c.nodes.insert(1, leader);
    c.move_to(&[1, 2, 3]);
    c.tick(1, 200).into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr(), c.at(3).ends().log_end), (vec![1, 2], 0));
    c.converges_at(1);
}

#[test]
fn a_cached_log_is_synced_when_it_gets_followers() {
    let mut c = Cluster::new();
    c.move_to(&[1]);
    assert_eq!(
        *c.put(1, "b").lock(),
        Some(Ack::Stored { base_offset: 1 }),
        "alone, it answers from the cache"
    );
    c.move_to(&[1, 2, 3]);
    c.converges_at(2);
}

#[test]
fn each_throttle_holds_a_newcomer_back_but_no_member() {
    let (none, slow) = (Rates::default(), Some(100));
    for (at, rates) in [
        (3, Rates { moves: slow, ..none }),
        (3, Rates { follower: slow, ..none }),
        (1, Rates { leader: slow, ..none }),
    ] {
        let mut c = Cluster::without_third();
        let acks: Vec<_> = ["b", "c", "d", "e"].iter().map(|key| c.put(1, key)).collect();
        [at, 2].iter().for_each(|n| c.nodes[n].set_rates(c.now, rates));
        c.move_to(&[1, 2, 3]);
        c.catch_up(2, 1);
        assert!(acks.iter().all(|ack| ack.lock().is_some()), "{rates:?}");
        // A batch has some 170 bytes, and this takes 3.6 s.
        c.settle();
        assert!((1..5).contains(&c.at(3).ends().log_end), "{rates:?}: {:?}", c.at(3).ends());
        c.nodes[&at].set_rates(c.now, none);
        c.converges_at(5);
    }
}

/// The milliseconds that 107,000 bytes in batches of one record take to move at 10,000 a second, shared with so many brokers,
/// while a record of `len` bytes is produced in each round trip of 16 ms; `None` if it is more than 32 s.
fn ms_of_a_move_beside(len: usize, moves_shared_with: u32) -> Option<i64> {
    let mut c = Cluster::without_third();
    // An answer ends with its segment.
    let widen = |c: &Cluster, n| c.reconfigure(n, |config| config.log = storage::LogConfig::default());
    widen(&c, 1);
    (0..100).for_each(|_| drop(c.produce(1, &one_record(1_000))));
    c.nodes[&3].set_rates(c.now, Rates { moves: Some(10_000), moves_shared_with, ..Rates::default() });
    c.move_to(&[1, 2, 3]);
    (1..=3).for_each(|n| widen(&c, n));
    (0..32_000).step_by(16).find(|_| {
        c.produce(1, &one_record(len));
        c.fetch(3, 1);
        c.disk(3);
        c.catch_up(2, 1);
        c.tick(1, 16).into_iter().for_each(|command| c.apply(command));
        c.isr() == [1, 2, 3]
    })
}

#[test]
fn the_throttle_holds_beside_small_records_and_beside_six_times_its_rate() {
    for len in [1, 1_000] {
        let ms = ms_of_a_move_beside(len, 0);
        assert!(ms.is_some_and(|ms| (9_000..13_000).contains(&ms)), "{len}: {ms:?}");
    }
}

#[test]
fn a_move_takes_longer_at_a_shared_rate() {
    let [whole, half] = [0, 1].map(|others| ms_of_a_move_beside(1, others).unwrap());
    // Less than twice as long, because no pause follows the last piece.
    assert!((150..=200).contains(&(half * 100 / whole)), "{whole} and {half} ms");
}

#[test]
fn a_returned_replica_that_was_elected_empty_opens_empty() {
    let mut c = Cluster::without_third();
    c.move_to(&[1, 2, 3]);
    [1, 2].into_iter().for_each(|n| c.fence(n));
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean: true, partitions });
    c.start(3);
    assert_eq!((c.at(3).why_offline(), c.isr()), (None, vec![3]));
}

#[test]
fn a_return_after_a_restart_begins_above_a_life_that_left_no_trace() {
    let mut c = Cluster::without_third();
    c.checkpoint(3);
    c.checkpoint(3);
    c.start(3);
    c.move_to(&[1, 2, 3]);
    c.converges_at(1);
    c.start(3);
    assert!(c.at(3).reader().generation() > 1);
}

#[test]
fn a_returned_replica_has_a_folder_before_it_counts() {
    let mut c = Cluster::without_third();
    c.move_to(&[1, 2, 3]);
    for _ in 0..3 {
        c.fetch(3, 1);
        c.tick(1, 200);
    }
    assert_eq!(c.at(1).followers().last().map(|f| (f.id.0, f.end)), Some((3, -1)), "it has not asked yet");
    c.disk(3);
    assert!(c.folder(3).join("cuts").exists());
    c.converges_at(1);
}

#[test]
fn a_follower_that_has_not_heard_of_a_deletion_is_told_of_no_bad_disk() {
    let mut c = Cluster::new();
    let follower = c.nodes.remove(&2).unwrap();
    c.apply(Command::DeleteTopic { id: ID.topic, drop_table: false });
    c.nodes.insert(2, follower);
    c.tick(1, 1_000);
    let response = c.ask(2, 1).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER.0);
}

#[test]
fn a_new_replica_keeps_at_most_the_end_of_its_log_in_the_page_cache() {
    let mut c = Cluster::without_third();
    for _ in 0..2 {
        c.produce(1, &large());
        c.catch_up(2, 1);
    }
    c.move_to(&[1, 2, 3]);
    c.settle();
    assert_eq!(c.isr(), [1, 2, 3]);
    assert!(c.is_cached(2, 1), "a member's records");
    assert_eq!(c.is_cached(3, 2), !c.writes_directly(), "the newest ones");
    assert_eq!(c.is_cached(3, 1), c.caches_everything());
}

#[test]
fn records_that_a_newcomer_needs_from_disk_hold_no_response_up() {
    let mut c = Cluster::without_third();
    c.move_to(&[1, 2, 3]);
    [2, 3].into_iter().for_each(|n| c.connection(n, 1).session.is_resident = |_| false);
    c.settle();
    let (ticket, slice, steps) = c.connection(3, 1).session.next_load().unwrap();
    assert!(c.connection(3, 1).session.next_load().is_none(), "read once, however often it is asked for");
    c.fetch(3, 1);
    c.tick(1, 1_000);
    let empty = c.ask(3, 1).unwrap();
    assert!(empty.responses.is_empty() && c.at(3).ends().log_end == 0);
    c.deliver(3, 1, &empty);
    let ack = c.put(1, "b");
    c.catch_up(2, 1);
    assert!(
        ack.lock().is_some() && c.connection(2, 1).session.next_load().is_none(),
        "a member gets them at once"
    );

    c.connection(3, 1).session.loaded(ticket, slice.read_once(steps));
    c.settle();
    assert_eq!(c.at(3).ends().log_end, 1);
    let (second, ..) = c.connection(3, 1).session.next_load().unwrap();
    c.connection(3, 1).session.loaded(second, Err(std::io::Error::other("a bad block")));
    let refused = c.ask(3, 1).unwrap();
    assert_eq!(refused.responses[0].partitions[0].error_code, ErrorCode::KAFKA_STORAGE_ERROR.0);
    c.deliver(3, 1, &refused);
    c.connection(3, 1).session.is_resident = |_| true;
    c.converges_at(2);
}

#[test]
fn an_only_replica_that_was_wiped_can_be_elected_after_any_number_of_starts() {
    for starts in 1..=2 {
        let mut c = Cluster::new();
        c.move_to(&[3]);
        c.settle();
        let table = LakeTable { offsets: [(0, 1)].into(), ..LakeTable::default() };
        c.image.lake.insert(ID.topic, Arc::new(table));
        c.wipe(3);
        (0..starts).for_each(|_| c.start(3));
        assert!(c.isr().is_empty());
        let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
        c.apply(Command::ElectLeaders { unclean: true, partitions });
        assert_eq!(c.at(3).why_offline(), None, "after {starts} starts");
        assert_eq!(*c.put(3, "b").lock(), Some(Ack::Stored { base_offset: 1 }));
    }
}

#[test]
fn a_newcomer_that_lost_its_folder_does_not_rest_on_the_checkpoint_of_that() {
    let mut c = Cluster::new();
    // It has had a log and a checkpoint, and the image knows of no removal.
    c.checkpoint(3);
    c.kill(3);
    let mut topic = metadata::Topic::clone(&c.image.topics[&ID.topic]);
    topic.partitions[0].isr.retain(|id| id.0 != 3);
    topic.partitions[0].adding.push(BrokerId(3));
    c.image.topics.insert(ID.topic, Arc::new(topic));
    std::fs::remove_dir_all(c.folder(3)).unwrap();
    c.start(3);
    assert_eq!((c.at(3).why_offline(), c.at(3).reader().generation()), (None, 1));
}
