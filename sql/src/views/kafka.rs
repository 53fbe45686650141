//! The few Kafka requests that views need. They go through the broker's HTTP port, which finds the leader or the coordinator, so
//! that this process needs one address and one login.
//!
//! `TOPIC` is `_lipno_sql`, which has the definitions of views. A *scheduled table* is a materialized view, each *run* of which
//! writes its rows in one transaction. All these topics have one partition.
//!
//! Invariant: a request is sent again only if that changes nothing, or if the broker knows it by its sequence number.

use super::machine::edit::KeyValue;
use super::{PAUSE, PAUSES_MAX, TOPIC};
use crate::clock;
use crate::error::{Error, Result, code};
use crate::lake::broker::{Broker, Login};
use bytes::{Bytes, BytesMut};
use protocol::message::header::{RequestHeader, ResponseHeader};
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k19_create_topics::request::{CreatableTopic, CreatableTopicConfig};
use protocol::message::k19_create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::message::k20_delete_topics::request::DeleteTopicState;
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::message::k22_init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k24_add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::message::k26_end_txn::{EndTxnRequest, EndTxnResponse};
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::primitive::{Reader, Writer};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use protocol::{ErrorCode, Message, Records, Str};

const TIMEOUT_MS: i32 = 15_000;
/// Kafka's default of `transaction.max.timeout.ms`.
const TRANSACTION_MS_MAX: u64 = 900_000;
/// The code of an error if another process has begun to run the same table.
pub const FENCED: &str = "55P03";

/// An API's key, and a flexible version of it.
#[derive(Clone, Copy)]
struct Api {
    key: i16,
    version: i16,
}

const PRODUCE: Api = Api { key: 0, version: 9 };
const CREATE_TOPICS: Api = Api { key: 19, version: 7 };
const DELETE_TOPICS: Api = Api { key: 20, version: 6 };
const INCREMENTAL_ALTER_CONFIGS: Api = Api { key: 44, version: 1 };
const INIT_PRODUCER_ID: Api = Api { key: 22, version: 4 };
const ADD_PARTITIONS_TO_TXN: Api = Api { key: 24, version: 3 };
const END_TXN: Api = Api { key: 26, version: 3 };
/// The headers of flexible versions.
const REQUEST_HEADER_VERSION: i16 = 2;
const RESPONSE_HEADER_VERSION: i16 = 1;

#[derive(Clone, Copy)]
pub struct KafkaClient<'a> {
    pub broker: &'a Broker,
    pub login: &'a Login,
}

/// Kafka's error code as one of ours. All that are worth another try become `UNAVAILABLE`.
fn check_error_code(number: i16, message: Option<&Str>) -> Result<()> {
    use ErrorCode as E;
    let code = match ErrorCode(number) {
        E::NONE => return Ok(()),
        E::PRODUCER_FENCED | E::INVALID_PRODUCER_EPOCH => FENCED,
        E::TOPIC_ALREADY_EXISTS => code::TABLE_EXISTS,
        E::TOPIC_AUTHORIZATION_FAILED
        | E::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        | E::CLUSTER_AUTHORIZATION_FAILED => code::FORBIDDEN,
        E::NOT_LEADER_OR_FOLLOWER
        | E::LEADER_NOT_AVAILABLE
        | E::NOT_COORDINATOR
        | E::COORDINATOR_NOT_AVAILABLE => code::UNAVAILABLE,
        E::COORDINATOR_LOAD_IN_PROGRESS
        | E::CONCURRENT_TRANSACTIONS
        | E::UNKNOWN_TOPIC_OR_PARTITION
        | E::REQUEST_TIMED_OUT => code::UNAVAILABLE,
        E::NOT_ENOUGH_REPLICAS | E::NOT_ENOUGH_REPLICAS_AFTER_APPEND | E::KAFKA_STORAGE_ERROR => {
            code::UNAVAILABLE
        }
        _ => code::WRONG_STATE,
    };

    let detail = message.map(|text| format!(": {text}")).unwrap_or_default();
    Err(Error::new(code, format!("the broker answers {}{detail}", ErrorCode(number).name())))
}

fn batch(mut batch: BatchBuilder, records: &[KeyValue]) -> Result<Bytes> {
    let timestamp = clock::now_ms();
    for KeyValue { key, value } in records {
        batch.push(NewRecord {
            timestamp,
            key: key.as_deref().map(str::as_bytes),
            value: value.as_deref().map(str::as_bytes),
            headers: &[],
        });
    }
    batch.finish().map_err(Error::internal)
}

impl KafkaClient<'_> {
    /// With this process's own login.
    pub fn of(engine: &crate::engine::Engine) -> KafkaClient<'_> {
        KafkaClient { broker: &engine.lake.broker, login: &engine.views.login }
    }

    /// `route` says which broker must answer: the leader of a `topic`, the coordinator of a
    /// `transaction`, or any if it is empty.
    async fn request_once<A: Message>(
        self,
        Api { key, version }: Api,
        route: &[(&str, &str)],
        request: &impl Message,
    ) -> Result<A> {
        let mut frame = BytesMut::new();
        // Where the writer would leave room for records that are sent from files. These requests have none.
        let mut gaps = Vec::new();
        let mut writer = Writer::new(&mut frame, &mut gaps);
        RequestHeader {
            request_api_key: key,
            request_api_version: version,
            correlation_id: 0,
            client_id: Some("lipno-sql".into()),
        }
        .encode(&mut writer, REQUEST_HEADER_VERSION);
        request.encode(&mut writer, version);

        let answer = self.broker.call(self.login, "/sql/v1/kafka", route, Some(frame.freeze())).await?;
        let mut reader = Reader::new(&answer);
        ResponseHeader::decode(&mut reader, RESPONSE_HEADER_VERSION)
            .and_then(|_| A::decode(&mut reader, version))
            .map_err(Error::internal)
    }

    /// Asks again while a leader or a coordinator is changing.
    async fn request_with_retries<A: Message, T>(
        self,
        api: Api,
        route: (&str, &str),
        request: impl Message,
        read: impl Fn(A) -> Result<T>,
    ) -> Result<T> {
        let deadline = tokio::time::Instant::now() + PAUSE * PAUSES_MAX as u32;
        let mut tries = 0;
        loop {
            match self.request_once(api, &[route], &request).await.and_then(&read) {
                Err(error) if error.code == code::UNAVAILABLE && tokio::time::Instant::now() < deadline => {
                    super::pause(tries).await;
                    tries += 1;
                }
                result => return result,
            }
        }
    }

    /// With one partition. Returns its id.
    pub async fn create_topic(self, name: &str, configs: &[(&str, String)]) -> Result<String> {
        let configs = configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: (*name).into(), value: Some(value.into()) })
            .collect();
        let topics = vec![CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs,
        }];
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };

        let created = self
            .request_once::<CreateTopicsResponse>(CREATE_TOPICS, &[], &request)
            .await?
            .topics
            .pop()
            .ok_or_else(|| Error::internal("the broker's answer has no topic"))?;
        check_error_code(created.error_code, created.error_message.as_ref())
            .map(|()| created.topic_id.to_string())
    }

    pub async fn set_configs(self, topic: &str, configs: &[(&str, String)]) -> Result<()> {
        const OF_TOPIC: i8 = 2;
        const SET: i8 = 0;
        let config = |(name, value): &(&str, String)| AlterableConfig {
            name: (*name).into(),
            config_operation: SET,
            value: Some(value.into()),
        };
        let resource = AlterConfigsResource {
            resource_type: OF_TOPIC,
            resource_name: topic.into(),
            configs: configs.iter().map(config).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };

        let read = |answer: IncrementalAlterConfigsResponse| {
            answer
                .responses
                .iter()
                .try_for_each(|topic| check_error_code(topic.error_code, topic.error_message.as_ref()))
        };
        // The leader must know them before the next rows come.
        self.request_with_retries(INCREMENTAL_ALTER_CONFIGS, ("topic", topic), request, read).await
    }

    /// By its id, so that it never hits another topic of the same name. One that is gone already is no error.
    pub async fn delete_topic(self, id: &str) -> Result<()> {
        let topic_id =
            protocol::Uuid::parse(id).ok_or_else(|| Error::internal(format!("{id} is no topic's id")))?;
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: None, topic_id }],
            topic_names: Vec::new(),
            timeout_ms: TIMEOUT_MS,
        };
        let answer: DeleteTopicsResponse = self.request_once(DELETE_TOPICS, &[], &request).await?;

        let mut failed = answer.responses.iter().filter(|topic| {
            ![ErrorCode::UNKNOWN_TOPIC_ID, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
                .contains(&ErrorCode(topic.error_code))
        });
        failed.try_for_each(|topic| check_error_code(topic.error_code, topic.error_message.as_ref()))
    }

    /// Returns the first offset.
    async fn produce(self, transaction: Option<&str>, topic: &str, batch: Bytes) -> Result<i64> {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch)) }];
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: transaction.map(Str::from),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data,
        };

        let read = |answer: ProduceResponse| {
            let partition = answer.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
            let partition =
                partition.ok_or_else(|| Error::internal("the broker's answer has no partition"))?;
            check_error_code(partition.error_code, partition.error_message.as_ref())
                .map(|()| partition.base_offset)
        };
        self.request_with_retries(PRODUCE, ("topic", topic), request, read).await
    }

    /// Writes a record of `_lipno_sql` outside of a transaction, and returns its offset.
    pub async fn put(self, record: KeyValue) -> Result<i64> {
        self.produce(None, TOPIC, batch(BatchBuilder::new(Codec::None), &[record])?).await
    }
}

#[derive(Clone, Copy)]
struct Producer {
    id: i64,
    epoch: i16,
}

/// A topic that was added to a transaction.
struct AddedTopic {
    name: String,
    next_sequence: i32,
}

/// One transaction of a stored table, or of the catalog.
pub struct Transaction<'a> {
    client: KafkaClient<'a>,
    id: String,
    producer: Producer,
    topics: Vec<AddedTopic>,
}

impl<'a> Transaction<'a> {
    /// Returns once the table's earlier transaction has ended. Whoever has begun that one can write no more.
    pub async fn begin(client: KafkaClient<'a>, name: &str, timeout_ms: u64) -> Result<Transaction<'a>> {
        let id = format!("lipno-sql-{name}");
        let transaction_timeout_ms = timeout_ms.min(TRANSACTION_MS_MAX) as i32;
        let request = InitProducerIdRequest {
            transactional_id: Some((&id).into()),
            transaction_timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };

        let read = |answer: InitProducerIdResponse| {
            check_error_code(answer.error_code, None)
                .map(|()| Producer { id: answer.producer_id, epoch: answer.producer_epoch })
        };
        let producer =
            client.request_with_retries(INIT_PRODUCER_ID, ("transaction", &id), request, read).await?;
        Ok(Transaction { client, id, producer, topics: Vec::new() })
    }

    /// Returns the first offset. All records for one topic must be sent before those for the next.
    pub async fn send(&mut self, topic: &str, records: &[KeyValue]) -> Result<i64> {
        let Producer { id, epoch } = self.producer;
        if self.topics.last().is_none_or(|last| last.name != topic) {
            // Before the request, because it may have worked even if no answer comes.
            self.topics.push(AddedTopic { name: topic.into(), next_sequence: 0 });
            let request = AddPartitionsToTxnRequest {
                transactions: Vec::new(),
                v3_and_below_transactional_id: (&self.id).into(),
                v3_and_below_producer_id: id,
                v3_and_below_producer_epoch: epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                    name: topic.into(),
                    partitions: vec![0],
                }],
            };
            let read = |answer: AddPartitionsToTxnResponse| {
                let mut partitions =
                    answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
                partitions.try_for_each(|partition| check_error_code(partition.partition_error_code, None))
            };
            self.client
                .request_with_retries(ADD_PARTITIONS_TO_TXN, ("transaction", &self.id), request, read)
                .await?;
        }

        let advance = |added: &mut AddedTopic| {
            let first = added.next_sequence;
            added.next_sequence = protocol::records::batch::wrap_sequence(first, records.len() as i32);
            first
        };
        let builder = BatchBuilder::new(Codec::None)
            .producer(id, epoch, self.topics.last_mut().map_or(0, advance))
            .transactional();
        self.client.produce(Some(&self.id), topic, batch(builder, records)?).await
    }

    /// Commits or aborts. The coordinator knows of no transaction until a topic was added.
    pub async fn end(&mut self, committed: bool) -> Result<()> {
        if std::mem::take(&mut self.topics).is_empty() {
            return Ok(());
        }

        let request = EndTxnRequest {
            transactional_id: (&self.id).into(),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            committed,
        };
        let read = |answer: EndTxnResponse| check_error_code(answer.error_code, None);
        let route = ("transaction", self.id.as_str());
        for tries in 0..PAUSES_MAX {
            let answer: Result<EndTxnResponse> = self.client.request_once(END_TXN, &[route], &request).await;
            // The coordinator is busy, mostly with a rival, and has not taken the request. So the next answer leaves no doubt.
            let is_put_off = answer
                .as_ref()
                .is_ok_and(|answer| ErrorCode(answer.error_code) == ErrorCode::CONCURRENT_TRANSACTIONS);

            match answer.and_then(read) {
                _ if is_put_off => super::pause(tries).await,
                Err(error) if error.code == code::UNAVAILABLE => break,
                decided => return decided,
            }
        }

        // That request may have worked, also if the producer is fenced by now.
        self.client.request_with_retries(END_TXN, route, request, read).await.map_err(|error| {
            if [code::UNAVAILABLE, FENCED].contains(&error.code) {
                Error::new(code::UNKNOWN_OUTCOME, format!("the change may be committed or not: {error}"))
            } else {
                error
            }
        })
    }
}
