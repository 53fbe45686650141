//! Groups of each kind over long quiet times, with members and without: what stays, what goes, and when.

use super::*;
use crate::groups::consumer::HeartbeatRequest;
use bytes::Bytes;

const RETENTION_MS: i64 = 600_000;
const BEAT_MS: i64 = 4_999;

/// One group "g", whose appends are stored at once.
struct World {
    c: Coordinator<u32>,
    now: Now,
    /// Records that were appended so far.
    written: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Offsets that no member committed.
    Simple,
    Classic,
    Consumer,
}

impl World {
    fn new() -> World {
        let config = GroupConfig { offsets_retention_ms: RETENTION_MS, ..GroupConfig::default() };
        let now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
        World { c: Coordinator::new(config, 3, 1 << 20), now, written: 0 }
    }

    fn store(&mut self, effects: Vec<Effect<u32>>) -> Vec<Reply> {
        let (mut replies, mut left) = (Vec::new(), VecDeque::from(effects));
        while let Some(e) = left.pop_front() {
            match e {
                Effect::Reply(_, r) => replies.push(r),
                Effect::Append { number, entries, .. } => {
                    let stored = Outcome::Stored { base_offset: self.written as i64 };
                    self.written += entries.len();
                    let mut out = Vec::new();
                    self.c.finish(self.now, number, stored, &mut out);
                    left.extend(out);
                }
            }
        }
        replies
    }

    fn ask(&mut self, request: Request) -> Reply {
        let mut out = Vec::new();
        self.c.request(self.now, request, 0, &mut out);
        self.store(out).pop().expect("an answer")
    }

    fn pass(&mut self, ms: i64) {
        self.now = Now { mono_ms: self.now.mono_ms + ms, wall_ms: self.now.wall_ms + ms };
        let mut out = Vec::new();
        self.c.tick(self.now, &mut out);
        self.c.expire(self.now, &mut out);
        self.store(out);
    }

    /// The member "m" joins. Returns its generation or epoch.
    fn join(&mut self, kind: Kind) -> i32 {
        match kind {
            Kind::Simple => -1,
            Kind::Classic => {
                let request = JoinRequest {
                    session_timeout_ms: 10_000,
                    rebalance_timeout_ms: 10_000,
                    protocol_type: "consumer".into(),
                    protocols: vec![("range".into(), Bytes::from_static(READS_T))],
                    fresh_id: "m".into(),
                    ..JoinRequest::default()
                };
                let joined = self.ask(Request::Join { group: "g".into(), request: Box::new(request) });
                let Reply::Join(JoinAnswer { generation, .. }) = joined else { panic!("{joined:?}") };
                let assignments = vec![("m".to_string(), Bytes::from_static(b"all"))];
                let request =
                    SyncRequest { generation, member_id: "m".into(), assignments, ..SyncRequest::default() };
                let synced = self.ask(Request::Sync { group: "g".into(), request });
                assert!(matches!(synced, Reply::Sync(a) if a.error.is_ok()));
                generation
            }
            Kind::Consumer => self.consumer(0).expect("it is taken in"),
        }
    }

    fn consumer(&mut self, member_epoch: i32) -> Result<i32, ErrorCode> {
        let is_new = member_epoch == 0;
        let request = HeartbeatRequest {
            member_id: "m".into(),
            member_epoch,
            rebalance_timeout_ms: is_new.then_some(10_000),
            topics: is_new.then(|| vec!["t".into()]),
            owned: is_new.then(Default::default),
            ..HeartbeatRequest::default()
        };
        match self.ask(Request::Consumer { group: "g".into(), request: Box::new(request) }) {
            Reply::Heartbeat(a) => a.map(|a| a.member_epoch).map_err(|(code, _)| code),
            other => panic!("{other:?}"),
        }
    }

    fn beat(&mut self, kind: Kind, generation: i32) -> ErrorCode {
        let (group, member) = ("g".to_string(), "m".to_string());
        match kind {
            Kind::Simple => ErrorCode::NONE,
            Kind::Consumer => self.consumer(generation).err().unwrap_or_default(),
            Kind::Classic => {
                match self.ask(Request::Heartbeat { group, member, instance: None, generation }) {
                    Reply::Code(code) => code,
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    fn leave(&mut self, kind: Kind) {
        match kind {
            Kind::Simple => {}
            Kind::Consumer => drop(self.consumer(-1).expect("it may leave")),
            Kind::Classic => {
                let members = vec![("m".to_string(), None)];
                drop(self.ask(Request::Leave { group: "g".into(), members }));
            }
        }
    }

    fn commit(&mut self, kind: Kind, generation: i32, topic: &str) {
        let item = CommitItem {
            topic: topic.into(),
            partition: 3,
            offset: 7,
            leader_epoch: 0,
            metadata: String::new(),
        };
        let request = CommitRequest {
            generation,
            member_id: if kind == Kind::Simple { String::new() } else { "m".into() },
            retention_ms: -1,
            knows_epochs: true,
            items: vec![item],
            ..CommitRequest::default()
        };
        let done = self.ask(Request::Commit { group: "g".into(), request });
        assert!(matches!(done, Reply::Code(ErrorCode::NONE)), "{done:?}");
    }

    /// Topics that the group has offsets of.
    fn kept(&mut self) -> Vec<String> {
        match self.ask(Request::Offsets { group: "g".into(), member: None }) {
            Reply::Offsets(Ok((all, _))) => all.into_iter().map(|(t, _, _)| t).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn is_listed(&mut self) -> bool {
        matches!(self.ask(Request::List { after: None }), Reply::Listed(page) if !page.items.is_empty())
    }
}

/// The topic "t", as version 0 of the consumers' protocol says it.
const READS_T: &[u8] = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";

#[test]
fn members_that_are_only_there_keep_what_they_read_and_nothing_is_written() {
    for kind in [Kind::Classic, Kind::Consumer] {
        let mut w = World::new();
        let generation = w.join(kind);
        w.commit(kind, generation, "t");
        let written = w.written;
        for _ in 0..3 * RETENTION_MS / BEAT_MS {
            w.pass(BEAT_MS);
            assert_eq!(w.beat(kind, generation), ErrorCode::NONE, "{kind:?}");
        }
        assert_eq!((w.kept(), w.written), (vec!["t".to_string()], written), "{kind:?}");
    }
}

#[test]
fn offsets_of_topics_that_no_member_reads_go_when_they_are_old() {
    for kind in [Kind::Classic, Kind::Consumer] {
        let mut w = World::new();
        let generation = w.join(kind);
        w.commit(kind, generation, "t");
        w.commit(kind, generation, "u");
        let last = w.now.mono_ms;
        while w.now.mono_ms + BEAT_MS < last + RETENTION_MS {
            w.pass(BEAT_MS);
            w.beat(kind, generation);
        }
        w.pass(last + RETENTION_MS - 1 - w.now.mono_ms);
        assert_eq!(w.kept(), ["t", "u"], "{kind:?}");
        w.pass(1);
        assert_eq!(w.kept(), ["t"], "{kind:?}");
    }
}

/// From the last commit, or, of a classic group, from when it lost its last member.
#[test]
fn a_group_without_members_is_forgotten_when_its_time_is_over() {
    for (kind, counts_from_ms) in [(Kind::Simple, 0), (Kind::Consumer, 0), (Kind::Classic, 3 * BEAT_MS)] {
        let mut w = World::new();
        let generation = w.join(kind);
        w.commit(kind, generation, "t");
        for _ in 0..3 {
            w.pass(BEAT_MS);
            w.beat(kind, generation);
        }
        w.leave(kind);
        w.pass(RETENTION_MS - 3 * BEAT_MS + counts_from_ms - 1);
        assert_eq!((w.kept(), w.is_listed()), (vec!["t".to_string()], true), "{kind:?}");
        w.pass(1);
        assert!(w.kept().is_empty(), "{kind:?}");
        w.pass(1);
        assert!(!w.is_listed(), "{kind:?}");
    }
}

#[test]
fn a_silent_member_is_out_when_its_session_ends_and_the_offsets_stay() {
    for (kind, session_ms) in [(Kind::Classic, 10_000), (Kind::Consumer, 45_000)] {
        let mut w = World::new();
        let generation = w.join(kind);
        w.commit(kind, generation, "t");
        w.pass(session_ms - 1);
        assert_eq!(w.beat(kind, generation), ErrorCode::NONE, "{kind:?}");
        w.pass(session_ms);
        assert_eq!(w.beat(kind, generation), ErrorCode::UNKNOWN_MEMBER_ID, "{kind:?}");
        assert_eq!((w.kept(), w.c.next_deadline()), (vec!["t".to_string()], None), "{kind:?}");
    }
}

#[test]
fn no_question_about_a_group_shows_what_is_not_stored_yet() {
    let mut w = World::new();
    w.commit(Kind::Simple, -1, "t");
    let item =
        CommitItem { topic: "u".into(), partition: 0, offset: 8, leader_epoch: 0, metadata: String::new() };
    let request = CommitRequest { generation: -1, items: vec![item], ..CommitRequest::default() };
    let mut commit = Vec::new();
    w.c.request(w.now, Request::Commit { group: "g".into(), request }, 1, &mut commit);
    assert!(matches!(commit[..], [Effect::Append { .. }]), "{commit:?}");
    assert_eq!(w.kept(), ["t"]);
    assert!(matches!(w.ask(Request::AllOffsets), Reply::AllOffsets(all) if all[0].1.len() == 1));
    assert_eq!(w.c.topics().len(), 1);
    w.store(commit);
    assert_eq!(w.kept(), ["t", "u"]);
}
