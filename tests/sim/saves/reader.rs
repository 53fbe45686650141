//! A consumer of released records, and production's windows that serve it.

use super::cluster::Cluster;
use super::{ID, Lake};
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, BatchHeader, Codec, HEADER_LEN, NewRecord, RecordIter};
use rules::cold::place::{self, Place};
use rules::cold::windows::{Ask, Failure, Load, Read, Window, Windows};

const MS_PER_STEP: i64 = 20;

pub struct Reader {
    windows: Windows<()>,
    loads: Vec<Load>,
    next: i64,
    is_parked: bool,
}

impl Default for Reader {
    fn default() -> Reader {
        Reader { windows: Windows::new(64 << 20), loads: Vec::new(), next: 0, is_parked: false }
    }
}

/// The index is of any recent image, the store fails, and a file may be missing for a while.
fn load(lake: &mut Lake, cluster: &Cluster, offset: i64) -> Result<Window, Failure> {
    let behind = if lake.rng.chance(200) { lake.rng.index(20) } else { 0 };
    let image = [&cluster.image]
        .into_iter()
        .chain(cluster.earlier.iter().rev())
        .nth(behind)
        .ok_or(Failure::Passing)?;
    let (fails, is_missing) = (lake.rng.chance(200), lake.rng.chance(100));
    let blank = |to| Window::new(Default::default(), to);
    match place::of(image, ID, offset) {
        Place::File if !fails => {}
        Place::File | Place::Later => return Err(Failure::Passing),
        Place::Blank { to } => return Ok(blank(to)),
    }
    let named = lake.named(image);
    let file =
        named.iter().filter_map(|name| lake.files.get(name)).find(|(offsets, _)| offsets.contains(&offset));
    let Some((offsets, records)) = file.filter(|_| !is_missing) else {
        return place::past_hole(offset).map(blank).ok_or(Failure::Damaged);
    };
    let mut batch = BatchBuilder::new(Codec::None).placed(offset, 0);
    for record in &records[(offset - offsets.start) as usize..] {
        batch.push(NewRecord { value: Some(&record.to_be_bytes()), ..NewRecord::default() });
    }
    Ok(Window::new(batch.finish().expect("an uncompressed batch"), offsets.end))
}

impl Reader {
    pub fn step(&mut self, lake: &mut Lake, cluster: &Cluster, step: i64) -> Result<(), String> {
        let now_ms = step * MS_PER_STEP;
        self.loads.extend(self.windows.loads(now_ms));
        if let Some(begun) = self.loads.pop() {
            let result = load(lake, cluster, begun.offset);
            let is_due = self.is_parked && begun.offset == self.next && result.is_ok();
            let is_woken = !self.windows.loaded(now_ms, begun, result).is_empty();
            self.is_parked &= !is_woken;
            return if is_due && !is_woken {
                Err("a fetch is not woken when its window is there".into())
            } else {
                Ok(())
            };
        }
        if self.next >= cluster.log_start {
            *self = Reader::default();
            return Ok(());
        }
        let ask = Ask {
            id: ID,
            offset: self.next,
            below: cluster.log_start,
            max_bytes: 1 << 20,
            whole_first: true,
            connection: 1,
        };
        let read = self.windows.read(now_ms, &ask, || ());
        self.is_parked = read == Read::Wait;
        match read {
            Read::Wait | Read::Failed(ErrorCode::KAFKA_STORAGE_ERROR) => Ok(()),
            Read::Failed(code) => Err(format!("a reader at {} is told {code}", self.next)),
            Read::Batches { bytes, .. } => {
                let h =
                    BatchHeader::read(&bytes).ok_or(format!("a reader is led past offset {}", self.next))?;
                for (offset, record) in
                    (h.base_offset..).zip(RecordIter::new(&bytes[HEADER_LEN..], h.records_count))
                {
                    if record.ok().and_then(|r| r.value)
                        != Some(&cluster.records[offset as usize].to_be_bytes())
                    {
                        return Err(format!("a reader gets another record at {offset}"));
                    }
                }
                self.next = h.next_offset();
                Ok(())
            }
        }
    }
}
