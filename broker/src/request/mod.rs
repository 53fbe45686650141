//! What a handler knows of a request and of its connection. Both `connection` above and the handlers use it.

mod close;
pub mod early_batches;
mod head;
pub(crate) mod leader_hint;
mod metering;
pub mod old_metadata;
mod peer;
pub(crate) mod repeats;

pub use close::CloseConnection;
pub use head::{Head, Later, Started, Unanswered};
pub use peer::Peer;
