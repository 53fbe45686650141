//! The lake write task's poll: shows topics and partitions to their machines, and drops the state that is no longer needed.
//!
//! A topic's *round machine* decides when its waiting records are due. A partition's *upload machine* then *cuts* a range, that
//! is, chooses offsets to convert. A table's *commit machine* commits those. `lake.held` keeps uncommitted files from being
//! removed as orphans, a version's metadata under `METADATA_PARTITION`.
//!
//! Invariant: a partition that only waits costs next to nothing, except in a *thorough* poll, which looks at all.

use super::WriteTask;
use crate::jobs::write::commits::TableCommits;
use crate::jobs::write::loans::{self, DuePartition};
use crate::jobs::write::machine::commit;
use crate::jobs::write::machine::round::{RoundStep, RoundView};
use crate::jobs::write::machine::upload::{Event, PartitionView};
use crate::jobs::write::part::{PartitionUpload, Pending, cold_move_epoch, partitions_of};
use crate::jobs::write::view::has_new;
use crate::table::progress::committed;
use crate::table::record;
use crate::table::state::held::METADATA_PARTITION;
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::{TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds of the poll interval, which is a tenth of the shortest `lake.commit.interval.ms`.
const POLL_MS_MIN: i64 = 50;
const POLL_MS_MAX: i64 = 1_000;
/// One in so many polls is thorough, and so many in a row after topics have changed.
const THOROUGH_POLLS: u64 = 10;
/// The longest wait for a table's first rows, because a user may be looking for them.
const FIRST_MS: i64 = 5_000;

/// Counts polls, and tells which are thorough.
#[derive(Default)]
pub(super) struct PollCount {
    number: u64,
    thorough_until: u64,
}

impl PollCount {
    fn next_is_thorough(&mut self, have_topics_changed: bool) -> bool {
        self.number += 1;
        // A new leader's replica confirms its epoch a little after the metadata has changed.
        if have_topics_changed {
            self.thorough_until = self.number + THOROUGH_POLLS;
        }
        self.number <= self.thorough_until || self.number.is_multiple_of(THOROUGH_POLLS)
    }
}

impl WriteTask {
    /// Polls the topics that have work; returns the milliseconds until the next poll.
    pub(super) fn observe_all(&mut self) -> i64 {
        let image = self.broker.metadata.image();
        // Brings the set of watched partitions up to date. True if topics came, went or changed.
        let have_topics_changed = self.watch.follow(&image, &self.broker.topics);
        if have_topics_changed {
            self.tables
                .retain(|id, _| self.watch.topic(*id).is_some() || self.broker.topics.by_id(*id).is_some());
        }
        let is_thorough = self.polls.next_is_thorough(have_topics_changed);
        self.take_news(&image);

        let topics =
            BTreeSet::from_iter(self.parts.keys().map(|id| id.topic).chain(self.rounds.keys().copied()));
        for topic in topics {
            self.observe_topic(&image, topic, is_thorough);
        }
        self.talk_to_others(&image);
        // `moves` has the reassignments that had their early commit.
        self.moves.retain(|id, _| cold_move_epoch(&image, *id).is_some());

        // Give new topics an empty table, and retry the tables that ranges wait for.
        self.find_missing(&image);
        self.make_tables();
        self.ask_again();
        self.tick_commits(&image);
        self.forget_finished();

        (self.watch.interval_ms().unwrap_or(i64::MAX) / 10).clamp(POLL_MS_MIN, POLL_MS_MAX)
    }

    /// Notes the partitions whose readable end has moved, and gives a machine to those that need one.
    pub(super) fn take_news(&mut self, image: &Image) {
        for replica in self.watch.news() {
            if let Some(part) = self.parts.get_mut(&replica.id) {
                part.has_news = true;
                continue;
            }

            let committed = committed(image, replica.id);
            if has_new(&replica, committed) {
                let id = replica.id;
                self.parts
                    .insert(id, PartitionUpload::new(replica, committed, self.broker.clock.instant_now()));
            }
        }
    }

    /// Decides whether a topic's records are due, and shows its partitions to their upload machines.
    pub(super) fn observe_topic(&mut self, image: &Image, topic: TopicId, is_thorough: bool) {
        let mut views = self.look_at_partitions(image, topic, is_thorough);
        let mut round_view = self.round_view(image, topic);
        // A new replica of a topic with tiered storage begins at the table's end. So such a move gets one early commit.
        for id in views.keys().filter(|id| self.parts.get(id).is_some_and(PartitionUpload::is_waiting)) {
            round_view.is_urgent |=
                cold_move_epoch(image, *id).is_some_and(|epoch| self.moves.insert(*id, epoch) != Some(epoch));
        }

        let is_due = self.step_round(image, topic, &round_view) == RoundStep::Cut;
        if is_due && !is_thorough {
            views = self.look_at_partitions(image, topic, true);
        }
        for (id, view) in views {
            // Without an interval to wait out, the machine cuts at once. Otherwise it does so only for the size of a range.
            let interval_ms = if is_due { 0 } else { i64::MAX };
            self.on_upload(id, Event::Observe(PartitionView { interval_ms, ..view }));
        }
    }

    fn step_round(&mut self, image: &Image, topic: TopicId, view: &RoundView) -> RoundStep {
        let now_ms = self.broker.clock.mono_ms();
        let mut round = self.rounds.remove(&topic).unwrap_or_default();
        let mut step = round.step(now_ms, view);
        if step == RoundStep::Borrow && self.lenders(image, topic).is_empty() {
            round.borrowed();
            step = round.step(now_ms, view);
        }
        if !round.is_idle() {
            self.rounds.insert(topic, round);
        }

        match step {
            RoundStep::Borrow => drop(self.to_borrow.insert(topic)),
            RoundStep::Remind => {
                let waiting = self.parts.range(partitions_of(topic)).find(|(_, part)| part.is_waiting());
                if let Some(((id, part), owner)) = waiting.zip(owners::owner(image, topic)) {
                    let due = DuePartition { id: *id, committed: part.machine.committed() };
                    self.reminders.entry(owner).or_default().push(due);
                }
            }
            RoundStep::Wait | RoundStep::Cut => {}
        }
        step
    }

    /// Brings what is known of a topic's partitions up to date: of all, or of those that may have changed. Returns the views of
    /// those whose machines have something to decide.
    pub(super) fn look_at_partitions(
        &mut self,
        image: &Image,
        topic: TopicId,
        at_all: bool,
    ) -> BTreeMap<TopicPartition, PartitionView> {
        let now_ms = self.broker.clock.mono_ms();
        let entry = self.watch.topic(topic);
        let mut views = BTreeMap::new();

        for (id, part) in self.parts.range_mut(partitions_of(topic)) {
            if !at_all && !part.may_have_changed() {
                continue;
            }
            if part.lent_to.take_if(|to| committed(image, *id) >= Some(*to)).is_some()
                && let Some(round) = self.rounds.get_mut(&topic)
            {
                round.committed();
            }
            views.extend(part.look(image, self.broker.me, entry, now_ms).map(|view| (*id, view)));
        }
        views
    }

    /// Sums up a topic's partitions as they were last seen.
    pub(super) fn round_view(&self, image: &Image, topic: TopicId) -> RoundView {
        let Some(entry) = self.watch.topic(topic) else { return RoundView::default() };
        let config = entry.config.load();

        let mut is_waiting = false;
        let mut is_quiet = true;
        let mut has_own_work = false;
        let mut quiet_bytes = 0;
        for (_, part) in self.parts.range(partitions_of(topic)) {
            is_waiting |= part.is_waiting();
            match part.pending {
                Pending::Quiet { bytes } => quiet_bytes += bytes,
                Pending::Much => is_quiet = false,
                Pending::UnderWay => has_own_work = true,
                Pending::Nothing | Pending::Elsewhere => {}
            }
        }

        let table = image.lake.get(&topic);
        let has_rows = table.is_some_and(|table| !table.offsets.is_empty());
        let with_rare_commits =
            table.filter(|_| config.lake_quiet_interval_ms > config.lake_commit_interval_ms);
        let longest_ms = if has_rows { i64::MAX } else { FIRST_MS };
        RoundView {
            is_waiting,
            is_quiet,
            can_lend: is_waiting && is_quiet && !has_own_work && quiet_bytes <= loans::TOPIC_BYTES_MAX,
            // A closed topic is deleted, and goes once its table has all records.
            is_urgent: is_waiting && (entry.is_closed || self.broker.hurry.has(topic)),
            interval_ms: config.lake_commit_interval_ms.min(longest_ms),
            quiet_interval_ms: config.lake_quiet_interval_ms.min(longest_ms),
            progress: with_rare_commits
                .map_or(0, |table| table.offsets.values().fold(0, |sum, end| end.wrapping_add(sum))),
            role: self.role_in(image, topic, &config),
        }
    }

    /// Lets the busy commit machines retry, and tells those whose table was lost and has begun again, in a new generation.
    fn tick_commits(&mut self, image: &Image) {
        let busy: Vec<TopicId> =
            self.commits.iter().filter(|(_, table)| !table.is_idle()).map(|(id, _)| *id).collect();
        for topic in busy {
            self.commit_gathered(topic);
            let generation = self.commits.get(&topic).and_then(TableCommits::generation);
            if record::is_past(image, topic, generation) {
                self.on_commit(topic, commit::Event::Replaced);
            }
            self.on_commit(topic, commit::Event::Tick);
        }
    }

    /// Drops the state of the partitions and tables that have nothing to do.
    fn forget_finished(&mut self) {
        let lake = &self.lake;
        self.parts.retain(|id, part| {
            let stays = part.pending != Pending::Nothing || part.has_news || !part.machine.is_idle();
            if !stays {
                lake.held.release(*id);
            }
            stays
        });

        self.commits.retain(|topic, table| {
            if table.is_idle() {
                lake.held.release(TopicPartition { topic: *topic, partition: METADATA_PARTITION });
            }
            !table.is_idle()
        });
        lake.versions.forget_old(self.broker.clock.mono_ms());
    }
}
