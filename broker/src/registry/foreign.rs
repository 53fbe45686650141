//! Reads a `_schemas` that another registry writes, on its leader, and again whenever it has grown.

use super::{PAUSE, TOPIC, unavailable};
use crate::broker::Broker;
use crate::replicas::Replica;
use protocol::ids::TopicId;
use registry::{Call, Reply, State, code};
use std::sync::atomic::Ordering;
use storage::LogError;

/// Twice what the brokers' own registry takes.
const BYTES_MAX: usize = 512 << 20;
/// A mirror asks its source twice a second.
const MIRROR_WAIT_MS: i64 = 2_000;

/// What was read so far.
#[derive(Default)]
pub struct Read {
    /// The topic, and the leader epoch.
    of: Option<(TopicId, i32)>,
    end: i64,
    state: State,
}

/// Adds the records between two offsets. This blocks.
pub fn apply(replica: &Replica, start: i64, end: i64, state: &mut State) -> Result<(), LogError> {
    let skipped = state.skipped;
    replica::load::records(replica.reader(), start, end, &mut |batch, key, value| {
        if !batch.header.is_control() && state.bytes < BYTES_MAX {
            state.apply(key, value.map(|value| &value[..]));
        }
    })?;
    if state.skipped > skipped {
        tracing::warn!(
            "{} records of {TOPIC} are skipped, because they are not a schema registry's, or give a known id another schema",
            state.skipped - skipped
        );
    }
    if state.bytes < BYTES_MAX {
        Ok(())
    } else {
        Err(LogError::Offline(format!("its schemas take more than {BYTES_MAX} bytes")))
    }
}

/// While a mirror copies the topic, a schema is unknown only if the source lacked it after the call had come.
pub async fn answer(broker: &Broker, call: Call) -> Reply {
    let asked_ms = broker.clock.mono_ms();
    let reply = answer_now(broker, call.clone()).await;

    let unknown = [code::NO_SUBJECT, code::NO_VERSION, code::NO_SCHEMA];
    let is_unknown = reply.as_ref().is_err_and(|failure| unknown.contains(&failure.error_code));
    let mirrored =
        broker.topics.by_name(TOPIC).filter(|topic| is_unknown && topic.state.mirrored_by().is_some());
    let Some(replica) = mirrored.and_then(|topic| topic.local(0).cloned()) else { return reply };

    while broker.registry.mirrored_ms.load(Ordering::Acquire) <= asked_ms || replica.is_sync_pending() {
        if broker.clock.mono_ms() - asked_ms > MIRROR_WAIT_MS {
            return Err(unavailable("the mirror of _schemas has not caught up with its source"));
        }
        tokio::time::sleep(PAUSE).await;
    }
    answer_now(broker, call).await
}

async fn answer_now(broker: &Broker, call: Call) -> Reply {
    let replica = broker
        .replicas
        .local(TOPIC, 0)
        .ok_or_else(|| unavailable("this broker does not have the topic _schemas"))?;
    let mut read = broker.registry.foreign.clone().lock_owned().await;
    let work = move || {
        let leading =
            replica.leading().ok_or_else(|| unavailable("this broker does not lead the topic _schemas"))?;
        let (of, ends) = (Some((replica.id.topic, leading.epoch)), leading.ends);
        if read.of != of {
            // A new leader's high watermark may be below what the previous one acknowledged.
            (ends.high_watermark == ends.log_end)
                .then_some(())
                .ok_or_else(|| unavailable("the topic _schemas is catching up"))?;
            *read = Read { of, ..Read::default() };
        }
        let from = std::mem::replace(&mut read.end, ends.high_watermark).max(ends.log_start);
        if let Err(why) = apply(&replica, from, ends.high_watermark, &mut read.state) {
            *read = Read::default();
            return Err(unavailable(why));
        }
        read.state.read(&call)
    };
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|e| Err(unavailable(e)))
}
