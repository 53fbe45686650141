//! When the marker that ends a transaction in a partition must be tried again.

use protocol::ErrorCode;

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
