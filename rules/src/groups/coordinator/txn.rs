//! Offsets that are committed within transactions (KIP-447): pending until the marker in the group's partition.
//!
//! Invariants:
//! - An offset of an open or aborted transaction is never visible.
//! - A marker takes effect only when every record before it has, whatever order their outcomes come in.
//!
//! Part of the group coordinator.

use super::{After, CommitRequest, Coordinator, Effect, Effects, Entry, OffsetList, Reply, code, committed};
use crate::clock::Now;
use crate::coordinator::partition_of;
use crate::groups::CommittedOffset;
use crate::groups::in_flight::Key;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use wrong::Rule;

/// A producer's marker in a partition of the offsets topic, below the high watermark.
#[derive(Clone, Copy, Debug)]
pub struct EndedTxn {
    pub partition: i32,
    pub producer_id: i64,
    pub is_commit: bool,
    /// The marker's log offset.
    pub at: i64,
}

/// A record that was read back, and its place in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loaded {
    Record {
        /// Log offset of its batch.
        at: i64,
        /// The producer of the record's transaction; -1 for none.
        producer_id: i64,
        entry: Entry,
    },
    TxnEnded {
        at: i64,
        producer_id: i64,
        is_commit: bool,
    },
}

impl<T> Coordinator<T> {
    /// TxnOffsetCommit.
    pub(super) fn txn_commit(
        &mut self,
        now: Now,
        group: &str,
        r: CommitRequest,
        producer: (i64, i16),
        token: T,
        out: &mut Effects<T>,
    ) {
        if self.is_lost(group) {
            return out.push(code(token, ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let has_member = r.generation >= 0 || !r.member_id.is_empty() || r.instance_id.is_some();
        // A consumer that assigns its partitions itself has no generation, but may have an instance id.
        let modern = self.modern.get(group).filter(|_| has_member);
        let is_known = self.groups.contains_key(group) || self.pending.has_group(group);
        let journaled = self.journaled.get(group);
        if modern.is_none() && journaled.is_none() && !is_known && r.generation >= 0 {
            return out.push(code(token, ErrorCode::ILLEGAL_GENERATION));
        }
        let checked = match (modern, self.groups.get_mut(group)) {
            _ if let Some(journaled) = journaled => journaled.check_commit(&r, true),
            (Some(m), _) => m.check_commit(&self.topics, &r, true),
            (None, Some(g)) if has_member => {
                g.check_txn_commit(now, &r.member_id, r.instance_id.as_deref(), r.generation)
            }
            // The group has only offsets of an open transaction, and no members.
            (None, None) if r.generation >= 0 => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            _ => Ok(()),
        };
        let fits = self.has_room_for(group, &r.items, true);
        let checked = checked.and(fits.then_some(()).ok_or(ErrorCode::INVALID_COMMIT_OFFSET_SIZE));
        if let (Ok(()), false) = (checked, r.items.is_empty()) {
            let items: OffsetList = r.items.into_iter().map(|i| committed(i, now, -1)).collect();
            let entries = super::offset_entries(group, &items);
            self.in_flight.begin(group, items.iter().map(|(t, p, _)| (t.clone(), *p)));
            let of_producer = (partition_of(group, self.partitions), producer.0);
            *self.txns_in_flight.entry(of_producer).or_insert(0) += 1;
            let after = After::TxnCommit { items, producer_id: producer.0, reply: token };
            self.append_as(group, entries, Some(producer), after, out);
        } else {
            out.push(code(token, checked.err().unwrap_or_default()));
        }
        self.settle(group);
    }

    /// A transaction's record is below the high watermark at `at`, or was refused.
    pub(super) fn txn_commit_ended(
        &mut self,
        group: &str,
        items: OffsetList,
        producer_id: i64,
        result: Result<i64, ErrorCode>,
        reply: T,
        out: &mut Effects<T>,
    ) {
        let keys: Vec<Key> = items.iter().map(|(t, p, _)| (t.clone(), *p)).collect();
        self.in_flight.end(group, keys.iter());
        if let Ok(at) = result {
            for (topic, partition, offset) in items {
                self.pend(producer_id, group, (topic, partition), at, offset);
            }
        }
        out.push(Effect::Reply(reply, Reply::Code(result.err().unwrap_or_default())));
        let of_producer = (partition_of(group, self.partitions), producer_id);
        if let Some(n) = self.txns_in_flight.get_mut(&of_producer) {
            *n = n.saturating_sub(1);
            if *n == 0 {
                self.txns_in_flight.remove(&of_producer);
            }
        }
    }

    fn pend(&mut self, producer_id: i64, group: &str, key: Key, at: i64, offset: CommittedOffset) {
        self.pending.add(producer_id, group, key, at, offset);
    }

    /// A marker is below the high watermark. It waits for earlier records whose outcome is not known yet; `token` is answered
    /// once the marker took effect.
    pub fn txn_ended(&mut self, now: Now, ended: EndedTxn, token: T, out: &mut Effects<T>) {
        self.ended_txns.push((ended, token));
        self.settle_txns(now, out);
    }

    pub(super) fn settle_txns(&mut self, now: Now, out: &mut Effects<T>) {
        let mut i = 0;
        while let Some((ended, _)) = self.ended_txns.get(i) {
            if self.txns_in_flight.contains_key(&(ended.partition, ended.producer_id)) {
                i += 1;
                continue;
            }
            let (ended, token) = self.ended_txns.remove(i);
            self.end_txn(now, ended);
            out.push(Effect::Reply(token, Reply::Code(ErrorCode::NONE)));
        }
    }

    pub(super) fn end_txn(&mut self, now: Now, ended: EndedTxn) {
        let partitions = self.partitions;
        let is_there = |g: &str| partition_of(g, partitions) == ended.partition;
        for (group, items) in self.pending.end(ended.producer_id, ended.at, is_there) {
            if ended.is_commit || wrong::is(Rule::AbortedOffsetShown) {
                for (key, (at, offset)) in items {
                    self.show(now, &group, key, at, offset);
                }
            }
            self.settle(&group);
        }
    }

    /// An offset is committed by the record at `at`.
    pub(super) fn show(&mut self, now: Now, group: &str, key: Key, at: i64, offset: CommittedOffset) {
        self.pending.supersede(group, &key, at);
        self.group_mut(group, now).offsets.apply(&key.0, key.1, offset);
    }

    /// Offsets that an open transaction may still change, including those whose record is in flight.
    pub(super) fn unstable(&self, group: &str) -> BTreeSet<Key> {
        let mut keys = self.pending.keys(group);
        let on_their_way = self.appends.get(group).into_iter().flatten().filter_map(|a| match &a.after {
            After::TxnCommit { items, .. } if !matches!(a.result, Some(Err(_))) => Some(items),
            _ => None,
        });
        keys.extend(on_their_way.flatten().map(|(t, p, _)| (t.clone(), *p)));
        keys
    }

    /// Forgets the transactions of an unloaded partition.
    pub(super) fn lose_txns(&mut self, partition: i32, out: &mut Effects<T>) {
        self.txns_in_flight.retain(|(p, _), _| *p != partition);
        let (gone, rest) =
            std::mem::take(&mut self.ended_txns).into_iter().partition(|(e, _)| e.partition == partition);
        self.ended_txns = rest;
        out.extend(gone.into_iter().map(|(_, t): (EndedTxn, T)| Effect::Reply(t, Reply::Unavailable)));
    }
}
