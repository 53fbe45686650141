//! What the brokers that write a lake ask each other, and their answers.

use crate::cluster::{logs, sharing};
use crate::maintain::widen;
use crate::publish::agreement;
use crate::status::lags;
use crate::{Lake, cold, live, saves};
use bytes::Bytes;
use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::lake::final_commit;
use lipno_broker::peer::ask::{AskError, one, plain};
use metadata::lake::owners;
use protocol::ids::{BrokerId, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A question to another broker. Each variant's comment names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `sharing::Configured`.
    Configured,
    /// `agreement::Configured`.
    Publishing,
    /// `bool`: whether the asked broker finds this object in its lake.
    Sees { path: String },
    /// `Holding`.
    Held { topic: TopicId },
    /// A `lags::Lag` for each entry.
    Lags(Vec<lags::Asked>),
    /// The type that the `logs::Question` names.
    Log(TopicId, logs::Question),
    /// `widen::Filled`, from the table's owner.
    Fill { topic: TopicId },
    /// `()`. Begins, renews or ends a pause of the table's commits of rows.
    Pause { topic: TopicId, id: u64, is_over: bool },
    /// `i64`: the number of records that are still not in the table.
    LastRows { topic: TopicId, patience_ms: u64 },
    /// The type that the `live::writer::Question` names.
    Live(TopicId, live::writer::Question),
    /// The type that the `cold::reads::Question` names.
    Cold(cold::reads::Question),
    /// The type that the `saves::gather::Question` names.
    Saves(saves::gather::Question),
    /// `()`.
    Stop(saves::last::StopQuestion),
    /// A `cold::presence::Presence` for each range.
    Files(TopicId, Vec<cold::presence::PartitionRange>),
}

/// What a broker is about to commit to a table.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Holding {
    pub paths: BTreeSet<String>,
    /// The broker may still store more files.
    pub is_busy: bool,
}

/// The answers of the other live writers; none if the lake is not shared.
pub async fn writers<T: DeserializeOwned>(
    broker: &Broker,
    image: &metadata::Image,
    question: &Question,
    wait: Duration,
) -> Vec<Result<T, AskError>> {
    let others: Vec<BrokerId> =
        owners::writers(image).filter(|id| image.shared_lake.is_some() && *id != broker.me).collect();
    join_all(others.into_iter().map(|id| one(broker, id, question, wait))).await
}

/// Asks the other writers to commit their remaining records of a topic. Returns the reasons why rows may be missing.
pub async fn last_rows(broker: &Broker, topic: TopicId, patience: Duration) -> Vec<String> {
    let question = Question::LastRows { topic, patience_ms: patience.as_millis() as u64 };
    // Wait only a quarter longer, because the whole deletion has only twice `patience`.
    let left = writers::<i64>(broker, &broker.metadata.image(), &question, patience + patience / 4).await;
    let trouble = |left: Result<i64, AskError>| match left {
        Ok(records) => {
            (records > 0).then(|| format!("another broker did not write {records} of them in time"))
        }
        Err(why) => Some(why.to_string()),
    };
    left.into_iter().filter_map(trouble).collect()
}

/// Answers another broker: JSON, and the bytes of a log that go with it.
pub async fn answer(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    question: Question,
) -> Result<(Value, Bytes), AskError> {
    match question {
        Question::Configured => plain(sharing::Configured::of(broker, lake)),
        Question::Publishing => plain(agreement::Configured::of(broker)),
        Question::Sees { path } => plain(sharing::sees(broker, lake, &path).await?),
        Question::Held { topic } => {
            let holding = Holding { paths: lake.held.of(topic), is_busy: lake.held.has(topic) };
            // Do not answer while stopping, because a stop releases the files of commits with an unknown outcome.
            if lake.pool.stop_flag().is_set() {
                Err(AskError::refused("it is stopping"))
            } else {
                plain(holding)
            }
        }
        Question::Lags(asked) => plain(lags::here(broker, lake, asked).await?),
        Question::Log(topic, question) => logs::answer(broker, topic, question).await,
        Question::Live(topic, question) => live::writer::answer(broker, lake, topic, question).await,
        Question::Cold(question) => cold::reads::answer(broker, lake, question).await,
        Question::Saves(question) => saves::gather::answer(broker, question).await,
        Question::Stop(question) => plain(saves::last::answer(broker, lake, question).await?),
        Question::Files(topic, ranges) => plain(cold::presence::here(broker, lake, topic, &ranges).await?),
        Question::Fill { topic } => plain(widen::for_another(broker, lake, topic).await),
        Question::Pause { topic, id, is_over } => {
            lake.pauses.set(topic, id, is_over, broker.clock.now().mono_ms);
            plain(())
        }
        Question::LastRows { topic, patience_ms } => {
            let Some(entry) = broker.topics.by_id(topic) else { return plain(0) };
            let patience = Duration::from_millis(patience_ms.min(lipno_broker::limits::LAST_ROWS_MS_MAX));
            plain(final_commit::own_rows(broker, &entry, patience).await)
        }
    }
}
