//! Reads the batches of a log's folder without opening the log, which would change files that a live log may share.

use super::segment_names;
use crate::cuts::Cuts;
use crate::disk::RealDisk;
use crate::error::LogError;
use crate::segment::parse_name;
use protocol::records::{BatchHeader, HEADER_LEN};
use std::fs::File;
use std::io::{self, BufReader, Read, Take};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// No producer can send a larger batch, so a header that says more is damaged.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// A batch whose CRC matches.
pub struct SoundBatch {
    pub header: BatchHeader,
    /// With the header.
    pub bytes: Vec<u8>,
}

/// The sound batches that overlap some offsets, in order. Damage shows as a gap between them.
pub struct FolderBatches {
    folder: PathBuf,
    cuts: Cuts,
    names: std::vec::IntoIter<String>,
    file: Option<Take<BufReader<File>>>,
    wanted: Range<i64>,
}

impl FolderBatches {
    pub fn open(folder: &Path, wanted: Range<i64>) -> Result<FolderBatches, LogError> {
        let cuts = Cuts::read(&RealDisk, folder)?;
        let names = segment_names(&RealDisk, folder, &cuts, wanted.start)?.into_iter();

        Ok(FolderBatches { folder: folder.to_path_buf(), cuts, names, file: None, wanted })
    }

    fn open_segment(&self, name: &str) -> io::Result<Take<BufReader<File>>> {
        let file = File::open(self.folder.join(name))?;
        let len = file.metadata()?.len();
        let cut = parse_name(name).and_then(|(base, generation)| self.cuts.end_of(base, generation));

        Ok(BufReader::new(file).take(cut.map_or(len, |(point, _)| len.min(point.position.into()))))
    }

    pub fn next_batch(&mut self) -> io::Result<Option<SoundBatch>> {
        loop {
            let Some(batch) = self.file.as_mut().map(next_in_file).transpose()?.flatten() else {
                let Some(name) = self.names.next() else { return Ok(None) };
                self.file = Some(self.open_segment(&name)?);
                continue;
            };

            if batch.header.base_offset < self.wanted.end && self.wanted.start < batch.header.next_offset() {
                self.wanted.start = batch.header.next_offset();
                return Ok(Some(batch));
            }
        }
    }
}

/// `None` at the file's end, and where the chain of batches breaks.
fn next_in_file(file: &mut Take<BufReader<File>>) -> io::Result<Option<SoundBatch>> {
    while file.limit() >= HEADER_LEN as u64 {
        let mut bytes = vec![0; HEADER_LEN];
        file.read_exact(&mut bytes)?;

        let Some(header) = BatchHeader::read(&bytes).filter(|header| header.magic == 2) else { break };
        let Some(len) = header.total_len().filter(|len| (HEADER_LEN..=BATCH_BYTES_MAX).contains(len)) else {
            break;
        };
        file.by_ref().take((len - HEADER_LEN) as u64).read_to_end(&mut bytes)?;

        if bytes.len() == len && header.crc_matches(&bytes) {
            return Ok(Some(SoundBatch { header, bytes }));
        }
    }
    Ok(None)
}

/// From the first to the last sound batch of a folder; `None` if it has none. It reads all of them.
pub fn offsets_in(folder: &Path) -> Result<Option<Range<i64>>, LogError> {
    let mut batches = FolderBatches::open(folder, 0..i64::MAX)?;
    let mut found: Option<Range<i64>> = None;
    while let Some(SoundBatch { header, .. }) = batches.next_batch()? {
        found = Some(found.map_or(header.base_offset, |found| found.start)..header.next_offset());
    }
    Ok(found)
}

/// The offset after the last sound batch of a folder. It reads only the last segment.
pub fn end_of(folder: &Path) -> Result<i64, LogError> {
    let all = FolderBatches::open(folder, 0..i64::MAX)?;
    let mut end = all.names.filter_map(|name| parse_name(&name)).map(|(base, _)| base).max().unwrap_or(0);

    let mut batches = FolderBatches::open(folder, end..i64::MAX)?;
    while let Some(batch) = batches.next_batch()? {
        end = batch.header.next_offset();
    }
    Ok(end)
}
