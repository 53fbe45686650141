//! The life of a mirror and its topics, command by command.

use super::*;
use crate::command::{ClosedEnd, Command, Outcome};
use crate::image::{Broker, LEVEL, MIRROR_LEVEL, Resource};
use crate::lake::saved;
use crate::machine;
use crate::security::{Acl, Kind, Op, SecurityChange};
use protocol::ids::{BrokerId, LeaderEpoch, TopicId};

const TOPIC: TopicId = TopicId(Uuid([1; 16]));
const FIRST_EPOCH: i32 = 100_003;

fn ask(image: &mut Image, change: MirrorChange) -> Outcome {
    machine::apply(image, &Command::Mirror { name: "m".into(), change })
}

fn change(image: &mut Image, change: TopicChange) {
    assert_eq!(ask(image, MirrorChange::Topic { topic: TOPIC, change }), Outcome::Done);
}

fn mirrored(image: &Image) -> &MirroredTopic {
    image.topics[&TOPIC].mirrored.as_deref().unwrap()
}

fn following() -> Image {
    let mut image = Image::default();
    machine::apply(
        &mut image,
        &Command::RegisterBroker { id: BrokerId(1), broker: Broker { level: LEVEL, ..Broker::default() } },
    );
    ask(&mut image, MirrorChange::Add { mirror: Box::default(), skipped_producer_ids: 1 << 40 });

    let create = Command::CreateTopic {
        name: "t".into(),
        id: TOPIC,
        assignment: vec![vec![BrokerId(1)]; 2],
        configs: Vec::new(),
    };
    let mirrored = MirroredTopic { mirror: "m".into(), first_epoch: FIRST_EPOCH, ..MirroredTopic::default() };
    ask(&mut image, MirrorChange::Create { create: create.into(), topic: TOPIC, mirrored: mirrored.into() });
    image
}

fn ended(partition: i32, epoch: i32) -> TopicChange {
    TopicChange::Ended {
        ends: vec![ClosedEnd { partition, leader_epoch: LeaderEpoch(epoch), start: 0, end: 9 }],
    }
}

#[test]
fn the_last_end_opens_a_promoted_topic_in_new_epochs() {
    let mut image = following();
    assert_eq!((image.level, image.next_producer_id), (MIRROR_LEVEL, 1 << 40));
    assert!(ask(&mut image, MirrorChange::Remove).refusal().is_some());

    change(&mut image, ended(1, FIRST_EPOCH));
    change(&mut image, TopicChange::Promote);
    change(&mut image, ended(0, FIRST_EPOCH));
    change(&mut image, ended(1, FIRST_EPOCH - 1));
    assert_eq!(
        image.topics[&TOPIC].mirrored_by(),
        Some("m"),
        "neither an early end counts, nor a former leader's"
    );

    change(&mut image, ended(1, FIRST_EPOCH));
    change(&mut image, TopicChange::Stop { why: "late".into() });
    assert_eq!(image.topics[&TOPIC].mirrored_by(), None);
    assert!(image.topics[&TOPIC].partitions.iter().all(|p| p.leader_epoch.0 == FIRST_EPOCH + 1));

    assert_eq!(ask(&mut image, MirrorChange::Remove), Outcome::Done);
    assert_eq!(mirrored(&image).partition(1).end, Some(9));
}

#[test]
fn each_missed_offset_counts_once() {
    let mut image = following();
    for (from, to) in [(5, 10), (5, 10), (5, 12), (20, 21)] {
        change(&mut image, TopicChange::Missed { partition: 0, from, to });
    }
    assert_eq!(mirrored(&image).partition(0).missed, 8);
}

#[test]
fn a_late_start_holds_for_each_first_topic_until_it_exists_and_for_no_other() {
    let mut image = following();
    let settings = MirrorSettings { start_latest: true, ..MirrorSettings::default() };
    let first_topics = ["a", "b"].map(String::from).into();
    ask(&mut image, MirrorChange::Alter { settings: settings.into(), login: String::new(), first_topics });

    ask(&mut image, MirrorChange::Began { topics: vec!["a".into()] });
    assert_eq!(
        ["a", "b", "later"].map(|topic| image.mirrors["m"].starts_latest(topic)),
        [false, true, false]
    );
    ask(&mut image, MirrorChange::Began { topics: vec!["b".into()] });
    assert!(!image.mirrors["m"].settings.start_latest);
}

#[test]
fn a_config_that_was_set_here_wins_until_it_is_deleted() {
    let mut image = following();
    let changes = |value: Option<&str>| vec![("retention.ms".to_string(), value.map(String::from))];
    let copy = |image: &mut Image, value| {
        change(image, TopicChange::Configs { changes: changes(Some(value)), is_source_compacted: false });
        image.topic_configs("t").unwrap()["retention.ms"].clone()
    };
    let set = |image: &mut Image, value| {
        machine::apply(
            image,
            &Command::AlterConfigs {
                resource: Resource::Topic("t".into()),
                topic: None,
                changes: changes(value),
            },
        )
    };

    assert_eq!([copy(&mut image, "1"), copy(&mut image, "2")], ["1", "2"]);
    set(&mut image, Some("2"));
    assert_eq!(copy(&mut image, "3"), "2");
    set(&mut image, None);
    assert_eq!(copy(&mut image, "3"), "3");
}

#[test]
fn only_copied_acls_are_removed() {
    let acl = |name: &str| Acl {
        kind: Kind::Topic,
        name: name.into(),
        is_prefix: false,
        principal: "User:ann".into(),
        host: "*".into(),
        op: Op::Read,
        allows: true,
    };
    let mut image = following();
    machine::apply(
        &mut image,
        &Command::Secure(SecurityChange::Acls { add: vec![acl("own")], remove: Vec::new() }),
    );

    let both = vec![acl("own"), acl("theirs")];
    ask(&mut image, MirrorChange::Acls { add: both.clone(), remove: Vec::new() });
    assert_eq!(image.security.acls.len(), 2);
    ask(&mut image, MirrorChange::Acls { add: Vec::new(), remove: both });
    assert_eq!(Vec::from_iter(image.security.acls.keys()), [&acl("own")]);
}

#[test]
fn saves_have_mirrors() {
    let before = following();
    let mut restored = Image::default();
    saved::apply_public(&mut restored, &saved::public(&before, &Image::default()).unwrap()).unwrap();
    assert_eq!((&restored.mirrors, mirrored(&restored)), (&before.mirrors, mirrored(&before)));

    let mut after = before.clone();
    machine::apply(&mut after, &Command::DeleteTopic { id: TOPIC, drop_table: false });
    ask(&mut after, MirrorChange::Remove);
    saved::apply_public(&mut restored, &saved::public(&after, &before).unwrap()).unwrap();
    assert!(restored.mirrors.is_empty());
}
