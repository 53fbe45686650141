//! The writers of a shared lake: how brokers join and leave it, and whose commands are accepted.
//!
//! Invariants:
//! - A command is accepted only in the term in which its files were stored.
//! - Anything other than new rows is accepted only from the table's owner.
//! - After `SweepLakeTable` every broker with a term is live, so it can be asked for its uncommitted files.
//!
//! Called by `apply`.

use super::{owners, tables};
use crate::command::{Command, Outcome, Refusal};
use crate::image::{Image, LakeTable, MOVES_LEVEL};
use crate::machine::brokers;
use crate::{LakeSharing, SharedLake, WriterTerm};
use protocol::ids::{BrokerId, TopicId};
use std::sync::Arc;
use wrong::Rule;

pub(crate) fn share(
    image: &mut Image,
    id: BrokerId,
    epoch: i64,
    uri: &str,
    change: &LakeSharing,
) -> Result<Outcome, Refusal> {
    brokers::state(image, id, epoch)?;
    if image.level < MOVES_LEVEL {
        return Err(Refusal::Level { broker: id.0, knows: image.level, needed: MOVES_LEVEL });
    }
    if let LakeSharing::Begin { namespace, now_ms } = change {
        return begin(image, id, epoch, uri, namespace, *now_ms);
    }
    let number = image.version.saturating_add(1);
    let shared = image.shared_lake.as_mut().filter(|s| s.uri == uri).ok_or(Refusal::NotLakeWriter(id.0))?;
    let shared = Arc::make_mut(shared);
    match change {
        LakeSharing::Trouble { why } | LakeSharing::Leave { why } => shared.troubles.insert(id, why.clone()),
        _ => {
            shared.members.insert(id, Some(WriterTerm { epoch, number }));
            shared.troubles.remove(&id)
        }
    };
    if matches!(change, LakeSharing::Leave { .. }) {
        shared.members.remove(&id);
        if owners::members(image).next().is_none() {
            (image.shared_lake, image.sole_writer) = (None, Some(id));
        }
    }
    Ok(Outcome::Done)
}

fn begin(
    image: &mut Image,
    id: BrokerId,
    epoch: i64,
    uri: &str,
    namespace: &str,
    since_ms: i64,
) -> Result<Outcome, Refusal> {
    if image.shared_lake.is_some() {
        return Ok(Outcome::Done);
    }
    if image.sole_writer != Some(id) {
        return Err(Refusal::NotSoleWriter(id.0));
    }
    // These append times are from an earlier period of sharing; the sole writer has written later rows since.
    for (topic, table) in image.lake.clone().iter().filter(|(_, t)| !t.append_ms.is_empty()) {
        tables::put(image, *topic, LakeTable { append_ms: Default::default(), ..(**table).clone() });
    }
    image.shared_lake = Some(Arc::new(SharedLake {
        uri: uri.to_string(),
        namespace: namespace.to_string(),
        since_ms,
        members: [(id, Some(WriterTerm { epoch, number: 0 }))].into(),
        troubles: Default::default(),
    }));
    Ok(Outcome::Done)
}

/// Forgets a decommissioned broker. If it was the last member, the lake has a sole writer again.
pub(crate) fn forget(image: &mut Image, id: BrokerId) {
    let Some(shared) = image.shared_lake.as_mut().map(Arc::make_mut) else { return };
    shared.members.remove(&id);
    shared.troubles.remove(&id);
    if owners::members(image).next().is_none() {
        image.shared_lake = None;
    }
}

/// The table that a command needs its sender to own.
fn owned(command: &Command) -> Option<TopicId> {
    match command {
        Command::CommitLakeTable { topic, moves, .. } => moves.is_empty().then_some(*topic),
        Command::CommitLakeRebuild { topic, .. }
        | Command::CommitLakeLatest { topic, .. }
        | Command::RepairLakeTable { topic, .. }
        | Command::ForgetLakeTable { topic }
        | Command::SweepLakeTable { topic } => Some(*topic),
        _ => None,
    }
}

/// Checks the sender of a command that names files: this incarnation of a broker, which began to store them in `term`.
pub(crate) fn check(
    image: &Image,
    id: BrokerId,
    epoch: i64,
    term: u64,
    command: &Command,
) -> Result<(), Refusal> {
    brokers::state(image, id, epoch)?;
    if let Some(by) = &image.saves.replaced_by {
        return Err(Refusal::Replaced(by.clone()));
    }
    if image.shared_lake.is_none() {
        return (image.sole_writer == Some(id) && term == 0)
            .then_some(())
            .ok_or(Refusal::NotSoleWriter(id.0));
    }
    if owners::term(image, id) != Some(term) && !wrong::is(Rule::EndedTermCounts) {
        return Err(Refusal::NotLakeWriter(id.0));
    }
    match owned(command) {
        Some(topic) if owners::owner(image, topic) != Some(id) => Err(Refusal::NotLakeOwner(id.0)),
        _ => Ok(()),
    }
}

/// Ends the terms of the brokers that are not live, because nobody can ask them which files they are about to commit.
pub(crate) fn sweep(image: &mut Image, topic: TopicId) -> Result<Outcome, Refusal> {
    if !image.lake.contains_key(&topic) {
        return Err(Refusal::UnknownTopic);
    }
    let all = image.shared_lake.iter().flat_map(|s| &s.members);
    let away: Vec<BrokerId> =
        all.filter(|(id, term)| term.is_some() && !image.is_live(**id)).map(|(id, _)| *id).collect();
    if let Some(shared) = image.shared_lake.as_mut().filter(|_| !away.is_empty()) {
        Arc::make_mut(shared).members.extend(away.into_iter().map(|id| (id, None)));
    }
    Ok(Outcome::Done)
}

#[cfg(test)]
#[path = "writers_test.rs"]
mod tests;
