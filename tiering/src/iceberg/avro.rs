//! Avro object container files, as far as Iceberg's manifests need them.
//!
//! Follows Avro 1.11, "Object Container Files", codecs `null` and `deflate`. Values are written and read by hand, in the order of
//! a fixed schema.
//!
//! Invariants:
//! - `read_file` reads what `write_file` wrote.
//! - A length is checked against the remaining bytes before anything is allocated for it.
//! - A decompressed block is bounded.
//!
//! Called by `manifest`.

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use std::collections::BTreeMap;
use std::io::Read;

const MAGIC: &[u8; 4] = b"Obj\x01";
const SYNC_LEN: usize = 16;
/// Limit on decompressed bytes.
const BLOCK_BYTES_MAX: u64 = 256 << 20;
/// Limit on the entries of a file's metadata.
const META_MAX: usize = 64;

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("not an Avro file of this lake: {0}")]
pub struct AvroError(pub String);

fn malformed<T>(why: impl Into<String>) -> Result<T, AvroError> {
    Err(AvroError(why.into()))
}

/// Appends values in Avro's binary encoding to a buffer.
#[derive(Default)]
pub struct AvroEncoder {
    pub buffer: Vec<u8>,
}

impl AvroEncoder {
    /// Writes a zigzag varint: the sign in the lowest bit, then seven bits to a byte, the lowest first.
    pub fn long(&mut self, value: i64) {
        let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
        while zigzag >= 0x80 {
            self.buffer.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.buffer.push(zigzag as u8);
    }

    pub fn int(&mut self, value: i32) {
        self.long(value.into());
    }

    pub fn bool(&mut self, value: bool) {
        self.buffer.push(value.into());
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.long(value.len() as i64);
        self.buffer.extend_from_slice(value);
    }

    pub fn string(&mut self, value: &str) {
        self.bytes(value.as_bytes());
    }

    /// Writes a union of null and one other type: the number of the branch, then the value.
    pub fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut AvroEncoder, T)) {
        match value {
            None => self.long(0),
            Some(value) => {
                self.long(1);
                write(self, value);
            }
        }
    }

    /// Writes an array as one block, followed by the empty block that ends it.
    pub fn array<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut AvroEncoder, T),
    ) {
        if items.len() > 0 {
            self.long(items.len() as i64);
            for item in items {
                write(self, item);
            }
        }
        self.long(0);
    }
}

/// Takes values in Avro's binary encoding from the front of a buffer.
pub struct AvroDecoder<'a> {
    rest: &'a [u8],
}

impl<'a> AvroDecoder<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        AvroDecoder { rest: bytes }
    }

    /// Reads a zigzag varint: the sign in the lowest bit, then seven bits to a byte, the lowest first.
    pub fn long(&mut self) -> Result<i64, AvroError> {
        let mut zigzag = 0u64;
        for shift in (0..64).step_by(7) {
            let Some((byte, rest)) = self.rest.split_first() else {
                return malformed("it ends inside a number");
            };
            self.rest = rest;

            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return malformed("a number is too large");
            }
            zigzag |= bits << shift;

            let is_last = byte & 0x80 == 0;
            if is_last {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        malformed("a number is too long")
    }

    pub fn int(&mut self) -> Result<i32, AvroError> {
        i32::try_from(self.long()?).or_else(|_| malformed("an int is too large"))
    }

    pub fn bool(&mut self) -> Result<bool, AvroError> {
        match self.take(1)? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => malformed("a boolean is neither 0 nor 1"),
        }
    }

    /// Takes the next `len` bytes as they are.
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], AvroError> {
        let Some((taken, rest)) = self.rest.split_at_checked(len) else { return malformed("it ends early") };
        self.rest = rest;
        Ok(taken)
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], AvroError> {
        let Ok(len) = usize::try_from(self.long()?) else { return malformed("a length is negative") };
        self.take(len)
    }

    pub fn owned_bytes(&mut self) -> Result<Vec<u8>, AvroError> {
        Ok(self.bytes()?.to_vec())
    }

    pub fn string(&mut self) -> Result<&'a str, AvroError> {
        str::from_utf8(self.bytes()?).or_else(|_| malformed("a string is not UTF-8"))
    }

    /// Reads a union of null and one other type.
    pub fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, AvroError>,
    ) -> Result<Option<T>, AvroError> {
        match self.long()? {
            0 => Ok(None),
            1 => read(self).map(Some),
            branch => malformed(format!("branch {branch} of a union of two")),
        }
    }

    /// Reads an array whose items take at least one byte each.
    pub fn array<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, AvroError>,
    ) -> Result<Vec<T>, AvroError> {
        let mut items = Vec::new();
        loop {
            let mut count = self.long()?;
            if count == 0 {
                return Ok(items);
            }
            if count < 0 {
                // A negative count means that the block's size in bytes follows.
                self.long()?;
                let Some(positive) = count.checked_neg() else { return malformed("a count is too large") };
                count = positive;
            }
            if count as u64 > self.rest.len() as u64 {
                return malformed("an array is longer than its bytes");
            }

            for _ in 0..count {
                items.push(read(self)?);
            }
        }
    }
}

/// Writes a file of `count` records, concatenated in `records`. `sync` is Avro's sync marker and must be unique to the file.
pub fn write_file(meta: &[(&str, &str)], sync: [u8; SYNC_LEN], count: usize, records: &[u8]) -> Vec<u8> {
    let mut header = vec![("avro.codec", "deflate")];
    header.extend_from_slice(meta);

    let mut encoder = AvroEncoder { buffer: MAGIC.to_vec() };
    encoder.array(header.into_iter(), |encoder, (key, value)| {
        encoder.string(key);
        encoder.string(value);
    });
    encoder.buffer.extend_from_slice(&sync);

    if count > 0 {
        let mut compressed = Vec::new();
        // Reading from memory cannot fail.
        drop(DeflateEncoder::new(records, Compression::default()).read_to_end(&mut compressed));
        encoder.long(count as i64);
        encoder.bytes(&compressed);
        encoder.buffer.extend_from_slice(&sync);
    }
    encoder.buffer
}

/// What a file holds: its metadata, and its records one after the other.
#[derive(Debug, PartialEq, Eq)]
pub struct AvroFile {
    pub meta: BTreeMap<String, Vec<u8>>,
    pub count: u64,
    pub records: Vec<u8>,
}

/// Reads a file's header and decompresses its blocks. The records stay encoded.
pub fn read_file(bytes: &[u8]) -> Result<AvroFile, AvroError> {
    let Some(rest) = bytes.strip_prefix(MAGIC) else { return malformed("it begins with something else") };
    let mut decoder = AvroDecoder::new(rest);

    let pairs = decoder.array(|decoder| Ok((decoder.string()?.to_string(), decoder.owned_bytes()?)))?;
    if pairs.len() > META_MAX {
        return malformed("it has too much metadata");
    }
    let meta: BTreeMap<String, Vec<u8>> = pairs.into_iter().collect();
    let is_compressed = match meta.get("avro.codec").map(Vec::as_slice) {
        None | Some(b"null") => false,
        Some(b"deflate") => true,
        Some(other) => return malformed(format!("codec {}", String::from_utf8_lossy(other))),
    };
    let sync = decoder.take(SYNC_LEN)?;

    let mut file = AvroFile { meta, count: 0, records: Vec::new() };
    while !decoder.rest.is_empty() {
        let Ok(block_count) = u64::try_from(decoder.long()?) else {
            return malformed("a block's count is negative");
        };
        let block = decoder.bytes()?;
        if is_compressed {
            inflate_block(block, &mut file.records)?;
        } else {
            file.records.extend_from_slice(block);
        }
        file.count = file.count.saturating_add(block_count);

        if decoder.take(SYNC_LEN)? != sync {
            return malformed("a block does not end with its file's mark");
        }
    }
    Ok(file)
}

/// Appends a decompressed block to `records`, which may grow to `BLOCK_BYTES_MAX`.
fn inflate_block(block: &[u8], records: &mut Vec<u8>) -> Result<(), AvroError> {
    let room = BLOCK_BYTES_MAX.saturating_sub(records.len() as u64);
    // One byte more tells a block that is too large from one that just fits.
    match DeflateDecoder::new(block).take(room + 1).read_to_end(records) {
        Ok(len) if len as u64 > room => malformed("a block is too large"),
        Ok(_) => Ok(()),
        Err(error) => malformed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn numbers_are_zigzag() {
        for (value, bytes) in [
            (0, &[0u8][..]),
            (-1, &[1]),
            (1, &[2]),
            (-64, &[0x7f]),
            (64, &[0x80, 1]),
            (i64::MIN, &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]),
        ] {
            let mut encoder = AvroEncoder::default();
            encoder.long(value);
            assert_eq!(encoder.buffer, bytes, "{value}");
            assert_eq!(AvroDecoder::new(bytes).long(), Ok(value));
        }
        assert!(AvroDecoder::new(&[0xff; 11]).long().is_err() && AvroDecoder::new(&[0x80]).long().is_err());
    }

    #[test]
    fn arrays_are_no_longer_than_their_bytes() {
        let mut encoder = AvroEncoder::default();
        encoder.long(i64::MAX);
        assert!(AvroDecoder::new(&encoder.buffer).array(AvroDecoder::long).is_err());
        let mut sized = AvroEncoder::default();
        for value in [-2, 2, 5, 6, 0] {
            sized.long(value);
        }
        assert_eq!(AvroDecoder::new(&sized.buffer).array(AvroDecoder::long), Ok(vec![5, 6]));
    }

    proptest! {
        #[test]
        fn files_are_read_back(records: Vec<u8>, key in "[a-z]{1,8}", value in ".{0,40}", sync: [u8; 16]) {
            let count = records.len();
            let file = write_file(&[(key.as_str(), value.as_str())], sync, count, &records);
            let read = read_file(&file).unwrap();
            prop_assert_eq!(read.count, count as u64);
            prop_assert_eq!(&read.meta[&key], &value.into_bytes());
            prop_assert_eq!(read.records, records);
        }

        #[test]
        fn damage_never_panics(mut file in Just(write_file(&[("a", "b")], [7; 16], 3, b"abc")), at: prop::sample::Index, to: u8) {
            let i = at.index(file.len());
            file[i] = to;
            drop(read_file(&file));
            drop(read_file(&file[..i]));
        }
    }
}
