//! Finishes deleted topics: aborts their open transactions and reports where their logs end.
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
const LOOK_MS: (i64, i64) = (10, 1_000);
/// How long a deleted topic may go on filling its table before a low disk ends that, because the disk may have been low before.
const SPACE_MS: i64 = 10_000;

pub async fn run(broker: Arc<Broker>) {
    let (mut images, mut ages) = (broker.metadata.images(), Stalls::<TopicId>::default());
    while images.wait_for(|image| !image.closed.is_empty()).await.is_ok() {
        let image = broker.metadata.image();
        let shown = image.closed.keys().filter_map(|id| broker.topics.by_id(*id)).filter(|t| t.is_closed);
        let topics = ages.look(broker.clock.mono_ms(), shown.map(|t| (t.id, 0, t)));
        let youngest_ms = topics.iter().map(|(_, ms)| *ms).min().unwrap_or(0);
        if youngest_ms == 0 {
            broker.hurry.wake();
        }
        join_all(topics.iter().map(|(t, age_ms)| look(&broker, &image, t, *age_ms))).await;
        tokio::time::sleep(Duration::from_millis(youngest_ms.clamp(LOOK_MS.0, LOOK_MS.1) as u64)).await;
    }
}

async fn look(broker: &Arc<Broker>, image: &Image, t: &TopicEntry, age_ms: i64) {
    let Some(closed) = image.closed.get(&t.id) else { return };
    abort_all(broker, t, &closed.name).await;
    let ends = t.locals().filter_map(|p| {
        let ((leader_epoch, ends), partition) = (p.final_ends()?, p.id.partition.0);
        let (start, end) = (ends.log_start, ends.log_end);
        (closed.ends.get(&partition) != Some(&(start, end))).then_some(ClosedEnd {
            partition,
            leader_epoch,
            start,
            end,
        })
    });
    let ends: Vec<ClosedEnd> = ends.collect();
    if !ends.is_empty() {
        propose(broker, Command::EndClosedTopic { id: t.id, ends }).await;
    }
    let hold = broker.config.lake.hold_free_percent;
    let mut dirs = broker.replicas.dirs().iter().filter(|d| t.locals().any(|p| Arc::ptr_eq(p.dir(), d)));
    if age_ms >= SPACE_MS
        && let Some(dir) = dirs.find(|d| space::must_let_go(&d.path, hold))
        && propose(broker, Command::GiveUpTopic { id: t.id }).await
    {
        let (name, dir) = (&closed.name, dir.path.display());
        tracing::warn!(
            "the table of deleted topic {name} lacks its last records, because less than {hold} % of {dir} is free"
        );
    }
}

/// Aborts a topic's open transactions, except those that were committed before the deletion and still await their markers. `name`
/// is the topic name that their coordinators know. Failures are retried at the next poll.
async fn abort_all(broker: &Arc<Broker>, t: &TopicEntry, name: &str) {
    let open = t.locals().flat_map(|p| {
        let (_, producers) = p.open_transactions().unwrap_or_default();
        producers.into_iter().map(|seen| (seen, p.id.partition.0))
    });
    let open: Vec<_> = open.take(ASKED_MAX).collect();
    if open.is_empty() {
        return;
    }
    let asked =
        open.iter().map(|(seen, partition)| (seen.producer_id, (name.to_string(), *partition))).collect();
    let Some(are_committing) = hanging::are_committing(broker, asked).await else { return };
    let left = open.into_iter().zip(are_committing).filter(|(_, is_committing)| !is_committing);
    let written = join_all(left.map(|((seen, partition), _)| {
        markers::write_unasked(broker, Verdict::Abort.marker(&seen), seen, (t.name.to_string(), partition))
    }));
    for code in written.await.into_iter().filter_map(Result::err) {
        tracing::debug!("{}: a transaction is not aborted yet: {code}", t.name);
    }
}

async fn propose(broker: &Broker, command: Command) -> bool {
    let outcome = broker.metadata.propose(command).await;
    outcome
        .inspect_err(|e| tracing::debug!("a deleted topic waits for the metadata: {e}"))
        .is_ok_and(|o| o.refusal().is_none())
}
