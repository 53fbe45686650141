//! Fetches partitions from their leaders, and walks the records that came.
//!
//! Invariants:
//! - A position moves only past records that the caller has taken, and past offsets that have none for it.
//! - A batch is used only if its checksum is right.

use crate::client::{QuotaPause, Tries};
use crate::error::check;
use crate::topics::by_topic;
use crate::{Client, ClientError, Destination, Isolation, Offsets, TopicPartition};
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::message::k01_fetch::FetchRequest;
use protocol::message::k01_fetch::request::{FetchPartition, FetchTopic};
use protocol::message::k01_fetch::response::AbortedTransaction;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Marker, Record, RecordIter};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

const ANSWER_BYTES: i32 = 4 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
/// A fetch that waits holds up the answers of other brokers, so the wait is short.
const WAIT_MS: i32 = 250;

/// A record with its place.
pub struct Consumed<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub record: Record<'a>,
}

/// What one fetch has brought of one partition.
pub struct Fetched {
    pub place: TopicPartition,
    /// The position is not in the log, and nothing came.
    pub is_out_of_range: bool,
    batches: Bytes,
    /// In the order of their first offsets.
    aborted: Vec<AbortedTransaction>,
}

impl Fetched {
    /// The size of what came.
    pub fn bytes(&self) -> usize {
        self.batches.len()
    }

    /// Gives `each` the records from `position` on, and moves that past them. A record at which it breaks is not taken.
    pub fn visit(
        &self,
        position: &mut i64,
        mut each: impl FnMut(Consumed<'_>) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let mut rest = &self.batches[..];
        let mut aborted = self.aborted.iter().peekable();
        let mut aborting = BTreeSet::new();

        while let Some(header) = BatchHeader::read(rest) {
            let damaged = |why: String| {
                ClientError::unreadable(format!(
                    "the batch at offset {} of {}: {why}",
                    header.base_offset, self.place
                ))
            };
            let len = header.total_len().ok_or_else(|| damaged("its length is wrong".into()))?;
            // An answer may end with a part of a batch.
            let Some(batch) = rest.split_off(..len) else { break };
            if !header.crc_matches(batch) {
                return Err(damaged("its checksum is wrong".into()));
            }

            while let Some(begun) = aborted.next_if(|begun| begun.first_offset <= header.last_offset()) {
                aborting.insert(begun.producer_id);
            }
            if header.is_control() {
                if Marker::of_batch(&header, batch).is_some_and(|marker| !marker.is_commit) {
                    aborting.remove(&header.producer_id);
                }
            } else if !(header.is_transactional() && aborting.contains(&header.producer_id))
                && visit_batch(&header, batch, position, &mut each).map_err(damaged)?.is_break()
            {
                return Ok(());
            }
            *position = header.next_offset().max(*position);
        }
        Ok(())
    }
}

fn visit_batch(
    header: &BatchHeader,
    batch: &[u8],
    position: &mut i64,
    each: &mut impl FnMut(Consumed<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, String> {
    let body = batch.get(HEADER_LEN..).unwrap_or_default();
    let records = match Codec::from_bits(header.codec_bits()).map_err(|e| e.to_string())? {
        _ if header.records_count <= 0 => return Ok(ControlFlow::Continue(())),
        Codec::None => Cow::Borrowed(body),
        codec => Cow::Owned(codec.decompress(body, DECOMPRESSED_MAX).map_err(|e| e.to_string())?),
    };

    for record in RecordIter::new(&records, header.records_count) {
        let record = record.map_err(|e| e.to_string())?;
        let offset = header.base_offset.saturating_add(record.offset_delta.into());
        if offset < *position {
            continue;
        }

        let timestamp = match header.is_log_append_time() {
            true => header.max_timestamp,
            false => header.base_timestamp.wrapping_add(record.timestamp_delta),
        };
        *position = offset;
        if each(Consumed { offset, timestamp, record }).is_break() {
            return Ok(ControlFlow::Break(()));
        }
        *position = offset.saturating_add(1);
    }
    Ok(ControlFlow::Continue(()))
}

pub struct Consumer {
    isolation: Isolation,
    /// The last fetch has brought records, so the next one does not wait.
    is_busy: bool,
    /// Counts fetches. Each begins at another partition, so that none waits behind the backlog of others.
    turn: usize,
    pause: QuotaPause,
}

impl Consumer {
    pub fn new(isolation: Isolation) -> Consumer {
        Consumer { isolation, is_busy: true, turn: 0, pause: QuotaPause::default() }
    }

    fn request(&self, mut places: Vec<&TopicPartition>, positions: &Offsets) -> FetchRequest {
        let first = self.turn.checked_rem(places.len()).unwrap_or(0);
        places.rotate_left(first);

        let partitions = places.into_iter().map(|place| {
            let partition = FetchPartition {
                partition: place.partition,
                fetch_offset: positions.get(place).copied().unwrap_or(0),
                partition_max_bytes: PARTITION_BYTES,
                ..Default::default()
            };
            (place, partition)
        });
        let mut topics = by_topic(partitions);
        let first = self.turn.checked_rem(topics.len()).unwrap_or(0);
        topics.rotate_left(first);

        FetchRequest {
            max_wait_ms: if self.is_busy { 0 } else { WAIT_MS },
            min_bytes: 1,
            max_bytes: ANSWER_BYTES,
            isolation_level: self.isolation as i8,
            topics: topics
                .into_iter()
                .map(|(topic, partitions)| FetchTopic { topic, partitions, ..Default::default() })
                .collect(),
            ..Default::default()
        }
    }

    async fn fetch_once(
        &mut self,
        client: &Client<'_>,
        positions: &Offsets,
    ) -> Result<Vec<Fetched>, ClientError> {
        let led = client.by_leader(positions.keys().collect()).await?;
        let requests =
            Vec::from_iter(led.into_iter().map(|(leader, places)| (leader, self.request(places, positions))));
        let calls = Vec::from_iter(
            requests.iter().map(|(leader, request)| client.call(Destination::Broker(*leader), request)),
        );

        let mut all = Vec::new();
        for answer in futures::future::try_join_all(calls).await? {
            self.pause.extend(answer.throttle_time_ms);
            check(answer.error_code, None)?;
            for topic in answer.responses {
                for data in topic.partitions {
                    let is_out_of_range = ErrorCode(data.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE;
                    if !is_out_of_range {
                        check(data.error_code, None)?;
                    }

                    let batches = data.records.unwrap_or_default().bytes();
                    let mut aborted = data.aborted_transactions.unwrap_or_default();
                    aborted.sort_by_key(|begun| begun.first_offset);
                    if is_out_of_range || !batches.is_empty() {
                        let place = TopicPartition::new(&topic.topic, data.partition_index);
                        all.push(Fetched { place, is_out_of_range, batches, aborted });
                    }
                }
            }
        }
        Ok(all)
    }

    /// The partitions that have something at their positions; none if nothing comes within a moment.
    pub async fn fetch(
        &mut self,
        client: &Client<'_>,
        positions: &Offsets,
    ) -> Result<Vec<Fetched>, ClientError> {
        if !self.pause.wait(Duration::from_millis(WAIT_MS as u64)).await {
            return Ok(Vec::new());
        }

        self.turn += 1;
        let mut tries = Tries::begin();
        loop {
            match self.fetch_once(client, positions).await {
                Ok(all) => {
                    self.is_busy = !all.is_empty();
                    return Ok(all);
                }
                Err(error) if self.pause.follows(&error) => return Ok(Vec::new()),
                Err(error) => tries.after(client, error).await?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::{BatchBuilder, NewRecord};

    fn batch(offset: i64, producer: i64, count: usize) -> Bytes {
        let mut batch =
            BatchBuilder::new(Codec::Lz4).placed(offset, 0).producer(producer, 0, 0).transactional();
        (0..count).for_each(|_| batch.push(NewRecord::default()));
        batch.finish().unwrap()
    }

    fn marker(offset: i64, producer: i64, is_commit: bool) -> Bytes {
        let batch = Marker { is_commit, coordinator_epoch: 0 }.batch(producer, 0, 0).unwrap();
        [&offset.to_be_bytes(), &batch[8..]].concat().into()
    }

    #[test]
    fn an_abort_hides_its_own_records_and_not_the_next_transaction() {
        let log = [
            batch(0, 7, 2),
            batch(2, 8, 2),
            marker(4, 7, false),
            batch(5, 7, 1),
            marker(6, 7, true),
            batch(7, 8, 1),
        ];
        let whole = Bytes::from(log.concat());
        let fetched = Fetched {
            place: TopicPartition::new("t", 0),
            is_out_of_range: false,
            batches: whole.slice(..whole.len() - 1),
            aborted: vec![AbortedTransaction { producer_id: 7, first_offset: 0 }],
        };
        let read = |mut position: i64, stop: i64| {
            let mut offsets = Vec::new();
            let each = |found: Consumed<'_>| {
                offsets.extend(Some(found.offset).filter(|offset| *offset != stop));
                if found.offset == stop { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            fetched.visit(&mut position, each).unwrap();
            (offsets, position)
        };

        assert_eq!(read(0, -1), (vec![2, 3, 5], 7));
        assert_eq!(read(3, 5), (vec![3], 5));
    }
}
