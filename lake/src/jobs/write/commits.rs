//! The write task's commits of rows: the files behind the ranges of a table's commit machine, and what a commit waits for.

use super::machine::commit::{CommitMachine, Piece, Record};
use crate::table::commit::answer::Answer;
use crate::table::commit::propose::Beside;
use crate::table::commit::{Known, Stored, Write, write};
use crate::table::fill::FillOlderFiles;
use crate::table::lake::Lake;
use crate::table::removal::unproposed;
use crate::table::{pauses, record, role};
use lipno_broker::broker::Broker;
use metadata::{Checked, DeadLetters, Image, LakeMove, LakeRows};
use protocol::ids::{LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict};
use tiering::iceberg::manifest::DataFile;
use tiering::store::Store;
use tiering::write::convert::Attempts;
use tokio::sync::{RwLock, Semaphore};

/// Why a version with rows for the lost table is not stored. It is no failure, because the rows are converted again.
pub const BEGUN: &str = "the table has begun again";

/// Commits that a broker loses in a row before it asks the others to wait.
const LOST_MAX: u32 = 3;

/// What a commit carries for a range besides its offsets.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The leader epoch and the writer term in which the range was cut.
    pub epoch: Option<LeaderEpoch>,
    pub term: u64,
    /// The table's generation at that time.
    pub generation: u32,
    /// Append time of the range's last row, if the lake is shared.
    pub append_ms: Option<i64>,
    pub rows: Option<LakeRows>,
}

/// What the Raft record says of a table, for its machine.
pub fn record(image: &Image, topic: TopicId) -> Option<Record> {
    let t = image.lake.get(&topic)?;
    Some(Record { version: t.version, metadata: t.metadata.clone(), offsets: t.offsets.clone() })
}

/// One table's commit machine, with the files and metadata behind the machine's ranges and versions.
pub struct TableCommits {
    pub machine: CommitMachine,
    /// The topic's name.
    pub name: Arc<str>,
    /// When the table last had work, on the monotonic clock.
    pub busy_ms: i64,
    /// At least one range was added.
    pub had_rows: bool,
    known: Option<Known>,
    stored: Option<Stored>,
    /// Data files of each partition's range, and of its dead letters.
    files: BTreeMap<i32, (Vec<DataFile>, Vec<DataFile>)>,
    origins: BTreeMap<i32, Origin>,
    /// The writer term in which the oldest file of the pending version was stored.
    pub term: u64,
    /// Consecutive commits that ended in a conflict.
    lost: u32,
}

impl TableCommits {
    pub fn new(name: Arc<str>) -> TableCommits {
        TableCommits {
            machine: CommitMachine::default(),
            name,
            busy_ms: 0,
            had_rows: false,
            known: None,
            stored: None,
            files: BTreeMap::new(),
            origins: BTreeMap::new(),
            term: 0,
            lost: 0,
        }
    }

    /// Takes the files of a range that is about to be added.
    pub fn hold(&mut self, partition: i32, origin: Origin, files: Vec<DataFile>, dead: Vec<DataFile>) {
        self.files.insert(partition, (files, dead));
        self.origins.insert(partition, origin);
        self.had_rows = true;
    }

    pub fn release(&mut self, partition: i32) {
        self.files.remove(&partition);
        self.origins.remove(&partition);
        self.let_others_go_on();
    }

    /// Ends the pause that the last version asked other brokers for.
    pub fn let_others_go_on(&mut self) {
        self.stored.iter_mut().for_each(|s| s.pause = None);
    }

    /// Notes the result of a proposal.
    pub fn answered(&mut self, answer: Answer) {
        self.lost = if answer == Answer::Conflict { self.lost.saturating_add(1) } else { 0 };
    }

    /// Whether other brokers have won so often that they must pause for this broker's next version.
    pub fn is_starved(&self) -> bool {
        self.lost >= LOST_MAX
    }

    /// The oldest generation of the table that a held range was converted for.
    pub fn generation(&self) -> Option<u32> {
        self.origins.values().map(|o| o.generation).min()
    }

    /// Ranges that are held, as a commit names them.
    pub fn moves(&self, pieces: &[Piece]) -> Vec<LakeMove> {
        let one = |&Piece { partition, from, start, to, .. }: &Piece| {
            let Origin { epoch, append_ms, rows, .. } =
                self.origins.get(&partition).cloned().unwrap_or_default();
            LakeMove { partition, from, start, to, leader_epoch: epoch, append_ms, rows }
        };
        pieces.iter().map(one).collect()
    }

    pub fn write(
        &mut self,
        broker: &Arc<Broker>,
        store: Arc<Store>,
        attempts: Attempts,
        topic: TopicId,
        pieces: Vec<Piece>,
    ) -> Write {
        let terms = pieces.iter().filter_map(|p| self.origins.get(&p.partition)).map(|o| o.term);
        self.term = terms.min().unwrap_or_else(|| role::term(broker));
        let held = || pieces.iter().filter_map(|p| self.files.get(&p.partition));
        let files = held().flat_map(|(files, _)| files).cloned().collect();
        let dead = held().flat_map(|(_, dead)| dead).cloned().collect();
        let (name, known) = (self.name.clone(), self.known.clone());
        Write {
            broker: broker.clone(),
            store,
            attempts,
            topic,
            name,
            known,
            ends: pieces.iter().map(|piece| (piece.partition, piece.to)).collect(),
            files,
            dead,
            removed: BTreeSet::new(),
            dead_removed: BTreeSet::new(),
            starts: BTreeMap::new(),
            shows_open: false,
            is_overwrite: false,
            checked: Some(Checked::default()),
        }
    }

    pub fn beside(&self, metadata: &str) -> Beside {
        self.stored.as_ref().filter(|s| s.metadata == metadata).map(Stored::beside).unwrap_or_default()
    }

    pub fn stored(&mut self, stored: Stored) {
        self.stored = Some(stored);
    }

    /// If the Raft record names the stored version, makes it the base of the next one. Returns its metadata bytes and those of
    /// the dead letters, for `version_hint`.
    pub fn committed(
        &mut self,
        metadata: &str,
    ) -> Option<(bytes::Bytes, Option<(DeadLetters, bytes::Bytes)>)> {
        let stored = self.stored.take_if(|s| s.metadata == metadata)?;
        self.known = Some(Known { metadata: stored.metadata, base: Arc::new(stored.next) });
        Some((stored.bytes, stored.dead_letters))
    }
}

/// Stores a version with new rows, once the older files have the columns that these need. `generation` is the table's generation
/// that the rows were converted for.
pub async fn write_rows(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    fill_older_files: &FillOlderFiles,
    turn: &RwLock<()>,
    writes: &Semaphore,
    (is_starved, generation): (bool, Option<u32>),
    mut w: Write,
) -> Result<Stored, LakeError> {
    let topic = w.topic;
    let check = || match record::is_past(&broker.metadata.image(), topic, generation) {
        true => Err(Conflict(BEGUN.into())),
        false => Ok(()),
    };
    check()?;
    w.shows_open = fill_older_files(w.topic).await?;
    if !is_starved {
        lake.pauses.wait(broker, w.topic).await;
    }
    drop(turn.read().await);
    let pause = if is_starved { pauses::ask_for(broker, lake, w.topic).await } else { None };
    // The semaphore is never closed.
    let _one = writes.acquire().await;
    let attempts = w.attempts.clone();
    let stored = write(lake, w).await;
    if stored.is_err() {
        unproposed::remove(broker, lake, topic, attempts.lock().clone());
    }
    // Check again, because `write` read the record anew and the table may have begun again in between.
    check()?;
    Ok(Stored { pause, ..stored? })
}
