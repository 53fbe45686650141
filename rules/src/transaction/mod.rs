//! The transaction coordinator's decisions: requests, timers, finished appends and markers in; answers, records and
//! markers to write out.
//!
//! Invariants:
//! - A change is answered and acted upon only once its record is below the high watermark of `__transaction_state`.
//! - A transactional id has at most one record in flight.
//! - An append whose outcome is unknown makes its whole partition unavailable until it is read back.
//! - A decided transaction gets its marker into every partition before it is complete, whatever fails meanwhile.
//!
//! `T` is the token of a request. Driven by its `runtime` and by the simulator.

pub mod calls;
pub mod hanging;
mod memory;
pub mod records;
mod runtime;
pub mod state;
pub mod verify;

use crate::clock::Now;
use crate::coordinator::{Marking, Outcome, Part, partition_of};
use crate::page::Span;
use crate::shares::{Owner, Shares};
use calls::Added;
pub use calls::{Config, Effect, Reply, Request, TxnFilter, TxnView};
use protocol::ErrorCode;
pub use state::Txn;
use state::{MOVES_EPOCH, Next, TxnState};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What to do when a record is below the high watermark.
#[derive(Debug)]
enum After<T> {
    Init(T),
    Added(T, usize),
    /// A client ended the transaction; its markers follow.
    Ended(T),
    /// The coordinator ended the transaction; the client that asked, if any, must retry.
    Fenced(Option<T>),
    Completed,
    Expired,
}

#[derive(Debug)]
struct Pending<T> {
    number: u64,
    /// `None`: the id is forgotten.
    next: Option<Box<Txn>>,
    after: After<T>,
}

/// A request that comes again when the change under way is done, or is refused at its deadline.
#[derive(Debug)]
struct Parked<T> {
    request: Request,
    token: T,
    until_ms: i64,
}

#[derive(Debug)]
struct Entry<T> {
    txn: Txn,
    pending: Option<Pending<T>>,
    /// Partitions that still need the decided transaction's marker.
    unmarked: BTreeSet<Part>,
    /// Of those, the ones that are tried again at `retry_ms`.
    failed: BTreeSet<Part>,
    /// How often markers of this transaction were asked for.
    attempts: u32,
    retry_ms: Option<i64>,
    /// When the open transaction times out, on the monotonic clock.
    deadline_ms: Option<i64>,
    /// Last change, on the monotonic clock.
    changed_ms: i64,
    parked: VecDeque<Parked<T>>,
    owner: Owner,
    /// The bytes that are charged to its owner's share.
    bytes: usize,
}

impl<T> Entry<T> {
    fn new(txn: Txn, changed_ms: i64) -> Entry<T> {
        Entry {
            txn,
            pending: None,
            unmarked: BTreeSet::new(),
            failed: BTreeSet::new(),
            attempts: 0,
            retry_ms: None,
            deadline_ms: None,
            changed_ms,
            parked: VecDeque::new(),
            owner: None,
            bytes: 0,
        }
    }

    /// Whether one of the broker's own requests must wait for the change in flight. A verification need not wait for partitions
    /// that are being added, because those in the open transaction stay in it.
    fn must_park(&self, request: &Request) -> bool {
        let is_growing = self.pending.as_ref().is_some_and(|p| matches!(p.after, After::Added(..)));
        let asks_only = matches!(request, Request::Add { how: Added::Verify, .. });
        self.txn.state.is_prepare() || self.pending.is_some() && !(is_growing && asks_only)
    }

    /// Nothing of it was ever stored, and nothing is on its way.
    fn is_blank(&self) -> bool {
        self.txn.epoch < 0 && self.pending.is_none() && self.parked.is_empty()
    }

    fn next_deadline(&self) -> Option<i64> {
        let open = self.deadline_ms.filter(|_| self.pending.is_none());
        let parked = self.parked.iter().map(|p| p.until_ms).min();
        [open, self.retry_ms, parked].into_iter().flatten().min()
    }
}

type Effects<T> = Vec<Effect<T>>;

#[derive(Debug)]
pub struct Transactions<T> {
    config: Config,
    ids: BTreeMap<String, Entry<T>>,
    resting: BTreeMap<String, Box<memory::Resting>>,
    /// Resting ids that had expired at the last check; the next to remove is last.
    expired: Vec<String>,
    shares: Shares,
    timers: BTreeSet<(i64, String)>,
    timer_of: BTreeMap<String, i64>,
    /// The transactional id of each append under way.
    id_of: BTreeMap<u64, String>,
    next_number: u64,
    /// Partitions of the transaction log that were given up and not loaded since.
    lost: BTreeSet<i32>,
}

impl<T> Transactions<T> {
    pub fn new(config: Config) -> Transactions<T> {
        Transactions {
            config,
            ids: BTreeMap::new(),
            resting: BTreeMap::new(),
            expired: Vec::new(),
            shares: Shares::new(config.bytes_max),
            timers: BTreeSet::new(),
            timer_of: BTreeMap::new(),
            id_of: BTreeMap::new(),
            next_number: 0,
            lost: BTreeSet::new(),
        }
    }

    /// Takes the records of the log, in order; then `resume` goes on where they end.
    pub fn load(&mut self, now: Now, id: String, txn: Option<Txn>) {
        self.remove(&id);
        self.ids.extend(txn.map(|txn| (id, Entry::new(txn, now.mono_ms))));
    }

    /// After the last record was loaded: decided transactions get the markers that may be missing, open ones their
    /// deadline.
    pub fn resume(&mut self, now: Now, out: &mut Effects<T>) {
        let ids: Vec<String> = self.ids.keys().cloned().collect();
        for id in ids {
            self.entered(now, &id, out);
            self.settle(&id);
        }
    }

    pub fn len(&self) -> usize {
        self.ids.len() + self.resting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A partition of the log is gone until it is loaded again.
    pub fn lose(&mut self, partition: i32, out: &mut Effects<T>) {
        self.lost.insert(partition);
        let of = |id: &String| partition_of(id, self.config.partitions) == partition;
        let ids: Vec<String> = self.all().map(|(id, _)| id).filter(|id| of(id)).cloned().collect();
        for id in ids {
            let Some(e) = self.remove(&id) else { continue };
            let waiting = e.pending.and_then(|p| {
                self.id_of.remove(&p.number);
                p.after.token()
            });
            let parked = e.parked.into_iter().map(|p| p.token);
            out.extend(waiting.into_iter().chain(parked).map(|t| Effect::Reply(t, Reply::Unavailable)));
            self.set_timer(&id);
        }
    }

    fn is_lost(&self, id: &str) -> bool {
        !self.lost.is_empty() && self.lost.contains(&partition_of(id, self.config.partitions))
    }

    /// When `tick` must be called next, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<i64> {
        self.timers.first().map(|(d, _)| *d)
    }

    fn set_timer(&mut self, id: &str) {
        if let Some(old) = self.timer_of.remove(id) {
            self.timers.remove(&(old, id.to_string()));
        }
        if let Some(d) = self.ids.get(id).and_then(Entry::next_deadline) {
            self.timers.insert((d, id.to_string()));
            self.timer_of.insert(id.to_string(), d);
        }
    }

    fn append(&mut self, id: &str, next: Option<Txn>, after: After<T>, out: &mut Effects<T>) {
        let Some(e) = self.ids.get_mut(id) else { return };
        self.next_number += 1;
        let number = self.next_number;
        self.id_of.insert(number, id.to_string());
        out.push(Effect::Append { number, id: id.to_string(), txn: next.clone() });
        e.pending = Some(Pending { number, next: next.map(Box::new), after });
    }

    pub fn request(&mut self, now: Now, request: Request, token: T, out: &mut Effects<T>) {
        let id = match &request {
            Request::Init { id, .. } | Request::Add { id, .. } | Request::End { id, .. } => id.clone(),
            Request::Describe { ids } => return out.push(Effect::Reply(token, self.describe(ids))),
            Request::List { filter, after } => {
                return out.push(Effect::Reply(token, self.list(now, filter, after.as_deref())));
            }
        };
        if self.is_lost(&id) {
            return out.push(Effect::Reply(token, Reply::Unavailable));
        }
        self.wake(&id);
        self.decide(now, &id, request, token, out);
        self.settle(&id);
    }

    fn settle(&mut self, id: &str) {
        if self.ids.get(id).is_some_and(Entry::is_blank) {
            self.remove(id);
        }
        self.set_timer(id);
        self.count_bytes(id);
    }

    fn decide(&mut self, now: Now, id: &str, request: Request, token: T, out: &mut Effects<T>) {
        if matches!(request, Request::Init { .. }) && !self.ids.contains_key(id) {
            return self.first_init(now, id, request, token, out);
        }
        let Some(e) = self.ids.get_mut(id) else {
            let code = ErrorCode::INVALID_PRODUCER_ID_MAPPING;
            return out.push(Effect::Reply(token, request.refused(code)));
        };
        let is_busy = e.pending.is_some();
        if request.may_wait() && e.must_park(&request) {
            if e.parked.len() >= self.config.parked_max {
                return out.push(Effect::Reply(token, request.refused(ErrorCode::CONCURRENT_TRANSACTIONS)));
            }
            let until_ms = now.mono_ms + self.config.park_ms;
            return e.parked.push_back(Parked { request, token, until_ms });
        }
        let is_end = matches!(request, Request::End { .. });
        if is_busy && !request.may_wait() || is_end && e.txn.state.is_prepare() {
            // A producer that is fenced hears that first.
            let fenced = match &request {
                Request::Add { who, .. } => e.txn.check_identity(*who).err(),
                _ => None,
            };
            let code = fenced.unwrap_or(ErrorCode::CONCURRENT_TRANSACTIONS);
            return out.push(Effect::Reply(token, request.refused(code)));
        }
        match request {
            Request::Init { .. } => self.init(now, id, request, token, out),
            Request::Add { .. } => self.add(now, id, request, token, out),
            Request::End { .. } => self.end(now, id, request, token, out),
            Request::Describe { .. } | Request::List { .. } => {}
        }
    }

    /// A transactional id that was never seen.
    fn first_init(&mut self, now: Now, id: &str, request: Request, token: T, out: &mut Effects<T>) {
        let Request::Init { timeout_ms, fresh_id, owner, .. } = &request else { return };
        if !self.has_room_for_id(id, owner) {
            return out.push(Effect::Reply(token, request.refused(ErrorCode::POLICY_VIOLATION)));
        }
        let Some(fresh) = *fresh_id else { return out.push(Effect::NeedId { request, token }) };
        let txn = Txn::new(fresh, *timeout_ms, now.wall_ms);
        self.ids.insert(id.to_string(), Entry::new(txn, now.mono_ms));
        self.init(now, id, request, token, out);
    }

    fn init(&mut self, now: Now, id: &str, request: Request, token: T, out: &mut Effects<T>) {
        let Request::Init { timeout_ms, expected, fresh_id, owner, .. } = &request else { return };
        self.adopt(id, owner);
        let Some(e) = self.ids.get(id) else { return };
        match e.txn.init(*timeout_ms, *expected, *fresh_id, now.wall_ms) {
            Ok(Next::Write(next)) => self.append(id, Some(next), After::Init(token), out),
            Ok(Next::NeedsId) => out.push(Effect::NeedId { request, token }),
            Ok(Next::AbortFirst) => self.fence(now, id, Some(token), out),
            Ok(Next::Same) => out.push(Effect::Reply(token, Reply::Init(Ok(e.txn.identity())))),
            Err(code) => out.push(Effect::Reply(token, request.refused(code))),
        }
    }

    fn add(&mut self, now: Now, id: &str, request: Request, token: T, out: &mut Effects<T>) {
        let Request::Add { who, partitions, how, .. } = &request else { return };
        let Some(e) = self.ids.get(id) else { return };
        let count = partitions.len();
        let version = match how {
            Added::Verify => {
                let codes = e.txn.verify(*who, partitions);
                let codes = codes.unwrap_or_else(|code| vec![code; count]);
                return out.push(Effect::Reply(token, Reply::Added(codes)));
            }
            Added::Client => 0,
            Added::Implicit => MOVES_EPOCH,
        };
        match e.txn.add(*who, partitions, version, now.wall_ms) {
            Ok(Next::Write(next)) if !self.has_room_for(id, e, &next) => {
                out.push(Effect::Reply(token, request.refused(ErrorCode::POLICY_VIOLATION)))
            }
            Ok(Next::Write(next)) => self.append(id, Some(next), After::Added(token, count), out),
            // A client adds a partition once per transaction. So this may be its next transaction, begun at a coordinator that
            // replaced this one, and only an append can tell.
            Ok(_) if *how == Added::Client => {
                let same = e.txn.clone();
                self.append(id, Some(same), After::Added(token, count), out)
            }
            Ok(_) => out.push(Effect::Reply(token, Reply::Added(vec![ErrorCode::NONE; count]))),
            Err(code) => out.push(Effect::Reply(token, request.refused(code))),
        }
    }

    fn end(&mut self, now: Now, id: &str, request: Request, token: T, out: &mut Effects<T>) {
        let Request::End { who, is_commit, client_version, fresh_id, .. } = &request else { return };
        let Some(e) = self.ids.get(id) else { return };
        match e.txn.end(*who, *is_commit, *client_version, *fresh_id, now.wall_ms) {
            Ok(Next::Write(next)) => self.append(id, Some(next), After::Ended(token), out),
            Ok(Next::NeedsId) => out.push(Effect::NeedId { request, token }),
            Ok(_) => out.push(Effect::Reply(token, Reply::Ended(Ok(e.txn.identity())))),
            Err(code) => out.push(Effect::Reply(token, request.refused(code))),
        }
    }

    /// Aborts the open transaction and fences its producer.
    fn fence(&mut self, now: Now, id: &str, token: Option<T>, out: &mut Effects<T>) {
        match self.ids.get(id).and_then(|e| e.txn.fence(now.wall_ms)) {
            Some(next) => self.append(id, Some(next), After::Fenced(token), out),
            None => {
                let again = Reply::Init(Err(ErrorCode::CONCURRENT_TRANSACTIONS));
                out.extend(token.map(|t| Effect::Reply(t, again)));
            }
        }
    }

    /// An append ended.
    pub fn finish(&mut self, now: Now, number: u64, outcome: Outcome, out: &mut Effects<T>) {
        let Some(id) = self.id_of.remove(&number) else { return };
        let Some(e) = self.ids.get_mut(&id) else { return };
        let Some(pending) = e.pending.take() else { return };
        match outcome {
            Outcome::Unknown => {
                let waiting = pending.after.token();
                out.extend(waiting.map(|t| Effect::Reply(t, Reply::Unavailable)));
                return self.lose(partition_of(&id, self.config.partitions), out);
            }
            Outcome::Refused(code) => self.refused(now, &id, pending, code, out),
            Outcome::Stored { .. } => self.stored(now, &id, pending, out),
        }
        self.wake_parked(now, &id, out);
        self.settle(&id);
    }

    fn refused(&mut self, now: Now, id: &str, p: Pending<T>, code: ErrorCode, out: &mut Effects<T>) {
        let reply = match &p.after {
            After::Init(_) | After::Fenced(_) => Reply::Init(Err(code)),
            After::Added(_, n) => Reply::Added(vec![code; *n]),
            After::Ended(_) => Reply::Ended(Err(code)),
            After::Completed | After::Expired => Reply::Unavailable,
        };
        let retries = matches!(p.after, After::Completed) || matches!(p.after, After::Fenced(None));
        if let Some(e) = self.ids.get_mut(id)
            && retries
        {
            e.retry_ms = Some(now.mono_ms + self.config.retry_ms);
        }
        out.extend(p.after.token().map(|t| Effect::Reply(t, reply)));
    }

    fn stored(&mut self, now: Now, id: &str, p: Pending<T>, out: &mut Effects<T>) {
        let Some(next) = p.next else {
            let parked = self.remove(id).into_iter().flat_map(|e| e.parked);
            out.extend(parked.map(|p| Effect::Reply(p.token, Reply::Unavailable)));
            return self.expire_next(now, out);
        };
        let Some(e) = self.ids.get_mut(id) else { return };
        e.txn = *next;
        e.changed_ms = now.mono_ms;
        let identity = e.txn.identity();
        let after = e.txn.identity_after();
        let reply = match &p.after {
            After::Init(_) => Reply::Init(Ok(identity)),
            After::Added(_, n) => Reply::Added(vec![ErrorCode::NONE; *n]),
            After::Ended(_) => Reply::Ended(Ok(after)),
            After::Fenced(_) => Reply::Init(Err(ErrorCode::CONCURRENT_TRANSACTIONS)),
            After::Completed | After::Expired => Reply::Unavailable,
        };
        out.extend(p.after.token().map(|t| Effect::Reply(t, reply)));
        self.entered(now, id, out);
    }

    /// Starts what the id's new or loaded state needs: the timeout of an open transaction, or the markers of a decided one.
    fn entered(&mut self, now: Now, id: &str, out: &mut Effects<T>) {
        let Some(e) = self.ids.get_mut(id) else { return };
        if e.txn.state == TxnState::Ongoing {
            // The wall clock is used only to carry the age over a restart, because a clock that jumps must not end a young
            // transaction.
            if e.deadline_ms.is_none() {
                let timeout = i64::from(e.txn.timeout_ms);
                let passed = now.wall_ms.saturating_sub(e.txn.start_ms).clamp(0, timeout);
                e.deadline_ms = Some(now.mono_ms + timeout - passed);
            }
            return;
        }
        e.deadline_ms = None;
        if !e.txn.state.is_prepare() {
            return;
        }
        e.unmarked = e.txn.partitions.clone();
        e.failed.clear();
        if e.unmarked.is_empty() {
            return self.complete(now, id, out);
        }
        let partitions = e.unmarked.iter().cloned().collect();
        e.attempts = 1;
        out.push(Effect::Mark(marking(id, &e.txn, partitions, e.attempts)));
    }

    fn complete(&mut self, now: Now, id: &str, out: &mut Effects<T>) {
        let Some(e) = self.ids.get(id) else { return };
        let next = e.txn.completed(now.wall_ms);
        self.append(id, Some(next), After::Completed, out);
    }

    /// A partition has the marker of the decided transaction, or its topic is gone (`is_done`); else it is tried again.
    pub fn marked(&mut self, now: Now, m: &Marking, part: &Part, is_done: bool, out: &mut Effects<T>) {
        let retry_ms = now.mono_ms + self.config.retry_ms;
        let Some(e) = self.ids.get_mut(&m.id) else { return };
        // A marker of an earlier decision says nothing about this one.
        if !e.txn.state.is_prepare() || e.txn.identity() != (m.producer_id, m.producer_epoch) {
            return;
        }
        if !is_done {
            if e.unmarked.contains(part) {
                e.failed.insert(part.clone());
                e.retry_ms.get_or_insert(retry_ms);
            }
        } else if e.unmarked.remove(part) {
            e.failed.remove(part);
            if e.unmarked.is_empty() && e.pending.is_none() {
                e.retry_ms = None;
                self.complete(now, &m.id, out);
            }
        }
        self.set_timer(&m.id);
    }

    /// Resumes the parked requests that may go on now.
    fn wake_parked(&mut self, now: Now, id: &str, out: &mut Effects<T>) {
        loop {
            let Some(e) = self.ids.get_mut(id) else { return };
            if e.pending.is_some() || e.txn.state.is_prepare() {
                return;
            }
            let Some(p) = e.parked.pop_front() else { return };
            self.decide(now, id, p.request, p.token, out);
        }
    }

    /// A deadline may have passed.
    pub fn tick(&mut self, now: Now, out: &mut Effects<T>) {
        while let Some((due, id)) = self.timers.first().cloned().filter(|(d, _)| *d <= now.mono_ms) {
            self.timers.remove(&(due, id.clone()));
            self.timer_of.remove(&id);
            self.tick_id(now, &id, out);
            self.settle(&id);
        }
    }

    fn tick_id(&mut self, now: Now, id: &str, out: &mut Effects<T>) {
        let Some(e) = self.ids.get_mut(id) else { return };
        let (late, rest): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut e.parked).into_iter().partition(|p| p.until_ms <= now.mono_ms);
        e.parked = rest;
        for p in late {
            let reply = p.request.refused(ErrorCode::CONCURRENT_TRANSACTIONS);
            out.push(Effect::Reply(p.token, reply));
        }
        if e.retry_ms.is_some_and(|at| at <= now.mono_ms) {
            e.retry_ms = None;
            if e.txn.state.is_prepare() && e.unmarked.is_empty() && e.pending.is_none() {
                return self.complete(now, id, out);
            }
            let again: Vec<Part> = std::mem::take(&mut e.failed).into_iter().collect();
            if !again.is_empty() {
                e.attempts = e.attempts.saturating_add(1);
                out.push(Effect::Mark(marking(id, &e.txn, again, e.attempts)));
            }
        }
        if e.pending.is_none() && e.deadline_ms.is_some_and(|at| at <= now.mono_ms) {
            // If the record cannot be written now, it is tried again then.
            e.deadline_ms = Some(now.mono_ms + self.config.retry_ms);
            self.fence(now, id, None, out);
        }
    }

    fn describe(&self, ids: &[String]) -> Reply {
        let one = |id: &String| {
            if self.is_lost(id) {
                return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            }
            let txn = self.txn(id).filter(|txn| txn.epoch >= 0);
            txn.map(|txn| TxnView { id: id.clone(), txn: txn.clone() })
                .ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)
        };
        Reply::Described(ids.iter().map(one).collect())
    }

    fn list(&self, now: Now, f: &TxnFilter, after: Option<&str>) -> Reply {
        let is_wanted = |t: &Txn| {
            // An id that never began a transaction counts as infinitely old, as in Kafka.
            let age = now.wall_ms.saturating_sub(t.start_ms);
            t.epoch >= 0
                && (f.states.is_empty() || f.states.contains(&t.state))
                && (f.producer_ids.is_empty() || f.producer_ids.contains(&t.producer_id))
                && (f.older_than_ms < 0 || age > f.older_than_ms)
        };
        let view = |(id, t): (&String, &Txn)| TxnView {
            id: id.clone(),
            txn: Txn { partitions: BTreeSet::new(), ..*t },
        };
        let span = Span::after(after).fit(&self.ids, |_| 0).fit(&self.resting, |_| 0);
        let mut all: Vec<TxnView> = self.within(span).filter(|(_, t)| is_wanted(t)).map(view).collect();
        all.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Reply::Listed(span.page(all))
    }
}

impl<T> After<T> {
    fn token(self) -> Option<T> {
        match self {
            After::Init(t) | After::Added(t, _) | After::Ended(t) => Some(t),
            After::Fenced(t) => t,
            After::Completed | After::Expired => None,
        }
    }
}

fn marking(id: &str, txn: &Txn, partitions: Vec<Part>, attempt: u32) -> Marking {
    Marking {
        send_number: 0,
        id: id.to_string(),
        producer_id: txn.producer_id,
        producer_epoch: txn.epoch,
        is_commit: txn.state == TxnState::PrepareCommit,
        moves_epoch: txn.client_version >= MOVES_EPOCH,
        partitions,
        attempt,
    }
}

#[cfg(test)]
#[path = "transaction_test.rs"]
mod tests;
