//! Starts, retargets and cancels random reassignments with AlterPartitionReassignments.
//!
//! Invariant: each partition ends on replicas that the responses allow: those of the last accepted target or, after a
//! cancellation, those that it had before. A request without a clear response may or may not count.

use super::fleet::{Fleet, Scene};
use super::probe::router;
use lipno_sim::rng::Rng;
use lipno_tests::client::CallError;
use lipno_tests::harness::router::{To, is_retriable};
use protocol::message::k45_alter_partition_reassignments::AlterPartitionReassignmentsRequest;
use protocol::message::k45_alter_partition_reassignments::request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::message::k46_list_partition_reassignments::ListPartitionReassignmentsRequest;
use protocol::{ErrorCode, Str};
use std::collections::BTreeSet;

/// Of the clients' newest topics, of the probe and of the internal ones, so many are moved at a time.
const PARTITIONS: usize = 10;
const NEWEST_TOPICS: u32 = 4;
const TIMEOUT_MS: i32 = 1_500;

type Replicas = BTreeSet<i32>;

/// What a partition was told to do.
#[derive(Debug)]
struct Asked {
    topic: String,
    partition: i32,
    /// Where it was, and every target that may have been accepted, in order.
    sets: Vec<Replicas>,
    /// Where it may end.
    ends: Vec<Replicas>,
    /// A request had no clear answer, so it may still count after later ones.
    is_loose: bool,
}

impl Asked {
    /// Takes in the answer to a request; no target is a cancellation, and no code is no answer.
    fn note(&mut self, target: Option<&[i32]>, code: Option<ErrorCode>) -> Result<(), String> {
        self.sets.extend(target.map(|to| Replicas::from_iter(to.iter().copied())));
        let last = self.sets.len() - 1;
        match (target, code) {
            (Some(_), Some(ErrorCode::NONE)) => self.ends = self.sets[last..].to_vec(),
            (None, Some(ErrorCode::NONE)) => self.ends = self.sets[..last].to_vec(),
            // The second: none of the replicas that it had is in sync.
            (None, Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS | ErrorCode::INVALID_REPLICA_ASSIGNMENT)) => {}
            (_, Some(code)) if !is_retriable(code) => {
                return Err(format!("{target:?} is refused with {} for {self:?}", code.0));
            }
            _ => self.is_loose = true,
        }
        Ok(())
    }

    fn allows(&self, replicas: &Replicas) -> bool {
        if self.is_loose { &self.sets } else { &self.ends }.contains(replicas)
    }

    /// One to three brokers. The first one has every partition with a table, and only it has one alone, because it never
    /// dies for good.
    fn target(&self, members: &[i32], rng: &mut Rng) -> Vec<i32> {
        let has_table = self.topic.starts_with("history-");
        let mut to = members.to_vec();
        rng.shuffle(&mut to);
        to.sort_by_key(|id| !(has_table && *id == 1));
        to.truncate(*rng.pick(&[if has_table { 1 } else { 2 }, 2, 3, 3]).unwrap_or(&3));
        rng.shuffle(&mut to);
        to
    }
}

pub struct Reassignments(Vec<Asked>);

impl Reassignments {
    /// Chooses partitions of a cluster in which nothing moves.
    pub fn choose(fleet: &Fleet, scene: &mut Scene<'_>) -> Result<Reassignments, String> {
        let oldest = scene.board.next_topic().saturating_sub(NEWEST_TOPICS);
        let mut all = Vec::new();
        for t in fleet.cluster.metadata(1)?.topics {
            let topic = t.name.as_deref().unwrap_or_default().to_string();
            let number = topic.strip_prefix("history-").and_then(|n| n.parse::<u32>().ok());
            for p in t.partitions.iter().filter(|_| number.is_none_or(|n| n >= oldest)) {
                let sets = vec![Replicas::from_iter(p.replica_nodes.iter().copied())];
                let (topic, partition) = (topic.clone(), p.partition_index);
                all.push(Asked { topic, partition, ends: sets.clone(), sets, is_loose: false });
            }
        }
        scene.rng.shuffle(&mut all);
        all.truncate(PARTITIONS);
        Ok(Reassignments(all))
    }

    /// One request to one of the brokers `up`: so many of a thousand partitions get a new target, and so many a cancellation.
    pub fn alter(
        &mut self,
        fleet: &Fleet,
        up: &[i32],
        (moved, cancelled): (u64, u64),
        scene: &mut Scene<'_>,
    ) -> Result<(), String> {
        let mut told = Vec::new();
        for asked in &mut self.0 {
            match scene.rng.below(1000) {
                n if n < moved => told.push((Some(asked.target(&fleet.members, scene.rng)), asked)),
                n if n < moved + cancelled => told.push((None, asked)),
                _ => {}
            }
        }
        told.sort_by_key(|(_, a)| a.topic.clone());
        let topics = told.chunk_by(|a, b| a.1.topic == b.1.topic).map(|same| ReassignableTopic {
            name: Str::from(&same[0].1.topic),
            partitions: same
                .iter()
                .map(|(to, a)| ReassignablePartition { partition_index: a.partition, replicas: to.clone() })
                .collect(),
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            allow_replication_factor_change: true,
            topics: topics.collect(),
        };
        let answer = match router(&fleet.cluster, up).with(&To::Any, |c| c.ask(&request)) {
            Some(Err(CallError::Unknown(_))) => None,
            Some(answer) => Some(answer.map_err(|e| e.to_string())?),
            None => return Err(format!("none of the brokers {up:?} is there")),
        };
        for (target, asked) in told {
            let code = answer.as_ref().map(|a| {
                let topic = a.responses.iter().filter(|t| *t.name == *asked.topic);
                let own = topic.flat_map(|t| &t.partitions).find(|p| p.partition_index == asked.partition);
                let missing = ErrorCode::UNKNOWN_SERVER_ERROR.0;
                ErrorCode(if a.error_code != 0 {
                    a.error_code
                } else {
                    own.map_or(missing, |p| p.error_code)
                })
            });
            asked.note(target.as_deref(), code)?;
            if code == Some(ErrorCode::NONE) {
                scene.progress.add(if target.is_some() { "moves asked for" } else { "moves cancelled" }, 1);
            }
        }
        Ok(())
    }

    /// When the cluster has come to rest: no move is listed, and each partition is where it may be.
    pub fn check(&self, fleet: &Fleet) -> Result<(), String> {
        none_listed(fleet)?;
        for t in fleet.cluster.metadata(1)?.topics {
            for asked in self.0.iter().filter(|a| t.name.as_deref() == Some(&a.topic)) {
                let p = t.partitions.iter().find(|p| p.partition_index == asked.partition);
                let replicas = p.iter().flat_map(|p| &p.replica_nodes).copied().collect();
                if !asked.allows(&replicas) {
                    return Err(format!("a partition is on {replicas:?} after {asked:?}"));
                }
            }
        }
        Ok(())
    }
}

/// ListPartitionReassignments names nothing.
pub fn none_listed(fleet: &Fleet) -> Result<(), String> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: None };
    let listed = router(&fleet.cluster, &[1]).insist(&To::Any, |c| c.ask(&request))?;
    if listed.error_code == 0 && listed.topics.is_empty() {
        Ok(())
    } else {
        Err(format!("moves are open: {listed:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_ends_where_the_answers_allow() {
        let sets = vec![Replicas::from([1, 2])];
        let mut a = Asked { topic: "t".into(), partition: 0, ends: sets.clone(), sets, is_loose: false };
        let allowed = |a: &Asked| [[1, 2], [1, 3], [1, 4]].map(|set| a.allows(&set.into()));
        a.note(Some(&[3, 1]), Some(ErrorCode::NONE)).unwrap();
        a.note(None, Some(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS)).unwrap();
        assert_eq!(allowed(&a), [false, true, false]);
        a.note(Some(&[1, 4]), Some(ErrorCode::NONE)).unwrap();
        a.note(None, Some(ErrorCode::NONE)).unwrap();
        assert_eq!(allowed(&a), [true, true, false]);
        a.note(None, None).unwrap();
        assert_eq!(allowed(&a), [true, true, true]);
        assert!(a.note(Some(&[1]), Some(ErrorCode::INVALID_REPLICA_ASSIGNMENT)).is_err());
    }
}
