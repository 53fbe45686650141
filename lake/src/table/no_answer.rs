//! The error of an operator's request about a table.

use tiering::LakeError;

/// Why a request has no result, and whether a different or later request could have one.
#[derive(Debug)]
pub enum TableRequestError {
    NotFound(String),
    Refused(String),
    Unavailable(String),
}

impl From<LakeError> for TableRequestError {
    fn from(e: LakeError) -> TableRequestError {
        TableRequestError::Unavailable(e.into())
    }
}
