//! Transactions that no coordinator is going to end. Producers make them here, because the brokers do not verify their batches.

use crate::bad_days::{complains, logs, shows};
use crate::clients::{Stable, create, holds, read};
use crate::coordinators::Txn;
use crate::rig::{Rig, eventually};
use lipno_tests::harness::router::To;
use lipno_tests::harness::wait;
use std::time::Duration;

const UNVERIFIED: [&str; 3] = [
    "transaction.partition.verification.enable=false",
    "transaction.hanging.check.interval.ms=200",
    "lake.mode=off",
];

fn aborted(n: i64) -> Stable {
    Stable { aborted: vec![0], ..Stable::of(n..n + 1) }
}

#[test]
fn what_hangs_is_aborted_with_its_other_half_and_what_runs_is_left_alone() {
    let mut rig = Rig::three(&UNVERIFIED);
    let mut r = rig.router();
    for (topic, on) in
        [("runs", [1, 2, 3]), ("unknown", [2, 3, 1]), ("half", [3, 1, 2]), ("other", [1, 2, 3])]
    {
        create(&mut r, topic, &on, &[]);
    }
    let runs = Txn::begin(&mut r, "runs", false);
    runs.send(&mut r, "runs", 0);
    Txn::begin(&mut r, "unknown", false).write(&mut r, "unknown", 1);
    let half = Txn::begin(&mut r, "half", false);
    half.send(&mut r, "other", 2);
    half.write(&mut r, "half", 3);
    for (topic, n) in [("unknown", 1), ("other", 2), ("half", 3)] {
        eventually(topic, || read(&mut r, topic), |found| *found == aborted(n));
    }
    logs(&mut rig, 2, "that began at offset 0 hung, and was aborted");
    rig.whole().unwrap();
    runs.end(&mut r, true);
    eventually("the commit", || read(&mut r, "runs"), |found| *found == Stable::of(0..1));
}

#[test]
fn nothing_is_aborted_while_a_coordinator_is_away() {
    let mut rig = Rig::three(&[&UNVERIFIED[..], &["transaction.state.log.replication.factor=1"]].concat());
    let mut r = rig.router();
    let txn = Txn::begin(&mut r, "runs", false);
    let coordinator = r.id_of(&To::Txn("runs".into())).unwrap();
    create(&mut r, "t", &[coordinator % 3 + 1], &[]);
    txn.send(&mut r, "t", 0);
    rig.kill(&[coordinator]).unwrap();
    // The leader asks many times.
    wait::pass(Duration::from_secs(3)).unwrap();
    rig.heal();
    txn.end(&mut r, true);
    eventually("the commit", || read(&mut r, "t"), |found| *found == Stable::of(0..1));
}

#[test]
fn a_single_broker_that_may_not_abort_only_says_what_hangs() {
    let mut rig = Rig::planned(1, &[&UNVERIFIED[..], &["transaction.hanging.abort.enable=false"]].concat());
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    create(&mut r, "t", &[1], &[]);
    Txn::begin(&mut r, "id", false).write(&mut r, "t", 0);
    complains(&rig, 1, &format!("transactions hang on broker 1 ({}): offset 0 of t-0", rig[1].ports.kafka));
    shows(&rig, 1, "troubles{kind=\"hanging\"}", 1);
    wait::pass(Duration::from_secs(1)).unwrap();
    holds(&mut r, "t", 0);
}
