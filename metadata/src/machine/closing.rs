//! Closed topics: deleted for clients, but with their logs kept until their tables have every record.
//!
//! A closed topic stays in the image under another name, so that its replication, elections and conversions go on as usual.
//!
//! Invariants:
//! - The topic is removed in the entry that completes its table.
//! - If it is given up earlier, the table records the missing offsets as gaps.
//!
//! Called by `apply`.

use super::{brokers, topics};
use crate::command::{ClosedEnd, Outcome, Refusal};
use crate::image::{CLOSING_LEVEL, Image, Resource, Topic};
use crate::lake::{repair, tables};
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use wrong::Rule;

/// What is known of a closed topic beyond its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closed {
    /// The name that it had.
    pub name: String,
    /// When it was deleted, in milliseconds since 1970. Transactions that were committed by then still reach it.
    pub at_ms: i64,
    /// The offsets [log start, end) of each partition whose leader has told them.
    pub ends: BTreeMap<i32, (i64, i64)>,
}

/// Whether all brokers support closed topics.
pub fn may_close(image: &Image) -> bool {
    brokers::all_know(image, CLOSING_LEVEL).is_ok()
}

pub(super) fn close(image: &mut Image, id: TopicId, at_ms: i64) -> Result<Outcome, Refusal> {
    topics::open(image, id)?;
    brokers::raise_level(image, CLOSING_LEVEL)?;
    let old = topics::open(image, id)?.clone();
    let mut configs = image.topic_configs(&old.name).map(|c| (**c).clone()).unwrap_or_default();
    // Pinned, because nobody could alter this topic's config if a broker default switched the table off.
    configs.insert("lake.mode".into(), "copy".into());
    // No consumer reads it any more. The brokers' defaults did not count for it, and must not begin to.
    if let Some(cold) = image.cold.get(&id).cloned() {
        // Its logs do not tell where consumers began.
        if cold.partitions.iter().any(|p| p.is_open) {
            repair::remember_first(image, id, cold.partitions.iter().map(|p| p.first).collect());
        }
        configs.remove(crate::COLD_CONFIG);
        for (name, value) in [("cleanup.policy", "delete"), ("retention.bytes", "-1")] {
            configs.insert(name.into(), value.into());
        }
    }
    tables::topic_deleted(image, id, &old.name, false);
    topics::take_out(image, &old);
    let topic = Topic {
        name: format!("{} (deleted {id})", old.name),
        grows: false,
        mirrored: None,
        ..(*old).clone()
    };
    image.sums.add(&topic);
    image.names.insert(topic.name.clone(), id);
    image.set_configs(Resource::Topic(topic.name.clone()), configs);
    image.topics.insert(id, Arc::new(topic));
    image.closed.insert(id, Arc::new(Closed { name: old.name.clone(), at_ms, ends: BTreeMap::new() }));
    Ok(Outcome::Done)
}

pub(super) fn tell_ends(image: &mut Image, id: TopicId, ends: &[ClosedEnd]) -> Result<Outcome, Refusal> {
    let topic = image.topics.get(&id).ok_or(Refusal::UnknownTopic)?;
    let closed = image.closed.get_mut(&id).ok_or(Refusal::UnknownTopic)?;
    let is_current =
        |e: &&ClosedEnd| topic.partition(e.partition).is_some_and(|p| p.leader_epoch == e.leader_epoch);
    Arc::make_mut(closed)
        .ends
        .extend(ends.iter().filter(is_current).map(|e| (e.partition, (e.start, e.end))));
    release_if_complete(image, id);
    Ok(Outcome::Done)
}

/// For each partition, the offsets [from, to) that the table lacks, and whether the log has any record. `to` is `i64::MAX` if the
/// end is unknown.
fn lacking(image: &Image, id: TopicId) -> impl Iterator<Item = (i32, i64, i64, bool)> {
    let (table, closed) = (image.lake.get(&id), image.closed.get(&id));
    let count = image.topics.get(&id).map_or(0, |t| t.partitions.len() as i32);
    (0..count).filter_map(move |partition| {
        let (start, end) = closed?.ends.get(&partition).copied().unwrap_or((0, i64::MAX));
        let from = table.and_then(|t| t.offsets.get(&partition)).copied().unwrap_or(start);
        (from < end).then_some((partition, from, end, start < end))
    })
}

/// Removes a closed topic if its table is complete. Call it after anything that may have completed a table.
pub(crate) fn release_if_complete(image: &mut Image, id: TopicId) {
    let may_go = |(_, _, to, is_in_log): (i32, i64, i64, bool)| {
        !is_in_log || (to < i64::MAX && wrong::is(Rule::ClosedLogGoesEarly))
    };
    if image.closed.contains_key(&id) && lacking(image, id).all(may_go) {
        release(image, id);
    }
}

pub(crate) fn give_up(image: &mut Image, id: TopicId) -> Result<Outcome, Refusal> {
    image.closed.get(&id).ok_or(Refusal::UnknownTopic)?;
    release(image, id);
    Ok(Outcome::Done)
}

/// Where the logs of a closed topic begin; `None` if its table tells as much, so that the level need not rise.
fn log_starts(image: &Image, id: TopicId) -> Option<Vec<i64>> {
    let ends = &image.closed.get(&id)?.ends;
    let count = image.topics.get(&id)?.partitions.len() as i32;
    let starts: Vec<i64> = (0..count).map(|index| ends.get(&index).map_or(0, |(start, _)| *start)).collect();
    let last_with_rows = *image.lake.get(&id)?.offsets.keys().next_back()?;
    (last_with_rows + 1 < count || starts.iter().any(|start| *start > 0)).then_some(starts)
}

fn release(image: &mut Image, id: TopicId) {
    if let Some(starts) = log_starts(image, id) {
        repair::remember_first(image, id, starts);
    }
    let gaps: Vec<_> = lacking(image, id).map(|(partition, from, to, _)| (partition, from, to)).collect();
    tables::add_gaps(image, id, &gaps);
    image.closed.remove(&id);
    if let Some(topic) = image.topics.get(&id).cloned() {
        topics::take_out(image, &topic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, LakeMove};
    use crate::image::{Broker, LEVEL};
    use crate::machine::apply;
    use protocol::ids::{BrokerId, LeaderEpoch, Uuid};

    const T: TopicId = TopicId(Uuid([1; 16]));

    fn create(n: u8) -> Command {
        let (id, configs) = (TopicId(Uuid([n; 16])), vec![("lake.format".into(), "raw".into())]);
        Command::CreateTopic { name: "t".into(), id, assignment: vec![vec![BrokerId(1)]; 2], configs }
    }

    fn table() -> Command {
        Command::CreateLakeTable { topic: T, table: "t".into(), location: "l/t".into() }
    }

    /// Topic t has two partitions and a table.
    fn image(level: u32) -> Image {
        let mut image = Image {
            brokers: [(BrokerId(1), Broker { level, ..Broker::default() })].into(),
            ..Image::default()
        };
        apply(&mut image, &Command::Many(vec![create(1), table()]));
        image
    }

    fn closed() -> Image {
        let mut image = image(LEVEL);
        assert_eq!(apply(&mut image, &Command::CloseTopic { id: T, at_ms: 0 }), Outcome::Done);
        image
    }

    fn tell(image: &mut Image, partition: i32, epoch: i32, (start, end): (i64, i64)) {
        let ends = vec![ClosedEnd { partition, leader_epoch: LeaderEpoch(epoch), start, end }];
        apply(image, &Command::EndClosedTopic { id: T, ends });
    }

    fn commit(image: &mut Image, partition: i32, to: i64) -> Outcome {
        let (base, from) = (image.lake[&T].version, image.lake[&T].offsets.get(&partition).copied());
        let moves = vec![LakeMove {
            partition,
            from,
            start: from.unwrap_or(0),
            to,
            leader_epoch: None,
            append_ms: None,
            rows: None,
        }];
        let (metadata, settled) = ("m".into(), Vec::new());
        let commit = Command::CommitLakeTable {
            topic: T,
            base,
            metadata,
            moves,
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            checked: None,
            arranged: None,
            settled,
        };
        apply(image, &commit)
    }

    #[test]
    fn the_name_is_free_at_once_and_the_logs_stay_until_the_last_row() {
        let mut i = closed();
        assert!(i.topic("t").is_none() && i.topics[&T].is_closed() && i.deleted == [T]);
        assert_eq!(i.topic_configs(&i.topics[&T].name).unwrap()["lake.format"], "raw");
        assert_eq!((apply(&mut i, &create(2)), i.lake[&T].table.as_str()), (Outcome::Done, "t__01010101"));
        for late in
            [Command::CloseTopic { id: T, at_ms: 0 }, Command::DeleteTopic { id: T, drop_table: true }]
        {
            assert_eq!(apply(&mut i, &late), Outcome::Refused(Refusal::UnknownTopic));
        }
        tell(&mut i, 0, 0, (0, 9));
        commit(&mut i, 0, 9);
        tell(&mut i, 1, 7, (0, 0));
        assert!(i.topics.contains_key(&T), "only the leader knows that a partition is empty");
        tell(&mut i, 1, 0, (0, 5));
        commit(&mut i, 1, 4);
        assert_eq!(serde_json::from_str::<Image>(&serde_json::to_string(&i).unwrap()).unwrap().loaded(), i);
        commit(&mut i, 1, 5);
        assert!(i.closed.is_empty() && i.lake[&T].gaps.is_empty() && i.deleted == [T]);
        assert_eq!((i.topics.len(), i.names.len(), i.configs.len(), i.sums.partitions), (1, 1, 1, 2));
    }

    #[test]
    fn what_the_table_never_gets_is_a_gap() {
        let mut i = closed();
        commit(&mut i, 0, 3);
        tell(&mut i, 0, 0, (0, 9));
        let mut given_up = i.clone();
        apply(&mut given_up, &Command::GiveUpTopic { id: T });
        assert!(commit(&mut given_up, 0, 9).refusal().is_some(), "the gap would be wrong");
        assert_eq!(given_up.lake[&T].gaps, [(0, vec![(3, 9)]), (1, vec![(0, i64::MAX)])].into());
        tell(&mut i, 0, 0, (9, 9));
        tell(&mut i, 1, 0, (4, 4));
        assert_eq!(
            (i.topics.len(), &i.lake[&T].gaps),
            (0, &[(0, vec![(3, 9)])].into()),
            "the log lost it first"
        );
    }

    #[test]
    fn a_table_that_begins_afterwards_leaves_the_name_to_the_next_topic() {
        let mut i = image(LEVEL);
        i.lake = Default::default();
        i = i.loaded();
        apply(&mut i, &Command::Many(vec![Command::CloseTopic { id: T, at_ms: 0 }, table()]));
        assert_eq!((i.lake[&T].table.as_str(), i.lake[&T].topic.as_str()), ("t__01010101", "t"));
    }

    #[test]
    fn an_older_broker_holds_it_back() {
        let mut i = image(CLOSING_LEVEL - 1);
        let before = i.clone();
        assert!(
            apply(&mut i, &Command::CloseTopic { id: T, at_ms: 0 }).refusal().is_some()
                && i == before
                && !may_close(&i)
        );
    }
}
