//! The error of a request that gets no response.

/// The caller closes the connection, which is all that the client learns. The text says why, for the log.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CloseConnection(pub String);

impl CloseConnection {
    #[cold]
    pub fn because(why: impl ToString) -> CloseConnection {
        CloseConnection(why.to_string())
    }
}
