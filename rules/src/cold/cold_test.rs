//! The windows: their sizes, their memory, and what a fetch is told when loads fail. The simulator drives the saver.

use super::windows::*;
use protocol::ErrorCode;
use protocol::ids::{PartitionIndex, TopicId, TopicPartition, Uuid};
use protocol::records::{BatchBuilder, Codec, NewRecord};

const MIB: usize = 1 << 20;

fn ask(connection: u64, partition: i32, offset: i64) -> Ask {
    let id = TopicPartition { topic: TopicId(Uuid([7; 16])), partition: PartitionIndex(partition) };
    Ask { id, offset, below: 100, max_bytes: MIB, whole_first: true, connection }
}

/// One record.
fn window(offset: i64) -> Result<Window, Failure> {
    let mut batch = BatchBuilder::new(Codec::None).placed(offset, 0);
    batch.push(NewRecord::default());
    Ok(Window::new(batch.finish().unwrap(), offset + 1))
}

#[test]
fn a_reader_is_woken_once_and_its_windows_grow_and_are_read_ahead() {
    let mut w = Windows::new(1 << 30);
    assert_eq!([w.read(0, &ask(1, 0, 0), || 1), w.read(0, &ask(1, 0, 0), || 1)], [Read::Wait, Read::Wait]);
    for (offset, size) in (0..).zip([1, 2, 4, 8, 8]) {
        let [load] = w.loads(0)[..] else { panic!("one load") };
        assert_eq!((load.offset, load.bytes), (offset, size * MIB));
        assert_eq!(w.loaded(0, load, window(offset)).len(), usize::from(offset == 0));
        assert!(matches!(w.read(0, &ask(1, 0, offset), || 1), Read::Batches { records: 1, .. }));
    }
    w.expire(60_000);
    assert_eq!((w.bytes(), w.loads(60_000)), (0, Vec::new()));
}

#[test]
fn one_connection_gets_a_quarter_of_the_memory() {
    let mut w = Windows::new(8 * MIB);
    (0..10).for_each(|partition| assert_eq!(w.read(0, &ask(1, partition, 0), || 1), Read::Wait));
    assert_eq!(w.read(0, &ask(2, 10, 0), || 2), Read::Wait);
    assert_eq!(Vec::from_iter(w.loads(0).iter().map(|load| load.id.partition.0)), [0, 1, 10]);
}

#[test]
fn a_store_that_is_away_is_an_error_after_a_while_and_a_damaged_file_at_once() {
    let failed = Read::Failed(ErrorCode::KAFKA_STORAGE_ERROR);
    for (failure, at_once) in [(Failure::Passing, Read::Wait), (Failure::Damaged, failed.clone())] {
        let mut w = Windows::new(64 * MIB);
        w.read(0, &ask(1, 0, 0), || ());
        let load = w.loads(0)[0];
        w.loaded(0, load, Err(failure));
        assert_eq!(
            [w.read(1, &ask(1, 0, 0), || ()), w.read(PATIENCE_MS, &ask(1, 0, 0), || ())],
            [at_once, failed.clone()]
        );
        assert_eq!((w.longest_wait_ms(PATIENCE_MS), w.loads(PATIENCE_MS)), (PATIENCE_MS, vec![load]));
        w.loaded(PATIENCE_MS, load, window(0));
        assert!(matches!(w.read(PATIENCE_MS, &ask(1, 0, 0), || ()), Read::Batches { .. }));
    }
}
