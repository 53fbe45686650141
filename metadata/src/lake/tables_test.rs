//! Changes of the lake's tables, each accepted or refused by what the machine holds.

use super::*;
use crate::command::Command;
use crate::image::{Broker, LakeRole};
use crate::machine::apply;
use protocol::ids::{BrokerId, Uuid};

#[test]
fn offsets_move_only_from_where_they_are() {
    let mut i = Image::default();
    apply(&mut i, &Command::RegisterBroker { id: BrokerId(1), broker: Broker::default() });
    let id = |n| TopicId(Uuid([n; 16]));
    for n in [1, 2, 3, 4] {
        let c = Command::CreateTopic {
            name: format!("t{n}"),
            id: id(n),
            assignment: vec![vec![BrokerId(1)]],
            configs: vec![],
        };
        apply(&mut i, &c);
        // The third is named like the second would have been.
        let name = if n == 3 { "t_04040404" } else { "t" };
        let location = format!("lipno/{name}");
        let t = Command::CreateLakeTable { topic: id(n), table: name.into(), location };
        assert_eq!(apply(&mut i, &t), Outcome::Done);
        assert_eq!(apply(&mut i, &t), Outcome::Done, "repeating it changes nothing");
    }
    assert_eq!(i.lake[&id(1)].table, "t");
    assert_eq!(i.lake[&id(2)].table, "t_02020202");
    assert_eq!(i.lake[&id(2)].location, "lipno/t__02020202");
    assert_eq!(i.lake[&id(4)].table, "t_040404040");
    assert_eq!(i.lake[&id(4)].location, "lipno/t__04040404");
    let commit = |from, to| Command::CommitLake { topic: id(1), partition: 0, from, to };
    assert_eq!(apply(&mut i, &commit(None, 10)), Outcome::Done);
    let conflict = Refusal::LakeConflict { committed: Some(10), expected: None };
    assert_eq!(apply(&mut i, &commit(None, 10)), Outcome::Refused(conflict));
    assert_eq!(apply(&mut i, &commit(Some(10), 25)), Outcome::Done);
    assert_eq!(i.lake[&id(1)].offsets[&0], 25);
    assert!(matches!(apply(&mut i, &commit(Some(25), 20)), Outcome::Refused(_)), "never back");
}

#[test]
fn a_deleted_topic_leaves_its_name() {
    let mut i = Image::default();
    apply(&mut i, &Command::RegisterBroker { id: BrokerId(1), broker: Broker::default() });
    let id = |n| TopicId(Uuid([n; 16]));
    let make = |i: &mut Image, n| {
        let c = Command::CreateTopic {
            name: "t".into(),
            id: id(n),
            assignment: vec![vec![BrokerId(1)]],
            configs: vec![],
        };
        apply(i, &c);
        let location = "lipno/t".into();
        apply(i, &Command::CreateLakeTable { topic: id(n), table: "t".into(), location });
    };
    make(&mut i, 1);
    apply(&mut i, &Command::DeleteTopic { id: id(1), drop_table: false });
    make(&mut i, 2);
    assert_eq!((i.lake[&id(1)].table.as_str(), i.lake[&id(2)].table.as_str()), ("t__01010101", "t"));
    assert_eq!(i.lake[&id(2)].location, "lipno/t__02020202", "files never mix");
    assert!(matches!(apply(&mut i, &Command::ForgetLakeTable { topic: id(1) }), Outcome::Refused(_)));
    apply(&mut i, &Command::DeleteTopic { id: id(2), drop_table: true });
    let late = Command::CommitLakeTable {
        topic: id(2),
        base: 0,
        metadata: "m".into(),
        moves: vec![],
        dead_letters: None,
        rebuild: None,
        passed_to: None,
        settled: vec![],
        checked: None,
        arranged: None,
    };
    assert!(matches!(apply(&mut i, &late), Outcome::Refused(_)), "nothing is committed to it any more");
    assert_eq!(apply(&mut i, &Command::ForgetLakeTable { topic: id(2) }), Outcome::Done);
    assert_eq!(i.lake.len(), 1);
}

fn with_table() -> (Image, TopicId) {
    let mut i = Image::default();
    let topic = TopicId(Uuid([1; 16]));
    let table = LakeTable { table: "t".into(), location: "lipno/t".into(), ..LakeTable::default() };
    put(&mut i, topic, table);
    (i, topic)
}

#[test]
fn a_table_moves_whole_or_not_at_all() {
    let (mut i, topic) = with_table();
    let commit = |base, metadata: &str, moves: &[(i32, Option<i64>, i64, i64)]| {
        let one = |&(partition, from, start, to): &_| LakeMove {
            partition,
            from,
            start,
            to,
            leader_epoch: None,
            append_ms: None,
            rows: None,
        };
        let moves = moves.iter().map(one).collect();
        Command::CommitLakeTable {
            topic,
            base,
            metadata: metadata.into(),
            moves,
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: vec![],
            checked: None,
            arranged: None,
        }
    };
    assert_eq!(apply(&mut i, &commit(0, "m1", &[(0, None, 0, 10), (1, None, 5, 7)])), Outcome::Done);
    let before = i.clone();
    for (refused, why) in [
        (commit(0, "m", &[(0, Some(10), 10, 20)]), "an old base"),
        (commit(1, "m", &[(1, Some(7), 7, 9), (0, Some(9), 10, 20)]), "an old offset"),
        (commit(1, "m", &[(1, Some(7), 7, 9), (0, Some(10), 9, 20)]), "rows twice"),
        (commit(1, "m", &[(0, Some(10), 12, 11)]), "backwards"),
    ] {
        assert!(matches!(apply(&mut i, &refused), Outcome::Refused(_)), "{why}");
        assert_eq!(i, before, "{why}");
    }
    assert_eq!(apply(&mut i, &commit(1, "m2", &[(0, Some(10), 12, 20)])), Outcome::Done);
    assert_eq!(apply(&mut i, &commit(2, "m3", &[])), Outcome::Done, "upkeep moves no offset");
    let t = &i.lake[&topic];
    assert_eq!((t.version, t.metadata.as_str()), (3, "m3"));
    assert_eq!(t.offsets, [(0, 20), (1, 7)].into());
    assert_eq!(t.gaps, [(0, vec![(10, 12)])].into());
}

#[test]
fn dead_letters_take_nobodys_name() {
    let (mut i, topic) = with_table();
    let other = LakeTable { table: "t_dlq".into(), location: "lipno/t_dlq".into(), ..LakeTable::default() };
    put(&mut i, TopicId(Uuid([2; 16])), other);
    for (base, metadata) in [(0, "m1"), (1, "m2")] {
        let dead =
            DeadLetters { table: "t_dlq".into(), location: "lipno/t__dlq".into(), metadata: metadata.into() };
        let commit = Command::CommitLakeTable {
            topic,
            base,
            metadata: "m".into(),
            moves: vec![],
            dead_letters: Some(dead),
            rebuild: None,
            passed_to: None,
            settled: vec![],
            checked: None,
            arranged: None,
        };
        assert_eq!(apply(&mut i, &commit), Outcome::Done);
        let has = i.lake[&topic].dead_letters.clone().unwrap();
        assert_eq!((has.table.as_str(), has.metadata.as_str()), ("t_dlq_01010101", metadata));
    }
}

#[test]
fn gaps_are_bounded() {
    let mut gaps = Vec::new();
    for n in 0..2_000i64 {
        add_gap(&mut gaps, n * 10, n * 10 + 1);
    }
    assert_eq!((gaps.len(), gaps.last()), (GAPS_MAX, Some(&(9_990, 19_991))));
}

#[test]
fn columns_are_only_added() {
    let (mut i, topic) = with_table();
    let new = |name: &str| NewLakeColumn {
        name: name.into(),
        path: vec![name.into()],
        kind: "long".into(),
        ..NewLakeColumn::default()
    };
    let add = |have, names: &[&str]| Command::AddLakeColumns {
        sorts: Vec::new(),
        topic,
        have,
        columns: names.iter().map(|n| new(n)).collect(),
        passed: vec![],
        left_out: vec![],
        knows_passed: false,
    };
    assert_eq!(apply(&mut i, &add(0, &["a", "b"])), Outcome::Done);
    let refused = Refusal::LakeColumns { have: 2, expected: 0 };
    assert_eq!(apply(&mut i, &add(0, &["c"])), Outcome::Refused(refused));
    assert_eq!(apply(&mut i, &add(2, &["c"])), Outcome::Done);
    let t = &i.lake[&topic];
    let ids: Vec<(i32, &str)> = t.columns.iter().map(|c| (c.id, c.name.as_str())).collect();
    assert_eq!(ids, [(100, "a"), (101, "b"), (102, "c")]);
    assert_eq!(t.version, 0, "columns alone are no commit");
    let (columns, passed) = (vec![], vec![]);
    let leave = Command::AddLakeColumns {
        sorts: Vec::new(),
        topic,
        have: 3,
        columns,
        passed,
        left_out: vec![101, 7],
        knows_passed: false,
    };
    assert_eq!(apply(&mut i, &leave), Outcome::Done);
    let open: Vec<_> = i.lake[&topic].columns.iter().map(|c| c.late && c.open).collect();
    assert_eq!(open, [false, true, false], "rows that come lack it");
}

#[test]
fn a_name_moves_with_the_commit_that_fills_the_last_file() {
    let (mut i, topic) = with_table();
    let column = |name: &str, after| NewLakeColumn {
        name: name.into(),
        path: vec!["price".into()],
        kind: "double".into(),
        after,
        takes_name: after.is_some(),
        ..NewLakeColumn::default()
    };
    let add = |have, column, passed: &[u64]| Command::AddLakeColumns {
        sorts: Vec::new(),
        topic,
        have,
        columns: vec![column],
        passed: passed.into(),
        left_out: vec![],
        knows_passed: false,
    };
    assert_eq!(apply(&mut i, &add(0, column("price", None), &[1, 2])), Outcome::Done);
    assert_eq!(apply(&mut i, &add(1, column("price__2", Some(100)), &[4])), Outcome::Done);
    assert_eq!(i.lake[&topic].passed, [5, 2]);
    let commit = |base, settled: &[i32]| Command::CommitLakeTable {
        topic,
        base,
        metadata: "m".into(),
        moves: vec![],
        dead_letters: None,
        rebuild: None,
        passed_to: None,
        checked: None,
        arranged: None,
        settled: settled.into(),
    };
    let columns = |i: &Image| {
        let of = |c: &LakeColumn| (c.id, c.name.clone(), c.open, c.retired);
        i.lake[&topic].columns.iter().map(of).collect::<Vec<_>>()
    };
    assert_eq!(apply(&mut i, &commit(0, &[])), Outcome::Done);
    assert_eq!(columns(&i), [(100, "price".into(), false, false), (101, "price__2".into(), true, false)]);
    assert_eq!(apply(&mut i, &commit(1, &[101, 7])), Outcome::Done);
    let then = [(100, "price__2".into(), false, true), (101, "price".into(), false, false)];
    assert_eq!(columns(&i), then);
    assert_eq!(apply(&mut i, &commit(2, &[101])), Outcome::Done, "it is settled already");
    assert_eq!(columns(&i), then);
    let Command::CommitLakeTable { topic, metadata, moves, dead_letters, rebuild, settled, .. } =
        commit(3, &[])
    else {
        panic!()
    };
    let all_seen = Command::CommitLakeTable {
        topic,
        base: 3,
        metadata,
        moves,
        dead_letters,
        rebuild,
        passed_to: Some(1),
        checked: None,
        arranged: None,
        settled,
    };
    assert_eq!((apply(&mut i, &all_seen), &i.lake[&topic].passed[..]), (Outcome::Done, &[5][..]));
}

#[test]
fn two_keys_swap_their_names() {
    let (mut i, topic) = with_table();
    let column = |name: &str, key: &str, after: Option<i32>| NewLakeColumn {
        name: name.into(),
        path: vec![key.into()],
        kind: "long".into(),
        role: Some(if after.is_some() { LakeRole::Extra } else { LakeRole::Plain }),
        after,
        takes_name: after.is_some(),
        late: after.is_some(),
        details: Default::default(),
    };
    let columns = vec![
        column("x", "x", None),
        column("y", "y", None),
        column("x_2", "y", Some(100)),
        column("y_2", "x", Some(101)),
    ];
    assert_eq!(
        apply(
            &mut i,
            &Command::AddLakeColumns {
                sorts: Vec::new(),
                topic,
                have: 0,
                columns,
                passed: vec![],
                left_out: vec![],
                knows_passed: false
            }
        ),
        Outcome::Done
    );
    let commit = Command::CommitLakeTable {
        topic,
        base: 0,
        metadata: "m".into(),
        moves: vec![],
        dead_letters: None,
        rebuild: None,
        passed_to: None,
        settled: vec![102, 103],
        checked: None,
        arranged: None,
    };
    assert_eq!(apply(&mut i, &commit), Outcome::Done);
    let living = i.lake[&topic].columns.iter().filter(|c| !c.retired);
    let living: Vec<_> = living.map(|c| (c.name.as_str(), c.path[0].as_str(), c.role)).collect();
    let plain = [("x_2", "x", Some(LakeRole::Plain)), ("y_2", "y", Some(LakeRole::Plain))];
    let named = [("x", "y", Some(LakeRole::Extra)), ("y", "x", Some(LakeRole::Extra))];
    assert_eq!(living, [plain, named].concat());
}

#[test]
fn a_column_is_refused_whose_proposer_had_not_heard_of_all_that_was_passed_over() {
    let (mut i, topic) = with_table();
    let add = |have, names: &[&str], passed: &[u64], knows_passed| Command::AddLakeColumns {
        sorts: Vec::new(),
        topic,
        have,
        columns: names
            .iter()
            .map(|name| NewLakeColumn {
                name: name.to_string(),
                path: vec![name.to_string()],
                kind: "long".into(),
                ..NewLakeColumn::default()
            })
            .collect(),
        passed: passed.into(),
        left_out: vec![],
        knows_passed,
    };
    // One conversion passes a path over; another, which had begun before, gives it a column.
    assert_eq!(apply(&mut i, &add(0, &[], &[4], true)), Outcome::Done);
    assert_eq!(apply(&mut i, &add(0, &["fee"], &[], true)), Outcome::Refused(Refusal::LakePassed));
    assert_eq!(apply(&mut i, &add(0, &["fee"], &[0, 1], true)), Outcome::Refused(Refusal::LakePassed));
    assert_eq!(apply(&mut i, &add(0, &[], &[1], true)), Outcome::Done, "paths alone are always taken");
    assert_eq!(apply(&mut i, &add(0, &["fee"], &[5], true)), Outcome::Done);
    // Entries of released versions mean what they meant.
    assert_eq!(apply(&mut i, &add(1, &["old"], &[], false)), Outcome::Done);
    assert_eq!(i.lake[&topic].columns.len(), 2);
}

#[test]
fn a_table_begins_again_once_and_no_commit_to_the_lost_one_counts() {
    let (topic, broker) = (TopicId(Uuid([1; 16])), Broker { level: crate::LEVEL, ..Broker::default() });
    let mut i = Image { brokers: [(BrokerId(1), broker)].into(), ..Image::default() };
    let assignment = vec![vec![BrokerId(1)]];
    apply(&mut i, &Command::CreateTopic { name: "t".into(), id: topic, assignment, configs: vec![] });
    apply(&mut i, &Command::CreateLakeTable { topic, table: "t".into(), location: "l/t".into() });
    let commit = |i: &mut Image, base, from, start, to| {
        let moves =
            [LakeMove { partition: 0, from, start, to, leader_epoch: None, append_ms: None, rows: None }];
        commit_table(i, topic, base, "m", &moves, (None, None), (None, None, &[], None))
    };
    commit(&mut i, 0, None, 0, 10).unwrap();
    let again = Command::BeginLakeTableAgain { topic, generation: 0, location: "l/t".into() };
    assert_eq!(apply(&mut i, &again), Outcome::Done);
    let t = &i.lake[&topic];
    assert_eq!((&*t.table, &*t.location, &*t.metadata, t.offsets.len()), ("t", "l/t__01010101", "", 0));
    assert!(commit(&mut i, 1, None, 0, 20).is_err(), "it was built on the lost table");
    commit(&mut i, 2, None, 4, 20).unwrap();
    let before = i.lake.clone();
    apply(&mut i, &again);
    assert_eq!((&i.lake, &i.lake[&topic].gaps[&0], i.level), (&before, &vec![(0, 4)], crate::CLOSING_LEVEL));
}

#[test]
fn a_state_table_moves_by_versions_and_outlives_its_table_and_its_topic() {
    let (topic, broker) = (TopicId(Uuid([1; 16])), Broker { level: crate::LEVEL, ..Broker::default() });
    let mut i = Image { brokers: [(BrokerId(1), broker)].into(), ..Image::default() };
    let (assignment, configs) = (vec![vec![BrokerId(1)]], vec![("lake.latest".into(), "true".into())]);
    apply(&mut i, &Command::CreateTopic { name: "t".into(), id: topic, assignment, configs });
    apply(&mut i, &Command::CreateLakeTable { topic, table: "t".into(), location: "l/t".into() });
    let commit = |i: &mut Image, generation, version| {
        let next = LakeLatest { version, location: "l/t__latest".into(), ..LakeLatest::default() };
        apply(i, &Command::CommitLakeLatest { topic, generation, next }) == Outcome::Done
    };
    assert_eq!([2, 1, 1].map(|version| commit(&mut i, 0, version)), [false, true, false]);
    apply(&mut i, &Command::BeginLakeTableAgain { topic, generation: 0, location: "l/t".into() });
    assert!(i.lake[&topic].latest.as_ref().is_some_and(|l| l.table == "t_latest" && l.is_stale));
    assert_eq!([(0, 2), (1, 2), (1, 3)].map(|(g, version)| commit(&mut i, g, version)), [false, false, true]);
    topic_deleted(&mut i, topic, "t", false);
    assert!(commit(&mut i, 1, 4));
    assert_eq!(i.lake[&topic].latest.as_ref().unwrap().configs["lake.latest"], "true");
}

#[test]
fn a_table_keeps_lake_publish_however_its_topic_is_deleted() {
    let (topic, location) = (TopicId(Uuid([1; 16])), "l/t".to_string());
    let (table, close) = (
        Command::CreateLakeTable { topic, table: "t".into(), location },
        Command::CloseTopic { id: topic, at_ms: 0 },
    );
    let delete = Command::DeleteTopic { id: topic, drop_table: false };
    for (level, kept) in [(crate::PUBLISH_LEVEL, Some(false)), (crate::TYPES_LEVEL, None)] {
        for commands in [[&table, &delete], [&table, &close], [&close, &table]] {
            let mut i = Image {
                brokers: [(BrokerId(1), Broker { level, ..Broker::default() })].into(),
                ..Image::default()
            };
            let (assignment, configs) =
                (vec![vec![BrokerId(1)]], vec![("lake.publish".into(), "FALSE".into())]);
            apply(&mut i, &Command::CreateTopic { name: "t".into(), id: topic, assignment, configs });
            assert_eq!(i.level == crate::PUBLISH_LEVEL, kept.is_some());
            commands.iter().for_each(|command| assert_eq!(apply(&mut i, command), Outcome::Done));
            assert_eq!(i.lake[&topic].publish, kept, "{commands:?}");
        }
    }
}
