//! Decides what a response, or the lack of one, says about whether a request took effect.
//!
//! Invariants:
//! - `Fail` means that the request certainly did not take effect and never will.
//! - Whatever the broker may have done before the response went wrong is `Info`.
//! - An error code that is not listed is `Info`, too.
//!
//! The lists follow Apache Kafka's code, not only this broker's. The names of the codes come from `protocol`, and are all that
//! the checker uses outside of std.

use protocol::ErrorCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Ok,
    Fail,
    /// It may have happened, or may still happen.
    Info,
}

/// A request that changes something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    Produce,
    AddPartitionsToTxn,
    AddOffsetsToTxn,
    TxnOffsetCommit,
    OffsetCommit,
    /// EndTxn with `committed`.
    Commit,
    /// EndTxn without.
    Abort,
}

/// Errors that Produce returns only before the append. NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION and KAFKA_STORAGE_ERROR
/// are not listed, because they also end the wait for acks when the partition moves, is deleted or fails.
const PRODUCE: &[ErrorCode] = &[
    ErrorCode::CORRUPT_MESSAGE,
    ErrorCode::MESSAGE_TOO_LARGE,
    ErrorCode::INVALID_TOPIC_EXCEPTION,
    ErrorCode::RECORD_LIST_TOO_LARGE,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::INVALID_REQUIRED_ACKS,
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::INVALID_TIMESTAMP,
    ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT,
    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode::UNKNOWN_PRODUCER_ID,
    ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
    ErrorCode::INVALID_RECORD,
];

/// Refused by a transaction's coordinator, or for its sake, because of who asks or when.
const TRANSACTION: &[ErrorCode] = &[
    ErrorCode::INVALID_REQUEST,
    ErrorCode::INVALID_PRODUCER_EPOCH,
    ErrorCode::INVALID_TXN_STATE,
    ErrorCode::INVALID_PRODUCER_ID_MAPPING,
    ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ErrorCode::PRODUCER_FENCED,
    ErrorCode::TRANSACTION_ABORTABLE,
];

/// Refused while partitions are added: the whole request is one append, made after these checks.
const ADD: &[ErrorCode] = &[
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::OPERATION_NOT_ATTEMPTED,
    ErrorCode::CONCURRENT_TRANSACTIONS,
];

/// Errors that a group's coordinator returns only before the append. COORDINATOR_NOT_AVAILABLE (also for a timeout) and
/// NOT_COORDINATOR are not listed, because failed appends are reported as these.
const OFFSETS: &[ErrorCode] = &[
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::OFFSET_METADATA_TOO_LARGE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::ILLEGAL_GENERATION,
    ErrorCode::INVALID_GROUP_ID,
    ErrorCode::UNKNOWN_MEMBER_ID,
    ErrorCode::REBALANCE_IN_PROGRESS,
    ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_ID_NOT_FOUND,
    ErrorCode::FENCED_INSTANCE_ID,
    ErrorCode::FENCED_MEMBER_EPOCH,
    ErrorCode::STALE_MEMBER_EPOCH,
];

impl Asked {
    fn refusals(self) -> [&'static [ErrorCode]; 2] {
        match self {
            Asked::Produce => [PRODUCE, TRANSACTION],
            Asked::AddPartitionsToTxn | Asked::AddOffsetsToTxn => [ADD, TRANSACTION],
            Asked::TxnOffsetCommit => [OFFSETS, TRANSACTION],
            Asked::OffsetCommit => [OFFSETS, &[]],
            Asked::Commit | Asked::Abort => [TRANSACTION, &[]],
        }
    }
}

impl Outcome {
    pub const ALL: [(Outcome, &str); 3] =
        [(Outcome::Ok, "ok"), (Outcome::Fail, "fail"), (Outcome::Info, "info")];

    pub fn name(self) -> &'static str {
        Outcome::ALL.iter().find(|(o, _)| *o == self).map_or("?", |(_, n)| n)
    }

    /// The outcome of one request; `None` is a timeout or a lost connection.
    pub fn of(asked: Asked, answer: Option<ErrorCode>) -> Outcome {
        match answer {
            None => Outcome::Info,
            Some(ErrorCode::NONE) => Outcome::Ok,
            // The batch is in the log, from an earlier try.
            Some(ErrorCode::DUPLICATE_SEQUENCE_NUMBER) if asked == Asked::Produce => Outcome::Ok,
            Some(code) if asked.refusals().iter().any(|r| r.contains(&code)) => Outcome::Fail,
            Some(_) => Outcome::Info,
        }
    }

    /// The outcome of a request that was sent several times. A refusal says nothing about the tries before it.
    pub fn of_tries(tries: impl IntoIterator<Item = Outcome>) -> Outcome {
        let mut all = Outcome::Fail;
        for one in tries {
            match one {
                Outcome::Ok => return Outcome::Ok,
                Outcome::Info => all = Outcome::Info,
                Outcome::Fail => {}
            }
        }
        all
    }

    /// The outcome of a transaction, given that of its commit request. `None` means that no commit was requested. The transaction
    /// can then never commit, whatever became of the abort, because the next producer of its id has a higher epoch.
    pub fn of_txn(commit: Option<Outcome>) -> Outcome {
        commit.unwrap_or(Outcome::Fail)
    }
}
