//! Collects the offsets of one commit, for OffsetCommit (8) and TxnOffsetCommit (28).
//!
//! Invariants:
//! - If a partition is named twice, the last entry wins, as in Kafka.
//! - The total size is limited here, before the coordinator builds the records, because each of them repeats the group's name.

use crate::groups::CommitItem;
use crate::limits;
use crate::request::Head;
use crate::request::repeats::{Seen, Topic};
use crate::room::NoRoom;
use protocol::{ErrorCode, Str, Uuid};
use rules::groups::offsets::record_bytes;

/// The coordinator holds four copies of an offset: as an item, as an entry, in a batch, and as an in-flight commit.
const COPIES: usize = 4;

pub struct CommitItems<'a> {
    group: &'a str,
    seen: Seen<'a>,
    items: Vec<CommitItem>,
    bytes: usize,
}

impl<'a> CommitItems<'a> {
    pub fn new(group: &'a str) -> CommitItems<'a> {
        CommitItems { group, seen: Seen::default(), items: Vec::new(), bytes: 0 }
    }

    pub fn topic(&mut self, name: &'a Str, id: Uuid) -> Topic {
        self.seen.topic(name, id)
    }

    pub fn add(&mut self, topic: Topic, item: CommitItem) {
        let bytes = |i: &CommitItem| record_bytes(self.group, &i.topic, &i.metadata);
        if self.bytes > limits::COMMIT_BYTES_MAX {
            return;
        }
        self.bytes += bytes(&item);
        match self.seen.partition(topic, item.partition).err().and_then(|first| self.items.get_mut(first)) {
            Some(before) => self.bytes -= bytes(&std::mem::replace(before, item)),
            None => self.items.push(item),
        }
    }

    /// The items, or INVALID_COMMIT_OFFSET_SIZE, which is Kafka's error when their batch is too large.
    pub fn finish(self, head: &Head) -> Result<Result<Vec<CommitItem>, ErrorCode>, NoRoom> {
        if self.bytes > limits::COMMIT_BYTES_MAX {
            return Ok(Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE));
        }
        head.need(COPIES * self.bytes).map(|()| Ok(self.items))
    }
}
