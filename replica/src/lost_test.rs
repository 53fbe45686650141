//! Replicas whose folder is lost soon after a restart, while only the journal knew their log.

use crate::rig_test::{Cluster, ID};
use metadata::Command;
use std::path::PathBuf;
use std::time::Duration;
use storage::dir::CheckpointTimer;

/// Kills broker 3 and lets its log dir begin a new journal, long before a checkpoint is due.
fn restart_third(c: &mut Cluster) {
    c.start(3);
    let dir = &c.nodes[&3].dirs()[0];
    dir.step(&mut CheckpointTimer::default(), &|| Duration::ZERO, dir.queue.take());
}

fn lose_folder_of_third(c: &mut Cluster) {
    c.kill(3);
    std::fs::remove_dir_all(c.folder(3)).unwrap();
    c.start(3);
}

fn journal_of_third(c: &Cluster, number: u32) -> PathBuf {
    c.folder(3).with_file_name(format!("journal-{number}"))
}

/// Broker 3 gets "x" and loses it when 2 leads, so "y" is of its next generation.
fn cut_third(c: &mut Cluster) {
    c.put(1, "x");
    c.catch_up(3, 1);
    c.fence(1);
    c.unfence(1);
    c.put(2, "y");
    c.converges_at(2);
    assert_eq!(c.at(3).reader().generation(), 1);
}

#[test]
fn a_log_that_only_the_journal_knew_is_missed_after_a_restart() {
    let mut c = Cluster::new();
    restart_third(&mut c);
    lose_folder_of_third(&mut c);
    assert!(c.at(3).why_offline().is_some_and(|why| why.contains("is missing")));
    c.converges_at(1);
}

#[test]
fn a_power_cut_brings_nothing_back_from_a_generation_that_only_the_journal_knew() {
    let mut c = Cluster::new();
    c.checkpoint(3);
    cut_third(&mut c);
    let journals = [0, 1].map(|number| std::fs::read(journal_of_third(&c, number)).unwrap());
    restart_third(&mut c);
    lose_folder_of_third(&mut c);
    // The leader allows it to empty its log.
    c.fetch(3, 2);
    c.ask(3, 2);
    c.disk(3);
    // The power cut undoes the marks that made those files empty, because nothing synced them.
    c.kill(3);
    for (number, bytes) in (100..).zip(journals) {
        std::fs::write(journal_of_third(&c, number), bytes).unwrap();
    }
    c.start(3);
    assert_eq!((c.at(3).why_offline(), c.at(3).ends().log_end), (None, 0));
    c.converges_at(2);
}

#[test]
fn a_record_of_the_empty_log_does_not_stand_for_what_came_after_it() {
    let mut c = Cluster::of(3);
    c.nodes[&3].dirs()[0].checkpoint_logs(&[storage::dir::target(&c.at(3))]).unwrap();
    c.put(1, "a");
    c.settle();
    restart_third(&mut c);
    lose_folder_of_third(&mut c);
    assert!(c.at(3).why_offline().is_some_and(|why| why.contains("is missing")));
    c.converges_at(1);
}

#[test]
fn a_folder_that_lacks_its_generation_counts_as_missing() {
    let mut c = Cluster::new();
    c.checkpoint(3);
    lose_folder_of_third(&mut c);
    c.converges_at(1);
    // A kill right after the lost folder was made again leaves it so.
    c.kill(3);
    std::fs::remove_dir_all(c.folder(3)).unwrap();
    std::fs::create_dir(c.folder(3)).unwrap();
    c.start(3);
    assert!(c.at(3).why_offline().is_some_and(|why| why.contains("is missing")));
    c.converges_at(1);
    assert!(c.at(3).reader().generation() > 1);
}

#[test]
fn a_returned_replica_that_left_no_trace_begins_above_its_removed_log() {
    let mut c = Cluster::without_third();
    c.move_to(&[1, 2, 3]);
    c.converges_at(1);
    // Large appends pass the journal by.
    c.kill(3);
    (0..2).for_each(|number| std::fs::remove_file(journal_of_third(&c, number)).unwrap());
    lose_folder_of_third(&mut c);
    assert!(c.at(3).reader().generation() > 1);
    c.converges_at(1);
}

#[test]
fn a_checkpoint_of_a_moved_log_without_a_folder_does_not_make_it_missing() {
    let mut c = Cluster::of(3);
    c.move_to(&[1]);
    c.start(1);
    // As DeleteRecords does.
    c.nodes[&1].dirs()[0].checkpoint_logs(&[storage::dir::target(&c.at(1))]).unwrap();
    c.start(1);
    assert_eq!(c.at(1).why_offline(), None);
}

#[test]
fn a_checkpoint_of_a_returned_log_without_a_folder_does_not_make_it_missing() {
    let mut c = Cluster::without_third();
    c.move_to(&[1, 2, 3]);
    [1, 2].into_iter().for_each(|n| c.fence(n));
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean: true, partitions });
    c.nodes[&3].dirs()[0].checkpoint_logs(&[storage::dir::target(&c.at(3))]).unwrap();
    c.start(3);
    assert_eq!((c.at(3).why_offline(), c.isr()), (None, vec![3]));
}

#[test]
fn a_returned_replica_that_is_missed_by_traces_of_its_removed_log_begins_above_both() {
    let mut c = Cluster::without_third();
    let journals = [0, 1].map(|number| std::fs::read(journal_of_third(&c, number)).unwrap());
    c.move_to(&[1, 2, 3]);
    c.converges_at(1);
    let returned = c.at(3).reader().generation();
    c.kill(3);
    for (number, bytes) in (0..).zip(journals) {
        std::fs::write(journal_of_third(&c, number), bytes).unwrap();
    }
    lose_folder_of_third(&mut c);
    assert!(c.at(3).why_offline().is_some_and(|why| why.contains("is missing")));
    c.converges_at(1);
    assert!(c.at(3).reader().generation() > returned);
}
