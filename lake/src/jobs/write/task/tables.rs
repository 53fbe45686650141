//! The part of the lake write task that creates or cleans a topic's table before its first rows.
//!
//! To *clean* a table is to remove files that were never committed. A *range* is offsets of one partition that are due for
//! conversion; it waits in `tableless` for its table, then in `waiting` for a thread of the pool. A table's *owner* is the one
//! broker that maintains it.

use super::{DueRange, TableState, WriteTask};
use crate::jobs::write::commits::TableCommits;
use crate::jobs::write::conversions::{WriteReport, send};
use crate::jobs::write::machine::commit;
use crate::jobs::write::machine::upload::Event;
use crate::jobs::write::part::partitions_of;
use crate::jobs::write::ready::ready_table;
use lipno_broker::lake::wants;
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::LakeError;
use tiering::layout::table_name;
use tiering::usage::LakeJob;

/// The backoff after a table could not be created or cleaned.
const TABLE_RETRY_MS: i64 = 2_000;
/// The most tables that are created at once.
const TABLES_AT_ONCE: usize = 256;
/// If more tables than this are missing, topics that already have records skip the empty first version.
const MISSING_FEW: usize = 16;
/// While a client creates many topics, their empty tables wait, but for this long at most.
const YIELD_MS_MAX: i64 = 30_000;

impl WriteTask {
    /// Chooses which of the topics without a table version get an empty one.
    pub(super) fn find_missing(&mut self, image: &Image) {
        // Each table takes a few proposals and syncs, behind which the client's next topic would wait.
        let now_ms = self.broker.clock.mono_ms();
        if self.watch.newly_missing() <= MISSING_FEW {
            self.yields_since_ms = None;
        } else if now_ms - *self.yields_since_ms.get_or_insert(now_ms) < YIELD_MS_MAX {
            return self.missing.clear();
        }

        let mut missing: Vec<Arc<TopicEntry>> = self.watch.missing().cloned().collect();
        if missing.len() > MISSING_FEW {
            missing.retain(|topic| !self.has_rows(topic.id));
        }

        // If several topics map to one table name, the topic with exactly that name goes first, then the oldest. The others wait.
        let is_renamed = |topic: &TopicEntry| table_name(&topic.name) != *topic.name;
        let number = |topic: &TopicEntry| image.topics.get(&topic.id).map_or(u64::MAX, |topic| topic.number);
        missing.sort_by_cached_key(|topic| (is_renamed(topic), number(topic), topic.name.clone()));
        let mut names = BTreeSet::new();
        missing.retain(|topic| image.lake.contains_key(&topic.id) || names.insert(table_name(&topic.name)));

        missing.retain(|topic| owners::owner(image, topic.id) == Some(self.broker.me));
        self.missing = missing.into();
    }

    /// Whether rows of the topic are being converted, or soon will be.
    pub(super) fn has_rows(&self, topic: TopicId) -> bool {
        // `parts` has only the partitions with work to do.
        self.parts.range(partitions_of(topic)).next().is_some()
    }

    /// Gives tables without rows their first version, which is empty.
    pub(super) fn make_tables(&mut self) {
        // `must_pause`: the disk of the lake's folder is nearly full.
        if self.missing.is_empty() || self.lake.must_pause() {
            return;
        }

        // `asked` counts the tables that are being created or cleaned, and `writes` limits the versions that are being stored.
        let room = TABLES_AT_ONCE.saturating_sub(self.asked).min(self.writes.available_permits());
        let image = self.broker.metadata.image();
        for _ in 0..room {
            let Some(topic) = self.missing.pop_front() else { return };
            // Skip a table that was created meanwhile, is switched off, or has another owner.
            let is_made = image.lake.get(&topic.id).is_some_and(|table| !table.metadata.is_empty());
            if !wants(&topic) || is_made || owners::owner(&image, topic.id) != Some(self.broker.me) {
                continue;
            }

            if matches!(self.tables.get(&topic.id), Some(TableState::Ready)) {
                // `Create` makes the table's commit state machine store a version without rows, so that readers find
                // it.
                self.commits.entry(topic.id).or_insert_with(|| TableCommits::new(topic.name.clone()));
                self.on_commit(topic.id, commit::Event::Create);
            } else {
                self.ask_for_table(topic.id);
            }
        }
    }

    /// Takes the result of creating or cleaning a table. On success, the ranges that waited for it go on to the pool.
    pub(super) fn take_table(&mut self, topic: TopicId, result: Result<(), LakeError>) {
        match result {
            Ok(()) => {
                self.tables.insert(topic, TableState::Ready);
                self.waiting.extend(self.tableless.remove(&topic).into_iter().flatten());
                // No rows will bring the first version, so `make_tables` must store an empty one if there is none.
                if !self.has_rows(topic) {
                    self.missing.extend(self.broker.topics.by_id(topic));
                }
            }
            // The topic was deleted while its table was being created, which is no failure.
            Err(_) if !self.broker.metadata.image().topics.contains_key(&topic) => {
                self.tables.remove(&topic);
            }
            Err(error) => {
                // The error already names the topic.
                self.broker.metrics.lake.failed(&error.to_string());
                let retry_ms = self.broker.clock.now().mono_ms + TABLE_RETRY_MS;
                self.tables.insert(topic, TableState::RetryAt(retry_ms));
            }
        }
    }

    /// Queues a range for the pool, or for its table if that is not ready.
    pub(super) fn line_up(&mut self, cut: DueRange) {
        let topic = cut.id.topic;
        let is_ready = matches!(self.tables.get(&topic), Some(TableState::Ready));
        if is_ready && self.broker.metadata.image().lake.contains_key(&topic) {
            return self.waiting.push_back(cut);
        }

        self.tableless.entry(topic).or_default().push(cut);
        self.ask_for_table(topic);
    }

    /// Retries the tables that ranges wait for, and fails the ranges of deleted topics.
    pub(super) fn ask_again(&mut self) {
        let topics: Vec<TopicId> = self.tableless.keys().copied().collect();
        for topic in topics {
            if self.broker.topics.by_id(topic).is_some() {
                self.ask_for_table(topic);
                continue;
            }
            self.tables.remove(&topic);
            for cut in self.tableless.remove(&topic).into_iter().flatten() {
                // The conversion never began, so it has left no files in the store.
                self.on_upload(cut.id, Event::ConvertFailed { leftovers: vec![] });
            }
        }
    }

    /// Starts to create or clean a topic's table, unless that is done, in progress or has just failed. The result comes
    /// back to `take_table`.
    pub(super) fn ask_for_table(&mut self, topic: TopicId) {
        let now_ms = self.broker.clock.now().mono_ms;
        match self.tables.get(&topic) {
            Some(TableState::Asked | TableState::Ready) => return,
            Some(TableState::RetryAt(retry_ms)) if now_ms < *retry_ms => return,
            _ => {}
        }

        self.tables.insert(topic, TableState::Asked);
        self.asked += 1;

        let broker = self.broker.clone();
        let lake = self.lake.clone();
        let reports = self.reports.clone();
        let ready = async move {
            let result = ready_table(&broker, &lake, topic).await;
            send(&reports, WriteReport::Table(topic, result)).await;
        };
        self.effects.spawn_on(LakeJob::Commit.run(ready), &self.lake.tasks.handle());
    }
}
