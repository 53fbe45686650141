//! The registry on the leader of `_schemas`, as a machine of the coordinators' runtime.
//!
//! A machine decides and does no I/O. The runtime, which also drives the group and transaction coordinators, loads the topic,
//! gives the machine each `Input` with the time and the cluster's metadata (`Around`), and carries out each `Output`. An
//! `Asker` says where a reply goes. A reply of `None` tells the caller that the registry is not available, and leaves open
//! whether its change was made.
//!
//! Invariants:
//! - One change is made at a time, on a state that has all earlier ones.
//! - No answer shows a change before its records are below the high watermark.

use crate::calls::{Answer, Call, Failure};
use crate::change::{Decision, ReservedIds};
use crate::records::{self, Record, RecordKey};
use crate::state::State;
use metadata::{Image, Topic};
use protocol::ids::BrokerId;
use rules::clock::Now;
use rules::coordinator::{Around, Asker, Batch, Input, Machine, Outcome, Output, Scope};
use std::collections::VecDeque;
use std::sync::Arc;
use wrong::Rule;

/// The most changes that wait for their turn.
const WAITING_MAX: usize = 256;

#[derive(Debug)]
pub struct Request {
    pub call: Call,
    /// Set when the request is sent off for a schema id: Raft reserves one above this.
    pub above: i32,
    /// An id that Raft has reserved for this request.
    pub fresh: Option<i32>,
}

impl From<Call> for Request {
    fn from(call: Call) -> Request {
        Request { call, above: 0, fresh: None }
    }
}

pub type Reply = Result<Answer, Failure>;

/// A change whose records are being appended.
struct PendingChange<T> {
    records: Vec<Record>,
    /// `None` only if a test has switched on the bug of answering before the records are stored.
    reply: Option<HeldReply<T>>,
}

/// An answer that is given once the records of its change are stored.
struct HeldReply<T> {
    answer: Answer,
    asker: Asker<T>,
}

/// A change that is not decided until the pending one has ended.
struct WaitingChange<T> {
    request: Request,
    asker: Asker<T>,
}

/// `T` is what the runtime's caller attaches to a request, to match the reply to it.
pub struct Registry<T> {
    state: State,
    pending: Option<PendingChange<T>>,
    waiting: VecDeque<WaitingChange<T>>,
    /// The topic's number of partitions, which the runtime keeps here. It is always 1.
    partitions: usize,
}

impl<T> Default for Registry<T> {
    fn default() -> Self {
        Registry { state: State::default(), pending: None, waiting: VecDeque::new(), partitions: 1 }
    }
}

impl<T> Registry<T> {
    /// Answers a request, asks Raft for an id, or makes the request the pending change.
    fn serve(
        &mut self,
        around: &Around<'_>,
        request: Request,
        asker: Asker<T>,
        out: &mut Vec<Output<Self, T>>,
    ) {
        // `last_id` is the highest schema id that Raft has reserved.
        let ids = ReservedIds { fresh: request.fresh, highest: around.image.registry.last_id };

        match self.state.decide(&request.call, ids) {
            Err(failure) => out.push(Output::Reply(asker, Some(Err(failure)))),
            Ok(Decision::Answer(answer)) => out.push(Output::Reply(asker, Some(Ok(answer)))),
            // The request comes again, with `fresh` set.
            Ok(Decision::NeedId(above)) => out.push(Output::NeedId(Request { above, ..request }, asker)),
            // A bug that a test build can switch on, to check that the tests find it.
            Ok(Decision::Write(records, answer)) if wrong::is(Rule::SchemaBeforeHighWatermark) => {
                self.pending = Some(PendingChange { records, reply: None });
                out.push(Output::Reply(asker, Some(Ok(answer))));
            }
            Ok(Decision::Write(records, answer)) => {
                self.pending = Some(PendingChange { records, reply: Some(HeldReply { answer, asker }) });
            }
        }
    }

    /// Forgets everything when this broker no longer leads. All who wait get a reply without an answer.
    fn unload(&mut self, out: &mut Vec<Output<Self, T>>) {
        let Registry { pending, waiting, .. } = std::mem::take(self);

        if let Some(reply) = pending.and_then(|change| change.reply) {
            out.push(Output::Reply(reply.asker, None));
        }
        out.extend(waiting.into_iter().map(|change| Output::Reply(change.asker, None)));
    }

    /// Ends the pending change. Its records enter the state only now, so that no read sees what an election could undo.
    fn finish_pending(&mut self, is_stored: bool, out: &mut Vec<Output<Self, T>>) {
        let Some(change) = self.pending.take() else { return };

        if is_stored {
            for record in &change.records {
                self.state.apply(&record.key, record.value.as_deref());
            }
        }
        if let Some(HeldReply { answer, asker }) = change.reply {
            out.push(Output::Reply(asker, is_stored.then_some(Ok(answer))));
        }
    }
}

impl<T> Machine<T> for Registry<T> {
    type Request = Request;
    type Reply = Reply;
    type Records = State;
    const TOPIC: &'static str = crate::TOPIC;

    /// `None` while `_schemas` belongs to another registry, such as Confluent's: it is then only read, and not by this machine.
    fn topic(image: &Image) -> Option<&Arc<Topic>> {
        image.own_schemas()
    }

    /// The runtime picks a request's partition by this key. The topic has only one, so any key will do.
    fn scope(_: &Request) -> Scope<'_> {
        Scope::Key("")
    }

    /// Whether this broker must prove that it still leads before it replies. A replaced leader may lack a new schema, and if
    /// that is said not to exist, a consumer gives up on its record, and a table takes the record for a bad one.
    fn needs_proof(reply: &Reply) -> bool {
        reply.as_ref().is_err_and(Failure::is_missing)
    }

    /// A record that changes nothing. Getting it replicated proves that this broker still leads.
    fn proof(now: Now) -> Batch {
        records::batch(&[Record { key: RecordKey::Noop.bytes(), value: None }], now.wall_ms)
    }

    fn partitions(&mut self) -> &mut usize {
        &mut self.partitions
    }

    fn deadline(&self) -> Option<i64> {
        None
    }

    fn step(&mut self, _me: BrokerId, around: &Around<'_>, input: Input<Self, T>) -> Vec<Output<Self, T>> {
        let mut out = Vec::new();
        match input {
            Input::Request(request, asker) if !request.call.changes() => {
                self.serve(around, request, asker, &mut out)
            }
            Input::Request(_, asker) if self.waiting.len() >= WAITING_MAX => {
                out.push(Output::Reply(asker, None))
            }
            Input::Request(request, asker) => self.waiting.push_back(WaitingChange { request, asker }),
            Input::Load(_, state) => self.state = state,
            Input::Unload(_) => self.unload(&mut out),
            Input::Appended(_, outcome) => {
                self.finish_pending(matches!(outcome, Outcome::Stored { .. }), &mut out)
            }
            // The registry keeps no cluster metadata, writes no transaction markers, has no timers, and lets no request wait
            // for another client.
            Input::Image(_) | Input::Marked { .. } | Input::Tick | Input::Expire | Input::Drain => {}
        }

        // A change that is refused or made already writes nothing, so the next one can follow at once.
        while self.pending.is_none()
            && let Some(WaitingChange { request, asker }) = self.waiting.pop_front()
        {
            self.serve(around, request, asker, &mut out);
            if let Some(change) = &self.pending {
                let batch = records::batch(&change.records, around.now.wall_ms);
                // `number` tells a machine's appends apart, and here only one is under way at a time.
                out.push(Output::Append { partition: 0, number: 0, batch });
            }
        }
        out
    }
}
