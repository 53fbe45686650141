//! Reads the marks that jobs have left on a table, and asks `machine::exclusion` what may run.

use crate::table::fill;
use crate::table::lake::Lake;
use crate::table::machine::exclusion::{TableMark, TableWork};
use lipno_broker::broker::Broker;
use metadata::Image;
use protocol::ids::TopicId;

/// The marks of one table, as of the image that the asking job goes by.
pub struct TableMarks<'a> {
    broker: &'a Broker,
    lake: &'a Lake,
    image: &'a Image,
    topic: TopicId,
}

impl<'a> TableMarks<'a> {
    pub fn of(broker: &'a Broker, lake: &'a Lake, image: &'a Image, topic: TopicId) -> TableMarks<'a> {
        TableMarks { broker, lake, image, topic }
    }

    pub fn allow(&self, work: TableWork) -> bool {
        self.obstacle(work).is_none()
    }

    pub fn obstacle(&self, work: TableWork) -> Option<TableMark> {
        work.obstacle(|mark| self.has(mark))
    }

    fn has(&self, mark: TableMark) -> bool {
        let table = self.image.lake.get(&self.topic);
        let cold = self.image.cold.get(&self.topic);

        match mark {
            TableMark::RebuildBegun => table.is_some_and(|table| table.rebuild.is_some()),
            TableMark::RebuildRunning => self.lake.held.is_being_rebuilt(self.topic),
            TableMark::RebuildCatchingUp => self.lake.held.is_catching_up(self.topic),
            TableMark::Widening => table.is_some_and(|table| fill::is_due(self.broker, self.topic, table)),
            TableMark::Proving => cold.is_some_and(|cold| !cold.is_proven()),
            TableMark::OpeningHistory => cold.is_some_and(|cold| cold.wants_history),
            TableMark::Unverified => table.is_some_and(|table| table.is_unverified),
            TableMark::Storing => self.lake.held.has(self.topic),
        }
    }
}
