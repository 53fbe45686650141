//! A move's response in parts: what the follower makes of them, and what passes them.

use super::*;
use crate::cache_test::one_record;
use crate::fetcher::Next;
use crate::rig_test::{Cluster, ID};
use crate::throttles::{Lane, Rates};
use protocol::message::k01_fetch::FetchResponse;
use protocol::message::k01_fetch::request::FetchTopic;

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

/// Broker 3 is new, and has the first part of a log with a batch of 1 MB at offset 1.
fn at_first_part() -> Cluster {
    let mut c = Cluster::without_third();
    c.produce(1, &one_record(1_000_000));
    c.catch_up(2, 1);
    c.nodes[&3].set_rates(c.now, Rates { moves: Some(32 << 20), ..Rates::default() });
    c.move_to(&[1, 2, 3]);
    c.reconfigure(3, |config| (config.log, config.clean) = (storage::LogConfig::default(), None));
    assert_eq!(next_part(&mut c), (0, PART));
    c
}

/// Where a response's records begin in their answer, and their bytes.
fn place(response: &FetchResponse) -> Option<(usize, usize)> {
    let data = response.responses.first()?.partitions.first()?;
    let len = records_of(data).filter(|records| !records.is_empty())?.len();
    Some((usize::try_from(data.current_leader.leader_id).unwrap_or(0), len))
}

/// Broker 3 fetches until it has got records. Time passes only while it waits.
fn next_part(c: &mut Cluster) -> (usize, usize) {
    let found = (0..100).find_map(|_| {
        c.disk(3);
        let leader = c.nodes[&3].leaders()[0].0;
        let Some(response) = c.ask(3, leader) else {
            c.tick(leader, 200);
            return None;
        };
        c.deliver(3, leader, &response);
        place(&response)
    });
    found.unwrap()
}

/// The first answer ends inside of the large batch. This goes on until the first part of the answer that has all of it.
fn at_second_answer() -> Cluster {
    let mut c = at_first_part();
    assert!((0..8).any(|_| next_part(&mut c).0 == 0));
    c
}

/// The rest of the batch, without its sync.
fn last_parts(c: &mut Cluster) {
    while c.at(3).ends().log_end < 2 {
        next_part(c);
    }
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
        assert_eq!(next_part(&mut c).0, 0);
        c.converges_at(2);
    }
}

#[test]
fn no_other_leader_is_asked_between_the_first_part_and_the_last() {
    let mut c = at_second_answer();
    let is_open = |c: &Cluster| c.nodes[&3].throttles.of(Lane::Moves).lock().room(c.now.mono_ms).is_ok();
    assert!(!is_open(&c));
    last_parts(&mut c);
    assert!(is_open(&c), "the throttle has saved up enough for this batch");
}

#[test]
fn a_large_batch_is_written_in_steps() {
    let writes = || -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("syscw: ")).unwrap().parse().unwrap()
    };
    let mut c = at_second_answer();
    last_parts(&mut c);
    let before = writes();
    c.disk(3);
    assert_eq!((writes() - before >= 8, c.at(3).ends().durable_end), (c.writes_directly(), 2));
}

#[test]
fn a_request_for_another_position_gets_no_part_of_the_last_answer() {
    let mut c = at_first_part();
    let position = FetchPartition {
        current_leader_epoch: c.image.partition(ID).unwrap().leader_epoch.0,
        fetch_offset: 1,
        last_fetched_epoch: 0,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let (now, connection) = (c.now, c.connection(3, 1));
    let Next::Send(mut request) = connection.fetcher.request(now) else { panic!("the next part is due") };
    request.topics =
        vec![FetchTopic { topic_id: ID.topic.0, partitions: vec![position], ..FetchTopic::default() }];
    connection.session.begin(now, &request).unwrap();
    let response = connection.session.poll(now).unwrap().inline();
    assert_eq!(place(&response), Some((0, one_record(1_000_000).len())));
}
