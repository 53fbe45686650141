//! The outcome of a coordinator's append.

use crate::error_of::of_refuse;
use crate::partition::{Ack, Refuse};
use protocol::ErrorCode;

/// How an append ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Below the high watermark.
    Stored {
        /// The batch's offset in its partition.
        base_offset: i64,
    },
    /// Nothing was written.
    Refused(ErrorCode),
    /// Written, but whether it lasts is unknown.
    Unknown,
}

/// The outcome that the partition's `ack` means for the coordinator.
pub fn outcome_of(ack: Ack) -> Outcome {
    match ack {
        Ack::Stored { base_offset } => Outcome::Stored { base_offset },
        // The partition could not verify the transaction, as after an election. Clients retry that code only for Produce.
        Ack::Refused(Refuse::Unverified(ErrorCode::NOT_ENOUGH_REPLICAS)) => {
            Outcome::Refused(ErrorCode::NOT_COORDINATOR)
        }
        // A transaction's records can be refused because of their producer's state.
        Ack::Refused(r @ (Refuse::Sequence(_) | Refuse::Unverified(_))) => Outcome::Refused(of_refuse(&r)),
        Ack::Refused(_) => Outcome::Refused(ErrorCode::NOT_COORDINATOR),
        Ack::Lost | Ack::Moved => Outcome::Unknown,
    }
}
