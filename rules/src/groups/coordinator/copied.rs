//! Offsets that a mirror has copied from another cluster.
//!
//! Invariant: a mirror replaces only offsets that are absent or were copied, so a consumer that has committed here is never moved.
//! The exception is an offset from before a topic's adoption: its group has gone on at the source if it is further there.

use super::Coordinator;
use super::calls::CommitItem;
use crate::clock::Now;
use crate::groups::offsets::COPIED_EPOCH;
use protocol::ErrorCode;
use wrong::Rule;

impl<T> Coordinator<T> {
    /// Leaves the items that a mirror may commit. The group may have members, because they may read other topics here.
    pub(super) fn keep_replaceable(
        &mut self,
        now: Now,
        group: &str,
        items: &mut Vec<CommitItem>,
    ) -> Result<(), ErrorCode> {
        let topics = self.topics.clone();
        let offsets = &self.group_mut(group, now).offsets;
        items.retain(|item| {
            let Some(before) = offsets.get(&item.topic, item.partition) else { return true };
            let is_of_former_time = topics.adopted_ms(&item.topic).is_some_and(|ms| before.commit_ms <= ms);
            let is_copied = before.leader_epoch == COPIED_EPOCH || wrong::is(Rule::LocalCommitReplaced);
            is_copied || (is_of_former_time && item.offset > before.offset)
        });

        // Whose commit that is, and whether it will count, is known only later.
        let undecided = self.in_flight.with(group, self.pending.keys(group).into_iter().collect(), |_| true);
        let is_undecided =
            |item: &CommitItem| undecided.binary_search(&(item.topic.clone(), item.partition)).is_ok();
        if items.iter().any(is_undecided) { Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::Outcome;
    use crate::groups::GroupConfig;
    use crate::groups::coordinator::{CommitRequest, Effect, Reply, Request};

    const NOW: Now = Now { mono_ms: 0, wall_ms: 100 };

    fn commit(coordinator: &mut Coordinator<()>, offset: i64, leader_epoch: i32) -> Vec<Effect<()>> {
        let items = vec![CommitItem {
            topic: "t".into(),
            partition: 0,
            offset,
            leader_epoch,
            metadata: String::new(),
        }];
        let request = CommitRequest { generation: -1, retention_ms: -1, items, ..CommitRequest::default() };

        let mut effects = Vec::new();
        coordinator.request(NOW, Request::Commit { group: "g".into(), request }, (), &mut effects);
        effects
    }

    /// Returns the offset that counts afterwards.
    fn store(coordinator: &mut Coordinator<()>, effects: Vec<Effect<()>>) -> i64 {
        for effect in effects {
            if let Effect::Append { number, .. } = effect {
                coordinator.finish(
                    NOW,
                    number,
                    Outcome::Stored { base_offset: number as i64 },
                    &mut Vec::new(),
                );
            }
        }
        coordinator.groups["g"].offsets.get("t", 0).unwrap().offset
    }

    fn adopt(coordinator: &mut Coordinator<()>, adopted_ms: i64) {
        let id = protocol::ids::TopicId(protocol::Uuid([1; 16]));
        let mirrored = Some(metadata::MirroredTopic { adopted_ms, ..Default::default() }.into());
        let partitions = vec![metadata::Partition::new(&[protocol::ids::BrokerId(1)])];
        let topic = metadata::Topic { grows: false, mirrored, id, name: "t".into(), partitions, number: 0 };

        let mut image = metadata::Image::default();
        image.names.insert("t".into(), id);
        image.topics.insert(id, topic.into());
        coordinator.follow(&image.into());
    }

    #[test]
    fn an_offset_from_before_an_adoption_follows_the_source_forwards() {
        for (adopted_ms, theirs, expected) in [(150, 9, 9), (150, 5, 7), (50, 9, 7)] {
            let mut coordinator = Coordinator::new(GroupConfig::default(), 3, 1 << 20);
            let own = commit(&mut coordinator, 7, -1);
            store(&mut coordinator, own);

            adopt(&mut coordinator, adopted_ms);
            let copied = commit(&mut coordinator, theirs, COPIED_EPOCH);
            assert_eq!(store(&mut coordinator, copied), expected);
        }
    }

    #[test]
    fn a_consumer_that_has_committed_here_is_never_moved() {
        let mut coordinator = Coordinator::new(GroupConfig::default(), 3, 1 << 20);
        for offset in [5, 3] {
            let copied = commit(&mut coordinator, offset, COPIED_EPOCH);
            assert_eq!(store(&mut coordinator, copied), offset);
        }

        let own = commit(&mut coordinator, 7, -1);
        let meanwhile = commit(&mut coordinator, 9, COPIED_EPOCH);
        assert!(matches!(
            meanwhile[..],
            [Effect::Reply((), Reply::Code(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))]
        ));
        assert_eq!(store(&mut coordinator, own), 7);

        let later = commit(&mut coordinator, 9, COPIED_EPOCH);
        assert_eq!(store(&mut coordinator, later), 7);

        wrong::set(Some(Rule::LocalCommitReplaced), None);
        let wrong = commit(&mut coordinator, 9, COPIED_EPOCH);
        assert_eq!(store(&mut coordinator, wrong), 9);
    }
}
