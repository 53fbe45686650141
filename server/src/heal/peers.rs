//! What the replicas of a damaged log ask each other, and their answers.
//!
//! Invariant: an error is treated as no answer and never as "no", even from a release that does not know the question.

use super::scan;
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, AskError, PeerAnswer, SOON, plain};
use lipno_broker::replicas::Replica;
use protocol::ids::{BrokerId, TopicPartition};
use rules::damage::Heard;
use rules::partition::Role;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use storage::damage::{Damage, Suspicion};

/// The wait for a read of another broker's disk.
const READ_WAIT: Duration = Duration::from_secs(30);

/// Each variant's comment names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `bool`: whether the log has sound batches for the offsets [from, to). They follow if they are `len` bytes.
    Batches { from: i64, to: i64, len: u32 },
    /// `Option<i64>`: up to where the log was scanned now, unless it is damaged anywhere.
    Scan { from: i64, to: i64 },
    /// Nothing. The asker has refused the batches from this offset on.
    Refused(i64),
}

async fn ask<T: DeserializeOwned>(
    broker: &Broker,
    to: BrokerId,
    p: &Replica,
    question: Question,
    wait: Duration,
) -> Option<(T, Bytes)> {
    let image = broker.metadata.image();
    if image.level < metadata::MOVES_LEVEL || !image.is_live(to) {
        return None;
    }
    let answer = ask::with_bytes(broker, to, &crate::questions::Question::Damage(p.id, question), wait).await;
    answer.inspect_err(|why| tracing::debug!("{}: no help with its damage: {why}", p.id)).ok()
}

/// The batches, or why there are none that could fit.
pub(super) async fn batches(broker: &Broker, of: BrokerId, p: &Replica, d: Damage) -> Result<Bytes, Heard> {
    let question = Question::Batches { from: d.from, to: d.to, len: d.len };
    match ask::<bool>(broker, of, p, question, READ_WAIT).await.ok_or(Heard::Nothing)? {
        (false, _) => Err(Heard::No),
        (true, bytes) if bytes.is_empty() || !p.is_uncompacted(d.from) => Err(Heard::Unfit),
        (true, bytes) => Ok(bytes),
    }
}

/// Whether broker `by` finds its log sound up to this replica's log end offset.
pub(super) async fn vouches(broker: &Broker, by: BrokerId, p: &Replica) -> Heard {
    let (mut from, to) = (0, p.ends().log_end);
    while from < to {
        match ask::<Option<i64>>(broker, by, p, Question::Scan { from, to }, READ_WAIT).await {
            Some((Some(next), _)) if next > from => from = next,
            Some(_) => return Heard::No,
            None => return Heard::Nothing,
        }
    }
    Heard::Yes
}

/// Tells the leader which batches were refused. No retry is needed, because the next refusal warns again.
pub(super) async fn warn_leader(broker: &Broker, p: &Replica, offset: i64) {
    if let (Role::Follower(leader), _) = p.role() {
        ask::<()>(broker, leader, p, Question::Refused(offset), SOON).await;
    }
}

pub async fn answer(broker: &Broker, id: TopicPartition, question: Question) -> Result<PeerAnswer, AskError> {
    let p = broker.replicas.set().get(id).filter(|p| p.why_offline().is_none());
    let p = p.ok_or_else(|| AskError::refused("it has no such replica, or that is offline"))?;
    match question {
        Question::Batches { from, to, len } => {
            let read = tokio::task::spawn_blocking(move || p.sound_bytes(from, to, len));
            let bytes = read.await.map_err(AskError::refused)?.map_err(AskError::refused)?;
            Ok(PeerAnswer { json: bytes.is_some().into(), bytes: bytes.flatten().unwrap_or_default() })
        }
        Question::Scan { .. } if !p.may_vouch() => Err(AskError::refused("it is not in sync")),
        Question::Scan { .. } if !p.damage().is_empty() => plain(None::<i64>),
        Question::Scan { from, to } => match scan::part(&p, from..to).await {
            seen if seen.is_sound => plain(Some(seen.next)),
            _ if p.damage().is_empty() => Err(AskError::refused("its log could not be scanned")),
            _ => plain(None::<i64>),
        },
        Question::Refused(offset) => {
            p.reader().suspect(Suspicion::At(offset));
            plain(())
        }
    }
}
