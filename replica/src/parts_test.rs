//! A move's answer in parts: what the follower makes of them, and what passes them.

use super::*;
use crate::cache_test::one_record;
use crate::pacing::Rates;
use crate::rig_test::Cluster;
use protocol::message::k01_fetch::FetchResponse;

const PART: usize = 128 << 10;

fn part(at: usize, len: usize, bytes: &[u8]) -> PartitionData {
    let records = Some(Records::Bytes(Bytes::copy_from_slice(bytes)));
    let mut data = PartitionData { records, high_watermark: at as i64, ..PartitionData::default() };
    mark(&mut data, at, len);
    data
}

/// What the last of these answers gives: its records and its high watermark.
fn gathered(answers: &[PartitionData]) -> Result<Option<(Vec<u8>, i64)>, &'static str> {
    let (mut gathered, mut last) = (Gathered::default(), None);
    for answer in answers {
        last = gathered.add(answer, |_| None)?.map(|a| (records_of(&a).unwrap().to_vec(), a.high_watermark));
    }
    Ok(last)
}

#[test]
fn parts_count_only_in_order_and_within_their_length() {
    let whole = PartitionData { current_leader: LeaderIdAndEpoch::default(), ..part(0, 0, b"xy") };
    let (ab, cd, e) = (part(0, 5, b"ab"), part(2, 5, b"cd"), part(4, 5, b"e"));
    assert_eq!(gathered(&[ab.clone(), cd.clone()]), Ok(None));
    assert_eq!(gathered(&[ab.clone(), ab.clone(), cd.clone(), e.clone()]), Ok(Some((b"abcde".to_vec(), 4))));
    assert_eq!(gathered(&[ab.clone(), whole.clone()]), Ok(Some((b"xy".to_vec(), 0))));
    for wrong in [
        vec![cd.clone()],
        vec![ab.clone(), e],
        vec![ab.clone(), whole, cd],
        vec![ab.clone(), part(2, 6, b"cd")],
        vec![ab.clone(), part(2, 5, b"cdef")],
        vec![ab, part(2, 5, b"")],
        vec![part(0, WHOLE_MAX + 1, b"a")],
    ] {
        assert!(gathered(&wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn only_who_asks_gets_parts_and_not_of_more_than_it_would_take() {
    let mut asked = FetchPartition::default();
    assert_eq!(bytes_max(&asked, 1 << 20, 0), usize::MAX);
    allow(&mut asked, 100);
    assert_eq!([WHOLE_MAX, WHOLE_MAX + 1].map(|len| bytes_max(&asked, len, 0)), [100, usize::MAX]);
}

/// Broker 3 is new, and has the first part of a batch of 1 MB at offset 1.
fn at_first_part() -> Cluster {
    let mut c = Cluster::without_third();
    c.produce(1, &one_record(1_000_000));
    c.catch_up(2, 1);
    c.nodes[&3].set_rates(c.now, Rates { moves: Some(32 << 20), ..Rates::default() });
    c.move_to(&[1, 2, 3]);
    let has_come = (0..100).any(|_| {
        c.disk(3);
        let Some(response) = c.ask(3, 1) else {
            c.tick(1, 200);
            return false;
        };
        c.deliver(3, 1, &response);
        place(&response).is_some()
    });
    assert!(has_come);
    c
}

/// Where a response's part begins, and its bytes.
fn place(response: &FetchResponse) -> Option<(usize, usize)> {
    let data = response.responses.first()?.partitions.first()?;
    Some((usize::try_from(data.current_leader.leader_id).ok()?, records_of(data)?.len()))
}

fn next_part(c: &mut Cluster) -> (usize, usize) {
    let response = c.ask(3, 1).unwrap();
    c.deliver(3, 1, &response);
    place(&response).unwrap()
}

#[test]
fn a_large_batch_comes_in_parts_that_grow_with_the_round_trip() {
    let mut c = at_first_part();
    let (end, (at, len)) = (c.at(3).ends().log_end, next_part(&mut c));
    assert_eq!(len, PART);
    c.tick(1, 2);
    assert_eq!((next_part(&mut c), c.at(3).ends().log_end), ((at + PART, 2 * PART), end));
    c.converges_at(2);
}

#[test]
fn parts_of_a_former_leader_epoch_or_connection_are_dropped() {
    let changes: [fn(&mut Cluster); 3] = [
        |c| c.connections.clear(),
        |c| c.start(1),
        |c| [&[1, 2][..], &[1, 2, 3]].into_iter().for_each(|to| c.move_to(to)),
    ];
    for change in changes {
        let mut c = at_first_part();
        change(&mut c);
        c.converges_at(2);
    }
}
