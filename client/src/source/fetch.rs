//! Fetches from one broker of a source, and asks it where the partitions lie whose offsets it has refused. Each call is one try.

use super::Source;
use crate::calls::TIMEOUT_MS;
use crate::topics::by_topic;
use crate::{ClientError, Destination, Isolation, Offsets, TopicPartition};
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::message::k02_list_offsets::ListOffsetsRequest;
use protocol::message::k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::BTreeMap;

/// From this version on a fetch names topics by their ids, so that it never reads another topic of the same name.
const FETCH_BY_ID: i16 = 13;
// ListOffsets' timestamps.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

pub struct RefusedPartition {
    pub place: TopicPartition,
    pub leader_epoch: i32,
}

#[derive(Clone, Copy, Debug)]
pub struct OffsetBounds {
    pub start: i64,
    pub high_watermark: i64,
}

impl Source {
    /// `has_ids`: the request has the id of each topic, and not only its name.
    pub async fn fetch(
        &self,
        broker: i32,
        request: &FetchRequest,
        has_ids: bool,
    ) -> Result<FetchResponse, ClientError> {
        let highest = if has_ids { FETCH_BY_ID } else { FETCH_BY_ID - 1 };
        self.client.exchange_up_to(Destination::Broker(broker), request, highest).await
    }

    /// A partition that the broker no longer leads in its epoch is left out.
    pub async fn bounds(
        &self,
        broker: i32,
        partitions: &[RefusedPartition],
    ) -> Result<BTreeMap<TopicPartition, OffsetBounds>, ClientError> {
        let starts = self.listed(broker, partitions, EARLIEST).await?;
        let ends = self.listed(broker, partitions, LATEST).await?;

        let both = |(place, start): (TopicPartition, i64)| {
            let high_watermark = *ends.get(&place)?;
            Some((place, OffsetBounds { start, high_watermark }))
        };
        Ok(starts.into_iter().filter_map(both).collect())
    }

    async fn listed(
        &self,
        broker: i32,
        partitions: &[RefusedPartition],
        timestamp: i64,
    ) -> Result<Offsets, ClientError> {
        let asked = partitions.iter().map(|RefusedPartition { place, leader_epoch }| {
            (
                place,
                ListOffsetsPartition {
                    partition_index: place.partition,
                    current_leader_epoch: *leader_epoch,
                    timestamp,
                },
            )
        });
        let topics =
            by_topic(asked).into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions });
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: Isolation::Uncommitted as i8,
            topics: topics.collect(),
            timeout_ms: TIMEOUT_MS,
        };

        let mut offsets = Offsets::new();
        for topic in self.client.exchange(Destination::Broker(broker), &request).await?.topics {
            let found = topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0);
            offsets.extend(
                found.map(|found| (TopicPartition::new(&topic.name, found.partition_index), found.offset)),
            );
        }
        Ok(offsets)
    }
}
