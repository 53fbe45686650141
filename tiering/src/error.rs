//! What can go wrong with a table, by what the caller does next.
//!
//! The errors of single jobs, such as `CompactError`, say more. Callers that act on them match first, and convert the rest.

use crate::claim::ClaimError;
use crate::columns::shape::ShapeError;
use crate::import::ImportError;
use crate::orphans::sweep::SweepError;
use crate::rewrite::compact::CompactError;
use crate::rewrite::fill::FillError;
use crate::rewrite::retype::RetypeError;
use crate::store::{PutError, StoreError};
use crate::verify::VerifyError;
use crate::write::convert::ConvertError;
use crate::write::shared::SharedFileError;
use storage::LogError;

/// Each text is a whole message for the log, the status or the command line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LakeError {
    /// The store, another broker or the controller did not answer, or the outcome is unknown. Try the same again later.
    #[error("{0}")]
    Retry(String),
    /// Another writer has changed the table meanwhile. Read its state again, and start over.
    #[error("{0}")]
    Conflict(String),
    /// An object is missing or cannot be decoded. Trying again does not help until somebody repairs it.
    #[error("{0}")]
    Damaged(String),
    /// A config, a right or the topic's state forbids this. Trying again does not help until that changes.
    #[error("{0}")]
    Refused(String),
    /// A record does not fit the format, and `lake.bad.records=suspend` makes its partition wait. Try again later, and tell the
    /// operator.
    #[error("{0}")]
    Suspended(String),
    /// The broker is stopping. End the work without a report.
    #[error("it was interrupted")]
    Stopped,
}

use LakeError::{Conflict, Damaged, Refused, Retry, Stopped, Suspended};

impl LakeError {
    /// The same kind of error, with a message that is made of this one's.
    pub fn map_text(self, text: impl FnOnce(String) -> String) -> LakeError {
        match self {
            Retry(why) => Retry(text(why)),
            Conflict(why) => Conflict(text(why)),
            Damaged(why) => Damaged(text(why)),
            Refused(why) => Refused(text(why)),
            Suspended(why) => Suspended(text(why)),
            Stopped => Stopped,
        }
    }

    /// For an error of a decoder, which does not know where its bytes came from.
    pub(crate) fn damaged(why: impl ToString) -> LakeError {
        Damaged(why.to_string())
    }

    /// Whether the store has denied a request. Its client tells that of a listing only in its text.
    pub fn is_denied(&self) -> bool {
        self.to_string().contains("403 Forbidden")
    }

    /// Any error of the lake as a `LakeError` whose message begins with `place` and a colon.
    pub fn at(place: impl std::fmt::Display, error: impl Into<LakeError>) -> LakeError {
        error.into().map_text(|why| format!("{place}: {why}"))
    }
}

/// For callers that only show the message.
impl From<LakeError> for String {
    fn from(e: LakeError) -> String {
        e.to_string()
    }
}

/// Makes an error of one kind from its message.
type Kind = fn(String) -> LakeError;

fn of_store(e: &StoreError) -> Kind {
    match e {
        StoreError::Store(_) | StoreError::Io { .. } => Retry,
        StoreError::TooLarge { .. } | StoreError::NotOurs(_) => Damaged,
        StoreError::Url(..)
        | StoreError::Setting(_)
        | StoreError::Refused(_)
        | StoreError::NoConditionalPut(_) => Refused,
    }
}

fn of_log(e: &LogError) -> Kind {
    if matches!(e, LogError::Corrupt(_) | LogError::Damaged { .. }) { Damaged } else { Retry }
}

fn of_conversion(e: &ConvertError) -> Kind {
    match e {
        ConvertError::Log(e) => of_log(e),
        ConvertError::Shape(ShapeError::Suspended(..)) => Suspended,
        ConvertError::Stopped | ConvertError::Shape(ShapeError::Schemas(Stopped)) => |_| Stopped,
        ConvertError::Missing { .. } | ConvertError::Put(..) | ConvertError::Shape(_) => Retry,
        ConvertError::Parquet(_) | ConvertError::Arrow(_) => Damaged,
    }
}

// A data file that a job finds gone was usually merged meanwhile, so `Gone` is a conflict.

impl From<StoreError> for LakeError {
    fn from(e: StoreError) -> LakeError {
        of_store(&e)(e.to_string())
    }
}

impl From<PutError> for LakeError {
    fn from(e: PutError) -> LakeError {
        Retry(e.to_string())
    }
}

impl From<ConvertError> for LakeError {
    fn from(e: ConvertError) -> LakeError {
        of_conversion(&e)(e.to_string())
    }
}

impl From<ClaimError> for LakeError {
    fn from(e: ClaimError) -> LakeError {
        let kind: Kind = match &e {
            ClaimError::Store(e) => of_store(e),
            ClaimError::Put(..) => Retry,
            ClaimError::Foreign { .. } => Refused,
            ClaimError::Missing { .. } | ClaimError::Unreadable(_) => Damaged,
        };
        kind(e.to_string())
    }
}

impl From<CompactError> for LakeError {
    fn from(e: CompactError) -> LakeError {
        let kind: Kind = match &e {
            CompactError::Store(e) => of_store(e),
            CompactError::Put(..) => Retry,
            CompactError::Gone(_) => Conflict,
            CompactError::Parquet(..) | CompactError::Arrow(..) => Damaged,
            CompactError::Mixed(_) | CompactError::Large(_) => Refused,
            CompactError::Stopped => |_| Stopped,
        };
        kind(e.to_string())
    }
}

impl From<FillError> for LakeError {
    fn from(e: FillError) -> LakeError {
        let kind: Kind = match &e {
            FillError::Store(e) => of_store(e),
            FillError::Put(..) | FillError::Schemas(_) => Retry,
            FillError::Gone(_) => Conflict,
            FillError::Parquet(..) | FillError::Arrow(..) => Damaged,
            FillError::Stopped => |_| Stopped,
        };
        kind(e.to_string())
    }
}

impl From<RetypeError> for LakeError {
    fn from(e: RetypeError) -> LakeError {
        let kind: Kind = match &e {
            RetypeError::Store(e) => of_store(e),
            RetypeError::Convert(e) => of_conversion(e),
            RetypeError::Columns(_) => Retry,
            RetypeError::Gone(_) => Conflict,
            RetypeError::Parquet(..) | RetypeError::Arrow(..) => Damaged,
        };
        kind(e.to_string())
    }
}

impl From<SharedFileError> for LakeError {
    fn from(e: SharedFileError) -> LakeError {
        let kind: Kind = match &e {
            SharedFileError::Store(e) => of_store(e),
            SharedFileError::Gone(_) => Conflict,
            SharedFileError::Parquet(..) | SharedFileError::Ranges(_) => Damaged,
        };
        kind(e.to_string())
    }
}

impl From<ImportError> for LakeError {
    fn from(e: ImportError) -> LakeError {
        let kind: Kind = match &e {
            ImportError::Store(e) => of_store(e),
            ImportError::Gone(_) | ImportError::Parquet(..) => Damaged,
        };
        kind(e.to_string())
    }
}

impl From<SweepError> for LakeError {
    fn from(e: SweepError) -> LakeError {
        let kind: Kind = match &e {
            SweepError::Store(e) => of_store(e),
            SweepError::Unreadable(..) => Damaged,
            SweepError::Stopped => |_| Stopped,
        };
        kind(e.to_string())
    }
}

impl From<VerifyError> for LakeError {
    fn from(e: VerifyError) -> LakeError {
        let kind: Kind = match &e {
            VerifyError::Store(e) => of_store(e),
            VerifyError::Log(e) => of_log(e),
            VerifyError::Arranged(e) => return e.clone(),
            VerifyError::LogEnds { .. } | VerifyError::Stopped => Retry,
        };
        kind(e.to_string())
    }
}
