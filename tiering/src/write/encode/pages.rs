//! The finished pages of a column chunk: compressed, with their headers, and what the footer says of them.
//!
//! Called by `chunk`.

use bytes::{Buf, Bytes};
use parquet::basic::{BoundaryOrder, Compression, Encoding, EncodingMask, PageType, Type};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{
    ColumnChunkMetaData, ColumnIndexBuilder, OffsetIndexBuilder, PageEncodingStats,
};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use std::collections::VecDeque;
use std::io::{self, Read};

/// After a page that zstd made less than 2 % smaller, so many of the column's next pages only get its fastest level. Those are
/// mostly random indexes into a dictionary.
const HASTY_PAGES: u8 = 7;

/// zstd for all columns of a file, so that its tables stay in the processor's cache.
pub struct Compressor {
    usual: zstd::bulk::Compressor<'static>,
    hasty: zstd::bulk::Compressor<'static>,
    out: Vec<u8>,
}

impl Compressor {
    pub fn new() -> io::Result<Compressor> {
        Ok(Compressor {
            usual: zstd::bulk::Compressor::new(1)?,
            hasty: zstd::bulk::Compressor::new(-100)?,
            out: Vec::new(),
        })
    }
}

/// What is known of a data page.
pub struct Facts {
    pub rows: usize,
    pub nulls: usize,
    pub encoding: Encoding,
    /// In a column of whole numbers that has a page index.
    pub bounds: Option<(i64, i64)>,
}

#[derive(Default)]
pub struct Pages {
    /// Each with its header. The dictionary's page comes first, once it is there.
    written: VecDeque<Bytes>,
    facts: Vec<Facts>,
    /// Their bytes, and their bytes without compression.
    pub bytes: usize,
    plain_bytes: usize,
    hasty: u8,
}

impl Pages {
    fn packed(
        &mut self,
        plain: &[u8],
        c: &mut Compressor,
        page: impl FnOnce(Bytes) -> Page,
    ) -> Result<Bytes> {
        c.out.clear();
        c.out.reserve(zstd::zstd_safe::compress_bound(plain.len()));
        let len =
            if self.hasty > 0 { &mut c.hasty } else { &mut c.usual }.compress_to_buffer(plain, &mut c.out)?;
        let is_in_vain = plain.len() >= 256 && len > plain.len() / 50 * 49;
        self.hasty = self.hasty.checked_sub(1).unwrap_or(if is_in_vain { HASTY_PAGES } else { 0 });
        let (body, mut out) = (Bytes::from(std::mem::take(&mut c.out)), Vec::with_capacity(len + 32));
        let mut sink = TrackedWrite::new(&mut out);
        let done = SerializedPageWriter::new(&mut sink)
            .write_page(CompressedPage::new(page(body.clone()), plain.len()))?;
        sink.into_inner()?;
        // This takes the buffer back without a copy, because nothing else refers to it any more.
        c.out = body.into();
        self.bytes += done.compressed_size;
        self.plain_bytes += done.uncompressed_size;
        Ok(out.into())
    }

    /// Adds a data page: its definition levels, and then its values.
    pub fn add(&mut self, plain: &[u8], facts: Facts, c: &mut Compressor) -> Result<()> {
        if self.facts.last().is_some_and(|last| last.encoding != facts.encoding) {
            self.hasty = 0;
        }
        let page = self.packed(plain, c, |buf| Page::DataPage {
            buf,
            num_values: facts.rows as u32,
            encoding: facts.encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        })?;
        self.written.push_back(page);
        self.facts.push(facts);
        Ok(())
    }

    /// Sets the dictionary, which has `count` values.
    pub fn add_dictionary(&mut self, plain: &[u8], count: usize, c: &mut Compressor) -> Result<()> {
        self.hasty = 0;
        let page = |buf| Page::DictionaryPage {
            buf,
            num_values: count as u32,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        };
        let page = self.packed(plain, c, page)?;
        self.written.push_front(page);
        Ok(())
    }

    fn column_index(&self, of: Type) -> Result<ColumnIndexMetaData> {
        let (mut index, width) = (ColumnIndexBuilder::new(of), if of == Type::INT32 { 4 } else { 8 });
        let plain = |n: Option<i64>| n.into_iter().flat_map(i64::to_le_bytes).take(width).collect();
        for f in &self.facts {
            let (min, max) = f.bounds.unzip();
            index.append(f.bounds.is_none(), plain(min), plain(max), f.nulls as i64);
        }
        let is_ascending =
            self.facts.iter().filter_map(|f| f.bounds).is_sorted_by(|a, b| a.0 <= b.0 && a.1 <= b.1);
        index.set_boundary_order(if is_ascending {
            BoundaryOrder::ASCENDING
        } else {
            BoundaryOrder::UNORDERED
        });
        index.build()
    }

    /// The chunk's facts, with offsets that count from its own start.
    pub fn close(
        &self,
        column: ColumnDescPtr,
        statistics: Option<Statistics>,
        has_index: bool,
    ) -> Result<ColumnCloseResult> {
        let dictionaries = self.written.len() - self.facts.len();
        let first = self.written.iter().take(dictionaries).map(Bytes::len).sum::<usize>() as i64;
        let (mut places, mut at) = (OffsetIndexBuilder::new(), first);
        for (page, facts) in self.written.iter().skip(dictionaries).zip(&self.facts) {
            places.append_row_count(facts.rows as i64);
            places.append_offset_and_size(at, page.len() as i32);
            at += page.len() as i64;
        }
        // Readers skip a chunk by its dictionary only if these counts show that no page does without it.
        let data = |encoding| {
            (PageType::DATA_PAGE, encoding, self.facts.iter().filter(|f| f.encoding == encoding).count())
        };
        let counts = [
            (PageType::DICTIONARY_PAGE, Encoding::PLAIN, dictionaries),
            data(Encoding::RLE_DICTIONARY),
            data(Encoding::PLAIN),
        ];
        let counts = counts.into_iter().filter(|(.., count)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(page_type, encoding, n)| PageEncodingStats {
            page_type,
            encoding,
            count: n as i32,
        }));
        let rows = self.facts.iter().map(|f| f.rows as u64).sum::<u64>();
        let column_index = has_index.then(|| self.column_index(column.physical_type())).transpose()?;
        let metadata = ColumnChunkMetaData::builder(column)
            .set_compression(Compression::ZSTD(Default::default()))
            .set_encodings_mask(EncodingMask::new_from_encodings(
                counts.iter().map(|c| &c.encoding).chain([&Encoding::RLE]),
            ))
            .set_page_encoding_stats(counts)
            .set_total_compressed_size(self.bytes as i64)
            .set_total_uncompressed_size(self.plain_bytes as i64)
            .set_num_values(rows as i64)
            .set_data_page_offset(first)
            .set_dictionary_page_offset((dictionaries > 0).then_some(0));
        let metadata = statistics.into_iter().fold(metadata, |m, s| m.set_statistics(s)).build()?;
        let (bytes_written, offset_index) = (self.bytes as u64, Some(places.build()));
        Ok(ColumnCloseResult {
            bytes_written,
            rows_written: rows,
            metadata,
            bloom_filter: None,
            column_index,
            offset_index,
        })
    }
}

/// Reads pages one after the other.
pub struct Reading(VecDeque<Bytes>);

impl Read for Reading {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.pop_front_if(|page| page.is_empty());
        self.0.front_mut().map_or(Ok(0), |page| page.reader().read(out))
    }
}

impl Length for Pages {
    fn len(&self) -> u64 {
        self.bytes as u64
    }
}

/// A row group copies the chunk from its start.
impl ChunkReader for Pages {
    type T = Reading;

    fn get_read(&self, start: u64) -> Result<Reading> {
        let mut all = Reading(self.written.clone());
        io::copy(&mut all.by_ref().take(start), &mut io::sink())?;
        Ok(all)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut out = vec![0; length];
        self.get_read(start)?.read_exact(&mut out).map(|()| out.into()).map_err(ParquetError::from)
    }
}
