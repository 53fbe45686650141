//! An owner's work on one table, and the commit with which it replaces files.
//!
//! A table's *owner* is the broker that maintains it. A *writer term* numbers a broker's right to write the lake; Raft refuses
//! work that began in an earlier one. A table is *cold* if consumers get old records from it. Its *dead letters* are a second
//! table, with the rows of bad records.
//!
//! Invariant: that commit is the same compare-and-set as every other, so a concurrent append forces a retry.

use crate::table::commit::answer::CommitOutcome;
use crate::table::commit::propose::propose;
use crate::table::commit::{self, StoredTableVersion, VersionInput};
use crate::table::lake::Lake;
use crate::table::{checks, expired, pauses, role, version_hint};
use lipno_broker::broker::Broker;
use metadata::Checked;
use protocol::ids::TopicId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Refused, Retry, Stopped};
use tiering::cold::Coverage;
use tiering::iceberg::manifest::DataFile;
use tiering::pool::StopFlag;
use tiering::store::Store;
use tiering::write::convert::AttemptedPaths;

/// The most attempts at a commit that loses to appends. From the second attempt on, appends wait.
const TRIES: usize = 5;

/// The files that merges or retention remove from a table, and the files that replace them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FileReplacement {
    pub(crate) add: Vec<DataFile>,
    pub(crate) remove: BTreeSet<String>,
    /// The files to add to the table of dead letters.
    pub(crate) dead_add: Vec<DataFile>,
    pub(crate) dead_remove: BTreeSet<String>,
    /// The new first offset of each partition whose rows expire.
    pub(crate) starts: BTreeMap<i32, i64>,
    /// The new files also cover offsets that were seen to have no rows.
    pub(crate) closes_holes: bool,
    /// The new files lack rows of the old ones.
    pub(crate) erases: bool,
    /// As in `VersionInput`.
    pub(crate) ends_history: bool,
    /// Rows wait for this commit. It writes no version hint, because a store may be slow at that, and their commit follows.
    pub(crate) is_awaited: bool,
}

impl FileReplacement {
    pub(crate) fn of(add: Vec<DataFile>, remove: BTreeSet<String>) -> FileReplacement {
        FileReplacement { add, remove, ..FileReplacement::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == FileReplacement::default()
    }

    pub(crate) fn bytes(&self) -> i64 {
        self.add.iter().chain(&self.dead_add).map(|file| file.bytes).sum()
    }

    /// Adds a later merge. If its input includes an earlier merge's output, that file never becomes part of the table.
    pub(crate) fn add_merge(&mut self, later: FileReplacement) {
        fold_merge(&mut self.add, &mut self.remove, later.add, &later.remove);
        fold_merge(&mut self.dead_add, &mut self.dead_remove, later.dead_add, &later.dead_remove);
    }
}

/// Adds a merge to the files to `add` and `remove`. An input that was yet to be added ends up in neither.
fn fold_merge(
    add: &mut Vec<DataFile>,
    remove: &mut BTreeSet<String>,
    outputs: Vec<DataFile>,
    inputs: &BTreeSet<String>,
) {
    for uri in inputs {
        if add.iter().all(|file| file.path != *uri) {
            remove.insert(uri.clone());
        }
    }

    add.retain(|file| !inputs.contains(&file.path));
    add.extend(outputs);
}

/// One run of a job that replaces files of a table which this broker owns.
pub(crate) struct TableJob<'a> {
    pub(crate) broker: &'a Arc<Broker>,
    pub(crate) lake: &'a Arc<Lake>,
    pub(crate) store: Arc<Store>,
    pub(crate) topic: TopicId,
    /// The writer term in which the work began.
    pub(crate) term: u64,
    /// Receives each object's name before it is stored, which keeps the sweep for orphan files from it.
    pub(crate) attempts: AttemptedPaths,
    pub(crate) stop: &'a StopFlag,
}

impl TableJob<'_> {
    /// Fails if this work can no longer commit, because the table's owner or the writer term has changed.
    pub(crate) fn check_charge(&self) -> Result<(), LakeError> {
        if !role::is_in_charge(self.broker, self.topic, self.term) {
            return Err(Refused("the table has got another owner".into()));
        }
        Ok(())
    }

    /// Commits the change as the table's next version. Returns false if appends won each time; the next pass tries again.
    pub(crate) async fn commit(&self, change: FileReplacement) -> Result<bool, LakeError> {
        let image = self.broker.metadata.image();
        let Some(table) = image.lake.get(&self.topic).filter(|_| image.cold.contains_key(&self.topic)) else {
            return self.commit_checked(change, None).await;
        };

        // A cold table may have the only copy of its records, so the new files must have all rows of the old, unless rows expire.
        if change.starts.is_empty() && !change.remove.is_empty() {
            let coverage =
                checks::replacement(&self.store, table, &change.remove, &change.add, self.stop).await?;
            if coverage == Coverage::Wider
                && !change.closes_holes
                && !wrong::is(wrong::Rule::WiderFileCommitted)
            {
                return Err(LakeError::Damaged(
                    "the new files cover offsets that the replaced ones did not".into(),
                ));
            }
        }

        // Raft refuses a commit to a cold table without `Checked`, which says that the new files were read back.
        let expired = change.starts.iter().map(|(partition, below)| (*partition, *below)).collect();
        self.commit_checked(change, Some(Checked { expired, ..Checked::default() })).await
    }

    /// The input for a version that makes this change and appends no rows.
    fn version_input(&self, change: &FileReplacement, checked: Option<Checked>) -> VersionInput {
        VersionInput {
            broker: self.broker.clone(),
            store: self.store.clone(),
            attempts: self.attempts.clone(),
            topic: self.topic,
            // The name is needed only for a table's first version.
            name: "".into(),
            ends: BTreeMap::new(),
            files: change.add.clone(),
            dead: change.dead_add.clone(),
            removed: change.remove.clone(),
            dead_removed: change.dead_remove.clone(),
            starts: change.starts.clone(),
            // A new column stays out of the schema while some files lack it.
            shows_open: false,
            is_overwrite: change.erases,
            ends_history: change.ends_history,
            checked,
        }
    }

    /// Like `commit`, but reads no files back. For a cold table the caller has done that, and gives `checked`.
    pub(crate) async fn commit_checked(
        &self,
        change: FileReplacement,
        checked: Option<Checked>,
    ) -> Result<bool, LakeError> {
        let turn = self.lake.commit_lock(self.topic);
        // A job that has lost to appends holds this lock for writing. Wait for it as appends do, or it could lose to this commit.
        drop(turn.read().await);

        let mut append_guards = None;
        for attempt in 0..TRIES {
            if self.stop.is_set() {
                return Err(Stopped);
            }
            if attempt > 0 && append_guards.is_none() {
                let local_guard = turn.write().await;
                let remote_pause = pauses::ask_for(self.broker, self.lake, self.topic).await;
                append_guards = Some((local_guard, remote_pause));
            }

            // Stores the next version's metadata. `beside` is what is committed with it, such as the dead letters'
            // version.
            let stored = commit::write(self.lake, self.version_input(&change, checked.clone())).await?;
            let beside = stored.beside();
            let StoredTableVersion { base, metadata, bytes, dead_letters, next, .. } = stored;

            if let Some(rival) = self.lake.before_proposal.get() {
                rival();
            }

            // From here on the table may name the job's files, so they must stay even if the job fails.
            self.lake.held.mark_proposed(&self.attempts);
            // Asks Raft to commit on top of version `base`. It adds no offsets (`Vec::new()`) and ends no rebuild
            // (`None`).
            let answer = propose(
                self.broker,
                self.lake,
                self.topic,
                self.term,
                base,
                metadata.clone(),
                Vec::new(),
                beside,
                None,
            )
            .await;

            let image = self.broker.metadata.image();
            let record = image.lake.get(&self.topic);
            match answer {
                CommitOutcome::Conflict => continue,
                CommitOutcome::Refused => return Err(Refused("the commit was refused".into())),
                CommitOutcome::Done => {}
                // The Raft record shows the outcome, unless it has already moved on. Then the next pass starts over.
                CommitOutcome::Unknown if record.is_none_or(|record| record.metadata != metadata) => {
                    return Err(Retry("it is unknown whether the commit succeeded".into()));
                }
                CommitOutcome::Unknown => {}
            }

            // Appends must not wait for the hint, because a store may slow the writes to one name down.
            drop(append_guards);
            if let Some(record) = record.filter(|record| record.metadata == metadata && !change.is_awaited) {
                // Copies the version for readers without a catalog. A failure there does not fail the commit.
                version_hint::publish(
                    self.broker,
                    self.lake,
                    &self.store,
                    self.topic,
                    record,
                    bytes,
                    dead_letters,
                )
                .await;
            }
            if let Some(record) = record
                && !change.starts.is_empty()
            {
                // This note keeps a repair from bringing the expired rows back.
                expired::write(&self.store, &record.location, &next.table.starts()).await?;
            }
            return Ok(true);
        }

        tracing::debug!("lake: {} was committed to all the time, {:?}", self.topic, self.lake.namespace);
        Ok(false)
    }
}

/// The progress of `lipno lake verify` or of a rebuild.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct JobProgress {
    pub partition: usize,
    pub partitions: usize,
    pub rows: u64,
}
