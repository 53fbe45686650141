//! Gives a conversion its table's columns and schemas, and lets it add columns.
//!
//! A *conversion* turns records into a Parquet file, and its *shaper* decodes their keys and values into typed columns. *Passed*
//! paths are the fields that occurred in values but got no column.

use crate::table::columns::{add, is_exact, of_table, upgrade};
use crate::table::lake::Lake;
use crate::table::schemas;
use lipno_broker::broker::Broker;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::sync::Arc;
use tiering::LakeError;
use tiering::columns::shape::KnownColumns;
use tiering::columns::{
    AnyColumnSource, ColumnSource, ColumnsChange, Format, PassedPaths, PathTally, RowShaper,
};
use tiering::pool::StopFlag;

/// The columns of one topic's table.
#[derive(Clone)]
pub struct TableColumns {
    pub broker: Arc<Broker>,
    pub lake: Arc<Lake>,
    pub topic: TopicId,
}

impl TableColumns {
    /// A shaper of the table's rows, whose columns `source` keeps.
    pub fn shaper<S: ColumnSource + 'static>(
        self,
        format: Arc<Format>,
        source: impl FnOnce(TableColumns) -> S,
    ) -> RowShaper<AnyColumnSource> {
        // Looks up the records' schemas. It is `None` while the cluster has brokers too old for that.
        let registry = schemas::of_table(&self.broker, &self.lake, self.topic);
        RowShaper::new(format, AnyColumnSource::new(source(self))).with_registry(registry)
    }

    /// A shaper for the job that `stop` ends, which makes rows again that the table has. They keep schemas that were deleted since.
    pub(crate) fn shaper_of_old_rows(
        self,
        format: Arc<Format>,
        stop: &StopFlag,
    ) -> RowShaper<AnyColumnSource> {
        let registry = schemas::of_rows(&self.broker, &self.lake, self.topic, Some(stop.clone()));
        RowShaper::new(format, AnyColumnSource::new(self)).with_registry(registry)
    }
}

impl ColumnSource for TableColumns {
    fn columns(&self) -> KnownColumns {
        let image = self.broker.metadata.image();
        image
            .lake
            .get(&self.topic)
            .map(|table| KnownColumns {
                columns: of_table(table),
                passed: PassedPaths::from_words(&table.passed),
            })
            .unwrap_or_default()
    }

    /// The counts of values that had no column, from which new columns are inferred.
    fn tally(&self) -> Arc<Mutex<PathTally>> {
        self.lake.tallies.of(self.topic)
    }

    fn has_rows(&self) -> bool {
        let image = self.broker.metadata.image();
        image
            .lake
            .get(&self.topic)
            .is_some_and(|table| table.offsets.values().any(|next_offset| *next_offset > 0))
    }

    /// Whether a double holds every integer that this column has so far.
    async fn is_exact(&self, id: i32) -> Result<bool, LakeError> {
        is_exact(&self.broker, &*self.lake.store()?, self.topic, id).await
    }

    /// Makes the change if the table still has `have` columns. Returns the columns as they are then, whoever changed them.
    async fn add(
        &self,
        have: usize,
        change: ColumnsChange,
        passed: &PassedPaths,
    ) -> Result<KnownColumns, LakeError> {
        add(&self.broker, self.topic, have, change, passed).await?;
        Ok(self.columns())
    }

    /// Raises the cluster's metadata level, so that no broker joins which would misread the newer column types.
    async fn upgrade(&self) -> Result<(), LakeError> {
        upgrade(&self.broker).await
    }

    /// Notes that `keys` fields of a batch got no column because of the column limit. Warns only the first time.
    fn crowded(&self, keys: usize) {
        let columns = self.columns().columns;
        let is_first_time = self.lake.tallies.note_crowded(self.topic, keys, columns.len());
        if is_first_time {
            let topic = self.broker.topics.by_id(self.topic);
            let name = topic.map(|topic| topic.name.to_string()).unwrap_or_default();
            tracing::warn!(
                "lake: topic {name}: {keys} fields of one batch have no column, because the table has as many columns as \
                 lake.columns.max allows. Raise lake.columns.max, or name the columns that you need in lake.columns"
            );
        }
    }
}
