//! The last commits and the last save of a clean stop, so that a restore afterwards loses nothing.
//!
//! A *save* is a copy of the cluster's metadata in the lake, from which a restore makes a new cluster. The first of the brokers
//! that write the lake stores it.
//!
//! Invariants:
//! - Group offsets are read before the commits, so the tables have reached them.
//! - All of it takes `lake.saves.stop.wait.ms` at most, whatever the store does.

use super::{SaveState, gather};
use crate::table::lake::Lake;
use crate::table::names::name_of;
use crate::table::saves::format::GroupOffsetsPart;
use crate::table::{record, saves};
use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use lipno_broker::peer::ask::{self, AskError};
use metadata::lake::owners;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Retry};
use tokio::time::{Instant, sleep, timeout};

/// How often the write task is woken, and the groups are asked again.
const POLL: Duration = Duration::from_millis(20);

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum StopMessage {
    Stop(StopQuestion),
}

/// A request during a clean stop, which is answered with `()` once it is done.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum StopQuestion {
    /// Asks the broker that saves to have all records committed, and then to save.
    Save { patience: Duration },
    /// Asks a writer to commit its records. The broker that saves sends it.
    Commit { patience: Duration },
}

/// What a clean stop adds to the next save.
#[derive(Clone)]
pub(super) struct StopNotes {
    pub offsets: Option<GroupOffsetsPart>,
    /// No broker takes records any more.
    pub is_last_broker: bool,
}

/// The part of a lone broker's last save that waits until its clients are gone.
pub struct LastSave {
    offsets: Option<GroupOffsetsPart>,
    patience: Duration,
}

/// Begins the last save, while the broker still serves. In a cluster it does all the work and returns `None`, because
/// the brokers may be stopping together, and nothing is committed without a quorum.
pub async fn begin(broker: &Arc<Broker>, saving: &SaveState) -> Option<LastSave> {
    let image = broker.metadata.image();
    let patience = Duration::from_millis(broker.config.lake.stop_wait_ms);
    // A drill (a trial restore) only reads the lake, and nothing is written while it is in doubt whose lake this is.
    let can_save = image.saves.is_on
        && !saving.lake.is_drill
        && saving.lake.findings.doubt().is_none()
        && broker.metadata.quorum().has_quorum;
    if !can_save || patience.is_zero() {
        return None;
    }
    let saver = owners::writers(&image).next()?;

    let is_alone = !image.registered().any(|(id, other)| id != broker.me && other.is_live());
    if is_alone {
        let began = Instant::now();
        let offsets = read_offsets(broker, patience / 5).await;
        return Some(LastSave { offsets, patience: patience.saturating_sub(began.elapsed()) });
    }

    let question = StopQuestion::Save { patience };
    let saved = if saver == broker.me {
        answer(broker, saving, question).await
    } else {
        ask::one(broker, saver, &StopMessage::Stop(question), patience).await
    };
    if let Err(why) = saved {
        tracing::info!("lake: the newest records are left for the other brokers to save: {why}");
    }
    None
}

impl LastSave {
    /// Commits the remaining records and saves. Call it once no client can write any more.
    pub async fn finish(mut self, broker: &Arc<Broker>, saving: &SaveState) {
        let saved = async {
            if let Some(offsets) = &mut self.offsets {
                // Read the log starts and high watermarks again, because clients could still write after `begin`.
                offsets.marks = gather::marks(broker).await?;
            }
            let notes = StopNotes { offsets: self.offsets, is_last_broker: true };
            commit_and_save(broker, saving, notes, self.patience).await
        };

        match saved.await {
            Ok(()) => tracing::info!("lake: the tables and the last save have all records"),
            Err(why) => tracing::warn!(
                "lake: a restore would lack what only this broker's disk has: {why} (lake.saves.stop.wait.ms)"
            ),
        }
    }
}

pub(crate) async fn answer(
    broker: &Arc<Broker>,
    saving: &SaveState,
    question: StopQuestion,
) -> Result<(), AskError> {
    match question {
        StopQuestion::Commit { patience } => Ok(commit_own(broker, &saving.lake, patience).await?),
        StopQuestion::Save { patience } => {
            let began = Instant::now();
            let notes =
                StopNotes { offsets: read_offsets(broker, patience / 5).await, is_last_broker: false };
            Ok(commit_and_save(broker, saving, notes, patience.saturating_sub(began.elapsed())).await?)
        }
    }
}

/// Collects the group offsets. It tries again until `patience` is over, because a coordinator may still be loading.
async fn read_offsets(broker: &Arc<Broker>, patience: Duration) -> Option<GroupOffsetsPart> {
    let read = async {
        loop {
            match gather::offsets(broker).await {
                Ok(offsets) => return offsets,
                Err(_) => sleep(POLL).await,
            }
        }
    };
    timeout(patience, read).await.ok()
}

/// Has all writers commit, then waits for a save with `notes`. A failed commit is reported only after the save.
async fn commit_and_save(
    broker: &Broker,
    saving: &SaveState,
    notes: StopNotes,
    patience: Duration,
) -> Result<(), LakeError> {
    let deadline = Instant::now() + patience;
    let has_offsets = notes.offsets.is_some();

    // A table that is stuck must leave time to save the others.
    let commit_patience = patience * 3 / 4;
    let question = StopMessage::Stop(StopQuestion::Commit { patience: commit_patience });
    let others = Vec::from_iter(owners::writers(&broker.metadata.image()).filter(|id| *id != broker.me));
    let asked = join_all(others.into_iter().map(|id| ask::one::<()>(broker, id, &question, commit_patience)));
    let (own, theirs) = tokio::join!(commit_own(broker, &saving.lake, commit_patience), asked);

    // The task that saves picks the notes up, and `fence` waits for a save that begins from now on. Only the last broker's notes
    // stay for later saves, because otherwise the groups move on.
    *saving.stop_notes.lock() = Some(notes);
    let saved = tokio::time::timeout_at(deadline, saves::fence(broker)).await;
    saving.stop_notes.lock().take_if(|notes| !notes.is_last_broker);
    saved.map_err(|_| Retry("the last save was not stored in time".into()))??;

    own?;
    theirs.into_iter().collect::<Result<(), _>>()?;
    if has_offsets { Ok(()) } else { Err(Retry("the offsets of groups were not read in time".into())) }
}

/// The last stable offsets of the partitions that this broker converts and that have records.
fn stable_ends(broker: &Broker) -> BTreeMap<TopicId, BTreeMap<i32, i64>> {
    let image = broker.metadata.image();
    let mut ends = BTreeMap::<TopicId, BTreeMap<i32, i64>>::new();
    // `wants`: the topic is to have a table.
    for topic in broker.topics.all().iter().filter(|topic| wants(topic)) {
        for replica in
            topic.locals().filter(|replica| owners::converts(&image, broker.me, replica.id).is_some())
        {
            let log = replica.ends();
            if log.log_start < log.last_stable {
                ends.entry(topic.id).or_default().insert(replica.id.partition.0, log.last_stable);
            }
        }
    }
    ends
}

/// Commits the records that this broker is to convert, as far as consumers can read them now.
async fn commit_own(broker: &Broker, lake: &Lake, patience: Duration) -> Result<(), LakeError> {
    let deadline = Instant::now() + patience;
    let mut ends = stable_ends(broker);

    let mut hurried = Vec::new();
    loop {
        let image = broker.metadata.image();
        ends.retain(|topic, ends| {
            image.topics.contains_key(topic) && !record::has_offsets(&image, *topic, ends.clone().into_iter())
        });
        let Some(first) = ends.keys().next() else { return Ok(()) };
        if Instant::now() >= deadline {
            let why = lake.failures.last(*first).unwrap_or_else(|| "the time is up".into());
            return Err(Retry(
                format!(
                    "{} tables lack records, such as that of {}: {why}",
                    ends.len(),
                    name_of(&image, *first)
                )
                .into(),
            ));
        }

        // While its guard lives, a topic's records are committed without waiting for `lake.commit.interval.ms`.
        if hurried.len() != ends.len() {
            hurried = ends.keys().map(|topic| broker.hurry.begin(*topic)).collect();
        }
        // The write task may be waiting for a sync, which it notices only when it polls.
        broker.hurry.wake();
        sleep(POLL).await;
    }
}
