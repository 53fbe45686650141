//! Encodes one column of a row group: whole numbers, times, doubles, text or bytes, outside any container.
//!
//! Invariants:
//! - Pages refer to the dictionary until that is too large; all later ones are plain.
//! - A page has at most the rows that the properties allow, and ends after the slice of rows that takes it past their bytes.
//!
//! Called by `Writer`.

use super::bounds::Bounds;
use super::dictionary::Dictionary;
use super::pages::{Compressor, Facts, Pages};
use super::runs;
use arrow_array::{Array, ArrayRef};
use arrow_buffer::{Buffer, NullBuffer};
use arrow_schema::DataType;
use parquet::basic::Encoding;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnDescPtr;
use std::ops::Range;

/// The most values in a dictionary before a page is added, and the most rows of a page. Together they keep indexes in 16 bits.
const ENTRIES_MAX: usize = 1 << 15;
const ROWS_MAX: usize = 1 << 14;
/// Numbers are looked up once for so many rows if they are all equal, as those of one record batch are.
const RUN: usize = 32;

pub struct Chunk {
    column: ColumnDescPtr,
    /// Bytes of a value; 0 for text and bytes.
    width: usize,
    statistics: EnabledStatistics,
    bounds: Bounds,
    nulls: u64,
    dictionary: Option<Dictionary>,
    /// The open page refers to the dictionary.
    is_indexed: bool,
    dictionary_bytes_max: usize,
    page_rows_max: usize,
    page_bytes_max: usize,
    page: OpenPage,
    pages: Pages,
}

#[derive(Default)]
struct OpenPage {
    rows: usize,
    nulls: usize,
    /// One for each row, once there is a null.
    levels: Vec<u16>,
    indexes: Vec<u16>,
    /// `ROOM` bytes, and then the plain values.
    plain: Vec<u8>,
    bounds: Option<(i64, i64)>,
}

/// Room before a page's values for the levels of a page without nulls, so that its values need not be copied.
const ROOM: usize = 8;

impl Chunk {
    /// `None` for a column that is left to the library.
    pub fn new(data_type: &DataType, column: ColumnDescPtr, properties: &WriterProperties) -> Option<Chunk> {
        let (width, bounds) = match data_type {
            DataType::Int32 | DataType::Date32 => (4, Bounds::Int(None)),
            DataType::Int64 | DataType::Timestamp(..) => (8, Bounds::Long(None)),
            DataType::Float64 => (8, Bounds::Double(None)),
            DataType::Utf8 | DataType::Binary => {
                (0, Bounds::Bytes { is_text: *data_type == DataType::Utf8, of: None })
            }
            _ => return None,
        };
        let (statistics, is_indexed) =
            (properties.statistics_enabled(column.path()), properties.dictionary_enabled(column.path()));
        if statistics == EnabledStatistics::Page && !matches!(bounds, Bounds::Int(_) | Bounds::Long(_)) {
            return None;
        }
        Some(Chunk {
            column,
            width,
            statistics,
            bounds,
            nulls: 0,
            dictionary: is_indexed.then(Dictionary::new),
            is_indexed,
            dictionary_bytes_max: properties.dictionary_page_size_limit(),
            page_rows_max: properties.data_page_row_count_limit().clamp(1, ROWS_MAX),
            page_bytes_max: properties.data_page_size_limit(),
            page: OpenPage { plain: vec![0; ROOM], ..OpenPage::default() },
            pages: Pages::default(),
        })
    }

    /// About how many bytes it would take in the file.
    pub fn bytes(&self) -> usize {
        let dictionary = self.dictionary.as_ref().map_or(0, |d| d.plain.len());
        self.pages.bytes + dictionary + self.page.plain.len() + self.page.indexes.len()
    }

    pub fn write(&mut self, array: &ArrayRef, compressor: &mut Compressor) -> Result<()> {
        // By buffers, which are alike for all types of one width. Those of a slice begin at its first row.
        let (data, nulls) = (array.to_data(), array.nulls().filter(|nulls| nulls.null_count() > 0));
        let is_allowed = data.offset() == 0 && (nulls.is_none() || self.column.max_def_level() == 1);
        let (Some(first), Some(last), true) = (data.buffers().first(), data.buffers().last(), is_allowed)
        else {
            return Err(ParquetError::General(format!("{} does not fit its column", self.column.name())));
        };
        let mut from = 0;
        while from < array.len() {
            let mut rows = from..array.len().min(from + self.page_rows_max - self.page.rows);
            if self.width == 0 {
                rows.end = self.fitting(first.typed_data(), &rows);
            }
            from = rows.end;
            self.add(rows, nulls, (first, last));
            let is_full = |d: &Dictionary| d.plain.len() > self.dictionary_bytes_max || d.len() > ENTRIES_MAX;
            let gives_up = self.is_indexed && self.dictionary.as_ref().is_some_and(is_full);
            if gives_up
                || self.page.rows == self.page_rows_max
                || self.page.plain.len() >= self.page_bytes_max
            {
                self.end_page(compressor)?;
            }
            self.is_indexed &= !gives_up;
        }
        Ok(())
    }

    /// Where these rows of text or bytes must end so that they fill neither the page nor the dictionary far beyond its limit.
    fn fitting(&self, offsets: &[i32], rows: &Range<usize>) -> usize {
        let room = if self.is_indexed {
            self.dictionary_bytes_max
        } else {
            self.page_bytes_max.saturating_sub(self.page.plain.len())
        };
        let Some((start, ends)) = offsets.get(rows.start..=rows.end).and_then(<[i32]>::split_first) else {
            return rows.end;
        };
        rows.end.min(rows.start + 1 + ends.partition_point(|end| ((end - start) as usize) < room))
    }

    fn add(&mut self, rows: Range<usize>, nulls: Option<&NullBuffer>, buffers: (&Buffer, &Buffer)) {
        let nulls = nulls.map(|all| all.slice(rows.start, rows.len())).filter(|some| some.null_count() > 0);
        let page = &mut self.page;
        if nulls.is_some() || page.nulls > 0 {
            page.levels.resize(page.rows, 1);
            page.levels.resize(page.rows + rows.len(), u16::from(nulls.is_none()));
        }
        let before = page.rows;
        page.rows += rows.len();
        let Some(nulls) = nulls else { return self.add_values(rows, buffers) };
        page.nulls += nulls.null_count();
        for (from, to) in nulls.valid_slices() {
            self.page.levels.get_mut(before + from..before + to).unwrap_or_default().fill(1);
            self.add_values(rows.start + from..rows.start + to, buffers);
        }
    }

    /// Adds rows that are not null.
    #[inline]
    fn add_values(&mut self, rows: Range<usize>, (first, last): (&Buffer, &Buffer)) {
        match self.width {
            0 => self.add_bytes(first.typed_data().get(rows.start..=rows.end).unwrap_or_default(), last),
            4 => self.add_numbers::<4>(first.as_chunks().0.get(rows).unwrap_or_default()),
            _ => self.add_numbers::<8>(first.as_chunks().0.get(rows).unwrap_or_default()),
        }
    }

    fn add_numbers<const N: usize>(&mut self, values: &[[u8; N]]) {
        let bits = |v: &[u8; N]| u64::from_le_bytes(std::array::from_fn(|i| v.get(i).copied().unwrap_or(0)));
        let page = &mut self.page;
        if self.statistics == EnabledStatistics::Page {
            let signed =
                values.iter().map(|v| if N == 4 { i64::from(bits(v) as i32) } else { bits(v) as i64 });
            let (min, max) = signed
                .fold(page.bounds.unwrap_or((i64::MAX, i64::MIN)), |(min, max), v| (min.min(v), max.max(v)));
            page.bounds = Some((min, max));
        }
        let Some(dictionary) = self.dictionary.as_mut().filter(|_| self.is_indexed) else {
            return page.plain.extend_from_slice(values.as_flattened());
        };
        for some in values.chunks(RUN) {
            match some
                .first()
                .filter(|first| some.iter().fold(0, |differ, v| differ | bits(v) ^ bits(first)) == 0)
            {
                Some(first) => {
                    page.indexes.resize(page.indexes.len() + some.len(), dictionary.number(bits(first), N))
                }
                None => page.indexes.extend(some.iter().map(|v| dictionary.number(bits(v), N))),
            }
        }
    }

    fn add_bytes(&mut self, offsets: &[i32], data: &[u8]) {
        let values = offsets
            .array_windows()
            .map(|[from, to]| (data.get(*from as usize..).unwrap_or_default(), (to - from) as usize));
        let page = &mut self.page;
        if let Some(dictionary) = self.dictionary.as_mut().filter(|_| self.is_indexed) {
            return page.indexes.extend(values.map(|(rest, len)| dictionary.bytes(rest, len)));
        }
        for (rest, len) in values {
            page.plain.extend_from_slice(&(len as u32).to_le_bytes());
            crate::columns::push_short(&mut page.plain, rest, len);
        }
    }

    fn end_page(&mut self, compressor: &mut Compressor) -> Result<()> {
        let page = &mut self.page;
        let dictionary = self.dictionary.as_ref().filter(|_| self.is_indexed);
        match dictionary {
            Some(dictionary) => {
                let width = usize::BITS - dictionary.len().saturating_sub(1).leading_zeros();
                page.plain.push(width as u8);
                runs::encode(&page.indexes, width, &mut page.plain);
            }
            None if self.statistics == EnabledStatistics::None => {}
            None => self.bounds.add(page.plain.get(ROOM..).unwrap_or_default()),
        }
        let mut levels = Vec::new();
        if self.column.max_def_level() > 0 {
            levels.resize(4, 0);
            match page.nulls {
                0 => runs::run(1, page.rows, 1, &mut levels),
                _ => runs::encode(&page.levels, 1, &mut levels),
            }
            let len = (levels.len() as u32 - 4).to_le_bytes();
            levels.splice(..4, len);
        }
        let start = ROOM.saturating_sub(levels.len());
        page.plain.splice(start..ROOM, levels);
        let encoding = if dictionary.is_some() { Encoding::RLE_DICTIONARY } else { Encoding::PLAIN };
        let facts = Facts { rows: page.rows, nulls: page.nulls, encoding, bounds: page.bounds.take() };
        self.pages.add(page.plain.get(start..).unwrap_or_default(), facts, compressor)?;
        self.nulls += page.nulls as u64;
        (page.rows, page.nulls) = (0, 0);
        page.levels.clear();
        page.indexes.clear();
        page.plain.truncate(ROOM);
        Ok(())
    }

    /// The chunk's bytes, and what a row group needs to know of them.
    pub fn close(mut self, compressor: &mut Compressor) -> Result<(Pages, ColumnCloseResult)> {
        if self.page.rows > 0 {
            self.end_page(compressor)?;
        }
        if let Some(dictionary) = &self.dictionary {
            self.bounds.add(&dictionary.plain);
            self.pages.add_dictionary(&dictionary.plain, dictionary.len(), compressor)?;
        }
        let statistics =
            (self.statistics != EnabledStatistics::None).then(|| self.bounds.statistics(self.nulls));
        let facts = self.pages.close(self.column, statistics, self.statistics == EnabledStatistics::Page)?;
        Ok((self.pages, facts))
    }
}
