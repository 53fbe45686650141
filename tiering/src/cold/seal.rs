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

use crate::write::parquet::Pieces;
use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;
use std::fmt::Write;
use std::ops::Range;

pub const KEY: &str = "lipno.checksums";
const TAG: &str = "crc32c-64k:";
const BLOCK: u64 = 64 << 10;
const NO_CRC: &[u8] = b"00000000";
/// The length of the value before the blocks' CRCs.
const HEAD_LEN: usize = TAG.len() + 8 + 1 + 16 + 1;

/// Ends a file whose row groups are closed. Returns its footer, in which the checksums are still zeros, and its bytes.
pub fn finish(
    file: &mut SerializedFileWriter<Pieces>,
) -> Result<(ParquetMetaData, Vec<Bytes>), ParquetError> {
    let pages_end = file.bytes_written();
    let blocks = "0".repeat(8 * pages_end.div_ceil(BLOCK as usize));
    file.append_key_value_metadata(KeyValue::new(
        KEY.to_string(),
        format!("{TAG}00000000:{pages_end:016x}:{blocks}"),
    ));
    let footer = file.finish()?;
    let (mut parts, mut tail, mut crcs, mut crc, mut at) = (Vec::new(), Vec::new(), String::new(), 0, 0);
    for mut part in std::mem::take(file.inner_mut()).into_parts() {
        tail.extend_from_slice(&part.split_off(part.len().min(pages_end - at)));
        let mut rest = &part[..];
        while let Some((head, more)) = rest
            .split_at_checked(rest.len().min(BLOCK as usize - at % BLOCK as usize))
            .filter(|(head, _)| !head.is_empty())
        {
            (crc, at, rest) = (crc32c::crc32c_append(crc, head), at + head.len(), more);
            if at % BLOCK as usize == 0 || at == pages_end {
                write!(crcs, "{:08x}", std::mem::take(&mut crc)).unwrap_or_default();
            }
        }
        parts.extend((!part.is_empty()).then_some(part));
    }
    let lost = || ParquetError::General("the footer has no room for its checksums".into());
    let tag = memchr::memmem::rfind(&tail, TAG.as_bytes()).ok_or_else(lost)?;
    tail.get_mut(tag + HEAD_LEN..tag + HEAD_LEN + crcs.len())
        .ok_or_else(lost)?
        .copy_from_slice(crcs.as_bytes());
    let crc = format!("{:08x}", crc32c::crc32c(&tail));
    tail.get_mut(tag + TAG.len()..tag + TAG.len() + 8).ok_or_else(lost)?.copy_from_slice(crc.as_bytes());
    parts.push(tail.into());
    Ok((footer, parts))
}

/// Only lower-case digits count, so that no flipped bit leaves the number as it is.
fn hex(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0u64, |n, digit| match digit {
        b'0'..=b'9' => Some(n << 4 | u64::from(digit - b'0')),
        b'a'..=b'f' => Some(n << 4 | u64::from(digit - b'a' + 10)),
        _ => None,
    })
}

/// Where the tail begins, as the unchecked bytes of a footer say; `None` without checksums.
pub fn tail_start(footer: &[u8]) -> Option<u64> {
    let digits = memchr::memmem::rfind(footer, TAG.as_bytes())? + TAG.len() + 9;
    hex(footer.get(digits..digits + 16)?)
}

/// The checksums of a file's pages.
#[derive(Debug)]
pub struct Seal {
    pages_end: u64,
    crcs: Vec<u32>,
}

impl Seal {
    /// Checks a file's bytes from `pages_end` on; `None` if they are damaged.
    pub fn of(tail: &[u8], pages_end: u64) -> Option<Seal> {
        let tag = memchr::memmem::rfind(tail, TAG.as_bytes())?;
        let (before, rest) = tail.split_at_checked(tag + TAG.len())?;
        let (own, after) = rest.split_at_checked(8)?;
        let crc = [before, NO_CRC, after].into_iter().fold(0, crc32c::crc32c_append);
        let blocks =
            usize::try_from(pages_end.div_ceil(BLOCK)).ok().filter(|_| hex(own) == Some(crc.into()))?;
        let digits = tail.get(tag + HEAD_LEN..)?.get(..blocks.checked_mul(8)?)?;
        let crcs = digits.chunks(8).map(|digits| hex(digits).map(|crc| crc as u32)).collect::<Option<_>>()?;
        Some(Seal { pages_end, crcs })
    }

    pub fn pages_end(&self) -> u64 {
        self.pages_end
    }

    /// The whole blocks that hold these bytes.
    pub fn widen(&self, bytes: Range<u64>) -> Range<u64> {
        bytes.start / BLOCK * BLOCK..bytes.end.min(self.pages_end).next_multiple_of(BLOCK).min(self.pages_end)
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
