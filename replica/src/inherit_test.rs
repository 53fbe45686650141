//! A replica that begins at its leader's log start knows the producers whose batches lie before it.

use crate::rig_test::{Cluster, ID, batch};
use bytes::Bytes;
use metadata::Command;
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use protocol::message::k01_fetch::request::FetchPartition;
use protocol::records::{BatchBuilder, Codec};
use rules::partition::producer::SequenceError;
use rules::partition::{Ack, Agreement, Refuse};
use storage::LogConfig;

fn numbered(sequence: i32) -> Bytes {
    batch(BatchBuilder::new(Codec::None).producer(9, 0, sequence), "n")
}

/// The batches 0 and 1 were at the offsets 1 and 2, and are deleted. Broker 3 was away meanwhile, and is back.
fn trimmed() -> Cluster {
    let mut c = Cluster::new();
    c.fence(3);
    c.produce(1, &numbered(0));
    c.produce(1, &numbered(1));
    c.settle();
    assert_eq!(c.at(1).delete_records(3), Some(3));
    c.settle();
    c.unfence(3);
    c
}

/// Has broker 3 lead.
#[track_caller]
fn third_knows_the_producer(c: &mut Cluster) {
    for n in [1, 2] {
        c.fence(n);
    }
    for n in [1, 2] {
        c.unfence(n);
    }
    c.settle();
    assert_eq!(c.image.partition(ID).unwrap().leader.0, 3);
    let end = c.at(3).ends().log_end;
    let (repeated, early) = (c.produce(3, &numbered(1)), c.produce(3, &numbered(3)));
    c.converges_at(end);
    assert_eq!(*repeated.lock(), Some(Ack::Stored { base_offset: 2 }));
    let refusal = Refuse::Sequence(SequenceError::OutOfOrder { found: 3, expected: 2 });
    assert_eq!(*early.lock(), Some(Ack::Refused(refusal)));
}

#[test]
fn a_batch_that_was_deleted_is_not_stored_again_by_a_replica_that_never_had_it() {
    let mut c = trimmed();
    c.converges_at(3);
    third_knows_the_producer(&mut c);
}

#[test]
fn inherited_producers_outlast_a_kill_at_any_step() {
    for steps in 0..8 {
        let mut c = trimmed();
        c.put(1, "b");
        c.disk(1);
        for _ in 0..steps {
            c.fetch(3, 1);
            c.disk(3);
        }
        c.start(3);
        c.converges_at(4);
        third_knows_the_producer(&mut c);
    }
}

#[test]
fn inherited_producers_outlast_a_cut() {
    for keeps_a_batch in [false, true] {
        let mut c = trimmed();
        if keeps_a_batch {
            c.put(1, "b");
        }
        c.settle();
        let end = c.at(3).ends().log_end;
        c.produce(1, &numbered(2));
        c.catch_up(3, 1);
        c.checkpoint(3);
        c.fence(1);
        c.unfence(1);
        c.put(2, "c");
        c.converges_at(end + 1);
        c.start(3);
        c.converges_at(end + 1);
        third_knows_the_producer(&mut c);
    }
}

/// Broker 3 gets a batch that is then cut off, after a restart or without one.
fn cut_third(c: &mut Cluster, restarts: bool) {
    let end = c.at(3).ends().log_end;
    c.produce(1, &numbered(2));
    c.catch_up(3, 1);
    if restarts {
        c.start(3);
    }
    c.fence(1);
    c.unfence(1);
    c.put(2, "c");
    c.settle();
    assert_eq!(c.at(3).ends().high_watermark, end + 1);
}

#[test]
fn inherited_producers_outlast_a_kill_and_then_a_cut() {
    let mut c = trimmed();
    c.put(1, "b");
    c.converges_at(4);
    cut_third(&mut c, true);
    third_knows_the_producer(&mut c);
}

/// Broker 3 has copied a compacted log, from which the producer's batches were deleted before.
fn compacted() -> Cluster {
    let mut c = Cluster::new();
    c.fence(3);
    for sequence in 0..2 {
        c.produce(1, &numbered(sequence));
    }
    for _ in 0..6 {
        c.put(1, "x");
    }
    c.settle();
    c.at(1).delete_records(3);
    assert!(c.at(1).clean(c.now.wall_ms, i64::MAX, 1 << 20, &|| true).unwrap().is_some());
    c.unfence(3);
    c.settle();
    assert!(c.at(3).whole_from() > 3);
    // A further segment would begin with a state of its own.
    c.reconfigure(3, |config| config.log = LogConfig::default());
    c
}

fn last_sequences(c: &Cluster) -> Vec<i32> {
    c.at(3).producers().iter().map(|p| p.last_sequence).collect()
}

#[test]
fn inherited_producers_outlast_a_cut_of_a_compacted_log() {
    let mut c = compacted();
    cut_third(&mut c, false);
    assert_eq!(last_sequences(&c), [1]);
}

#[test]
fn inherited_producers_outlast_a_kill_during_a_cut_of_a_compacted_log() {
    let mut c = compacted();
    let end = c.at(3).ends().log_end;
    c.produce(1, &numbered(2));
    c.catch_up(3, 1);
    c.checkpoint(3);
    c.fence(1);
    c.put(2, "c");
    c.disk(2);
    c.fetch(3, 2);
    c.fetch(3, 2);
    c.disk(3);
    assert_eq!(c.at(3).ends().log_end, end);
    c.kill(3);
    // As if the kill came before the files of the next segment.
    let files = std::fs::read_dir(c.folder(3)).unwrap().map(|e| e.unwrap());
    let next = files.filter(|e| e.file_name().to_string_lossy().starts_with(&format!("{end:020}")));
    next.for_each(|e| std::fs::remove_file(e.path()).unwrap());
    c.start(3);
    assert_eq!((c.at(3).ends().log_end, last_sequences(&c)), (end, vec![1]));
}

#[test]
fn producers_that_do_not_fit_behind_other_records_wait_for_the_next_response() {
    let mut c = Cluster::new();
    c.fence(3);
    for (id, sequence) in (1..=20).flat_map(|id| (0..5).map(move |sequence| (id, sequence))) {
        c.produce(1, &batch(BatchBuilder::new(Codec::None).producer(id, 0, sequence), "n"));
    }
    for _ in 0..3 {
        c.settle();
    }
    assert_eq!(c.at(1).delete_records(101), Some(101));
    c.settle();
    let current_leader_epoch = c.image.partition(ID).unwrap().leader_epoch.0;
    let q = FetchPartition { current_leader_epoch, ..FetchPartition::default() };
    let offered = |max: usize, is_first: bool| {
        c.at(1).offer(BrokerId(3), &q, Agreement::Unknown, max as u32, is_first).unwrap().1.unwrap().len()
    };
    let whole = offered(1, true);
    assert!(whole > 20 * 5 * 24, "{whole} bytes cannot hold five batches of each producer");
    assert_eq!((offered(whole - 1, false), offered(whole + 151, false)), (0, whole));
}

#[test]
fn inherited_producers_outlast_a_cut_of_what_the_replica_wrote_as_leader() {
    let mut c = trimmed();
    c.converges_at(3);
    third_knows_the_producer(&mut c);
    c.put(3, "b");
    c.settle();
    c.put(3, "c");
    c.fence(3);
    c.unfence(3);
    c.put(1, "d");
    c.converges_at(5);
    third_knows_the_producer(&mut c);
}

/// Broker 2 has lost everything and leads. Broker 3 is away, with an empty log that begins at 3.
fn elected_uncleanly() -> Cluster {
    let mut c = trimmed();
    c.converges_at(3);
    c.wipe(2);
    c.start(2);
    c.fence(3);
    c.fence(1);
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean: true, partitions });
    c.unfence(1);
    c.settle();
    c
}

#[test]
fn an_empty_log_from_before_an_unclean_election_is_not_taken_for_complete() {
    let mut c = elected_uncleanly();
    c.put(2, "xyz");
    c.settle();
    c.unfence(3);
    for _ in 0..12 {
        c.fetch(3, 2);
        c.disk(3);
        c.tick(2, 10).into_iter().for_each(|command| c.apply(command));
        assert!(!c.isr().contains(&3) || c.batches(3) == c.batches(2), "{:?}", c.at(3).ends());
    }
    c.converges_at(3);
}

#[test]
fn a_start_and_producers_from_before_an_unclean_election_are_given_up() {
    let mut c = elected_uncleanly();
    for keys in ["w", "x", "y", "z"] {
        c.put(2, keys);
    }
    c.settle();
    c.unfence(3);
    c.converges_at(4);
    assert_eq!((c.at(3).ends().log_start, c.at(3).producers()), (0, vec![]));
}

#[test]
fn a_leader_of_an_earlier_release_sends_no_producers_and_is_followed() {
    let mut c = trimmed();
    let mut response = c.ask(3, 1).unwrap();
    let answer = &mut response.responses[0].partitions[0];
    assert_eq!(answer.error_code, ErrorCode::OFFSET_OUT_OF_RANGE.0);
    answer.records = None;
    c.deliver(3, 1, &response);
    c.converges_at(3);
    assert_eq!((c.at(1).producers().len(), c.at(3).producers().len()), (1, 0));
}
