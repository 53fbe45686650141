//! Finds transactions that are open in a partition although no coordinator will end them, and says how they are to end.
//!
//! Invariants:
//! - Age is measured on the leader's own monotonic clock.
//! - Nothing is judged unless the leader of every partition of `__transaction_state` has answered.
//! - A verdict is carried out only when it is given twice in a row, an interval apart.
//!
//! Driven by the broker's `transactions::hanging`.

use super::state::TxnState;
use crate::coordinator::route::TRANSACTIONS_TOPIC;
use crate::partition::producer::{MarkerOf, ProducerView};
use metadata::Image;
use protocol::ids::{BrokerId, TopicPartition};
use protocol::records::Marker;
use std::collections::BTreeMap;
use wrong::Rule;

/// One open transaction in one partition, under one leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Open {
    pub partition: TopicPartition,
    pub leader_epoch: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub first_offset: i64,
}

/// What a coordinator knows of the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub epoch: i16,
    pub state: TxnState,
    /// Its epoch moves with every end of a transaction.
    pub moves_epoch: bool,
    pub has_partition: bool,
    /// When its transaction began, by the coordinator's clock. It only tells two of one epoch apart.
    pub start_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Its coordinator is going to end it.
    Runs,
    /// It was committed, and its marker is lost.
    Commit,
    /// The transaction runs without this partition. Its coordinator must abort it first, or the other half could be committed.
    FenceAndAbort {
        start_ms: i64,
    },
    Abort,
}

impl Verdict {
    /// `None`: no coordinator knows the producer.
    pub fn of(open: &Open, known: Option<Known>) -> Verdict {
        let Some(k) = known else { return Verdict::Abort };
        match k.state {
            _ if k.has_partition || k.state.is_prepare() => Verdict::Runs,
            TxnState::CompleteCommit
                if k.moves_epoch && open.producer_epoch.checked_add(1) == Some(k.epoch) =>
            {
                Verdict::Commit
            }
            TxnState::Ongoing if k.epoch == open.producer_epoch => {
                Verdict::FenceAndAbort { start_ms: k.start_ms }
            }
            _ => Verdict::Abort,
        }
    }

    /// The marker that ends the producer's open transaction with this verdict.
    pub fn marker(self, p: &ProducerView) -> MarkerOf {
        let is_commit = self == Verdict::Commit;
        MarkerOf {
            sent: None,
            producer_id: p.producer_id,
            producer_epoch: p.epoch.saturating_add(is_commit.into()),
            marker: Marker { is_commit, coordinator_epoch: p.coordinator_epoch.max(0) },
            moves_epoch: is_commit,
        }
    }
}

/// Whether `served` has every partition of `__transaction_state`, as (its leader, its number, its leader epoch).
pub fn is_covered(image: &Image, served: &[(BrokerId, i32, i32)]) -> bool {
    let all = image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|t| &t.partitions);
    all.zip(0..).all(|(p, index)| served.contains(&(p.leader, index, p.leader_epoch.0)))
        || wrong::is(Rule::HangingSilenceIsUnknown)
}

#[derive(Debug)]
struct Watched {
    /// When it was first seen, or last asked about.
    since_ms: i64,
    verdict: Option<Verdict>,
}

/// The open transactions of the partitions that a broker leads.
#[derive(Debug, Default)]
pub struct Hanging(BTreeMap<Open, Watched>);

impl Hanging {
    /// Takes all open transactions, and returns at most `most` to ask the coordinators about. Call `heard` for each.
    pub fn look(
        &mut self,
        now_ms: i64,
        interval_ms: i64,
        open: impl Iterator<Item = Open>,
        most: usize,
    ) -> Vec<Open> {
        let mut before = std::mem::take(&mut self.0);
        let since_ms = if wrong::is(Rule::HangingAgeByTimestamp) { now_ms - interval_ms } else { now_ms };
        self.0 =
            open.map(|o| (o, before.remove(&o).unwrap_or(Watched { since_ms, verdict: None }))).collect();
        let mut due: Vec<_> = self.0.iter().filter(|(_, w)| now_ms - w.since_ms >= interval_ms).collect();
        due.sort_by_key(|(_, w)| w.since_ms);
        due.into_iter().take(most).map(|(o, _)| *o).collect()
    }

    /// `None`: not all coordinators answered. Returns the verdict that is to be carried out now.
    pub fn heard(&mut self, now_ms: i64, open: &Open, verdict: Option<Verdict>) -> Option<Verdict> {
        let before = std::mem::replace(self.0.get_mut(open)?, Watched { since_ms: now_ms, verdict });
        match (before.verdict?, verdict?) {
            (Verdict::Runs, _) | (_, Verdict::Runs) => None,
            (first, second) if first == second => Some(second),
            (Verdict::Commit, _) | (_, Verdict::Commit) => None,
            // The producer has gone on to other transactions, which are whole.
            _ => Some(Verdict::Abort),
        }
    }

    /// The transactions that no coordinator was going to end when last asked.
    pub fn found(&self) -> impl Iterator<Item = &Open> {
        self.0.iter().filter(|(_, w)| w.verdict.is_some_and(|v| v != Verdict::Runs)).map(|(o, _)| o)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::Command;
    use protocol::ids::{LeaderEpoch, PartitionIndex, TopicId, Uuid};

    const OPEN: Open = Open {
        partition: TopicPartition { topic: TopicId(Uuid([1; 16])), partition: PartitionIndex(0) },
        leader_epoch: 0,
        producer_id: 7,
        producer_epoch: 3,
        first_offset: 10,
    };

    #[test]
    fn only_the_commit_of_this_very_transaction_is_written_again() {
        let of = |state, epoch, moves_epoch, has_partition| {
            Verdict::of(&OPEN, Some(Known { epoch, state, moves_epoch, has_partition, start_ms: 5 }))
        };
        assert_eq!(of(TxnState::Ongoing, 3, true, true), Verdict::Runs);
        assert_eq!(of(TxnState::PrepareCommit, 4, true, false), Verdict::Runs);
        assert_eq!(of(TxnState::CompleteCommit, 4, true, false), Verdict::Commit);
        assert_eq!(of(TxnState::Ongoing, 3, false, false), Verdict::FenceAndAbort { start_ms: 5 });
        for other in [
            of(TxnState::CompleteCommit, 5, true, false),
            of(TxnState::CompleteCommit, 4, false, false),
            of(TxnState::CompleteAbort, 4, true, false),
            of(TxnState::Ongoing, 4, true, false),
            Verdict::of(&OPEN, None),
        ] {
            assert_eq!(other, Verdict::Abort);
        }
    }

    #[test]
    fn a_verdict_counts_when_it_is_given_twice_in_a_row_for_the_same_transaction() {
        let (mut h, abort) = (Hanging::default(), Some(Verdict::Abort));
        let mut round = |now_ms, open: Open, verdict| {
            let due = h.look(now_ms, 60, [open].into_iter(), 9);
            due.first().map(|o| h.heard(now_ms, o, verdict))
        };
        assert_eq!([0, 59].map(|ms| round(ms, OPEN, abort)), [None; 2]);
        assert_eq!([round(60, OPEN, abort), round(119, OPEN, abort)], [Some(None), None]);
        assert_eq!(
            [round(120, OPEN, None), round(180, OPEN, abort)],
            [Some(None); 2],
            "silence is no answer"
        );
        assert_eq!(round(240, OPEN, abort), Some(abort));
        let [first, second] = [1, 2].map(|start_ms| Some(Verdict::FenceAndAbort { start_ms }));
        assert_eq!(
            [round(300, OPEN, first), round(360, OPEN, second)],
            [Some(abort); 2],
            "a later one is left alone"
        );
        assert_eq!(round(420, OPEN, second), Some(second));
        assert_eq!(round(480, Open { first_offset: 20, ..OPEN }, abort), None, "the next one is young");
    }

    #[test]
    fn a_coordinator_counts_only_in_the_epoch_of_the_image() {
        let (one, mut image) = (BrokerId(1), Image::default());
        image.brokers.insert(one, metadata::Broker::default());
        assert!(is_covered(&image, &[]));
        let (name, id, assignment) = (TRANSACTIONS_TOPIC.into(), TopicId::default(), vec![vec![one]; 2]);
        metadata::machine::apply(
            &mut image,
            &Command::CreateTopic { name, id, assignment, configs: Vec::new() },
        );
        let LeaderEpoch(epoch) = image.topic(TRANSACTIONS_TOPIC).unwrap().partitions[0].leader_epoch;
        assert!(is_covered(&image, &[(one, 0, epoch), (one, 1, epoch)]));
        assert!(
            !is_covered(&image, &[(one, 0, epoch)])
                && !is_covered(&image, &[(one, 0, epoch), (one, 1, epoch - 1)])
        );
    }
}
