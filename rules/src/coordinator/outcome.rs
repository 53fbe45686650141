//! What became of a coordinator's append.

use crate::error_of::of_refuse;
use crate::partition::{Ack, Refuse};
use protocol::ErrorCode;

/// How an append ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Below the high watermark.
    Stored {
        /// Where in its partition.
        base_offset: i64,
    },
    /// Nothing was written.
    Refused(ErrorCode),
    /// Written, but whether it lasts is unknown.
    Unknown,
}

/// What an append of the coordinator's comes to.
pub fn outcome_of(ack: Ack) -> Outcome {
    match ack {
        Ack::Stored { base_offset } => Outcome::Stored { base_offset },
        // The partition has no word on the transaction, as after an election. Only Produce is tried again on that code.
        Ack::Refused(Refuse::Unverified(ErrorCode::NOT_ENOUGH_REPLICAS)) => {
            Outcome::Refused(ErrorCode::NOT_COORDINATOR)
        }
        // A transaction's records can be refused for its producer's sake.
        Ack::Refused(r @ (Refuse::Sequence(_) | Refuse::Unverified(_))) => Outcome::Refused(of_refuse(&r)),
        Ack::Refused(_) => Outcome::Refused(ErrorCode::NOT_COORDINATOR),
        Ack::Lost | Ack::Moved => Outcome::Unknown,
    }
}
