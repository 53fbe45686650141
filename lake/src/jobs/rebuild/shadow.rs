//! Keeps a rebuild's files in a shadow table, whose metadata is recorded in Raft, until the real table takes them.
//!
//! A *rebuild* writes a table's files again in the topic's current format. A *range* is offsets of one partition, and
//! its *step* says where it ends. `self.shadow` is the shadow table's record in Raft, plus the offsets of the ranges
//! that are *held*: rebuilt, but not yet recorded.
//!
//! Invariants:
//! - One commit records many ranges, because most partitions of a large topic have few rows.
//! - A file and all of its ranges are recorded together, so that no range is rebuilt twice.
//! - Orphan sweeps spare an unrecorded file, whose name is in `attempts`. It is rebuilt if the broker stops first.
//!
//! Called by the rebuild.

use super::{RebuildError, RebuildJob};
use crate::table::commit::objects;
use crate::table::job::JobProgress;
use crate::table::names::uuid_text;
use crate::table::record::{accepted, rebuild_as_table};
use crate::table::{columns, role};
use metadata::{Command, RebuildStep};
use std::sync::Arc;
use tiering::LakeError::Conflict;
use tiering::iceberg::commit::{CommitInput, manifests_to_merge};
use tiering::iceberg::expire::SnapshotRetention;
use tiering::iceberg::manifest::DataFile;
use tiering::read;

/// The held ranges are recorded once there are this many, or once their files reach `BYTES`.
const STEPS: usize = 1_024;
const BYTES: i64 = 64 << 20;

/// Ranges that are rebuilt but not yet recorded in Raft.
#[derive(Default)]
pub struct UnrecordedRanges {
    steps: Vec<RebuildStep>,
    files: Vec<DataFile>,
    bytes: i64,
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Holds rebuilt ranges with all of their files, and records them once enough have accumulated.
    pub(super) async fn keep(
        &mut self,
        steps: Vec<RebuildStep>,
        files: Vec<DataFile>,
    ) -> Result<(), RebuildError> {
        for step in &steps {
            self.shadow.offsets.insert(step.partition, step.to);
            if let Some(from) = step.from_log {
                // Only the first offset that came from the log is noted. Rows before it came from the table's files.
                self.shadow.log_from.entry(step.partition).or_insert(from);
            }
        }

        self.held.bytes += files.iter().map(|file| file.bytes).sum::<i64>();
        self.held.steps.extend(steps);
        self.held.files.extend(files);

        if self.held.steps.len() >= STEPS || self.held.bytes >= BYTES {
            self.checkpoint().await?;
        }
        Ok(())
    }

    /// Records the held ranges in Raft, so that they need not be rebuilt again.
    pub(super) async fn checkpoint(&mut self) -> Result<(), RebuildError> {
        let UnrecordedRanges { steps, files, .. } = std::mem::take(&mut self.held);
        // The command has the first step in fields of its own, and the others in `more`.
        let mut steps = steps.into_iter();
        let Some(RebuildStep { partition, to, from_log }) = steps.next() else { return Ok(()) };

        // `record` reads the real table's newest record in Raft, which has the shadow table's in `rebuild`.
        let table = self.record()?;
        // `base` caches the shadow table's Iceberg metadata from the last checkpoint.
        let base = match self.base.take() {
            Some(base) => base,
            None => {
                let shadow_table = rebuild_as_table(&self.shadow);
                let loaded =
                    objects::load(&self.store, self.broker, self.topic.id, &self.topic.name, &shadow_table);
                Arc::new(loaded.await?)
            }
        };
        let merged = read::entries(&self.store, manifests_to_merge(&base.manifests)).await?;

        let id = self.broker.fresh_uuid().0;
        let snapshot_id = i64::from_be_bytes(*id.first_chunk().unwrap_or(&[0; 8])) & i64::MAX;
        let addition = CommitInput {
            location: self.shadow.location.clone(),
            location_uri: self.store.uri(&self.shadow.location),
            version: self.shadow.version + 1,
            uuid: uuid_text(self.broker),
            snapshot_id: snapshot_id.max(1),
            now_ms: self.broker.clock.now().wall_ms,
            files,
            offsets: self.shadow.offsets.clone(),
            columns: columns::of_table(&table),
            // The shadow table needs no time travel.
            retention: SnapshotRetention {
                all_ms: 0,
                min_snapshots: 1,
                hourly_ms: 0,
                ..SnapshotRetention::default()
            },
            merged,
            ..CommitInput::default()
        };
        let (metadata, next) = objects::store_all(&self.store, &self.attempts, base, addition).await?;

        let step = Command::CommitLakeRebuild {
            topic: self.topic.id,
            location: self.shadow.location.clone(),
            base: self.shadow.version,
            metadata: metadata.path.clone(),
            partition,
            to,
            from_log,
            more: steps.collect(),
        };
        // `term` is this broker's permit to commit, as of the start of this attempt; Raft refuses an old one.
        // `accepted` turns a refusal or an unknown outcome into an error.
        let answer = accepted(
            role::propose(self.broker, self.lake, self.term, step).await.map(|answered| answered.outcome),
        );

        // The command may have been sent twice, so the record decides: if it names the new metadata, the commit was
        // made.
        let recorded =
            self.record()?.rebuild.clone().ok_or_else(|| Conflict("the rebuild was cancelled".into()))?;
        if recorded.metadata != metadata.path {
            answer?;
            return Err(Conflict("another rebuild of this table is running".into()).into());
        }

        self.shadow = recorded;
        self.base = Some(Arc::new(next));
        Ok(())
    }
}
