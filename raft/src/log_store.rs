//! openraft's log and vote in one append-only file, written and synced by one thread.
//!
//! ```text
//!  | length u32 | crc32c u32 | kind u8 | JSON |  repeated
//!  kinds: 1 vote, 2 committed (a hint, not synced), 3 entry, 4 truncate from index, 5 purge up to log id
//! ```
//!
//! Invariants:
//! - Votes, entries, truncations and purges share one ordered stream, and each is synced before it is reported.
//! - The first failed write or sync poisons the store, and the process must stop.
//! - A torn tail is truncated, but committed entries never are: if an intact record after the damage shows that lost entries were
//!   committed, the store refuses to open.
//! - Entries are purged only when a synced snapshot has them.
//!
//! A log with users or ACLs begins with a vote record that holds `NOTICE` instead of a vote.

use crate::folder::sync_names;
use crate::state_store::Snapshots;
use crate::types::{Entry, LogId, NodeId, StorageError, TypeConfig, Vote};
use metadata::security::NOTICE;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend, RaftLogReader, StorageIOError};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use storage::disk::{Disk, DiskFile, is_scarcity, read_exact_at, read_file, replace_file, write_all_at};

pub const FILE: &str = "log";
/// Released versions let the file grow past 4 GiB, and only a broker that starts can make it shorter.
const FILE_MAX: u64 = 16 << 30;
/// Entries of this many bytes ask for a snapshot, however few they are.
const SNAPSHOT_BYTES: u64 = 8 << 20;
/// A longer file is rewritten after a start, after a purge, and when it has doubled.
const COMPACT_BYTES: u64 = 8 << 20;
/// Space kept for the log, so that a full disk stops produce requests before it stops the cluster's metadata.
pub const RESERVE_BYTES: u64 = 16 << 20;

/// A message to a follower ends with the entry that reaches this size.
const MESSAGE_BYTES: usize = 256 << 10;

/// Longer than any `COMMITTED` record. It bounds the byte-by-byte search for such records after damage.
const COMMITTED_BYTES_MAX: usize = 1024;

const VOTE: u8 = 1;
const COMMITTED: u8 = 2;
const ENTRY: u8 = 3;
const TRUNCATE: u8 = 4;
const PURGE: u8 = 5;

#[derive(Default)]
struct State {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// Each with its length in bytes.
    entries: BTreeMap<u64, (Entry, usize)>,
    /// Bytes of entries since `wants_snapshot` said yes; at a start, the whole file.
    grown: u64,
    /// An entry has changed users or ACLs.
    is_secured: bool,
}

enum Done {
    Log(LogFlushed<TypeConfig>),
    Call(tokio::sync::oneshot::Sender<io::Result<()>>),
    Nobody,
}

struct Job {
    records: Vec<u8>,
    sync: bool,
    done: Done,
}

/// Cheap to clone; all clones share the file.
#[derive(Clone)]
pub struct LogStore {
    state: Arc<Mutex<State>>,
    jobs: mpsc::Sender<Job>,
    snapshots: Option<Arc<Snapshots>>,
}

fn record<T: Serialize>(out: &mut Vec<u8>, kind: u8, value: &T) -> io::Result<()> {
    let mut body = vec![kind];
    serde_json::to_writer(&mut body, value)?;
    out.extend((body.len() as u32).to_be_bytes());
    out.extend(crc32c::crc32c(&body).to_be_bytes());
    out.extend(body);
    Ok(())
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    Ok(serde_json::from_slice(body)?)
}

fn notice() -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    record(&mut out, VOTE, &NOTICE)?;
    Ok(out)
}

impl State {
    fn insert(&mut self, entry: Entry, bytes: usize) {
        self.is_secured |= matches!(&entry.payload, EntryPayload::Normal(command) if command.secures());
        self.entries.insert(entry.log_id.index, (entry, bytes));
    }

    fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, (e, _))| e.log_id).or(self.purged)
    }

    fn replay(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        match kind {
            VOTE if parse::<String>(body).is_ok_and(|text| text == NOTICE) => self.is_secured = true,
            VOTE => self.vote = Some(parse(body)?),
            COMMITTED => self.committed = parse(body)?,
            ENTRY => self.insert(parse(body)?, body.len()),
            TRUNCATE => {
                let from: u64 = parse(body)?;
                self.entries.split_off(&from);
            }
            PURGE => {
                let upto: LogId = parse(body)?;
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = Some(upto);
            }
            other => {
                return Err(io::Error::other(format!(
                    "unknown record kind {other}: written by a newer version?"
                )));
            }
        }
        Ok(())
    }

    /// The whole state as records, for compaction.
    fn records(&self) -> io::Result<Vec<u8>> {
        let mut out = if self.is_secured { notice()? } else { Vec::new() };
        if let Some(v) = &self.vote {
            record(&mut out, VOTE, v)?;
        }
        if let Some(p) = &self.purged {
            record(&mut out, PURGE, p)?;
        }
        for (e, _) in self.entries.values() {
            record(&mut out, ENTRY, e)?;
        }
        record(&mut out, COMMITTED, &self.committed)?;
        Ok(out)
    }
}

/// The thread's side: the only code that touches the file.
struct Io<D: Disk> {
    disk: Arc<D>,
    dir: PathBuf,
    file: D::File,
    len: u64,
    /// The length after the last try to compact; 0 if there was none since the start or the last purge.
    live: u64,
    /// The last purge that `live` knows of.
    purged: Option<LogId>,
    state: Arc<Mutex<State>>,
    poisoned: bool,
    /// The file begins with the notice, or there was no room for it in this run.
    is_noted: bool,
}

impl<D: Disk> Io<D> {
    fn run(mut self, jobs: mpsc::Receiver<Job>) {
        while let Ok(first) = jobs.recv() {
            // All waiting jobs share one sync.
            let mut batch = vec![first];
            batch.extend(jobs.try_iter());
            let result = self.write(&batch);
            if let Err(e) = &result {
                tracing::error!("the Raft log in {} failed: {e}; this node stops", self.dir.display());
                self.poisoned = true;
            }
            for job in batch {
                let result = result.as_ref().map(|_| ()).map_err(|e| io::Error::new(e.kind(), e.to_string()));
                match job.done {
                    Done::Log(callback) => callback.log_io_completed(result),
                    Done::Call(tx) => drop(tx.send(result)),
                    Done::Nobody => {}
                }
            }
        }
    }

    fn write(&mut self, batch: &[Job]) -> io::Result<()> {
        if self.poisoned {
            return Err(io::Error::other("an earlier write or sync failed"));
        }
        if !self.is_noted && self.state.lock().is_secured {
            self.put_notice_first()?;
        }
        let bytes: Vec<u8> = batch.iter().flat_map(|j| j.records.iter().copied()).collect();
        write_all_at(&self.file, &[&bytes], self.len)?;
        self.len += bytes.len() as u64;
        if batch.iter().any(|j| j.sync) {
            self.file.sync_data()?;
        }
        let purged = self.state.lock().purged;
        if purged != self.purged {
            (self.purged, self.live) = (purged, 0);
        }
        if self.len > COMPACT_BYTES && self.len > self.live * 2 {
            self.compact()?;
        }
        Ok(())
    }

    /// Older releases stop at the first record that they cannot read, so only that one can tell them why.
    fn put_notice_first(&mut self) -> io::Result<()> {
        self.is_noted = true;
        let mut records = notice()?;
        let at = records.len();
        records.resize(at + self.len as usize, 0);
        read_exact_at(&self.file, records.split_at_mut(at).1, 0)?;
        self.replace(&records)
    }

    fn compact(&mut self) -> io::Result<()> {
        // Entries whose write is still queued here are in the state already; writing them twice is harmless.
        let records = self.state.lock().records()?;
        if records.len() as u64 >= self.len {
            self.live = self.len;
            return Ok(());
        }
        self.replace(&records)
    }

    /// Replaces the file. The new one must have another length, because after an error only the length tells which has the name.
    fn replace(&mut self, records: &[u8]) -> io::Result<()> {
        let path = self.dir.join(FILE);
        self.file = match replace_file(&*self.disk, &self.dir, FILE, records) {
            Ok(file) => file,
            // A full disk leaves the old file; it is tried again after a purge, or when that has doubled.
            Err(e) if is_scarcity(&e) && self.disk.file_len(&path)? != records.len() as u64 => {
                tracing::warn!("{}: not rewritten: {e}", path.display());
                self.live = self.len;
                return Ok(());
            }
            Err(e) => return Err(e),
        };
        self.len = records.len() as u64;
        self.live = self.len;
        reserve(&self.file, self.len, &self.dir);
        Ok(())
    }
}

/// Allocates blocks past the log's end, so that metadata can change when the disk is full.
fn reserve<F: DiskFile>(file: &F, len: u64, dir: &Path) {
    if let Err(e) = file.allocate(len, RESERVE_BYTES) {
        tracing::warn!("no space could be reserved for the Raft log in {}: {e}", dir.display());
    }
}

impl LogStore {
    /// Opens or makes the log in `dir` and starts its thread.
    pub fn open<D: Disk>(disk: Arc<D>, dir: &Path) -> io::Result<LogStore> {
        let path = dir.join(FILE);
        let mut state = State::default();
        let (mut len, mut is_noted) = (0u64, false);
        let file = match read_file(&*disk, &path, FILE_MAX)? {
            Some(content) => {
                len = replay(&mut state, &content, &path)?;
                is_noted = content.starts_with(&notice()?);
                let file = disk.open(&path)?;
                if len < content.len() as u64 {
                    file.set_len(len)?;
                }
                file
            }
            None => disk.create(&path)?,
        };
        // Raft assumes that all it finds is durable, but a killed run leaves entries and names unsynced, the snapshot's too.
        file.sync_data()?;
        sync_names(&*disk, dir)?;
        reserve(&file, len, dir);
        state.grown = len;
        let state = Arc::new(Mutex::new(state));
        let (jobs, receiver) = mpsc::channel();
        let io = Io {
            disk,
            dir: dir.to_path_buf(),
            file,
            len,
            live: 0,
            purged: None,
            state: state.clone(),
            poisoned: false,
            is_noted,
        };
        std::thread::Builder::new().name("raft-log".into()).spawn(move || io.run(receiver))?;
        Ok(LogStore { state, jobs, snapshots: None })
    }

    /// From now on a purge waits until a snapshot has the entries.
    pub fn purge_behind(&mut self, snapshots: Arc<Snapshots>) {
        self.snapshots = Some(snapshots);
    }

    /// The last entry, which may not be synced yet.
    pub fn last(&self) -> Option<LogId> {
        self.state.lock().last()
    }

    /// The last vote, which may not be synced yet.
    pub fn vote(&self) -> Vote {
        self.state.lock().vote.unwrap_or_default()
    }

    fn submit(&self, records: Vec<u8>, sync: bool, done: Done) -> io::Result<()> {
        self.jobs
            .send(Job { records, sync, done })
            .map_err(|_| io::Error::other("the Raft log thread is gone"))
    }

    async fn write(&self, records: Vec<u8>) -> io::Result<()> {
        let (tx, rx) = tokio::sync::oneshot::channel();
        self.submit(records, true, Done::Call(tx))?;
        rx.await.map_err(|_| io::Error::other("the Raft log thread is gone"))?
    }

    /// Returns when all that was submitted is written and synced.
    pub async fn flush(&self) -> io::Result<()> {
        self.write(Vec::new()).await
    }

    /// Up to where entries were replaced by a snapshot.
    pub fn purged(&self) -> Option<LogId> {
        self.state.lock().purged
    }

    /// True once for every `SNAPSHOT_BYTES` of entries.
    pub fn wants_snapshot(&self) -> bool {
        let mut s = self.state.lock();
        let is_due = s.grown >= SNAPSHOT_BYTES;
        if is_due {
            s.grown = 0;
        }
        is_due
    }

    /// True if nothing was ever written: the node was never part of a cluster.
    pub fn is_pristine(&self) -> bool {
        let s = self.state.lock();
        s.vote.is_none() && s.entries.is_empty() && s.purged.is_none()
    }
}

/// Replays records; returns how many bytes are whole.
fn replay(state: &mut State, content: &[u8], path: &Path) -> io::Result<u64> {
    let mut rest = content;
    while let Some((head, tail)) = rest.split_first_chunk::<8>() {
        let len = u32::from_be_bytes(*head.first_chunk().unwrap_or(&[0; 4])) as usize;
        let crc = u32::from_be_bytes(*head.last_chunk().unwrap_or(&[0; 4]));
        let Some((body, tail)) = tail.split_at_checked(len) else { break };
        if len == 0 || crc32c::crc32c(body) != crc {
            break;
        }
        let Some((kind, json)) = body.split_first() else { break };
        state.replay(*kind, json).map_err(|e| io::Error::other(format!("{}: {e}", path.display())))?;
        rest = tail;
    }
    let whole = content.len() - rest.len();
    let last = state.entries.last_key_value().map(|(i, _)| *i).or(state.purged.map(|p| p.index));
    if committed_in(rest).is_some_and(|c| last.is_none_or(|l| c > l)) {
        return Err(io::Error::other(format!(
            "{} is damaged at byte {whole}, and records behind that were committed. {}",
            path.display(),
            crate::handle::LOST_ADVICE
        )));
    }
    Ok(whole as u64)
}

/// The highest committed index named by an intact record at any position in `bytes`. A crash tears only unsynced data, which was
/// not committed.
fn committed_in(bytes: &[u8]) -> Option<u64> {
    let mut newest = None;
    let mut rest = bytes;
    while let Some((_, next)) = rest.split_first() {
        rest = next;
        let Some((head, tail)) = rest.split_first_chunk::<8>() else { break };
        let len = u32::from_be_bytes(*head.first_chunk().unwrap_or(&[0; 4])) as usize;
        let crc = u32::from_be_bytes(*head.last_chunk().unwrap_or(&[0; 4]));
        if tail.first() != Some(&COMMITTED) || len > COMMITTED_BYTES_MAX {
            continue;
        }
        let Some(body) = tail.get(..len).filter(|b| crc32c::crc32c(b) == crc) else { continue };
        let Some((_, json)) = body.split_first() else { continue };
        if let Ok(Some(id)) = parse::<Option<LogId>>(json) {
            newest = newest.max(Some(id.index));
        }
    }
    newest
}

fn write_error(e: io::Error) -> StorageError {
    StorageIOError::<NodeId>::write_logs(&e).into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        Ok(self.state.lock().entries.range(range).map(|(_, (e, _))| e.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        let s = self.state.lock();
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (entry, len) in (start..end).map_while(|index| s.entries.get(&index)) {
            entries.push(entry.clone());
            bytes += len;
            if bytes >= MESSAGE_BYTES {
                break;
            }
        }
        Ok(entries)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let s = self.state.lock();
        Ok(LogState { last_purged_log_id: s.purged, last_log_id: s.last() })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let mut records = Vec::new();
        record(&mut records, VOTE, vote).map_err(write_error)?;
        // Update the state first, in the order of the jobs, so that a compaction in between loses nothing. The vote takes effect
        // once this returns.
        self.state.lock().vote = Some(*vote);
        self.write(records).await.map_err(write_error)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.state.lock().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut records = Vec::new();
        record(&mut records, COMMITTED, &committed).map_err(write_error)?;
        self.state.lock().committed = committed;
        self.submit(records, false, Done::Nobody).map_err(write_error)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        let s = self.state.lock();
        // The hint is not synced with the entries: after a crash it may name one that is gone.
        Ok(s.committed.min(s.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        {
            let mut s = self.state.lock();
            for e in entries {
                let before = records.len();
                record(&mut records, ENTRY, &e).map_err(write_error)?;
                s.insert(e, records.len() - before);
            }
            s.grown += records.len() as u64;
        }
        self.submit(records, true, Done::Log(callback)).map_err(write_error)
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        let mut records = Vec::new();
        record(&mut records, TRUNCATE, &log_id.index).map_err(write_error)?;
        self.state.lock().entries.split_off(&log_id.index);
        self.write(records).await.map_err(write_error)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        // openraft asks for this while a leader's snapshot is still being written. A kill in between would leave neither.
        if let Some(snapshots) = &self.snapshots {
            snapshots.cover(log_id).await.map_err(write_error)?;
        }
        let mut records = Vec::new();
        record(&mut records, PURGE, &log_id).map_err(write_error)?;
        {
            let mut s = self.state.lock();
            s.entries = s.entries.split_off(&(log_id.index + 1));
            s.purged = Some(log_id);
        }
        self.write(records).await.map_err(write_error)
    }
}

#[cfg(test)]
#[path = "log_store_test.rs"]
mod tests;
