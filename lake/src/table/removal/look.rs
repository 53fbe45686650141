//! Reads what tells whose a lake is: its saves, its marker, and the place that its tables name. `rules::cold::evidence` judges.
//!
//! A *save* is a numbered copy of the cluster's metadata in the lake, and a *line* is the saves of one namespace; `saves.number`
//! is 0 before the first. A *successor* is a cluster that was restored from them, and a *drill* is a trial of that. The *marker*
//! is the object in a namespace that has its cluster's id.
//!
//! Invariant: a cluster has one line of saves, whatever `lake.namespace` says later.

use super::fork;
use crate::table::lake::Lake;
use crate::table::loss;
use crate::table::record::{self, accepted};
use crate::table::saves;
use crate::table::saves::format::{self, Save};
use crate::table::state::findings::LakeStanding;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use metadata::lake::saved;
use metadata::{COLD_LEVEL, Command, Image, SaveChange};
use rules::cold::evidence::{SavesSeen, SavesVerdict};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tiering::LakeError::{self, Damaged, Refused, Retry};
use tiering::store::Store;
use tiering::{Reason, claim, layout};
use wrong::Rule;

/// The saves of one namespace.
pub struct SaveLine {
    pub namespace: String,
    pub seen: SavesSeen,
}

/// Lists a namespace's saves, and reads the newest that is intact.
async fn read_line(store: &Store, namespace: &str) -> Result<SaveLine, LakeError> {
    let mut seen = SavesSeen { numbers: format::numbers(store, namespace).await?, ..SavesSeen::default() };
    seen.numbers.sort_unstable();

    for number in seen.numbers.clone().into_iter().rev() {
        let Some(save) = Save::load(store, namespace, number).await? else { continue };
        // The clusters from which the one that made this save was restored.
        seen.former_clusters = saved::former_clusters(&save.changes)
            .map_err(|e| Damaged(Reason::of(e).at(format!("save {number}"))))?;
        seen.newest = Some(save.head);
        break;
    }
    Ok(SaveLine { namespace: namespace.into(), seen })
}

/// The line with the newest save of the image's cluster or of a successor; that of the namespace `usual` if there is none.
pub async fn find_line(store: &Store, image: &Image, usual: &str) -> Result<SaveLine, LakeError> {
    let folders = match store.list(layout::SAVES).await.map_err(LakeError::from) {
        // The broker's access key may reach only its own namespaces, so try those that it knows.
        Err(why) if why.is_denied() => {
            let of_tables = image.lake.values().map(|table| layout::namespace(&table.location));
            of_tables.chain([usual]).map(layout::saves).collect()
        }
        listing => std::collections::BTreeSet::from_iter(listing?.folders),
    };

    let mut lines = vec![SaveLine { namespace: usual.into(), seen: SavesSeen::default() }];
    for folder in folders {
        let namespace = folder.rsplit('/').next().unwrap_or_default();
        match read_line(store, namespace).await {
            // A key that cannot read these saves cannot have stored them.
            Err(why) if why.is_denied() && (namespace != usual || image.saves.number == 0) => {}
            // Another cluster may run a later release, whose saves this one cannot read.
            Err(Refused(_)) if namespace != usual => {}
            line => lines.push(line?),
        }
    }

    // A line is related if its newest save is of this cluster, of a successor, or of one that it was restored from.
    lines.retain(|line| line.namespace == usual || line.seen.are_related_to(image));
    let rank = |line: &SaveLine| {
        let is_own = line.seen.newest.as_ref().is_some_and(|head| head.cluster_id == image.cluster_id);
        let is_successor = line.seen.former_clusters.contains(&image.cluster_id);
        (is_own || is_successor, line.seen.are_related_to(image), line.seen.numbers.last().copied())
    };
    lines.into_iter().max_by_key(rank).ok_or_else(|| Retry("the lake has no line of saves".into()))
}

/// Where the tables say that they are, if that is not here. The first table that can be read decides.
pub(super) async fn other_place(
    broker: &Broker,
    lake: &Lake,
    store: &Store,
    image: &Image,
) -> Result<Option<String>, LakeError> {
    // One table that names this place is enough, because `lake.url` does not change while the broker runs.
    if lake.findings.is_in_place.load(Ordering::Relaxed) {
        return Ok(None);
    }

    // A table that gets no rows any more must not hold up those that have begun again here.
    // `wants`: the topic is to have a table. An empty `metadata` means that the table has no version yet.
    let written =
        image.lake.iter().filter(|(id, _)| broker.topics.by_id(**id).is_some_and(|topic| wants(&topic)));
    let tables =
        Vec::from_iter(written.map(|(_, table)| table.clone()).filter(|table| !table.metadata.is_empty()));
    for table in tables {
        match record::metadata(store, &table).await {
            Err(Damaged(_)) => continue,
            // A metadata file is refused if it names another location.
            Err(Refused(why)) => return Ok(Some(why.to_string())),
            found => drop(found?),
        }
        lake.findings.is_in_place.store(true, Ordering::Relaxed);
        break;
    }
    Ok(None)
}

/// Reads the lake, and judges whether it is the one that this cluster remembers.
pub(super) async fn standing(
    broker: &Broker,
    lake: &Lake,
    store: &Arc<Store>,
) -> Result<LakeStanding, LakeError> {
    let before = broker.metadata.image();
    if let Some(by) = &before.saves.replaced_by {
        return Ok(LakeStanding::InDoubt(saves::replaced(by).into()));
    }
    if before.is_drill() {
        return Err(Refused("a drill only reads the lake".into()));
    }

    // Once several brokers write the lake, the namespace in the metadata counts, not this broker's config.
    let usual = before.shared_lake.as_ref().map_or(&lake.namespace, |shared| &shared.namespace);
    // `wrong::is` is true only in tests that switch these bugs on.
    if wrong::is(Rule::AnyLakeWillDo) || (wrong::is(Rule::RemovalWithoutEvidence) && !before.saves.is_on) {
        return Ok(LakeStanding::Own { line: usual.clone() });
    }
    // First, because the saves of a copy say nothing about who writes the original.
    if let Some(why) = other_place(broker, lake, store, &before).await? {
        return Ok(LakeStanding::InDoubt(
            format!("{why}. To go on from a copy, make a cluster from it with `lipno restore`").into(),
        ));
    }

    // If the last look has found the cluster's own line, the other namespaces need not be searched again.
    let SaveLine { namespace: line, seen } = match lake.findings.own_line() {
        Some(line) if before.saves.number > 0 => read_line(store, &line).await?,
        _ => find_line(store, &before, usual).await?,
    };

    let mut verdict = seen.judge(&before, &broker.metadata.image());
    if !matches!(verdict, SavesVerdict::Remembered | SavesVerdict::NeverSaved) {
        // This broker may not have heard of its own cluster's newest saves yet. An empty command brings its metadata up to date.
        accepted(broker.metadata.propose(Command::Many(Vec::new())).await)?;
        verdict = seen.judge(&before, &broker.metadata.image());
    }

    match verdict {
        // The lake has the cluster's last save, and nobody else has saved since.
        SavesVerdict::Remembered => Ok(LakeStanding::Own { line }),
        SavesVerdict::NeverSaved
            if !before.saves.is_on && seen.newest.is_none() && !seen.numbers.is_empty() =>
        {
            Err(Damaged(format!(
                "no save in {} can be read, so it is unknown whose they are",
                store.uri(&layout::saves(&line))
            ).into()))
        }
        SavesVerdict::NeverSaved => by_marker(lake, store, &before, line).await,
        SavesVerdict::Lacking => without_last_save(broker, store, line).await,
        SavesVerdict::LookAgain => Err(Retry("the cluster has saved during the look at its lake".into())),
        SavesVerdict::Foreign { owner } => Ok(LakeStanding::InDoubt(format!(
            "{} has the saves of cluster {owner}, so it is not this cluster's lake. Bring that back, or correct lake.url",
            store.uri("")
        ).into())),
        // A copy of this cluster, or a successor, has saved later.
        SavesVerdict::Overtaken { by } => give_way(broker, store, by).await,
    }
}

/// Stops the cluster from taking records, because they would get offsets that the lake has given to others.
async fn give_way(broker: &Broker, store: &Store, by: String) -> Result<LakeStanding, LakeError> {
    // Some brokers are too old for the command below, so the operator has to stop the cluster.
    if !broker.metadata.image().supports(COLD_LEVEL) {
        return Ok(LakeStanding::InDoubt(
            format!("{} has saves of a newer copy of this cluster. Stop this one", store.uri("")).into(),
        ));
    }

    let answer = broker.metadata.propose(Command::Save(SaveChange::Replaced { by: by.clone() })).await;
    // A cluster that was already marked as replaced refuses the command, which is then no error.
    if !broker.metadata.image().is_replaced() {
        accepted(answer)?;
    }
    Ok(LakeStanding::InDoubt(saves::replaced(&by).into()))
}

/// Before the first save, only the marker says whose the lake is.
async fn by_marker(
    lake: &Lake,
    store: &Arc<Store>,
    image: &Image,
    line: String,
) -> Result<LakeStanding, LakeError> {
    if claim::owner(store, &line).await?.as_ref() == Some(&image.cluster_id) {
        return Ok(LakeStanding::Own { line });
    }

    // If no table has rows there, this writes a missing marker, or takes over that of a cluster from which this one was
    // restored.
    match lake.claim(image, &line).await {
        Ok(_) => Ok(LakeStanding::Own { line }),
        Err(Refused(why) | Damaged(why)) => Ok(LakeStanding::InDoubt(why)),
        Err(why) => Err(why),
    }
}

/// A lake that has lost only saves is still the cluster's. An empty place or an older copy lacks more.
async fn without_last_save(broker: &Broker, store: &Store, line: String) -> Result<LakeStanding, LakeError> {
    let image = broker.metadata.image();
    let doubt = |what: String, cure: String| {
        Reason::from(format!(
            "{} lacks this cluster's last save, and {what}. Is it unmounted, emptied or an older copy? No table is written, and \
             nothing removed or released. Bring the lake back; if this is all that is left, {cure}",
            store.uri("")
        ))
    };

    if claim::owner(store, &line).await?.as_ref() != Some(&image.cluster_id) {
        let cure =
            format!("create {} with the text {}", claim::marker(&line), claim::content(&image.cluster_id));
        return Ok(LakeStanding::InDoubt(doubt("its marker".into(), cure)));
    }

    // Only cold topics are checked: consumers get their old records from their tables, which may have the only copy.
    let cold_topics = Vec::from_iter(image.cold.keys().filter_map(|id| image.topics.get(id)).cloned());
    for topic in cold_topics {
        // A table is forked if the lake has a later version than the cluster knows. That shows a newer copy of the cluster,
        // unless a recovery has taken the table back on purpose.
        let is_recovered = image.lake.get(&topic.id).is_some_and(|table| table.is_unverified);
        if !is_recovered && fork::is_forked(broker, store, topic.id).await? {
            return give_way(broker, store, image.cluster_id.clone()).await;
        }
        if loss::lack(broker, store, topic.id).await?.is_some() {
            let name = &topic.name;
            let why =
                doubt(format!("files of the cold topic {name}"), format!("run `lipno lake repair {name}`"));
            return Ok(LakeStanding::InDoubt(why.advised()));
        }
    }

    Ok(LakeStanding::SavesLost { line })
}
