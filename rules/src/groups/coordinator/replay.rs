//! Rebuilds the groups of one partition of the offsets topic from its records. Part of the group coordinator.

use super::{Coordinator, EndedTxn, Entry, Loaded};
use crate::clock::Now;
use crate::groups::Group;
use crate::groups::consumer::Change;
use crate::groups::journal::RecordKey;
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

impl<T> Coordinator<T> {
    /// Takes the records of one partition, in order: later ones win, tombstones remove, transactions count when they end.
    /// The sessions of their members begin at `now`.
    pub fn load(&mut self, now: Now, partition: i32, records: Vec<Loaded>) {
        self.lost.remove(&partition);
        let mut names = BTreeSet::new();
        // Groups that went back to the classic protocol and have stored no generation since. The partitions of the last member of
        // the consumer protocol have no owner until these groups rebalance.
        let mut returned = BTreeSet::new();
        let mut journals: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
        for r in records {
            match r {
                Loaded::Record {
                    at,
                    producer_id,
                    entry: Entry::Offset { group, topic, partition, offset },
                } => {
                    let key = (topic, partition);
                    match offset {
                        Some(o) if producer_id >= 0 => self.pending.add(producer_id, &group, key, at, o),
                        Some(o) => self.show(now, &group, key, at, o),
                        None => {
                            self.pending.supersede(&group, &key, at);
                            self.group_mut(&group, now).offsets.remove(&key.0, key.1);
                        }
                    }
                    names.insert(group);
                }
                Loaded::Record { entry: Entry::Group { group, state }, .. } => {
                    let mut g = match state {
                        Some(p) => Group::restored(self.config, now, &p),
                        None => Group::new(self.config, now),
                    };
                    if let Some(old) = self.groups.remove(&group) {
                        g.offsets = old.offsets;
                    }
                    self.groups.insert(group.clone(), g);
                    returned.remove(&group);
                    names.insert(group);
                }
                Loaded::Record { entry: Entry::Consumer { group, change }, .. } => {
                    let has_members = || self.groups.get(&group).is_some_and(|g| g.member_count() > 0);
                    if change == Change::Epoch(None) && has_members() {
                        returned.insert(group.clone());
                    }
                    self.replay_modern(&group, change);
                    names.insert(group);
                }
                Loaded::Record { entry: Entry::Journaled { group, record }, .. } => {
                    let values = journals.entry(group).or_default();
                    if wrong::is(Rule::ReplayInOneOrder) && record.key == RecordKey::StreamsGroup {
                        values.clear();
                    }
                    match record.value {
                        Some(value) => values.insert(record.key, value),
                        None => values.remove(&record.key),
                    };
                }
                Loaded::Record { entry: Entry::Other, .. } => {}
                Loaded::TxnEnded { at, producer_id, is_commit } => {
                    self.end_txn(now, EndedTxn { partition, producer_id, is_commit, at });
                }
            }
        }
        for (name, values) in journals {
            self.replay_journaled(now, &name, values);
            names.insert(name);
        }
        self.resume_modern(now, &names);
        names.iter().for_each(|name| self.settle(name));
        for name in &returned {
            // Nobody waits for an answer yet.
            self.feed(now, name, &mut Vec::new(), |g, actions| g.prepare_rebalance(now, actions));
        }
    }
}
