//! Writes one run of a stored table: its rows and its `Run` record, in one Kafka transaction.

use super::TOPIC;
use super::encode::JsonRowEncoder;
use super::kafka::{KafkaClient, Transaction};
use super::machine::edit::KeyValue;
use super::machine::log::{Attempt, Run};
use super::machine::schedule::HEARTBEAT_MS;
use crate::clock;
use crate::engine::Engine;
use crate::error::{Error, Result, code, fail};
use datafusion::arrow::record_batch::RecordBatch;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The bytes of the rows in one request, and of one row. Together they stay below the megabyte that a request may have.
const BATCH_BYTES: usize = 256 << 10;
const ROW_BYTES_MAX: usize = 512 << 10;
/// What a transaction has beyond its query's timeout.
const SPARE_MS: u64 = 60_000;

/// The rows as JSON. Fails if the table cannot hold one.
pub async fn encoded(
    engine: &Engine,
    encoder: &Arc<JsonRowEncoder>,
    batch: RecordBatch,
) -> Result<Vec<String>> {
    let encoder = encoder.clone();
    let encode =
        move || (0..batch.num_rows()).map(|index| encoder.row(&batch, index)).collect::<Result<Vec<_>>>();

    let rows = engine.run_blocking(encode).await?;
    if rows.iter().any(|row| row.len() > ROW_BYTES_MAX) {
        fail!(TOO_LARGE, "a row of a table has at most {} KiB as JSON", ROW_BYTES_MAX >> 10);
    }
    Ok(rows)
}

pub struct RunWriter<'a> {
    engine: &'a Engine,
    topic: &'a str,
    transaction: Transaction<'a>,
    unsent: Vec<KeyValue>,
    unsent_bytes: usize,
    offsets: Range<i64>,
}

impl<'a> RunWriter<'a> {
    /// Fences whoever else is writing the topic.
    pub async fn begin(engine: &'a Engine, topic: &'a str) -> Result<RunWriter<'a>> {
        let transaction =
            Transaction::begin(KafkaClient::of(engine), topic, engine.bounds.timeout_ms + SPARE_MS).await?;
        Ok(RunWriter { engine, topic, transaction, unsent: Vec::new(), unsent_bytes: 0, offsets: 0..0 })
    }

    pub async fn write(&mut self, encoder: &Arc<JsonRowEncoder>, batch: RecordBatch) -> Result<()> {
        for row in encoded(self.engine, encoder, batch).await? {
            self.unsent_bytes += row.len();
            self.unsent.push(KeyValue { key: None, value: Some(row) });
            if self.unsent_bytes >= BATCH_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Returns the offsets of all rows so far. A run is found by that one range, so nothing may come between its rows.
    pub async fn flush(&mut self) -> Result<Range<i64>> {
        if !self.unsent.is_empty() {
            let first = self.transaction.send(self.topic, &self.unsent).await?;
            if self.offsets.is_empty() {
                self.offsets = first..first;
            } else if self.offsets.end != first {
                fail!(TRY_AGAIN, "another producer writes to the topic {}", self.topic);
            }
            self.offsets.end += self.unsent.drain(..).len() as i64;
            self.unsent_bytes = 0;
        }
        Ok(self.offsets.clone())
    }

    /// Commits the rows that were flushed with their record, or aborts after an error. Returns the record's offset.
    pub async fn end(mut self, run: Result<Run>) -> Result<i64> {
        let key = Some(format!("run/{}", self.topic));
        let sent = match run.and_then(|run| serde_json::to_string(&run).map_err(Error::internal)) {
            Ok(json) => self.transaction.send(TOPIC, &[KeyValue { key, value: Some(json) }]).await,
            Err(error) => Err(error),
        };

        let ended = self.transaction.end(sent.is_ok()).await;
        sent.and_then(|offset| ended.map(|()| offset))
    }
}

/// Returns once queries see the run whose record has this offset.
pub async fn until_seen(engine: &Engine, offset: i64) -> Result<()> {
    match engine.views.read_past(&engine.lake.broker, offset, |state| state.is_decided(offset)).await {
        Ok(_) => Ok(()),
        Err(error) => Err(Error::new(code::UNKNOWN_OUTCOME, format!("the rows are committed, but {error}"))),
    }
}

/// Writes the attempt down with the time of now, and returns the record's offset.
pub async fn record_attempt(engine: &Engine, topic: &str, attempt: &Attempt) -> Result<i64> {
    let attempt = Attempt { seen_ms: clock::now_ms(), ..attempt.clone() };
    let json = serde_json::to_string(&attempt).map_err(Error::internal)?;
    KafkaClient::of(engine).put(KeyValue { key: Some(format!("attempt/{topic}")), value: Some(json) }).await
}

/// Shows other processes that the topic's writer is alive. Returns only if that fails.
pub async fn heartbeat(engine: &Engine, topic: &str, attempt: &Attempt) -> Error {
    loop {
        tokio::time::sleep(Duration::from_millis(HEARTBEAT_MS as u64)).await;
        if let Err(error) = record_attempt(engine, topic, attempt).await {
            return error;
        }
    }
}
