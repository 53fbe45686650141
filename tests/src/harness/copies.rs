//! Checks that the replicas of a partition are equal in their files, batch by batch. `cluster` calls it when nobody writes.
//!
//! Invariants:
//! - It reads the files and does not ask the brokers, because a follower serves only consumers of its rack.
//! - It compares only what no broker has compacted, because each broker compacts at its own time.

use protocol::records::BatchHeader;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use storage::RealDisk;
use storage::cuts::Cuts;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Batch {
    offset: i64,
    leader_epoch: i32,
    crc: u32,
}

#[derive(Default)]
struct Replica {
    batches: BTreeSet<Batch>,
    end: i64,
    compacted_to: i64,
}

fn read(folder: &Path) -> io::Result<Replica> {
    let mut replica = Replica::default();
    let files = match std::fs::read_dir(folder) {
        // A log gets its folder with its first record.
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(replica),
        files => files?,
    };
    let cuts = Cuts::read(&RealDisk, folder).map_err(|e| io::Error::other(e.to_string()))?;
    for file in files {
        let path = file?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name == "cleaned" {
            replica.compacted_to = std::fs::read(&path)?.first_chunk().map_or(0, |b| i64::from_be_bytes(*b));
        }
        let Some(stem) = name.strip_suffix(".log") else { continue };
        let generation = stem.split_once('-').and_then(|(_, g)| g.parse().ok());
        let cut = generation.and_then(|g| cuts.lowest_since(g)).unwrap_or(i64::MAX);
        let bytes = std::fs::read(&path)?;
        let mut rest = bytes.as_slice();
        while let Some(h) = BatchHeader::read(rest).filter(|h| h.base_offset < cut) {
            let whole = h.total_len().and_then(|n| rest.split_at_checked(n));
            let Some((_, after)) = whole.filter(|(batch, _)| h.crc_matches(batch)) else { break };
            replica.batches.insert(Batch { offset: h.base_offset, leader_epoch: h.leader_epoch, crc: h.crc });
            replica.end = replica.end.max(h.last_offset() + 1);
            rest = after;
        }
    }
    Ok(replica)
}

/// Compares the logs in these folders. Gives how many batches each has, or the first difference.
pub fn compare(folders: &[PathBuf]) -> Result<u64, String> {
    let all = folders.iter().map(|f| read(f).map_err(|e| format!("{}: {e}", f.display())));
    let mut all = all.collect::<Result<Vec<_>, _>>()?;
    let from = all.iter().map(|r| r.compacted_to).max().unwrap_or(0);
    all.iter_mut().for_each(|r| r.batches.retain(|b| b.offset >= from));
    let first = all.first().ok_or("no replicas")?;
    for (other, folder) in all.iter().zip(folders) {
        if (first.end, &first.batches) != (other.end, &other.batches) {
            let show = |folder: &Path, a: &Replica, b: &Replica| {
                let own = a.batches.difference(&b.batches).next();
                format!("{} ends at {} and alone has {own:?}", folder.display(), a.end)
            };
            return Err(format!("{}; {}", show(&folders[0], first, other), show(folder, other, first)));
        }
    }
    Ok(first.batches.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::{BatchBuilder, Codec, NewRecord};

    /// Compares a log of "a" and "b" in epoch 1 with one of these epochs and values.
    fn beside(other: &[(i32, &str)]) -> Result<u64, String> {
        let dirs = [&[(1, "a"), (1, "b")][..], other].map(|log| {
            let batches = log.iter().zip(0..).flat_map(|((epoch, value), offset)| {
                let mut b = BatchBuilder::new(Codec::None).placed(offset, *epoch);
                b.push(NewRecord { value: Some(value.as_bytes()), ..Default::default() });
                b.finish().unwrap()
            });
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("00000000000000000000-0.log"), Vec::from_iter(batches)).unwrap();
            dir
        });
        compare(&dirs.each_ref().map(|d| d.path().to_path_buf()))
    }

    #[test]
    fn another_value_epoch_or_end_is_a_difference() {
        assert_eq!(beside(&[(1, "a"), (1, "b")]), Ok(2));
        assert!(beside(&[(1, "x"), (1, "b")]).is_err());
        assert!(beside(&[(1, "a"), (2, "b")]).is_err());
        assert!(beside(&[(1, "a")]).is_err());
    }
}
