//! A simulated database sends its changes as Debezium does, and runs see random parts of each partition.

use super::event::{ChangeEvent, ChangeOp};
use super::fold::{PAIR_WAIT_MS, PartitionEvents, TouchedRows, apply, ready};
use super::placeholder::Placeholders;
use super::{ChangePosition, FoldMemory, StateRow, rank};
use std::collections::BTreeMap;
use wrong::Rule;

const PLACEHOLDER: &str = "__debezium_unavailable_value";
const PARTITIONS: usize = 3;

struct Random(u64);

impl Random {
    fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % n
    }
}

fn json(n: i64, large: &str) -> String {
    format!(r#"{{"n":{n},"large":"{large}"}}"#)
}

fn event(op: ChangeOp, key: usize, lsn: i64, value: String, pair: Option<i64>) -> ChangeEvent {
    let partition = (key % PARTITIONS) as i32;
    let key = super::KeyBytes::from_vec(key.to_string().into());
    let position = ChangePosition { time_us: lsn, lsn };
    ChangeEvent {
        op,
        rank: rank(&key),
        row: StateRow { partition, key, position, value: value.into(), ..StateRow::default() },
        pair,
        is_debezium: true,
        ..ChangeEvent::default()
    }
}

/// The events of each change, and the table at the end, which has a number and a large value for each key.
fn history(random: &mut Random) -> (Vec<Vec<ChangeEvent>>, BTreeMap<usize, (i64, String)>) {
    let mut log = Vec::new();
    let mut table: BTreeMap<usize, (i64, String)> = BTreeMap::new();

    for lsn in 1..60 {
        let key = random.below(6);
        let other = random.below(6);
        let put = |key, large: &str, pair| event(ChangeOp::Upsert, key, lsn, json(lsn, large), pair);
        log.push(match (table.remove(&key), random.below(20)) {
            (_, 0) => {
                table.clear();
                vec![event(ChangeOp::Truncate, 0, lsn, String::new(), None)]
            }
            (Some(_), 1..=3) => vec![event(ChangeOp::Delete, key, lsn, String::new(), None)],
            (Some((_, large)), 4..=9) if other != key && !table.contains_key(&other) => {
                table.insert(other, (lsn, large));
                vec![
                    event(ChangeOp::Delete, key, lsn, String::new(), Some(lsn)),
                    put(other, PLACEHOLDER, Some(lsn)),
                ]
            }
            (Some((_, large)), _) => {
                table.insert(key, (lsn, large));
                vec![put(key, PLACEHOLDER, None)]
            }
            (None, _) => {
                table.insert(key, (lsn, format!("text {lsn}")));
                vec![put(key, &format!("text {lsn}"), None)]
            }
        });
    }
    (log, table)
}

/// Whether the state equals the source. With `repeats` the connector starts again from an earlier change.
fn ends_equal(seed: u64, repeats: bool) -> bool {
    let mut random = Random(seed);
    let (log, table) = history(&mut random);
    let stop = random.below(log.len());
    let restart = if repeats { random.below(stop + 1) } else { stop };

    let mut unapplied = vec![Vec::new(); PARTITIONS];
    for event in log[..stop].iter().chain(&log[restart..]).flatten() {
        unapplied[event.row.partition as usize].push(event.clone());
    }

    let mut rows = TouchedRows::new();
    let mut memory = FoldMemory::default();
    let placeholders = Placeholders::new(PLACEHOLDER);
    for _ in 0..500 {
        let next = |all: &Vec<ChangeEvent>| PartitionEvents {
            events: all[..random.below(all.len() + 1)].to_vec(),
            has_more: false,
        };
        let counts = ready(&Vec::from_iter(unapplied.iter().map(next)), &memory, &mut BTreeMap::new(), 0);
        let taken = unapplied.iter_mut().zip(counts).map(|(all, n)| all.drain(..n).collect()).collect();
        apply(&mut rows, taken, &mut memory, &placeholders);
    }

    let found = rows
        .into_values()
        .flatten()
        .filter(|row| Some(row.position) >= memory.floor)
        .map(|row| (row.key.to_vec(), row.value.to_vec()));
    let wanted = table
        .into_iter()
        .map(|(key, (n, large))| (key.to_string().into_bytes(), json(n, &large).into_bytes()));
    unapplied.iter().all(Vec::is_empty) && found.eq(wanted)
}

#[test]
fn the_state_equals_the_source_however_partitions_lag_or_repeat() {
    for seed in 0..2_000 {
        assert!(ends_equal(seed, false) && ends_equal(seed, true), "seed {seed}");
    }
}

#[test]
fn half_a_key_change_loses_a_large_value() {
    wrong::set(Some(Rule::HalfAKeyChange), None);
    assert!((0..100).any(|seed| !ends_equal(seed, false)));
}

#[test]
fn a_half_waits_ten_minutes_and_no_partition_goes_ahead_of_one_that_has_more() {
    let memory = FoldMemory::default();
    let mut seen = BTreeMap::new();
    let half = [PartitionEvents {
        events: vec![event(ChangeOp::Upsert, 0, 5, json(1, PLACEHOLDER), Some(5))],
        has_more: false,
    }];
    assert_eq!(
        [7, PAIR_WAIT_MS, PAIR_WAIT_MS + 7].map(|now_ms| ready(&half, &memory, &mut seen, now_ms)),
        [[0], [0], [1]]
    );

    let next = |lsns: [i64; 2], has_more| PartitionEvents {
        events: lsns.map(|lsn| event(ChangeOp::Upsert, 1, lsn, json(1, ""), None)).into(),
        has_more,
    };
    assert_eq!(ready(&[next([1, 4], true), next([3, 5], false)], &memory, &mut seen, 0), [2, 1]);
}

#[test]
fn a_plain_tombstone_waits_for_the_older_records_of_other_partitions() {
    let next = |op, time, has_more| PartitionEvents {
        events: vec![ChangeEvent { is_debezium: false, ..event(op, 1, time, String::new(), None) }],
        has_more,
    };
    let all = [next(ChangeOp::Upsert, 1, true), next(ChangeOp::Delete, 3, false)];
    assert_eq!(ready(&all, &FoldMemory::default(), &mut BTreeMap::new(), 0), [1, 0]);
}

#[test]
fn each_form_of_the_placeholder_keeps_the_old_value_and_an_unknown_one_is_named() {
    let forms = [
        r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#.into(),
        r#"["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]"#.into(),
        format!("{:?}", PLACEHOLDER.as_bytes()).replace(' ', ""),
        format!(r#"["{PLACEHOLDER}"]"#),
        format!(r#""{{\"{PLACEHOLDER}\":\"{PLACEHOLDER}\"}}""#),
    ];
    let old = StateRow { value: r#"{"a":[1]}"#.into(), ..StateRow::default() };
    for form in forms {
        let mut row =
            StateRow { value: format!(r#"{{"a":{form},"b":{form}}}"#).into(), ..StateRow::default() };
        Placeholders::new(PLACEHOLDER).replace(&mut row, [None, Some(&old)]);
        assert!(row.value == old.value && row.error.unwrap().ends_with("values of b"), "{form}");
    }
}
