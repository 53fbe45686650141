//! What became of a proposed version.

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitOutcome {
    Done,
    /// Refused: the record is not what the proposal was built on.
    Conflict,
    /// It can never be accepted: the table does not exist.
    Refused,
    /// It may have been committed, or may be later.
    Unknown,
}
