//! Tests of fetch sessions.

use super::*;

impl Key for u32 {}

/// A key that stands for a name of so many bytes.
impl Key for u8 {
    fn heap_bytes(&self) -> usize {
        usize::from(*self)
    }
}

const W: Wanted = Wanted {
    fetch_offset: 0,
    max_bytes: 1,
    leader_epoch: -1,
    last_fetched_epoch: -1,
    log_start_offset: -1,
    told_high_watermark: -1,
    told_log_start: -1,
};

fn req(id: i32, epoch: i32, wanted: &[u8], forgotten: &[u8]) -> SessionRequest<'static, u8> {
    SessionRequest {
        principal: "User:a",
        id,
        epoch,
        uses_ids: true,
        wanted: wanted.iter().map(|k| (*k, W)).collect(),
        forgotten: forgotten.to_vec(),
        fresh_id: 77,
    }
}

fn keys(v: &[(u8, Wanted)]) -> Vec<u8> {
    v.iter().map(|(k, _)| *k).collect()
}

#[test]
fn a_session_remembers_adds_forgets_and_rotates() {
    let mut s = FetchSessions::new(10, 100, 1 << 30);
    let (mode, all) = s.begin(0, req(0, 0, &[1, 2, 3], &[])).unwrap();
    assert_eq!((mode, keys(&all)), (Mode::New(77), vec![1, 2, 3]));
    s.told(77, &1, 5, 0, true);
    let (mode, all) = s.begin(0, req(77, 1, &[4], &[2])).unwrap();
    assert_eq!((mode, keys(&all)), (Mode::Incremental(77), vec![3, 1, 4]));
    assert_eq!(all[1].1.told_high_watermark, 5);
    assert_eq!(s.begin(0, req(77, 1, &[], &[])).unwrap_err(), ErrorCode::INVALID_FETCH_SESSION_EPOCH);
    assert_eq!(s.begin(0, req(78, 1, &[], &[])).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    let named = SessionRequest { uses_ids: false, ..req(77, 2, &[], &[]) };
    assert_eq!(s.begin(0, named).unwrap_err(), ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
    assert_eq!(s.begin(0, req(77, -1, &[1], &[])).unwrap().0, Mode::Sessionless);
    assert!(s.is_empty());
}

#[test]
fn a_session_shrinks_while_there_is_data() {
    let mut s = FetchSessions::new(10, 5, 1 << 30);
    s.begin(0, req(0, 0, &[1, 2, 3, 4, 5], &[])).unwrap();
    (1..=5).for_each(|k| s.told(77, &k, 9, 4, k % 2 == 1));
    let (_, all) = s.begin(0, req(77, 1, &[], &[3, 2, 9])).unwrap();
    assert_eq!(keys(&all), [4, 1, 5]);
    // An answer that was under way may speak of one that was forgotten meanwhile.
    s.told(77, &2, 10, 4, true);
    let other = || SessionRequest { fresh_id: 78, ..req(0, 0, &[1, 2], &[]) };
    assert_eq!(s.begin(0, other()).unwrap().0, Mode::New(78), "its places are free");
    let third = SessionRequest { fresh_id: 79, ..req(0, 0, &[1], &[]) };
    assert_eq!(s.begin(0, third).unwrap().0, Mode::Sessionless, "and no more than these");
    s.begin(0, req(78, -1, &[], &[])).unwrap();
    let (_, all) = s.begin(0, req(77, 2, &[2], &[])).unwrap();
    let told = |(k, w): &(u8, Wanted)| (*k, w.told_high_watermark, w.told_log_start);
    assert_eq!(all.iter().map(told).collect::<Vec<_>>(), [(4, 9, 4), (1, 9, 4), (5, 9, 4), (2, -1, -1)]);
}

#[test]
fn what_is_wanted_changes_and_what_was_told_stays() {
    let mut s = FetchSessions::new(10, 100, 1 << 30);
    s.begin(0, req(0, 0, &[1, 2], &[])).unwrap();
    s.told(77, &1, 5, 3, false);
    let further = Wanted { fetch_offset: 4, max_bytes: 8, ..W };
    let wanted = [(1, further)].into_iter().collect();
    let (_, all) = s.begin(0, SessionRequest { wanted, ..req(77, 1, &[], &[]) }).unwrap();
    assert_eq!(all[0], (1, Wanted { told_high_watermark: 5, told_log_start: 3, ..further }));
    assert_eq!(all[1], (2, W), "the other is as it was");
    assert_eq!(s.begin(0, req(77, 2, &[], &[])).unwrap().1, all, "and all is remembered");
}

#[test]
fn who_was_idle_for_longest_makes_room_and_nobody_before_his_time() {
    let mut s = FetchSessions::new(2, 100, 1 << 30);
    let new = |fresh_id| SessionRequest { fresh_id, ..req(0, 0, &[1], &[]) };
    s.begin(0, new(1)).unwrap();
    s.begin(10, new(2)).unwrap();
    s.begin(20, req(1, 1, &[], &[])).unwrap();
    assert_eq!(s.begin(10 + EVICT_IDLE_MS, new(3)).unwrap().0, Mode::Sessionless);
    assert_eq!(s.begin(11 + EVICT_IDLE_MS, new(3)).unwrap().0, Mode::New(3));
    assert_eq!(s.begin(0, req(2, 1, &[], &[])).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert!(s.begin(0, req(1, 2, &[], &[])).is_ok());
}

#[test]
fn nobody_uses_or_ends_the_session_of_another_principal() {
    let mut s = FetchSessions::new(10, 100, 1 << 30);
    s.begin(0, req(0, 0, &[1], &[])).unwrap();
    let other = |epoch| SessionRequest { principal: "User:b", ..req(77, epoch, &[], &[]) };
    assert_eq!(s.begin(0, other(1)).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    s.begin(0, other(-1)).unwrap();
    assert_eq!(s.begin(0, req(77, 1, &[], &[])).unwrap().0, Mode::Incremental(77));
}

#[test]
fn slots_are_bounded() {
    let mut s = FetchSessions::new(1, 100, 1 << 30);
    s.begin(0, req(0, 0, &[1], &[])).unwrap();
    let other = SessionRequest { fresh_id: 78, ..req(0, 0, &[1], &[]) };
    assert_eq!(s.begin(1000, other).unwrap().0, Mode::Sessionless);
    let other = SessionRequest { fresh_id: 78, ..req(0, 0, &[1], &[]) };
    assert_eq!(s.begin(EVICT_IDLE_MS + 1, other).unwrap().0, Mode::New(78));
    assert_eq!((after(i32::MAX), after(1)), (1, 2));
}

#[test]
fn partitions_are_bounded_over_all_sessions() {
    let mut s = FetchSessions::new(10, 4, 1 << 30);
    s.begin(0, req(0, 0, &[1, 2], &[])).unwrap();
    let other = |wanted: &[u8]| SessionRequest { fresh_id: 78, ..req(0, 0, wanted, &[]) };
    assert_eq!(s.begin(0, other(&[1, 2, 3])).unwrap().0, Mode::Sessionless);
    assert_eq!(s.begin(0, other(&[1, 2])).unwrap().0, Mode::New(78));
    assert_eq!(s.begin(0, req(78, 1, &[1], &[2])).unwrap().0, Mode::Incremental(78));
    assert_eq!(s.begin(0, req(77, 1, &[3], &[])).unwrap().0, Mode::Incremental(77));
    assert_eq!(s.begin(0, req(77, 2, &[4], &[])).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert_eq!((s.len(), s.partitions), (1, 1), "the greedy one is gone");
}

#[test]
fn an_id_that_is_taken_is_not_given_again() {
    let mut s = FetchSessions::new(10, 100, 1 << 30);
    s.begin(0, req(0, 0, &[1], &[])).unwrap();
    assert_eq!(s.begin(0, req(0, 0, &[2], &[])).unwrap().0, Mode::Sessionless);
    assert_eq!(keys(&s.begin(0, req(77, 1, &[], &[])).unwrap().1), [1], "the first one's session is whole");
}

#[test]
fn large_sessions_take_no_time() {
    // Each of the steps walked over all partitions would be 10^10 comparisons.
    let n = 100_000u32;
    let wanted: Vec<(u32, Wanted)> = (0..n).map(|k| (k, W)).collect();
    let request = |id, epoch, forgotten| SessionRequest {
        principal: "User:a",
        id,
        epoch,
        uses_ids: true,
        wanted: wanted.clone().into(),
        forgotten,
        fresh_id: 77,
    };
    let mut s = FetchSessions::new(1, 200_000, 1 << 30);
    s.begin(0, request(0, 0, Vec::new())).unwrap();
    (0..n).for_each(|k| s.told(77, &k, 1, 0, true));
    let (_, all) = s.begin(0, request(77, 1, (1..n).collect())).unwrap();
    assert_eq!(all.len(), 1);
}

#[test]
fn names_count_and_one_principal_leaves_room_for_others() {
    // Three quarters are nine partitions with names of 80 bytes, and a sixteenth is less than one.
    let mut s = FetchSessions::new(100, 100, 12 * (PARTITION_BYTES + 80));
    let new = |fresh_id, wanted: &[u8]| SessionRequest { fresh_id, ..req(0, 0, wanted, &[]) };
    assert_eq!(s.begin(0, new(1, &[81, 82, 83, 84, 85, 86, 87, 88, 89])).unwrap().0, Mode::Sessionless);
    assert_eq!(s.begin(0, new(1, &[71, 72, 73, 74, 75, 76, 77, 78, 79])).unwrap().0, Mode::New(1));
    assert_eq!((s.partitions_of(1, "User:a"), s.partitions_of(1, "User:b")), (9, 0));
    assert_eq!(s.begin(0, req(1, 1, &[70], &[71])).unwrap().0, Mode::Incremental(1));
    assert_eq!(s.begin(0, req(1, 2, &[71], &[])).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert_eq!(s.shares.bytes(), 0);

    let mut s = FetchSessions::new(100, 100, 32 * PARTITION_BYTES);
    let made = (1..=32).filter(|id| s.begin(0, new(*id, &[0])).unwrap().0 != Mode::Sessionless).count();
    let other = SessionRequest { principal: "User:b", ..new(40, &[0]) };
    assert_eq!((made, s.begin(0, other).unwrap().0), (24, Mode::New(40)));
    assert_eq!(s.begin(EVICT_IDLE_MS + 1, new(41, &[0])).unwrap().0, Mode::New(41), "idle ones make room");
}
