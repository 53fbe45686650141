//! The lake write task's poll: shows each partition to its upload machine, and drops the state that is no longer needed.
//!
//! A partition's *upload machine* decides when to *cut* a range, that is, to choose offsets to convert. A table's *commit
//! machine* commits those. `lake.held` keeps uncommitted files from being removed as orphans, a version's metadata under
//! `METADATA_PARTITION`.

use super::WriteTask;
use crate::jobs::write::commits::TableCommits;
use crate::jobs::write::machine::commit;
use crate::jobs::write::machine::upload::{Event, PartitionView};
use crate::jobs::write::part::{PartitionUpload, cold_move_epoch, wait_ms};
use crate::jobs::write::view::{has_new, view};
use crate::table::progress::committed;
use crate::table::record;
use crate::table::state::held::METADATA_PARTITION;
use lipno_broker::replicas::Replica;
use metadata::Image;
use protocol::ids::{TopicId, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Bounds of the poll interval, which is a tenth of the shortest `lake.commit.interval.ms`.
const POLL_MS_MIN: i64 = 50;
const POLL_MS_MAX: i64 = 1_000;
/// A table's state stays in memory for this long, plus two commit intervals, after its last commit.
const KNOWN_MS: i64 = 5_000;
/// The state of idle tables is kept only while at most this many tables have state.
const KNOWN_MAX: usize = 1_000;

/// What one poll has learned about the partitions.
#[derive(Default)]
struct PollFindings {
    /// Partitions whose state is kept even if their machine is idle.
    with_work: BTreeSet<TopicPartition>,
    /// Topics with new records for which no conversion is under way.
    waiting: BTreeSet<TopicId>,
    /// Topics whose records are to wait no longer.
    due: BTreeSet<TopicId>,
}

impl WriteTask {
    /// Polls the partitions that have work; returns the milliseconds until the next poll.
    pub(super) fn observe_all(&mut self) -> i64 {
        let image = self.broker.metadata.image();
        // Brings the set of watched partitions up to date. True if topics came, went or changed.
        if self.watch.follow(&image, &self.broker.topics) {
            self.tables.retain(|id, _| self.broker.topics.by_id(*id).is_some());
        }
        let shortest_interval_ms = self.watch.interval_ms().unwrap_or(i64::MAX).min(POLL_MS_MAX * 10);
        // The partitions whose readable end has moved since the last poll.
        for replica in self.watch.news() {
            self.track_partition(&image, replica);
        }

        let now_ms = self.broker.clock.now().mono_ms;
        let mut findings = PollFindings::default();
        let partitions: Vec<TopicPartition> = self.parts.keys().copied().collect();
        for id in partitions {
            self.observe_partition(&image, id, now_ms, &mut findings);
        }
        // `since_ms` has when each topic's records began to wait, and `moves` the reassignments that had their early
        // commit.
        self.since_ms.retain(|topic, _| findings.waiting.contains(topic) && !findings.due.contains(topic));
        self.moves.retain(|id, _| cold_move_epoch(&image, *id).is_some());

        // Give new topics an empty table, and retry the tables that ranges wait for.
        self.find_missing(&image);
        self.make_tables();
        self.ask_again();
        self.tick_commits(&image);

        self.parts.retain(|id, part| {
            let stays = findings.with_work.contains(id) || !part.machine.is_idle();
            if !stays {
                self.lake.held.release(*id);
            }
            stays
        });
        self.forget_quiet_tables(shortest_interval_ms);

        (shortest_interval_ms / 10).clamp(POLL_MS_MIN, POLL_MS_MAX)
    }

    /// Shows a partition's offsets to its upload machine, which may then cut a range.
    fn observe_partition(
        &mut self,
        image: &Image,
        id: TopicPartition,
        now_ms: i64,
        findings: &mut PollFindings,
    ) {
        let Some(part) = self.parts.get_mut(&id) else { return };
        // An idle partition takes over a new leader epoch, a new replica and other brokers' commits here. False if the
        // replica has moved to another broker.
        if !part.follow(image, self.broker.me, self.watch.topic(id.topic)) {
            return;
        }
        let Some(topic) = self.watch.topic(id.topic) else {
            // Partitions of deleted or switched-off topics only finish the work in progress.
            self.on_upload(id, Event::Observe(PartitionView::default()));
            return;
        };

        let committed = committed(image, id);
        let is_idle = part.machine.is_idle();
        if is_idle && !has_new(&part.replica, committed) {
            return;
        }

        // It is kept even if another broker converts it, because that broker may die before it commits.
        findings.with_work.insert(id);
        // It has an epoch only while this broker is the one to convert it.
        if is_idle && part.epoch.is_none() {
            return;
        }

        // Makes a follower keep its new records in the page cache.
        part.replica.note_conversion(now_ms);
        let mut view = view(topic, &part.replica, part.epoch.is_some(), committed);
        let since_ms = if is_idle {
            findings.waiting.insert(id.topic);
            *self.since_ms.entry(id.topic).or_insert(now_ms)
        } else {
            now_ms
        };

        // A new replica of a topic with tiered storage begins at the table's end. So such a move gets one early commit, and its
        // epoch is noted when it is first seen.
        let move_epoch = cold_move_epoch(image, id).filter(|_| is_idle);
        // Nor do records wait if their topic is deleted (closed), or if somebody waits for their commit (`hurry`).
        let is_due = topic.is_closed
            || move_epoch.is_some_and(|epoch| self.moves.insert(id, epoch) != Some(epoch))
            || self.broker.hurry.has(id.topic)
            || now_ms - since_ms >= wait_ms(image, id.topic, &view);
        if is_due {
            // With no interval to wait out, the machine may cut at once.
            view.interval_ms = 0;
            findings.due.insert(id.topic);
        }

        self.on_upload(id, Event::Observe(view));
    }

    /// Lets the busy commit machines retry, and tells those whose table was lost and has begun again, in a new generation.
    fn tick_commits(&mut self, image: &Image) {
        let busy: Vec<TopicId> =
            self.commits.iter().filter(|(_, table)| !table.machine.is_idle()).map(|(id, _)| *id).collect();
        for topic in busy {
            let generation = self.commits.get(&topic).and_then(TableCommits::generation);
            if record::is_past(image, topic, generation) {
                self.on_commit(topic, commit::Event::Replaced);
            }
            self.on_commit(topic, commit::Event::Tick);
        }
    }

    /// Drops the state of idle tables. It is read again for their next commit.
    fn forget_quiet_tables(&mut self, interval_ms: i64) {
        let busy: BTreeSet<TopicId> = self.parts.keys().map(|id| id.topic).collect();
        let now_ms = self.broker.clock.now().mono_ms;
        let has_room = self.commits.len() <= KNOWN_MAX;

        self.commits.retain(|topic, table| {
            if busy.contains(topic) || !table.machine.is_idle() {
                table.busy_ms = now_ms;
                return true;
            }

            self.lake.held.release(TopicPartition { topic: *topic, partition: METADATA_PARTITION });
            // A table that was only created is not kept while it waits for its first rows.
            has_room && table.had_rows && now_ms - table.busy_ms < KNOWN_MS + 2 * interval_ms
        });
    }

    /// Creates the machine for a partition that has new records and no machine yet.
    fn track_partition(&mut self, image: &Image, replica: Arc<Replica>) {
        let committed = committed(image, replica.id);
        if has_new(&replica, committed) && !self.parts.contains_key(&replica.id) {
            self.parts.insert(
                replica.id,
                PartitionUpload::new(replica, committed, self.broker.clock.instant_now()),
            );
        }
    }
}
