//! Chooses between a partition's log and its table, for one fetch.
//!
//! Invariant: one answer for a partition is from the table or from the log, never from both.

use crate::broker::Broker;
use crate::lake::cold::stands_in;
use crate::replicas::Replica;
use replica::partition::wake::Mailbox;
use rules::cold::windows::{Ask, Read};
use std::sync::Arc;

/// The connection that fetches.
#[derive(Clone, Copy)]
pub(crate) struct Asker<'a> {
    pub broker: &'a Broker,
    pub mailbox: &'a Arc<Mailbox>,
}

impl Asker<'_> {
    /// If the table serves `offset`: the offset from which on the log does. Ask again after reading the log, because the
    /// segment may have been released meanwhile.
    #[inline]
    pub fn log_from(&self, replica: &Replica, offset: i64) -> Option<i64> {
        replica.cold_first()?;
        let ends = replica.ends();
        let from = if self.broker.config.lake.reads_table_always { ends.last_stable } else { ends.log_start };
        (replica.first()..from).contains(&offset).then_some(from)
    }

    /// The same for an offset at which the log is damaged. A topic that is not cold is served so only if no replica is sound.
    #[cold]
    pub fn sound_from(&self, replica: &Replica, offset: i64) -> Option<i64> {
        let damage = replica.reader().damage_at(offset).filter(|d| d.from <= offset)?;
        stands_in(self.broker, replica, offset, damage.is_lost).then_some(damage.to)
    }

    /// The offset up to which the table must have the partition: what is committed, and whatever the log has released.
    fn table_end(&self, replica: &Replica) -> i64 {
        let image = self.broker.metadata.image();
        let table = image.lake.get(&replica.id.topic);
        let committed = table.and_then(|table| table.offsets.get(&replica.id.partition.0).copied());
        committed.unwrap_or(0).max(replica.ends().log_start)
    }

    pub fn read(
        &self,
        replica: &Replica,
        offsets: std::ops::Range<i64>,
        max_bytes: u32,
        whole_first: bool,
    ) -> Read {
        let offset = offsets.start;
        let mut below = offsets.end;
        if self.broker.config.lake.reads_table_always {
            self.broker.cold.commit_waiters.add(self.mailbox);
            below = below.min(self.table_end(replica));
            if offset >= below {
                return Read::Wait;
            }
        }

        let connection = Arc::as_ptr(self.mailbox).addr() as u64;
        let ask =
            Ask { id: replica.id, offset, below, max_bytes: max_bytes as usize, whole_first, connection };
        self.broker.cold.read(self.broker.clock.mono_ms(), &ask, self.mailbox)
    }
}
