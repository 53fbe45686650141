//! Sends messages from the console, by Kafka's Produce with acks=all.
//!
//! Invariant: a message with a key goes to the partition that Java's producer would choose.

use super::kafka::{self, TIMEOUT_MS};
use super::request::{self, Answer, Failure, bad};
use crate::http::auth::rights::Caller;
use axum::body::Body;
use axum::extract::Path;
use axum::{Extension, Json};
use protocol::Str;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::primitive::Records;
use protocol::records::{BatchBuilder, Codec, NewRecord};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Message {
    key: Option<String>,
    value: Option<String>,
    #[serde(default)]
    headers: Vec<(String, Option<String>)>,
    partition: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Messages {
    messages: Vec<Message>,
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let (words, rest) = key.as_chunks();
    let mut h = words.iter().fold(0x9747_b28c ^ key.len() as u32, |h: u32, word| {
        let k = u32::from_le_bytes(*word).wrapping_mul(M);
        h.wrapping_mul(M) ^ (k ^ (k >> 24)).wrapping_mul(M)
    });
    if !rest.is_empty() {
        h = (h ^ rest.iter().rev().fold(0, |tail, byte| (tail << 8) | u32::from(*byte))).wrapping_mul(M);
    }
    h = (h ^ (h >> 13)).wrapping_mul(M);
    h ^ (h >> 15)
}

fn partition_of(key: &[u8], partitions: i32) -> i32 {
    (murmur2(key) & 0x7fff_ffff) as i32 % partitions.max(1)
}

fn batch(messages: &[&Message], timestamp: i64) -> Result<Records, Failure> {
    let mut batch = BatchBuilder::new(Codec::None);
    for m in messages {
        let headers = Vec::from_iter(
            m.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref().map(str::as_bytes))),
        );
        let (key, value) = (m.key.as_deref().map(str::as_bytes), m.value.as_deref().map(str::as_bytes));
        batch.push(NewRecord { timestamp, key, value, headers: &headers });
    }
    batch.finish().map(Records::Bytes).map_err(|e| bad(e.to_string()))
}

/// After an error, the messages of other partitions may be stored.
pub async fn post(Extension(caller): Extension<Caller>, Path(name): Path<String>, body: Body) -> Answer {
    let Messages { messages } = request::body(body).await?;
    let (topic, broker) = (kafka::topic(&caller, &name)?, &caller.broker);
    let (any, now_ms) = (broker.fresh_uuid().0, broker.clock.now().wall_ms);
    let (mut by_partition, mut places) = (BTreeMap::<i32, Vec<&Message>>::new(), Vec::new());
    for m in &messages {
        let key = m.key.as_deref().map_or(&any[..], str::as_bytes);
        let partition = m.partition.unwrap_or_else(|| partition_of(key, topic.count()));
        let own = by_partition.entry(partition).or_default();
        places.push((partition, own.len() as i64));
        own.push(m);
    }
    let mut bases = BTreeMap::new();
    for (leader, partitions) in kafka::by_leader(&topic, by_partition.keys().copied())? {
        let data = |index| {
            let records = Some(batch(by_partition.get(&index).map_or(&[], Vec::as_slice), now_ms)?);
            Ok(PartitionProduceData { index, records })
        };
        let partition_data = partitions.into_iter().map(data).collect::<Result<_, Failure>>()?;
        let topic_data =
            vec![TopicProduceData { name: Str::from(&name), partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        let answer: ProduceResponse = kafka::call(&caller, leader, kafka::PRODUCE, request).await?;
        for p in answer.responses.iter().flat_map(|t| &t.partition_responses) {
            kafka::checked(p.error_code, p.error_message.as_ref())?;
            bases.insert(p.index, p.base_offset);
        }
    }
    let place = |(partition, n)| json!({ "partition": partition, "offset": bases.get(&partition).map(|base| base + n) });
    Ok(Json(json!({ "messages": Vec::from_iter(places.into_iter().map(place)) })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_java() {
        let keys = ["21", "foobar", "a-little-bit-long-string", "a-little-bit-longer-string", "abc"];
        let hashes = [-973_932_308, -790_332_482, -985_981_536, -1_486_304_829, 479_470_107];
        assert_eq!(keys.map(|key| murmur2(key.as_bytes()) as i32), hashes);
    }
}
