//! Manages the brokers of a changing cluster for `changes`: tracks the members, kills them, and tells when the cluster has
//! settled.
//!
//! Invariants:
//! - After a strike, every member runs again and the clients get acknowledgements, so that each kill happens under load.
//! - Only a broker that is leaving may exit by itself.
//! - The first broker stays, because it has the lake.

use super::board::Board;
use super::probe::{self, at, mark, ms, sees_fenced};
use super::{CHANGING_KILLS, note};
use crate::process::{Process, Spec};
use crate::progress::Progress;
use crate::rounds::remove_dir;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::harness::cluster::Cluster;
use lipno_tests::harness::router::PATIENCE;
use lipno_tests::history::Kind;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// All moves of one change end within it, however busy the machine is.
const MOVES_BOUND: Duration = Duration::from_secs(120);
/// Kills that met moves which were not done.
pub const AMID_MOVES: &str = "kills amid moves";

/// What every step of a history has at hand.
pub struct Scene<'a> {
    pub board: &'a Board,
    pub rng: &'a mut Rng,
    pub progress: &'a mut Progress,
}

#[derive(Default)]
pub struct Fleet {
    pub cluster: Cluster,
    /// Those that must run: neither one that is leaving nor one that is dead for good.
    pub members: Vec<i32>,
    /// The broker that is being decommissioned, unless it is dead.
    pub leaving: Option<Leaving>,
}

pub struct Leaving {
    pub spec: Spec,
    pub process: Process,
    /// Then its next start may have been refused, which is no orderly end.
    pub was_killed: bool,
}

/// A run of `lipno cluster`, which does not outlive this.
pub struct Order {
    child: Child,
    output: PathBuf,
}

impl Order {
    /// Waits for its end; an error has what it said.
    pub fn done(mut self) -> Result<(), String> {
        let ended = || self.child.try_wait().map_err(|e| e.to_string());
        let status: Result<ExitStatus, String> = wait::until("the command's end", MOVES_BOUND, ended);
        if status.as_ref().is_ok_and(ExitStatus::success) {
            return Ok(());
        }
        let said = std::fs::read_to_string(&self.output).map_err(at(&self.output))?;
        let last: Vec<&str> = said.lines().rev().take(3).collect();
        Err(format!("{}: {}", status.map_or_else(|e| e, |s| s.to_string()), last.join(" <- ")))
    }
}

impl Drop for Order {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// A broker's row in a status.
pub fn row_of(status: &Value, id: i32) -> Option<&Value> {
    status["brokers"].as_array()?.iter().find(|b| b["id"] == id)
}

/// The last release does not tell this number.
fn moving(status: &Value) -> u64 {
    status["partitions"]["moving"].as_u64().unwrap_or(0)
}

impl Fleet {
    /// These are the members now, for the clients too.
    pub fn change_members(&mut self, board: &Board, members: Vec<i32>) {
        board.change_seeds(members.iter().map(|id| self.cluster[*id].ports.kafka).collect());
        self.members = members;
    }

    pub fn others(&self, id: i32) -> Vec<i32> {
        self.members.iter().copied().filter(|other| *other != id).collect()
    }

    pub fn any(&self, rng: &mut Rng) -> i32 {
        self.members[rng.index(self.members.len())]
    }

    pub fn status(&self) -> Result<Value, String> {
        self.cluster.status(1)
    }

    pub fn has_moves(&self) -> Result<bool, String> {
        Ok(moving(&self.status()?) > 0)
    }

    /// Starts `lipno cluster WORDS` as an operator does at the machine of a broker.
    pub fn order(&self, at_broker: i32, words: &[&str]) -> Result<Order, String> {
        mark(&self.cluster, &format!("at broker {at_broker}: lipno cluster {}", words.join(" ")))?;
        let spec = &self.cluster[at_broker].spec;
        let output = spec.log.with_file_name("command.log");
        let file = File::create(&output).map_err(at(&output))?;
        let mut command = Command::new(&spec.program);
        command.arg("--data-dir").arg(&spec.data).arg("cluster").args(words).stdin(Stdio::null());
        command.arg("--http").arg(self.cluster[at_broker].ports.http.to_string());
        command.stdout(file.try_clone().map_err(at(&output))?).stderr(file);
        Ok(Order { child: command.spawn().map_err(at(&spec.program))?, output })
    }

    /// The same to its end, and again if it fails, because the metadata may have no leader just after a strike.
    pub fn insist(&self, rng: &mut Rng, words: &[&str]) -> Result<(), String> {
        let what = format!("lipno cluster {}", words.join(" "));
        wait::settled(&what, PATIENCE, || self.order(self.any(rng), words)?.done())
    }

    /// One broker, mostly the one that a change is about or the Raft leader; or several, or all.
    fn victims(&self, subject: i32, rng: &mut Rng) -> Result<Vec<i32>, String> {
        let mut all = self.members.clone();
        rng.shuffle(&mut all);
        let first = match rng.within(0, 2) {
            0 => Some(i64::from(subject)),
            1 => self.status()?["controller"].as_i64(),
            _ => None,
        };
        all.sort_by_key(|id| Some(i64::from(*id)) != first);
        all.truncate(*rng.pick(&[1, 1, 1, 2, 2, usize::MAX, usize::MAX]).unwrap_or(&1));
        Ok(all)
    }

    /// kill -9 of these members at the same moment.
    pub fn kill(&mut self, ids: &[i32], scene: &mut Scene<'_>) -> Result<(), String> {
        if self.cluster.up().contains(&1) && self.has_moves()? {
            scene.progress.add(AMID_MOVES, ids.len() as u64);
        }
        mark(&self.cluster, &format!("{:.3} s: kill -9 of {ids:?}", scene.board.now() as f64 / 1e6))?;
        scene.progress.add(CHANGING_KILLS, ids.len() as u64);
        self.cluster.kill(ids)
    }

    /// Freezes a member until the others have given it up and `meanwhile` is done, so that it wakes with an old image.
    pub fn freeze_and(
        &mut self,
        id: i32,
        scene: &mut Scene<'_>,
        meanwhile: impl FnOnce(&Fleet, &[i32], &mut Scene<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let (begun, left) = (scene.board.now(), self.others(id));
        mark(&self.cluster, &format!("broker {id} is frozen"))?;
        self.cluster.process(id)?.signal(Signal::STOP)?;
        sees_fenced(&self.cluster, left[0], id)?;
        meanwhile(self, &left, scene)?;
        wait::pass(ms(scene.rng, 0, 500))?;
        self.cluster.process(id)?.signal(Signal::CONT)?;
        note(scene.board, Kind::Down, begun, Vec::new());
        scene.progress.add("freezes", 1);
        self.goes_on(scene.board)
    }

    /// Kills these members, or now and then stops a single one in order, and brings them back. `meanwhile` gets the others.
    pub fn strike_and(
        &mut self,
        victims: &[i32],
        scene: &mut Scene<'_>,
        meanwhile: impl FnOnce(&Fleet, &[i32], &mut Scene<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let begun = scene.board.now();
        if let (&[id], true) = (victims, scene.rng.chance(150)) {
            mark(&self.cluster, &format!("SIGTERM to broker {id}"))?;
            self.cluster.take(id)?.terminate()?;
            scene.progress.add("stops", 1);
        } else {
            self.kill(victims, scene)?;
        }
        self.strike_leaving(scene)?;
        meanwhile(self, &self.cluster.up(), scene)?;
        self.bring_back(victims, scene)?;
        note(scene.board, Kind::Down, begun, Vec::new());
        self.goes_on(scene.board)
    }

    /// The same with any victims; now and then a single one stays away until the others have given it up.
    pub fn strike(&mut self, subject: i32, scene: &mut Scene<'_>) -> Result<(), String> {
        wait::pass(ms(scene.rng, 0, 120))?;
        let victims = self.victims(subject, scene.rng)?;
        let is_complete = self.status()?["brokers"].as_array().is_some_and(|b| b.len() == self.members.len());
        self.strike_and(&victims, scene, |fleet, left, scene| {
            let (&[id], [witness, _, ..]) = (victims.as_slice(), left) else { return Ok(()) };
            let has_quorum = fleet.cluster.status(*witness)?["voters"].as_u64() >= Some(3);
            if is_complete && has_quorum && scene.rng.chance(400) {
                sees_fenced(&fleet.cluster, *witness, id)?;
            }
            Ok(())
        })
    }

    /// Strikes once, and again while replicas move, but so seldom that they can arrive.
    pub fn strike_moves(&mut self, subject: i32, scene: &mut Scene<'_>) -> Result<(), String> {
        self.strike(subject, scene)?;
        for _ in 0..scene.rng.within(2, 8) {
            if self.has_moves()? {
                self.strike(subject, scene)?;
            }
        }
        Ok(())
    }

    fn strike_leaving(&mut self, scene: &mut Scene<'_>) -> Result<(), String> {
        let Some(leaving) = &mut self.leaving else { return Ok(()) };
        if leaving.process.exited()?.is_some() || scene.rng.chance(600) {
            return Ok(());
        }
        mark(&self.cluster, "kill -9 of the broker that leaves")?;
        scene.progress.add(CHANGING_KILLS, 1);
        leaving.process.signal(Signal::KILL)?;
        leaving.process.wait_exit()?;
        leaving.process.no_panic()?;
        (leaving.process, leaving.was_killed) = (leaving.spec.start()?.process, true);
        Ok(())
    }

    fn bring_back(&mut self, victims: &[i32], scene: &mut Scene<'_>) -> Result<(), String> {
        if scene.rng.chance(150) {
            self.cluster.spawn(victims[0])?;
            wait::pass(ms(scene.rng, 0, 200))?;
            self.cluster.kill(&victims[..1])?;
            mark(&self.cluster, &format!("broker {} was killed at its start", victims[0]))?;
        }
        self.cluster.start(&self.members)
    }

    pub fn goes_on(&mut self, board: &Board) -> Result<(), String> {
        let before = board.now();
        let done = probe::write(&self.cluster, &self.members).and_then(|()| {
            wait::until("acknowledgements for the clients", PATIENCE, || {
                Ok(probe::has_load(board, before).then_some(()))
            })
        });
        self.cluster.all_live().and(done)
    }

    /// Waits until each member says that just the members are there, as many vote as should, nothing moves and all is in sync.
    pub fn rest(&mut self) -> Result<(), String> {
        let voters = [1, 1, 3, 3, 5][self.members.len().min(5) - 1];
        let is_at_rest = |s: &Value| {
            let ids = s["brokers"].as_array().into_iter().flatten().map(|b| b["id"].as_i64());
            ids.eq(self.members.iter().map(|id| Some(i64::from(*id))))
                && s["voters"] == voters
                && s["is_healthy"] == true
                && moving(s) == 0
        };
        let rests = wait::settled("the cluster comes to rest", MOVES_BOUND, || {
            self.members.iter().try_for_each(|id| {
                let status = self.cluster.status(*id)?;
                if is_at_rest(&status) { Ok(()) } else { Err(status.to_string()) }
            })
        });
        self.cluster.all_live().and(rests)
    }

    /// Waits until no member has a folder of a partition of which it has no replica.
    pub fn no_strays(&self) -> Result<(), String> {
        wait::settled("the folders of replicas that moved away go", PATIENCE, || {
            let topics = self.cluster.metadata(1)?.topics;
            for id in &self.members {
                let logs = self.cluster[*id].spec.data.join("logs");
                let files = std::fs::read_dir(&logs).map_err(at(&logs))?.flatten();
                let names: BTreeSet<String> =
                    files.map(|f| f.file_name().to_string_lossy().into_owned()).collect();
                for t in &topics {
                    let own = t.partitions.iter().filter(|p| p.replica_nodes.contains(id));
                    let own: Vec<String> =
                        own.map(|p| format!("{}-{}", t.topic_id, p.partition_index)).collect();
                    let prefix = t.topic_id.to_string();
                    if let Some(stray) = names.iter().find(|n| n.starts_with(&prefix) && !own.contains(n)) {
                        return Err(format!("broker {id} has {stray} of {:?}", t.name));
                    }
                }
            }
            Ok(())
        })
    }

    /// No disk fails here, so no log may ever have been offline. Clients would not notice, because it is copied anew.
    pub fn no_log_failed(&self) -> Result<(), String> {
        self.cluster.logs().into_iter().try_for_each(|log| {
            let said = std::fs::read_to_string(log).map_err(at(log))?;
            let failed = said.lines().find(|line| line.contains(" ERROR ") && line.contains(" is offline: "));
            failed.map_or(Ok(()), |line| Err(format!("{}: {line}", log.display())))
        })
    }

    /// Adds a broker with an empty folder and log, which is not started yet. Gives its id.
    pub fn add(&mut self, spec: Spec) -> Result<i32, String> {
        remove_dir(&spec.data)?;
        File::create(&spec.log).map_err(at(&spec.log))?;
        self.cluster.add(spec, None)
    }
}
