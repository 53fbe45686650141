//! Converts small ranges of many partitions into one shared file.
//!
//! Invariants:
//! - A range that cannot join the others (another day, an unreadable log) is left to its own conversion, which reports any error.
//! - All rows are decoded at once, so they have the same typed columns.
//! - Memory is bounded by one encoding plus one range.
//!
//! Runs on a thread of the pool.

use super::{RANGES, Span, text};
use crate::columns::{ColumnSource, Shaper};
use crate::crash_points;
use crate::iceberg::stats;
use crate::layout::{Day, FileName, SHARED};
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::{Attempts, ConvertError, Converted, Range, batches};
use crate::write::parquet::{ENCODE_BYTES, FileBuilder, Finished};
use crate::write::rows::RowBuilder;
use std::sync::Arc;
use storage::LogError;
use storage::machine::roll::append_time;
use storage::read::Chunk;

/// A range with up to this many log bytes may go into a shared file, which needs at least `RANGES_MIN` ranges. Fewer ranges get a
/// file each, which suits readers of one partition better.
pub const RANGE_BYTES_MAX: u64 = 256 << 10;
pub const RANGES_MIN: usize = 8;
/// Rows after which no further range is begun.
const ROWS_MAX: usize = 32_768;

/// The result of `convert_many`.
#[derive(Debug, Default)]
pub struct Many {
    /// For each range its converted part, or `None` if it is left to its own conversion. The first part holds the shared file.
    pub parts: Vec<Option<Converted>>,
}

/// Converts ranges of one table, no two of a partition and sorted by it. `read` gives batches of the range with this number
/// from an offset on; `attempts` are the names that may exist because of each range; `now_ms` is wall time.
pub async fn convert_many<S: ColumnSource>(
    ranges: &[Range],
    mut shaper: Shaper<S>,
    mut read: impl FnMut(usize, i64) -> Result<Option<Chunk>, LogError>,
    store: &Arc<Store>,
    attempts: &[Attempts],
    stop: &StopFlag,
    now_ms: i64,
) -> Result<Many, ConvertError> {
    let mut g = Gathering { rows: RowBuilder::new(SHARED, 0), day: None };
    let (mut parts, mut spans, mut holder) = (Vec::with_capacity(ranges.len()), Vec::new(), None);
    for (n, range) in ranges.iter().enumerate() {
        if stop.is_set() {
            return Err(ConvertError::Stopped);
        }
        if g.is_full() {
            parts.push(None);
            continue;
        }
        let (partition, base, before) = (range.id.partition.0, range.start, g.rows.rows());
        let (end, append_floor_ms) = g.add(range, |at| read(n, at));
        if end == base {
            parts.push(None);
            continue;
        }
        let rows = (g.rows.rows() - before) as u64;
        spans.push(Span { partition, base: range.base, end, rows });
        holder.get_or_insert(n);
        parts.push(Some(Converted {
            start: base,
            end,
            covers: range.base..end,
            rows,
            append_floor_ms,
            ..Converted::default()
        }));
    }
    let (Some(holder), Some(first)) = (holder, ranges.first()) else { return Ok(Many { parts }) };
    if g.rows.rows() == 0 {
        parts.iter_mut().flatten().for_each(|part| part.covers.end = part.covers.start);
        return Ok(Many { parts });
    }
    let day = g.day.unwrap_or(Day(0));
    let rows = g.rows.take()?;
    let typed = shaper.shape(&rows).await?;
    let columns = shaper.columns();
    let mut file = FileBuilder::new(first.id.topic, SHARED, now_ms, columns)?;
    if typed.is_some() {
        shaper.provenance().pairs().into_iter().for_each(|(k, v)| file.say(k, v));
    }
    file.say(RANGES, text(&spans));
    file.write(rows, typed, &[])?;
    crash_points::reached(crash_points::ENCODE);
    let end = now_ms.saturating_add(1);
    let Finished { parts: bytes, footer, .. } = file.finish(end)?;
    let name = FileName { day, partition: SHARED, base: now_ms, end, leader_epoch: 0, random: first.random };
    let (path, size) = (name.path(&first.location), bytes.iter().map(|p| p.len()).sum::<usize>());
    if let Some(attempts) = attempts.get(holder) {
        attempts.lock().push(path.clone());
    }
    crash_points::reached(crash_points::PUT);
    store.put(&path, bytes).await.map_err(|e| ConvertError::Put(path.clone(), e))?;
    crash_points::reached(crash_points::PUT_REPLY);
    if let Some(Some(part)) = parts.get_mut(holder) {
        part.data = vec![stats::data_file(store.uri(&path), day.0, size as i64, &footer)];
        (part.files, part.bytes) = (vec![path], size as u64);
    }
    Ok(Many { parts })
}

struct Gathering {
    rows: RowBuilder,
    /// The day of all rows.
    day: Option<Day>,
}

impl Gathering {
    fn is_full(&self) -> bool {
        self.rows.bytes() >= ENCODE_BYTES || self.rows.rows() >= ROWS_MAX
    }

    /// Adds the rows of a range. Returns the offset that it reached and the last append time.
    fn add(
        &mut self,
        range: &Range,
        mut read: impl FnMut(i64) -> Result<Option<Chunk>, LogError>,
    ) -> (i64, i64) {
        let (mut at, mut floor_ms) = (range.start, range.append_floor_ms);
        self.rows.begin(range.id.partition.0, range.start);
        while at < range.to {
            // Leave a read error to the range's own conversion, which starts here and reports it.
            let Ok(Some(chunk)) = read(at) else { break };
            let before = at;
            for (h, batch, append_ms) in batches(&chunk) {
                if self.is_full() {
                    break;
                }
                if h.last_offset() < at || h.base_offset >= range.to {
                    return (at, floor_ms);
                }
                let append_ms = append_time(append_ms, floor_ms).max(0);
                let day = Day::of_ms(append_ms);
                if *self.day.get_or_insert(day) != day {
                    return (at, floor_ms);
                }
                if !chunk.is_aborted(&h) {
                    self.rows.push(&h, batch, append_ms);
                }
                (at, floor_ms) = (h.next_offset(), append_ms);
            }
            if at == before {
                break;
            }
        }
        (at, floor_ms)
    }
}
