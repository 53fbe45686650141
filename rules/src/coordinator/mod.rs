//! A coordinator's runtime on one broker: which partitions of its topic it answers for, from when and until when.
//!
//! Invariants:
//! - A partition is served only in the leader epoch in which it was read, and only once all that was read is below the high
//!   watermark.
//! - Results of work that an earlier load began are ignored.
//! - An append whose outcome is unknown is never rolled back: the partition is read again.
//! - No request waits forever for a load or an append.
//! - The newest image is applied before each event. So a coordinator writes only about topics that were created before its
//!   successor was elected, and a topic that the successor's image lacks was deleted.
//!
//! Driven by the broker's `coordinator` and by the simulator.

mod calls;
pub mod markers;
mod outcome;
pub mod route;

pub use calls::{
    Around, Asker, Batch, Effect, Event, Input, LoadedPartitions, Machine, Output, Scope, Standing, State,
    Term, Unread,
};
pub use markers::{Marking, Part};
use metadata::Image;
pub use outcome::{Outcome, outcome_of};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
pub use route::partition_of;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use wrong::Rule;

/// How long a coordinator answers after it last heard the controller or a follower: less than the 3 s after which a silent
/// broker is fenced.
pub const LEASE_MS: i64 = 2_000;
/// How long an append may take: more than the 10 s after which a follower leaves the ISR, less than clients wait.
pub const APPEND_MS_MAX: i64 = 15_000;
/// How long a request waits for a load: in a cluster, and on a single broker, which cannot send the client elsewhere.
pub const PARK_MS: i64 = 5_000;
const PARK_ALONE_MS: i64 = 60_000;
const PARKED_MAX: usize = 10_000;
/// A load that waits for its replica looks again after a quarter of the time that it has taken, within these bounds.
const LOOK_MS_MIN: i64 = 2;
const LOOK_MS_MAX: i64 = 250;
/// For so long a partition that cannot be read counts as loading, because another replica may heal it, which takes about a second.
const HEAL_MS: i64 = 3_000;
const HEAL_LOOK_MS: i64 = 500;
/// After `HEAL_MS`, the read is retried at intervals within these bounds, if the replica still leads.
const LOST_MS_MIN: i64 = 1_000;
const LOST_MS: i64 = 30_000;

enum Phase<R> {
    /// The replica did not lead yet.
    Early,
    Reading,
    /// The records below `end` wait for the high watermark.
    Uncommitted {
        end: i64,
        records: R,
    },
    Serving,
    Lost,
}

/// A partition that the image gives to this broker.
struct Led<R> {
    term: Term,
    phase: Phase<R>,
    began_ms: i64,
    /// It has other replicas, so another broker can be elected without this one knowing.
    is_shared: bool,
    /// A record of this term is below the high watermark, so no successor has older records that the load did not see.
    has_stored: bool,
}

/// A request that waits for a load.
struct Parked<Q, T> {
    request: Q,
    token: T,
    until_ms: i64,
}

enum Purpose<A, T> {
    /// The coordinator's append with this number.
    Records(u64),
    /// The reply is sent once this broker has proved that it still leads.
    Proof(Asker<T>, A),
    /// The markers are sent once a record of this term is replicated.
    Markers(Marking),
}

struct Appending<A, T> {
    partition: i32,
    until_ms: i64,
    purpose: Purpose<A, T>,
}

/// A coordinator `M` with the states of its partitions. `T` is the token of a request.
pub struct Runtime<M: Machine<T>, T> {
    me: BrokerId,
    machine: M,
    image: Arc<Image>,
    /// The topic's id and its number of partitions.
    topic: Option<(TopicId, usize)>,
    led: BTreeMap<i32, Led<M::Records>>,
    /// When a partition that is not served is looked at again.
    looks: BTreeMap<i32, i64>,
    parked: VecDeque<Parked<M::Request, T>>,
    /// Markers that were stored while their partition loads. They have no deadline: the load may have ended before them.
    markers: Vec<(M::Request, T)>,
    /// By number, which is also the order of their deadlines.
    appends: BTreeMap<u64, Appending<M::Reply, T>>,
    last_number: u64,
    /// A partition changed its state during this event.
    has_changed: bool,
    /// A partition changed its state since the last `take_loaded`.
    has_news: bool,
    is_stopping: bool,
}

type Effects<M, T> = Vec<Effect<M, T>>;

impl<M: Machine<T>, T> Runtime<M, T> {
    /// A runtime without partitions, around a coordinator that has loaded none.
    pub fn new(me: BrokerId, machine: M) -> Runtime<M, T> {
        Runtime {
            me,
            machine,
            image: Arc::default(),
            topic: None,
            led: BTreeMap::new(),
            looks: BTreeMap::new(),
            parked: VecDeque::new(),
            markers: Vec::new(),
            appends: BTreeMap::new(),
            last_number: 0,
            has_changed: false,
            has_news: false,
            is_stopping: false,
        }
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    pub fn state(&self, partition: i32) -> State {
        self.led.get(&partition).map_or(State::Absent, |l| match l.phase {
            Phase::Early | Phase::Reading | Phase::Uncommitted { .. } => State::Loading,
            Phase::Serving => State::Serving(l.term.epoch),
            Phase::Lost => State::Lost,
        })
    }

    /// `None` if no load has ended and no partition was given up since the last call.
    pub fn take_loaded(&mut self) -> Option<LoadedPartitions> {
        std::mem::take(&mut self.has_news).then(|| LoadedPartitions {
            served: self.led.keys().filter_map(|p| self.serving(*p)).collect(),
            lost: self.led.keys().copied().filter(|p| self.state(*p) == State::Lost).collect(),
        })
    }

    /// Whether an append is still wanted. An unwanted append must not begin, because a load may have read the log without it.
    pub fn awaits(&self, number: u64) -> bool {
        self.appends.contains_key(&number)
    }

    /// Drops requests that wait for a load and that nobody wants any more.
    pub fn forget_parked(&mut self, is_over: impl Fn(&M::Request, &T) -> bool) {
        self.parked.retain(|p| !is_over(&p.request, &p.token));
    }

    /// When `Event::Tick` is due, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<i64> {
        let append = self.appends.values().next().map(|x| x.until_ms);
        let parked = self.parked.front().map(|p| p.until_ms);
        let look = self.looks.values().min().copied();
        [self.machine.deadline(), append, parked, look].into_iter().flatten().min()
    }

    /// Applies the newest image, then handles the event.
    pub fn on(&mut self, a: &Around<'_>, event: Event<M, T>, out: &mut Effects<M, T>) {
        self.follow(a, out);
        match event {
            Event::Image => {}
            Event::Request(request, token) => {
                let until_ms = a.now.mono_ms + if self.is_alone() { PARK_ALONE_MS } else { PARK_MS };
                self.admit(a, Parked { request, token, until_ms }, out);
            }
            Event::Read(term, result) => self.read(a, term, result, out),
            Event::Appended(number, outcome) => self.appended(a, number, outcome, out),
            Event::Marked { term, marking, part, is_done } => {
                if self.serving(term.partition) == Some(term) {
                    self.feed(a, Input::Marked { marking, part, is_done }, out);
                }
            }
            Event::CutOff(partition) => self.load_again(a, partition, out),
            Event::Tick => self.tick(a, out),
            Event::Expire => self.feed(a, Input::Expire, out),
            Event::Drain => {
                (self.is_stopping, self.has_changed) = (true, true);
                self.feed(a, Input::Drain, out);
            }
        }
        if std::mem::take(&mut self.has_changed) {
            self.has_news = true;
            for (request, token) in std::mem::take(&mut self.markers) {
                self.admit(a, Parked { request, token, until_ms: i64::MAX }, out);
            }
            for parked in std::mem::take(&mut self.parked) {
                self.admit(a, parked, out);
            }
        }
    }

    fn is_alone(&self) -> bool {
        self.image.brokers.len() <= 1
    }

    /// The error for a request that cannot be answered here and now. NOT_COORDINATOR is the one code that client libraries retry
    /// in every API: Java's consumer gives up on a heartbeat that is answered COORDINATOR_LOAD_IN_PROGRESS.
    fn elsewhere(&self) -> ErrorCode {
        if self.is_alone() { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { ErrorCode::NOT_COORDINATOR }
    }

    fn serving(&self, partition: i32) -> Option<Term> {
        self.led.get(&partition).filter(|l| matches!(l.phase, Phase::Serving)).map(|l| l.term)
    }

    fn follow(&mut self, a: &Around<'_>, out: &mut Effects<M, T>) {
        if Arc::ptr_eq(&self.image, a.image) {
            return;
        }
        let before = std::mem::replace(&mut self.image, a.image.clone());
        let (topic, me) = (M::topic(a.image), self.me);
        let shape = topic.map(|t| (t.id, t.partitions.len()));
        let all = (0..).zip(topic.into_iter().flat_map(|t| &t.partitions));
        let mine: BTreeMap<i32, &metadata::Partition> = all.filter(|(_, p)| p.leader == me).collect();
        let stays = |t: &Term| {
            shape == self.topic && mine.get(&t.partition).is_some_and(|p| p.leader_epoch.0 == t.epoch)
        };
        let over: Vec<Term> = self.led.values().map(|l| l.term).filter(|t| !stays(t)).collect();
        for term in over {
            self.leave(a, term.partition, out);
        }
        self.topic = shape;
        if let Some((_, count)) = shape.filter(|_| !wrong::is(Rule::OwnInternalPartitionCount)) {
            *self.machine.partitions() = count;
        }
        for (index, p) in mine {
            let is_shared = p.replicas.len() > 1;
            match self.led.get_mut(&index) {
                Some(l) => l.is_shared = is_shared,
                None => self.lead(a, index, p.leader_epoch.0, is_shared, out),
            }
        }
        self.feed(a, Input::Image(before), out);
    }

    fn lead(&mut self, a: &Around<'_>, partition: i32, epoch: i32, is_shared: bool, out: &mut Effects<M, T>) {
        self.last_number += 1;
        let term = Term { partition, epoch, number: self.last_number };
        self.led.insert(
            partition,
            Led { term, phase: Phase::Reading, began_ms: a.now.mono_ms, is_shared, has_stored: false },
        );
        out.push(Effect::Read(term));
    }

    /// Unloads a partition. Requests that wait for an append to it get an error that leaves the outcome open.
    fn leave(&mut self, a: &Around<'_>, partition: i32, out: &mut Effects<M, T>) {
        self.led.remove(&partition);
        self.looks.remove(&partition);
        self.has_changed = true;
        for (number, x) in std::mem::take(&mut self.appends) {
            if x.partition != partition {
                self.appends.insert(number, x);
            } else if let Purpose::Proof(asker, _) = x.purpose {
                self.reply(a, asker, None, out);
            }
        }
        self.feed(a, Input::Unload(partition), out);
    }

    /// Reloads a partition, because only the log can tell what its state is.
    fn load_again(&mut self, a: &Around<'_>, partition: i32, out: &mut Effects<M, T>) {
        let led = self.led.get(&partition).map(|l| (l.term.epoch, l.is_shared));
        self.leave(a, partition, out);
        if let Some((epoch, is_shared)) = led {
            self.lead(a, partition, epoch, is_shared, out);
        }
    }

    fn read(
        &mut self,
        a: &Around<'_>,
        term: Term,
        result: Result<(i64, M::Records), Unread>,
        out: &mut Effects<M, T>,
    ) {
        let Some(l) = self.led.get_mut(&term.partition) else { return };
        if l.term != term || !matches!(l.phase, Phase::Reading) {
            return;
        }
        match result {
            Ok((end, records)) => {
                l.phase = Phase::Uncommitted { end, records };
                self.look(a, term.partition, out);
            }
            Err(Unread::NotYet) => {
                l.phase = Phase::Early;
                self.looks.insert(term.partition, l.next_look(a));
            }
            Err(Unread::Failed) if l.is_shared && a.now.mono_ms - l.began_ms < HEAL_MS => {
                l.phase = Phase::Early;
                self.looks.insert(term.partition, a.now.mono_ms + HEAL_LOOK_MS);
            }
            Err(Unread::Failed) => {
                l.phase = Phase::Lost;
                self.looks.insert(term.partition, l.next_look_at_lost(a));
                self.has_changed = true;
            }
        }
    }

    /// Takes a partition that is not served one step further, if its replica allows that.
    fn look(&mut self, a: &Around<'_>, partition: i32, out: &mut Effects<M, T>) {
        self.looks.remove(&partition);
        let Some(l) = self.led.get_mut(&partition) else { return };
        let standing = (a.standing)(partition).filter(|s| s.epoch == l.term.epoch);
        match (std::mem::replace(&mut l.phase, Phase::Reading), standing) {
            (Phase::Uncommitted { end, records }, Some(s)) => {
                if s.high_watermark >= end || wrong::is(Rule::CoordinatorBeforeHighWatermark) {
                    l.phase = Phase::Serving;
                    self.has_changed = true;
                    self.feed(a, Input::Load(partition, records), out);
                } else {
                    l.phase = Phase::Uncommitted { end, records };
                    self.looks.insert(partition, l.next_look(a));
                }
            }
            (Phase::Uncommitted { .. }, None) => {
                l.phase = Phase::Early;
                self.looks.insert(partition, l.next_look(a));
            }
            (Phase::Early, _) | (Phase::Lost, Some(_)) => out.push(Effect::Read(l.term)),
            // An offline replica may come back in the same epoch.
            (Phase::Lost, None) => {
                l.phase = Phase::Lost;
                self.looks.insert(partition, l.next_look_at_lost(a));
            }
            (phase, _) => l.phase = phase,
        }
    }

    fn tick(&mut self, a: &Around<'_>, out: &mut Effects<M, T>) {
        let now_ms = a.now.mono_ms;
        while let Some(late) =
            self.appends.values().next().filter(|x| x.until_ms <= now_ms).map(|x| x.partition)
        {
            self.load_again(a, late, out);
        }
        let due: Vec<i32> = self.looks.iter().filter(|(_, at)| **at <= now_ms).map(|(p, _)| *p).collect();
        for partition in due {
            self.look(a, partition, out);
        }
        while self.parked.front().is_some_and(|p| p.until_ms <= now_ms)
            && let Some(late) = self.parked.pop_front()
        {
            self.admit(a, late, out);
        }
        self.feed(a, Input::Tick, out);
    }

    /// Gives a request to the coordinator, lets it wait for a load, or refuses it.
    fn admit(&mut self, a: &Around<'_>, p: Parked<M::Request, T>, out: &mut Effects<M, T>) {
        let scope = M::scope(&p.request);
        let is_marker = matches!(scope, Scope::Marker(_));
        let may_skip = scope == Scope::AtHand && !self.is_alone();
        let partition = match scope {
            Scope::Key(key) => Some(partition_of(key, *self.machine.partitions())),
            Scope::Marker(partition) => Some(partition),
            Scope::Led | Scope::AtHand => None,
        };
        let state = match partition {
            Some(partition) => Some(self.state(partition)),
            None => self.led.keys().map(|p| self.state(*p)).find(|s| *s == State::Loading && !may_skip),
        };
        let is_cut_off = || {
            let led =
                partition.and_then(|p| self.led.get(&p)).filter(|l| (a.standing)(l.term.partition).is_some());
            led.is_some_and(|l| !l.has_lease(a))
        };
        let may_wait = a.now.mono_ms < p.until_ms && self.parked.len() < PARKED_MAX && !self.is_stopping;
        let code = match state {
            Some(State::Serving(_)) if self.is_stopping && !is_marker => self.elsewhere(),
            Some(State::Serving(_)) | None => {
                return self.feed(a, Input::Request(p.request, Asker { token: p.token, partition }), out);
            }
            Some(State::Loading) if is_marker && !wrong::is(Rule::MarkerLostDuringLoad) => {
                return self.markers.push((p.request, p.token));
            }
            Some(State::Loading) if !is_marker && may_wait && !is_cut_off() => {
                return self.parked.push_back(p);
            }
            Some(State::Loading) if partition.is_none() => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Some(State::Loading | State::Absent) => self.elsewhere(),
            Some(State::Lost) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        };
        out.push(Effect::Reply(p.token, Err(code)));
    }

    fn feed(&mut self, a: &Around<'_>, input: Input<M, T>, out: &mut Effects<M, T>) {
        let is_asked = matches!(input, Input::Request(..));
        let sends_away = matches!(input, Input::Unload(_) | Input::Drain);
        let mut refused = Vec::new();
        for output in self.machine.step(self.me, a, input) {
            match output {
                // A reply that follows an append needs no other proof.
                Output::Reply(asker, Some(reply)) if is_asked && M::needs_proof(&reply) => {
                    self.prove(a, asker, reply, out)
                }
                Output::Reply(asker, reply) => self.reply(a, asker, reply.filter(|_| !sends_away), out),
                Output::Append { partition, number, batch } => match (self.serving(partition), batch) {
                    (Some(term), Ok(batch)) => self.append(a, term, batch, Purpose::Records(number), out),
                    (None, _) => refused.push((number, self.elsewhere())),
                    (_, Err(code)) => refused.push((number, code)),
                },
                Output::NeedId(request, asker) => out.push(Effect::NeedId(request, asker.token)),
                Output::Mark(partition, m) => self.mark(a, partition, m, out),
            }
        }
        // Refusals come last, because their consequences must not overtake appends that were decided earlier.
        for (number, code) in refused {
            self.feed(a, Input::Appended(number, Outcome::Refused(code)), out);
        }
    }

    fn append(
        &mut self,
        a: &Around<'_>,
        term: Term,
        (batch, header): (bytes::Bytes, protocol::records::BatchHeader),
        purpose: Purpose<M::Reply, T>,
        out: &mut Effects<M, T>,
    ) {
        self.last_number += 1;
        let (number, until_ms) = (self.last_number, a.now.mono_ms + APPEND_MS_MAX);
        self.appends.insert(number, Appending { partition: term.partition, until_ms, purpose });
        out.push(Effect::Append { term, number, batch, header });
    }

    fn appended(&mut self, a: &Around<'_>, number: u64, outcome: Outcome, out: &mut Effects<M, T>) {
        let Some(partition) = self.appends.get(&number).map(|x| x.partition) else { return };
        let outcome = match outcome {
            Outcome::Unknown => return self.load_again(a, partition, out),
            Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE) => Outcome::Refused(self.elsewhere()),
            other => other,
        };
        let is_stored = matches!(outcome, Outcome::Stored { .. });
        if let Some(l) = self.led.get_mut(&partition) {
            l.has_stored |= is_stored;
        }
        match self.appends.remove(&number).map(|x| x.purpose) {
            Some(Purpose::Markers(m)) if is_stored => self.mark(a, partition, m, out),
            Some(Purpose::Markers(m)) => self.mark_later(a, m, out),
            Some(Purpose::Records(number)) => self.feed(a, Input::Appended(number, outcome), out),
            Some(Purpose::Proof(asker, reply)) => {
                self.reply(a, asker, is_stored.then_some(reply), out);
            }
            None => {}
        }
    }

    /// Sends markers once a record of this term is replicated. Until then another replica may hold a record that completes
    /// the transaction. If elected, it would begin the next one without markers of its own, and ours could end that.
    fn mark(&mut self, a: &Around<'_>, partition: i32, m: Marking, out: &mut Effects<M, T>) {
        let Some(term) = self.serving(partition) else { return };
        if self.led.get(&partition).is_some_and(|l| l.has_stored || !l.is_shared) {
            self.last_number += 1;
            return out.push(Effect::Mark(term, Marking { send_number: self.last_number, ..m }));
        }
        match M::proof(a.now) {
            Ok(batch) => self.append(a, term, batch, Purpose::Markers(m), out),
            Err(_) => self.mark_later(a, m, out),
        }
    }

    /// Tells the coordinator that none of the markers was written, so that it tries again.
    fn mark_later(&mut self, a: &Around<'_>, m: Marking, out: &mut Effects<M, T>) {
        let marking = Arc::new(m);
        for part in &marking.partitions {
            self.feed(a, Input::Marked { marking: marking.clone(), part: part.clone(), is_done: false }, out);
        }
    }

    /// Holds a reply back until a record that is appended now is below the high watermark. That needs every in-sync replica in
    /// this epoch, and a successor would be one of them. The lease alone is not enough, because some elections need no silent
    /// leader.
    fn prove(&mut self, a: &Around<'_>, asker: Asker<T>, reply: M::Reply, out: &mut Effects<M, T>) {
        let shared = asker.partition.and_then(|p| self.led.get(&p)).filter(|l| l.is_shared && l.has_lease(a));
        match shared.map(|l| l.term).filter(|_| !wrong::is(Rule::CoordinatorBeforeHighWatermark)) {
            None => self.reply(a, asker, Some(reply), out),
            Some(term) => match M::proof(a.now) {
                Ok(batch) => self.append(a, term, batch, Purpose::Proof(asker, reply), out),
                Err(code) => out.push(Effect::Reply(asker.token, Err(code))),
            },
        }
    }

    /// The lease is checked here and not by a timer, because a process that was frozen answers before any timer fires. The
    /// request was still processed, so a group still has its members when the lease returns.
    fn reply(&self, a: &Around<'_>, asker: Asker<T>, reply: Option<M::Reply>, out: &mut Effects<M, T>) {
        let may_answer = asker.partition.is_none_or(|p| self.led.get(&p).is_some_and(|l| l.has_lease(a)));
        out.push(Effect::Reply(asker.token, reply.filter(|_| may_answer).ok_or(self.elsewhere())));
    }
}

impl<R> Led<R> {
    fn next_look(&self, a: &Around<'_>) -> i64 {
        a.now.mono_ms + ((a.now.mono_ms - self.began_ms) / 4).clamp(LOOK_MS_MIN, LOOK_MS_MAX)
    }

    fn next_look_at_lost(&self, a: &Around<'_>) -> i64 {
        a.now.mono_ms + (a.now.mono_ms - self.began_ms).clamp(LOST_MS_MIN, LOST_MS)
    }

    fn has_lease(&self, a: &Around<'_>) -> bool {
        let heard_ms = || (a.standing)(self.term.partition).filter(|s| s.epoch == self.term.epoch)?.heard_ms;
        !self.is_shared || heard_ms().is_some_and(|at| a.now.mono_ms.saturating_sub(at) < LEASE_MS)
    }
}

#[cfg(test)]
mod runtime_test;
