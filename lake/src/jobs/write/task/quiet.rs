//! The part of the lake write task that borrows the records of other brokers' quiet partitions, and lends its own.
//!
//! A table's *owner* is the one broker that maintains it. A borrowed range goes through an upload machine like any other.

use super::WriteTask;
use crate::jobs::write::conversions::{WriteReport, send};
use crate::jobs::write::loans::{self, DuePartition, LentRange, LoanRequest, OfferedRange};
use crate::jobs::write::machine::round::RoundRole;
use crate::jobs::write::machine::upload::Event;
use crate::jobs::write::part::PartitionUpload;
use crate::table::progress::committed;
use futures::future::join_all;
use lipno_broker::config::topic::TopicConfig;
use metadata::lake::owners;
use metadata::{Image, QUIET_LEVEL};
use protocol::ids::{BrokerId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use tiering::columns::BadRecords;

/// The most topics that one question asks for, and the most questions to a broker at once.
const TOPICS_ASKED: usize = 128;
const BORROWS_AT_ONCE: usize = 4;
/// Nothing more is borrowed while so many borrowed bytes wait for the store.
const BORROWED_BYTES_MAX: u64 = 32 << 20;

impl WriteTask {
    pub(super) fn role_in(&self, image: &Image, topic: TopicId, config: &TopicConfig) -> RoundRole {
        // A record that suspends its partition must do so on the broker that reports the partition's state.
        let has_loans = image.shared_lake.is_some()
            && config.lake_quiet_bytes > 0
            && config.lake_format.bad != BadRecords::Suspend
            && image.supports(QUIET_LEVEL);
        match has_loans.then(|| owners::owner(image, topic)).flatten() {
            Some(owner) if owner == self.broker.me => RoundRole::Owner,
            Some(_) => RoundRole::Lender,
            None => RoundRole::Alone,
        }
    }

    /// The other brokers that convert partitions of a topic.
    pub(super) fn lenders(&self, image: &Image, topic: TopicId) -> BTreeSet<BrokerId> {
        let partitions = image.topics.get(&topic).into_iter().flat_map(|topic| &topic.partitions);
        let converters = partitions.filter_map(|partition| owners::converter(image, partition));
        converters.filter(|id| *id != self.broker.me).collect()
    }

    /// Sends the reminders and the questions that the rounds have asked for, one message for many topics.
    pub(super) fn talk_to_others(&mut self, image: &Image) {
        for (owner, due) in std::mem::take(&mut self.reminders) {
            self.effects.spawn(loans::remind(self.broker.clone(), owner, due));
        }

        // A round that has stopped waiting no longer needs its question.
        self.to_borrow.retain(|topic| self.rounds.contains_key(topic));
        while !self.to_borrow.is_empty() && self.borrows < BORROWS_AT_ONCE {
            if self.parts.values().map(PartitionUpload::borrowed_bytes).sum::<u64>() >= BORROWED_BYTES_MAX {
                return;
            }
            let topics = Vec::from_iter(std::iter::from_fn(|| self.to_borrow.pop_first()).take(TOPICS_ASKED));
            self.borrow(image, topics);
        }
    }

    fn borrow(&mut self, image: &Image, topics: Vec<TopicId>) {
        let mut by_lender = BTreeMap::<BrokerId, Vec<TopicId>>::new();
        for topic in &topics {
            for lender in self.lenders(image, *topic) {
                by_lender.entry(lender).or_default().push(*topic);
            }
        }

        let broker = self.broker.clone();
        let reports = self.reports.clone();
        self.borrows += 1;
        self.effects.spawn(async move {
            let asked = by_lender.into_iter().map(|(lender, topics)| loans::borrow(&broker, lender, topics));
            let ranges = join_all(asked).await.into_iter().flatten().collect();
            send(&reports, WriteReport::Borrowed { topics, ranges }).await;
        });
    }

    /// Cuts the borrowed ranges together with this broker's own.
    pub(super) fn take_borrowed(&mut self, topics: Vec<TopicId>, ranges: Vec<LentRange>) {
        let image = self.broker.metadata.image();
        self.borrows -= 1;
        for range in ranges {
            self.take_lent_range(&image, range);
        }

        for topic in topics {
            if let Some(round) = self.rounds.get_mut(&topic) {
                round.borrowed();
                self.observe_topic(&image, topic, false);
            }
        }
        self.talk_to_others(&image);
    }

    fn take_lent_range(&mut self, image: &Image, range: LentRange) {
        let id = range.due.id;
        let is_free = self.parts.get(&id).is_none_or(|part| part.machine.is_idle());
        let Some(topic) = self.watch.topic(id.topic) else { return };
        if !is_free || committed(image, id) != range.due.committed {
            return;
        }

        // It replaces the state of a replica that only follows here, which `PartitionUpload::follow` brings back.
        let (part, view) = PartitionUpload::borrowing(image, topic, range, self.broker.clock.instant_now());
        self.parts.insert(id, part);
        self.on_upload(id, Event::Observe(view));
    }

    pub(super) fn take_loan_request(&mut self, request: LoanRequest) {
        let image = self.broker.metadata.image();
        match request {
            LoanRequest::Remind(due) => {
                for DuePartition { id, committed: waits_at } in due {
                    let is_under_way = self.parts.get(&id).is_some_and(|part| !part.machine.is_idle());
                    if !is_under_way && committed(&image, id) == waits_at {
                        self.rounds.entry(id.topic).or_default().reminded();
                    }
                }
            }
            // The other broker has stopped waiting.
            LoanRequest::Lend { reply, .. } if reply.is_closed() => {}
            LoanRequest::Lend { topics, reply } => {
                self.take_news(&image);
                let mut room = loans::ANSWER_BYTES;
                let offered =
                    topics.into_iter().filter_map(|topic| self.offer(&image, topic, &mut room)).collect();
                drop(reply.send(offered));
            }
        }
    }

    /// The waiting ranges of a topic, if they may be lent. Their bytes are taken from `room`.
    fn offer(&mut self, image: &Image, topic: TopicId, room: &mut u64) -> Option<Vec<OfferedRange>> {
        let views = self.look_at_partitions(image, topic, true);
        let round = self.round_view(image, topic);
        if *room == 0 || round.role != RoundRole::Lender || !round.can_lend || round.is_urgent {
            return None;
        }

        let mut offered = Vec::new();
        for (id, view) in views {
            let Some(part) = self.parts.get_mut(&id) else { continue };
            let Some(range) = part.lend(&view) else { continue };
            if !range.is_durable() {
                range.replica.request_sync();
            }
            *room = room.saturating_sub(view.pending_bytes);
            offered.push(range);
        }

        self.rounds.entry(topic).or_default().lent(self.broker.clock.mono_ms());
        Some(offered)
    }
}
