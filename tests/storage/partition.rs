//! The broker's partition on the faulty disk, where a log alone cannot show a fault.

use crate::keeper::{CONFIG, id};
use arc_swap::ArcSwap;
use lipno_broker::config::topic::{TopicDefaults, effective};
use lipno_sim::disk::SimDisk;
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use replica::partition::{Partition, Produced, Wake, open};
use rules::clock::Now;
use rules::partition::Ack;
use rules::partition::producer::Origin;
use rules::partition::verification::Verify;
use std::path::Path;
use std::sync::Arc;
use storage::LogError;
use storage::dir::LogDir;
use storage::flush::FlushTarget;

/// Nobody waits for anything.
struct Nobody;

impl Wake for Nobody {
    type Ack = ();
    type Fetch = ();
    fn acked((): (), _ack: Ack) {}
    fn readable((): &()) {}
}

type Part = Arc<Partition<SimDisk, Nobody>>;
type Dir = Arc<LogDir<SimDisk>>;

const NOW: Now = Now { mono_ms: 0, wall_ms: 1_000 };

fn dir(disk: &SimDisk) -> Dir {
    Arc::new(LogDir::open(Arc::new(disk.clone()), Path::new("/logs"), |_| {}, |_| {}).unwrap())
}

fn opened(dir: &Dir) -> open::Opened<SimDisk> {
    let dirs = [dir.clone()];
    let folders = open::folders(&dirs).unwrap();
    let at = open::place(&dirs, &folders, &id(0)).unwrap();
    let o = open::open(&at, &id(0), CONFIG, None, NOW);
    assert_eq!(o.why_offline, None);
    o
}

fn partition(dir: &Dir, o: open::Opened<SimDisk>, configs: &[(&str, &str)]) -> Part {
    let own = configs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
    let mut config = effective(&TopicDefaults::default(), Some(&own));
    config.log = CONFIG;
    let config = Arc::new(ArcSwap::from_pointee(config.of_partitions()));
    Partition::new(id(0), Arc::from("t"), config, dir.clone(), o.log, o.producers, 0)
}

fn new(disk: &SimDisk, configs: &[(&str, &str)]) -> Part {
    let dir = dir(disk);
    let p = partition(&dir, opened(&dir), configs);
    assert!(!p.ready_or_wake(&()), "it has no segment yet");
    p.upkeep().unwrap();
    p
}

fn one(b: BatchBuilder, key: u8) -> (bytes::Bytes, BatchHeader) {
    let mut b = b;
    b.push(NewRecord { timestamp: 1, key: Some(&[key]), value: Some(&[7; 200]), headers: &[] });
    let bytes = b.finish().unwrap();
    let h = BatchHeader::read(&bytes).unwrap();
    (bytes, h)
}

fn send(p: &Part, (bytes, h): &(bytes::Bytes, BatchHeader)) -> Result<i64, LogError> {
    match p.produce(NOW, bytes, h, Origin::CLIENT, false, || {})? {
        Produced::Now(Ack::Stored { base_offset }) => Ok(base_offset),
        other => panic!("{other:?}"),
    }
}

/// Other keys, enough to close some segments; all is durable then.
fn fill(p: &Part) -> i64 {
    for n in 0..60 {
        send(p, &one(BatchBuilder::new(Codec::None), 100 + n)).unwrap();
        p.upkeep().unwrap();
    }
    let end = p.sync().unwrap();
    p.durable(end);
    end
}

/// A key's committed record would go for one whose transaction may yet be aborted.
#[test]
fn an_open_transaction_costs_no_older_record() {
    let p = new(&SimDisk::new(1), &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    assert_eq!(send(&p, &one(BatchBuilder::new(Codec::None), 1)).unwrap(), 0);
    let newer = one(BatchBuilder::new(Codec::None).producer(7, 0, 0).transactional(), 1);
    let Verify::Ask(number) = p.verify(NOW, &newer.1, Origin::CLIENT, &()) else {
        panic!("nobody was asked")
    };
    p.verified(NOW, 7, number, Ok(()));
    send(&p, &newer).unwrap();
    let end = fill(&p);
    p.clean(NOW.wall_ms, i64::MAX, 1 << 20, &|| true).unwrap();
    let first = p.reader().batch_at(0, end).unwrap().unwrap().header;
    assert_eq!((first.base_offset, first.records_count), (0, 1));
}

/// Else their space comes back with the next start.
#[test]
fn what_retention_takes_is_gone_from_the_disk() {
    let disk = SimDisk::new(2);
    let p = new(&disk, &[("retention.bytes", "1")]);
    fill(&p);
    let n = p.enforce_retention(NOW.wall_ms, i64::MAX).unwrap();
    assert!(n > 3, "{n} segments");
    let is_first = |path: &Path| path.to_string_lossy().contains("/00000000000000000000-0.");
    assert!(!disk.files().iter().any(|(path, _)| is_first(path)), "{:?}", disk.files());
}

/// Who waits for the next segment's file asks for it, or nobody makes it.
#[test]
fn a_full_segment_asks_for_the_next_ones_file() {
    let disk = SimDisk::new(3);
    let p = new(&disk, &[]);
    send(&p, &one(BatchBuilder::new(Codec::None), 1)).unwrap();
    let end = p.sync().unwrap();
    p.durable(end);
    drop(p);
    let dir = dir(&disk.kill());
    let o = opened(&dir);
    // As after gigabytes that came while the disk had no room for one more file.
    o.log.reader().read().segments[0].state.write().size = u32::MAX - 10;
    let p = partition(&dir, o, &[]);
    drop(dir.queue.take());
    let refused = send(&p, &one(BatchBuilder::new(Codec::None), 1));
    assert!(matches!(refused, Err(LogError::NotReady)), "{refused:?}");
    assert!(!dir.queue.is_empty(), "it is refused for ever");
}
