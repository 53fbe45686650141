//! What handlers know of the connection that a request came on.

use crate::limits;
use crate::net::memory::Claim;
use crate::quotas::ClientMeters;
use crate::request::early_batches::EarlyBatches;
use crate::request::old_metadata::Patience;
use crate::security::Who;
use protocol::ids::BrokerId;
use replica::partition::wake::Mailbox;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::sync::Arc;

/// The state of one connection that handlers can see.
pub struct Peer {
    pub address: SocketAddr,
    /// Index of the listener, which decides what addresses Metadata tells.
    pub listener: usize,
    /// The broker at the other end; `None` for a client.
    pub from: Option<BrokerId>,
    /// Anonymous until a certificate or a login names somebody.
    pub who: Arc<Who>,
    pub mailbox: Arc<Mailbox>,
    pub early: RefCell<EarlyBatches>,
    /// The request at the front has waited for metadata; see `leader_hint::awaits_news`.
    pub has_awaited_news: Cell<bool>,
    pub patience: Patience,
    /// It has sent or fetched records, so an answer that waits would hold up others.
    pub(crate) carries_records: Cell<bool>,
    /// Those of its latest request, if the cluster had quotas then.
    pub(crate) meters: RefCell<Option<Arc<ClientMeters>>>,
    /// There is no connection, which could be paused between two requests.
    pub(crate) is_local: bool,
    /// Its listener asks for a login, which is still to come.
    pub(crate) awaits_login: bool,
    /// The share sessions that were opened on this connection, and end with it.
    pub(crate) share_sessions: RefCell<Vec<crate::share_groups::session::SessionGuard>>,
    /// The memory that was granted to the request at the front, if it is large.
    pub claim: Option<Arc<Claim>>,
    /// Bytes that a client's request may take without a claim.
    pub(crate) unclaimed_room: usize,
    /// The weight of the requests since the connection last let others run.
    pub(crate) work: Cell<usize>,
}

impl Peer {
    pub fn new(who: Arc<Who>, listener: usize, from: Option<BrokerId>, mailbox: Arc<Mailbox>) -> Peer {
        let (early, has_awaited_news, patience, work) = Default::default();
        Peer {
            address: who.address,
            listener,
            from,
            who,
            mailbox,
            early,
            has_awaited_news,
            patience,
            carries_records: Cell::new(false),
            meters: RefCell::default(),
            is_local: false,
            awaits_login: false,
            share_sessions: RefCell::default(),
            claim: None,
            unclaimed_room: limits::LIGHT_BYTES_MAX,
            work,
        }
    }

    /// Bytes that the request at the front may take. There is no limit for other brokers, nor with a huge claim, which covers the
    /// largest request of its kind.
    pub fn room(&self) -> usize {
        match self.claim.as_ref().map(|claim| claim.bytes()) {
            None if self.from.is_none() => self.unclaimed_room,
            Some(bytes @ ..=rules::request_memory::ORDINARY_BYTES_MAX) => bytes,
            _ => usize::MAX,
        }
    }

    /// Charges the connection for work, measured as the number of bytes that could be copied in the same time.
    pub fn worked(&self, bytes: usize) {
        self.work.set(self.work.get().saturating_add(bytes));
    }
}
