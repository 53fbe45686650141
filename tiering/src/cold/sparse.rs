//! Lets Parquet's reader work on a file of which only some ranges were fetched.

use bytes::{Buf, Bytes};
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, Length};

/// Some bytes of a file, with the position of the first.
#[derive(Clone)]
pub(crate) struct FetchedBytes {
    pub start: u64,
    pub bytes: Bytes,
}

impl FetchedBytes {
    pub fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

/// The parts of a file that were fetched. Reading any other part is an error.
pub(crate) struct SparseFile {
    pub parts: Vec<FetchedBytes>,
    /// The length of the whole file.
    pub len: u64,
}

impl SparseFile {
    /// The bytes from `start` to the end of the last part that has this position.
    fn bytes_from(&self, start: u64) -> Result<Bytes, ParquetError> {
        match self.parts.iter().rfind(|part| (part.start..part.end()).contains(&start)) {
            Some(part) => Ok(part.bytes.slice((start - part.start) as usize..)),
            None => Err(ParquetError::EOF(format!("no page at {start}"))),
        }
    }
}

impl Length for SparseFile {
    fn len(&self) -> u64 {
        self.len
    }
}

impl ChunkReader for SparseFile {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.bytes_from(start).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let bytes = self.bytes_from(start)?;
        if bytes.len() < length {
            return Err(ParquetError::EOF(format!("the page at {start} ends early")));
        }
        Ok(bytes.slice(..length))
    }
}
