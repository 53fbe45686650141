//! A replica of a mirrored topic: who may write it, and what it tells clients that bring a leader epoch of the source.
//!
//! Invariant: the mirror appends only in the leader epoch and at the log end of its request, and not after a promotion has begun.

use super::{PartitionMachine, Refuse};
use metadata::{MirrorStage, Topic};
use wrong::Rule;

/// Who writes the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogWriter {
    Mirror,
    /// A promotion waits for the leaders' ends.
    Nobody,
    Clients,
}

/// What an image says of a partition that is or was mirrored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mirroring {
    pub writer: LogWriter,
    pub first_epoch: i32,
    pub end: Option<i64>,
}

impl Mirroring {
    pub fn of(topic: &Topic, index: i32) -> Option<Mirroring> {
        let mirrored = topic.mirrored.as_deref()?;
        let writer = match mirrored.stage {
            MirrorStage::Following | MirrorStage::Stopped(_) => LogWriter::Mirror,
            MirrorStage::Promoting => LogWriter::Nobody,
            MirrorStage::Promoted => LogWriter::Clients,
        };

        // A partition that was added after the promotion has nothing of the source.
        let end = mirrored.partition(index).end.or((writer == LogWriter::Clients).then_some(0));
        Some(Mirroring { writer, first_epoch: mirrored.first_epoch, end })
    }
}

impl<A, F> PartitionMachine<A, F> {
    #[inline]
    fn log_writer(&self) -> LogWriter {
        self.view.mirror.map_or(LogWriter::Clients, |mirror| mirror.writer)
    }

    /// Whether clients must not write.
    #[inline]
    pub fn is_mirrored(&self) -> bool {
        self.log_writer() != LogWriter::Clients
    }

    /// Whether the mirror may append batches that begin at `offset`.
    pub fn admit_copy(&self, epoch: i32, offset: i64) -> Result<(), Refuse> {
        self.admit_marker(epoch, true)?;

        let is_open = self.log_writer() == LogWriter::Mirror || wrong::is(Rule::LateAnswerAppended);
        let is_current = is_open && !self.view.is_closed && offset == self.ends.log_end;
        is_current.then_some(()).ok_or(Refuse::NotLeader)
    }

    /// Where the copy of a promoting topic ends; `None` unless this replica leads, and all of it is committed.
    pub fn end_of_copy(&self) -> Option<i64> {
        let is_final =
            self.log_writer() == LogWriter::Nobody && self.ends.high_watermark == self.ends.log_end;
        (is_final && self.admit_marker(-1, false).is_ok()).then_some(self.ends.log_end)
    }

    /// Where an epoch of the source ends here; `None` for an epoch of this cluster.
    pub fn end_of_source_epoch(&self, epoch: i32) -> Option<i64> {
        let mirror = self.view.mirror.filter(|mirror| epoch < mirror.first_epoch)?;
        Some(mirror.end.unwrap_or(self.ends.log_end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::View;
    use crate::partition::producer::Producers;

    fn leader(writer: LogWriter, end: Option<i64>) -> PartitionMachine<(), ()> {
        let mut machine = PartitionMachine::new(100, false, 0, 50, Producers::default());
        machine.follow(
            View { mirror: Some(Mirroring { writer, first_epoch: 100, end }), ..View::alone(100) },
            0,
            |_, _| {},
        );
        machine
    }

    #[test]
    fn the_log_has_one_writer_at_a_time() {
        let following = leader(LogWriter::Mirror, None);
        assert_eq!(
            (following.admit(-1, true), following.admit_copy(100, 50)),
            (Err(Refuse::Mirrored), Ok(()))
        );
        assert!(following.admit_copy(99, 50).is_err() && following.admit_copy(100, 49).is_err());
        assert_eq!(following.end_of_copy(), None);

        let promoting = leader(LogWriter::Nobody, None);
        assert!(promoting.admit(-1, true).is_err() && promoting.admit_copy(100, 50).is_err());
        assert_eq!(promoting.end_of_copy(), Some(50));

        let promoted = leader(LogWriter::Clients, Some(40));
        assert!(promoted.admit(-1, true).is_ok() && promoted.admit_copy(100, 50).is_err());

        wrong::set(Some(Rule::LateAnswerAppended), None);
        assert!(promoting.admit_copy(100, 50).is_ok());
    }

    #[test]
    fn the_sources_epochs_end_where_the_copy_does() {
        assert_eq!(leader(LogWriter::Mirror, None).end_of_source_epoch(3), Some(50));
        assert_eq!(leader(LogWriter::Clients, Some(40)).end_of_source_epoch(3), Some(40));
        assert_eq!(leader(LogWriter::Clients, Some(40)).end_of_source_epoch(100), None);
    }
}
