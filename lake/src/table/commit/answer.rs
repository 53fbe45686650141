//! What became of a proposed version.

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitOutcome {
    Done,
    /// Refused, because the table has changed since the version was built. Build it again.
    Conflict,
    /// It can never be accepted, as when the table is gone, or this broker may no longer write it.
    Refused,
    /// It may have been committed, or may be later.
    Unknown,
}
