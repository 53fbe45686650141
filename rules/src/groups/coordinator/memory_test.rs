//! What groups hold in memory: all of it counts, it comes back, and one owner cannot take it all.

use super::*;
use bytes::Bytes;

const NOW: Now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
const FULL: ErrorCode = ErrorCode::INVALID_COMMIT_OFFSET_SIZE;

/// Stores what the request appends, and gives the last reply.
fn done(c: &mut Coordinator<u32>, owner: &str, request: Request) -> Reply {
    let (mut out, mut last) = (Vec::new(), None);
    c.request(NOW, request.by(owner.into()), 0, &mut out);
    while let Some(effect) = out.pop() {
        match effect {
            Effect::Append { number, .. } => {
                c.finish(NOW, number, Outcome::Stored { base_offset: 1 }, &mut out)
            }
            Effect::Reply(_, reply) => last = Some(reply),
        }
    }
    last.unwrap()
}

fn offsets(count: i32, metadata: usize) -> CommitRequest {
    let item = |partition| CommitItem {
        topic: "t".into(),
        partition,
        offset: 1,
        leader_epoch: 0,
        metadata: "m".repeat(metadata),
    };
    CommitRequest {
        generation: -1,
        retention_ms: -1,
        items: (0..count).map(item).collect(),
        ..CommitRequest::default()
    }
}

fn code_of(reply: Reply) -> ErrorCode {
    let Reply::Code(code) = reply else { panic!("{reply:?}") };
    code
}

fn commit(c: &mut Coordinator<u32>, owner: &str, group: &str, request: CommitRequest) -> ErrorCode {
    code_of(done(c, owner, Request::Commit { group: group.into(), request }))
}

#[test]
fn offsets_count_and_come_back() {
    let mut c = Coordinator::new(GroupConfig::default(), 3, 160_000);
    let taken =
        (0..100).take_while(|n| commit(&mut c, "a", &format!("g{n}"), offsets(2, 4_000)).is_ok()).count();
    assert_eq!(taken, 12, "three quarters");
    assert_eq!(c.group_count(), 12, "nothing is left of the group that was refused");
    assert_eq!(commit(&mut c, "a", "g0", offsets(2, 4_000)), ErrorCode::NONE);
    assert_eq!(commit(&mut c, "a", "g0", offsets(2, 8_000)), FULL);
    assert_eq!(commit(&mut c, "b", "other", offsets(2, 0)), ErrorCode::NONE);
    assert!(c.reply_bytes(&Request::Offsets { group: "g0".into(), member: None }) > 8_000);
    for group in (0..12).map(|n| format!("g{n}")).chain(["other".into()]) {
        assert_eq!(code_of(done(&mut c, "a", Request::Delete { group })), ErrorCode::NONE);
    }
    assert_eq!((c.bytes(), c.held.len()), (0, 0));
}

#[test]
fn the_offsets_of_one_group_fit_the_batch_that_deletes_them() {
    let (mut c, long) = (Coordinator::new(GroupConfig::default(), 3, 1 << 30), "g".repeat(4_096));
    assert_eq!(commit(&mut c, "a", &long, offsets(8_100, 0)), FULL);
    assert_eq!(commit(&mut c, "a", "g", offsets(8_100, 0)), ErrorCode::NONE);
}

#[test]
fn offsets_of_open_transactions_count() {
    let mut c = Coordinator::new(GroupConfig::default(), 3, 160_000);
    assert_eq!(commit(&mut c, "a", "g", offsets(2, 4_000)), ErrorCode::NONE);
    let open = |producer| Request::TxnCommit {
        group: "g".into(),
        request: offsets(2, 4_000),
        producer: (producer, 0),
    };
    let taken = (0..100).take_while(|producer| code_of(done(&mut c, "a", open(*producer))).is_ok()).count();
    assert!((10..15).contains(&taken), "{taken}");
    c.lose(partition_of("g", 3), &mut Vec::new());
    assert_eq!(c.bytes(), 0);
}

#[test]
fn assignments_count() {
    let mut c = Coordinator::new(GroupConfig::default(), 3, 160_000);
    let request = Box::new(JoinRequest {
        fresh_id: "m".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::new())],
        ..JoinRequest::default()
    });
    let Reply::Join(joined) = done(&mut c, "a", Request::Join { group: "g".into(), request }) else {
        panic!()
    };
    let mut sync = |bytes| {
        let assignments = vec![("m".to_string(), Bytes::from(vec![0; bytes]))];
        let request = SyncRequest {
            generation: joined.generation,
            member_id: "m".into(),
            assignments,
            ..SyncRequest::default()
        };
        done(&mut c, "a", Request::Sync { group: "g".into(), request }).is_full()
    };
    assert_eq!([sync(200_000), sync(100_000)], [true, false]);
}
