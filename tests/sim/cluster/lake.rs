//! The lake without Parquet: a file is a list of batches, and a commit names one file.
//!
//! Who converts, what became of a commit and who may remove files are production's decisions. What must hold: a table has
//! every committed record once, and every file that it names is there.

use super::handlers::Batch;
use super::ledger::rows;
use super::process::{Process, Replica};
use super::world::{World, ensure};
use lipno_sim::timeline::SECOND;
use protocol::ids::TopicPartition;
use raft::machine::home::{self, Fate};
use raft::{Command, Image, LakeMove};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

struct File {
    partition: TopicPartition,
    machine: usize,
    offsets: Range<i64>,
    rows: Vec<Batch>,
    /// The table's version from which on it is named.
    named_in: Option<u64>,
}

/// The object store, which all brokers reach.
#[derive(Default)]
pub struct Store(RefCell<BTreeMap<String, File>>);

/// Up to where the table has the partition.
pub fn offset(image: &Image, id: TopicPartition) -> i64 {
    image.lake.get(&id.topic).and_then(|t| t.offsets.get(&id.partition.0).copied()).unwrap_or(0)
}

impl World {
    /// The table of this partition has a new version, which adds the file.
    pub fn check_commit(&self, id: TopicPartition, version: u64, name: &str) {
        self.judge(&self.ledger(id), |l| {
            let mut files = self.store.0.borrow_mut();
            let file =
                files.get_mut(name).ok_or_else(|| format!("the table names {name}, which was removed"))?;
            file.named_in = Some(version);
            self.log(|| format!("{} the table has {:?} in {name}", l.name, file.offsets));
            l.add_to_table(file.machine, file.offsets.clone(), &file.rows)
        });
    }
}

impl Process {
    pub async fn keep_lake(self: Rc<Process>, epoch: i64) {
        let w = &self.w;
        loop {
            w.sleep(w.within(0, if w.is_healing.get() { SECOND } else { 4 * SECOND })).await;
            self.sweep();
            for replica in self.image().lake.iter().flat_map(|(topic, _)| self.replicas.of_topic(*topic)) {
                self.convert(&replica, epoch).await;
            }
        }
    }

    /// Removes the files that no table of the own image names. This process has no commit open meanwhile.
    fn sweep(&self) {
        let image = self.image();
        if home::may_remove_files(&image, self.id) {
            let version = |f: &File| image.lake.get(&f.partition.topic).map_or(0, |t| t.version);
            self.remove_files(|_, f| f.named_in.is_none_or(|v| v > version(f)));
        }
    }

    fn remove_files(&self, is_meant: impl Fn(&str, &File) -> bool) {
        for (name, file) in self.w.store.0.borrow_mut().extract_if(.., |name, file| is_meant(name, file)) {
            self.w.judge(&self.w.ledger(file.partition), |l| {
                self.w.log(|| format!("{} broker {} removes {name}", l.name, self.machine));
                ensure!(
                    file.named_in.is_none(),
                    "broker {} removes {name}, which the table names",
                    self.machine
                );
                Ok(())
            });
        }
    }

    /// Stores what the table lacks, and proposes it until its fate is known.
    async fn convert(&self, replica: &Replica, epoch: i64) {
        let (w, image, id) = (&self.w, self.image(), replica.id);
        let (leader_epoch, e) = (home::converts(&image, self.id, id), replica.ends());
        let (start, to) = (offset(&image, id).max(e.log_start), e.last_stable.min(e.durable_end));
        if leader_epoch.is_none() || to <= start || replica.why_offline().is_some() {
            return;
        }
        // A log that stays unreadable shows as a table that does not catch up.
        let (Some(table), Ok(rows)) = (image.lake.get(&id.topic), rows(replica, start, to)) else { return };
        let (name, partition) = (format!("file-{}", w.fresh()), id.partition.0);
        let file = File { partition: id, machine: self.machine, offsets: start..to, rows, named_in: None };
        w.store.0.borrow_mut().insert(name.clone(), file);
        w.aim_at_home(self.machine, &w.ledger(id).borrow());
        w.sleep(w.within(1, SECOND)).await;
        let command = Box::new(Command::CommitLakeTable {
            topic: id.topic,
            base: table.version,
            metadata: name.clone(),
            moves: vec![LakeMove {
                partition,
                from: table.offsets.get(&partition).copied(),
                start,
                to,
                leader_epoch,
            }],
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: Vec::new(),
        });
        loop {
            let outcome =
                self.propose(Command::FromLakeHome { id: self.id, epoch, command: command.clone() }).await;
            match home::fate(&self.image(), id.topic, table.version, &name, outcome.as_ref()) {
                Fate::Committed => return,
                Fate::Lost => return self.remove_files(|n, _| n == name),
                Fate::Open => {}
            }
        }
    }
}
