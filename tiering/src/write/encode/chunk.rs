//! Encodes one column of a row group: whole numbers, times, doubles, text or bytes, outside any container.
//!
//! `runs` is Parquet's hybrid of run-length encoding and bit-packing. A dictionary's `plain` is its values in the plain
//! encoding, which is also the form from which `bounds.add` takes the chunk's minimum and maximum.
//!
//! Invariants:
//! - Pages refer to the dictionary until that is too large; all later ones are plain.
//! - A page has at most the rows that the properties allow, and ends after the slice of rows that takes it past their bytes.
//!
//! Called by `RowGroupWriter`.

use super::bounds::{ByteContent, ColumnBounds, MinMax};
use super::dictionary::Dictionary;
use super::pages::{ChunkPages, PageCompressor, PageSummary};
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

/// The most values in a dictionary before a page is added. Together with `PAGE_ROWS_MAX` it keeps indexes in 16 bits.
const DICTIONARY_ENTRIES_MAX: usize = 1 << 15;
const PAGE_ROWS_MAX: usize = 1 << 14;
/// Numbers are looked up once for so many rows if they are all equal, as those of one record batch are.
const RUN_ROWS: usize = 32;
/// Room before a page's values for the levels of a page without nulls, so that its values need not be copied.
const LEVELS_ROOM: usize = 8;

/// The definition levels of an optional column outside containers, which take one bit each.
const LEVEL_NULL: u16 = 0;
const LEVEL_PRESENT: u16 = 1;
const LEVEL_BITS: u32 = 1;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueWidth {
    FourBytes,
    EightBytes,
    /// Text and bytes.
    Variable,
}

/// The buffers of an Arrow array, which are alike for all types of one width.
#[derive(Clone, Copy)]
struct ArrayBuffers<'a> {
    /// Where each value begins. Only values of variable width have offsets; for others this is `values` again.
    offsets: &'a Buffer,
    values: &'a Buffer,
}

/// The encoder of one column chunk.
pub struct ChunkEncoder {
    column: ColumnDescPtr,
    width: ValueWidth,
    statistics: EnabledStatistics,
    bounds: ColumnBounds,
    nulls: u64,
    dictionary: Option<Dictionary>,
    /// The open page refers to the dictionary. Once this is false, the dictionary stays only for the earlier pages.
    uses_dictionary: bool,
    dictionary_bytes_max: usize,
    page_rows_max: usize,
    page_bytes_max: usize,
    page: OpenPage,
    pages: ChunkPages,
}

#[derive(Default)]
struct OpenPage {
    rows: usize,
    nulls: usize,
    /// The definition level of each row; empty until there is a null.
    levels: Vec<u16>,
    /// The dictionary index of each value, if the page uses the dictionary.
    indexes: Vec<u16>,
    /// `LEVELS_ROOM` bytes, and then the encoded values.
    body: Vec<u8>,
    /// Only a column with a page index keeps bounds for each page.
    bounds: Option<MinMax<i64>>,
}

impl OpenPage {
    /// The definition levels as a data page has them: their length in four bytes, and then their runs.
    fn encode_levels(&self) -> Vec<u8> {
        let mut encoded = vec![0; 4];
        if self.nulls == 0 {
            runs::encode_run(LEVEL_PRESENT, self.rows, LEVEL_BITS, &mut encoded);
        } else {
            runs::encode(&self.levels, LEVEL_BITS, &mut encoded);
        }

        let len = encoded.len() as u32 - 4;
        encoded.splice(..4, len.to_le_bytes());
        encoded
    }

    /// Takes in little-endian signed integers of four or eight bytes.
    #[inline]
    fn widen_bounds<const WIDTH: usize>(&mut self, values: &[[u8; WIDTH]]) {
        let mut bounds = self.bounds.unwrap_or(MinMax { min: i64::MAX, max: i64::MIN });
        for value in values {
            let signed = if WIDTH == 4 { i64::from(bits_of(value) as i32) } else { bits_of(value) as i64 };
            bounds.min = bounds.min.min(signed);
            bounds.max = bounds.max.max(signed);
        }
        self.bounds = Some(bounds);
    }

    fn clear(&mut self) {
        self.rows = 0;
        self.nulls = 0;
        self.levels.clear();
        self.indexes.clear();
        self.body.truncate(LEVELS_ROOM);
        self.bounds = None;
    }
}

#[inline(always)]
fn bits_of<const WIDTH: usize>(value: &[u8; WIDTH]) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|at| value.get(at).copied().unwrap_or(0)))
}

/// The bits of these values, if they are all equal. The test has no branch for each value.
#[inline(always)]
fn common_bits<const WIDTH: usize>(values: &[[u8; WIDTH]]) -> Option<u64> {
    let first = bits_of(values.first()?);
    let differences = values.iter().fold(0, |differences, value| differences | (bits_of(value) ^ first));
    (differences == 0).then_some(first)
}

impl ChunkEncoder {
    /// An encoder for a column of this type; `None` if the column is left to the library.
    pub fn new(
        data_type: &DataType,
        column: ColumnDescPtr,
        properties: &WriterProperties,
    ) -> Option<ChunkEncoder> {
        let (width, bounds) = match data_type {
            DataType::Int32 | DataType::Date32 => (ValueWidth::FourBytes, ColumnBounds::Int(None)),
            DataType::Int64 | DataType::Timestamp(..) => (ValueWidth::EightBytes, ColumnBounds::Long(None)),
            DataType::Float64 => (ValueWidth::EightBytes, ColumnBounds::Double(None)),
            DataType::Utf8 => (ValueWidth::Variable, ColumnBounds::Bytes(ByteContent::Text, None)),
            DataType::Binary => (ValueWidth::Variable, ColumnBounds::Bytes(ByteContent::Binary, None)),
            _ => return None,
        };

        // This encoder keeps bounds for each page only of whole numbers.
        let statistics = properties.statistics_enabled(column.path());
        if statistics == EnabledStatistics::Page
            && !matches!(bounds, ColumnBounds::Int(_) | ColumnBounds::Long(_))
        {
            return None;
        }

        let uses_dictionary = properties.dictionary_enabled(column.path());
        Some(ChunkEncoder {
            column,
            width,
            statistics,
            bounds,
            nulls: 0,
            dictionary: uses_dictionary.then(Dictionary::new),
            uses_dictionary,
            dictionary_bytes_max: properties.dictionary_page_size_limit(),
            page_rows_max: properties.data_page_row_count_limit().clamp(1, PAGE_ROWS_MAX),
            page_bytes_max: properties.data_page_size_limit(),
            page: OpenPage { body: vec![0; LEVELS_ROOM], ..OpenPage::default() },
            pages: ChunkPages::default(),
        })
    }

    /// About how many bytes the chunk would take in the file.
    pub fn estimated_bytes(&self) -> usize {
        let dictionary_bytes = self.dictionary.as_ref().map_or(0, |dictionary| dictionary.plain.len());
        self.pages.compressed_bytes + dictionary_bytes + self.page.body.len() + self.page.indexes.len()
    }

    /// Adds the rows of an array, and ends each page that they fill.
    pub fn write(&mut self, array: &ArrayRef, compressor: &mut PageCompressor) -> Result<()> {
        let data = array.to_data();
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0);
        // The buffers of a slice begin at its first row, so even that has no offset.
        let fits_column = data.offset() == 0 && (nulls.is_none() || self.column.max_def_level() == 1);
        let buffers = match (data.buffers().first(), data.buffers().last()) {
            (Some(offsets), Some(values)) if fits_column => ArrayBuffers { offsets, values },
            _ => {
                return Err(ParquetError::General(format!("{} does not fit its column", self.column.name())));
            }
        };

        let mut from = 0;
        while from < array.len() {
            let mut to = array.len().min(from + self.page_rows_max - self.page.rows);
            if self.width == ValueWidth::Variable {
                to = self.end_of_fitting_rows(buffers.offsets.typed_data(), from..to);
            }
            self.add_rows(from..to, nulls, buffers);
            from = to;

            if self.uses_dictionary && self.is_dictionary_full() {
                self.end_page(compressor)?;
                self.uses_dictionary = false;
            } else if self.page.rows == self.page_rows_max || self.page.body.len() >= self.page_bytes_max {
                self.end_page(compressor)?;
            }
        }
        Ok(())
    }

    fn is_dictionary_full(&self) -> bool {
        let Some(dictionary) = &self.dictionary else { return false };
        dictionary.plain.len() > self.dictionary_bytes_max || dictionary.len() > DICTIONARY_ENTRIES_MAX
    }

    /// Where these rows of text or bytes must end so that they fill neither the page nor the dictionary far beyond its limit.
    fn end_of_fitting_rows(&self, offsets: &[i32], rows: Range<usize>) -> usize {
        let room = if self.uses_dictionary {
            self.dictionary_bytes_max
        } else {
            self.page_bytes_max.saturating_sub(self.page.body.len())
        };
        let Some([start, ends @ ..]) = offsets.get(rows.start..=rows.end) else { return rows.end };

        // The row that crosses the limit is taken too, so that there is always progress.
        let rows_below_limit = ends.partition_point(|end| ((end - start) as usize) < room);
        rows.end.min(rows.start + rows_below_limit + 1)
    }

    /// Adds some rows of an array to the open page: their levels, and the values of those that are not null.
    fn add_rows(&mut self, rows: Range<usize>, array_nulls: Option<&NullBuffer>, buffers: ArrayBuffers<'_>) {
        let rows_before = self.page.rows;
        self.page.rows += rows.len();

        let nulls = array_nulls.map(|nulls| nulls.slice(rows.start, rows.len()));
        let Some(nulls) = nulls.filter(|nulls| nulls.null_count() > 0) else {
            if self.page.nulls > 0 {
                self.page.levels.resize(self.page.rows, LEVEL_PRESENT);
            }
            self.add_values(rows, buffers);
            return;
        };

        // The rows before the page's first null get their levels only now.
        self.page.levels.resize(rows_before, LEVEL_PRESENT);
        self.page.levels.resize(self.page.rows, LEVEL_NULL);
        self.page.nulls += nulls.null_count();
        for (from, to) in nulls.valid_slices() {
            self.page
                .levels
                .get_mut(rows_before + from..rows_before + to)
                .unwrap_or_default()
                .fill(LEVEL_PRESENT);
            self.add_values(rows.start + from..rows.start + to, buffers);
        }
    }

    /// Adds the values of rows that are not null.
    #[inline]
    fn add_values(&mut self, rows: Range<usize>, buffers: ArrayBuffers<'_>) {
        match self.width {
            ValueWidth::Variable => {
                let offsets = buffers.offsets.typed_data().get(rows.start..=rows.end).unwrap_or_default();
                self.add_bytes(offsets, buffers.values);
            }
            ValueWidth::FourBytes => {
                let (values, _) = buffers.values.as_chunks::<4>();
                self.add_numbers(values.get(rows).unwrap_or_default());
            }
            ValueWidth::EightBytes => {
                let (values, _) = buffers.values.as_chunks::<8>();
                self.add_numbers(values.get(rows).unwrap_or_default());
            }
        }
    }

    fn add_numbers<const WIDTH: usize>(&mut self, values: &[[u8; WIDTH]]) {
        let page = &mut self.page;
        if self.statistics == EnabledStatistics::Page {
            page.widen_bounds(values);
        }

        if self.uses_dictionary
            && let Some(dictionary) = &mut self.dictionary
        {
            for run in values.chunks(RUN_ROWS) {
                if let Some(bits) = common_bits(run) {
                    let index = dictionary.intern_number(bits, WIDTH);
                    page.indexes.resize(page.indexes.len() + run.len(), index);
                } else {
                    page.indexes
                        .extend(run.iter().map(|value| dictionary.intern_number(bits_of(value), WIDTH)));
                }
            }
        } else {
            page.body.extend_from_slice(values.as_flattened());
        }
    }

    fn add_bytes(&mut self, offsets: &[i32], data: &[u8]) {
        // Each value comes with the bytes after it, so that a short one can be read as a block of fixed size.
        let values = offsets.array_windows().map(|[from, to]| {
            let rest = data.get(*from as usize..).unwrap_or_default();
            let len = (to - from) as usize;
            (rest, len)
        });

        let page = &mut self.page;
        if self.uses_dictionary
            && let Some(dictionary) = &mut self.dictionary
        {
            page.indexes.extend(values.map(|(rest, len)| dictionary.intern_bytes(rest, len)));
        } else {
            for (rest, len) in values {
                page.body.extend_from_slice(&(len as u32).to_le_bytes());
                // Appends the first `len` bytes of `rest`, however long the value is.
                crate::columns::push_short(&mut page.body, rest, len);
            }
        }
    }

    /// Encodes and compresses the open page, and begins an empty one.
    fn end_page(&mut self, compressor: &mut PageCompressor) -> Result<()> {
        let page = &mut self.page;
        let encoding = if self.uses_dictionary
            && let Some(dictionary) = &self.dictionary
        {
            let highest_index = dictionary.len().saturating_sub(1);
            let index_bits = usize::BITS - highest_index.leading_zeros();
            page.body.push(index_bits as u8);
            runs::encode(&page.indexes, index_bits, &mut page.body);
            Encoding::RLE_DICTIONARY
        } else {
            if self.statistics != EnabledStatistics::None {
                self.bounds.add(page.body.get(LEVELS_ROOM..).unwrap_or_default());
            }
            Encoding::PLAIN
        };

        // The levels go directly before the values, which move only if the room there is too small.
        let is_optional = self.column.max_def_level() > 0;
        let levels = if is_optional { page.encode_levels() } else { Vec::new() };
        let start = LEVELS_ROOM.saturating_sub(levels.len());
        page.body.splice(start..LEVELS_ROOM, levels);

        let summary = PageSummary { rows: page.rows, nulls: page.nulls, encoding, bounds: page.bounds };
        self.pages.add_data_page(page.body.get(start..).unwrap_or_default(), summary, compressor)?;
        self.nulls += page.nulls as u64;
        page.clear();
        Ok(())
    }

    /// Ends the chunk. Returns its pages, and what a row group needs to know of them.
    pub fn close(mut self, compressor: &mut PageCompressor) -> Result<(ChunkPages, ColumnCloseResult)> {
        if self.page.rows > 0 {
            self.end_page(compressor)?;
        }
        if let Some(dictionary) = &self.dictionary {
            // This covers the values of all pages that refer to the dictionary.
            self.bounds.add(&dictionary.plain);
            self.pages.add_dictionary_page(&dictionary.plain, dictionary.len(), compressor)?;
        }

        let has_statistics = self.statistics != EnabledStatistics::None;
        let has_page_bounds = self.statistics == EnabledStatistics::Page;
        let statistics = has_statistics.then(|| self.bounds.into_statistics(self.nulls));
        let description = self.pages.describe(self.column, statistics, has_page_bounds)?;
        Ok((self.pages, description))
    }
}
