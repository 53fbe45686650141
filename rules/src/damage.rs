//! What is done about a damaged range of a replica's log, and when a log is scanned for such ranges.
//!
//! Invariants:
//! - A replica discards its log only when a member of the ISR has just found its own whole log sound.
//! - Records are given up only when every other replica has answered.
//!
//! Driven by the server's `heal`.

use protocol::ids::{BrokerId, TopicPartition};
use wrong::Rule;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask this replica for the batches, and write them over the range.
    Mend(BrokerId),
    /// Ask this member of the ISR to scan its whole log.
    Vouch(BrokerId),
    /// The range is sound again.
    Done,
    /// Leave the ISR, and copy the leader's log.
    CopyAnew,
    /// No sound copy exists.
    GiveUp,
    /// A replica that may have one did not answer.
    Wait,
}

/// The other replica's answer to `Mend` or `Vouch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    Yes,
    /// It lacks the offsets, or is damaged itself.
    No,
    /// It has the offsets in other batches, as after compaction.
    Unfit,
    Nothing,
}

/// The remedies for one range, the cheapest first.
#[derive(Debug)]
pub struct Search {
    /// The steps still to try; the next is last.
    left: Vec<Step>,
    missed: bool,
}

impl Search {
    /// `others` are the other replicas, each with whether it is a live member of the ISR.
    pub fn new(others: &[(BrokerId, bool)]) -> Search {
        let members = others.iter().filter(|(_, is_member)| *is_member).map(|(id, _)| *id);
        let rest = others.iter().filter(|(_, is_member)| !is_member).map(|(id, _)| *id);
        let left =
            members.clone().chain(rest).map(Step::Mend).chain(members.map(Step::Vouch)).rev().collect();
        Search { left, missed: false }
    }

    pub fn step(&self) -> Step {
        self.left.last().copied().unwrap_or(if self.missed { Step::Wait } else { Step::GiveUp })
    }

    pub fn heard(&mut self, heard: Heard) {
        match (self.left.pop(), heard) {
            (Some(Step::Mend(_)), Heard::Yes) => self.left = vec![Step::Done],
            (Some(Step::Vouch(_)), Heard::Yes) => self.left = vec![Step::CopyAnew],
            (Some(Step::Vouch(_)), Heard::No) if wrong::is(Rule::LastSoundReplicaGivesUp) => {
                self.left = vec![Step::CopyAnew]
            }
            // This replica may vouch once it is back in the ISR. A replica that lacks the offsets never rejoins, so it is not
            // awaited.
            (Some(Step::Mend(id)), Heard::Unfit) => self.missed |= !self.left.contains(&Step::Vouch(id)),
            _ => self.missed |= heard == Heard::Nothing,
        }
    }
}

/// Whether a replica's scan time is after `after_ms` and not after `now_ms`. Each replica has one fixed moment in every
/// `interval_ms` of the wall clock, so nothing has to be stored, and a restart neither repeats scans nor puts them off.
pub fn is_due(id: TopicPartition, me: BrokerId, interval_ms: i64, after_ms: i64, now_ms: i64) -> bool {
    let mix =
        |sum: u64, byte: u8| (sum.rotate_left(23) ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bytes = id.topic.0.0.into_iter().chain(id.partition.0.to_be_bytes()).chain(me.0.to_be_bytes());
    let interval_ms = interval_ms.max(1);
    let moment_ms = (bytes.fold(0, mix) >> 1) as i64 % interval_ms;
    let round = |ms: i64| ms.saturating_sub(moment_ms).div_euclid(interval_ms);
    round(now_ms) > round(after_ms)
}

#[cfg(test)]
mod tests {
    use super::Heard::{No, Nothing, Unfit, Yes};
    use super::*;
    use protocol::ids::{PartitionIndex, TopicId};

    const A: BrokerId = BrokerId(2);
    const B: BrokerId = BrokerId(3);

    fn steps(others: &[(BrokerId, bool)], answers: &[Heard]) -> Vec<Step> {
        let mut search = Search::new(others);
        let mut all = vec![search.step()];
        for answer in answers {
            search.heard(*answer);
            all.push(search.step());
        }
        all
    }

    #[test]
    fn batches_are_taken_from_anybody_but_only_a_member_is_copied() {
        let others = [(A, false), (B, true)];
        assert_eq!(steps(&others, &[Nothing, Yes]), [Step::Mend(B), Step::Mend(A), Step::Done]);
        assert_eq!(steps(&others, &[Unfit, No, Yes])[2..], [Step::Vouch(B), Step::CopyAnew]);
        assert_eq!(steps(&others, &[No, Unfit, No])[3], Step::Wait);
        assert_eq!(steps(&others, &[Unfit, No, No])[3], Step::GiveUp, "a new disk is not waited for");
    }

    #[test]
    fn silence_gives_up_neither_the_log_nor_its_records() {
        let others = [(A, true), (B, true)];
        assert_eq!(steps(&others, &[No; 4])[4], Step::GiveUp);
        for silent in 0..4 {
            let answers: Vec<_> = (0..4).map(|n| if n == silent { Nothing } else { No }).collect();
            assert_eq!(steps(&others, &answers)[4], Step::Wait);
        }
        assert_eq!(steps(&[], &[]), [Step::GiveUp]);
    }

    #[test]
    fn each_replica_has_one_turn_in_an_interval_and_they_are_spread() {
        let turns = |partition| {
            let id = TopicPartition { topic: TopicId::default(), partition: PartitionIndex(partition) };
            (0..7)
                .filter(|day| is_due(id, A, 7_000, 123 + day * 1_000, 1_123 + day * 1_000))
                .collect::<Vec<_>>()
        };
        let all: Vec<_> = (0..700).map(turns).collect();
        assert!(all.iter().all(|days| days.len() == 1));
        assert!((0..7).all(|day| all.iter().filter(|days| days[0] == day).count() > 50));
    }
}
