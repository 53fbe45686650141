//! The checksums of a data file. Parquet's writer makes none, and a rebuilt batch gets a fresh CRC, so rot would otherwise reach
//! consumers as valid records.
//!
//! ```text
//! | pages: a CRC-32C for each 64 KiB | page indexes, footer, length, PAR1: one CRC-32C |
//!
//! lipno.checksums = crc32c-64k:<CRC of the tail, 8 hex>:<where the pages end, 16 hex>:<8 hex for each block>
//! ```
//!
//! Invariants:
//! - The tail's CRC is computed with zeros in its own place.
//! - The pair is the footer's last, so it is found and checked before any byte is parsed as Thrift.

use crate::write::parquet::FilePieces;
use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use std::fmt::Write;
use std::ops::Range;

pub const KEY: &str = "lipno.checksums";
const TAG: &str = "crc32c-64k:";
pub(super) const BLOCK: u64 = 64 << 10;
const NO_CRC: &[u8] = b"00000000";
const CRC_DIGITS: usize = 8;
const POSITION_DIGITS: usize = 16;
/// The length of the value before the blocks' CRCs.
const HEAD_LEN: usize = TAG.len() + CRC_DIGITS + 1 + POSITION_DIGITS + 1;
/// A Parquet file ends with the length of its footer in four bytes, and `PAR1`.
pub const TRAILER_LEN: usize = 8;

/// Ends a file whose row groups are closed. Returns its footer, in which the checksums are still zeros, and its bytes.
pub fn finish(
    file: &mut SerializedFileWriter<FilePieces>,
) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    // The footer gets zeros in place of the checksums, and these are overwritten once all bytes are known.
    let pages_end = file.bytes_written();
    let blocks = "0".repeat(CRC_DIGITS * pages_end.div_ceil(BLOCK as usize));
    let placeholder = format!("{TAG}00000000:{pages_end:016x}:{blocks}");
    file.append_key_value_metadata(KeyValue::new(KEY.to_string(), placeholder));
    let footer = file.finish()?;

    // Only the tail is copied, because only that changes.
    let mut parts = Vec::new();
    let mut tail = Vec::new();
    let mut page_bytes_left = pages_end;
    for mut part in std::mem::take(file.inner_mut()).into_parts()? {
        let after_pages = part.split_off(part.len().min(page_bytes_left));
        tail.extend_from_slice(&after_pages);
        page_bytes_left -= part.len();
        if !part.is_empty() {
            parts.push(part);
        }
    }

    write_checksums(&mut tail, &block_crcs(&parts, pages_end))
        .ok_or_else(|| ParquetError::General("the footer has no room for its checksums".into()))?;
    parts.push(tail.into());
    Ok((footer, parts))
}

/// The CRC of each block of the pages, in hex. A block may reach over several parts.
fn block_crcs(parts: &[Bytes], pages_end: usize) -> String {
    let mut digits = String::new();
    let mut crc = 0;
    let mut position = 0;

    for part in parts {
        let mut rest = &part[..];
        while !rest.is_empty() {
            let room = BLOCK as usize - position % BLOCK as usize;
            let (in_block, after) = rest.split_at(rest.len().min(room));
            crc = crc32c::crc32c_append(crc, in_block);
            position += in_block.len();
            rest = after;

            if in_block.len() == room || position == pages_end {
                write!(digits, "{crc:08x}").unwrap_or_default();
                crc = 0;
            }
        }
    }
    digits
}

/// Overwrites the zeros in a tail with the checksums; `None` if it has no such place.
fn write_checksums(tail: &mut [u8], block_crcs: &str) -> Option<()> {
    let tag_start = memchr::memmem::rfind(tail, TAG.as_bytes())?;
    let blocks_start = tag_start + HEAD_LEN;
    tail.get_mut(blocks_start..blocks_start + block_crcs.len())?.copy_from_slice(block_crcs.as_bytes());

    // The tail's own CRC comes last, because it covers those of the blocks.
    let tail_crc = format!("{:08x}", crc32c::crc32c(tail));
    let crc_start = tag_start + TAG.len();
    tail.get_mut(crc_start..crc_start + CRC_DIGITS)?.copy_from_slice(tail_crc.as_bytes());
    Some(())
}

/// Reads a number in hex. Only lower-case digits count, so that no flipped bit leaves the number as it is.
fn parse_hex(digits: &[u8]) -> Option<u64> {
    let mut number = 0;
    for digit in digits {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        number = number << 4 | u64::from(value);
    }
    Some(number)
}

/// The length of the footer with its trailer, as the unchecked last bytes of a file say.
pub fn footer_len(end: &[u8]) -> Option<u64> {
    let trailer = end.last_chunk::<TRAILER_LEN>()?;
    let len = u32::from_le_bytes(*trailer.first_chunk()?);
    Some(u64::from(len) + TRAILER_LEN as u64)
}

/// Where the tail begins, as the unchecked bytes of a footer say; `None` without checksums.
pub fn tail_start(footer: &[u8]) -> Option<u64> {
    let start = memchr::memmem::rfind(footer, TAG.as_bytes())? + TAG.len() + CRC_DIGITS + 1;
    parse_hex(footer.get(start..start + POSITION_DIGITS)?)
}

/// The checksums of a file's pages.
#[derive(Debug)]
pub struct PageChecksums {
    pages_end: u64,
    crcs: Vec<u32>,
}

impl PageChecksums {
    /// Checks a file's bytes from `pages_end` on, and reads the pages' checksums from them; `None` if they are damaged.
    pub fn of(tail: &[u8], pages_end: u64) -> Option<PageChecksums> {
        let tag_start = memchr::memmem::rfind(tail, TAG.as_bytes())?;
        let (before, rest) = tail.split_at_checked(tag_start + TAG.len())?;
        let (stored_crc, after) = rest.split_at_checked(CRC_DIGITS)?;
        let computed_crc = [before, NO_CRC, after].into_iter().fold(0, crc32c::crc32c_append);
        if parse_hex(stored_crc)? != u64::from(computed_crc) {
            return None;
        }

        let blocks = usize::try_from(pages_end.div_ceil(BLOCK)).ok()?;
        let digits = tail.get(tag_start + HEAD_LEN..)?.get(..blocks.checked_mul(CRC_DIGITS)?)?;
        let mut crcs = Vec::with_capacity(blocks);
        for crc in digits.chunks(CRC_DIGITS) {
            crcs.push(parse_hex(crc)? as u32);
        }
        Some(PageChecksums { pages_end, crcs })
    }

    pub fn pages_end(&self) -> u64 {
        self.pages_end
    }

    /// The whole blocks that hold these bytes.
    pub fn widen(&self, bytes: Range<u64>) -> Range<u64> {
        let start = bytes.start / BLOCK * BLOCK;
        let end = bytes.end.min(self.pages_end).next_multiple_of(BLOCK);
        start..end.min(self.pages_end)
    }

    /// Checks whole blocks that begin at `start`. The error is the position of the first damaged one.
    pub fn check(&self, start: u64, blocks: &[u8]) -> Result<(), u64> {
        for (number, block) in (start / BLOCK..).zip(blocks.chunks(BLOCK as usize)) {
            if self.crcs.get(number as usize) != Some(&crc32c::crc32c(block)) {
                return Err(number * BLOCK);
            }
        }
        Ok(())
    }
}
