//! Committed offsets of one group.
//!
//! Invariants:
//! - A commit is visible only once its record is below the high watermark of the offsets topic; until then, reads see the last
//!   committed value.
//! - Commits become visible in the order of their records.

use std::collections::{BTreeMap, BTreeSet};

/// Stands for the leader epoch in an offset that a mirror has copied. Clients cannot commit it, and are told -1.
pub const COPIED_EPOCH: i32 = i32::MIN;
/// Marks the start offset of a share group among committed offsets, in saves and lists. Clients cannot commit it either.
pub const SHARE_EPOCH: i32 = i32::MIN + 1;

/// A leader epoch that comes from a client or goes to one.
pub fn epoch_of_client(leader_epoch: i32) -> i32 {
    if leader_epoch <= SHARE_EPOCH { -1 } else { leader_epoch }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
    /// Wall time of the commit.
    pub commit_ms: i64,
    /// From clients before version 5 that asked for a retention of their own; -1 otherwise.
    pub expire_ms: i64,
}

/// What the offsets of one more topic take in memory, beside their records.
pub const TOPIC_BYTES: usize = 768;

/// About the bytes of an offset's record, and of the offset in memory.
pub fn record_bytes(group: &str, topic: &str, metadata: &str) -> usize {
    72 + group.len() + topic.len() + metadata.len()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    committed: BTreeMap<String, BTreeMap<i32, CommittedOffset>>,
    count: usize,
    /// Bytes of the offsets' records, without the group's name.
    bytes: usize,
}

impl Offsets {
    pub fn record_bytes(&self, group: &str) -> usize {
        self.bytes + self.count * group.len()
    }

    pub fn topics(&self) -> usize {
        self.committed.len()
    }

    pub fn has_topic(&self, topic: &str) -> bool {
        self.committed.contains_key(topic)
    }

    fn uncount(&mut self, topic: &str, gone: Option<CommittedOffset>) {
        if let Some(gone) = gone {
            (self.count, self.bytes) = (self.count - 1, self.bytes - record_bytes("", topic, &gone.metadata));
        }
    }

    pub fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.committed.get(topic)?.get(&partition)
    }

    /// All offsets in order of topic and partition.
    pub fn all(&self) -> impl Iterator<Item = (&str, i32, &CommittedOffset)> {
        self.committed.iter().flat_map(|(t, ps)| ps.iter().map(move |(p, o)| (t.as_str(), *p, o)))
    }

    /// The record of this commit is below the high watermark (or was replayed).
    pub fn apply(&mut self, topic: &str, partition: i32, offset: CommittedOffset) {
        (self.count, self.bytes) = (self.count + 1, self.bytes + record_bytes("", topic, &offset.metadata));
        let before = self.committed.entry(topic.to_string()).or_default().insert(partition, offset);
        self.uncount(topic, before);
    }

    /// A tombstone.
    pub fn remove(&mut self, topic: &str, partition: i32) {
        if let Some(ps) = self.committed.get_mut(topic) {
            let gone = ps.remove(&partition);
            if ps.is_empty() {
                self.committed.remove(topic);
            }
            self.uncount(topic, gone);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.committed.is_empty()
    }

    /// Offsets that have expired. `empty_since` is when the group lost its last member (`None` while it has some);
    /// a simple group (`protocol_type` unset) counts from each commit.
    pub fn expired(
        &self,
        now_ms: i64,
        retention_ms: i64,
        empty_since: Option<i64>,
        simple: bool,
    ) -> Vec<(String, i32)> {
        self.all()
            .filter(|(_, _, o)| {
                if o.expire_ms >= 0 {
                    return now_ms >= o.expire_ms && (simple || empty_since.is_some());
                }
                let since = match (simple, empty_since) {
                    (true, _) => o.commit_ms,
                    (false, Some(t)) => t.max(o.commit_ms),
                    (false, None) => return false,
                };
                now_ms.saturating_sub(since) >= retention_ms
            })
            .map(|(t, p, _)| (t.to_string(), p))
            .collect()
    }

    /// Expired offsets of a group whose members read the topics in `read`: offsets of other topics, counted from their commit.
    pub fn expired_beside(
        &self,
        read: &BTreeSet<String>,
        now_ms: i64,
        retention_ms: i64,
    ) -> Vec<(String, i32)> {
        let is_over = |o: &CommittedOffset| match o.expire_ms {
            at if at >= 0 => now_ms >= at,
            _ => now_ms.saturating_sub(o.commit_ms) >= retention_ms,
        };
        let over = self.all().filter(|(t, _, o)| !read.contains(*t) && is_over(o));
        over.map(|(t, p, _)| (t.to_string(), p)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(commit_ms: i64) -> CommittedOffset {
        CommittedOffset { offset: 1, leader_epoch: 0, metadata: String::new(), commit_ms, expire_ms: -1 }
    }

    #[test]
    fn expiry_counts_from_the_right_moment() {
        let mut o = Offsets::default();
        o.apply("t", 0, at(100));
        o.apply("t", 1, CommittedOffset { expire_ms: 150, ..at(100) });
        assert_eq!(o.expired(1000, 50, None, false), [], "members keep offsets");
        assert_eq!(o.expired(549, 50, Some(500), false), [("t".to_string(), 1)]);
        assert_eq!(o.expired(550, 50, Some(500), false).len(), 2);
        assert_eq!(o.expired(149, 50, Some(500), true), []);
        let read = |topic: &str| BTreeSet::from([topic.to_string()]);
        assert_eq!(o.expired_beside(&read("t"), 1000, 50), [], "what is read stays");
        assert_eq!(o.expired_beside(&read("u"), 149, 50), []);
        assert_eq!(o.expired_beside(&read("u"), 150, 50).len(), 2);
        o.remove("t", 0);
        o.remove("t", 1);
        assert!(o.is_empty());
    }

    /// Mistake: `expired` with `t` instead of `t.max(o.commit_ms)`. An administrator who resets the offsets of a group that is
    /// empty for a week would see them go at the next check.
    #[test]
    fn an_offset_that_is_committed_after_the_last_member_left_has_its_whole_time() {
        let mut o = Offsets::default();
        o.apply("t", 0, at(700));
        assert_eq!(o.expired(749, 50, Some(500), false), []);
        assert_eq!(o.expired(750, 50, Some(500), false), [("t".to_string(), 0)]);
    }
}
