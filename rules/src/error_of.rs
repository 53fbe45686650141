//! The only mapping from a partition's refusals to Kafka's error codes.

use crate::partition::Refuse;
use crate::partition::producer::SequenceError;
use protocol::ErrorCode;

pub fn of_refuse(r: &Refuse) -> ErrorCode {
    match r {
        Refuse::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        Refuse::FencedEpoch { .. } => ErrorCode::FENCED_LEADER_EPOCH,
        Refuse::UnknownEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
        Refuse::Sequence(SequenceError::OutOfOrder { .. }) => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        Refuse::Sequence(SequenceError::OldEpoch { .. } | SequenceError::MarkerEpoch { .. }) => {
            ErrorCode::INVALID_PRODUCER_EPOCH
        }
        // After this code a producer aborts and goes on in a new epoch (KIP-360). A sequence error would be fatal for librdkafka.
        Refuse::Sequence(SequenceError::BeforeAbort(_)) => ErrorCode::UNKNOWN_PRODUCER_ID,
        Refuse::Sequence(SequenceError::OldCoordinator { .. }) => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
        Refuse::Sequence(SequenceError::OutsideTransaction(_)) => ErrorCode::INVALID_TXN_STATE,
        Refuse::Sequence(SequenceError::TooMany(_)) => ErrorCode::POLICY_VIOLATION,
        Refuse::Unverified(code) => *code,
        // Every client sends a batch again after this code, and knows that it was not stored. Kafka uses it so, too.
        Refuse::NotEnoughReplicas | Refuse::BehindRefused => ErrorCode::NOT_ENOUGH_REPLICAS,
        Refuse::Mirrored => ErrorCode::POLICY_VIOLATION,
        Refuse::Offline => ErrorCode::KAFKA_STORAGE_ERROR,
    }
}
