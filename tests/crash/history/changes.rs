//! Changes a cluster in one history as an operator does, with kills in the middle of each step. Runs on the main thread.
//!
//! Invariants:
//! - The cluster begins as one broker of the last release, with data, and becomes three brokers of this release.
//! - It then goes through each change at least once.
//! - After a change, no replica is moving, all are in sync, and no broker has a folder that it does not need.
//! - At the end, replicas and metadata are equal on all brokers.

use super::board::{Board, topic_name};
use super::fleet::{AMID_MOVES, Fleet, Leaving, Scene, row_of};
use super::probe::{self, PROBE, mark, ms, sees_fenced, straggle};
use super::reassign::{self, Reassignments};
use super::{CHANGING_KILLS, Run, Stage, fault};
use crate::process::Spec;
use crate::progress::Progress;
use crate::rounds::remove_dir;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::harness::router::PATIENCE;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Reassign,
    Rebalance,
    /// To its end; then the broker serves again.
    Drain,
    DrainCancelled,
    Decommission,
    DecommissionRaftLeader,
    DecommissionDead,
}

/// The names are those of `--only` and of the counts.
const CHANGES: &[(Change, &str)] = &[
    (Change::Reassign, "reassign"),
    (Change::Rebalance, "rebalance"),
    (Change::Drain, "drain-whole"),
    (Change::DrainCancelled, "drain-cancelled"),
    (Change::Decommission, "decommission-live"),
    (Change::DecommissionRaftLeader, "decommission-raft-leader"),
    (Change::DecommissionDead, "decommission-dead"),
];
/// So many vote.
const BROKERS_MAX: usize = 5;
/// The topics that `live` makes before the first client begins.
const FIRST_TOPICS: u32 = 3;

pub struct Changes {
    fleet: Fleet,
    changes: Vec<Change>,
    /// Changes go on until so many brokers were killed.
    kills: u64,
    dir: PathBuf,
    program: PathBuf,
    /// The last release. Without it, `program` is held back by `level.max`.
    older: Option<PathBuf>,
    /// Three brokers are upgraded, not the first one alone.
    is_rolling: bool,
    /// Of moves, in bytes a second: so little that kills meet moves.
    rate: u64,
}

impl Changes {
    pub fn new(run: &Run<'_>, only: &str, kills: u64, seed: u64, rng: &mut Rng) -> Result<Changes, String> {
        let mut changes = Changes {
            fleet: Fleet::default(),
            changes: fault::chosen(CHANGES, only)?,
            kills,
            dir: run.dir.to_path_buf(),
            program: run.program.to_path_buf(),
            older: std::env::var_os("OLDER_LIPNO").map(PathBuf::from).filter(|_| seed % 4 < 2),
            is_rolling: seed % 2 == 1,
            rate: rng.within(3, 16) << 20,
        };
        changes.fleet.members = vec![changes.add(true)?];
        Ok(changes)
    }

    fn add(&mut self, is_old: bool) -> Result<i32, String> {
        let data = self.dir.join(format!("changing-{}", self.fleet.cluster.seeds().len() + 1));
        // Crashed members and followers that are behind go quickly.
        let spec = Spec::new(&self.program, &data, &data.with_extension("log"))
            .set("group.min.session.timeout.ms=100")
            .set("replica.lag.time.max.ms=2000");
        self.fleet.add(match &self.older {
            Some(older) if is_old => Spec { program: older.clone(), ..spec },
            None if is_old => spec.set("level.max=2"),
            _ => self.upgraded(spec),
        })
    }

    fn upgraded(&self, mut spec: Spec) -> Spec {
        spec.sets.retain(|set| !set.starts_with("level.max="));
        Spec { program: self.program.clone(), ..spec }
            .set(format!("replica.move.max.bytes.per.second={}", self.rate))
    }

    /// Does one thing, names it in the logs and in an error, and counts it.
    fn step(
        &mut self,
        name: &str,
        scene: &mut Scene<'_>,
        work: impl FnOnce(&mut Changes, &mut Scene<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let (begun, ops, kills) = (scene.board.now(), scene.board.ops(), scene.progress.get(CHANGING_KILLS));
        let what = format!(
            "{:>7.3} s, {ops:>6} operations: {name} among {:?}",
            begun as f64 / 1e6,
            self.fleet.members
        );
        mark(&self.fleet.cluster, &what)?;
        work(self, scene).map_err(|e| format!("{what}: {e}"))?;
        let kills = scene.progress.get(CHANGING_KILLS) - kills;
        println!("  {what}, {kills} kills, {} ms", (scene.board.now() - begun) / 1000);
        scene.progress.add(name, 1);
        Ok(())
    }

    /// One more broker; it, a member or both may be killed before it serves.
    fn join(&mut self, is_old: bool, scene: &mut Scene<'_>) -> Result<(), String> {
        self.step("join", scene, |this, scene| {
            let (id, member) = (this.add(is_old)?, this.fleet.any(scene.rng));
            let fleet = &mut this.fleet;
            fleet.cluster.spawn(id)?;
            wait::pass(ms(scene.rng, 0, 300))?;
            if scene.rng.chance(500) {
                fleet.kill(&[member], scene)?;
            }
            if scene.rng.chance(500) {
                fleet.cluster.kill(&[id])?;
            }
            let members = [&fleet.members[..], &[id]].concat();
            fleet.cluster.start(&members)?;
            fleet.change_members(scene.board, members);
            fleet.goes_on(scene.board)
        })
    }

    /// Each broker in turn is stopped or killed, and comes back as this release.
    fn upgrade(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        let mut ids = self.fleet.members.clone();
        scene.rng.shuffle(&mut ids);
        for (done, id) in ids.into_iter().enumerate() {
            if done > 0 {
                self.fleet.strike(id, scene)?;
            }
            if scene.rng.chance(500) {
                self.fleet.kill(&[id], scene)?;
            } else {
                self.fleet.cluster.take(id)?.terminate()?;
            }
            self.fleet.cluster[id].spec = self.upgraded(self.fleet.cluster[id].spec.clone());
            self.fleet.cluster.start(&[id])?;
        }
        self.fleet.goes_on(scene.board)
    }

    /// What the first broker had alone gets three replicas by itself.
    fn grow(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        self.fleet.strike_moves(1, scene)?;
        let mut first: Vec<String> = (0..FIRST_TOPICS).map(topic_name).chain([PROBE.into()]).collect();
        if self.is_rolling {
            // A cluster of the last release has not noted which topics are from the time of one broker.
            first.clear();
        }
        wait::settled("three replicas", PATIENCE, || {
            let mut topics = self.fleet.cluster.metadata(1)?.topics;
            topics.retain(|t| t.is_internal || first.iter().any(|name| t.name.as_deref() == Some(name)));
            match topics.iter().find(|t| t.partitions.iter().any(|p| p.isr_nodes.len() != 3)) {
                Some(t) => Err(format!("{t:?}")),
                None => Ok(()),
            }
        })?;
        self.fleet.rest()
    }

    fn one_to_three(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        self.fleet.goes_on(scene.board)?;
        self.step("alone", scene, |this, scene| this.fleet.strike(1, scene))?;
        let upgrade = if self.older.is_some() { "upgrade from the last release" } else { "upgrade" };
        if !self.is_rolling {
            self.step(upgrade, scene, Changes::upgrade)?;
        }
        self.join(self.is_rolling, scene)?;
        self.join(self.is_rolling, scene)?;
        if self.is_rolling {
            self.step(upgrade, scene, Changes::upgrade)?;
        }
        self.step("grow", scene, Changes::grow)
    }

    /// Moves onto a broker that is down must wait, so that other targets and cancellations meet them.
    fn reassign(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        let fleet = &mut self.fleet;
        let mut moves = Reassignments::choose(fleet, scene)?;
        moves.alter(fleet, &fleet.members, (1000, 0), scene)?;
        moves.alter(fleet, &fleet.members, (200, 200), scene)?;
        for is_frozen in [false, scene.rng.chance(500)] {
            let meanwhile = |fleet: &Fleet, up: &[i32], scene: &mut Scene<'_>| {
                moves.alter(fleet, up, (600, 0), scene)?;
                moves.alter(fleet, up, (200, 500), scene)
            };
            match fleet.any(scene.rng) {
                id if is_frozen => fleet.freeze_and(id, scene, meanwhile)?,
                id => fleet.strike_and(&[id], scene, meanwhile)?,
            }
            moves.alter(fleet, &fleet.members, (400, 300), scene)?;
            fleet.strike(1, scene)?;
        }
        fleet.rest()?;
        moves.check(fleet)
    }

    /// Strikes while a command waits for its moves. If it does not outlast that, it is given again.
    fn command(&mut self, words: &[&str], subject: i32, scene: &mut Scene<'_>) -> Result<(), String> {
        self.fleet.insist(scene.rng, &[words, &["--no-wait"]].concat())?;
        let order = self.fleet.order(self.fleet.any(scene.rng), words)?;
        self.fleet.strike_moves(subject, scene)?;
        order.done().or_else(|_| self.fleet.insist(scene.rng, words))
    }

    fn replicas_on(&self, id: i32) -> Result<u64, String> {
        let status = self.fleet.cluster.status(id)?;
        row_of(&status, id)
            .and_then(|b| b["replicas"].as_u64())
            .ok_or_else(|| format!("no broker {id}: {status}"))
    }

    /// A broker that may go, and has something to give away if any has.
    fn spare(&self, rng: &mut Rng) -> Result<i32, String> {
        let mut ids = self.fleet.others(1);
        rng.shuffle(&mut ids);
        ids.sort_by_cached_key(|id| self.replicas_on(*id) == Ok(0));
        ids.first().copied().ok_or_else(|| "there is only one broker".into())
    }

    fn rebalance(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        let newest = self.fleet.members.last().copied().unwrap_or(1);
        self.command(&["rebalance"], newest, scene)?;
        self.fleet.rest()?;
        let counts = self.fleet.others(1).into_iter().map(|id| self.replicas_on(id));
        let counts = counts.collect::<Result<Vec<_>, _>>()?;
        // The clients have made topics since, so the brokers need not be quite even.
        let (least, most) = (counts.iter().min().unwrap_or(&0), counts.iter().max().unwrap_or(&0));
        if least * 2 < *most {
            Err(format!("beside the first, the brokers have {counts:?} replicas"))
        } else {
            Ok(())
        }
    }

    fn drain(&mut self, is_cancelled: bool, scene: &mut Scene<'_>) -> Result<(), String> {
        let id = self.spare(scene.rng)?;
        let node = id.to_string();
        if is_cancelled {
            self.fleet.insist(scene.rng, &["drain", &node, "--no-wait"])?;
            if scene.rng.chance(500) {
                self.fleet.strike(id, scene)?;
            }
        } else {
            self.command(&["drain", &node], id, scene)?;
            self.fleet.rest()?;
            if let n @ 1.. = self.replicas_on(id)? {
                return Err(format!("broker {id} is drained and has {n} replicas"));
            }
            self.fleet.no_strays()?;
        }
        self.fleet.insist(scene.rng, &["drain", &node, "--cancel", "--no-wait"])?;
        if is_cancelled { self.fleet.strike(id, scene) } else { Ok(()) }
    }

    /// The first broker cannot leave, so it is killed until another one leads Raft.
    fn raft_leader(&mut self, scene: &mut Scene<'_>) -> Result<i32, String> {
        while self.fleet.cluster.controller()? == 1 {
            self.fleet.kill(&[1], scene)?;
            self.fleet.cluster.controller()?;
            self.fleet.cluster.start(&[1])?;
        }
        self.fleet.cluster.controller()
    }

    /// Kills a broker for good. False if it had to come back, because it alone was in sync for some partition.
    fn lose(&mut self, id: i32, scene: &mut Scene<'_>) -> Result<bool, String> {
        self.fleet.rest()?;
        self.fleet.kill(&[id], scene)?;
        sees_fenced(&self.fleet.cluster, 1, id)?;
        let is_needed = self.fleet.status()?["partitions"]["offline"] != 0;
        if is_needed {
            self.fleet.cluster.start(&[id])?;
        }
        Ok(!is_needed)
    }

    fn decommission(&mut self, change: Change, scene: &mut Scene<'_>) -> Result<(), String> {
        let id = if change == Change::DecommissionRaftLeader {
            self.raft_leader(scene)?
        } else {
            self.spare(scene.rng)?
        };
        let is_dead = change == Change::DecommissionDead && self.lose(id, scene)?;
        let (fleet, node) = (&mut self.fleet, id.to_string());
        let spec = fleet.cluster[id].ports.of(fleet.cluster[id].spec.clone());
        if !is_dead {
            fleet.leaving =
                Some(Leaving { spec: spec.clone(), process: fleet.cluster.take(id)?, was_killed: false });
        }
        fleet.change_members(scene.board, fleet.others(id));
        fleet.insist(scene.rng, &["decommission", &node, "--no-wait"])?;
        fleet.strike_moves(1, scene)?;
        // These meet its removal, and the handing over of its vote.
        for _ in 0..scene.rng.within(1, 3) {
            fleet.strike(1, scene)?;
        }
        // The command is not given again: what was begun must end by itself.
        fleet.rest()?;
        if let Some(mut leaving) = fleet.leaving.take() {
            let status = leaving.process.wait_exit()?;
            leaving.process.no_panic()?;
            if !status.success() && !leaving.was_killed {
                return Err(format!("broker {id} left with {status}:\n{}", leaving.process.log_end()));
            }
        }
        let mut again = spec.start()?.process;
        if again.wait_exit().map_err(|e| format!("broker {id} is not refused: {e}"))?.success() && !is_dead {
            return Err(format!("broker {id} is not refused:\n{}", again.log_end()));
        }
        again.no_panic()?;
        remove_dir(&spec.data)
    }

    fn change(&mut self, change: Change, scene: &mut Scene<'_>) -> Result<(), String> {
        // Three must remain, and a rebalance needs a broker that has too little.
        let wanted = match change {
            Change::Reassign => 3,
            Change::Rebalance => self.fleet.members.len() + 1,
            _ => 4 + usize::from(scene.rng.chance(200)),
        };
        while self.fleet.members.len() < wanted.min(BROKERS_MAX) {
            self.join(false, scene)?;
        }
        let name = CHANGES.iter().find(|(c, _)| *c == change).map_or("?", |(_, name)| name);
        self.step(name, scene, |this, scene| {
            match change {
                Change::Reassign => this.reassign(scene)?,
                Change::Rebalance => this.rebalance(scene)?,
                Change::Drain | Change::DrainCancelled => {
                    this.drain(change == Change::DrainCancelled, scene)?
                }
                _ => this.decommission(change, scene)?,
            }
            this.fleet.rest()?;
            this.fleet.no_strays()
        })
    }

    fn all(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        let (goal, amid_moves) =
            (scene.progress.get(CHANGING_KILLS) + self.kills, scene.progress.get(AMID_MOVES));
        self.one_to_three(scene)?;
        let mut changes = self.changes.clone();
        scene.rng.shuffle(&mut changes);
        for (done, change) in changes.iter().cycle().enumerate() {
            // Kills that never meet a move would prove little.
            let has_met = scene.progress.get(AMID_MOVES) > amid_moves;
            if done >= changes.len() && scene.progress.get(CHANGING_KILLS) >= goal {
                return if has_met { Ok(()) } else { Err("no kill met a move".into()) };
            }
            self.change(*change, scene)?;
        }
        Err("there are no changes".into())
    }
}

impl Stage for Changes {
    fn seeds(&self) -> Vec<SocketAddr> {
        self.fleet.cluster.seeds()
    }

    fn open(&mut self, board: &Board) -> Result<(), String> {
        self.fleet.cluster.start(&[1])?;
        self.fleet.change_members(board, vec![1]);
        probe::create(&self.fleet.cluster, &[1])
    }

    fn faults(&mut self, board: &Board, rng: &mut Rng, progress: &mut Progress) -> Result<(), String> {
        std::thread::scope(|s| {
            // The first broker stays, while the group's partition comes and goes.
            let first = self.fleet.cluster[1].ports.kafka;
            s.spawn(move || straggle(board, first));
            let done = self.all(&mut Scene { board, rng, progress });
            board.stop();
            done
        })
    }

    fn data(&self) -> &Path {
        &self.fleet.cluster[1].spec.data
    }

    fn logs(&self) -> Vec<PathBuf> {
        self.fleet.cluster.logs().into_iter().map(Path::to_path_buf).collect()
    }

    fn end(&mut self, progress: &mut Progress) -> Result<(), String> {
        let fleet = &mut self.fleet;
        fleet.rest()?;
        reassign::none_listed(fleet)?;
        fleet.no_log_failed()?;
        fleet.no_strays()?;
        progress.add("batches equal on all replicas", fleet.cluster.equal_replicas()?);
        fleet.cluster.equal_metadata()?;
        fleet.cluster.kill(&fleet.members)?;
        fleet.members.iter().try_for_each(|id| remove_dir(&fleet.cluster[*id].spec.data))
    }
}
