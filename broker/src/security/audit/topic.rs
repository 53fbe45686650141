//! Sends the audit log's lines to the leader of its topic, and appends the lines that other brokers send.
//!
//! Invariants:
//! - Each broker is an idempotent producer with one batch in flight, so a leader change neither loses nor duplicates a row.
//! - Only this topic can be written this way, and only over the peer port.

use super::{Event, Kind};
use crate::broker::Broker;
use crate::coordinator::append::append_checked;
use crate::coordinator::until;
use crate::limits;
use bytes::Bytes;
use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::primitive::Records;
use protocol::records::batch::wrap_sequence;
use protocol::records::validate::{Depth, validate};
use protocol::records::{BatchBuilder, Codec, Limits, NewRecord};
use rules::security::audit::{TOPIC, place};
use std::time::Duration;

/// Produce, in the last version that has names of topics.
pub const KEY: i16 = 0;
pub const VERSION: i16 = 12;
const ANSWER_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A failure is logged only after this time, which is longer than a leader change takes.
const UNTOLD_MS: i64 = 10_000;
const LIMITS: Limits = Limits {
    batch_bytes_max: 1 << 20,
    records_max: limits::RECORDS_MAX,
    depth: Depth::Full,
    zstd_allowed: false,
    needs_keys: false,
    oldest_ms: i64::MIN,
};

/// Why lines are not known to be in the topic. The same lines are sent again after a pause.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Undelivered(String);

impl Undelivered {
    fn because(why: impl ToString) -> Undelivered {
        Undelivered(why.to_string())
    }
}

/// The partition, producer id and sequence of the next batch.
#[derive(Clone, Copy)]
struct Next {
    partition: i32,
    producer_id: i64,
    sequence: i32,
}

#[derive(Default)]
pub(super) struct Producer {
    next: Option<Next>,
    /// The current batch may be stored already, and only the partition that it was sent to can deduplicate it.
    was_sent: bool,
}

fn leader(image: &Image, partition: i32) -> Option<BrokerId> {
    image.topic(TOPIC)?.partition(partition)?.led_by()
}

/// Creates the topic, or a partition with more replicas, if either is missing.
async fn provide(broker: &Broker) -> Result<(), Undelivered> {
    let (voters, id) = (broker.config.cluster.voters.len(), TopicId(broker.fresh_uuid()));
    let missing = place::missing(&broker.metadata.image(), voters, id).map_err(Undelivered::because)?;
    let Some(command) = missing else { return Ok(()) };
    let outcome = broker.metadata.propose(command).await.map_err(Undelivered::because)?;
    outcome.refusal().map_or(Ok(()), |why| Err(Undelivered::because(why)))
}

/// If a client created the topic, gives it the audit log's configs.
async fn take_over(broker: &Broker) -> Result<(), Undelivered> {
    let Some(command) = place::takeover(&broker.metadata.image()) else { return Ok(()) };
    let outcome = broker.metadata.propose(command).await.map_err(Undelivered::because)?;
    outcome.refusal().map_or(Ok(()), |why| Err(Undelivered::because(why)))?;
    let detail = "it lacked the audit log's configs and now has them; its earlier records may be a client's";
    tracing::warn!("the topic {TOPIC} was not made by a broker, or its columns were changed: {detail}");
    let (kind, operation, resource_type) = (Kind::Change, "AlterConfigs", "Topic");
    broker.audit.record(&Event {
        kind,
        operation,
        resource_type,
        resource: TOPIC,
        detail,
        ..Event::default()
    });
    Ok(())
}

impl Producer {
    /// Returns when all in-sync replicas have these lines, however long that takes. Each line comes with its timestamp.
    pub async fn deliver(&mut self, broker: &Broker, lines: &[(i64, String)]) {
        let (began_ms, mut is_told) = (broker.clock.mono_ms(), false);
        while let Err(why) = self.attempt(broker, lines).await {
            if !is_told && broker.clock.mono_ms() - began_ms >= UNTOLD_MS {
                tracing::warn!("the audit log waits for its topic {TOPIC}, and goes on in its files: {why}");
                is_told = true;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        if is_told {
            tracing::info!("the audit log reaches its topic again");
        }
    }

    async fn choose(&mut self, broker: &Broker) -> Result<Next, Undelivered> {
        let is_led = |next: &Next| leader(&broker.metadata.image(), next.partition).is_some();
        if let Some(next) = self.next.filter(|next| self.was_sent && is_led(next)) {
            return Ok(next);
        }
        if self.next.is_none() {
            take_over(broker).await?;
        }
        // If this fails, an existing partition will do; the next batch tries again for a better one.
        let provided = provide(broker).await;
        let Some(partition) = broker.metadata.image().topic(TOPIC).map(|t| t.partitions.len() as i32 - 1)
        else {
            return provided.and(Err(Undelivered::because("it does not exist")));
        };
        if let Some(next) = self.next.filter(|next| next.partition == partition) {
            return Ok(next);
        }
        let producer_id = broker.next_producer_id().await.map_err(Undelivered::because)?;
        Ok(*self.next.insert(Next { partition, producer_id, sequence: 0 }))
    }

    async fn attempt(&mut self, broker: &Broker, lines: &[(i64, String)]) -> Result<(), Undelivered> {
        let next = self.choose(broker).await?;
        let mut batch = BatchBuilder::new(Codec::None).producer(next.producer_id, 0, next.sequence);
        for (timestamp, text) in lines {
            batch.push(NewRecord {
                timestamp: *timestamp,
                value: Some(text.as_bytes()),
                ..Default::default()
            });
        }
        self.was_sent = true;
        let code = send(broker, next.partition, batch.finish().map_err(Undelivered::because)?).await?;
        if code.is_ok() {
            let sequence = wrap_sequence(next.sequence, lines.len() as i32);
            *self = Producer { next: Some(Next { sequence, ..next }), was_sent: false };
            return Ok(());
        }
        // The log has lost earlier batches, or a client has used this id: it would refuse the batch for ever.
        if [ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode::INVALID_PRODUCER_EPOCH].contains(&code) {
            self.next = None;
        }
        Err(Undelivered::because(code))
    }
}

/// Sends the batch to the partition's leader and returns the response's error code.
async fn send(broker: &Broker, index: i32, batch: Bytes) -> Result<ErrorCode, Undelivered> {
    let image = broker.metadata.image();
    let to = leader(&image, index).ok_or_else(|| Undelivered::because("its partition has no leader"))?;
    // A leader of an older release would close the connection, which transactions need too.
    if image.brokers.get(&to).is_some_and(|b| b.level < metadata::SECURITY_LEVEL) {
        return Err(Undelivered(format!("its leader, broker {}, runs an older release", to.0)));
    }
    let partition_data = vec![PartitionProduceData { index, records: Some(Records::Bytes(batch)) }];
    let topic_data = vec![TopicProduceData { name: TOPIC.into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, topic_data, ..Default::default() };
    let response: ProduceResponse = if to == broker.me {
        answer(broker, &request).await
    } else {
        tokio::select! {
            called = broker.calls.call(to, KEY, VERSION, &request, ANSWER_WAIT) => called.map_err(Undelivered::because)?,
            () = until(broker, |i| i.version > image.version && leader(i, index) != Some(to)) => {
                return Err(Undelivered::because("its leader has changed"));
            }
        }
    };
    let said = response.responses.first().and_then(|t| t.partition_responses.first());
    Ok(ErrorCode(said.ok_or_else(|| Undelivered::because("its leader's answer is empty"))?.error_code))
}

/// Appends a broker's batch, and answers when it is below the high watermark.
pub async fn answer(broker: &Broker, request: &ProduceRequest) -> ProduceResponse {
    let mut responses = Vec::new();
    if let [t] = request.topic_data.as_slice()
        && let [p] = t.partition_data.as_slice()
        && t.name == TOPIC
    {
        let appended = tokio::time::timeout(ANSWER_WAIT, append(broker, p)).await;
        let error_code = appended.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)).err().unwrap_or_default().0;
        let partition_responses =
            vec![PartitionProduceResponse { index: p.index, error_code, ..Default::default() }];
        responses.push(TopicProduceResponse {
            name: TOPIC.into(),
            partition_responses,
            ..Default::default()
        });
    }
    ProduceResponse { responses, ..Default::default() }
}

async fn append(broker: &Broker, p: &PartitionProduceData) -> Result<(), ErrorCode> {
    let topic = broker.topics.by_name(TOPIC).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let replica = topic.led(p.index)?;
    let batch = p.records.as_ref().map(Records::bytes).unwrap_or_default();
    let header = validate(&batch, &LIMITS).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
    append_checked(broker, replica, &batch, &header).await
}
