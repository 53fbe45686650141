//! What `apply` takes and refuses for a cold topic.

use super::*;
use crate::machine::apply;
use crate::{Broker, Command, Resource, SaveChange};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition, Uuid};

const T: TopicId = TopicId(Uuid([7; 16]));
const ID: TopicPartition = TopicPartition { topic: T, partition: PartitionIndex(0) };

fn with_topic(configs: &[(&str, &str)]) -> Image {
    let mut image = Image::default();
    image.brokers.insert(BrokerId(1), Broker { level: crate::LEVEL, ..Broker::default() });
    let configs = configs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let topic =
        Command::CreateTopic { name: "t".into(), id: T, assignment: vec![vec![BrokerId(1)]], configs };
    assert_eq!(apply(&mut image, &topic).refusal(), None);
    apply(&mut image, &Command::CreateLakeTable { topic: T, table: "t".into(), location: "l/t".into() });
    image
}

fn cold() -> Image {
    with_topic(&[(COLD_CONFIG, "true")])
}

fn set(image: &mut Image, key: &str, value: &str) -> bool {
    let (resource, changes) = (Resource::Topic("t".into()), vec![(key.into(), Some(value.into()))]);
    apply(image, &Command::AlterConfigs { resource, topic: Some(T), changes }).refusal().is_none()
}

fn proven(base: i64, end: i64) -> Option<LakeRows> {
    Some(LakeRows { base, end, proof: Some(vec![(0, base)]) })
}

fn commit(image: &mut Image, rows: Option<(i64, i64, Option<LakeRows>)>, checked: Option<Checked>) -> bool {
    let (from, leader_epoch) = (image.lake[&T].offsets.get(&0).copied(), Some(LeaderEpoch(0)));
    let step =
        |(start, to, rows)| LakeMove { partition: 0, from, start, to, leader_epoch, append_ms: None, rows };
    let (base, moves) = (image.lake[&T].version, Vec::from_iter(rows.map(step)));
    tables::commit_table(image, T, base, "m", &moves, (None, None), (None, None, &[], checked.as_ref()))
        .is_ok()
}

fn add(image: &mut Image, start: i64, to: i64, rows: Option<LakeRows>) -> bool {
    commit(image, Some((start, to, rows)), Some(Checked::default()))
}

fn change(image: &mut Image, change: ColdChange) {
    assert_eq!(apply(image, &Command::Cold { topic: T, change }), Outcome::Done);
}

fn delete(image: &mut Image, below: i64) {
    change(image, ColdChange::Delete { below: vec![(0, LeaderEpoch(0), below)], is_asked: true });
}

#[test]
fn rows_need_a_proof_and_leave_no_hole() {
    let mut i = cold();
    assert!(!add(&mut i, 0, 10, None));
    assert!(!add(&mut i, 0, 10, Some(LakeRows { base: 0, end: 10, proof: None })));
    assert!(!commit(&mut i, None, None), "a merge must be read back");
    assert!(add(&mut i, 0, 10, proven(0, 8)));
    assert!(!add(&mut i, 10, 20, proven(10, 20)), "the last file ends at 8");
    assert!(add(&mut i, 10, 20, proven(8, 20)));
    assert!(!add(&mut i, 25, 30, proven(25, 30)));
    delete(&mut i, 25);
    assert!(add(&mut i, 25, 30, proven(25, 30)), "nobody may read the gap");
}

#[test]
fn no_row_expires_that_consumers_may_read() {
    let mut i = cold();
    assert!(add(&mut i, 0, 10, proven(0, 10)));
    delete(&mut i, 5);
    let expired = |below| Some(Checked { expired: vec![(0, below)], ..Checked::default() });
    assert!(!commit(&mut i, None, expired(6)) && commit(&mut i, None, expired(5)));
    change(&mut i, ColdChange::WantHistory);
    let step = Proven {
        partition: 0,
        was: 0,
        from: 0,
        blank_to: None,
        first: Some(First::BackTo(0)),
        last_epoch: None,
    };
    let since = i.cold[&T].since;
    change(&mut i, ColdChange::Prove { since, steps: vec![step], ends_history: true });
    assert_eq!(i.open_cold(ID).unwrap().first, 5, "history ends at the expired rows");
}

#[test]
fn a_save_releases_only_what_was_committed_when_it_was_announced() {
    let (mut i, id) = (cold(), Uuid([1; 16]));
    assert!(add(&mut i, 0, 10, proven(0, 10)));
    apply(&mut i, &Command::Save(SaveChange::Begin { id }));
    assert!(add(&mut i, 10, 20, proven(10, 20)));
    apply(&mut i, &Command::Save(SaveChange::Begin { id }));
    assert_eq!(i.saved_offset(ID), 0);
    apply(&mut i, &Command::Save(SaveChange::End { id, number: 1, at_ms: 0 }));
    assert_eq!((i.saved_offset(ID), i.published_table(T).unwrap().version), (10, 1));
    assert!(crate::lake::saves::has_unsaved_table(&i));
    let id = Uuid([2; 16]);
    apply(&mut i, &Command::Save(SaveChange::Begin { id }));
    apply(&mut i, &Command::Save(SaveChange::End { id, number: 2, at_ms: 0 }));
    assert!(i.saved_offset(ID) == 20 && !crate::lake::saves::has_unsaved_table(&i));
}

#[test]
fn two_brokers_cannot_each_set_one_half_of_a_conflict() {
    let mut i = with_topic(&[]);
    assert!(i.level < COLD_LEVEL && set(&mut i, "retention.bytes", "5") && !set(&mut i, COLD_CONFIG, "true"));
    assert!(set(&mut i, "retention.bytes", "-1") && set(&mut i, COLD_CONFIG, "true"));
    assert!(i.level == COLD_LEVEL && i.open_cold(ID).is_none(), "its older files are not proven yet");
    assert!(!set(&mut i, "retention.bytes", "5") && !set(&mut i, COLD_CONFIG, "false"));
    assert!(set(&mut i, "retention.ms", "100") && !set(&mut i, "lake.retention.ms", "99"));
    assert!(set(&mut i, DELETE_ON_DISABLE, "true") && set(&mut i, COLD_CONFIG, "false") && i.cold.is_empty());
}

#[test]
fn no_row_loses_its_order_that_consumers_may_read() {
    let mut i = cold();
    assert!(add(&mut i, 0, 10, proven(0, 10)));
    delete(&mut i, 5);
    let below = |below| Some(Checked { unordered: Some(vec![(0, below)]), ..Checked::default() });
    assert!(!commit(&mut i, None, below(6)) && commit(&mut i, None, below(5)));
    assert_eq!(i.open_cold(ID).unwrap().proven_from, 5, "history must prove those offsets again");
    change(&mut i, ColdChange::WantHistory);
    assert!(!commit(&mut i, None, below(0)) && commit(&mut i, None, Some(Checked::default())));
}

fn partition_by(image: &mut Image, columns: &[i32], log: Option<&str>) -> Result<Outcome, Refusal> {
    let log = log.map(|metadata| crate::DeadLetters {
        table: "t_log".into(),
        location: "l/t__log".into(),
        metadata: metadata.into(),
    });
    let (base, arranged) =
        (image.lake[&T].version, crate::LakeArranged { partition_columns: columns.into(), log });
    tables::commit_table(image, T, base, "m", &[], (None, Some(&arranged)), (None, None, &[], None))
}

fn add_column(image: &mut Image, after: Option<i32>) -> Result<Outcome, Refusal> {
    let column = crate::NewLakeColumn { after, takes_name: after.is_some(), ..Default::default() };
    tables::add_columns(image, T, image.lake[&T].columns.len(), &[column], (&[], false), (&[], &[]))
}

#[test]
fn a_column_either_partitions_or_widens() {
    let mut i = with_topic(&[]);
    assert!(
        add_column(&mut i, None).is_ok()
            && add_column(&mut i, None).is_ok()
            && add_column(&mut i, Some(101)).is_ok()
    );
    assert_eq!(
        (partition_by(&mut i, &[101], None), i.level < crate::ARRANGE_LEVEL),
        (Err(Refusal::LakePartitionColumn), true)
    );
    assert_eq!((partition_by(&mut i, &[100], None), i.level), (Ok(Outcome::Done), crate::ARRANGE_LEVEL));
    assert_eq!(add_column(&mut i, Some(100)), Err(Refusal::LakePartitionColumn));
    wrong::set(Some(Rule::PartitionColumnWidens), None);
    assert!(add_column(&mut i.clone(), Some(100)).is_ok());
    wrong::set(None, None);
    assert!(partition_by(&mut i, &[], None).is_ok() && add_column(&mut i, Some(100)).is_ok());
}

#[test]
fn the_log_table_stays_through_commits_and_is_renamed_with_its_table() {
    let mut i = with_topic(&[]);
    assert!(partition_by(&mut i, &[], Some("m1")).is_ok() && partition_by(&mut i, &[], None).is_ok());
    assert!(i.lake[&T].log().unwrap().metadata == "m1" && i.sums.has_name("t_log"));
    apply(&mut i, &Command::DeleteTopic { id: T, drop_table: false });
    assert_eq!(i.lake[&T].log().unwrap().table, format!("{}_log", i.lake[&T].table));
    assert!(!i.sums.has_name("t_log"));
}
