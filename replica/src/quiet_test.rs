//! What every replica knows of a producer that has gone quiet, after chains of copying, retention, compaction, cuts and
//! elections.

use crate::rig_test::{Cluster, ID, batch};
use bytes::Bytes;
use protocol::records::{BatchBuilder, Codec};
use rules::partition::producer::SequenceError;
use rules::partition::{Ack, Refuse};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Others write several segments.
    Fill,
    /// The same while a follower is away, and all of it is deleted before that is back.
    DeleteWithoutOne,
    Retention,
    Compaction,
    /// A follower gets an empty disk.
    Wipe,
    /// A follower finds its log damaged, and copies it anew.
    Damage,
    /// All start again, without a checkpoint.
    Restart,
    Checkpoint,
    /// The producer's next batch reaches two replicas, and the third is elected.
    Cut,
}

const STEPS: [Step; 9] = {
    use Step::*;
    [Fill, DeleteWithoutOne, Retention, Compaction, Wipe, Damage, Restart, Checkpoint, Cut]
};

fn numbered(sequence: i32) -> Bytes {
    batch(BatchBuilder::new(Codec::None).producer(9, 0, sequence), "n")
}

fn leader(c: &Cluster) -> i32 {
    c.image.partition(ID).unwrap().leader.0
}

/// The one that is elected next comes first.
fn followers(c: &Cluster) -> Vec<i32> {
    (1..=3).filter(|n| *n != leader(c)).collect()
}

fn fill(c: &mut Cluster) {
    for keys in ["nxxxxx", "yyyyyy", "nzzzzz"] {
        c.put(leader(c), keys);
    }
    c.settle();
}

fn take(c: &mut Cluster, step: Step) {
    let (leads, next, last) = (leader(c), followers(c)[0], followers(c)[1]);
    match step {
        Step::Fill => fill(c),
        Step::DeleteWithoutOne => {
            c.fence(next);
            c.kill(next);
            fill(c);
            c.at(leads).delete_records(c.at(leads).ends().high_watermark).unwrap();
            c.settle();
            c.start(next);
        }
        Step::Retention => {
            fill(c);
            c.reconfigure(leads, |config| config.retention_bytes = 1);
            assert!(c.at(leads).enforce_retention(c.now.wall_ms, i64::MAX).unwrap() > 0);
        }
        Step::Compaction => {
            fill(c);
            (1..=3).for_each(|n| _ = c.at(n).clean(c.now.wall_ms, i64::MAX, 1 << 20, &|| true).unwrap());
        }
        Step::Wipe => {
            c.wipe(next);
            c.start(next);
        }
        Step::Damage => c.at(last).set_damaged("a bit has flipped"),
        Step::Restart => (1..=3).for_each(|n| {
            c.start(n);
            c.settle();
        }),
        Step::Checkpoint => (1..=3).for_each(|n| c.checkpoint(n)),
        Step::Cut => {
            c.produce(leads, &numbered(2));
            c.catch_up(last, leads);
            c.fence(leads);
            c.unfence(leads);
            c.put(next, "c");
        }
    }
    c.settle();
    c.settle();
    assert_eq!(c.isr(), [1, 2, 3], "after {step:?}");
}

/// Each replica leads in turn, knows the repeat of the producer's last batch, and refuses one that leaves a gap.
fn all_know_the_producer_after(chain: &[Step]) {
    println!("{chain:?}");
    let mut c = Cluster::new();
    (0..2).for_each(|sequence| drop(c.produce(1, &numbered(sequence))));
    c.settle();
    chain.iter().for_each(|step| take(&mut c, *step));
    for n in 1..=3 {
        let others = || (1..=3).filter(|other| *other != n);
        others().for_each(|other| c.fence(other));
        others().for_each(|other| c.unfence(other));
        c.settle();
        assert_eq!(leader(&c), n);
        let (repeated, early) = (c.produce(n, &numbered(1)), c.produce(n, &numbered(3)));
        c.settle();
        let refusal = Refuse::Sequence(SequenceError::OutOfOrder { found: 3, expected: 2 });
        let due = [Some(Ack::Stored { base_offset: 2 }), Some(Ack::Refused(refusal))];
        assert_eq!([*repeated.lock(), *early.lock()], due, "broker {n}");
    }
}

#[test]
fn after_any_two_steps_behind_a_deletion() {
    for (a, b) in STEPS.into_iter().flat_map(|a| STEPS.map(|b| (a, b))) {
        all_know_the_producer_after(&[Step::DeleteWithoutOne, a, b]);
    }
}

#[test]
fn after_long_chains() {
    let mut state = 1u64;
    let mut any = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        STEPS[(state >> 33) as usize % STEPS.len()]
    };
    (0..40).for_each(|_| all_know_the_producer_after(&[(); 8].map(|()| any())));
}
