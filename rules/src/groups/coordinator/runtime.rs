//! Connects the group coordinator to its runtime: what each input of the runtime means for groups.

use super::{Coordinator, Effect, Effects, Entry, Loaded, Reply, Request, records};
use crate::clock::Now;
use crate::coordinator::route::{OFFSETS_TOPIC, is_deleted};
use crate::coordinator::{Around, Asker, Batch, Input, Machine, Output, Scope, partition_of};
use metadata::Image;
use protocol::ids::BrokerId;

impl<T> Coordinator<T> {
    /// Removes the offsets of topics that were deleted while their tombstones could not be written.
    fn forget_gone(&mut self, me: BrokerId, image: &Image, out: &mut Effects<T>) {
        for topic in self.topics().iter().filter(|t| is_deleted(image, me, t)) {
            self.topic_deleted(topic, out);
        }
    }

    /// Finds deleted topics by id, because the newer image may already have another topic of the same name.
    fn forget_deleted(&mut self, before: &Image, image: &Image, out: &mut Effects<T>) {
        let since = image.deleted.iter().rev().take_while(|id| Some(*id) != before.deleted.last());
        for topic in since.filter_map(|id| before.topics.get(id)) {
            self.topic_deleted(&topic.name, out);
        }
    }
}

impl<T> Machine<T> for Coordinator<Asker<T>> {
    type Request = Request;
    type Reply = Reply;
    type Records = Vec<Loaded>;
    const TOPIC: &'static str = OFFSETS_TOPIC;

    fn scope(request: &Request) -> Scope<'_> {
        match request {
            Request::Join { group, .. }
            | Request::Sync { group, .. }
            | Request::Consumer { group, .. }
            | Request::DescribeConsumer { group }
            | Request::Journaled { group, .. }
            | Request::DeleteOffsets { group, .. }
            | Request::Heartbeat { group, .. }
            | Request::Leave { group, .. }
            | Request::Commit { group, .. }
            | Request::TxnCommit { group, .. }
            | Request::Offsets { group, .. }
            | Request::Describe { group }
            | Request::Delete { group } => Scope::Key(group),
            Request::By(_, request) => Self::scope(request),
            Request::TxnEnded(ended) => Scope::Marker(ended.partition),
            Request::List { .. } => Scope::Led,
            Request::AllOffsets | Request::Letters => Scope::AtHand,
        }
    }

    /// Offsets need proof, because a consumer that gets stale offsets processes records twice.
    fn needs_proof(reply: &Reply) -> bool {
        matches!(reply, Reply::Offsets(Ok(_)))
    }

    fn proof(now: Now) -> Batch {
        records::proof(now.wall_ms)
    }

    fn partitions(&mut self) -> &mut usize {
        &mut self.partitions
    }

    fn deadline(&self) -> Option<i64> {
        self.next_deadline()
    }

    fn step(&mut self, me: BrokerId, a: &Around<'_>, input: Input<Self, T>) -> Vec<Output<Self, T>> {
        let (now, mut out) = (a.now, Vec::new());
        match input {
            Input::Image(before) => {
                self.follow(a.image);
                self.forget_deleted(&before, a.image, &mut out);
            }
            Input::Request(request, asker) => self.request(now, request, asker, &mut out),
            Input::Load(partition, records) => {
                let has_gone = records.iter().any(|r| match r {
                    Loaded::Record { entry: Entry::Offset { topic, .. }, .. } => {
                        is_deleted(a.image, me, topic)
                    }
                    _ => false,
                });
                self.load(now, partition, records);
                if has_gone {
                    self.forget_gone(me, a.image, &mut out);
                }
            }
            Input::Unload(partition) => self.lose(partition, &mut out),
            Input::Appended(number, outcome) => self.finish(now, number, outcome, &mut out),
            // Groups ask for no markers.
            Input::Marked { .. } => {}
            Input::Tick => self.tick(now, &mut out),
            Input::Expire => {
                self.expire(now, &mut out);
                self.forget_gone(me, a.image, &mut out);
            }
            Input::Drain => self.drain(&mut out),
        }
        let output = |effect| match effect {
            Effect::Reply(asker, Reply::Unavailable) => Output::Reply(asker, None),
            Effect::Reply(asker, reply) => Output::Reply(asker, Some(reply)),
            Effect::Append { number, group, entries, producer } => Output::Append {
                partition: partition_of(&group, self.partitions),
                number,
                batch: records::batch(&entries, producer, now.wall_ms),
            },
        };
        out.into_iter().map(output).collect()
    }
}
