//! Takes a request's turn in its share session, and releases a member's records when the session ends.

use crate::broker::Broker;
use crate::groups::journaled::Failure;
use crate::request::{Head, Peer};
use protocol::Str;
use replica::partition::wake::Mailbox;
use rules::groups::share::Place;
use rules::groups::share::sessions::{CLOSES, OPENS, SessionKey, Turn};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// Members name themselves with a UUID.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// Clients open one. Otherwise a single connection could take all of the broker's.
const SESSIONS_OF_CONNECTION_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Seat {
    /// Wakes the session's fetch.
    pub mailbox: Arc<Mailbox>,
    is_over: AtomicBool,
}

impl Seat {
    /// A fetch of a session that is over gets no records, because nobody would read them.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        self.mailbox.wake();
    }
}

/// Ends a session when it is dropped. The connection that has opened the session has one.
pub struct SessionGuard {
    broker: Weak<Broker>,
    key: SessionKey,
    seat: Arc<Seat>,
}

impl SessionGuard {
    fn new(broker: &Arc<Broker>, key: &SessionKey, seat: &Arc<Seat>) -> SessionGuard {
        SessionGuard { broker: Arc::downgrade(broker), key: key.clone(), seat: seat.clone() }
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let Some(broker) = self.broker.upgrade() else { return };
        let Some(session) = broker.share_groups.sessions.lock().close(&self.key, &self.seat) else { return };

        session.seat.end();
        for lending in
            session.places.iter().filter_map(|place| broker.share_groups.find(&self.key.group, *place))
        {
            lending.with(&broker, |partition, settings| partition.release(&self.key.borrower, settings));
        }
    }
}

/// A request whose turn it is.
pub struct Visit {
    pub(super) key: SessionKey,
    pub(super) seat: Arc<Seat>,
    pub(super) places: Arc<[Place]>,
    pub epoch: i32,
    /// Of a session's last request.
    closing: Option<SessionGuard>,
}

pub fn key_of(head: &Head, group: &Str, member: Option<&Str>) -> Result<SessionKey, Failure> {
    let is_id = |member: &&Str| (1..=MEMBER_ID_CHARS_MAX).contains(&member.chars().count());
    let member =
        member.filter(is_id).ok_or_else(|| Failure::invalid("A member's id has 1 to 36 characters."))?;
    let borrower = format!("{}:{}{}", member.len(), member.as_str(), head.who.principal);
    Ok(SessionKey { group: group.as_str().into(), borrower: borrower.into() })
}

impl Visit {
    pub fn begin(
        broker: &Arc<Broker>,
        peer: &Peer,
        key: SessionKey,
        turn: Turn<'_>,
    ) -> Result<Visit, Failure> {
        let others = peer
            .share_sessions
            .borrow()
            .iter()
            .filter(|guard| !guard.seat.is_over() && guard.key != key)
            .count();
        if turn.epoch == OPENS && others >= SESSIONS_OF_CONNECTION_MAX {
            return Err(protocol::ErrorCode::SHARE_SESSION_LIMIT_REACHED.into());
        }

        let taken = broker.share_groups.sessions.lock().take(&key, turn, Seat::default)?;
        let seat = taken.session.seat;
        taken.replaced.iter().for_each(|replaced| replaced.end());
        if turn.epoch == OPENS {
            let mut guards = peer.share_sessions.borrow_mut();
            guards.retain(|guard| !guard.seat.is_over());
            guards.push(SessionGuard::new(broker, &key, &seat));
        }

        let added = taken.added.iter().filter_map(|place| broker.share_groups.find(&key.group, *place));
        added.for_each(|lending| lending.confirm());

        let closing = (turn.epoch == CLOSES).then(|| SessionGuard::new(broker, &key, &seat));
        Ok(Visit { key, seat, places: taken.session.places, epoch: turn.epoch, closing })
    }

    /// Call this after the request's acknowledgements, because a last request releases what is left.
    pub fn close_if_last(&mut self) -> bool {
        self.closing.take().is_some()
    }

    pub fn places(&self) -> &[Place] {
        &self.places
    }

    pub fn lock_ms(&self, broker: &Broker) -> i32 {
        let settings = rules::groups::share::ShareSettings::of(
            &broker.metadata.image(),
            &self.key.group,
            broker.config.group.share,
        );
        settings.config.lock_ms
    }
}
