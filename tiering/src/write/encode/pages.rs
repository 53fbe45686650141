//! The finished pages of a column chunk: compressed, with their headers, and what the footer says of them.
//!
//! Called by `chunk`.

use super::bounds::MinMax;
use bytes::{Buf, Bytes};
use parquet::basic::{BoundaryOrder, Compression, Encoding, EncodingMask, PageType, Type};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::metadata::{
    ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder, PageEncodingStats,
};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::page_index::offset_index::OffsetIndexMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use std::collections::VecDeque;
use std::io::{self, Read};

/// After a page that zstd made less than 2 % smaller, so many of the column's next pages only get its fastest level. Those are
/// mostly random indexes into a dictionary.
const FAST_PAGES: u8 = 7;
/// A smaller page is not taken as a sign of how its column compresses.
const TELLING_PAGE_BYTES_MIN: usize = 256;
const NORMAL_LEVEL: i32 = 1;
const FAST_LEVEL: i32 = -100;
const HEADER_BYTES_ESTIMATE: usize = 32;

/// zstd for all columns of a file, so that its tables stay in the processor's cache.
pub struct PageCompressor {
    normal: zstd::bulk::Compressor<'static>,
    fast: zstd::bulk::Compressor<'static>,
    buffer: Vec<u8>,
}

impl PageCompressor {
    pub fn new() -> io::Result<PageCompressor> {
        Ok(PageCompressor {
            normal: zstd::bulk::Compressor::new(NORMAL_LEVEL)?,
            fast: zstd::bulk::Compressor::new(FAST_LEVEL)?,
            buffer: Vec::new(),
        })
    }
}

/// What the footer and the page index need to know of a data page.
pub struct PageSummary {
    pub rows: usize,
    pub nulls: usize,
    pub encoding: Encoding,
    /// Only a column of whole numbers with a page index has bounds, and only in pages that have a value.
    pub bounds: Option<MinMax<i64>>,
}

#[derive(Default)]
pub struct ChunkPages {
    /// Each page with its header. The dictionary's page comes first, once it is there.
    serialized: VecDeque<Bytes>,
    data_pages: Vec<PageSummary>,
    pub compressed_bytes: usize,
    uncompressed_bytes: usize,
    fast_pages_left: u8,
}

impl ChunkPages {
    /// Compresses a page's body into the compressor's buffer, at the level that the last pages call for.
    fn compress(&mut self, body: &[u8], compressor: &mut PageCompressor) -> io::Result<()> {
        compressor.buffer.clear();
        compressor.buffer.reserve(zstd::zstd_safe::compress_bound(body.len()));

        if self.fast_pages_left > 0 {
            compressor.fast.compress_to_buffer(body, &mut compressor.buffer)?;
            self.fast_pages_left -= 1;
        } else {
            let compressed_len = compressor.normal.compress_to_buffer(body, &mut compressor.buffer)?;
            let has_hardly_shrunk = compressed_len > body.len() / 50 * 49;
            if has_hardly_shrunk && body.len() >= TELLING_PAGE_BYTES_MIN {
                self.fast_pages_left = FAST_PAGES;
            }
        }
        Ok(())
    }

    /// Returns a page as the file has it, and counts its size. `make_page` gets the compressed body.
    fn serialize(
        &mut self,
        body: &[u8],
        compressor: &mut PageCompressor,
        make_page: impl FnOnce(Bytes) -> Page,
    ) -> Result<Bytes> {
        self.compress(body, compressor)?;
        let compressed = Bytes::from(std::mem::take(&mut compressor.buffer));
        let page = CompressedPage::new(make_page(compressed.clone()), body.len());

        let mut out = Vec::with_capacity(compressed.len() + HEADER_BYTES_ESTIMATE);
        let mut sink = TrackedWrite::new(&mut out);
        let written = SerializedPageWriter::new(&mut sink).write_page(page)?;
        sink.into_inner()?;
        // This takes the buffer back without a copy, because nothing else refers to it any more.
        compressor.buffer = compressed.into();

        self.compressed_bytes += written.compressed_size;
        self.uncompressed_bytes += written.uncompressed_size;
        Ok(out.into())
    }

    /// Adds a data page, whose body has its definition levels and then its values.
    pub fn add_data_page(
        &mut self,
        body: &[u8],
        summary: PageSummary,
        compressor: &mut PageCompressor,
    ) -> Result<()> {
        // How indexes compressed says nothing about plain values.
        if self.data_pages.last().is_some_and(|last| last.encoding != summary.encoding) {
            self.fast_pages_left = 0;
        }

        let page = self.serialize(body, compressor, |buf| Page::DataPage {
            buf,
            num_values: summary.rows as u32,
            encoding: summary.encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        })?;
        self.serialized.push_back(page);
        self.data_pages.push(summary);
        Ok(())
    }

    /// Puts the dictionary, which has `count` values, before the data pages.
    pub fn add_dictionary_page(
        &mut self,
        plain: &[u8],
        count: usize,
        compressor: &mut PageCompressor,
    ) -> Result<()> {
        self.fast_pages_left = 0;
        let page = self.serialize(plain, compressor, |buf| Page::DictionaryPage {
            buf,
            num_values: count as u32,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        })?;
        self.serialized.push_front(page);
        Ok(())
    }

    fn dictionary_page_count(&self) -> usize {
        self.serialized.len() - self.data_pages.len()
    }

    fn first_data_page_offset(&self) -> i64 {
        self.serialized.iter().take(self.dictionary_page_count()).map(Bytes::len).sum::<usize>() as i64
    }

    /// The bounds and the null count of each data page, for a column of 32-bit or 64-bit integers.
    fn column_index(&self, physical_type: Type) -> Result<ColumnIndexMetaData> {
        let width = if physical_type == Type::INT32 { 4 } else { 8 };
        let encode = |bound: i64| -> Vec<u8> { bound.to_le_bytes().into_iter().take(width).collect() };

        let mut index = ColumnIndexBuilder::new(physical_type);
        for page in &self.data_pages {
            let is_all_null = page.bounds.is_none();
            let min = page.bounds.map(|bounds| encode(bounds.min)).unwrap_or_default();
            let max = page.bounds.map(|bounds| encode(bounds.max)).unwrap_or_default();
            index.append(is_all_null, min, max, page.nulls as i64);
        }

        let bounds = self.data_pages.iter().filter_map(|page| page.bounds);
        let is_ascending = bounds.is_sorted_by(|page, next| page.min <= next.min && page.max <= next.max);
        let order = if is_ascending { BoundaryOrder::ASCENDING } else { BoundaryOrder::UNORDERED };
        index.set_boundary_order(order);
        index.build()
    }

    /// The position, size and row count of each data page.
    fn offset_index(&self) -> OffsetIndexMetaData {
        let mut index = OffsetIndexBuilder::new();
        let mut offset = self.first_data_page_offset();
        for (bytes, page) in self.serialized.iter().skip(self.dictionary_page_count()).zip(&self.data_pages) {
            index.append_row_count(page.rows as i64);
            index.append_offset_and_size(offset, bytes.len() as i32);
            offset += bytes.len() as i64;
        }
        index.build()
    }

    /// Counts the pages by encoding. Readers skip a chunk by its dictionary only if this shows that no page does without it.
    fn encoding_stats(&self) -> Vec<PageEncodingStats> {
        let mut stats = vec![PageEncodingStats {
            page_type: PageType::DICTIONARY_PAGE,
            encoding: Encoding::PLAIN,
            count: self.dictionary_page_count() as i32,
        }];
        for encoding in [Encoding::RLE_DICTIONARY, Encoding::PLAIN] {
            let count = self.data_pages.iter().filter(|page| page.encoding == encoding).count() as i32;
            stats.push(PageEncodingStats { page_type: PageType::DATA_PAGE, encoding, count });
        }
        stats.retain(|entry| entry.count > 0);
        stats
    }

    /// The chunk's metadata and page indexes, with offsets that count from its own start.
    pub fn describe(
        &self,
        column: ColumnDescPtr,
        statistics: Option<Statistics>,
        has_page_bounds: bool,
    ) -> Result<ColumnCloseResult> {
        let rows: u64 = self.data_pages.iter().map(|page| page.rows as u64).sum();
        let column_index =
            if has_page_bounds { Some(self.column_index(column.physical_type())?) } else { None };
        let encoding_stats = self.encoding_stats();
        // RLE is the encoding of the levels.
        let encodings = encoding_stats.iter().map(|entry| &entry.encoding).chain([&Encoding::RLE]);

        let mut metadata = ColumnChunkMetaData::builder(column)
            .set_compression(Compression::ZSTD(Default::default()))
            .set_encodings_mask(EncodingMask::new_from_encodings(encodings))
            .set_page_encoding_stats(encoding_stats)
            .set_total_compressed_size(self.compressed_bytes as i64)
            .set_total_uncompressed_size(self.uncompressed_bytes as i64)
            .set_num_values(rows as i64)
            .set_data_page_offset(self.first_data_page_offset())
            .set_dictionary_page_offset((self.dictionary_page_count() > 0).then_some(0));
        if let Some(statistics) = statistics {
            metadata = metadata.set_statistics(statistics);
        }

        Ok(ColumnCloseResult {
            bytes_written: self.compressed_bytes as u64,
            rows_written: rows,
            metadata: metadata.build()?,
            bloom_filter: None,
            column_index,
            offset_index: Some(self.offset_index()),
        })
    }
}

/// Reads the bytes of pages one after the other.
pub struct PagesReader {
    unread: VecDeque<Bytes>,
}

impl Read for PagesReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.unread.pop_front_if(|page| page.is_empty());
        match self.unread.front_mut() {
            Some(page) => page.reader().read(out),
            None => Ok(0),
        }
    }
}

impl Length for ChunkPages {
    fn len(&self) -> u64 {
        self.compressed_bytes as u64
    }
}

/// A row group copies the chunk from its start, so seeking need not be fast.
impl ChunkReader for ChunkPages {
    type T = PagesReader;

    fn get_read(&self, start: u64) -> Result<PagesReader> {
        let mut reader = PagesReader { unread: self.serialized.clone() };
        io::copy(&mut reader.by_ref().take(start), &mut io::sink())?;
        Ok(reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut out = vec![0; length];
        self.get_read(start)?.read_exact(&mut out)?;
        Ok(out.into())
    }
}
