//! Returns the leadership of partitions to their preferred leaders.
//!
//! Invariant: a leadership moves only if its partition did not change between two checks, so a flapping broker gets none.
//!
//! Called by the controller.

use metadata::machine::candidate;
use metadata::{Command, Image};
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicPartition};
use std::collections::BTreeSet;

/// Most leaderships that move in one Raft entry.
const MOVES_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Balance {
    looked_ms: Option<i64>,
    /// Partitions whose preferred leader could have led at the last look, with their partition epochs.
    seen: BTreeSet<(TopicPartition, i32)>,
    due: Vec<(TopicPartition, LeaderEpoch)>,
}

impl Balance {
    /// The brokers in `aside` get no leadership.
    pub(super) fn tick(
        &mut self,
        now_ms: i64,
        every_ms: i64,
        image: &Image,
        aside: &BTreeSet<BrokerId>,
    ) -> Option<Command> {
        if self.looked_ms.is_none_or(|ms| now_ms.saturating_sub(ms) >= every_ms) {
            self.looked_ms = Some(now_ms);
            self.look(image, aside);
        }
        let partitions: Vec<_> = self.due.drain(..self.due.len().min(MOVES_MAX)).collect();
        (!partitions.is_empty()).then_some(Command::ElectLeaders { unclean: false, partitions })
    }

    fn look(&mut self, image: &Image, aside: &BTreeSet<BrokerId>) {
        let before = std::mem::take(&mut self.seen);
        self.due.clear();
        let is_due = |p| candidate(image, p, false).is_ok_and(|id| !aside.contains(&id));
        for topic in image.topics.values() {
            for (p, index) in topic.partitions.iter().zip(0..).filter(|(p, _)| is_due(*p)) {
                let id = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
                self.seen.insert((id, p.partition_epoch));
                if before.contains(&(id, p.partition_epoch)) {
                    self.due.push((id, p.leader_epoch));
                }
            }
        }
    }
}
