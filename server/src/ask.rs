//! What brokers ask each other over the peer port, beyond Kafka's requests.
//!
//! ```text
//! question: JSON [image version, Question]        answer: length u32, JSON [image version, Ok or Err], bytes of a log
//! ```
//! Invariants: each side goes on only with an image as new as the other's; any question may be lost, and none
//! is repeated here; none is sent below `MOVES_LEVEL`. `listen` is called by the start.

use crate::broker::Broker;
use crate::http::relay;
use crate::lake::{Lake, lags, logs, sharing, widen};
use crate::{hanging, heal};
use bytes::{BufMut, Bytes, BytesMut};
use futures::future::join_all;
use lipno_broker::lake::farewell;
use metadata::lake::owners;
use protocol::ids::{BrokerId, TopicId, TopicPartition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The wait for an answer that takes no work to speak of, and for an image that the other broker has.
pub const SOON: Duration = Duration::from_secs(5);

/// Each names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `sharing::Configured`.
    Configured,
    /// `bool`: whether the lake has this object.
    Sees { path: String },
    /// `Holding`.
    Held { topic: TopicId },
    /// `lags::Lag` of each.
    Lags(Vec<lags::Asked>),
    /// What `logs::Question` says.
    Log(TopicId, logs::Question),
    /// `widen::Filled`, from the table's owner.
    Fill { topic: TopicId },
    /// Nothing. Commits of rows wait for a moment, or no longer.
    Pause { topic: TopicId, id: u64, is_over: bool },
    /// `i64`: the records that are still not in the table.
    LastRows { topic: TopicId, patience_ms: u64 },
    /// What `heal::peers::Question` says.
    Damage(TopicPartition, heal::peers::Question),
    /// What `hanging::Question` says.
    Hanging(hanging::Question),
    /// What `relay::Question` says.
    Http(relay::Question),
}

/// What a broker is about to commit to a table.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Holding {
    pub paths: BTreeSet<String>,
    /// It may store more.
    pub is_busy: bool,
}

async fn reach(broker: &Broker, version: u64) -> Result<(), String> {
    let mut images = broker.metadata.images();
    let is_there = async { images.wait_for(|image| image.version >= version).await.is_ok() };
    let is_there = tokio::time::timeout(SOON, is_there).await.unwrap_or(false);
    is_there.then_some(()).ok_or_else(|| format!("the metadata of broker {} is behind", broker.me.0))
}

/// The answer of another broker, and the bytes that came with it. An error names that broker.
pub async fn with_bytes<T: DeserializeOwned>(
    broker: &Broker,
    to: BrokerId,
    question: &Question,
    wait: Duration,
) -> Result<(T, Bytes), String> {
    let asked =
        serde_json::to_vec(&(broker.metadata.image().version, question)).map_err(|e| e.to_string())?;
    let answer = broker.calls.ask(to, &asked, wait).await.map_err(|e| e.to_string())?;
    let parts = answer
        .split_first_chunk()
        .and_then(|(len, rest)| rest.split_at_checked(u32::from_be_bytes(*len) as usize));
    let (json, bytes) = parts.ok_or_else(|| format!("broker {} is starting or stopping", to.0))?;
    let (version, said): (u64, Result<T, String>) = serde_json::from_slice(json)
        .map_err(|e| format!("the answer of broker {} cannot be read: {e}", to.0))?;
    let said = said.map_err(|why| format!("broker {}: {why}", to.0))?;
    reach(broker, version).await?;
    Ok((said, answer.slice_ref(bytes)))
}

/// The answer of another broker.
pub async fn one<T: DeserializeOwned>(
    broker: &Broker,
    to: BrokerId,
    question: &Question,
    wait: Duration,
) -> Result<T, String> {
    with_bytes(broker, to, question, wait).await.map(|(said, _)| said)
}

/// The answers of the other live writers; none if the lake is not shared.
pub async fn writers<T: DeserializeOwned>(
    broker: &Broker,
    image: &metadata::Image,
    question: &Question,
    wait: Duration,
) -> Vec<Result<T, String>> {
    let others: Vec<BrokerId> =
        owners::writers(image).filter(|id| image.shared_lake.is_some() && *id != broker.me).collect();
    join_all(others.into_iter().map(|id| one(broker, id, question, wait))).await
}

/// Answers other brokers from now on, and lets DeleteTopics reach them.
pub fn listen(broker: &Arc<Broker>, lake: &Arc<Lake>) {
    let (of, weak) = (Arc::downgrade(broker), Arc::downgrade(lake));
    broker.calls.answer_with(Box::new(move |question| {
        let both = of.upgrade().zip(weak.upgrade());
        let task = both.map(|(broker, lake)| lake.runtime.clone().spawn(serve(broker, lake, question)));
        Box::pin(async move {
            let Some(task) = task else { return Bytes::new() };
            task.await.unwrap_or_default()
        })
    }));
    let of = Arc::downgrade(broker);
    broker.hurry.ask_others_with(Box::new(move |topic, patience| {
        let broker = of.upgrade();
        Box::pin(async move {
            let Some(broker) = broker else { return Vec::new() };
            last_rows(&broker, topic, patience).await
        })
    }));
}

/// Has the other writers commit what they have of a topic. Gives why rows may be missing.
async fn last_rows(broker: &Broker, topic: TopicId, patience: Duration) -> Vec<String> {
    let question = Question::LastRows { topic, patience_ms: patience.as_millis() as u64 };
    // The deletion has only as long again as its patience.
    let left = writers::<i64>(broker, &broker.metadata.image(), &question, patience + patience / 4).await;
    let trouble = |left: Result<i64, String>| match left {
        Ok(records) => {
            (records > 0).then(|| format!("another broker did not write {records} of them in time"))
        }
        Err(why) => Some(why),
    };
    left.into_iter().filter_map(trouble).collect()
}

async fn serve(broker: Arc<Broker>, lake: Arc<Lake>, question: Bytes) -> Bytes {
    let (said, bytes) = match answer(&broker, &lake, &question).await {
        Ok((said, bytes)) => (Ok(said), bytes),
        Err(why) => (Err(why), Bytes::new()),
    };
    // After the answer: what is no longer held was committed in this image or before.
    let version = broker.metadata.image().version;
    let Ok(json) = serde_json::to_vec(&(version, said)) else { return Bytes::new() };
    let mut all = BytesMut::with_capacity(4 + json.len() + bytes.len());
    all.put_u32(json.len() as u32);
    all.put_slice(&json);
    all.put_slice(&bytes);
    all.freeze()
}

/// An answer without bytes.
pub fn plain(said: impl Serialize) -> Result<(Value, Bytes), String> {
    Ok((serde_json::to_value(said).map_err(|e| e.to_string())?, Bytes::new()))
}

async fn answer(broker: &Arc<Broker>, lake: &Arc<Lake>, question: &[u8]) -> Result<(Value, Bytes), String> {
    let (version, question): (u64, Question) =
        serde_json::from_slice(question).map_err(|e| format!("it does not know this question: {e}"))?;
    reach(broker, version).await?;
    match question {
        Question::Configured => plain(sharing::Configured::of(broker, lake)),
        Question::Sees { path } => plain(sharing::sees(broker, lake, &path).await?),
        Question::Held { topic } => {
            let holding = Holding { paths: lake.held.of(topic), is_busy: lake.held.has(topic) };
            // A stop lets go of commits whose outcome is unknown.
            if lake.pool.stop_flag().is_set() { Err("it is stopping".into()) } else { plain(holding) }
        }
        Question::Lags(asked) => plain(lags::here(broker, lake, asked).await?),
        Question::Log(topic, question) => logs::answer(broker, topic, question).await,
        Question::Damage(id, question) => heal::peers::answer(broker, id, question).await,
        Question::Hanging(question) => hanging::answer(broker, question).await,
        Question::Http(question) => {
            let served = lake.relayed.lock().clone();
            relay::answer(broker, served, question).await
        }
        Question::Fill { topic } => plain(widen::for_another(broker, lake, topic).await),
        Question::Pause { topic, id, is_over } => {
            lake.pauses.set(topic, id, is_over, broker.clock.now().mono_ms);
            plain(())
        }
        Question::LastRows { topic, patience_ms } => {
            let Some(entry) = broker.topics.by_id(topic) else { return plain(0) };
            let patience = Duration::from_millis(patience_ms.min(crate::limits::LAST_ROWS_MS_MAX));
            plain(farewell::own_rows(broker, &entry, patience).await)
        }
    }
}
