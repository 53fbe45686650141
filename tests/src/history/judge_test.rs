//! For each anomaly a smallest history that has it, and its nearest innocent neighbour.
//!
//! Histories are written as they are kept (see `text`): process, begun, ended, kind, outcome, steps.

use super::{History, Name, Verdict, judge};
use std::collections::BTreeSet;

const STRICT: &str = "history idempotent read_committed";

fn judged(head: &str, ops: &str) -> Vec<(Name, Verdict)> {
    let lines: Vec<&str> = ops.lines().map(str::trim).filter(|l| !l.is_empty()).collect();
    let history: History = format!("{head}\n{}", lines.join("\n")).parse().unwrap();
    judge(&history).anomalies.iter().map(|a| (a.name, a.verdict)).collect()
}

/// An anomaly, its verdict, a history that has it, and one that does not and has nothing else that is bad.
const PLANTED: &[(Name, Verdict, &str, &str)] = &[
    (
        Name::InconsistentOffsets,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         1 0 1 send info s1-0=8
         2 2 3 poll ok r1-0/0=0:8:1",
        "0 0 1 send ok s1-0=7@0
         1 0 1 send info s1-0=8
         2 2 3 poll ok r1-0/0=0:7:1,1:8:1",
    ),
    (
        Name::Duplicate,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1,1:7:1",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         3 2 3 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::LostWrite,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         0 2 3 send ok s1-0=8@1
         2 4 5 poll ok r1-0/0=1:8:1",
        "0 0 1 send info s1-0=7
         1 2 3 send ok s1-0=8@1
         2 4 5 poll ok r1-0/0=1:8:1",
    ),
    (
        Name::Unseen,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         0 2 3 send ok s1-0=8@1
         2 4 5 poll ok r1-0/0=0:7:1",
        "0 0 1 send ok s1-0=7@0
         0 2 3 send fail s1-0=8
         2 4 5 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::AbortedRead,
        Verdict::Bad,
        "0 0 1 txn fail s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1",
        "0 0 1 txn info s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::PrecommittedRead,
        Verdict::Bad,
        "0 0 1 txn ok s1-0=7@0 r1-0/0=0:7:1",
        "0 0 1 txn ok s1-0=7@0 r1-0/0
         0 2 3 txn ok r1-0/0=0:7:1",
    ),
    (
        Name::WriteCycle,
        Verdict::Allowed,
        "0 0 9 txn ok s1-0=7@0 s1-1=8@1
         1 0 9 txn ok s1-0=17@1 s1-1=18@0
         2 10 11 poll ok r1-0/0=0:7:1,1:17:1 r1-1/0=0:18:1,1:8:1",
        "0 0 9 txn ok s1-0=7@0 s1-1=8@0
         1 0 9 txn ok s1-0=17@1 s1-1=18@1
         2 10 11 poll ok r1-0/0=0:7:1,1:17:1 r1-1/0=0:8:1,1:18:1",
    ),
    (
        Name::CircularFlow,
        Verdict::Bad,
        "0 0 9 txn ok s1-0=7@0 r1-1/0=0:17:1
         1 0 9 txn ok s1-1=17@0 r1-0/0=0:7:1",
        "0 0 9 txn ok s1-0=7@0 r1-1/0=0:17:1
         1 0 9 txn ok s1-1=17@0 r1-0/0
         2 10 11 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::CircularFlow,
        Verdict::Allowed,
        "0 0 9 txn ok s1-0=7@0 s1-1=8@1
         1 0 9 txn ok s1-1=17@0 r1-0/0=0:7:1
         2 10 11 poll ok r1-1/0=0:17:1,1:8:1",
        "0 0 9 txn ok s1-0=7@0 s1-1=8@0
         1 0 9 txn ok s1-1=17@1 r1-0/0=0:7:1
         2 10 11 poll ok r1-1/0=0:8:1,1:17:1",
    ),
    (
        Name::PollSkip,
        Verdict::Bad,
        "0 0 1 txn ok s1-0=7@0 s1-0=8@1 s1-0=9@2
         2 2 3 poll ok r1-0/0=0:7:1
         2 4 5 poll ok r1-0/1=2:9:1
         3 4 5 poll ok r1-0/0=0:7:1,1:8:1,2:9:1",
        "0 0 1 txn ok s1-0=7@0 s1-0=8@1 s1-0=9@2
         2 2 3 poll ok r1-0/0=0:7:1
         2 4 5 poll ok r1-0/1=1:8:1,2:9:1",
    ),
    (
        Name::NonmonotonicPoll,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         2 4 5 poll ok r1-0/0=0:7:1",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         2 4 4 assign ok a1-0
         2 4 5 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::IntPollSkip,
        Verdict::Bad,
        "0 0 1 txn ok s1-0=7@0 s1-0=8@1 s1-0=9@2
         2 2 3 poll ok r1-0/0=0:7:1,2:9:1
         3 2 3 poll ok r1-0/0=0:7:1,1:8:1,2:9:1",
        "0 0 1 txn ok s1-0=7@0 s1-0=9@2
         1 0 1 txn fail s1-0=8@1
         2 2 3 poll ok r1-0/0=0:7:1,2:9:1",
    ),
    (
        Name::IntNonmonotonicPoll,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1 r1-0/0=0:7:1",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1 b1-0 r1-0/0=0:7:1",
    ),
    (
        Name::IntSendSkip,
        Verdict::Allowed,
        "0 0 1 txn ok s1-0=7@0 s1-0=8@2
         1 0 1 send ok s1-0=17@1
         2 2 3 poll ok r1-0/0=0:7:1,1:17:1,2:8:1",
        "0 0 1 txn ok s1-0=7@0 s1-0=8@2
         1 0 1 txn fail s1-0=17@1
         2 2 3 poll ok r1-0/0=0:7:1,2:8:1",
    ),
    (
        Name::NonmonotonicSend,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@1
         0 2 3 send ok s1-0=8@0
         2 4 5 poll ok r1-0/0=0:8:1,1:7:1",
        "0 0 1 send ok s1-0=7@1
         1 2 3 send ok s1-0=8@0
         2 4 5 poll ok r1-0/0=0:8:1,1:7:1",
    ),
    (
        Name::IntNonmonotonicSend,
        Verdict::Bad,
        "0 0 1 txn ok s1-0=7@1 s1-0=8@0
         2 4 5 poll ok r1-0/0=0:8:1,1:7:1",
        "0 0 1 txn ok s1-0=7@0 s1-0=8@1
         2 4 5 poll ok r1-0/0=0:7:1,1:8:1",
    ),
    (
        Name::RealtimeLag,
        Verdict::Bad,
        "0 0 1000000 send ok s1-0=7@0
         2 50000000 50000001 poll ok r1-0/0
         2 50000002 50000003 poll ok r1-0/0=0:7:1",
        "0 0 1000000 send ok s1-0=7@0
         2 50000000 50000001 poll ok r1-0/0=0:7:1
         2 50000002 50000003 poll ok r1-0/1
         0 50000004 50000005 lake ok r1-0/0=0:7:0",
    ),
    (
        Name::RealtimeLag,
        Verdict::Bad,
        "0 0 1000000 send ok s1-0=7@0
         9 2000000 4000000 down ok
         2 50000000 50000001 poll ok r1-0/0
         2 50000002 50000003 poll ok r1-0/0=0:7:1",
        "0 0 1000000 send ok s1-0=7@0
         9 2000000 9000000 down ok
         2 50000000 50000001 poll ok r1-0/0
         2 50000002 50000003 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::RealtimeLag,
        Verdict::Report,
        "0 0 1 send ok s1-0=7@0
         2 3 4 poll ok r1-0/0
         2 5 6 poll ok r1-0/0=0:7:1",
        "0 0 1 txn ok s1-0=7@0 s1-1=8@0
         2 3 4 poll ok r1-0/0 r1-1/0=0:8:1
         2 5 6 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::ConsumeCounts,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         1 2 3 txn ok r1-0/0=0:7:1 c0/1-0@1
         2 4 5 txn ok r1-0/0=0:7:1 c0/1-0@1",
        "0 0 1 send ok s1-0=7@0
         1 2 3 txn fail r1-0/0=0:7:1 c0/1-0@1
         2 4 5 txn ok r1-0/0=0:7:1 c0/1-0@1",
    ),
    (
        Name::ConsumeCounts,
        Verdict::Report,
        "0 0 1 send ok s1-0=7@0
         1 2 2 subscribe ok
         2 2 2 subscribe ok
         1 2 3 poll ok r1-0/0=0:7:1
         2 4 5 poll ok r1-0/0=0:7:1",
        "0 0 1 send ok s1-0=7@0
         1 2 2 subscribe ok
         2 2 2 assign ok
         1 2 3 poll ok r1-0/0=0:7:1
         2 4 5 poll ok r1-0/0=0:7:1",
    ),
    (
        Name::TornTxn,
        Verdict::Bad,
        "0 0 1 txn info s1-0=7@0 s1-1=8@0
         2 2 3 poll ok r1-0/0=0:7:1 r1-1/0",
        "0 0 1 txn info s1-0=7@0 s1-1=8@0
         2 2 3 poll ok r1-0/0 r1-1/0",
    ),
    (
        Name::ForeignRead,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1 r1-1/0=0:7:1",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1 r1-1/0",
    ),
    (
        Name::ChangedRecord,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         3 2 3 poll ok r1-0/0=0:7:2",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:2
         3 2 3 poll ok r1-0/0=0:7:2",
    ),
    (
        Name::OffsetBack,
        Verdict::Bad,
        "0 0 1 debug ok t1-0/high@5
         1 2 3 debug ok t1-0/high@4",
        "0 0 2 debug ok t1-0/high@5
         1 2 3 debug ok t1-0/high@4",
    ),
    (
        Name::SpuriousOffset,
        Verdict::Bad,
        "0 0 1 debug ok t1-0/stable@5
         1 2 3 debug ok t1-0/stable@0",
        "0 0 1 debug ok t1-0/stable@0
         1 2 3 debug ok t1-0/stable@5",
    ),
    (
        Name::CommittedBack,
        Verdict::Bad,
        "0 0 1 poll ok c0/1-0@3
         0 2 3 poll ok c0/1-0@5
         1 4 5 debug ok g0/1-0@3",
        "0 0 1 poll ok c0/1-0@3
         0 2 3 poll info c0/1-0@5
         1 4 5 debug ok g0/1-0@3",
    ),
    (
        Name::CommittedPastStable,
        Verdict::Bad,
        "0 0 1 poll ok c0/1-0@5
         1 2 3 debug ok g0/1-0@5
         1 4 5 debug ok t1-0/stable@4",
        "0 0 1 poll ok c0/1-0@5
         1 2 3 debug ok g0/1-0@5
         1 4 5 debug ok t1-0/stable@5",
    ),
    (
        Name::DoubleOwnership,
        Verdict::Bad,
        "0 0 1 subscribe ok o0/4/1/1-0
         1 0 1 subscribe ok o0/4/2/1-0",
        "0 0 1 subscribe ok o0/4/1/1-0
         1 0 1 subscribe ok o0/4/2/1-1
         1 2 3 subscribe ok o0/5/2/1-0",
    ),
    (
        Name::StuckStable,
        Verdict::Bad,
        "0 0 0 heal ok
         0 2 3 debug ok t1-0/high@5 t1-0/stable@4",
        "0 0 0 heal ok
         0 2 3 debug ok t1-0/high@5 t1-0/stable@4
         0 4 5 debug ok t1-0/high@5 t1-0/stable@5",
    ),
    (
        Name::LakeInequality,
        Verdict::Bad,
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         0 4 5 lake ok",
        "0 0 1 send ok s1-0=7@0
         2 2 3 poll ok r1-0/0=0:7:1
         0 4 5 lake ok r1-0/0=0:7:0",
    ),
];

#[test]
fn each_planted_anomaly_is_found_by_name() {
    for (name, verdict, planted, innocent) in PLANTED {
        let found = judged(STRICT, planted);
        assert!(found.contains(&(*name, *verdict)), "{} in\n{planted}\nfound: {found:?}", name.text());
        let found = judged(STRICT, innocent);
        assert!(!found.contains(&(*name, *verdict)), "{} in the neighbour\n{innocent}", name.text());
        assert!(found.iter().all(|f| f.1 != Verdict::Bad), "{}: {found:?} in\n{innocent}", name.text());
    }
}

#[test]
fn no_anomaly_is_without_a_plant() {
    let planted: BTreeSet<Name> = PLANTED.iter().map(|p| p.0).collect();
    assert_eq!(planted, Name::ALL.iter().copied().collect());
}

#[test]
fn every_anomaly_is_in_the_docs() {
    let docs = include_str!("../../../docs/internals/histories.md");
    let rows = docs.lines().filter_map(|l| l.strip_prefix("| ")?.split(" | ").next());
    let named: BTreeSet<&str> = rows.flat_map(|names| names.split(", ")).collect();
    let missing: Vec<&str> = Name::ALL.iter().map(|n| n.text()).filter(|n| !named.contains(n)).collect();
    assert!(missing.is_empty(), "not in docs/internals/histories.md: {missing:?}");
}

/// Whether a history in this mode has the anomaly, and how it is judged.
fn verdicts(head: &str, name: Name, ops: &str) -> Vec<Verdict> {
    judged(head, ops).into_iter().filter(|f| f.0 == name).map(|f| f.1).collect()
}

#[test]
fn without_sequence_numbers_values_may_be_there_twice() {
    let twice = "0 0 1 send ok s1-0=7@0\n2 2 3 poll ok r1-0/0=0:7:1,1:7:1";
    assert_eq!(verdicts("history read_committed", Name::Duplicate, twice), [Verdict::Allowed]);
    let told = "0 0 1 send ok s1-0=7@3\n2 2 3 poll ok r1-0/0=1:7:1";
    assert_eq!(verdicts(STRICT, Name::Duplicate, told), [Verdict::Bad], "acknowledged there, read here");
}

#[test]
fn whoever_reads_uncommitted_sees_what_is_aborted_but_not_what_was_refused() {
    let loose = "history idempotent";
    let aborted = "0 0 1 txn fail s1-0=7@0\n2 2 3 poll ok r1-0/0=0:7:1";
    assert_eq!(verdicts(loose, Name::AbortedRead, aborted), [Verdict::Allowed]);
    let refused = "0 0 1 send fail s1-0=7\n2 2 3 poll ok r1-0/0=0:7:1";
    assert_eq!(verdicts(loose, Name::AbortedRead, refused), [Verdict::Bad]);
    let own = "0 0 1 txn ok s1-0=7@0 r1-0/0=0:7:1";
    assert_eq!(verdicts(loose, Name::PrecommittedRead, own), [Verdict::Allowed]);
    let circle = "0 0 9 txn ok s1-0=7@0 r1-1/0=0:17:1\n1 0 9 txn ok s1-1=17@0 r1-0/0=0:7:1";
    assert_eq!(verdicts(loose, Name::CircularFlow, circle), [Verdict::Allowed]);
}

#[test]
fn a_rebalance_may_move_a_position_and_the_broker_may_not() {
    const SENT: &str = "0 0 1 txn ok s1-0=7@0 s1-0=8@1 s1-0=9@2
        3 2 3 poll ok r1-0/0=0:7:1,1:8:1,2:9:1";
    let of = |name, kind: &str, second: &str| {
        let ops = format!("{SENT}\n2 2 2 {kind} ok\n2 2 3 poll ok r1-0/0=0:7:1\n2 4 5 poll ok {second}");
        verdicts(STRICT, name, &ops)
    };
    let (moved, asked) = ("r1-0/2=2:9:1", "r1-0/1=2:9:1");
    assert_eq!(of(Name::PollSkip, "subscribe", moved), [Verdict::Allowed]);
    assert_eq!(of(Name::PollSkip, "assign", moved), [Verdict::Bad]);
    assert_eq!(of(Name::PollSkip, "subscribe", asked), [Verdict::Bad], "it was asked for");
    let again = "r1-0/0=0:7:1";
    assert_eq!(of(Name::NonmonotonicPoll, "subscribe", again), [Verdict::Allowed]);
    assert_eq!(of(Name::NonmonotonicPoll, "assign", again), [Verdict::Bad]);
    let before = "r1-0/1=0:7:1";
    assert_eq!(of(Name::NonmonotonicPoll, "subscribe", before), [Verdict::Bad], "it was not asked for");
    let first = format!("{SENT}\n2 4 5 poll ok r1-0/0=1:8:1,2:9:1");
    assert_eq!(verdicts(STRICT, Name::PollSkip, &first), [Verdict::Bad], "a first poll skips, too");
}

#[test]
fn offsets_that_nobody_gave_are_spurious() {
    for ops in [
        "0 0 1 send ok s1-0=7@-1\n2 2 3 poll ok r1-0/0=4:7:1",
        "0 0 1 send ok s1-0=7@0\n2 2 3 poll ok r1-0/0=4:7:1",
        "0 0 1 debug ok t1-0/high@-1",
        // Nobody committed 4; the one who asked for it aborted.
        "0 0 1 txn fail c0/1-0@4\n1 2 3 debug ok g0/1-0@4",
        // 4 was committed, none is told.
        "0 0 1 poll ok c0/1-0@4\n1 2 3 debug ok g0/1-0@-1",
    ] {
        assert_eq!(judged(STRICT, ops), [(Name::SpuriousOffset, Verdict::Bad)], "{ops}");
    }
    // The commit of a transaction that may still come through.
    assert!(judged(STRICT, "0 0 1 txn info c0/1-0@4\n1 2 3 debug ok g0/1-0@4").is_empty());
}

#[test]
fn a_table_has_each_committed_offset_once() {
    const LOG: &str = "0 0 1 txn ok s1-0=7@0 s1-0=8@1\n1 0 1 txn fail s1-0=9@2
        2 2 3 poll ok r1-0/0=0:7:1,1:8:1";
    let of = |rows: &str| {
        verdicts(STRICT, Name::LakeInequality, &format!("{LOG}\n0 4 5 lake ok r1-0/0={rows}")).len()
    };
    assert_eq!(of("0:7:0,1:8:0"), 0);
    assert_eq!(of("0:7:0"), 1, "missing");
    assert_eq!(of("0:7:0,1:8:0,1:8:0"), 1, "twice");
    assert_eq!(of("0:7:0,1:9:0"), 1, "another value");
    assert_eq!(of("0:7:0,1:8:0,2:9:0"), 1, "aborted");
}

#[test]
fn a_value_whose_offset_another_took_is_lost() {
    let ops = "0 0 1 send ok s1-0=7@0\n1 0 1 send info s1-0=8\n2 2 3 poll ok r1-0/0=0:8:1";
    assert_eq!(verdicts(STRICT, Name::LostWrite, ops), [Verdict::Bad]);
    assert!(verdicts(STRICT, Name::Unseen, ops).is_empty());
}

#[test]
fn only_what_was_committed_is_consumed() {
    let of = |first: &str, second: &str| {
        let ops = format!(
            "0 0 1 send ok s1-0=7@0 s1-0=8@1\n1 2 3 txn ok r1-0/0=0:7:1,1:8:1 {first}\n\
             2 4 5 txn ok r1-0/1=1:8:1 {second}"
        );
        verdicts(STRICT, Name::ConsumeCounts, &ops).len()
    };
    assert_eq!(of("c0/1-0@2", "c0/1-0@2"), 1);
    assert_eq!(of("c0/1-0@1", "c0/1-0@2"), 0, "the first one did not commit it");
    assert_eq!(of("", "c0/1-0@2"), 0);
    assert_eq!(of("c1/1-0@2", "c0/1-0@2"), 0, "another group");
}

#[test]
fn a_value_that_was_sent_twice_may_be_consumed_twice() {
    let ops =
        "0 0 1 send ok s1-0=7@1\n1 2 3 txn ok r1-0/0=0:7:1 c0/1-0@1\n2 4 5 txn ok r1-0/1=1:7:1 c0/1-0@2";
    assert!(verdicts(STRICT, Name::ConsumeCounts, ops).is_empty());
}

#[test]
fn what_was_partly_read_is_all_in_the_log() {
    let of = |records: &str| {
        let ops = format!(
            "0 0 1 txn info s1-0=7@0 s1-0=8@2\n1 0 1 txn ok s1-0=17@1 s1-0=18@3\n2 2 3 poll ok r1-0/0={records}"
        );
        verdicts(STRICT, Name::IntPollSkip, &ops).len()
    };
    assert_eq!(of("0:7:1,1:17:1,3:18:1"), 1, "8 must be there, since 7 is");
    assert_eq!(of("1:17:1,3:18:1"), 0, "neither may be there");
}

#[test]
fn the_evidence_names_the_operations() {
    let text = format!("{STRICT}\n0 0 1 crash ok\n0 0 1 txn fail s1-0=7@0\n2 2 3 poll ok r1-0/0=0:7:1");
    let judgement = judge(&text.parse().unwrap());
    assert_eq!(judgement.bad().map(|a| a.ops.clone()).collect::<Vec<_>>(), [[1, 2]]);
}

#[test]
fn the_evidence_is_short() {
    let op = "2 2 3 poll ok r1-0/0=0:7:1,1:8:1,2:9:1,3:10:1,4:11:1 r1-1/0=4:12:1 t1-0/high@9 t1-1/high@9";
    let history: History = format!("{STRICT}\n{op}").parse().unwrap();
    let key = "1-0".parse().unwrap();
    assert_eq!(history.ops[0].near(None).to_string(), op);
    let near = "2 2 3 poll ok r1-0/0=2:9:1,3:10:1,4:11:1 t1-0/high@9";
    assert_eq!(history.ops[0].near(Some((key, 4))).to_string(), near);
}

#[test]
fn what_is_unread_is_counted_over_time() {
    let text = format!(
        "{STRICT}\n0 0 10 send ok s1-0=7@0\n0 20 30 send ok s1-0=8@1\n2 60 70 poll ok r1-0/0=0:7:1,1:8:1
2 90 100 poll ok r1-0/2"
    );
    assert_eq!(judge(&text.parse().unwrap()).unseen, [0, 1, 1, 2, 2, 2, 2, 0, 0, 0, 0]);
    let text = format!("{STRICT}\n0 0 50 send ok s1-0=7@0\n0 0 50 send fail s1-0=8\n2 90 100 poll ok r1-0/0");
    assert_eq!(judge(&text.parse().unwrap()).unseen, [0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 1], "it stays unread");
}
