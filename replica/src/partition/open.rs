//! Opens a replica's log and producer state from a log dir, in the broker and in the simulator.
//!
//! Invariants:
//! - A log that the checkpoint lists but the disk lacks is offline, never empty.
//! - So is a log that has lost durable data, or that ends below what the lake has committed.
//! - The producer state ends exactly where the log does.
//! - Producer expiry counts from the opening, on the monotonic clock.
//!
//! Called by `replicas`, for several partitions in parallel at startup.

use protocol::ids::TopicPartition;
use protocol::records::Marker;
use rules::clock::Now;
use rules::partition::producer::{Aborted, Producers};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::checkpoint::LogCheckpoint;
use storage::dir::LogDir;
use storage::disk::Disk;
use storage::{Log, LogConfig, LogError, Replay};
use wrong::Rule;

/// Where a log is, before it is opened.
pub struct Placement<D: Disk> {
    pub dir: Arc<LogDir<D>>,
    /// The dir's checkpoint has a record of the log.
    pub is_listed: bool,
    pub has_folder: bool,
}

/// Partition folders of all dirs.
pub type Folders<D> = BTreeMap<TopicPartition, Arc<LogDir<D>>>;

pub fn folders<D: Disk>(dirs: &[Arc<LogDir<D>>]) -> Result<Folders<D>, LogError> {
    let mut out = BTreeMap::new();
    for dir in dirs {
        for tp in dir.folders()? {
            out.insert(tp, dir.clone());
        }
    }
    Ok(out)
}

/// The log dir that lists the log or has its folder; for a new log, the working one with the fewest partitions. `None` if there
/// is no log dir.
pub fn place<D: Disk>(
    dirs: &[Arc<LogDir<D>>],
    folders: &Folders<D>,
    tp: &TopicPartition,
) -> Option<Placement<D>> {
    let folder = folders.get(tp);
    if let Some(listed) = dirs.iter().find(|d| d.is_listed(tp)) {
        let has_folder = folder.is_some_and(|f| Arc::ptr_eq(f, listed));
        return Some(Placement { dir: listed.clone(), is_listed: true, has_folder });
    }
    let dir = match folder.or_else(|| dirs.iter().find(|d| d.is_in_journal(tp))) {
        Some(d) => d.clone(),
        None => emptiest(dirs)?.clone(),
    };
    Some(Placement { dir, is_listed: false, has_folder: folder.is_some() })
}

/// A log that was opened, or why it could not be.
pub struct Opened<D: Disk> {
    pub log: Log<D>,
    /// The producer state at the log's end.
    pub producers: Producers,
    /// Everything below this offset was committed, and its transactions were decided.
    pub stable: i64,
    pub cut_bytes: u64,
    /// The log is empty then and must not be served.
    pub why_offline: Option<String>,
}

impl<D: Disk> Opened<D> {
    /// True if the dir must checkpoint the log from now on; one without data joins with its first append.
    pub fn has_data(&self) -> bool {
        self.why_offline.is_none() && (self.log.is_ready() || self.log.end() > 0)
    }

    /// If the log has no generation of its own on disk, lets it begin above `former`, see `former_generation`.
    pub fn begin_after(&mut self, former: Option<u32>) {
        // A crash can leave a folder that has nothing yet.
        let is_blank = !self.has_data() && self.log.generation() == 0;
        if let Some(former) = former.filter(|_| is_blank || self.why_offline.is_some()) {
            self.log.begin_after(former.max(self.log.generation()));
        }
    }
}

pub fn open<D: Disk>(
    at: &Placement<D>,
    tp: &TopicPartition,
    config: LogConfig,
    lake_committed: Option<i64>,
    now: Now,
) -> Opened<D> {
    let (mut start, mut generation) = (0, 0);
    let opened = at.dir.checkpoint_of(tp).and_then(|from| {
        (start, generation) = from.as_ref().map_or((0, 0), |c| (c.log_start, c.generation));
        open_listed(at, tp, config, from.as_ref(), now)
    });
    let opened = opened.and_then(|o| match lake_committed {
        Some(c) if c > o.log.end() => Err(LogError::Offline(behind_lake(c, o.log.end()))),
        _ => Ok(o),
    });
    opened.unwrap_or_else(|e| {
        let mut log = Log::empty(at.dir.files.clone(), at.dir.folder(tp), config, start);
        log.set_former_generation(generation.max(at.dir.generation_in_journal(tp)));
        Opened {
            log,
            producers: Producers::default(),
            stable: 0,
            cut_bytes: 0,
            why_offline: Some(e.to_string()),
        }
    })
}

/// The log dir for a replica that is being added: the one with remains of its earlier log, or else as for any new log. Unlike
/// `place`, it does not keep the earlier log's journal runs.
pub fn place_new<D: Disk>(dirs: &[Arc<LogDir<D>>], tp: &TopicPartition) -> Option<Placement<D>> {
    // After an error the log is opened, which tells the reason.
    let has_folder = |d: &LogDir<D>| d.disk.exists(&d.folder(tp)).unwrap_or(true);
    let found = dirs.iter().find(|d| !d.is_failed() && has_folder(d));
    let traced = || dirs.iter().find(|d| d.is_listed(tp));
    let dir = found.or_else(traced).or_else(|| emptiest(dirs))?.clone();
    Some(Placement { is_listed: dir.is_listed(tp), has_folder: found.is_some(), dir })
}

fn emptiest<D: Disk>(dirs: &[Arc<LogDir<D>>]) -> Option<&Arc<LogDir<D>>> {
    dirs.iter().min_by_key(|d| (d.is_failed(), d.placed()))
}

/// Whether the log's folder records its generation, in a segment name or in `cuts`. A kill can come before either is written, and
/// the log would then take an earlier log's journal runs for its own.
pub fn has_begun<D: Disk>(at: &Placement<D>, tp: &TopicPartition) -> bool {
    let tells = |name: &String| name == storage::cuts::FILE || storage::segment::parse_name(name).is_some();
    // After an error the log is opened, which tells the reason.
    at.has_folder && at.dir.disk.list(&at.dir.folder(tp)).map_or(true, |names| names.iter().any(tells))
}

/// Whether the checkpoint shows that the log has had a folder. DeleteRecords also lists a log that never had one.
pub fn had_folder<D: Disk>(at: &Placement<D>, tp: &TopicPartition) -> bool {
    // After an error the log is opened, which tells the reason.
    at.is_listed && at.dir.checkpoint_of(tp).map_or(true, |record| record.is_some_and(|c| c.proves(0)))
}

/// Opens the log of a replica that is being added. Unless `has_begun`, it is empty, whatever the log dir knows of an earlier log.
/// `former` is above all generations of an earlier log, if there can have been one.
pub fn open_new<D: Disk>(
    at: &Placement<D>,
    tp: &TopicPartition,
    config: LogConfig,
    mut former: Option<u32>,
    now: Now,
) -> Opened<D> {
    let mut opened = if has_begun(at, tp) {
        open(at, tp, config, None, now)
    } else {
        if at.is_listed || at.dir.is_in_journal(tp) {
            // The folder was removed during the copy. Start a higher generation, so that the old checkpoint record and journal
            // runs do not apply to the new files. An unreadable record applies to nothing.
            let record = at.dir.checkpoint_of(tp).inspect_err(|e| tracing::warn!("{tp} is copied anew: {e}"));
            let listed = record.ok().flatten().map_or(0, |c| c.generation);
            former = former.max(Some(listed.max(at.dir.generation_in_journal(tp))));
        }
        let log = Log::empty(at.dir.files.clone(), at.dir.folder(tp), config, 0);
        Opened { log, producers: Producers::default(), stable: 0, cut_bytes: 0, why_offline: None }
    };
    opened.begin_after(former);
    opened
}

/// A generation above those of all removed logs of this partition on a broker. It need not be stored, because each truncation
/// needs an election, and each election and move raises the partition epoch.
pub fn former_generation(p: &metadata::Partition) -> Option<u32> {
    const PER_EPOCH: u32 = 256;
    const EPOCHS: u32 = (1 << 31) / PER_EPOCH;
    p.removed_in.map(|_| p.partition_epoch.unsigned_abs() % EPOCHS * PER_EPOCH)
}

pub(super) fn behind_lake(in_lake: i64, end: i64) -> String {
    format!("the lake holds records up to {in_lake} but the log ends at {end}: records are lost")
}

/// The producer state and the aborted transactions that a replay of a log gives.
pub(super) struct Replayed {
    producers: Option<Producers>,
    aborted: Aborted,
    /// The state at the log start, if it is known. It stands in for damaged batches below that.
    at_log_start: Option<Producers>,
    now_ms: i64,
}

impl Replayed {
    pub fn new(now: Now) -> Replayed {
        Replayed {
            producers: Some(Producers::default()),
            aborted: Aborted::default(),
            at_log_start: None,
            now_ms: now.mono_ms,
        }
    }

    pub fn knowing(self, at_log_start: Producers) -> Replayed {
        Replayed { at_log_start: Some(at_log_start), ..self }
    }

    pub fn take(&mut self, r: Replay<'_>) {
        match r {
            Replay::From(state) => {
                let (producers, aborted) = Producers::decode(state, self.now_ms).unzip();
                (self.producers, self.aborted) = (producers, aborted.unwrap_or_default());
            }
            Replay::BeforeCompacted(state) => {
                self.producers = Producers::decode(state, self.now_ms).map(|(p, _)| p.before(i64::MAX));
            }
            // A transaction that is really open begins again with its next batch. One that is not would stall consumers.
            Replay::Skipped => {
                let known = self.at_log_start.as_ref().or(self.producers.as_ref());
                self.producers = known.map(|p| p.before(i64::MAX));
            }
            Replay::Batch(h, batch) => {
                let Some(p) = &mut self.producers else { return };
                // Use the current time, because neither a client's timestamp nor a wall clock jump may expire the producer.
                p.record(h, h.base_offset, self.now_ms);
                if let Some(marker) = Marker::of_batch(h, batch) {
                    let ended = p.end(h, marker, h.base_offset, self.now_ms);
                    self.aborted.unsaved.extend(ended.and_then(|e| e.aborted));
                }
            }
        }
    }

    pub fn producers(self) -> Result<Producers, LogError> {
        self.producers.ok_or_else(|| LogError::Offline("the producer state does not parse".into()))
    }
}

fn open_listed<D: Disk>(
    at: &Placement<D>,
    tp: &TopicPartition,
    config: LogConfig,
    from: Option<&LogCheckpoint>,
    now: Now,
) -> Result<Opened<D>, LogError> {
    let (folder, files) = (at.dir.folder(tp), at.dir.files.clone());
    // A log in a later generation has `cuts`. Without it, the folder was lost and is only being made again.
    let is_later = from.is_some_and(|c| c.generation > 0) || at.dir.generation_in_journal(tp) > 0;
    if !at.has_folder || (is_later && !has_begun(at, tp)) {
        // What was never appended to needs no folder, whatever the checkpoint says.
        let has_none = from.is_none_or(|c| !c.proves(0)) && !at.dir.is_in_journal(tp);
        let is_empty = has_none || wrong::is(Rule::MissingIsEmpty);
        if !is_empty {
            let why = format!("{} is missing but had records that are durable", folder.display());
            return Err(LogError::Offline(why));
        }
        let log = Log::empty(files, folder, config, 0);
        return Ok(Opened {
            log,
            producers: Producers::default(),
            stable: 0,
            cut_bytes: 0,
            why_offline: None,
        });
    }
    let mut replayed = Replayed::new(now);
    let (mut log, report) = at.dir.open_log(tp, config, from, now.wall_ms, &mut |r| replayed.take(r))?;
    at.dir.note_appended(report.scanned_bytes);
    if let Some(tail) = from.filter(|c| c.generation == log.generation()).and_then(|c| c.tail) {
        log.check_aborted(tail.base, tail.generation, replayed.aborted.saved as usize)?;
    }
    log.replay_aborted(&replayed.aborted.unsaved)?;
    let stable = from.map_or(0, |c| c.high_watermark.min(log.cut_since(c.generation).unwrap_or(i64::MAX)));
    Ok(Opened {
        log,
        producers: replayed.producers()?,
        stable,
        cut_bytes: report.cut_bytes,
        why_offline: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::BatchHeader;
    use protocol::records::rewrite::filler;

    #[test]
    fn a_transaction_whose_marker_may_have_been_skipped_is_not_open() {
        let (mut replayed, batch) = (Replayed::new(Now::default()), filler(6, 0, 0));
        let plain = BatchHeader::read(&batch).unwrap();
        let h =
            BatchHeader { producer_id: 7, producer_epoch: 0, base_sequence: 0, attributes: 0x10, ..plain };
        let open = |r: &Replayed| r.producers.as_ref().unwrap().first_open();
        replayed.take(Replay::Batch(&h, &batch));
        assert_eq!(open(&replayed), Some(6));
        replayed.take(Replay::Skipped);
        assert_eq!(open(&replayed), None);
        replayed.take(Replay::Batch(&BatchHeader { base_offset: 30, base_sequence: 1, ..h }, &batch));
        assert_eq!(open(&replayed), Some(30));
    }
}
