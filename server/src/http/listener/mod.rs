//! The HTTP port's connections: how many there may be (`slots`), each one's life (`connection`), and their `thread`.

pub(crate) mod connection;
pub(crate) mod slots;
pub(crate) mod thread;
