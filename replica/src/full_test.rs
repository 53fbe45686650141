//! Replicas whose disk is full while they reset their logs, and that are elected before they have room again.

use crate::rig_test::{Cluster, ID};
use metadata::Command;
use parking_lot::Mutex;
use rules::partition::Ack;
use std::io;
use std::path::Path;
use storage::{Disk, RealDisk};

/// What a full disk refuses.
#[derive(Clone, Copy, PartialEq)]
enum Refused {
    NewFiles,
    /// As a copy-on-write file system may. A reset has begun by then.
    Removals,
}

/// A real disk that can be full.
#[derive(Default)]
pub struct Fillable(Mutex<Option<Refused>>);

impl Fillable {
    fn allows(&self, what: Refused) -> io::Result<()> {
        if *self.0.lock() == Some(what) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl Disk for Fillable {
    type File = <RealDisk as Disk>::File;

    fn create(&self, path: &Path) -> io::Result<Self::File> {
        self.allows(Refused::NewFiles).and_then(|()| RealDisk.create(path))
    }

    fn open(&self, path: &Path) -> io::Result<Self::File> {
        RealDisk.open(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.allows(Refused::Removals).and_then(|()| RealDisk.remove_file(path))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<(u64, u64)> {
        RealDisk.space(dir)
    }
}

fn fill_third(c: &Cluster, refused: Option<Refused>) {
    *c.nodes[&3].dirs()[0].disk.0.lock() = refused;
}

/// Broker 3 was to begin anew at offset 2, and could not.
fn failed_reset(refused: Refused) -> Cluster {
    let mut c = Cluster::new();
    c.fence(3);
    c.put(1, "b");
    c.settle();
    assert_eq!(c.at(1).delete_records(2), Some(2));
    c.settle();
    c.unfence(3);
    fill_third(&c, Some(refused));
    c.fetch(3, 1);
    c.ask(3, 1);
    c.disk(3);
    assert_eq!(c.at(3).why_offline().is_some(), refused == Refused::Removals);
    c
}

fn elect_third(c: &mut Cluster) {
    [1, 2].into_iter().for_each(|n| c.fence(n));
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean: true, partitions });
    assert_eq!(c.isr(), [3]);
}

/// Ticks as a broker does.
fn wait(c: &mut Cluster) {
    for _ in 0..10 {
        if c.nodes[&3].needs_ticks() {
            c.tick(3, 500);
        }
        c.disk(3);
    }
}

#[track_caller]
fn third_serves_once_it_has_room(c: &mut Cluster, from: i64) {
    wait(c);
    assert!(c.at(3).why_offline().is_some());
    fill_third(c, None);
    wait(c);
    assert_eq!((c.at(3).why_offline(), c.at(3).ends().log_start), (None, from));
}

#[test]
fn a_reset_that_could_not_begin_is_repeated() {
    let mut c = failed_reset(Refused::NewFiles);
    fill_third(&c, None);
    c.converges_at(2);
}

#[test]
fn a_leader_keeps_the_log_whose_reset_could_not_begin() {
    let mut c = failed_reset(Refused::NewFiles);
    elect_third(&mut c);
    fill_third(&c, None);
    wait(&mut c);
    assert_eq!((c.at(3).check_epoch(-1), c.batches(3).len()), (Ok(()), 1));
}

#[test]
fn a_leader_finishes_the_reset_that_failed_while_it_followed() {
    let mut c = failed_reset(Refused::Removals);
    elect_third(&mut c);
    third_serves_once_it_has_room(&mut c, 2);
    c.start(3);
    assert_eq!(c.at(3).ends().log_start, 2);
    [1, 2].into_iter().for_each(|n| c.unfence(n));
    c.settle();
    let answer = c.put(3, "c");
    c.converges_at(3);
    assert_eq!(*answer.lock(), Some(Ack::Stored { base_offset: 2 }));
}

#[test]
fn a_leader_that_has_become_the_only_replica_finishes_its_reset() {
    let mut c = failed_reset(Refused::Removals);
    elect_third(&mut c);
    c.move_to(&[3]);
    assert!(!c.nodes[&3].is_replicated());
    third_serves_once_it_has_room(&mut c, 2);
    assert!(!c.nodes[&3].needs_ticks());
    assert_eq!(*c.put(3, "c").lock(), Some(Ack::Stored { base_offset: 2 }));
}

#[test]
fn a_follower_whose_reset_failed_copies_anew_and_keeps_that_when_it_is_damaged_as_a_leader() {
    let mut c = failed_reset(Refused::Removals);
    fill_third(&c, None);
    c.put(1, "c");
    c.settle();
    c.converges_at(3);
    [1, 2].into_iter().for_each(|n| c.fence(n));
    c.at(3).set_damaged("a bit has flipped");
    wait(&mut c);
    assert_eq!((c.at(3).why_offline().is_some(), c.batches(3).len()), (true, 1));
}
