//! The error code that a client gets when the coordinator is asked about a partition of its transaction (KIP-890).

use protocol::ErrorCode;

/// What a request's API version understands, and what it may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    /// The partition is taken into the transaction (transaction.version 2); else it must be in it.
    pub adds: bool,
    /// The client knows `TRANSACTION_ABORTABLE`.
    pub knows_abortable: bool,
    /// The client is a producer, which does not try again on the coordinator's errors.
    pub is_produce: bool,
}

/// Whether a code says nothing of the transaction: the coordinator moves or loads, or its image lacks the partition yet.
pub fn is_unanswered(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::OPERATION_NOT_ATTEMPTED
    )
}

impl Generation {
    pub fn of_produce(version: i16) -> Generation {
        Generation { adds: version >= 12, knows_abortable: version >= 11, is_produce: true }
    }

    pub fn of_offset_commit(version: i16) -> Generation {
        Generation { adds: version >= 5, knows_abortable: version >= 4, is_produce: false }
    }

    /// The code that the client gets for the coordinator's code.
    pub fn told(self, code: ErrorCode) -> Result<(), ErrorCode> {
        let is_transient = code == ErrorCode::CONCURRENT_TRANSACTIONS || is_unanswered(code);
        match code {
            ErrorCode::NONE => Ok(()),
            ErrorCode::PRODUCER_FENCED => Err(ErrorCode::INVALID_PRODUCER_EPOCH),
            ErrorCode::TRANSACTION_ABORTABLE if !self.knows_abortable => Err(ErrorCode::INVALID_TXN_STATE),
            // Producers of that generation know it.
            ErrorCode::CONCURRENT_TRANSACTIONS if self.adds => Err(code),
            // Retriable for every producer, and it does not make it look for another leader.
            _ if is_transient && self.is_produce => Err(ErrorCode::NOT_ENOUGH_REPLICAS),
            _ if is_transient => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            e => Err(e),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Mistake: `told` that hands the coordinator's codes on. A producer does not try again on them: it gives its transaction up
    /// each time that the coordinator loads.
    #[test]
    fn a_producer_is_told_what_it_tries_again_on() {
        use ErrorCode as E;
        for version in [9, 11, 12] {
            let told = |code| Generation::of_produce(version).told(code);
            assert_eq!(told(E::NONE), Ok(()));
            assert_eq!(told(E::PRODUCER_FENCED), Err(E::INVALID_PRODUCER_EPOCH));
            for code in [
                E::COORDINATOR_NOT_AVAILABLE,
                E::COORDINATOR_LOAD_IN_PROGRESS,
                E::NOT_COORDINATOR,
                E::UNKNOWN_TOPIC_OR_PARTITION,
                E::OPERATION_NOT_ATTEMPTED,
            ] {
                assert_eq!(told(code), Err(E::NOT_ENOUGH_REPLICAS), "{code:?}, version {version}");
            }
        }
        let told = |version, code| Generation::of_produce(version).told(code);
        assert_eq!(told(9, E::TRANSACTION_ABORTABLE), Err(E::INVALID_TXN_STATE));
        assert_eq!(told(11, E::TRANSACTION_ABORTABLE), Err(E::TRANSACTION_ABORTABLE));
        assert_eq!(told(11, E::CONCURRENT_TRANSACTIONS), Err(E::NOT_ENOUGH_REPLICAS));
        assert_eq!(told(12, E::CONCURRENT_TRANSACTIONS), Err(E::CONCURRENT_TRANSACTIONS));
        // Who commits offsets looks for the coordinator anew.
        let of_offsets = Generation::of_offset_commit(3);
        for code in [E::COORDINATOR_NOT_AVAILABLE, E::CONCURRENT_TRANSACTIONS, E::OPERATION_NOT_ATTEMPTED] {
            assert_eq!(of_offsets.told(code), Err(E::COORDINATOR_NOT_AVAILABLE), "{code:?}");
        }
    }
}
