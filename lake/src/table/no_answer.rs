//! The error of an operator's request about a table.

use tiering::LakeError;

/// Why a request has no result, and whether a different or later request could have one.
#[derive(Debug)]
// RENAME: TableRequestError
pub enum NoAnswer {
    NotFound(String),
    Refused(String),
    Unavailable(String),
}

impl From<LakeError> for NoAnswer {
    fn from(e: LakeError) -> NoAnswer {
        NoAnswer::Unavailable(e.into())
    }
}
