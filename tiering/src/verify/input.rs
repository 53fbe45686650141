//! A whole data file, as the Parquet reader takes it.
//!
//! The library's own reader of a `File` duplicates, seeks and closes the descriptor twice for each page. This one only reads.

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use storage::disk::Spill;

/// Enough for the header of a page, which is parsed byte by byte.
const HEADER_BYTES: usize = 256;

enum DiskFile {
    /// A file of a lake in a folder.
    Lake(File),
    /// The local copy of an object.
    Copy(Spill),
}

/// A file on a disk, and a position in it.
pub struct DiskReader {
    file: Arc<DiskFile>,
    len: u64,
    position: u64,
}

impl DiskReader {
    /// Another reader of the same file, with a position of its own.
    fn reader(&self, position: u64) -> DiskReader {
        DiskReader { file: self.file.clone(), len: self.len, position }
    }
}

impl Read for DiskReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = match &*self.file {
            DiskFile::Lake(file) => file.read_at(buffer, self.position)?,
            DiskFile::Copy(copy) => {
                let len = copy.file().read_at(buffer, self.position)?;
                // This fails if the disk has refused a write of the copy, because the bytes may be wrong then.
                copy.check()?;
                len
            }
        };
        self.position += len as u64;
        Ok(len)
    }
}

/// The bytes of a Parquet file, on a disk or in memory.
pub enum ParquetInput {
    OnDisk(DiskReader),
    Fetched(Bytes),
}

impl ParquetInput {
    /// A file of a lake in a folder.
    pub fn local(file: File) -> io::Result<ParquetInput> {
        let len = file.metadata()?.len();
        Ok(ParquetInput::OnDisk(DiskReader { file: DiskFile::Lake(file).into(), len, position: 0 }))
    }

    /// The finished copy of an object.
    pub fn spilled(copy: Spill) -> io::Result<ParquetInput> {
        let len = copy.file().metadata()?.len();
        Ok(ParquetInput::OnDisk(DiskReader { file: DiskFile::Copy(copy).into(), len, position: 0 }))
    }
}

impl Length for ParquetInput {
    fn len(&self) -> u64 {
        match self {
            ParquetInput::OnDisk(file) => file.len,
            ParquetInput::Fetched(bytes) => Length::len(bytes),
        }
    }
}

impl ChunkReader for ParquetInput {
    type T = Box<dyn Read>;

    fn get_read(&self, start: u64) -> Result<Box<dyn Read>> {
        Ok(match self {
            ParquetInput::OnDisk(file) => {
                Box::new(BufReader::with_capacity(HEADER_BYTES, file.reader(start)))
            }
            ParquetInput::Fetched(bytes) => Box::new(bytes.get_read(start)?),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        // A damaged file can name any length, so this comes before the allocation.
        if length as u64 > self.len().saturating_sub(start) {
            return Err(ParquetError::EOF(format!(
                "{length} bytes from {start} on are beyond the file's end"
            )));
        }
        match self {
            ParquetInput::OnDisk(file) => {
                let mut bytes = vec![0; length];
                file.reader(start).read_exact(&mut bytes)?;
                Ok(bytes.into())
            }
            ParquetInput::Fetched(bytes) => bytes.get_bytes(start, length),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn readers_keep_their_own_positions_and_none_reads_beyond_the_end() {
        let all = Vec::from_iter((0..1_000u16).flat_map(u16::to_le_bytes));
        let mut copy = Spill::create(&std::env::temp_dir()).unwrap();
        copy.write_all(&all).unwrap();
        let local = ParquetInput::local(copy.file().try_clone().unwrap()).unwrap();
        for input in &[local, ParquetInput::spilled(copy).unwrap(), ParquetInput::Fetched(all.clone().into())]
        {
            let mut reader = input.get_read(5).unwrap();
            let mut read = vec![0; 3];
            reader.read_exact(&mut read).unwrap();
            assert_eq!(input.get_bytes(1_990, 10).unwrap(), all[1_990..]);
            reader.read_to_end(&mut read).unwrap();
            assert_eq!(read, all[5..]);
            for (start, length) in [(1_990, 11), (1, usize::MAX), (u64::MAX, 1)] {
                assert!(matches!(input.get_bytes(start, length), Err(ParquetError::EOF(_))));
            }
        }
    }
}
