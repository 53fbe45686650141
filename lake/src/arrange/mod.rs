//! Partitions and sorts tables by their users' columns. `tiering::arrange` does the work on rows.
//!
//! - `task` decides when the owner looks at a table, and `step` does one piece of its work.
//! - `status` says what waits, and why.
//!
//! Invariant: whoever reads a table by offset finds each row in exactly one ordered file, of the table or of its `<table>_log`,
//! or else has the order of its day restored first.

pub mod status;
mod step;
pub(crate) mod task;

use crate::maintain::merge::{Change, MergeJob};
use crate::{columns, record};
use lipno_broker::broker::Broker;
use lipno_broker::config::topic::TopicConfig;
use metadata::{ARRANGE_LEVEL, Checked, ColdTopic, Image, LakeTable};
use protocol::ids::TopicId;
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::arrange::plan::Files;
use tiering::arrange::{self, Sizes, Work};
use tiering::columns::Columns;
use tiering::iceberg::ledger::Layout;
use tiering::iceberg::schema::id_by_name;
use tiering::store::Store;
use tiering::{layout, schema};

/// The files of the version that the record names.
pub async fn files(store: &Store, table: &LakeTable) -> Result<Files, LakeError> {
    Ok(Files::of(record::files(store, table).await?, record::log_files(store, table).await?))
}

/// The layout that a topic's configs ask of a table with these columns; `None` if the topic is gone. The error says why there is
/// none yet.
fn layout(broker: &Broker, topic: TopicId, columns: &Columns) -> Option<Result<Layout, String>> {
    let config = broker.topics.by_id(topic)?.config.load_full();
    let wish = &config.lake_layout;
    Some(match wish.is_empty() || broker.metadata.image().supports(ARRANGE_LEVEL) {
        true if config.lake_format.typed => wish.layout(columns),
        true => wish
            .layout(columns)
            .map_err(|why| format!("{why}. With lake.format=raw, it gets no typed columns")),
        false => {
            Err(format!("it needs metadata level {ARRANGE_LEVEL}: upgrade all brokers, and remove level.max"))
        }
    })
}

/// The layout that a commit makes the default; `None` if that stays.
pub(crate) fn layout_to_commit(broker: &Broker, topic: TopicId, columns: &Columns) -> Option<Layout> {
    let interim = || broker.topics.by_id(topic)?.config.load().lake_layout.interim(columns);
    layout(broker, topic, columns)?.ok().or_else(interim)
}

/// Whether all arranged rows need ordered copies: a state table is computed from these, and a restore fills a compacted topic.
fn logs_all(image: &Image, config: &TopicConfig) -> bool {
    config.lake_latest.is_some() || (config.clean.is_some() && image.saves.is_on)
}

impl MergeJob<'_> {
    pub(crate) fn work<'a>(&'a self, location: &'a str, columns: &'a Columns) -> Work<'a> {
        Work {
            store: &self.store,
            spill: &self.broker.config.data_dir,
            topic: self.topic,
            location,
            columns,
            random: crate::random(self.broker),
            sizes: Sizes::default(),
            attempts: &self.attempts,
            stop: self.stop,
        }
    }

    pub(crate) fn log_location(&self, table: &LakeTable) -> String {
        layout::log_table(&table.location, &self.topic.to_string())
    }

    /// Replaces a day's arranged files, and their copies, with ordered files.
    pub(crate) async fn restore_order(
        &self,
        table: &LakeTable,
        files: &Files,
        day: i32,
    ) -> Result<(), LakeError> {
        let (columns, arranged) = (columns::of_table(table), files.arranged_on(day));
        let add = arrange::restore_order(self.work(&table.location, &columns), &arranged).await?;
        let (copies, mut after): (Vec<_>, Vec<_>) =
            files.log.iter().cloned().partition(|file| file.day == day);
        after.extend(files.ordered.iter().chain(&add).cloned());
        let cold = self.broker.metadata.image().cold.get(&self.topic).cloned();
        if let Some(cold) = cold.as_ref().filter(|_| !copies.is_empty()) {
            let before = [&files.ordered[..], &files.log].concat();
            let before = crate::cold::checks::rows_end(&self.store, table, cold, &before).await?;
            let after = crate::cold::checks::rows_end(&self.store, table, cold, &after).await?;
            // Offsets that are missing at a partition's end would be a hole before its next file.
            let is_whole = |before: &[(i32, i64)]| {
                after.as_ref().is_some_and(|after| after.iter().zip(before).all(|(new, old)| new >= old))
            };
            if before.is_some_and(|before| !is_whole(&before)) {
                return Err(Damaged(format!(
                    "the arranged files of {} do not cover all of its offsets",
                    layout::Day(day)
                )));
            }
        }
        let remove = arranged.into_iter().chain(copies).map(|file| file.path).collect();
        let is_in = self.commit_checked(Change::of(add, remove), cold.map(|_| Checked::default())).await?;
        is_in.then_some(()).ok_or_else(|| Conflict("other commits were faster each time".into()))
    }

    /// Restores the order of one day that a cold topic's owner is about to prove. Returns false if there is none. `starts` has the
    /// first offset of each partition's log.
    pub(crate) async fn order_for_proof(
        &self,
        table: &LakeTable,
        cold: &ColdTopic,
        starts: &[(i32, i64)],
    ) -> Result<bool, LakeError> {
        if table.arranged.is_none() {
            return Ok(false);
        }
        let from = |(index, start): &(i32, i64)| match cold.partition(*index)? {
            _ if cold.wants_history => Some((*index, 0)),
            p if !p.is_open => Some((*index, p.first.max(*start))),
            p => (p.proven_from > p.first).then_some((*index, p.first)),
        };
        let (wanted, files) =
            (Vec::from_iter(starts.iter().filter_map(from)), files(&self.store, table).await?);
        let lowest = wanted.iter().map(|(_, from)| *from).min().unwrap_or(i64::MAX);
        for day in files.unlogged_days().into_iter().rev() {
            let mut near = files.arranged_on(day);
            near.retain(|file| bound(&file.upper, schema::OFFSET).is_none_or(|last| last >= lowest));
            let ranges = arrange::ranges(&self.store, &near).await?;
            if ranges
                .iter()
                .any(|s| wanted.iter().any(|(index, from)| s.partition == *index && s.end > *from))
            {
                return self.restore_order(table, &files, day).await.map(|()| true);
            }
        }
        Ok(false)
    }
}

/// A file's lower or upper bound of a column that every table has, and that is a whole number or a time.
pub(crate) fn bound(bounds: &std::collections::BTreeMap<i32, Vec<u8>>, column: &str) -> Option<i64> {
    let bytes = bounds.get(&id_by_name(column))?;
    bytes
        .first_chunk()
        .map(|b| i64::from_le_bytes(*b))
        .or_else(|| Some(i32::from_le_bytes(*bytes.first_chunk()?).into()))
}
