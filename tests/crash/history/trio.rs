//! Runs the three brokers of a history, and injects faults into them, their disks and their network from the main thread.
//!
//! Invariants:
//! - Two brokers must make progress without the third.
//! - After each fault, every partition of the probe accepts a write and the clients get acknowledgements again, so that each
//!   fault happens under load.
//! - Rounds wait for such events, not for fixed times.
//! - At the end, all replicas are in sync and equal.

use super::board::{Board, group, leader};
use super::fault::Fault;
use super::probe::{
    self, PROBE, STRAGGLER_BOUND, STRAGGLER_PAUSE, at, batch, mark, ms, router, sees_fenced, straggle,
};
use super::slow::{delay_syncs, preloading};
use super::{Run, Stage, note};
use crate::disk::{Disk, FileSystem};
use crate::process::Spec;
use crate::progress::Progress;
use crate::rounds::remove_dir;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::harness::cluster::Cluster;
use lipno_tests::harness::proxy::{Proxy, Trouble};
use lipno_tests::harness::router::{PATIENCE, To};
use lipno_tests::history::{Kind, Op, Step};
use rustix::process::Signal;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const ALL: [i32; 3] = [1, 2, 3];
const IMAGE_BYTES: u64 = 1 << 30;

pub struct Trio {
    // Before the disks: the brokers must be gone when those are unmounted.
    cluster: Cluster,
    proxy: Proxy,
    /// Empty where the brokers have plain folders.
    disks: Vec<Disk>,
    faults: Vec<Fault>,
}

fn others(id: i32) -> Vec<i32> {
    ALL.into_iter().filter(|other| *other != id).collect()
}

impl Trio {
    pub fn new(run: &Run<'_>, faults: Vec<Fault>, rng: &mut Rng) -> Result<Trio, String> {
        let mut trio =
            Trio { cluster: Cluster::default(), proxy: Proxy::default(), disks: Vec::new(), faults };
        for id in ALL {
            let name = format!("broker-{id}");
            let mut data = run.dir.join(&name);
            remove_dir(&data)?;
            if trio.faults.iter().any(|f| f.needs_own_disks()) {
                let fs = if rng.chance(500) { FileSystem::Ext4 } else { FileSystem::Xfs };
                let disk = Disk::create(run.dir, &name, fs, IMAGE_BYTES)?;
                data = disk.path().join("data");
                trio.disks.push(disk);
            }
            let [log, fail] = ["log", "fail"].map(|e| run.dir.join(&name).with_extension(e));
            for old in [&log, &fail].into_iter().filter(|f| f.exists()) {
                std::fs::remove_file(old).map_err(at(old))?;
            }
            // Crashed members and followers that are behind go quickly.
            let mut spec = Spec::new(run.program, &data, &log)
                .set("group.min.session.timeout.ms=100")
                .set("replica.lag.time.max.ms=2000");
            if let Some(shim) = run.shim {
                let failing = data.join(if rng.chance(650) { "logs" } else { "raft" });
                spec = preloading(spec, shim)?.env("SHIM_PATH", failing).env("SHIM_TRIGGER", fail);
            }
            let spec = run.env.iter().fold(spec, |spec, (k, v)| spec.env(k, v));
            trio.cluster.add(spec, Some(&trio.proxy))?;
        }
        Ok(trio)
    }

    /// These brokers make progress.
    fn goes_on(&self, board: &Board, ids: &[i32]) -> Result<(), String> {
        let before = board.now();
        probe::write(&self.cluster, ids)?;
        self.await_clients(ids, "acknowledgements", || probe::has_load(board, before))
    }

    /// Waits for what the clients get from these brokers. They need get nothing while a partition with two replicas waits
    /// for an absent broker, its only one in sync, because each of them soon waits for that partition.
    fn await_clients(&self, ids: &[i32], what: &str, is_done: impl Fn() -> bool) -> Result<(), String> {
        if ids.len() < ALL.len() {
            let status = self.cluster.status(ids[0])?;
            let waits =
                |p: &Value| p["leader"].is_null() && p["replicas"].as_array().is_some_and(|r| r.len() == 2);
            if status["troubled"].as_array().is_some_and(|all| all.iter().any(waits)) {
                return mark(&self.cluster, "a partition with two replicas is offline");
            }
        }
        wait::until(&format!("{what} for the clients of brokers {ids:?}"), PATIENCE, || {
            Ok(is_done().then_some(()))
        })
    }

    /// The others give a broker up and make progress without it.
    fn goes_on_without(&self, board: &Board, id: i32) -> Result<(), String> {
        others(id).into_iter().try_for_each(|other| sees_fenced(&self.cluster, other, id))?;
        self.goes_on(board, &others(id))
    }

    /// The same for a broker that lives: the group commits offsets too, so that what this one knows of them is old.
    fn leaves_behind(&self, board: &Board, id: i32) -> Result<(), String> {
        let before = board.now();
        self.goes_on_without(board, id)?;
        self.await_clients(&others(id), "commits of offsets", || {
            let commits = |op: &Op| op.steps.iter().any(|s| matches!(s, Step::Commit { .. }));
            board.done_since(before, commits) >= 2
        })?;
        wait::pass(STRAGGLER_BOUND + STRAGGLER_PAUSE)
    }

    /// Of several, the first one leads a partition that is written to.
    fn victims(&self, fault: Fault, board: &Board, rng: &mut Rng) -> Result<Vec<i32>, String> {
        let keys: Vec<_> =
            board.keys(false).into_iter().filter(|k| board.brokers_of(k.topic).is_empty()).collect();
        let key = *rng.pick(&keys).ok_or("no topic")?;
        let mut all = ALL.to_vec();
        rng.shuffle(&mut all);
        let one = match fault {
            Fault::Kill(n) | Fault::PowerCut(n) => {
                let first = router(&self.cluster, &all).id_of(&leader(key))?;
                all.sort_by_key(|id| *id != first);
                return Ok(all[..n].to_vec());
            }
            Fault::KillLeader | Fault::KillTwice => router(&self.cluster, &all).id_of(&leader(key))?,
            Fault::KillFollower => others(router(&self.cluster, &all).id_of(&leader(key))?)[rng.index(2)],
            Fault::KillRaftLeader => self.cluster.controller()?,
            Fault::KillCoordinator => router(&self.cluster, &all).id_of(&group())?,
            // The first one has the only copy of the lake.
            Fault::WipedDisk => rng.within(2, 3),
            _ => {
                let roles =
                    [Fault::KillLeader, Fault::KillFollower, Fault::KillRaftLeader, Fault::KillCoordinator];
                return self.victims(roles[rng.index(roles.len())], board, rng);
            }
        };
        Ok(vec![one])
    }

    /// One fault from its beginning until the cluster makes progress again.
    fn round(&mut self, fault: Fault, ids: &[i32], board: &Board, rng: &mut Rng) -> Result<(), String> {
        let mut id = ids[0];
        match fault {
            Fault::KillLeader
            | Fault::KillFollower
            | Fault::KillRaftLeader
            | Fault::KillCoordinator
            | Fault::Kill(_) => {
                if rng.chance(400) {
                    // One follower has records that the other lacks, and gets them from the dead leader later.
                    self.proxy.trouble(id, others(id)[rng.index(2)], Trouble::Delay(ms(rng, 100, 600)));
                    wait::pass(ms(rng, 20, 100))?;
                }
                self.cluster.kill(ids)?;
            }
            Fault::KillTwice => id = self.kill_twice(id, rng)?,
            Fault::PowerCut(_) => self.cut_power(ids, rng)?,
            Fault::Stop => self.cluster.take(id)?.terminate()?,
            Fault::Freeze => {
                self.cluster.process(id)?.signal(Signal::STOP)?;
                self.leaves_behind(board, id)?;
                self.cluster.process(id)?.signal(Signal::CONT)?;
            }
            Fault::Isolate => self.isolate(id, board, rng)?,
            Fault::CutOneWay => {
                let mut ends = [id, others(id)[rng.index(2)]];
                rng.shuffle(&mut ends);
                mark(&self.cluster, &format!("nothing from {} reaches {}", ends[0], ends[1]))?;
                self.proxy.trouble(ends[0], ends[1], Trouble::Cut);
                wait::pass(ms(rng, 1_000, 5_000))?;
            }
            Fault::Delay => {
                for (from, to) in others(id).into_iter().flat_map(|o| [(id, o), (o, id)]) {
                    let longest = if rng.chance(250) { 1_000 } else { 100 };
                    self.proxy.trouble(from, to, Trouble::Delay(ms(rng, 1, longest)));
                }
                wait::pass(ms(rng, 1_000, 2_500))?;
            }
            Fault::Reset => self.reset(id, board, rng)?,
            Fault::FullDisk => self.fill(id, rng)?,
            Fault::FailedSync => self.fail_sync(id)?,
            Fault::SlowSync => {
                let each = if rng.chance(250) { 6_000 } else { rng.within(50, 1_000) };
                self.slow_down(ids, each)?;
                wait::pass(Duration::from_millis(each + 1_000))?;
                self.slow_down(ids, 0)?;
            }
            Fault::WipedDisk => {
                self.cluster.whole()?;
                self.cluster.kill(ids)?;
                remove_dir(&self.cluster[id].spec.data)?;
            }
        }
        if self.proxy.heal() == 0 && fault.name().starts_with("net-") {
            return Err("nothing went through the proxy".into());
        }
        self.bring_back(id, board, rng)?;
        mark(&self.cluster, "healed")?;
        // Otherwise the next fault meets followers that are catching up. A new disk must be a voter before it.
        if fault == Fault::WipedDisk || rng.chance(700) {
            self.cluster.whole()?;
        }
        self.goes_on(board, &ALL)
    }

    /// Starts whoever is down: at once, or one of them only after the others have gone on without it.
    fn bring_back(&mut self, last: i32, board: &Board, rng: &mut Rng) -> Result<(), String> {
        if self.cluster.up().contains(&last) {
            return Ok(());
        }
        if rng.chance(600) {
            self.cluster.start(&others(last))?;
            self.goes_on_without(board, last)?;
        }
        if rng.chance(200) {
            self.cluster.spawn(last)?;
            wait::pass(ms(rng, 0, 300))?;
            self.cluster.kill(&[last])?;
            mark(&self.cluster, &format!("broker {last} was killed at its start"))?;
        }
        self.cluster.start(&ALL)
    }

    /// From now on each sync of these brokers begins so late.
    fn slow_down(&self, ids: &[i32], by_ms: u64) -> Result<(), String> {
        ids.iter().try_for_each(|id| delay_syncs(&self.cluster[*id].spec, by_ms))?;
        mark(&self.cluster, &format!("syncs of {ids:?} are {by_ms} ms late"))
    }

    /// A second broker dies when the third has heard of new leaders, but has not fetched from it. Gives its id.
    fn kill_twice(&mut self, first: i32, rng: &mut Rng) -> Result<i32, String> {
        let mut rest = others(first);
        rng.shuffle(&mut rest);
        self.cluster.kill(&[first])?;
        self.proxy.trouble(rest[0], rest[1], Trouble::Delay(Duration::from_millis(100)));
        sees_fenced(&self.cluster, rest[1], first)?;
        self.proxy.trouble(rest[0], rest[1], Trouble::Cut);
        self.cluster.kill(&rest[..1])?;
        self.proxy.reset(rest[0], rest[1]);
        mark(&self.cluster, &format!("broker {} was killed, too", rest[0]))?;
        Ok(rest[0])
    }

    /// Slow syncs come first, of the leader or of its followers, so that some have synced what others lose.
    fn cut_power(&mut self, ids: &[i32], rng: &mut Rng) -> Result<(), String> {
        let slow = if ids.len() == 1 || rng.chance(400) { &ids[..1] } else { &ids[1..] };
        self.slow_down(slow, 1_000)?;
        wait::pass(ms(rng, 50, 300))?;
        // The brokers die first, so that none tells another of a sync that a disk without power seemed to do.
        let disks = &mut self.disks;
        self.cluster.kill_and(ids, || ids.iter().try_for_each(|id| disks[*id as usize - 1].cut_power()))?;
        ids.iter().try_for_each(|id| disks[*id as usize - 1].restore())?;
        self.slow_down(slow, 0)
    }

    fn isolate(&self, id: i32, board: &Board, rng: &mut Rng) -> Result<(), String> {
        let (is_mute, is_deaf) = [(true, true), (true, false), (false, true)][rng.index(3)];
        mark(&self.cluster, &format!("mute: {is_mute}, deaf: {is_deaf}"))?;
        for other in others(id) {
            if is_mute {
                self.proxy.trouble(id, other, Trouble::Cut);
            }
            if is_deaf {
                self.proxy.trouble(other, id, Trouble::Cut);
            }
        }
        self.leaves_behind(board, id)
    }

    /// Connections break again and again; then new ones are rejected, so that a living broker looks dead.
    fn reset(&self, id: i32, board: &Board, rng: &mut Rng) -> Result<(), String> {
        for _ in 0..8 {
            self.proxy.reset(id, others(id)[rng.index(2)]);
            wait::pass(ms(rng, 0, 200))?;
        }
        mark(&self.cluster, "connections are rejected")?;
        for other in others(id) {
            self.proxy.trouble(id, other, Trouble::Rejected);
            self.proxy.trouble(other, id, Trouble::Rejected);
            self.proxy.reset(id, other);
        }
        self.leaves_behind(board, id)
    }

    /// The disk is full until the broker has felt it, and a while longer. It must heal without a restart.
    fn fill(&self, id: i32, rng: &mut Rng) -> Result<(), String> {
        self.cluster.whole()?;
        let (disk, large) = (&self.disks[id as usize - 1], batch(500_000)?);
        let mut router = router(&self.cluster, &ALL);
        let ballast = wait::until("a write that the full disk stops", PATIENCE, || {
            let ballast = disk.fill()?;
            let written = router.with(&To::Leader(PROBE.into(), 0), |c| c.produce(PROBE, 0, large.clone()));
            let has_left = self.cluster.status(others(id)[0])?["partitions"]["under_replicated"] != 0;
            Ok((has_left || matches!(written, Some(Err(_)))).then_some(ballast))
        })?;
        wait::pass(ms(rng, 300, 1_500))?;
        std::fs::remove_file(&ballast).map_err(at(&ballast))
    }

    /// One sync fails, of the logs or of Raft, and the broker must end with an error.
    fn fail_sync(&mut self, id: i32) -> Result<(), String> {
        let trigger = self.cluster[id].spec.log.with_extension("fail");
        std::fs::write(&trigger, "").map_err(at(&trigger))?;
        wait::until("a sync", PATIENCE, || Ok((!trigger.exists()).then_some(())))?;
        let mut process = self.cluster.take(id)?;
        if process.wait_exit()?.success() {
            return Err("the broker ended as if nothing had happened".into());
        }
        process.no_panic()
    }

    fn rounds(&mut self, board: &Board, rng: &mut Rng, progress: &mut Progress) -> Result<(), String> {
        self.goes_on(board, &ALL)?;
        for fault in std::mem::take(&mut self.faults) {
            wait::pass(ms(rng, 0, 200))?;
            let ids = self.victims(fault, board, rng)?;
            let (begun, ops) = (board.now(), board.ops());
            let what =
                format!("{:>7.3} s, {ops:>6} operations: {} {ids:?}", begun as f64 / 1e6, fault.name());
            mark(&self.cluster, &what)?;
            let done = self.round(fault, &ids, board, rng);
            note(board, Kind::Down, begun, Vec::new());
            self.cluster.all_live().and(done).map_err(|e| format!("{what}: {e}"))?;
            println!("  {what}, {} ms", (board.now() - begun) / 1000);
            progress.add(fault.name(), 1);
            progress.add(super::CLUSTER_KILLS, fault.kills());
        }
        self.cluster.whole()
    }
}

impl Stage for Trio {
    fn seeds(&self) -> Vec<SocketAddr> {
        self.cluster.seeds()
    }

    fn open(&mut self, _: &Board) -> Result<(), String> {
        self.cluster.start(&[1])?;
        self.cluster.start(&ALL)?;
        self.cluster.whole()?;
        probe::create(&self.cluster, &ALL)
    }

    fn faults(&mut self, board: &Board, rng: &mut Rng, progress: &mut Progress) -> Result<(), String> {
        std::thread::scope(|s| {
            for address in self.seeds() {
                s.spawn(move || straggle(board, address));
            }
            let done = self.rounds(board, rng, progress);
            board.stop();
            done
        })
    }

    fn data(&self) -> &Path {
        &self.cluster[1].spec.data
    }

    fn logs(&self) -> Vec<PathBuf> {
        self.cluster.logs().into_iter().map(Path::to_path_buf).collect()
    }

    fn end(&mut self, progress: &mut Progress) -> Result<(), String> {
        self.cluster.whole()?;
        let mut topics = self.cluster.metadata(1)?.topics;
        topics.retain(|t| t.is_internal || t.name.as_deref() == Some(PROBE));
        if let Some(t) =
            topics.iter().find(|t| t.partitions.iter().any(|p| p.replica_nodes.len() != ALL.len()))
        {
            return Err(format!("{:?} does not have three replicas", t.name));
        }
        progress.add("batches equal on all replicas", self.cluster.equal_replicas()?);
        self.cluster.equal_metadata()?;
        self.cluster.kill(&ALL)?;
        ALL.iter().try_for_each(|id| remove_dir(&self.cluster[*id].spec.data))
    }
}
