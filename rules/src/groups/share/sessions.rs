//! The share sessions of one broker: which partitions each member fetches, and the epoch of its next request.
//!
//! Invariants:
//! - A session belongs to its member and principal together, which a `Borrower` names.
//! - A connection that closes ends the sessions that it has opened, but none that has replaced one of them.

use super::Place;
use super::partition::Borrower;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wrong::Rule;

/// The epochs of a session's first and last request.
pub const OPENS: i32 = 0;
pub const CLOSES: i32 = -1;

const PLACES_MAX: usize = 10_000;
/// Of all sessions together.
const ALL_PLACES_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub group: Arc<str>,
    pub borrower: Borrower,
}

#[derive(Debug)]
pub struct Session<S> {
    next_epoch: i32,
    /// Ascending.
    pub places: Arc<[Place]>,
    /// What the broker keeps with it. No two sessions have the same.
    pub seat: Arc<S>,
}

impl<S> Clone for Session<S> {
    fn clone(&self) -> Session<S> {
        Session { next_epoch: self.next_epoch, places: self.places.clone(), seat: self.seat.clone() }
    }
}

/// What one request changes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turn<'a> {
    pub epoch: i32,
    pub named: &'a [Place],
    pub forgotten: &'a [Place],
}

#[derive(Debug)]
pub struct Taken<S> {
    pub session: Session<S>,
    /// The partitions that were not in the session before.
    pub added: Vec<Place>,
    pub replaced: Option<Arc<S>>,
}

#[derive(Debug)]
pub struct Sessions<S> {
    all: BTreeMap<SessionKey, Session<S>>,
    sessions_max: usize,
    places: usize,
}

impl<S> Sessions<S> {
    pub fn new(sessions_max: usize) -> Sessions<S> {
        Sessions { all: BTreeMap::new(), sessions_max, places: 0 }
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Takes a request. The session of a last request stays until `close`, because its acknowledgements come first.
    pub fn take(
        &mut self,
        key: &SessionKey,
        turn: Turn<'_>,
        seat: impl FnOnce() -> S,
    ) -> Result<Taken<S>, ErrorCode> {
        let old = self.all.get(key);
        let held = old.map_or(0, |old| old.places.len());
        let mut session = match (turn.epoch, old) {
            (OPENS, None) if self.all.len() >= self.sessions_max => {
                return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
            }
            (OPENS, _) => Session { next_epoch: OPENS, places: Arc::default(), seat: Arc::new(seat()) },
            (_, None) => return Err(ErrorCode::SHARE_SESSION_NOT_FOUND),
            (CLOSES, Some(old)) => {
                return Ok(Taken { session: old.clone(), added: Vec::new(), replaced: None });
            }
            (epoch, Some(old)) if epoch == old.next_epoch => old.clone(),
            _ => return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH),
        };

        let is_new = |place: &Place| session.places.binary_search(place).is_err();
        let added = Vec::from_iter(turn.named.iter().copied().filter(is_new));
        if !added.is_empty() || !turn.forgotten.is_empty() {
            let mut places = BTreeSet::from_iter(session.places.iter().chain(&added).copied());
            for place in turn.forgotten.iter().filter(|_| turn.epoch != OPENS) {
                places.remove(place);
            }
            session.places = places.into_iter().collect();
        }

        let places = self.places - held + session.places.len();
        if session.places.len() > PLACES_MAX || places > ALL_PLACES_MAX {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        self.places = places;
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);

        let old = self.all.insert(key.clone(), session.clone());
        Ok(Taken { session, added, replaced: old.filter(|_| turn.epoch == OPENS).map(|old| old.seat) })
    }

    /// Ends the session that has this seat, and returns it.
    pub fn close(&mut self, key: &SessionKey, seat: &Arc<S>) -> Option<Session<S>> {
        let is_same = Arc::ptr_eq(&self.all.get(key)?.seat, seat);
        if !is_same && !wrong::is(Rule::OldConnectionClosesSession) {
            return None;
        }

        let session = self.all.remove(key)?;
        self.places -= session.places.len();
        Some(session)
    }
}
