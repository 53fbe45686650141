//! The bounds on connections, times and memory: each with a value small enough to be reached in a test.

use crate::memory;
use crate::requests;
use crate::server::{Case, Server, alone, assert_no_panics};
use lipno_tests::client::{Client, encode, framed};
use lipno_tests::wait::until;
use protocol::message::k00_produce::ProduceResponse;
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k18_api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use std::io::Write;

fn hello(c: &mut Client) -> Option<ApiVersionsResponse> {
    c.try_call(18, 0, &ApiVersionsRequest::default())
}

#[test]
fn a_slow_sender_is_cut_off() {
    let case = Case::new(&[("socket.request.timeout.ms", "300")]);
    // One byte now and then, for as long as the broker takes it.
    let mut c = Client::connect(case.address());
    let request = framed(&requests::all().pop().unwrap().2);
    let mut sent = 0;
    until("the slow one is closed", || {
        std::thread::sleep(std::time::Duration::from_millis(20));
        let at = sent % (request.len() - 1);
        sent += 1;
        // The last byte never comes.
        c.stream.write_all(&request[at..at + 1]).is_err()
    });
    assert!(c.drain().is_empty());
    // A frame that stops in the middle.
    let mut c = Client::connect(case.address());
    c.send(&request[..request.len() - 1]);
    c.assert_closed("a frame that does not get further");
    case.finish();
}

#[test]
fn a_large_frame_may_take_long_if_it_keeps_coming() {
    // 10,000 bytes a second in windows of 200 ms.
    let case =
        Case::new(&[("socket.request.timeout.ms", "200"), ("socket.request.min.bytes.per.second", "10000")]);
    let mut c = Client::connect(case.address());
    requests::make_topic(&mut c, "t", 1);
    let value = vec![7u8; 500_000];
    let q = requests::produce("t", 0, requests::batch(&[&value]), -1);
    let frame = framed(&encode(0, 9, 7, None, &q));
    for part in frame.chunks(frame.len() / 20) {
        c.send(part);
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let a: ProduceResponse = c.read_answer(0, 9).expect("a frame that keeps coming is read to its end");
    assert_eq!(a.responses[0].partition_responses[0].error_code, 0);
    // Too slow: 100 bytes in each window.
    let mut slow = Client::connect(case.address());
    let mut at = 0;
    until("the slow one is closed", || {
        std::thread::sleep(std::time::Duration::from_millis(50));
        at += 25;
        slow.stream.write_all(&frame[at - 25..at]).is_err()
    });
    drop((c, slow));
    case.finish();
}

#[test]
fn idle_connections_end_and_busy_ones_do_not() {
    let case = Case::new(&[("connections.max.idle.ms", "300")]);
    let mut idle = Client::connect(case.address());
    assert!(hello(&mut idle).is_some());
    let mut mute = Client::connect(case.address());
    let mut waiting = Client::connect(case.address());
    requests::make_topic(&mut waiting, "t", 1);
    // It waits for us far beyond the idle time.
    let q = FetchRequest { max_wait_ms: 2000, ..requests::fetch("t", 0) };
    waiting.send_request(1, 12, &q);
    idle.assert_closed("a client that has nothing to say");
    mute.assert_closed("a client that never said anything");
    let f: FetchResponse = waiting.read_answer(1, 12).expect("who waits for an answer is not idle");
    assert_eq!(f.error_code, 0);
    drop(waiting);
    case.finish();
}

#[test]
fn connections_are_bounded_in_all_and_by_address() {
    let case = Case::new(&[("max.connections", "12"), ("max.connections.per.ip", "8")]);
    // Two are the bystanders'.
    let mut all: Vec<Client> = (0..6).map(|_| Client::connect(case.address())).collect();
    all.iter_mut().for_each(|c| assert!(hello(c).is_some()));
    let mut one_more = Client::connect(case.address());
    one_more.assert_closed("the ninth from one address");
    all.pop();
    until("the place is free", || hello(&mut Client::connect(case.address())).is_some());
    drop((all, one_more));
    case.finish();

    let case = Case::new(&[("max.connections", "4")]);
    let mut all: Vec<Client> = (0..2).map(|_| Client::connect(case.address())).collect();
    all.iter_mut().for_each(|c| assert!(hello(c).is_some()));
    Client::connect(case.address()).assert_closed("the fifth of four");
    drop(all);
    case.finish();
}

#[test]
fn new_connections_are_throttled_and_none_is_refused() {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), &[("max.connection.creation.rate", "40")]).unwrap();
    // 40 at once, the others one by one: more than a second's worth.
    let mut all: Vec<Client> = (0..100).map(|_| Client::connect(server.address)).collect();
    assert!(server.net.connections() < 100, "the broker does not take them all at once");
    all.iter_mut().for_each(|c| assert!(hello(c).is_some()));
    drop(all);
    server.stop();
    assert_no_panics();
}

/// Produce requests of which all but the last byte is sent.
fn unfinished(case: &Case, n: usize, bytes: usize) -> Vec<(Client, u8)> {
    (0..n)
        .map(|_| {
            let mut c = Client::connect(case.address());
            let value = vec![7u8; bytes];
            let q = requests::produce("t", 0, requests::batch(&[&value]), -1);
            let frame = framed(&encode(0, 9, 7, None, &q));
            let (last, rest) = frame.split_last().unwrap();
            c.stream.set_nonblocking(true).unwrap();
            // What the broker does not read stays in the sockets' buffers, which are larger than this.
            assert_eq!(c.stream.write(rest).unwrap(), rest.len());
            c.stream.set_nonblocking(false).unwrap();
            (c, *last)
        })
        .collect()
}

#[test]
fn above_its_memory_the_broker_reads_one_request_at_a_time() {
    let case = Case::new(&[("queued.max.request.bytes", "1000000")]);
    let mut c = Client::connect(case.address());
    requests::make_topic(&mut c, "t", 1);
    drop(c);
    // 6 MB in all. The client's share is less than one frame, and of the others only the first bytes are read.
    let mut all = unfinished(&case, 20, 300_000);
    until("the bound is reached", || case.server.net.memory.has_waiting());
    std::thread::sleep(std::time::Duration::from_millis(100));
    let used = case.server.net.memory.used();
    assert!(used < 3_000_000, "{used} bytes are held above a bound of 1,000,000");
    // Those that wait are read in turn once the others are complete.
    all.iter_mut().for_each(|(c, last)| c.send(&[*last]));
    for (c, _) in &mut all {
        let a: ProduceResponse = c.read_answer(0, 9).unwrap();
        assert_eq!(a.responses[0].partition_responses[0].error_code, 0);
    }
    drop(all);
    case.finish();
}

#[test]
fn who_holds_memory_and_does_not_go_on_is_cut_off() {
    let case = Case::new(&[("queued.max.request.bytes", "1000000"), ("socket.request.timeout.ms", "300")]);
    let mut c = Client::connect(case.address());
    requests::make_topic(&mut c, "t", 1);
    drop(c);
    // All begun, none completed: without the time bound nobody could ever read again.
    let all = unfinished(&case, 20, 300_000);
    until("the bound is reached", || case.server.net.memory.has_waiting());
    until("all had their turn", || !case.server.net.memory.has_waiting());
    drop(all);
    until("nobody holds any", || case.server.net.memory.used() == 0);
    let mut c = Client::connect(case.address());
    let p: ProduceResponse = c.call(0, 9, &requests::produce("t", 0, requests::batch(&[&[7; 300_000]]), -1));
    assert_eq!(p.responses[0].partition_responses[0].error_code, 0);
    drop(c);
    case.finish();
}

/// A broker without bystanders, which one waiting request takes above its memory bound; it has the topic "t".
fn with_little_memory(set: &[(&str, &str)], case: impl FnOnce(&Server)) {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let mut set = set.to_vec();
    set.push(("queued.max.request.bytes", "1024"));
    let server = Server::start(dir.path(), &set).unwrap();
    requests::make_topic(&mut Client::connect(server.address), "t", 1);
    until("nobody is connected", || server.net.connections() == 0);
    case(&server);
    until("all connections are closed", || server.net.connections() == 0);
    assert_eq!(server.net.memory.used(), 0);
    server.stop();
    assert_no_panics();
}

/// A consumer whose fetch holds memory until a record comes; `behind` is sent with it.
fn parked_above_the_bound(server: &Server, behind: &[u8]) -> Client {
    let mut c = Client::connect(server.address);
    let q = FetchRequest { max_wait_ms: 600_000, ..requests::fetch("t", 0) };
    let mut bytes = framed(&encode(1, 12, 7, Some("c".repeat(500).as_str()), &q));
    bytes.extend_from_slice(behind);
    c.send(&bytes);
    until("it is parked", || server.net.memory.used() > 0);
    c
}

fn large_produce() -> Vec<u8> {
    framed(&encode(0, 9, 7, None, &requests::produce("t", 0, requests::batch(&[&[7; 100_000]]), -1)))
}

fn assert_stored(c: &mut Client) {
    let a: ProduceResponse = c.read_answer(0, 9).expect("the producer is not cut off");
    assert_eq!(a.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn above_the_bound_the_request_that_others_wait_for_is_read() {
    with_little_memory(&[], |server| {
        // What is begun behind a parked request must not take the turn.
        let mut consumer = parked_above_the_bound(server, &large_produce()[..10]);
        consumer.send(&large_produce()[10..20]);
        let mut c = Client::connect(server.address);
        assert!(hello(&mut c).is_some());
        c.send(&large_produce());
        assert_stored(&mut c);
        assert!(consumer.read_answer::<FetchResponse>(1, 12).is_some());
    });
}

#[test]
fn a_large_fetch_that_waits_is_answered_when_others_need_its_memory() {
    with_little_memory(&[], |server| {
        let mut consumer = Client::connect(server.address);
        requests::make_topic(&mut consumer, "wide", 2_000);
        let from = vec![("wide".to_string(), (0..2_000).map(|p| (p, 0)).collect())];
        consumer.send_request(1, 12, &lipno_tests::client::fetch_request(600_000, 1 << 20, from));
        let parked = lipno_broker::limits::SMALL_BYTES_MAX..rules::request_memory::ORDINARY_BYTES_MAX;
        until("it is parked", || parked.contains(&server.net.memory.used()));
        let mut c = Client::connect(server.address);
        c.send(&large_produce());
        assert_stored(&mut c);
        let answer: FetchResponse = consumer.read_answer(1, 12).expect("the consumer is not cut off");
        assert_eq!(answer.responses[0].partitions.len(), 2_000);
    });
}

#[test]
fn above_the_bound_a_client_that_leaves_frees_its_memory() {
    with_little_memory(&[], |server| {
        assert!(parked_above_the_bound(server, &[]).drain_after_end().is_empty());
    });
}

#[test]
fn above_the_bound_only_the_silent_are_cut_off() {
    with_little_memory(&[("socket.request.timeout.ms", "1000")], |server| {
        // As if another client took long over its frame.
        let turn = server.net.memory.account("127.0.0.1".into()).ask(100_000, &Default::default());
        assert!(turn.is_granted());
        let frame = large_produce();
        let mut waiting = Client::connect(server.address);
        waiting.send(&frame[..10]);
        until("the bound is reached", || server.net.memory.has_waiting());
        waiting.send(&frame[10..]);
        assert!(hello(&mut Client::connect(server.address)).is_some(), "a small request needs no turn");
        let mut silent = Client::connect(server.address);
        silent.send(&frame[..4]);
        silent.assert_closed("a frame that does not get further");
        drop(turn);
        assert_stored(&mut waiting);
    });
}

#[test]
fn answers_that_nobody_reads_do_not_stay() {
    let case = Case::new(&[("socket.request.timeout.ms", "300")]);
    let c = Client::connect(case.address());
    let mut sender = c.stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || {
        let q = encode(18, 0, 7, None, &ApiVersionsRequest::default());
        let chunk = framed(&q).repeat(1000);
        // Until the broker closes.
        while sender.write_all(&chunk).is_ok() {}
    });
    sending.join().unwrap();
    drop(c);
    case.finish();
}

#[test]
fn an_idle_connection_is_small() {
    const CONNECTIONS: usize = 500;
    let case = Case::new(&[]);
    let mut first = Client::connect(case.address());
    requests::make_topic(&mut first, "t", 1);
    let ready = |_| {
        let mut c = Client::connect(case.address());
        assert!(hello(&mut c).is_some());
        let p: ProduceResponse = c.call(0, 9, &requests::produce("t", 0, requests::batch(&[b"x"]), -1));
        assert_eq!(p.responses[0].partition_responses[0].error_code, 0);
        let f: FetchResponse = c.call(1, 12, &requests::fetch("t", 0));
        assert_eq!(f.responses[0].partitions[0].error_code, 0);
        c
    };
    // Whatever is made once is made.
    let warm: Vec<Client> = (0..10).map(ready).collect();
    let before = memory::live();
    let all: Vec<Client> = (0..CONNECTIONS).map(ready).collect();
    let each = memory::live().saturating_sub(before) / CONNECTIONS;
    println!("an idle connection that was used holds {each} bytes");
    assert!(each <= 5 * 1024, "{each} bytes");
    drop((first, warm, all));
    case.finish();
}

#[test]
fn a_parked_fetch_holds_no_buffer() {
    const CONNECTIONS: usize = 300;
    let case = Case::new(&[]);
    let mut first = Client::connect(case.address());
    requests::make_topic(&mut first, "t", 1);
    let park = |_| {
        let mut c = Client::connect(case.address());
        // Names and client ids are slices of what was read: none of them may keep the buffer.
        c.send_request(1, 11, &requests::fetch("t", 0));
        c
    };
    let warm: Vec<Client> = (0..10).map(park).collect();
    until("they are parked", || case.server.net.memory.used() > 0);
    let before = memory::live();
    let all: Vec<Client> = (0..CONNECTIONS).map(park).collect();
    until("all are there", || case.server.net.connections() >= CONNECTIONS);
    // An answer to all of them proves that all were parked.
    let each = memory::live().saturating_sub(before) / CONNECTIONS;
    let mut other = Client::connect(case.address());
    let p: ProduceResponse = other.call(0, 9, &requests::produce("t", 0, requests::batch(&[b"x"]), -1));
    assert_eq!(p.responses[0].partition_responses[0].error_code, 0);
    for mut c in warm.into_iter().chain(all) {
        let f: FetchResponse = c.read_answer(1, 11).unwrap();
        assert_eq!(f.responses[0].partitions[0].high_watermark, 1);
    }
    println!("a parked fetch holds {each} bytes");
    assert!(each <= 6 * 1024, "{each} bytes");
    drop((first, other));
    case.finish();
}
