//! Connects the transaction coordinator to its runtime: what each input of the runtime means for transactional ids.

use super::{Effect, Reply, Request, Transactions, Txn, records};
use crate::clock::Now;
use crate::coordinator::route::TRANSACTIONS_TOPIC;
use crate::coordinator::{Around, Asker, Batch, Input, Machine, Output, Scope, partition_of};
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use std::collections::BTreeMap;

impl<T> Machine<T> for Transactions<Asker<T>> {
    type Request = Request;
    type Reply = Reply;
    /// The last record of each id.
    type Records = BTreeMap<String, Txn>;
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    /// A runtime is asked to describe one id at a time.
    fn scope(request: &Request) -> Scope<'_> {
        match request {
            Request::Init { id, .. } | Request::Add { id, .. } | Request::End { id, .. } => Scope::Key(id),
            Request::Describe { ids } => ids.first().map_or(Scope::AtHand, |id| Scope::Key(id)),
            Request::List { .. } => Scope::Led,
        }
    }

    /// Final replies need proof, because a producer gives up when it is told that it is fenced, and mistakes the end of an older
    /// transaction for that of its own.
    fn needs_proof(reply: &Reply) -> bool {
        let is_final =
            |code: &ErrorCode| !matches!(*code, ErrorCode::NONE | ErrorCode::CONCURRENT_TRANSACTIONS);
        match reply {
            Reply::Init(result) | Reply::Ended(result) => result.as_ref().err().is_none_or(is_final),
            Reply::Added(codes) => codes.iter().any(is_final),
            Reply::Described(_) | Reply::Listed(_) | Reply::Unavailable => false,
        }
    }

    /// The tombstone of an id that no client may have.
    fn proof(now: Now) -> Batch {
        records::batch("", None, now.wall_ms)
    }

    fn partitions(&mut self) -> &mut usize {
        &mut self.config.partitions
    }

    fn deadline(&self) -> Option<i64> {
        self.next_deadline()
    }

    fn step(&mut self, _me: BrokerId, a: &Around<'_>, input: Input<Self, T>) -> Vec<Output<Self, T>> {
        let (now, mut out) = (a.now, Vec::new());
        match input {
            // No producer waits for another, and markers are routed when they are sent.
            Input::Image(_) | Input::Drain => {}
            Input::Request(request, asker) => self.request(now, request, asker, &mut out),
            Input::Load(partition, records) => {
                self.lost.remove(&partition);
                for (id, txn) in records {
                    self.load(now, id.clone(), Some(txn));
                    self.entered(now, &id, &mut out);
                    self.settle(&id);
                }
            }
            Input::Unload(partition) => self.lose(partition, &mut out),
            Input::Appended(number, outcome) => self.finish(now, number, outcome, &mut out),
            Input::Marked { marking, part, is_done } => self.marked(now, &marking, &part, is_done, &mut out),
            Input::Tick => self.tick(now, &mut out),
            Input::Expire => self.expire(now, &mut out),
        }
        let partitions = self.config.partitions;
        let output = |effect| match effect {
            Effect::Reply(asker, Reply::Unavailable) => Output::Reply(asker, None),
            Effect::Reply(asker, reply) => Output::Reply(asker, Some(reply)),
            Effect::Append { number, id, txn } => Output::Append {
                partition: partition_of(&id, partitions),
                number,
                batch: records::batch(&id, txn.as_ref(), now.wall_ms),
            },
            Effect::NeedId { request, token } => Output::NeedId(request, token),
            Effect::Mark(m) => Output::Mark(partition_of(&m.id, partitions), m),
        };
        out.into_iter().map(output).collect()
    }
}
