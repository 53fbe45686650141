//! Clusters of Raft alone under kills, power cuts and broken links. `world_test` has what is always checked.
//!
//! `LIPNO_RAFT_SEEDS=FROM..TO` runs other seeds of the random faults, and `LIPNO_RAFT_KILLS=N` more kills of the leader.

use crate::disk::{Op, Verdict};
use crate::rng::Rng;
use crate::world_test::{DIR, World, copy_of, empty_disk, meta_of};
use crate::{Cluster, Met, Metadata, MetadataError, Newcomer, PeerPort, Start, raft_node};
use metadata::Command;
use protocol::ids::{BrokerId, Uuid};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Runs cases, some at a time because they mostly wait, until they return false. Returns how many did not.
fn each(cases: Range<u64>, case: impl Fn(u64) -> bool + Sync) -> usize {
    let next = AtomicU64::new(cases.start);
    let named = |n: &u64| {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| case(*n)));
        result.unwrap_or_else(|_| panic!("case {n}"))
    };
    let work = || {
        std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|n| *n < cases.end && named(n))
            .count()
    };
    std::thread::scope(|s| [(); 6].map(|()| s.spawn(work)).into_iter().map(|t| t.join().unwrap()).sum())
}

/// Cuts a machine's power once, after `skip` calls of these kinds. What it returns tells whether that has happened.
fn cut_at(w: &World, n: usize, ops: &'static [Op], skip: u64) -> impl Fn() -> bool + use<> {
    let calls = Arc::new(AtomicU64::new(0));
    let counted = calls.clone();
    w.machines[n].disk.set_hook(move |c| {
        match ops.contains(&c.op) && counted.fetch_add(1, Ordering::Relaxed) == skip {
            true => Verdict::Crash,
            false => Verdict::Go,
        }
    });
    move || calls.load(Ordering::Relaxed) > skip
}

fn block(ms: u64) {
    std::thread::park_timeout(Duration::from_millis(ms));
}

/// Three voters, and a fourth machine that does not run.
fn three(seed: u64) -> World {
    let mut w = World::new(seed, 4);
    (1..=3).for_each(|size| w.run(size));
    w.await_voters(&[0, 1, 2]);
    w
}

#[test]
fn one_voter_grows_to_three_with_a_power_cut_at_each_entry() {
    for victim in 0..3 {
        let cuts = each(0..100, |step| {
            let mut w = World::new(step, 3);
            let was_cut = cut_at(&w, victim, &[Op::Sync], step);
            w.run(2);
            w.start(2);
            w.await_voters(&[0, 1, 2]);
            let was_cut = was_cut();
            w.settle();
            let ids: Vec<_> = w.machines.iter().map(|m| meta_of(&m.disk).unwrap().1.0).collect();
            assert_eq!(ids, [1, 2, 3], "nobody was admitted twice");
            was_cut
        });
        assert!(cuts >= 6, "{cuts}");
    }
}

/// Machine 2 is down, and the others have purged entries that it lacks.
fn left_behind(seed: u64) -> World {
    let mut w = three(seed);
    w.kill(2);
    let had = w.metadata(0).unwrap().node.peers.log.last();
    (0..2).for_each(|_| w.settle());
    w.snapshot();
    w.until("logs are purged", |w| (0..2).all(|n| w.metadata(n).unwrap().node.peers.log.purged() > had));
    w
}

#[test]
fn a_snapshot_is_installed_with_a_power_cut_at_each_step() {
    let cuts = each(0..100, |step| {
        let mut w = left_behind(step);
        // A purge that did not wait would overtake it.
        w.machines[2].disk.set_on_sync(|path, _| block(if path.ends_with("snapshot.tmp") { 50 } else { 0 }));
        let was_cut = cut_at(&w, 2, &[Op::Create, Op::Write, Op::Sync, Op::Rename, Op::SyncDir], step);
        w.run(3);
        assert!(w.machines[2].disk.content(&Path::new(DIR).join("snapshot")).is_some());
        was_cut() && step < 14
    });
    assert!(cuts >= 10, "{cuts}");
}

#[test]
fn a_list_of_voters_forms_one_cluster_and_never_a_second() {
    let mut w = World::listed(1, 3);
    w.run(3);
    w.await_voters(&[0, 1, 2]);
    (0..3).for_each(|n| w.kill(n));
    // The founder and one more are empty, and the only one who knows better is down.
    let [old, second] = [0, 1].map(|n| std::mem::replace(&mut w.machines[n].disk, empty_disk()));
    (0..2).for_each(|n| w.start(n));
    w.pause(500);
    w.kill(1);
    w.machines[1].disk = second;
    w.run(3);
    w.await_voters(&[0, 1, 2]);
    assert_eq!(w.shared.founded.lock().len(), 1);
    w.kill(0);
    w.machines[0].disk = old;
    w.assert_refused(0, "this disk was removed");
    w.settle();
}

#[test]
fn brokers_that_join_together_get_their_own_ids_and_five_survive_two() {
    let mut w = World::new(2, 5);
    w.run(5);
    w.await_voters(&[0, 1, 2, 3, 4]);
    let ids: Vec<_> = w.metadata(0).unwrap().quorum().members.iter().map(|m| m.broker.0).collect();
    assert_eq!(ids, [1, 2, 3, 4, 5]);
    (0..2).for_each(|n| w.kill(n));
    w.settle();
}

#[test]
fn all_come_back_at_other_addresses() {
    let mut w = three(3);
    (0..3).for_each(|n| w.kill(n));
    for (m, address) in w.machines.iter_mut().zip(["new", "m0", "m1"]) {
        (m.setup.address, m.setup.join) = (address.into(), vec!["new".into()]);
    }
    w.run(3);
    w.kill(0);
    w.settle();
}

#[test]
fn who_does_not_belong_is_told_why_and_disturbs_nobody() {
    each(0..6, |case| {
        let mut w = three(case);
        let words = match case {
            0 => {
                w.machines[3].setup.secret = b"other".to_vec();
                "different secrets"
            }
            1 => {
                w.machines[3].setup.broker = Some(BrokerId(2));
                "node.id=2 is in use by the broker at m1"
            }
            2 => {
                let mut other = World::new(99, 1);
                other.start(0);
                other.leader();
                w.machines[3].disk = copy_of(&other.machines[0].disk);
                "belongs to another cluster"
            }
            3 => {
                w.machines[3].disk = copy_of(&w.machines[2].disk);
                w.settle();
                w.settle();
                w.kill(2);
                "has lost metadata"
            }
            _ => {
                w.machines[3].disk = copy_of(&w.machines[case as usize - 4].disk);
                "is a clone"
            }
        };
        w.assert_refused(3, words);
        w.run(3);
        true
    });
}

#[test]
fn a_voter_that_stays_away_is_replaced_and_returns_as_a_learner() {
    let mut w = World::new(4, 4);
    w.machines.iter_mut().for_each(|m| m.setup.times.voter_replace_ms = 500);
    w.run(3);
    w.await_voters(&[0, 1, 2]);
    w.run(4);
    w.kill(0);
    w.await_voters(&[1, 2, 3]);
    w.run(4);
    assert_eq!(w.metadata(0).unwrap().quorum().learners, [w.metadata(0).unwrap().node.disk]);
}

#[test]
fn who_is_cut_off_loses_its_lease_and_keeps_its_term() {
    each(0..2, |case| {
        let mut w = three(case);
        let n = (w.leader() + case as usize) % 3;
        let m = w.metadata(n).unwrap();
        w.until("it has a lease", |_| m.controller_silent_ms() < 2_000);
        w.isolate(n);
        let term = m.quorum().term;
        w.until("the others go on", |w| w.write((n + 1) % 3) == Some(true));
        w.until("it knows", |_| m.controller_silent_ms() > 2_000 && !m.quorum().has_quorum);
        assert_eq!(m.quorum().term, term);
        let judged = w.runtime.block_on(m.propose_here(term, Command::AllocateProducerIds { count: 1 }));
        assert!(matches!(judged, Err(MetadataError::NotLeader)), "{judged:?}");
        w.shared.cuts.lock().clear();
        w.settle();
        w.until("it has a lease again", |_| m.controller_silent_ms() < 2_000);
        true
    });
}

#[test]
fn an_operator_takes_the_vote_of_the_leader_and_another_one_leads() {
    for (size, voters) in [(2, 1), (4, 3), (6, 5)] {
        let mut w = World::new(size as u64, size);
        w.run(voters);
        w.await_voters(&Vec::from_iter(0..voters));
        w.run(size);
        w.settle();
        let leader = w.leader();
        let (disk, asked) = (w.metadata(leader).unwrap().node.disk, w.metadata(voters).unwrap());
        w.until("the learner is fit", |w| {
            w.runtime.block_on(asked.exchange_vote(disk, false)).unwrap().is_ok()
        });
        w.await_voters(&Vec::from_iter((0..size).filter(|n| *n != leader)));
        w.until("another one leads", |w| w.leader() != leader);
        w.settle();
        let again = [false, true]
            .map(|is_to_vote| w.runtime.block_on(asked.exchange_vote(disk, is_to_vote)).unwrap());
        assert_eq!(again[0], Err(crate::NoExchange::IsLearner));
        assert!(again[1].is_err(), "all voters are well");
    }
}

#[test]
fn a_proposal_whose_answer_is_lost_is_unknown_and_not_repeated() {
    let mut w = three(5);
    let leader = w.leader();
    let (n, m, shared) = ((leader + 1) % 3, w.metadata(leader).unwrap(), w.shared.clone());
    let before = m.newest_image().next_producer_id;
    shared.cuts.lock().insert((leader, n));
    let breaker = std::thread::spawn(move || {
        while m.newest_image().next_producer_id == before {
            block(5);
        }
        shared.resets.fetch_add(1, Ordering::Relaxed);
        shared.cuts.lock().clear();
    });
    assert_eq!(w.write(n), None);
    breaker.join().unwrap();
    w.settle();
}

#[test]
fn disks_whose_syncs_outlast_every_deadline_of_openraft_elect_a_leader() {
    let mut w = three(6);
    let leader = w.leader();
    w.kill(leader);
    w.machines.iter().for_each(|m| m.disk.set_on_sync(|_, _| block(500)));
    assert_ne!(w.leader(), leader);
    w.machines.iter().for_each(|m| m.disk.set_on_sync(|_, _| {}));
    w.settle();
}

#[test]
fn a_killed_leader_is_seen_to_be_gone_and_has_a_successor() {
    let kills = std::env::var("LIPNO_RAFT_KILLS").map_or(6, |n| n.parse::<u64>().unwrap());
    let times = parking_lot::Mutex::new(Vec::new());
    each(0..6, |seed| {
        let mut w = three(seed);
        for _ in 0..kills.div_ceil(6) {
            let (leader, began) = (w.leader(), tokio::time::Instant::now());
            w.kill(leader);
            w.until("a change is committed", |w| w.write((leader + 1) % 3) == Some(true));
            times.lock().push(began.elapsed());
            w.until("only its port refuses", |w| {
                let all = w.metadata((leader + 1) % 3).unwrap().liveness();
                all.iter().filter(|l| l.refused_ms.is_some()).map(|l| l.broker.0).eq([leader as i32 + 1])
            });
            w.run(3);
        }
        true
    });
    let mut times = times.into_inner();
    times.sort();
    let [p50, p99, most] = [50, 99, 100].map(|p| times[(times.len() - 1) * p / 100]);
    println!(
        "from each of {} kills to the next commit: p50 {p50:?}, p99 {p99:?}, at most {most:?}",
        times.len()
    );
}

#[test]
fn a_leader_that_stops_hands_over_to_a_voter_that_stays() {
    each(0..3, |seed| {
        let mut w = World::new(seed, 3);
        w.machines.iter_mut().for_each(|m| m.setup.is_busy = true);
        w.run(3);
        w.await_voters(&[0, 1, 2]);
        let leader = w.leader();
        let hands_over = |w: &World, n: usize| w.runtime.block_on(w.metadata(n).unwrap().hand_over());
        let (stopping, staying) =
            ((leader + 1 + seed as usize % 2) % 3, (leader + 2 - seed as usize % 2) % 3);
        hands_over(&w, stopping);
        // Its process goes on, so nothing else would take the lead from it.
        w.until("the lead has moved", |w| {
            let now = w.leader();
            now == staying || (hands_over(w, now) && w.leader() == staying)
        });
        assert!(!hands_over(&w, staying), "both others stop");
        w.until("it takes commands again", |w| w.write(leader) == Some(true));
        w.settle();
        true
    });
}

#[test]
fn one_folder_is_recovered_and_grows_again() {
    let mut w = three(7);
    (0..3).for_each(|n| w.kill(n));
    let disk = w.machines[2].disk.clone();
    let (_, broker, directory) = meta_of(&disk).unwrap();
    let survivor =
        w.runtime.block_on(crate::Survivor::open(disk, Path::new(DIR), raft_node(directory))).unwrap();
    let mut image = survivor.image().clone();
    metadata::machine::recover(&mut image, broker);
    assert_eq!(w.runtime.block_on(survivor.go_on_alone(broker, image)).unwrap(), [BrokerId(1), BrokerId(2)]);
    w.start(2);
    w.settle();
    assert!(w.metadata(2).unwrap().is_alone());
    for n in 0..2 {
        w.assert_refused(n, "this disk was removed");
        (w.machines[n].disk, w.machines[n].setup.join) = (empty_disk(), vec!["m2".into()]);
    }
    w.run(3);
    w.await_voters(&[0, 1, 2]);
}

#[test]
fn random_faults_lose_and_double_nothing() {
    let seeds = std::env::var("LIPNO_RAFT_SEEDS").unwrap_or("0..6".into());
    let (from, to) = seeds.split_once("..").unwrap();
    each(from.parse().unwrap()..to.parse().unwrap(), |seed| {
        let (mut random, size) = (Rng::new(seed), [3, 3, 5][seed as usize % 3]);
        let mut w = World::listed(seed, size);
        w.machines.iter_mut().for_each(|m| m.setup.is_busy = true);
        let all = Vec::from_iter(0..size);
        if random.one_in(2) {
            w.run(size);
            w.await_voters(&all);
            let wiped = random.index(size);
            w.kill(wiped);
            w.machines[wiped].disk = empty_disk();
        }
        all.iter().for_each(|n| w.start(*n));
        for _ in 0..20 {
            w.pause(random.below(400));
            let n = random.index(size);
            match random.below(12) {
                0 | 1 => w.kill(n),
                2 => {
                    all.iter().for_each(|n| w.start(*n));
                    w.machines.iter().for_each(|m| m.disk.stop());
                    all.iter().for_each(|n| w.kill(*n));
                    all.iter().for_each(|n| w.start(*n));
                }
                3 => w.isolate(n),
                4 => w.shared.cuts.lock().extend([(n, random.index(size))]),
                5 => w.shared.resets.store(random.next(), Ordering::Relaxed),
                6 => w.shared.delay_ms.store(random.below(20), Ordering::Relaxed),
                7 => w.snapshot(),
                8 | 9 => w.shared.cuts.lock().clear(),
                _ => all.iter().for_each(|n| w.start(*n)),
            }
        }
        w.shared.cuts.lock().clear();
        w.run(size);
        w.await_voters(&all);
        true
    });
}

async fn over_tcp(n: u8, join: Vec<String>) -> (Metadata, String) {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let port = PeerPort { socket: Some(socket), advertised: address.clone(), join, ..PeerPort::default() };
    let (disk, id, broker) = (empty_disk(), Uuid([n; 16]), BrokerId(n.into()));
    let newcomer = Newcomer {
        directory_id: id,
        incarnation: id,
        broker: None,
        level: metadata::LEVEL,
        cluster_id: None,
        waits_for: Arc::default(),
    };
    let met = crate::meet(&*disk, Path::new(DIR), &port, newcomer).await.unwrap();
    assert_eq!(met == Met::Founder, n == 1);
    let start =
        Start { disk, dir: DIR.into(), raft_node: raft_node(id), listener: Arc::new(|_| {}), may_form: true };
    let cluster = Cluster { port, cluster_id: "c".into(), broker, incarnation: id, ..Cluster::default() };
    (Metadata::start_in(start, cluster).await.unwrap(), address)
}

#[tokio::test]
async fn real_sockets_carry_data_and_strangers_get_nothing() {
    let (a, address) = over_tcp(1, Vec::new()).await;
    for bytes in [b"GET / HTTP/1.1\r\n\r\n".as_slice(), b"\0\0\0\x02{}", b"\0\0\0\0"] {
        let mut stranger = tokio::net::TcpStream::connect(&address).await.unwrap();
        stranger.write_all(bytes).await.unwrap();
        assert!(stranger.read_u8().await.is_err());
    }
    let (b, _) = over_tcp(2, vec![address.clone()]).await;
    let (taken, mut connections) = tokio::sync::mpsc::channel(3);
    a.peers().on_data(Box::new(move |c| assert!(taken.try_send(c).is_ok())));
    let mut replaced = Vec::new();
    for lane in [0, 1, 0] {
        b.peers().connect(BrokerId(1), lane).await.unwrap().tcp.write_u8(7).await.unwrap();
        let c = connections.recv().await.unwrap();
        assert_eq!((c.broker, c.incarnation, c.lane), (BrokerId(2), Uuid([2; 16]), lane));
        assert_eq!(tokio::net::TcpStream::from_std(c.socket).unwrap().read_u8().await.unwrap(), 7);
        replaced.push(c.replaced);
    }
    assert_eq!(Vec::from_iter(replaced.iter().map(|r| *r.borrow())), [true, false, false]);
    b.stop().await;
    a.stop().await;
}
