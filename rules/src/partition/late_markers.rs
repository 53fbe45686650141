//! Rejects transaction markers that were delayed on their way.
//!
//! A coordinator sends a marker again when it gets no response, and after each load. If the producer's epoch does not move with
//! its transactions, the delayed first copy looks like a marker for the next transaction, which it would end in this partition
//! alone. So coordinators number their markers, and a leader refuses a marker after one with a higher number. A leader remembers
//! numbers only for its own epoch, and therefore takes only markers that were sent to that epoch.
//!
//! Invariant: the coordinator retries after every refusal from here, so a marker that is due is never lost.

use super::Refuse;
use crate::partition::producer::{MarkerOf, Sent};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct LateMarkers {
    /// By producer id: the coordinator epoch of its last marker, and when that was sent.
    last: BTreeMap<i64, (i32, Sent)>,
}

fn numbered(m: &MarkerOf) -> Option<Sent> {
    m.sent.filter(|_| !m.moves_epoch)
}

impl LateMarkers {
    /// Whether the leader of this epoch may append the marker.
    pub fn check(&self, m: &MarkerOf, leader_epoch: i32) -> Result<(), Refuse> {
        let Some(sent) = numbered(m) else { return Ok(()) };
        let is_overtaken = self.last.get(&m.producer_id).is_some_and(|(coordinator_epoch, last)| {
            (*coordinator_epoch, last.leader_epoch) == (m.marker.coordinator_epoch, leader_epoch)
                && last.number > sent.number
        });
        if is_overtaken || sent.leader_epoch != leader_epoch { Err(Refuse::NotLeader) } else { Ok(()) }
    }

    /// The marker was appended.
    pub fn note(&mut self, m: &MarkerOf) {
        if let Some(sent) = numbered(m) {
            self.last.insert(m.producer_id, (m.marker.coordinator_epoch, sent));
        }
    }

    /// Forgets the producers that the partition has forgotten.
    pub fn retain(&mut self, is_known: impl Fn(i64) -> bool) {
        self.last.retain(|id, _| is_known(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::Marker;

    fn marker(coordinator_epoch: i32, number: u64, leader_epoch: i32) -> MarkerOf {
        MarkerOf {
            producer_id: 7,
            producer_epoch: 0,
            marker: Marker { is_commit: false, coordinator_epoch },
            moves_epoch: false,
            sent: Some(Sent { number, leader_epoch }),
        }
    }

    #[test]
    fn a_copy_that_was_overtaken_is_refused() {
        let (mut late, refused) = (LateMarkers::default(), Err(Refuse::NotLeader));
        late.note(&marker(3, 20, 5));
        assert_eq!(late.check(&marker(3, 19, 5), 5), refused);
        assert_eq!(late.check(&marker(3, 21, 5), 5), Ok(()));
        assert_eq!(late.check(&marker(4, 1, 5), 5), Ok(()), "another coordinator counts anew");
        assert_eq!(late.check(&MarkerOf { producer_id: 8, ..marker(3, 19, 5) }, 5), Ok(()));
        assert_eq!(late.check(&MarkerOf { sent: None, ..marker(3, 19, 5) }, 5), Ok(()), "an operator's");
        assert_eq!(late.check(&marker(3, 21, 5), 7), refused, "the leader between may have had its copy");
        late.retain(|_| false);
        assert!(late.last.is_empty());
    }
}
