//! Simulates the lake without Parquet: a file is a list of batches, and a commit names one file.
//!
//! Production's code decides who converts, what became of a commit and who may remove files. With an odd seed the brokers share
//! the lake.
//!
//! Invariants:
//! - A table has every committed record once.
//! - Every file that a table names exists.

use super::handlers::Batch;
use super::ledger::rows_by;
use super::process::{Process, Replica};
use super::world::{World, ensure, machine_of};
use lipno_sim::timeline::SECOND;
use metadata::lake::owners::{self, Fate};
use metadata::{ClosedEnd, Command, Image, LakeMove, LakeSharing, MOVES_LEVEL, Outcome};
use protocol::ids::{TopicId, TopicPartition, Uuid};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

struct File {
    partition: TopicPartition,
    machine: usize,
    offsets: Range<i64>,
    rows: Vec<Batch>,
    /// The first version of the table that names this file.
    named_in: Option<u64>,
    /// The start of a broker that may still propose it.
    held_by: Option<Uuid>,
}

impl File {
    fn is_named(&self, image: &Image) -> bool {
        let version = image.lake.get(&self.partition.topic).map_or(0, |t| t.version);
        self.named_in.is_some_and(|v| v <= version)
    }
}

/// The object store, which all brokers reach.
#[derive(Default)]
pub struct Store(RefCell<BTreeMap<String, File>>);

impl Store {
    /// The rows from an offset on and the end of the file that covers it, in the table of this image.
    pub fn read(&self, image: &Image, id: TopicPartition, offset: i64) -> Option<(Vec<Batch>, i64)> {
        let all = self.0.borrow();
        let file =
            all.values().find(|f| f.partition == id && f.offsets.contains(&offset) && f.is_named(image))?;
        Some((
            file.rows.iter().filter(|(_, h)| h.last_offset() >= offset).cloned().collect(),
            file.offsets.end,
        ))
    }

    fn names(&self, is_meant: impl Fn(&File) -> bool) -> BTreeSet<String> {
        self.0.borrow().iter().filter(|(_, f)| is_meant(f)).map(|(name, _)| name.clone()).collect()
    }
}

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
            self.share(epoch).await;
            self.sweep(epoch).await;
            self.tell_ends();
            for replica in self.image().lake.iter().flat_map(|(topic, _)| self.replicas.of_topic(*topic)) {
                self.convert(&replica, epoch).await;
            }
        }
    }

    /// Reports the end offsets of the closed topics that this broker leads.
    fn tell_ends(&self) {
        for replica in self.image().closed.keys().flat_map(|topic| self.replicas.of_topic(*topic)) {
            let Some((leader_epoch, e)) = replica.final_ends() else { continue };
            let ends = vec![ClosedEnd {
                partition: replica.id.partition.0,
                leader_epoch,
                start: e.log_start,
                end: e.log_end,
            }];
            self.w.send(self.machine, Command::EndClosedTopic { id: replica.id.topic, ends });
        }
    }

    /// The sole writer shares the lake as soon as it may, while it has no commit open. Brokers without a term join.
    async fn share(&self, epoch: i64) {
        let (image, options) = (self.image(), &self.w.options);
        let is_shared = !options.seed.is_multiple_of(2) || options.has_cold_topics();
        let change = match (&image.shared_lake, owners::term(&image, self.id)) {
            _ if !is_shared || image.level < MOVES_LEVEL => return,
            (None, Some(_)) => LakeSharing::Begin { namespace: "lipno".into(), now_ms: 0 },
            (Some(_), None) => LakeSharing::Join,
            _ => return,
        };
        let command = Command::ShareLake { id: self.id, epoch, uri: "lake".into(), change };
        while self.propose(command.clone()).await.is_none() {}
        self.w.log(|| format!("broker {} writes the shared lake", self.machine));
    }

    /// Removes the files that no table names. This process has no commit open meanwhile.
    async fn sweep(&self, epoch: i64) {
        let image = self.image();
        if owners::may_remove_files(&image, self.id) {
            return self.remove_files(|_, f| !f.is_named(&image));
        }
        for topic in image.lake.keys().filter(|topic| owners::owner(&image, **topic) == Some(self.id)) {
            let listed = self.w.store.names(|f| f.partition.topic == *topic && !f.is_named(&image));
            if listed.is_empty() {
                continue;
            }
            let Some(held) = self.held_anywhere(*topic, epoch).await else { continue };
            let image = self.image();
            // The table may get another owner before the files are gone.
            self.w.sleep(self.w.within(1, SECOND)).await;
            self.remove_files(|name, f| listed.contains(name) && !held.contains(name) && !f.is_named(&image));
        }
    }

    /// What the other brokers may still commit; `None` if that cannot be told.
    async fn held_anywhere(&self, topic: TopicId, epoch: i64) -> Option<BTreeSet<String>> {
        let term = owners::term(&self.image(), self.id)?;
        let outcome =
            self.propose(owners::signed(self.id, epoch, term, Command::SweepLakeTable { topic })).await;
        outcome.filter(|o| *o == Outcome::Done)?;
        let mut held = BTreeSet::new();
        for id in owners::keepers(&self.image(), self.id) {
            let ask = async |p: Rc<Process>| {
                Ok((p.w.store.names(|f| f.held_by == Some(p.incarnation)), p.image().version))
            };
            let (theirs, version) = self.w.call(Some(self.machine), machine_of(id), ask).await.ok()?;
            held.extend(theirs);
            while self.image().version < version {
                self.next_image().await;
            }
        }
        Some(held)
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
        let (leader_epoch, e) = (owners::converts(&image, self.id, id), replica.ends());
        let (start, to) = (offset(&image, id).max(e.log_start), e.last_stable.min(e.durable_end));
        let Some(term) = owners::term(&image, self.id) else { return };
        // As in the broker: the replica applies an image a moment later, and may be resetting its log until then.
        if leader_epoch.is_none_or(|e| replica.confirmed_epoch() != Some(e.0)) || to <= start {
            return;
        }
        w.aim_at_conversion(self, id);
        // A log that stays unreadable shows as a table that does not catch up.
        let rows = rows_by(&|at, to| replica.chunk_to_convert(at, to, 1 << 20), start, to);
        let (Some(table), Ok(mut rows)) = (image.lake.get(&id.topic), rows) else { return };
        let Some(covered) = self.prove(replica, start..to, &mut rows) else { return };
        let checked = covered.as_ref().map(|_| Default::default());
        let (name, partition) = (format!("file-{}", w.fresh()), id.partition.0);
        let (machine, held_by) = (self.machine, Some(self.incarnation));
        let file = File { partition: id, machine, offsets: start..to, rows, named_in: None, held_by };
        w.store.0.borrow_mut().insert(name.clone(), file);
        w.aim_at_sole_writer(self.machine, &w.ledger(id).borrow());
        // The store is slow now and then, so that the table gets another owner meanwhile.
        let is_slow = image.shared_lake.is_some() && w.mishap(150);
        w.sleep(w.within(1, if is_slow { 10 * SECOND } else { SECOND })).await;
        let command = Command::CommitLakeTable {
            topic: id.topic,
            base: table.version,
            metadata: name.clone(),
            moves: vec![LakeMove {
                partition,
                from: table.offsets.get(&partition).copied(),
                start,
                to,
                leader_epoch,
                append_ms: None,
                rows: covered,
            }],
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: Vec::new(),
            checked,
            arranged: None,
        };
        loop {
            let outcome = self.propose(owners::signed(self.id, epoch, term, command.clone())).await;
            match owners::fate(&self.image(), id.topic, table.version, &name, outcome.as_ref()) {
                Fate::Lost => break self.remove_files(|n, _| n == name),
                Fate::Open if outcome.is_none() => {}
                // If later versions hide what became of it, a sweep finds out.
                Fate::Committed | Fate::Open => break,
            }
        }
        w.store.0.borrow_mut().entry(name).and_modify(|f| f.held_by = None);
    }
}
