//! Plans for clusters whose followers catch up at once.

use super::*;
use metadata::machine::apply;
use metadata::{BrokerState, IsrChange, MOVES_LEVEL, Outcome};
use protocol::ids::{TopicId, Uuid};

const NO_TABLES: HasTable<'static> = &|_| false;
const TABLES: HasTable<'static> = &|_| true;

fn cluster(racks: &[&str]) -> Image {
    let broker = |rack: &&str| Broker {
        rack: Some(rack.to_string()).filter(|r| !r.is_empty()),
        raises: Some(true),
        ..Broker::default()
    };
    let brokers = (1..).map(BrokerId).zip(racks.iter().map(broker)).collect();
    Image { brokers, level: MOVES_LEVEL, sole_writer: Some(BrokerId(1)), ..Image::default() }
}

/// A topic whose partitions all have these replicas.
fn create(image: &mut Image, name: &str, partitions: usize, replicas: &[i32]) -> TopicId {
    let id = TopicId(Uuid([image.made as u8 + 1; 16]));
    let assignment = vec![replicas.iter().copied().map(BrokerId).collect(); partitions];
    let create = Command::CreateTopic { name: name.into(), id, assignment, configs: vec![] };
    assert_eq!(apply(image, &create), Outcome::Done);
    id
}

/// Applies the commands, lets all new replicas join, and returns how many these were.
fn carry_out(image: &mut Image, commands: impl IntoIterator<Item = Command>) -> usize {
    commands.into_iter().for_each(|c| assert_eq!(apply(image, &c), Outcome::Done));
    let mut copies = 0;
    for t in image.topics.clone().values() {
        for (p, index) in t.partitions.iter().zip(0..).filter(|(p, _)| p.moving.is_some()) {
            copies += p.adding.len();
            let change = IsrChange {
                partition: TopicPartition { topic: t.id, partition: PartitionIndex(index) },
                leader_epoch: p.leader_epoch,
                partition_epoch: p.partition_epoch,
                isr: p.replicas.iter().map(|b| (*b, 0)).collect(),
                successor: None,
            };
            apply(image, &Command::AlterPartitions { id: p.leader, epoch: 0, changes: vec![change] });
        }
    }
    assert_eq!(image.sums.moving, 0);
    copies
}

fn rebalanced(image: &mut Image, has_table: HasTable<'_>) -> usize {
    let plan = rebalance(image, has_table);
    let copies = carry_out(image, commands(&plan, false));
    assert_eq!(rebalance(image, has_table), [], "a second time has nothing to do");
    copies
}

fn loads(image: &Image) -> Vec<(usize, usize)> {
    image.brokers.keys().map(|id| image.sums.load(*id)).collect()
}

fn set(image: &mut Image, id: i32, change: impl FnOnce(&mut Broker)) {
    change(image.brokers.get_mut(&BrokerId(id)).unwrap());
}

#[test]
fn topics_grow_with_the_third_live_broker_and_spread_their_leaders() {
    let mut image = cluster(&[""; 3]);
    for name in ["t", crate::coordinator::route::OFFSETS_TOPIC] {
        let topic = create(&mut image, name, 1_500, &[1]);
        apply(&mut image, &Command::LetGrow { topic });
    }
    create(&mut image, "given", 3, &[2]);
    let held_by = |change: fn(&mut Broker)| {
        let mut image = image.clone();
        set(&mut image, 3, change);
        due(&image, TABLES).is_empty()
    };
    assert!(held_by(|b| b.state = BrokerState::Fenced) && held_by(|b| b.duty = Duty::Draining));
    assert!(held_by(|b| b.raises = Some(false)) && held_by(|b| b.raises = None));
    let commands = due(&image, TABLES);
    assert_eq!((commands.len(), carry_out(&mut image, commands)), (4, 6_000));
    assert_eq!(loads(&image), [(3_000, 1_001), (3_003, 1_001), (3_000, 1_001)]);
    assert!(!has_work(&image));
    assert_eq!(
        image.topic_configs(crate::coordinator::route::OFFSETS_TOPIC).unwrap()[Policy::UNCLEAN],
        "false"
    );
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic_and_nothing_else_moves() {
    let mut image = cluster(&[""; 4]);
    create(&mut image, "a", 12, &[1, 2, 3]);
    create(&mut image, "b", 12, &[1, 2, 3]);
    assert_eq!((rebalanced(&mut image, NO_TABLES), loads(&image)), (18, vec![(18, 6); 4]));
    for t in image.topics.values() {
        assert_eq!(t.partitions.iter().filter(|p| p.replicas.contains(&BrokerId(4))).count(), 9);
        assert!(t.partitions.iter().all(|p| p.leader == p.replicas[0]));
    }
}

#[test]
fn racks_and_the_sole_writer_count_more_than_load() {
    let mut image = cluster(&["a", "a", "a", "b"]);
    create(&mut image, "t", 9, &[2, 3]);
    let mut with_tables = image.clone();
    rebalanced(&mut image, NO_TABLES);
    assert_eq!(loads(&image).iter().map(|l| l.0).collect::<Vec<_>>(), [3, 3, 3, 9]);
    rebalanced(&mut with_tables, TABLES);
    assert_eq!(loads(&with_tables).iter().map(|l| l.0).collect::<Vec<_>>(), [9, 0, 0, 9]);
}

#[test]
fn a_broker_that_is_not_live_neither_gets_nor_gives() {
    let mut image = cluster(&[""; 4]);
    create(&mut image, "t", 8, &[1, 2]);
    [2, 4].into_iter().for_each(|id| set(&mut image, id, |b| b.state = BrokerState::Fenced));
    let plan = rebalance(&image, NO_TABLES);
    let targets: BTreeSet<Vec<i32>> = plan.iter().map(|m| m.to.iter().map(|b| b.0).collect()).collect();
    assert_eq!((plan.len(), targets), (4, [vec![3, 2]].into()));
}

#[test]
fn a_leaving_broker_is_emptied_evenly_and_then_removed() {
    let mut image = cluster(&[""; 5]);
    create(&mut image, "t", 6, &[5, 1, 2]);
    let (id, duty) = (BrokerId(5), Duty::Leaving);
    assert_eq!(may_drain(&image, id, TABLES), Ok(()));
    apply(&mut image, &Command::SetDuty { id, duty });
    let mut cancelled = image.clone();
    due(&image, TABLES).iter().for_each(|c| drop(apply(&mut cancelled, c)));
    assert_eq!(due(&cancelled, TABLES), [], "what moves is not planned again");
    let back = returning(&cancelled, id);
    assert_eq!((carry_out(&mut cancelled, commands(&back, false)), loads(&cancelled)), (0, loads(&image)));
    for _ in 0..2 {
        let commands = due(&image, TABLES);
        carry_out(&mut image, commands);
    }
    assert_eq!((loads(&image), has_work(&image)), (vec![(6, 1), (6, 1), (3, 2), (3, 2)], false));
}

#[test]
fn a_drain_spreads_the_leads_of_its_broker_and_changes_no_other() {
    let mut image = cluster(&[""; 4]);
    create(&mut image, "led", 9, &[4, 1, 2]);
    let followed = create(&mut image, "followed", 3, &[1, 2, 4]);
    apply(&mut image, &Command::SetDuty { id: BrokerId(4), duty: Duty::Draining });
    let commands = due(&image, NO_TABLES);
    assert_eq!(
        (carry_out(&mut image, commands), loads(&image)),
        (12, vec![(12, 4), (12, 4), (12, 4), (0, 0)])
    );
    assert!(image.topics[&followed].partitions.iter().all(|p| p.replicas[0] == BrokerId(1)));
}

#[test]
fn a_drain_that_cannot_end_is_refused_with_the_reason() {
    let mut image = cluster(&[""; 3]);
    create(&mut image, "two", 1, &[1, 2]);
    let why = |image: &Image, id, has_table| may_drain(image, BrokerId(id), has_table).err();
    assert_eq!((why(&image, 1, TABLES), why(&image, 1, NO_TABLES)), (Some(Obstacle::Lake(1)), None));
    assert_eq!(why(&image, 9, TABLES), Some(Obstacle::Unknown(9)));
    create(&mut image, "three", 1, &[1, 2, 3]);
    assert_eq!(
        why(&image, 3, TABLES),
        Some(Obstacle::TooFew { topic: "three".into(), replicas: 3, brokers: 2 })
    );
}

#[test]
fn brokers_of_one_machine_share_the_rate_unless_copies_are_lacking() {
    // Broker 5 is on another machine.
    let mut image = cluster(&["", "", "", "", "far"]);
    let beside = |image: &Image| [2, 3, 5].map(|n| copying_beside(image, BrokerId(n), |b| b.rack.is_none()));
    let begin = |image: &mut Image, name: &str, to: &[i32]| {
        let partition =
            TopicPartition { topic: create(image, name, 1, &[1, 4]), partition: PartitionIndex(0) };
        let to = to.iter().copied().map(BrokerId).collect();
        let moves = vec![Reassignment { partition, partition_epoch: 0, to, elects: false }];
        assert_eq!(apply(image, &Command::MoveReplicas { moves, is_given: true }), Outcome::Done);
    };
    begin(&mut image, "a", &[1, 2]);
    begin(&mut image, "b", &[1, 5]);
    assert_eq!(beside(&image), [0, 1, 0]);
    begin(&mut image, "c", &[1, 3]);
    assert_eq!(beside(&image), [1, 1, 0]);
    let fenced = |n| {
        let mut image = image.clone();
        apply(&mut image, &Command::FenceBroker { id: BrokerId(n), epoch: 0 });
        beside(&image)
    };
    assert_eq!(
        [fenced(3), fenced(4)],
        [[0; 3]; 2],
        "one that is away copies nothing, and its replicas are lacking"
    );
    let mut stuck = image.clone();
    let id = stuck.topic("c").unwrap().id;
    let mut topic = Topic::clone(&stuck.topics[&id]);
    topic.partitions[0].leader = metadata::NO_LEADER;
    stuck.topics.insert(id, topic.into());
    assert_eq!(beside(&stuck), [0, 1, 0], "without a leader there is nothing to copy");
    let mut half = image.clone();
    let mut topic = Topic::clone(half.topic("c").unwrap());
    topic.partitions[0].isr.push(BrokerId(3));
    half.topics.insert(id, topic.into());
    assert_eq!(beside(&half), [0, 1, 0], "nor has a new replica that is in sync and waits for others");
    begin(&mut image, "grows", &[1, 4, 2]);
    assert_eq!(beside(&image), [0, 1, 0]);
}
