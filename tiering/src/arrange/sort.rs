//! Sorts more rows than fit into memory: runs are sorted, spilled as compressed Arrow streams, and merged.
//!
//! Invariant: memory is bounded by one run, or by a batch of each of the runs that are merged at once, whatever the rows.

use super::frames::ZstdFrameWriter;
use super::input::spill_failed;
use super::keys::{self, RowKeyer, RowKeys};
use crate::LakeError::{self, Damaged, Stopped};
use crate::pool::StopFlag;
use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};
use arrow_ipc::reader::StreamReader;
use arrow_ipc::writer::StreamWriter;
use arrow_schema::ArrowError;
use arrow_select::interleave::interleave_record_batch;
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;
use storage::disk::Spill;

/// As many runs are merged at once as have batches of `MERGED_BYTES` together, within these bounds.
const MERGED_RUNS_MIN: usize = 16;
const MERGED_RUNS_MAX: usize = 96;
const MERGED_BYTES: usize = 32 << 20;
/// Each run holds a file descriptor.
const RUNS_MAX: usize = 128;
/// A batch of sorted rows ends once it has so many bytes or rows.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ROWS: usize = 8_192;
/// Batches in a spill are smaller, so that many runs can be merged at once.
const SPILLED_BATCH_BYTES: usize = 256 << 10;

/// What is sorted in place of a row.
struct SortEntry {
    /// The first 16 bytes of the row's key. Only rows that agree in these need their whole keys compared.
    key_prefix: (u64, u64),
    batch: u32,
    row: u32,
}

/// The first 16 bytes of a key, padded with zeros, as the high and the low half of a number.
#[inline]
fn key_prefix(key: &[u8]) -> (u64, u64) {
    let mut prefix = [0; 16];
    for (to, from) in prefix.iter_mut().zip(key) {
        *to = *from;
    }
    let prefix = u128::from_be_bytes(prefix);
    ((prefix >> 64) as u64, prefix as u64)
}

/// A batch in memory, with the sort key and the size of each row.
struct KeyedBatch {
    batch: RecordBatch,
    keys: RowKeys,
    row_bytes: Vec<u32>,
}

impl KeyedBatch {
    fn new(batch: RecordBatch, keyer: &Arc<dyn RowKeyer>) -> Result<KeyedBatch, LakeError> {
        Ok(KeyedBatch { row_bytes: estimate_row_bytes(&batch), keys: keyer.keys(&batch)?, batch })
    }
}

/// About the bytes of each row. Strings and binaries count by their own lengths, and other columns by their averages.
fn estimate_row_bytes(batch: &RecordBatch) -> Vec<u32> {
    let mut sizes = vec![0u32; batch.num_rows()];
    let mut averaged_bytes = 0;

    for column in batch.columns() {
        let offsets = if let Some(strings) = column.as_string_opt::<i32>() {
            strings.offsets()
        } else if let Some(binaries) = column.as_binary_opt::<i32>() {
            binaries.offsets()
        } else {
            // Not the size of its buffers, because the columns of a spilled batch share one.
            averaged_bytes += column.to_data().get_slice_memory_size().unwrap_or(0) / column.len().max(1);
            continue;
        };
        for (size, len) in sizes.iter_mut().zip(offsets.lengths()) {
            *size = size.saturating_add((len + size_of::<i32>()) as u32);
        }
    }

    for size in &mut sizes {
        *size = size.saturating_add(averaged_bytes as u32);
    }
    sizes
}

/// Rows in their order. A row's slot is the number at the start of its key, and tells which partition's files it goes into.
pub struct SortedBatch {
    pub batch: RecordBatch,
    pub slots: Vec<u16>,
}

/// The rows that are picked for the next batch.
#[derive(Default)]
struct PickedRows {
    /// The number of each row's source batch and its number in there, as Arrow's `interleave` takes them.
    places: Vec<(usize, usize)>,
    slots: Vec<u16>,
    bytes: usize,
}

impl PickedRows {
    #[inline]
    fn add(&mut self, keyed: &KeyedBatch, source: usize, row: usize) {
        self.places.push((source, row));
        self.slots.push(keys::slot(keyed.keys.get(row)));
        self.bytes += keyed.row_bytes.get(row).map_or(0, |size| *size as usize);
    }

    fn is_full(&self, batch_bytes: usize) -> bool {
        self.bytes >= batch_bytes || self.places.len() >= BATCH_ROWS
    }

    /// Copies the rows out of their source batches; `None` if none was picked.
    fn gather(self, sources: &[&RecordBatch]) -> Result<Option<SortedBatch>, LakeError> {
        if self.places.is_empty() {
            return Ok(None);
        }
        let batch = interleave_record_batch(sources, &self.places).map_err(LakeError::damaged)?;
        Ok(Some(SortedBatch { batch, slots: self.slots }))
    }
}

/// A spilled run that is being read.
struct RunReader {
    reader: StreamReader<zstd::Decoder<'static, BufReader<Spill>>>,
    current: KeyedBatch,
    /// The next row of `current`.
    row: usize,
    /// The number of `current` among the sources of the next merged batch.
    source: usize,
}

impl RunReader {
    #[inline]
    fn key(&self) -> &[u8] {
        self.current.keys.get(self.row)
    }
}

/// A sorted run whose rows are all in memory.
struct MemoryRun {
    batches: Vec<KeyedBatch>,
    remaining: std::vec::IntoIter<SortEntry>,
}

impl MemoryRun {
    fn sort(batches: Vec<KeyedBatch>) -> MemoryRun {
        let mut entries = Vec::with_capacity(batches.iter().map(|keyed| keyed.batch.num_rows()).sum());
        for (batch, keyed) in (0..).zip(&batches) {
            for row in 0..keyed.batch.num_rows() {
                entries.push(SortEntry {
                    key_prefix: key_prefix(keyed.keys.get(row)),
                    batch,
                    row: row as u32,
                });
            }
        }

        let whole_key = |entry: &SortEntry| {
            batches.get(entry.batch as usize).map(|keyed| keyed.keys.get(entry.row as usize))
        };
        entries.sort_unstable_by(|left, right| {
            left.key_prefix.cmp(&right.key_prefix).then_with(|| whole_key(left).cmp(&whole_key(right)))
        });
        MemoryRun { batches, remaining: entries.into_iter() }
    }

    fn next_batch(&mut self, batch_bytes: usize) -> Result<Option<SortedBatch>, LakeError> {
        let mut picked = PickedRows::default();
        while !picked.is_full(batch_bytes)
            && let Some(entry) = self.remaining.next()
        {
            let Some(keyed) = self.batches.get(entry.batch as usize) else {
                return Err(Damaged("the sort has lost the batch of a row".into()));
            };
            picked.add(keyed, entry.batch as usize, entry.row as usize);
        }

        let sources: Vec<&RecordBatch> = self.batches.iter().map(|keyed| &keyed.batch).collect();
        picked.gather(&sources)
    }
}

/// Merges spilled runs, with one batch of each in memory.
struct RunMerger {
    /// The run with the smallest key is the last.
    #[expect(clippy::vec_box, reason = "runs change their places with nearly every row")]
    runs: Vec<Box<RunReader>>,
    keyer: Arc<dyn RowKeyer>,
}

impl RunMerger {
    fn open(spilled: Vec<SpilledRun>, keyer: &Arc<dyn RowKeyer>) -> Result<RunMerger, LakeError> {
        let mut runs = Vec::new();
        for run in spilled {
            let decoder = zstd::Decoder::new(run.file).map_err(spill_failed)?;
            let mut reader = StreamReader::try_new(decoder, None).map_err(spill_failed)?;
            if let Some(batch) = reader.next().transpose().map_err(spill_failed)? {
                let current = KeyedBatch::new(batch, keyer)?;
                runs.push(Box::new(RunReader { reader, current, row: 0, source: 0 }));
            }
        }

        runs.sort_by(|left, right| right.key().cmp(left.key()));
        Ok(RunMerger { runs, keyer: keyer.clone() })
    }

    fn next_batch(&mut self, batch_bytes: usize) -> Result<Option<SortedBatch>, LakeError> {
        let mut sources = Vec::with_capacity(self.runs.len());
        for run in &mut self.runs {
            run.source = sources.len();
            sources.push(run.current.batch.clone());
        }

        let mut picked = PickedRows::default();
        while !picked.is_full(batch_bytes)
            && let Some(mut run) = self.runs.pop()
        {
            picked.add(&run.current, run.source, run.row);
            run.row += 1;

            if run.row == run.current.batch.num_rows() {
                // A run that has ended is not put back.
                let Some(batch) = run.reader.next().transpose().map_err(spill_failed)? else { continue };
                run.current = KeyedBatch::new(batch.clone(), &self.keyer)?;
                run.row = 0;
                run.source = sources.len();
                sources.push(batch);
            }
            self.put_back(run);
        }
        picked.gather(&Vec::from_iter(&sources))
    }

    /// Inserts a run by its next key. That takes one comparison if it still has the smallest.
    #[inline]
    fn put_back(&mut self, run: Box<RunReader>) {
        if self.runs.last().is_none_or(|last| last.key() > run.key()) {
            self.runs.push(run);
        } else {
            let place = self.runs.partition_point(|other| other.key() > run.key());
            self.runs.insert(place, run);
        }
    }
}

/// The result of a sort, which is read batch by batch.
pub struct SortedRows(SortedSource);

enum SortedSource {
    Memory(MemoryRun),
    Merge(RunMerger),
}

impl SortedRows {
    fn of_memory(batches: Vec<KeyedBatch>) -> SortedRows {
        SortedRows(SortedSource::Memory(MemoryRun::sort(batches)))
    }

    fn of_runs(runs: Vec<SpilledRun>, keyer: &Arc<dyn RowKeyer>) -> Result<SortedRows, LakeError> {
        Ok(SortedRows(SortedSource::Merge(RunMerger::open(runs, keyer)?)))
    }

    pub fn next(&mut self) -> Result<Option<SortedBatch>, LakeError> {
        self.next_batch(BATCH_BYTES)
    }

    fn next_batch(&mut self, batch_bytes: usize) -> Result<Option<SortedBatch>, LakeError> {
        match &mut self.0 {
            SortedSource::Memory(run) => run.next_batch(batch_bytes),
            SortedSource::Merge(merger) => merger.next_batch(batch_bytes),
        }
    }
}

struct SpilledRun {
    file: Spill,
    /// How often its rows were merged, which stands for its size.
    merges: u32,
}

/// An external merge sort of rows. It spills a run into `folder` whenever it holds `run_bytes`.
pub struct RowSorter<'a> {
    keyer: Arc<dyn RowKeyer>,
    folder: &'a Path,
    stop: &'a StopFlag,
    run_bytes: usize,
    unsorted: Vec<KeyedBatch>,
    unsorted_bytes: usize,
    runs: Vec<SpilledRun>,
    /// The memory of the largest batch that was spilled, which a large row makes large.
    batch_bytes_max: usize,
}

impl<'a> RowSorter<'a> {
    pub fn new(
        keyer: Arc<dyn RowKeyer>,
        folder: &'a Path,
        run_bytes: usize,
        stop: &'a StopFlag,
    ) -> RowSorter<'a> {
        RowSorter {
            keyer,
            folder,
            stop,
            run_bytes,
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            runs: Vec::new(),
            batch_bytes_max: 1,
        }
    }

    /// Adds rows. All batches must have the same schema.
    pub fn push(&mut self, batch: RecordBatch) -> Result<(), LakeError> {
        if self.unsorted_bytes >= self.run_bytes {
            self.end_run()?;
        }

        while self.runs.len() >= RUNS_MAX {
            self.merge_smallest(self.merged_runs())?;
        }

        let keyed = KeyedBatch::new(batch, &self.keyer)?;
        self.unsorted_bytes += keyed.batch.get_array_memory_size() + keyed.keys.memory();
        self.unsorted_bytes += keyed.row_bytes.len() * (size_of::<SortEntry>() + size_of::<u32>());
        self.unsorted.push(keyed);
        Ok(())
    }

    fn merged_runs(&self) -> usize {
        (MERGED_BYTES / self.batch_bytes_max).clamp(MERGED_RUNS_MIN, MERGED_RUNS_MAX)
    }

    fn end_run(&mut self) -> Result<(), LakeError> {
        let sorted = SortedRows::of_memory(std::mem::take(&mut self.unsorted));
        self.unsorted_bytes = 0;
        self.spill(sorted, 0)
    }

    /// Makes one run of the `count` smallest ones.
    fn merge_smallest(&mut self, count: usize) -> Result<(), LakeError> {
        self.runs.sort_by_key(|run| run.merges);
        let smallest: Vec<SpilledRun> = self.runs.drain(..count).collect();
        let merges = smallest.last().map_or(1, |run| run.merges + 1);
        self.spill(SortedRows::of_runs(smallest, &self.keyer)?, merges)
    }

    /// Writes rows, which were merged so often, to the disk as a new run.
    fn spill(&mut self, mut sorted: SortedRows, merges: u32) -> Result<(), LakeError> {
        let Some(first) = sorted.next_batch(SPILLED_BATCH_BYTES)? else { return Ok(()) };
        let encoder = Spill::create(self.folder).and_then(ZstdFrameWriter::buffered).map_err(spill_failed)?;
        let mut writer = StreamWriter::try_new(encoder, first.batch.schema_ref()).map_err(spill_failed)?;

        let mut next = Some(first);
        while let Some(rows) = next {
            if self.stop.is_set() {
                return Err(Stopped);
            }
            writer.write(&rows.batch).map_err(spill_failed)?;
            self.batch_bytes_max = self.batch_bytes_max.max(rows.batch.get_array_memory_size());
            next = sorted.next_batch(SPILLED_BATCH_BYTES)?;
        }

        let encoder = writer.into_inner().map_err(spill_failed)?;
        // `Spill::finish` rewinds the temporary file, so that a merge reads it from its start.
        let file = ZstdFrameWriter::finish(encoder)
            .and_then(Spill::finish)
            .map_err(|e| spill_failed(ArrowError::from(e)))?;
        self.runs.push(SpilledRun { file, merges });
        Ok(())
    }

    pub fn finish(mut self) -> Result<SortedRows, LakeError> {
        if self.runs.is_empty() {
            return Ok(SortedRows::of_memory(self.unsorted));
        }
        self.end_run()?;

        // Merge no more runs than it takes for the others to be read at once.
        while self.runs.len() > self.merged_runs() {
            let excess = self.runs.len() - self.merged_runs();
            self.merge_smallest(self.merged_runs().min(excess + 1))?;
        }
        SortedRows::of_runs(self.runs, &self.keyer)
    }
}
