//! Writes changes of the catalog to `_lipno_sql`.
//!
//! Invariant: a change of several records, or of what concerns a topic, is decided on the newest state and is seen whole. All
//! processes use one transactional id for these, so whoever begins one fences any other, which then decides anew.

use super::kafka::{FENCED, KafkaClient, Transaction};
use super::machine::edit::KeyValue;
use super::{TOPIC, ViewsState};
use crate::engine::Engine;
use crate::error::{Error, Result, code, fail};
use std::sync::Arc;

const TRANSACTION_MS: u64 = 30_000;
const TRIES_MAX: usize = 100;

/// The state with all that was acknowledged before this call, once it `is_decided`. A new leader shows its last records only
/// after a moment, so one is written and waited for.
pub async fn read_newest(
    engine: &Engine,
    is_decided: impl Fn(&ViewsState) -> bool,
) -> Result<Arc<ViewsState>> {
    let offset = KafkaClient::of(engine).put(KeyValue { key: Some("mark".into()), value: None }).await?;
    engine.views.read_past(&engine.lake.broker, offset, is_decided).await
}

fn unknown_outcome(error: Error) -> Error {
    if error.code == code::UNAVAILABLE {
        Error::new(code::UNKNOWN_OUTCOME, format!("the change may be made or not: {error}"))
    } else {
        error
    }
}

async fn create_topic(engine: &Engine) -> Result<()> {
    // Small segments, because only closed ones are compacted, and each start reads all.
    let configs = [("cleanup.policy", "compact"), ("lake.mode", "off"), ("segment.bytes", "1048576")]
        .map(|(name, value)| (name, value.into()));
    match KafkaClient::of(engine).create_topic(TOPIC, &configs).await {
        // Another process may be creating it too.
        Err(error) if error.code != code::TABLE_EXISTS => Err(error),
        _ => Ok(()),
    }
}

async fn in_transaction(
    engine: &Engine,
    change: &impl Fn(&mut ViewsState) -> Result<()>,
) -> Result<Arc<ViewsState>> {
    let mut transaction = Transaction::begin(KafkaClient::of(engine), TOPIC, TRANSACTION_MS).await?;
    let before = read_newest(engine, |state| !state.is_changing()).await?;
    let mut after = (*before).clone();
    change(&mut after)?;

    // One at a time, because a definition can fill half of a request.
    let mut last = 0;
    for record in before.records_for(&after)? {
        last = transaction.send(TOPIC, &[record]).await?;
    }
    transaction.end(true).await?;
    engine
        .views
        .read_past(&engine.lake.broker, last, |state| state.is_decided(last))
        .await
        .map_err(unknown_outcome)
}

/// Stores what `change` makes of the state, and waits until that can be read. `change` may be called several times.
pub async fn update(
    engine: &Engine,
    change: impl Fn(&mut ViewsState) -> Result<()>,
) -> Result<Arc<ViewsState>> {
    let _lock = engine.views.lock_of(TOPIC).lock_owned().await;
    let before = engine.views.read(&engine.lake.broker).await?;
    let mut after = (*before).clone();
    change(&mut after)?;

    let mut records = before.records_for(&after)?;
    let Some(last) = records.pop() else { return Ok(before) };
    if before.topic_id.is_empty() {
        create_topic(engine).await?;
    }
    // A single view needs no transaction, and so also works where this process may begin none.
    if records.is_empty() && before.has_same_topics(&after) {
        let offset = KafkaClient::of(engine).put(last).await.map_err(unknown_outcome)?;
        return engine.views.read_past(&engine.lake.broker, offset, |_| true).await.map_err(unknown_outcome);
    }

    for tries in 0..TRIES_MAX {
        match in_transaction(engine, &change).await {
            Err(error) if error.code == FENCED => give_way(tries).await,
            result => return result,
        }
    }
    fail!(TRY_AGAIN, "other sessions keep changing the catalog")
}

/// Pauses for an uneven time, so that two processes do not fence each other again and again.
pub async fn give_way(tries: usize) {
    let ms_max = 40 << tries.min(5);
    tokio::time::sleep(std::time::Duration::from_millis(crate::clock::now_micros() as u64 % ms_max)).await;
}
