//! Sorts more rows than fit into memory: runs are sorted, spilled as compressed Arrow streams, and merged.
//!
//! Invariant: memory is bounded by one run, or by a batch of each of `MERGED_RUNS` runs, whatever the rows.

use super::frames::Frames;
use super::input::spill_failed;
use super::keys::{self, Keyer, Keys};
use crate::LakeError::{self, Stopped};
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

const MERGED_RUNS: usize = 16;
/// A batch of sorted rows ends at either.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ROWS: usize = 8_192;

/// The first 16 bytes of a row's key, the number of its batch, and its number in that.
type Place = (u64, u64, u32, u32);

struct Held {
    batch: RecordBatch,
    keys: Keys,
    /// About the bytes of each row.
    sizes: Vec<u32>,
}

impl Held {
    fn of(batch: RecordBatch, keyer: &Keyer) -> Result<Held, LakeError> {
        let mut sizes = vec![0u32; batch.num_rows()];
        let mut even = 0;
        for column in batch.columns() {
            let text = column.as_string_opt::<i32>().map(|all| all.value_offsets());
            match text.or_else(|| column.as_binary_opt::<i32>().map(|all| all.value_offsets())) {
                Some(ends) => {
                    let lens =
                        ends.iter().zip(ends.iter().skip(1)).map(|(start, end)| (end - start) as u32 + 4);
                    sizes.iter_mut().zip(lens).for_each(|(size, len)| *size = size.saturating_add(len));
                }
                // Not the size of its buffers, because the columns of a spilled batch share one.
                None => even += column.to_data().get_slice_memory_size().unwrap_or(0) / column.len().max(1),
            }
        }
        sizes.iter_mut().for_each(|size| *size = size.saturating_add(even as u32));
        Ok(Held { keys: keyer.keys(&batch)?, batch, sizes })
    }
}

/// Rows in their order, with the slot of each.
pub struct Rows {
    pub batch: RecordBatch,
    pub slots: Vec<u16>,
}

/// The rows that are picked for the next batch.
#[derive(Default)]
struct Picked {
    places: Vec<(usize, usize)>,
    slots: Vec<u16>,
    bytes: usize,
}

impl Picked {
    #[inline]
    fn add(&mut self, held: &Held, source: usize, row: usize) {
        self.places.push((source, row));
        self.slots.push(keys::slot(held.keys.get(row)));
        self.bytes += held.sizes.get(row).map_or(0, |size| *size as usize);
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.places.len() >= BATCH_ROWS
    }

    fn rows(self, sources: &[&RecordBatch]) -> Result<Option<Rows>, LakeError> {
        if self.places.is_empty() {
            return Ok(None);
        }
        let batch = interleave_record_batch(sources, &self.places).map_err(LakeError::damaged)?;
        Ok(Some(Rows { batch, slots: self.slots }))
    }
}

/// A spilled run that is being read.
struct Run {
    reader: StreamReader<zstd::Decoder<'static, BufReader<Spill>>>,
    held: Held,
    row: usize,
    /// The number of `held` among the sources of the next batch.
    source: usize,
}

impl Run {
    #[inline]
    fn key(&self) -> &[u8] {
        self.held.keys.get(self.row)
    }
}

pub struct Sorted(Source);

enum Source {
    Memory(Vec<Held>, std::vec::IntoIter<Place>),
    /// The run with the smallest key is the last.
    #[expect(clippy::vec_box, reason = "runs change their places with nearly every row")]
    Merge(Vec<Box<Run>>, Arc<Keyer>),
}

impl Sorted {
    fn of_memory(held: Vec<Held>) -> Sorted {
        let mut places: Vec<Place> = Vec::with_capacity(held.iter().map(|h| h.sizes.len()).sum());
        for (number, h) in (0..).zip(&held) {
            places.extend((0..h.sizes.len() as u32).map(|row| {
                let mut head = [0; 16];
                head.iter_mut().zip(h.keys.get(row as usize)).for_each(|(to, from)| *to = *from);
                let head = u128::from_be_bytes(head);
                ((head >> 64) as u64, head as u64, number, row)
            }));
        }
        let key = |place: &Place| held.get(place.2 as usize).map(|h| h.keys.get(place.3 as usize));
        places.sort_unstable_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)).then_with(|| key(a).cmp(&key(b))));
        Sorted(Source::Memory(held, places.into_iter()))
    }

    fn of_runs(files: Vec<Spill>, keyer: &Arc<Keyer>) -> Result<Sorted, LakeError> {
        let mut runs = Vec::new();
        for file in files {
            let decoder = zstd::Decoder::new(file).map_err(spill_failed)?;
            let mut reader = StreamReader::try_new(decoder, None).map_err(spill_failed)?;
            if let Some(batch) = reader.next().transpose().map_err(spill_failed)? {
                runs.push(Box::new(Run { reader, held: Held::of(batch, keyer)?, row: 0, source: 0 }));
            }
        }
        runs.sort_by(|a, b| b.key().cmp(a.key()));
        Ok(Sorted(Source::Merge(runs, keyer.clone())))
    }

    pub fn next(&mut self) -> Result<Option<Rows>, LakeError> {
        let mut picked = Picked::default();
        let (runs, keyer) = match &mut self.0 {
            Source::Merge(runs, keyer) => (runs, keyer),
            Source::Memory(held, places) => {
                while let Some((.., number, row)) = (!picked.is_full()).then(|| places.next()).flatten() {
                    held.get(number as usize)
                        .into_iter()
                        .for_each(|h| picked.add(h, number as usize, row as usize));
                }
                return picked.rows(&Vec::from_iter(held.iter().map(|h| &h.batch)));
            }
        };
        let mut sources = Vec::from_iter(runs.iter().map(|run| run.held.batch.clone()));
        runs.iter_mut().enumerate().for_each(|(number, run)| run.source = number);
        while let Some(mut run) = runs.pop_if(|_| !picked.is_full()) {
            picked.add(&run.held, run.source, run.row);
            run.row += 1;
            if run.row == run.held.sizes.len() {
                let Some(batch) = run.reader.next().transpose().map_err(spill_failed)? else { continue };
                (run.held, run.row, run.source) = (Held::of(batch.clone(), keyer)?, 0, sources.len());
                sources.push(batch);
            }
            let is_next = runs.last().is_none_or(|last| last.key() > run.key());
            let at = if is_next { runs.len() } else { runs.partition_point(|other| other.key() > run.key()) };
            runs.insert(at, run);
        }
        picked.rows(&Vec::from_iter(&sources))
    }
}

pub struct Sorter<'a> {
    keyer: Arc<Keyer>,
    folder: &'a Path,
    stop: &'a StopFlag,
    run_bytes: usize,
    held: Vec<Held>,
    bytes: usize,
    /// Each with how often its rows were merged.
    runs: Vec<(Spill, u32)>,
}

impl<'a> Sorter<'a> {
    pub fn new(keyer: Arc<Keyer>, folder: &'a Path, run_bytes: usize, stop: &'a StopFlag) -> Sorter<'a> {
        Sorter { keyer, folder, stop, run_bytes, held: Vec::new(), bytes: 0, runs: Vec::new() }
    }

    /// All batches must have the same schema.
    pub fn push(&mut self, batch: RecordBatch) -> Result<(), LakeError> {
        if self.bytes >= self.run_bytes {
            self.end_run()?;
        }
        // Merge early, because each run holds a file descriptor.
        while self.runs.len() > 3 * MERGED_RUNS {
            self.merge(MERGED_RUNS)?;
        }
        let held = Held::of(batch, &self.keyer)?;
        self.bytes += held.batch.get_array_memory_size() + held.keys.memory();
        self.bytes += held.sizes.len() * (size_of::<Place>() + size_of::<u32>());
        self.held.push(held);
        Ok(())
    }

    fn end_run(&mut self) -> Result<(), LakeError> {
        let sorted = Sorted::of_memory(std::mem::take(&mut self.held));
        self.bytes = 0;
        self.spill(sorted, 0)
    }

    /// Makes one run of the smallest ones.
    fn merge(&mut self, count: usize) -> Result<(), LakeError> {
        self.runs.sort_by_key(|(_, merges)| *merges);
        let (files, merges): (Vec<_>, Vec<_>) = self.runs.drain(..count).unzip();
        self.spill(Sorted::of_runs(files, &self.keyer)?, merges.last().map_or(1, |most| most + 1))
    }

    fn spill(&mut self, mut sorted: Sorted, merges: u32) -> Result<(), LakeError> {
        let Some(first) = sorted.next()? else { return Ok(()) };
        let encoder = Spill::create(self.folder).and_then(Frames::buffered).map_err(spill_failed)?;
        let mut writer = StreamWriter::try_new(encoder, first.batch.schema_ref()).map_err(spill_failed)?;
        let mut next = Some(first);
        while let Some(rows) = next {
            if self.stop.is_set() {
                return Err(Stopped);
            }
            writer.write(&rows.batch).map_err(spill_failed)?;
            next = sorted.next()?;
        }
        let file = writer
            .into_inner()
            .and_then(|encoder| Frames::finish(encoder).and_then(Spill::finish).map_err(ArrowError::from));
        self.runs.push((file.map_err(spill_failed)?, merges));
        Ok(())
    }

    pub fn finish(mut self) -> Result<Sorted, LakeError> {
        if self.runs.is_empty() {
            return Ok(Sorted::of_memory(self.held));
        }
        self.end_run()?;
        while self.runs.len() > MERGED_RUNS {
            self.merge(MERGED_RUNS.min(self.runs.len() - MERGED_RUNS + 1))?;
        }
        Sorted::of_runs(self.runs.into_iter().map(|(file, _)| file).collect(), &self.keyer)
    }
}
