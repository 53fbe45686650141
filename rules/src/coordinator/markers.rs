//! The markers that end a transaction in its partitions, and when one must be sent again.

use protocol::ErrorCode;

/// Topic and partition.
pub type Part = (String, i32);

/// Markers to be written; `marked` must be told of each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marking {
    pub id: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub is_commit: bool,
    pub moves_epoch: bool,
    pub partitions: Vec<Part>,
    /// 1 for the first attempt, which goes to every partition.
    pub attempt: u32,
    /// 0 until the runtime sends it: see `producer::Sent`.
    pub send_number: u64,
}

/// Whether a partition's result needs no other attempt. A leader that does not know the topic may have an older image.
pub fn is_done(result: Result<(), ErrorCode>) -> bool {
    match result {
        Ok(()) => true,
        Err(e) => matches!(e, ErrorCode::INVALID_PRODUCER_EPOCH | ErrorCode::TRANSACTION_COORDINATOR_FENCED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Mistakes: a code that passes is taken for done (readers wait for ever for the marker); one that stays is not (the
    /// transactional id hangs for ever).
    #[test]
    fn a_marker_is_tried_again_as_long_as_it_may_be_needed() {
        use ErrorCode as E;
        assert!(is_done(Ok(())));
        for e in [E::INVALID_PRODUCER_EPOCH, E::TRANSACTION_COORDINATOR_FENCED] {
            assert!(is_done(Err(e)), "{e:?}");
        }
        for e in [
            E::UNKNOWN_TOPIC_OR_PARTITION,
            E::REQUEST_TIMED_OUT,
            E::KAFKA_STORAGE_ERROR,
            E::NOT_LEADER_OR_FOLLOWER,
            E::NOT_ENOUGH_REPLICAS,
        ] {
            assert!(!is_done(Err(e)), "{e:?}");
        }
    }
}
