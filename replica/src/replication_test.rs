//! Replication from the image to the files: each test is one way in which replicated logs are known to lose records.

use crate::fetcher::Next;
use crate::partition::Produced;
use crate::rig_test::{Answer, Cluster, ID, batch};
use metadata::{Command, LakeTable};
use protocol::ids::BrokerId;
use protocol::message::k01_fetch::FetchRequest;
use protocol::records::{BatchBuilder, BatchHeader, Codec, Marker};
use rules::partition::producer::{MarkerOf, Origin, SequenceError};
use rules::partition::verification::Verify;
use rules::partition::{Ack, Refuse};
use std::sync::Arc;
use std::sync::atomic::Ordering;

fn heard(answer: &Answer) -> Option<Ack> {
    *answer.lock()
}

fn stored(base_offset: i64) -> Option<Ack> {
    Some(Ack::Stored { base_offset })
}

fn numbered(sequence: i32) -> bytes::Bytes {
    batch(BatchBuilder::new(Codec::None).producer(9, 0, sequence), "n")
}

/// The first batch of a transaction, which the coordinator has allowed on this broker.
fn allowed(c: &Cluster, n: i32) -> bytes::Bytes {
    let b = batch(BatchBuilder::new(Codec::None).producer(5, 0, 0).transactional(), "t");
    let asked = c.at(n).verify(c.now, &BatchHeader::read(&b).unwrap(), Origin::CLIENT, &Arc::default());
    let Verify::Ask(number) = asked else { panic!("{asked:?}") };
    c.at(n).verified(c.now, 5, number, Ok(()));
    b
}

fn abort(c: &Cluster, n: i32) -> Answer {
    let marker = Marker { is_commit: false, coordinator_epoch: 0 };
    let answer = Answer::default();
    let m = MarkerOf { producer_id: 5, producer_epoch: 0, marker, moves_epoch: false, sent: None };
    c.at(n).end_transaction(c.now, &m, || answer.clone()).unwrap();
    answer
}

/// Broker 3 is fenced and lacks what comes: a batch for each word.
fn without_third(words: &str) -> Cluster {
    let mut c = Cluster::new();
    c.fence(3);
    for keys in words.split(' ') {
        c.put(1, keys);
    }
    c.settle();
    c
}

/// The next live member leads, and broker `n` follows it.
fn depose(c: &mut Cluster, n: i32) {
    c.fence(n);
    c.unfence(n);
}

fn elect(c: &mut Cluster, unclean: bool) {
    let partitions = vec![(ID, c.image.partition(ID).unwrap().leader_epoch)];
    c.apply(Command::ElectLeaders { unclean, partitions });
}

fn elect_third_uncleanly(c: &mut Cluster) {
    c.fence(2);
    c.fence(1);
    c.unfence(3);
    elect(c, true);
    c.unfence(1);
    c.unfence(2);
}

fn set_lake(c: &mut Cluster, offset: i64) {
    c.image
        .lake
        .insert(ID.topic, Arc::new(LakeTable { offsets: [(0, offset)].into(), ..LakeTable::default() }));
}

/// Fills a segment with six records, and compacts the log of broker `n`.
fn compact(c: &mut Cluster, leader: i32, n: i32) {
    for _ in 0..6 {
        c.put(leader, "x");
    }
    c.settle();
    assert!(c.at(n).clean(c.now.wall_ms, i64::MAX, 1 << 20, &|| true).unwrap().is_some());
}

#[test]
fn an_answer_waits_for_the_sync_of_every_member() {
    for last in 1..=3 {
        let mut c = Cluster::new();
        let answer = c.put(1, "b");
        let round = |c: &mut Cluster| {
            c.tick(1, 600);
            [2, 3, 2, 3].into_iter().for_each(|n| c.fetch(n, 1));
        };
        round(&mut c);
        (1..=3).filter(|n| *n != last).for_each(|n| c.disk(n));
        round(&mut c);
        assert_eq!((heard(&answer), c.at(last).ends().log_end), (None, 2));
        c.disk(last);
        round(&mut c);
        assert_eq!(heard(&answer), stored(1));
        c.converges_at(2);
    }
}

#[test]
fn an_idle_session_names_nothing_and_an_append_wakes_it() {
    let mut c = Cluster::new();
    c.tick(1, 500);
    let response = c.ask(2, 1).unwrap();
    c.deliver(2, 1, &response);
    let (now, connection) = (c.now, c.connection(2, 1));
    let Next::Send(request) = connection.fetcher.request(now) else { panic!("no request") };
    assert!(response.responses.is_empty() && request.topics.is_empty());
    assert!(connection.session.begin(now, &FetchRequest::default()).is_err(), "not in this follower's name");
    connection.session.begin(now, &request).unwrap();
    assert!(connection.session.begin(now, &request).is_err() && connection.session.poll(now).is_none());
    connection.session_woken.store(false, Ordering::Relaxed);
    c.put(1, "b");
    assert!(c.connection(2, 1).session_woken.load(Ordering::Relaxed));
    assert_eq!(c.ask(2, 1).unwrap().responses.len(), 1);
}

/// No broker looks at the partition any more, and a minute has passed.
fn at_rest() -> Cluster {
    let mut c = Cluster::new();
    for n in [1, 2, 3, 1, 2, 3] {
        assert_eq!(c.tick(n, 10_000), []);
    }
    assert!(c.nodes.values().all(|replicas| replicas.is_at_rest()));
    c
}

#[test]
fn a_rest_does_not_count_as_lag_but_what_follows_an_append_does() {
    let mut c = at_rest();
    let answer = c.put(1, "b");
    assert_eq!((c.tick(1, 200), c.tick(1, 9_000), heard(&answer)), (vec![], vec![], None));
    c.catch_up(2, 1);
    c.tick(1, 2_000).into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr(), heard(&answer)), (vec![1, 2], stored(1)));
}

#[test]
fn a_closed_session_a_failed_log_and_a_silent_controller_each_end_a_rest() {
    let mut c = at_rest();
    c.kill(3);
    assert_eq!((c.tick(1, 200).len(), c.tick(1, 10_001).len()), (0, 1));

    let mut c = at_rest();
    c.at(2).set_offline("a test");
    assert!(matches!(c.tick(2, 200)[..], [Command::LoseReplicas { .. }]));

    let mut c = at_rest();
    c.nodes[&1].tick(c.now, None);
    assert_eq!(heard(&c.put(1, "b")), Some(Ack::Refused(Refuse::NotLeader)));
    c.tick(1, 200);
    assert_eq!(heard(&c.put(1, "b")), None);
}

#[test]
fn a_fetch_waits_least_just_after_roles_changed() {
    let mut c = at_rest();
    c.fence(1);
    c.unfence(1);
    c.catch_up(3, 2);
    let wait_ms = |c: &mut Cluster| c.connection(3, 2).session.deadline_ms().unwrap() - c.now.mono_ms;
    let waits = [0, 10, 100, 1_000].map(|ms| {
        c.tick(2, ms);
        c.catch_up(3, 2);
        wait_ms(&mut c)
    });
    assert_eq!(waits, [2, 5, 20, 500]);
}

/// KIP-101 and KIP-207.
#[test]
fn what_was_acknowledged_survives_although_no_follower_knew_that() {
    let mut c = Cluster::new();
    let answer = c.put(1, "b");
    c.catch_up(2, 1);
    c.catch_up(3, 1);
    assert_eq!((heard(&answer), c.at(3).ends().high_watermark), (stored(1), 1));
    c.fence(1);
    assert!(!c.at(2).is_latest_known() && c.at(3).confirmed_epoch().is_none());
    c.catch_up(3, 2);
    assert!(c.at(2).is_latest_known() && c.at(3).confirmed_epoch().is_some());
    assert_eq!(c.at(3).reader().generation(), 0, "nothing was cut");
    c.unfence(1);
    c.converges_at(2);
}

/// KAFKA-13141.
#[test]
fn a_diverging_fetch_moves_no_high_watermark() {
    let mut c = Cluster::new();
    let lost = c.put(1, "b");
    c.catch_up(3, 1);
    depose(&mut c, 1);
    let kept = c.put(2, "c");
    c.disk(2);
    c.fetch(3, 2);
    assert_eq!((heard(&lost), heard(&kept)), (Some(Ack::Moved), None));
    c.catch_up(3, 2);
    c.fetch(1, 2);
    assert_eq!((heard(&kept), c.at(1).ends().high_watermark), (stored(1), 1));
    c.converges_at(2);
}

/// KIP-279: each has epochs that the other never saw.
#[test]
fn fast_elections_are_undone_epoch_by_epoch() {
    let mut c = without_third("b");
    for (leader, keys) in [(1, "cc"), (2, "d"), (1, "e"), (2, "ffff")] {
        assert_eq!(heard(&c.put(leader, keys)), None);
        depose(&mut c, leader);
    }
    c.unfence(3);
    c.converges_at(5);
}

/// KAFKA-7164, and a leader that loses what a follower has synced.
#[test]
fn the_same_leader_in_a_new_epoch_is_compared_again() {
    let mut c = without_third("b");
    let file = c.folder(1).join("00000000000000000000-0.log");
    let synced = std::fs::read(&file).unwrap();
    c.put(1, "c");
    c.fetch(2, 1);
    c.fence(2);
    c.kill(1);
    std::fs::write(&file, synced).unwrap();
    c.start(1);
    assert_eq!(c.tick(1, 10_001), [], "it stops waiting for the other member");
    c.unfence(2);
    c.unfence(3);
    c.catch_up(3, 1);
    c.tick(1, 0).into_iter().for_each(|command| c.apply(command));
    assert_eq!((heard(&c.put(1, "d")), c.at(2).ends().log_end), (None, 3));
    c.converges_at(3);
}

/// KAFKA-18991.
#[test]
fn an_answer_or_a_cut_of_an_earlier_epoch_is_dropped() {
    for is_late in [true, false] {
        let mut c = without_third("b");
        c.put(1, "c");
        c.disk(1);
        depose(&mut c, 1);
        let diverging = c.ask(1, 2).unwrap();
        if !is_late {
            c.deliver(1, 2, &diverging);
            assert!(c.ask(1, 2).is_none(), "the cut waits for the dir's thread");
        }
        elect(&mut c, false);
        c.unfence(3);
        c.converges_at(3);
        depose(&mut c, 1);
        if is_late {
            c.deliver(1, 2, &diverging);
        }
        c.converges_at(3);
        assert_eq!(c.at(1).reader().generation(), 0);
    }
}

#[test]
fn a_proposed_member_holds_the_high_watermark_until_the_image_answers() {
    let mut c = without_third("b");
    c.unfence(3);
    c.catch_up(3, 1);
    let proposed = c.tick(1, 0);
    assert_eq!((proposed.len(), c.tick(1, 200).len()), (1, 0));
    let answer = c.put(1, "c");
    c.catch_up(2, 1);
    assert_eq!((c.tick(1, 60_000), heard(&answer)), (proposed.clone(), None));
    // KAFKA-14617: it starts again before the proposal is applied.
    c.start(3);
    proposed.into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr(), heard(&answer), c.tick(1, 0)), (vec![1, 2], stored(2), vec![]));
    c.converges_at(3);
}

#[test]
fn nobody_joins_before_the_start_of_the_epoch_or_while_fenced() {
    let mut c = without_third("b");
    c.start(2);
    c.fence(1);
    c.unfence(3);
    c.fetch(3, 2);
    assert_eq!((c.at(2).ends().high_watermark, c.tick(2, 0)), (0, vec![]));
    c.disk(3);
    let (now, connection) = (c.now, c.connection(3, 2));
    let Next::Send(request) = connection.fetcher.request(now) else { panic!("no request") };
    c.fence(3);
    c.connection(3, 2).session.begin(now, &request).unwrap();
    assert_eq!(c.tick(2, 0), []);
    c.unfence(3);
    c.tick(2, 0).into_iter().for_each(|command| c.apply(command));
    assert_eq!(
        (c.isr(), c.at(2).ends().high_watermark),
        (vec![2, 3], 2),
        "it takes the place of the dead one"
    );
}

#[test]
fn the_isr_shrinks_to_min_isr_and_no_further() {
    let mut c = Cluster::new();
    assert_eq!(c.tick(1, 60_000), [], "nobody lags behind an idle leader");
    let answer = c.put(1, "b");
    c.disk(1);
    assert_eq!(c.tick(1, 200), [], "the lag counts from here");
    c.tick(1, 10_001).into_iter().for_each(|command| c.apply(command));
    assert_eq!((c.isr().len(), c.tick(1, 10_001), heard(&answer)), (2, vec![], None));
    assert_eq!(heard(&c.produce(1, &numbered(0))), Some(Ack::Refused(Refuse::NotEnoughReplicas)));
    c.converges_at(2);
    assert_eq!(heard(&c.produce(1, &numbered(1))), Some(Ack::Refused(Refuse::BehindRefused)));
}

/// KAFKA-15583.
#[test]
fn below_min_isr_nothing_is_committed_and_a_lost_log_is_copied_anew() {
    let mut c = without_third("b");
    let answer = c.put(1, "c");
    c.disk(1);
    c.kill(2);
    std::fs::remove_dir_all(c.folder(2)).unwrap();
    c.start(2);
    assert_eq!((c.isr(), heard(&answer), c.at(2).why_offline().is_some()), (vec![1], None, true));
    // The leader allows it to empty its log.
    c.fetch(2, 1);
    c.ask(2, 1);
    c.disk(2);
    c.start(2);
    assert_eq!((c.at(2).why_offline(), c.at(2).ends().log_end), (None, 0), "the journal is of a former life");
    c.unfence(3);
    c.converges_at(3);
}

#[test]
fn a_leader_that_hears_nobody_refuses_writes_and_old_requests_prove_nothing() {
    let mut c = Cluster::new();
    c.tick(1, 500);
    [2, 3].into_iter().for_each(|n| c.fetch(n, 1));
    let frozen_ms = c.now.mono_ms;
    c.now.mono_ms += 3_001;
    [2, 3].into_iter().for_each(|n| c.fetch(n, 1));
    assert_eq!(c.at(1).leading().unwrap().heard_ms, Some(frozen_ms));
    c.nodes[&1].tick(c.now, None);
    assert_eq!(heard(&c.put(1, "b")), Some(Ack::Refused(Refuse::NotLeader)));
    c.now.mono_ms += 500;
    [2, 2].into_iter().for_each(|n| c.fetch(n, 1));
    c.nodes[&1].tick(c.now, None);
    assert_eq!(heard(&c.put(1, "b")), Some(Ack::Refused(Refuse::NotLeader)), "nothing could be committed");
    [3, 3].into_iter().for_each(|n| c.fetch(n, 1));
    c.nodes[&1].tick(c.now, None);
    assert_eq!(heard(&c.put(1, "b")), None, "the whole ISR is enough, also without a controller");
}

#[test]
fn producers_are_known_to_followers_and_forgotten_with_a_cut() {
    let mut c = Cluster::new();
    c.produce(1, &numbered(0));
    c.settle();
    c.produce(1, &numbered(1));
    depose(&mut c, 1);
    c.put(2, "b");
    c.converges_at(3);
    assert_eq!(heard(&c.produce(2, &numbered(0))), stored(1));
    elect(&mut c, false);
    let again = c.produce(1, &numbered(1));
    c.converges_at(4);
    assert_eq!(heard(&again), stored(3));
}

#[test]
fn a_marker_counts_only_below_the_high_watermark_also_after_a_start_and_a_cut() {
    let mut c = Cluster::new();
    c.produce(1, &allowed(&c, 1));
    c.converges_at(2);
    let answer = abort(&c, 1);
    c.catch_up(3, 1);
    c.checkpoint(3);
    c.start(3);
    assert_eq!((heard(&answer), c.at(3).ends().high_watermark), (None, 1));
    c.catch_up(3, 1);
    assert_eq!((c.at(3).ends().high_watermark, c.at(3).ends().last_stable), (2, 1));
    depose(&mut c, 1);
    c.put(2, "b");
    c.converges_at(3);
    assert_eq!((c.at(3).ends().last_stable, c.at(3).reader().aborted(0, 9).unwrap()), (1, vec![]));
    abort(&c, 2);
    c.start(3);
    c.converges_at(4);
    for n in 1..=3 {
        let markers: Vec<i64> =
            c.at(n).reader().aborted(0, 9).unwrap().iter().map(|a| a.last_offset).collect();
        assert_eq!((c.at(n).ends().last_stable, markers), (4, vec![3]));
    }
}

#[test]
fn a_permission_ends_with_the_leader_epoch() {
    let mut c = without_third("b");
    let first = allowed(&c, 1);
    depose(&mut c, 1);
    elect(&mut c, false);
    assert!(matches!(heard(&c.produce(1, &first)), Some(Ack::Refused(Refuse::Unverified(_)))));
}

#[test]
fn deleted_records_stay_deleted_and_a_late_follower_begins_behind_them() {
    for start in [3, 4, 6] {
        let mut c = without_third("bb ccc");
        assert_eq!((c.at(2).delete_records(start), c.at(1).delete_records(start)), (None, Some(start)));
        c.fetch(2, 1);
        c.fetch(2, 1);
        assert_eq!(c.at(1).low_watermark(), Some(0), "it is not on the follower's disk yet");
        c.unfence(3);
        c.converges_at(6);
        assert_eq!(c.at(1).low_watermark(), Some(start));
        for n in [2, 3] {
            c.start(n);
            assert_eq!((c.at(n).ends().log_start, c.at(n).ends().log_end), (start, 6));
        }
        depose(&mut c, 1);
        c.settle();
        c.put(2, "d");
        c.converges_at(7);
    }
}

#[test]
fn a_follower_that_missed_a_tombstone_does_not_keep_the_key() {
    let mut c = without_third("A");
    compact(&mut c, 1, 1);
    compact(&mut c, 1, 1);
    c.unfence(3);
    c.settle();
    c.start(3);
    assert_eq!(BatchHeader::read(&c.batches(3)[0]).unwrap().records_count, 0);
    assert_eq!((c.batches(3), c.at(3).whole_from()), (c.batches(1), c.at(1).whole_from()));
}

#[test]
fn a_log_that_was_cut_is_still_compacted() {
    let mut c = Cluster::new();
    c.put(1, "b");
    depose(&mut c, 1);
    c.put(2, "a");
    c.settle();
    compact(&mut c, 2, 1);
    let compacted = c.batches(1);
    assert_eq!(BatchHeader::read(&compacted[0]).unwrap().records_count, 0);
    c.start(1);
    assert_eq!((c.at(1).why_offline(), c.batches(1)), (None, compacted));
}

#[test]
fn committed_records_are_cut_only_after_an_unclean_election() {
    let mut c = without_third("b");
    elect_third_uncleanly(&mut c);
    c.converges_at(1);
    // A leader that lost records and has waited in vain for the other member.
    let mut c = without_third("b");
    c.fence(2);
    c.kill(1);
    std::fs::remove_dir_all(c.folder(1).parent().unwrap()).unwrap();
    c.start(1);
    c.tick(1, 10_001);
    c.unfence(2);
    c.settle();
    assert!(c.at(2).why_offline().unwrap().contains("were committed"));
    assert_eq!((c.batches(2).len(), c.isr()), (2, vec![1]));
}

#[test]
fn only_a_leader_must_have_what_the_lake_has() {
    let mut c = without_third("b");
    set_lake(&mut c, 2);
    c.start(3);
    assert_eq!(c.at(3).why_offline(), None);
    elect_third_uncleanly(&mut c);
    c.settle();
    let answer = c.put(3, "c");
    c.converges_at(3);
    assert_eq!(heard(&answer), stored(2), "the table has another record at 1");
    let mut c = Cluster::new();
    set_lake(&mut c, 2);
    c.fence(1);
    assert!(c.at(2).why_offline().unwrap().contains("records are lost"));
}

#[test]
fn a_leader_whose_log_fails_gives_up_the_lead() {
    let mut c = Cluster::new();
    c.at(1).set_offline("its disk failed");
    c.settle();
    assert_eq!((c.isr(), c.nodes[&3].leaders()), (vec![2, 3], vec![BrokerId(2)]));
}

#[test]
fn only_logs_of_topics_that_are_known_to_be_deleted_are_removed() {
    let mut c = Cluster::new();
    c.kill(2);
    c.kill(3);
    c.apply(Command::DeleteTopic { id: ID.topic, drop_table: false });
    c.disk(1);
    c.start(2);
    c.image.deleted.clear();
    c.start(3);
    assert_eq!([1, 2, 3].map(|n| c.folder(n).exists()), [false, false, true]);
    assert!(c.nodes.values().all(|r| r.all().is_empty() && !r.is_replicated()));
}

#[test]
fn a_leader_that_came_back_with_less_hands_over_each_time_until_it_has_caught_up() {
    let mut c = Cluster::new();
    c.kill(1);
    std::fs::remove_dir_all(c.folder(1).parent().unwrap()).unwrap();
    (1..=3).for_each(|n| c.start(n));
    for _ in 0..2 {
        elect(&mut c, false);
        assert_eq!(heard(&c.put(1, "x")), Some(Ack::Refused(Refuse::NotLeader)));
        c.catch_up(2, 1);
        c.tick(1, 200).into_iter().for_each(|command| c.apply(command));
        assert_eq!((c.image.partition(ID).unwrap().leader, c.at(2).ends().log_end), (BrokerId(2), 1));
    }
    c.converges_at(1);
    elect(&mut c, false);
    assert_eq!(heard(&c.put(1, "b")), None);
    c.converges_at(2);
}

/// The offsets of a fenced producer's late commit are unstable until the coordinator hears the refusal.
#[test]
fn a_coordinator_hears_a_refusal_while_the_high_watermark_stands() {
    let mut c = Cluster::new();
    c.produce(1, &batch(BatchBuilder::new(Codec::None).producer(5, 1, 0), "n"));
    let late = batch(BatchBuilder::new(Codec::None).producer(5, 0, 0).transactional(), "t");
    let h = BatchHeader::read(&late).unwrap();
    let refusal = Ack::Refused(Refuse::Sequence(SequenceError::OldEpoch { found: 0, current: 1 }));
    let told = c.at(1).produce(c.now, &late, &h, Origin::Coordinator, true, Answer::default).unwrap();
    assert!(matches!(told, Produced::Now(ack) if ack == refusal));
    let client = c.produce(1, &late);
    let ends = c.at(1).ends();
    assert_eq!((ends.high_watermark, ends.log_end), (1, 2));
    assert_eq!(heard(&client), None, "a client waits for what its refusal rests on");
    c.converges_at(2);
    assert_eq!(heard(&client), Some(refusal));
}

#[test]
fn a_follower_is_told_again_what_it_forgot_while_it_was_fenced() {
    let mut c = without_third("b");
    c.unfence(3);
    c.fetch(3, 1);
    // Both images come between two requests, so the fetcher sees the same role in the same epoch.
    depose(&mut c, 3);
    c.converges_at(2);
    assert!(c.at(3).confirmed_epoch().is_some());
}
