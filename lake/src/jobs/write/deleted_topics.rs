//! Finishes deleted topics: aborts their open transactions and reports where their logs end.
//!
//! A deleted topic is *closed* at first: gone for clients, but with its logs kept under another name until its table has every
//! record. `closed.name` is the name that it had.
//!
//! Invariants:
//! - Only a leader that accepts no more records reports an end.
//! - Nothing runs while no topic is closed.
//!
//! The lake write task converts such topics like any other, and `metadata::machine::closing` removes them. Spawned by
//! `service::start`.

use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::topics::TopicEntry;
use lipno_broker::transactions::hanging::{self, ASKED_MAX};
use lipno_broker::transactions::markers;
use metadata::{ClosedEnd, Command, Image};
use protocol::ids::TopicId;
use rules::stalls::Stalls;
use rules::transaction::hanging::Verdict;
use std::sync::Arc;
use std::time::Duration;

/// Bounds of the poll interval. It grows with the time since the latest deletion, because most topics finish within a moment.
const POLL_MS_MIN: i64 = 10;
const POLL_MS_MAX: i64 = 1_000;
/// How long a deleted topic may go on filling its table before a low disk ends that, because the disk may have been low before.
const SPACE_MS: i64 = 10_000;

/// Polls the deleted topics whose tables still lack records, and sleeps while there are none.
pub async fn run(broker: Arc<Broker>) {
    let mut images = broker.metadata.images();
    let mut ages = Stalls::<TopicId>::default();

    while images.wait_for(|image| !image.closed.is_empty()).await.is_ok() {
        let image = broker.metadata.image();
        let shown =
            image.closed.keys().filter_map(|id| broker.topics.by_id(*id)).filter(|topic| topic.is_closed);
        // With a position that is always 0, `look` gives the time since each topic was first seen here.
        let topics = ages.look(broker.clock.mono_ms(), shown.map(|topic| (topic.id, 0, topic)));
        let youngest_ms = topics.iter().map(|(_, age_ms)| *age_ms).min().unwrap_or(0);
        if youngest_ms == 0 {
            // Wake the write task, because the records of a newly deleted topic are due at once.
            broker.hurry.wake();
        }

        join_all(topics.iter().map(|(topic, age_ms)| finish_topic(&broker, &image, topic, *age_ms))).await;
        tokio::time::sleep(Duration::from_millis(youngest_ms.clamp(POLL_MS_MIN, POLL_MS_MAX) as u64)).await;
    }
}

/// Aborts a deleted topic's transactions and reports the ends of its logs that the metadata lacks.
async fn finish_topic(broker: &Arc<Broker>, image: &Image, topic: &TopicEntry, age_ms: i64) {
    let Some(closed) = image.closed.get(&topic.id) else { return };
    abort_transactions(broker, topic, &closed.name).await;

    let mut ends = Vec::new();
    for replica in topic.locals() {
        // `None` unless this replica leads, all its records are committed, and no transaction is open.
        let Some((leader_epoch, log_ends)) = replica.final_ends() else { continue };
        let partition = replica.id.partition.0;
        let start = log_ends.log_start;
        let end = log_ends.log_end;
        if closed.ends.get(&partition) != Some(&(start, end)) {
            ends.push(ClosedEnd { partition, leader_epoch, start, end });
        }
    }
    if !ends.is_empty() {
        propose(broker, Command::EndClosedTopic { id: topic.id, ends }).await;
    }

    if age_ms >= SPACE_MS {
        give_up_if_disk_is_low(broker, topic, &closed.name).await;
    }
}

/// Stops waiting for a deleted topic's last rows if one of its logs is on a disk that is nearly full.
async fn give_up_if_disk_is_low(broker: &Broker, topic: &TopicEntry, name: &str) {
    let percent = broker.config.lake.hold_free_percent;
    let mut dirs = broker
        .replicas
        .dirs()
        .iter()
        .filter(|dir| topic.locals().any(|replica| Arc::ptr_eq(replica.dir(), dir)));
    let Some(dir) = dirs.find(|dir| space::must_let_go(&dir.path, percent)) else { return };

    if propose(broker, Command::GiveUpTopic { id: topic.id }).await {
        let dir = dir.path.display();
        tracing::warn!(
            "the table of deleted topic {name} lacks its last records, because less than {percent} % of {dir} is free"
        );
    }
}

/// Aborts a topic's open transactions, except those that were committed before the deletion and still await their markers. `name`
/// is the topic name that their coordinators know. Failures are retried at the next poll.
async fn abort_transactions(broker: &Arc<Broker>, topic: &TopicEntry, name: &str) {
    let open = topic.locals().flat_map(|replica| {
        let (_, producers) = replica.open_transactions().unwrap_or_default();
        producers.into_iter().map(|producer| (producer, replica.id.partition.0))
    });
    let open: Vec<_> = open.take(ASKED_MAX).collect();
    if open.is_empty() {
        return;
    }

    let asked = open
        .iter()
        .map(|(producer, partition)| (producer.producer_id, (name.to_string(), *partition)))
        .collect();
    let Some(are_committing) = hanging::are_committing(broker, asked).await else { return };

    let to_abort = open.into_iter().zip(are_committing).filter(|(_, is_committing)| !is_committing);
    // `write_unasked` appends a marker without the coordinator, unless the producer has changed since it was listed.
    let written = join_all(to_abort.map(|((producer, partition), _)| {
        markers::write_unasked(
            broker,
            Verdict::Abort.marker(&producer),
            producer,
            (topic.name.to_string(), partition),
        )
    }));
    for code in written.await.into_iter().filter_map(Result::err) {
        tracing::debug!("{}: a transaction is not aborted yet: {code}", topic.name);
    }
}

/// Returns whether the command was committed and accepted.
async fn propose(broker: &Broker, command: Command) -> bool {
    match broker.metadata.propose(command).await {
        Ok(outcome) => outcome.refusal().is_none(),
        Err(error) => {
            tracing::debug!("a deleted topic waits for the metadata: {error}");
            false
        }
    }
}
