//! Followers that serve consumers, and replicas whose disks are unhealthy.

use crate::cache_test::large;
use crate::rig_test::{Cluster, ID};
use metadata::Command;
use protocol::ids::BrokerId;
use rules::partition::{Ack, Refuse};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::LogConfig;
use storage::dir::Trouble;

fn lent_to(c: &Cluster, n: i32, offset: i64) -> Option<i64> {
    c.at(n).lend(c.now.mono_ms, -1, offset).map(|l| l.ends.high_watermark)
}

fn nearest(c: &Cluster, near: &[i32], offset: i64) -> Option<i32> {
    let near: Vec<BrokerId> = near.iter().map(|n| BrokerId(*n)).collect();
    c.at(1).nearest(-1, &near, offset).map(|id| id.0)
}

fn ail(c: &Cluster, n: i32, trouble: Option<Trouble>) {
    c.nodes[&n].dirs()[0].health.set_trouble(trouble);
}

/// Longer than a follower may lag.
fn settle_long(c: &mut Cluster) {
    (0..5).for_each(|_| c.settle());
}

fn leader(c: &Cluster) -> (i32, i32) {
    let p = c.image.partition(ID).unwrap();
    (p.leader.0, p.leader_epoch.0)
}

#[test]
fn only_a_follower_with_readers_hears_of_a_high_watermark_at_once() {
    let mut c = Cluster::new();
    assert_eq!(lent_to(&c, 2, 1), Some(1));
    c.put(1, "b");
    c.catch_up(2, 1);
    assert_eq!(lent_to(&c, 2, 2), Some(1), "broker 3 lacks the record");
    let reader = Arc::default();
    c.at(2).park_fetch(Arc::clone(&reader), |_| false).unwrap();
    c.connection(2, 1).session_woken.store(false, Ordering::Relaxed);
    c.catch_up(3, 1);
    assert!(c.connection(2, 1).session_woken.load(Ordering::Relaxed));
    c.fetch(2, 1);
    assert_eq!([2, 3].map(|n| c.at(n).ends().high_watermark), [2, 1]);
    assert!(reader.load(Ordering::Relaxed));

    // A minute without a reader.
    (0..17).for_each(|_| c.settle());
    c.put(1, "c");
    c.catch_up(2, 1);
    c.catch_up(3, 1);
    c.fetch(2, 1);
    assert_eq!([1, 2].map(|n| c.at(n).ends().high_watermark), [3, 2]);
}

#[test]
fn the_leader_names_the_furthest_follower_that_would_serve() {
    let mut c = Cluster::new();
    c.put(1, "b");
    c.catch_up(3, 1);
    assert_eq!([0, 2, 3].map(|offset| nearest(&c, &[2, 3], offset)), [Some(3), Some(3), None]);
    assert_eq!([1, 2].map(|offset| nearest(&c, &[2], offset)), [Some(2), None]);
    assert_eq!([1, 2].map(|offset| lent_to(&c, 2, offset)), [Some(1), None]);
    assert!(c.at(2).lend(0, 7, 0).is_none() && c.at(1).nearest(7, &[BrokerId(2)], 0).is_none());
    c.fence(3);
    c.unfence(3);
    c.catch_up(3, 1);
    assert_eq!((nearest(&c, &[3], 0), lent_to(&c, 3, 0)), (None, None), "it is not in the ISR");
}

#[test]
fn a_follower_serves_nothing_until_the_new_leader_has_agreed() {
    let mut c = Cluster::new();
    c.fence(1);
    assert_eq!((leader(&c).0, lent_to(&c, 3, 0)), (2, None));
    c.catch_up(3, 2);
    assert_eq!(lent_to(&c, 3, 0), Some(1));
}

#[test]
fn a_follower_vouches_for_its_log_only_once_the_new_leader_has_agreed() {
    let mut c = Cluster::new();
    c.fence(1);
    assert_eq!([2, 3].map(|n| c.at(n).may_vouch()), [true, false]);
    c.catch_up(3, 2);
    assert!(c.at(3).may_vouch());
}

#[test]
fn an_idle_replica_deletes_the_segments_that_its_start_has_scanned() {
    let mut c = Cluster::new();
    for _ in 0..8 {
        c.put(1, "bcdefghijk");
        c.settle();
    }
    c.start(2);
    c.settle();
    c.reconfigure(2, |config| config.retention_bytes = 1);
    let check = || {
        c.disk(2);
        c.at(2).enforce_retention(c.now.wall_ms, i64::MAX).unwrap()
    };
    assert!(check() + check() > 0);
}

#[test]
fn the_leader_learns_what_an_idle_follower_has_deleted() {
    let mut c = Cluster::new();
    for _ in 0..4 {
        c.put(1, "bcdefghijk");
        c.settle();
    }
    let brief = crate::config::PartitionConfig { retention_bytes: 1, ..(**c.at(2).config.load()).clone() };
    c.at(2).config.store(Arc::new(brief));
    assert!(c.at(2).enforce_retention(c.now.wall_ms, i64::MAX).unwrap() > 0);
    assert_eq!(lent_to(&c, 2, 0), None);
    c.settle();
    assert_eq!([0, 41].map(|offset| nearest(&c, &[2], offset)), [None, Some(2)]);
}

#[test]
fn a_leader_with_an_unhealthy_disk_leaves_lead_and_isr_in_one_entry_and_returns_when_it_is_well() {
    let mut c = Cluster::new();
    c.put(1, "b");
    c.catch_up(3, 1);
    ail(&c, 1, Some(Trouble::Slow));
    let [command] = &c.tick(1, 0)[..] else { panic!("one command") };
    assert!(c.tick(1, 200).is_empty(), "it is not repeated at once");
    c.apply(command.clone());
    assert_eq!((leader(&c), c.isr()), ((3, 1), vec![2, 3]));
    let answer = c.put(3, "c");
    settle_long(&mut c);
    assert_eq!(*answer.lock(), Some(Ack::Stored { base_offset: 2 }));
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean: false, partitions });
    assert_eq!((leader(&c), c.isr(), c.at(1).ends().log_end), ((3, 1), vec![2, 3], 3));
    ail(&c, 1, None);
    c.converges_at(3);
}

#[test]
fn a_follower_with_an_unhealthy_disk_leaves_an_idle_partition_and_returns_when_it_is_needed() {
    let mut c = Cluster::new();
    ail(&c, 3, Some(Trouble::Slow));
    settle_long(&mut c);
    assert_eq!(c.isr(), [1, 2]);
    c.kill(2);
    c.fence(2);
    c.settle();
    assert_eq!(c.isr(), [1, 3]);
}

#[test]
fn a_damaged_follower_of_an_idle_partition_leaves_and_copies_anew() {
    let mut c = Cluster::new();
    c.put(1, "b");
    c.converges_at(2);
    c.at(3).set_damaged("a bit has flipped");
    settle_long(&mut c);
    c.converges_at(2);
    assert_eq!((c.at(3).why_offline(), c.isr().len()), (None, 3));
}

/// The leader has given up its log, and all others have left the ISR before its own wish to leave arrives.
fn damaged_leader_left_alone() -> Cluster {
    let mut c = Cluster::new();
    c.at(1).copy_anew("a bit has flipped");
    let late = c.tick(1, 1);

    for n in [2, 3] {
        c.at(n).set_damaged("its folder is missing");
        c.tick(n, 1).into_iter().for_each(|command| c.apply(command));
    }
    late.into_iter().for_each(|command| c.apply(command));
    assert_eq!(c.isr(), [1]);
    c
}

#[test]
fn a_leader_that_wanted_a_better_copy_leads_on_when_it_is_left_alone() {
    let mut c = damaged_leader_left_alone();
    settle_long(&mut c);
    assert_eq!((c.at(1).why_offline(), c.isr().len()), (None, 3));
    assert!(c.at(1).reader().is_suspected(), "its damage is looked at again");

    let answer = c.put(1, "b");
    c.settle();
    assert_eq!(*answer.lock(), Some(Ack::Stored { base_offset: 1 }));
}

#[test]
fn a_leader_that_wanted_a_better_copy_leads_on_when_it_becomes_the_only_replica() {
    let mut c = Cluster::new();
    c.at(1).copy_anew("a bit has flipped");
    c.move_to(&[1]);

    assert_eq!((c.isr(), c.at(1).why_offline()), (vec![1], None));
}

#[test]
fn a_leader_that_became_the_only_replica_after_the_healing_looked_keeps_its_log() {
    let mut c = Cluster::new();
    c.move_to(&[1]);
    let is_given_up = c.at(1).copy_anew("a bit has flipped");

    assert_eq!(c.at(1).why_offline(), None);
    assert!(!is_given_up);
}

#[test]
fn a_leader_that_is_left_alone_stays_offline_if_its_log_has_failed_since() {
    let mut c = damaged_leader_left_alone();
    c.at(1).set_damaged("it ends before its table");
    settle_long(&mut c);

    assert!(c.at(1).why_offline().is_some());
}

#[test]
fn a_follower_with_an_unhealthy_disk_leaves_at_once_but_of_two_only_one() {
    let mut c = Cluster::new();
    [2, 3].into_iter().for_each(|n| ail(&c, n, Some(Trouble::Full)));
    let wishes = [c.tick(3, 1), c.tick(2, 1)].concat();
    assert_eq!(wishes.len(), 2);
    wishes.into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr(), c.tick(2, 5_000)), (vec![1, 2], vec![]));
}

#[test]
fn brokers_that_all_ail_keep_the_partition_going_and_the_lead_at_rest() {
    let mut c = Cluster::new();
    (1..=3).for_each(|n| ail(&c, n, Some(Trouble::Slow)));
    settle_long(&mut c);
    let settled = leader(&c);
    let answer = c.put(settled.0, "b");
    settle_long(&mut c);
    assert_eq!((leader(&c), c.isr().len()), (settled, 2));
    assert_eq!(*answer.lock(), Some(Ack::Stored { base_offset: 1 }));
}

#[test]
fn a_leader_with_an_unhealthy_disk_does_not_count_on_a_member_that_came_back_with_less() {
    let mut c = Cluster::new();
    c.kill(2);
    std::fs::remove_dir_all(c.folder(2).parent().unwrap()).unwrap();
    c.start(2);
    c.ask(2, 1);
    assert_eq!((c.isr(), c.at(1).followers()[0].end), (vec![1, 2, 3], 0));
    ail(&c, 1, Some(Trouble::Full));
    c.tick(1, 200).into_iter().for_each(|command| c.apply(command));
    assert_eq!(leader(&c), (1, 0));
}

/// Broker 2 alone has copied offset 2, and its disk has not begun to write that. `None` where nothing is written directly.
fn writing() -> Option<Cluster> {
    let mut c = Cluster::new();
    c.reconfigure(2, |config| (config.log, config.clean) = (LogConfig::default(), None));
    c.produce(1, &large());
    c.settle();
    c.produce(1, &large());
    c.disk(1);
    (0..3).for_each(|_| c.fetch(2, 1));
    assert_eq!((c.at(2).ends().durable_end, c.at(2).ends().log_end), (2, 3));

    let is_writing = c.writes_directly();
    if !is_writing {
        // Not `eprintln!`, whose output is hidden when a test passes.
        let line = format!("SKIPPED {}: no ext4 or XFS\n", std::thread::current().name().unwrap());
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
    }
    is_writing.then_some(c)
}

#[test]
fn a_follower_serves_no_consumer_during_a_direct_write_and_begins_no_further_one() {
    let Some(mut c) = writing() else { return };
    assert_eq!(lent_to(&c, 2, 0), None);
    c.disk(2);
    c.produce(1, &large());
    (0..3).for_each(|_| c.fetch(2, 1));
    assert_eq!((c.at(2).ends().log_end, lent_to(&c, 2, 0)), (4, Some(2)));
}

#[test]
fn who_is_elected_during_a_direct_write_touches_its_log_only_afterwards() {
    let Some(mut c) = writing() else { return };
    c.fence(1);
    (0..3).for_each(|_| c.fetch(3, 2));
    assert_eq!((leader(&c).0, c.at(2).check_epoch(-1)), (2, Err(Refuse::NotLeader)));
    assert_eq!(c.at(3).ends().log_end, 2);
    c.disk(2);
    c.fetch(3, 2);
    assert_eq!((c.at(2).check_epoch(-1), c.at(3).ends().log_end), (Ok(()), 3));
}

#[test]
fn who_is_elected_during_a_direct_write_that_hangs_hands_over() {
    let Some(mut c) = writing() else { return };
    c.fence(1);
    c.unfence(1);
    assert_eq!(leader(&c).0, 2);
    ail(&c, 2, Some(Trouble::Slow));
    for _ in 0..5 {
        for n in [1, 3] {
            c.fetch(n, 2);
            c.disk(n);
        }
        c.tick(2, 200).into_iter().for_each(|command| c.apply(command));
    }
    assert_eq!((leader(&c).0, c.isr(), c.at(2).ends().durable_end), (1, vec![1, 3], 2));
}

#[test]
fn a_damaged_replica_keeps_its_log_while_its_leader_may_take_it_back() {
    let mut c = Cluster::new();
    c.at(3).set_damaged("a bit has flipped");
    c.tick(3, 1).into_iter().for_each(|command| c.apply(command));
    // By the last fetch before the damage was found.
    let late = c.tick(1, 1);
    assert_eq!((c.isr(), late.len()), (vec![1, 2], 1));
    c.tick(2, 1_000);
    c.catch_up(3, 1);
    late.into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr(), c.batches(3).len()), (vec![1, 2, 3], 1), "it could be elected");
    c.settle();
    c.converges_at(1);
}
