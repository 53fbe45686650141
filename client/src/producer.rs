//! Sends batches with acks=all: plainly, idempotently, or in transactions.
//!
//! Invariant: each partition has one batch on its way at a time, so a batch that is sent again cannot overtake another.

use crate::calls::TIMEOUT_MS;
use crate::client::{QuotaPause, Tries};
use crate::error::check;
use crate::{Batch, Client, ClientError, Destination, TopicPartition};
use bytes::Bytes;
use futures::StreamExt;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::message::k24_add_partitions_to_txn::AddPartitionsToTxnRequest;
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k26_end_txn::EndTxnRequest;
use protocol::records::batch::wrap_sequence;
use protocol::{ErrorCode, Records, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Batches share a request up to this size, which the HTTP port also takes.
const REQUEST_BYTES: usize = 960 * 1024;
const REQUESTS_AT_ONCE: usize = 4;
/// Kafka's default of `transaction.max.timeout.ms`.
const TRANSACTION_MS_MAX: u64 = 900_000;

#[derive(Clone, Copy)]
struct Identity {
    id: i64,
    epoch: i16,
}

pub struct Producer {
    /// `None`: the broker cannot know a batch that comes twice.
    identity: Option<Identity>,
    /// Whether a batch is sent again although it may be stored.
    repeats: bool,
    transactional_id: Option<String>,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The partitions of the open transaction.
    added: BTreeSet<TopicPartition>,
    pause: QuotaPause,
}

/// A batch as it is sent, and its first offset once it is stored.
struct Sealed {
    partition: i32,
    bytes: Bytes,
    offset: Option<i64>,
}

/// Batches that go in one request, by their numbers.
struct Parcel<'a> {
    to: Destination<'a>,
    batches: Vec<usize>,
    bytes: usize,
}

impl Producer {
    fn new(identity: Option<Identity>, repeats: bool, transactional_id: Option<&str>) -> Producer {
        let transactional_id = transactional_id.map(String::from);
        Producer {
            identity,
            repeats,
            transactional_id,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            pause: QuotaPause::default(),
        }
    }

    /// Gives up where it cannot know whether a batch is stored.
    pub fn at_most_once() -> Producer {
        Producer::new(None, false, None)
    }

    /// For records that do no harm if they are stored twice.
    pub fn at_least_once() -> Producer {
        Producer::new(None, true, None)
    }

    async fn identity(
        client: &Client<'_>,
        id: Option<&str>,
        timeout_ms: u64,
    ) -> Result<Identity, ClientError> {
        let request = InitProducerIdRequest {
            transactional_id: id.map(Str::from),
            transaction_timeout_ms: timeout_ms.min(TRANSACTION_MS_MAX) as i32,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        client
            .insist(id.map_or(Destination::Any, Destination::Transaction), &request, |answer| {
                check(answer.error_code, None)
                    .map(|()| Identity { id: answer.producer_id, epoch: answer.producer_epoch })
            })
            .await
    }

    pub async fn idempotent(client: &Client<'_>) -> Result<Producer, ClientError> {
        Ok(Producer::new(Some(Producer::identity(client, None, TRANSACTION_MS_MAX).await?), true, None))
    }

    /// Returns once the earlier transaction of this id has ended. Whoever has begun that one can write no more.
    pub async fn transactional(
        client: &Client<'_>,
        id: &str,
        timeout_ms: u64,
    ) -> Result<Producer, ClientError> {
        Ok(Producer::new(Some(Producer::identity(client, Some(id), timeout_ms).await?), true, Some(id)))
    }

    async fn add_to_transaction(
        &mut self,
        client: &Client<'_>,
        topic: &str,
        batches: &[Batch],
    ) -> Result<(), ClientError> {
        let (Some(id), Some(identity)) = (&self.transactional_id, self.identity) else { return Ok(()) };
        // They count before the request, because it may work even if no answer comes.
        let mut partitions = Vec::from_iter(batches.iter().map(|batch| batch.partition));
        partitions.retain(|partition| self.added.insert(TopicPartition::new(topic, *partition)));
        if partitions.is_empty() {
            return Ok(());
        }

        let request = AddPartitionsToTxnRequest {
            transactions: Vec::new(),
            v3_and_below_transactional_id: id.into(),
            v3_and_below_producer_id: identity.id,
            v3_and_below_producer_epoch: identity.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.into(), partitions }],
        };
        client
            .insist(Destination::Transaction(id), &request, |answer| {
                let results =
                    answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
                let mut codes = Vec::from_iter(results.map(|partition| partition.partition_error_code));
                // The partitions that were only refused along with another do not say why.
                codes.sort_by_key(|code| ErrorCode(*code) == ErrorCode::OPERATION_NOT_ATTEMPTED);
                codes.into_iter().try_for_each(|code| check(code, None))
            })
            .await
    }

    fn seal(
        &mut self,
        topic: &str,
        Batch { partition, mut builder, count }: Batch,
    ) -> Result<Sealed, ClientError> {
        if let Some(Identity { id, epoch }) = self.identity {
            let next = self.sequences.entry(TopicPartition::new(topic, partition)).or_default();
            builder = builder.producer(id, epoch, *next);
            *next = wrap_sequence(*next, count);
        }
        if self.transactional_id.is_some() {
            builder = builder.transactional();
        }

        let bytes = builder.finish().map_err(|error| ClientError::Refused(error.into()))?;
        Ok(Sealed { partition, bytes, offset: None })
    }

    /// The requests for the first batch of each partition that is not stored yet.
    async fn parcels<'a>(
        client: &Client<'_>,
        topic: &'a str,
        all: &[Sealed],
    ) -> Result<Vec<Parcel<'a>>, ClientError> {
        let mut seen = BTreeSet::new();
        let mut due = Vec::from_iter(all.iter().enumerate().filter(|(_, batch)| batch.offset.is_none()));
        due.retain(|(_, batch)| seen.insert(batch.partition));

        let mut parcels = Vec::<Parcel<'_>>::new();
        for (number, batch) in due {
            let to = match seen.len() {
                1 => Destination::Leader { topic, partition: batch.partition },
                _ => Destination::Broker(client.leader(topic, batch.partition).await?),
            };
            let bytes = batch.bytes.len();
            match parcels.iter_mut().find(|parcel| parcel.to == to && parcel.bytes + bytes <= REQUEST_BYTES) {
                Some(parcel) => {
                    parcel.batches.push(number);
                    parcel.bytes += bytes;
                }
                None => parcels.push(Parcel { to, batches: vec![number], bytes }),
            }
        }
        Ok(parcels)
    }

    fn request(&self, topic: &str, parcel: &Parcel<'_>, all: &[Sealed]) -> ProduceRequest {
        let data = |batch: &Sealed| PartitionProduceData {
            index: batch.partition,
            records: Some(Records::Bytes(batch.bytes.clone())),
        };
        let partition_data = parcel.batches.iter().filter_map(|number| all.get(*number)).map(data).collect();
        ProduceRequest {
            transactional_id: self.transactional_id.as_ref().map(Str::from),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }],
        }
    }

    fn may_repeat(&self, error: &ClientError) -> bool {
        error.is_put_off() || (self.repeats && error.is_passing())
    }

    /// Sends the next batch of each partition. Of several errors it returns one that allows no further try, if there is one.
    async fn round(
        &mut self,
        client: &Client<'_>,
        topic: &str,
        all: &mut [Sealed],
    ) -> Result<(), ClientError> {
        let parcels = Producer::parcels(client, topic, all).await?;
        let requests = Vec::from_iter(parcels.iter().map(|parcel| self.request(topic, parcel, all)));
        let calls = Vec::from_iter(
            parcels.iter().zip(&requests).map(|(parcel, request)| client.call(parcel.to, request)),
        );
        let answers: Vec<Result<ProduceResponse, _>> =
            futures::stream::iter(calls).buffered(REQUESTS_AT_ONCE).collect().await;

        let mut errors = Vec::new();
        for (parcel, answer) in parcels.iter().zip(answers) {
            let results = match answer {
                Ok(answer) => {
                    self.pause.extend(answer.throttle_time_ms);
                    Vec::from_iter(answer.responses.into_iter().flat_map(|topic| topic.partition_responses))
                }
                Err(error) => {
                    errors.push(error);
                    continue;
                }
            };
            for number in &parcel.batches {
                let Some(batch) = all.get_mut(*number) else { continue };
                let result = results.iter().find(|result| result.index == batch.partition);
                let result = result.ok_or_else(|| ClientError::unreadable("it lacks a partition"))?;
                match check(result.error_code, result.error_message.as_ref()) {
                    Ok(()) => batch.offset = Some(result.base_offset),
                    Err(error) => errors.push(error),
                }
            }
        }

        errors.into_iter().min_by_key(|error| self.may_repeat(error)).map_or(Ok(()), Err)
    }

    /// Like `send`, but after an error `offsets` still has those of the batches that are known to be stored.
    pub async fn send_each(
        &mut self,
        client: &Client<'_>,
        topic: &str,
        batches: Vec<Batch>,
        offsets: &mut Vec<Option<i64>>,
    ) -> Result<(), ClientError> {
        *offsets = vec![None; batches.len()];
        self.add_to_transaction(client, topic, &batches).await?;
        let mut all =
            batches.into_iter().map(|batch| self.seal(topic, batch)).collect::<Result<Vec<_>, _>>()?;

        let mut failed_tries = None;
        while offsets.contains(&None) {
            // A producer that does not repeat serves a caller who waits, and who would rather be refused.
            if self.repeats {
                self.pause.wait(Duration::MAX).await;
            }

            let tries = failed_tries.get_or_insert_with(Tries::begin);
            let sent = self.round(client, topic, &mut all).await;
            *offsets = all.iter().map(|batch| batch.offset).collect();
            match sent {
                Ok(()) => failed_tries = None,
                Err(error) if self.repeats && self.pause.follows(&error) => failed_tries = None,
                Err(error) if self.may_repeat(&error) => tries.after(client, error).await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the first offset of each batch. After an error some may be stored, and the producer can only `end`.
    pub async fn send(
        &mut self,
        client: &Client<'_>,
        topic: &str,
        batches: Vec<Batch>,
    ) -> Result<Vec<i64>, ClientError> {
        let mut offsets = Vec::new();
        self.send_each(client, topic, batches, &mut offsets).await?;
        Ok(offsets.into_iter().flatten().collect())
    }

    /// Commits or aborts the transaction. The coordinator knows of none until a partition was added.
    pub async fn end(&mut self, client: &Client<'_>, committed: bool) -> Result<(), ClientError> {
        let (Some(id), Some(identity)) = (&self.transactional_id, self.identity) else { return Ok(()) };
        if std::mem::take(&mut self.added).is_empty() {
            return Ok(());
        }

        let request = EndTxnRequest {
            transactional_id: id.into(),
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            committed,
        };
        let mut tries = Tries::begin();
        // An earlier request may have worked, also if the producer is fenced by now.
        let mut is_in_doubt = false;
        loop {
            let answer = client.call(Destination::Transaction(id), &request).await;
            let Err(error) = answer.and_then(|answer| check(answer.error_code, None)) else { return Ok(()) };

            // A coordinator that is busy, mostly with a rival, has not taken the request.
            is_in_doubt |= error.is_passing() && !error.is(ErrorCode::CONCURRENT_TRANSACTIONS);
            match tries.after(client, error).await {
                Ok(()) => {}
                Err(error) if is_in_doubt && (error.is_passing() || error.is_fenced()) => {
                    return Err(ClientError::InDoubt(error.into()));
                }
                Err(error) => return Err(error),
            }
        }
    }
}
