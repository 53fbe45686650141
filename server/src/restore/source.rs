//! Chooses the save that a restore begins with, and sorts the others around it.
//!
//! Invariant: a restore whose cluster has never saved is made again from its source, so that its choices can be corrected.

use super::inventory::{copy, unless_lost};
use super::report::{Report, SaveSummary};
use super::{Job, at_once};
use lake::jobs::saves::newest::{NewestSave, PastSave, SaveReader};
use lake::table::saves::format::RestoreNote;
use lipno_broker::clock::Clock;
use lipno_broker::topics::is_internal;
use metadata::Image;
use metadata::lake::restore;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Refused};
use tiering::layout::{self, Day, OrderedFileName};

/// The time between the saves of an idle cluster whose saves do not tell it.
const USUAL_INTERVAL_MS: i64 = 60_000;
/// For a slow store, and for clocks that differ.
const SLACK_MS: i64 = 5_000;

pub struct Source {
    pub save: PastSave,
    /// The saves that led to it, newest first.
    pub earlier: Vec<PastSave>,
    /// What clusters have saved after it, oldest first.
    pub later: Vec<PastSave>,
    /// The save's image with its secrets, and with ids beyond those of all later saves.
    pub image: Image,
    /// The highest number in use.
    pub top: u64,
    /// Some later save cannot be read, so it is unknown which files that named.
    pub is_in_doubt: bool,
    pub note: RestoreNote,
}

impl Source {
    /// Also fills in what the report says of the saves.
    pub async fn choose(
        job: &Job<'_>,
        reader: &mut SaveReader,
        report: &mut Report,
    ) -> Result<Source, LakeError> {
        let newest = newest(reader).await?;
        if let Some(why) = staleness(reader, &newest).await? {
            return Err(Refused(why.into()));
        }

        let history = reader.history(newest.top).await?;
        let find = |number| history.iter().find(|save| save.head.number == number && save.is_complete);
        let number = job.options.save.unwrap_or(newest.head.number);
        let asked =
            find(number).ok_or_else(|| {
                Refused(format!(
                "save {number} is not there, or not whole: --list-saves shows those that can be restored"
            ).into())
            })?;
        let repeated = asked.as_takeover().filter(|note| find(note.source).is_some());
        let save = repeated.and_then(|note| find(note.source)).unwrap_or(asked).clone();
        let number = save.head.number;

        let after: Vec<&PastSave> = history.iter().filter(|later| later.head.number > number).collect();
        let mut image = save.image.clone();
        for later in after.iter().filter(|later| later.head.cluster_id != job.cluster_id) {
            restore::pass_ids(&mut image, &later.image);
        }

        let skipped_offsets = match job.options.skip_offsets {
            0 => repeated.map_or(0, |note| note.skipped_offsets),
            given => given,
        };
        let mut source = Source {
            earlier: ancestors(&history, &save),
            is_in_doubt: number + (after.len() as u64) < newest.top,
            later: after.into_iter().filter(|later| later.as_takeover().is_none()).cloned().collect(),
            top: newest.top,
            note: RestoreNote { source: number, skipped_offsets, ..RestoreNote::default() },
            save,
            image,
        };

        report.seems_alive = history.last().is_some_and(seems_alive);
        source.describe(report);
        source.find_unsaved_tables(reader, report).await?;
        source.unlock(job, report);
        Ok(source)
    }

    /// The later saves that go on from this one and are whole, oldest first.
    pub fn successors(&self) -> impl Iterator<Item = &PastSave> {
        let own = self.later.iter().take_while(|later| later.head.cluster_id == self.save.head.cluster_id);
        own.filter(|later| later.is_complete)
    }

    fn describe(&self, report: &mut Report) {
        let head = &self.save.head;
        report.cluster_id = head.cluster_id.clone();
        report.save = head.number;
        report.saved_ms = head.at_ms;
        report.age_ms = age_ms(&self.save);
        report.newer_saves = self.later.len();
        if self.is_in_doubt {
            report.warnings.push(format!(
                "saves after {} are damaged or missing. No file of a table is removed until `lipno lake verify` has passed it",
                head.number
            ));
        }

        let mut newer = BTreeMap::new();
        for image in self.later.iter().map(|later| &later.image) {
            for topic in image
                .topics
                .values()
                .filter(|t| !self.image.topics.contains_key(&t.id) && !is_internal(&t.name))
            {
                newer.insert(&topic.name, image.lake.get(&topic.id));
            }
        }
        for (name, table) in newer {
            let files = table.map(|table| {
                format!(
                    ". The files of its {} offsets stay at {}. {}",
                    table.offsets.values().sum::<i64>(),
                    table.location,
                    way_back(&table.location)
                )
            });
            report.warnings.push(format!(
                "topic {name} is newer than the save, and is left out{}",
                files.unwrap_or_default()
            ));
        }
    }

    /// Warns of recent tables that no save names, as in a copy that lacks the newest saves.
    async fn find_unsaved_tables(&self, reader: &SaveReader, report: &mut Report) -> Result<(), LakeError> {
        let store = &reader.store;
        let saves = self.later.iter().chain([&self.save]).chain(&self.earlier);
        let known: BTreeSet<&str> =
            saves.flat_map(|save| save.image.lake.values()).map(|table| table.location.as_str()).collect();
        let is_beside =
            |folder: &str| ["__dlq_", "__log__", "__latest__"].iter().any(|part| folder.contains(part));
        let folders = unless_lost(store.list(&reader.namespace).await)?.unwrap_or_default().folders;

        for folder in folders.iter().filter(|folder| !known.contains(folder.as_str()) && !is_beside(folder)) {
            let objects = unless_lost(store.list_all(folder).await)?.unwrap_or_default();
            let names: Vec<OrderedFileName> =
                objects.iter().filter_map(|object| OrderedFileName::parse(&object.path)).collect();
            if names.iter().any(|name| name.day >= Day::of_ms(self.save.head.at_ms)) {
                report.warnings.push(format!(
                    "no save names the table at {folder}, so it is left out. Its {} data files stay there. {}",
                    names.len(),
                    way_back(folder)
                ));
            }
        }
        Ok(())
    }

    /// Takes users and ACLs from the newest save that the secret opens.
    fn unlock(&mut self, job: &Job<'_>, report: &mut Report) {
        let own = &self.save;
        // A cluster that was restored without its users has saved none, whatever secret it has got since.
        let locked = own.notes.restore.and_then(|note| note.locked_save).filter(|_| !own.notes.is_secured);
        let preferred = self.earlier.iter().filter(|save| Some(save.head.number) == locked);
        let mut saves = preferred.chain([own]).chain(&self.earlier);
        let opened = job
            .secret
            .as_ref()
            .and_then(|secret| saves.find(|save| save.unlock_into(&mut self.image, secret)));

        report.has_secrets = opened.is_some();
        if let Some(save) = opened {
            if save.head.number != own.head.number {
                report.warnings.push(format!(
                    "users, ACLs and the cluster's default configs are those of save {}, which is {} s old, because no later one has \
                     them under this secret",
                    save.head.number,
                    age_ms(save) / 1000
                ));
            }
            return;
        }

        self.note.locked_save = locked.or(own.notes.is_secured.then_some(own.head.number));
        let why = match job.secret {
            Some(_) => "the secret is not the old cluster's",
            None => "cluster.secret or cluster.secret.file is not set",
        };
        let what = match self.note.locked_save {
            Some(_) => {
                "users, ACLs and the cluster's default configs are lost, and nobody can log in until the folder's owner makes users"
            }
            None => "configs that were set for all brokers at run time are lost",
        };
        report.warnings.push(format!("{why}, so {what}"));
    }
}

fn way_back(folder: &str) -> String {
    format!("After the restore, `lipno lake repair NEW --from-folder {folder}` makes a topic of them")
}

/// The whole saves before `save`, newest first, without those that a restore has passed over.
fn ancestors(history: &[PastSave], save: &PastSave) -> Vec<PastSave> {
    let parent =
        |save: &PastSave| save.as_takeover().map_or(save.head.number.saturating_sub(1), |note| note.source);
    let mut highest = parent(save);
    let mut all = Vec::new();
    for earlier in history.iter().rev() {
        if earlier.is_complete && earlier.head.number <= highest {
            highest = parent(earlier);
            all.push(earlier.clone());
        }
    }
    all
}

fn age_ms(save: &PastSave) -> i64 {
    Clock::new().now().wall_ms.saturating_sub(save.head.at_ms).max(0)
}

fn seems_alive(last: &PastSave) -> bool {
    let interval_ms =
        last.notes.settings.as_ref().map_or(USUAL_INTERVAL_MS, |settings| settings.save_interval_ms);
    !last.notes.is_stopped
        && last.as_takeover().is_none()
        && age_ms(last) - SLACK_MS < interval_ms.saturating_mul(2)
}

/// `others` are the namespaces that have saves.
pub fn no_saves(place: &str, namespace: &str, others: &[String]) -> String {
    let advice = match others {
        [] => "A cluster makes them with lake.saves=true or a cold topic; for another namespace, add"
            .to_string(),
        others => format!("These namespaces have saves: {}. Add", others.join(", ")),
    };
    format!("{place} has no saves of namespace {namespace}. {advice} --set lake.namespace=NAME")
}

/// None are found with keys that reach only the own namespace.
async fn other_namespaces(reader: &SaveReader) -> Result<Vec<String>, LakeError> {
    let listing = unless_lost(reader.store.list(layout::SAVES).await)?.unwrap_or_default();
    let names = listing.folders.iter().filter_map(|folder| folder.rsplit('/').next());
    Ok(names.filter(|name| *name != reader.namespace).map(String::from).collect())
}

/// A cluster whose `lake.namespace` was changed has its saves in the former one, which the reader then goes to.
pub async fn newest(reader: &mut SaveReader) -> Result<NewestSave, LakeError> {
    if let Some(newest) = reader.newest().await? {
        return Ok(newest);
    }

    let others = other_namespaces(reader).await?;
    for namespace in &others {
        let mut other = SaveReader::new(reader.store.clone(), namespace);
        // The error below names a namespace whose saves cannot be read.
        if let Ok(Some(newest)) = other.newest().await
            && newest.notes.namespace == reader.namespace
        {
            *reader = other;
            return Ok(newest);
        }
    }
    Err(Refused(no_saves(&reader.store.uri(""), &reader.namespace, &others).into()))
}

/// Why these saves must not be restored, if their cluster went on in another namespace. Its numbers went on there, too.
async fn staleness(reader: &SaveReader, own: &NewestSave) -> Result<Option<String>, LakeError> {
    let id = &own.head.cluster_id;
    for namespace in other_namespaces(reader).await? {
        let other = match SaveReader::new(reader.store.clone(), &namespace).newest().await {
            // A neighbour of a later release must not stop this restore.
            Err(Refused(_)) => None,
            other => unless_lost(other)?.flatten(),
        };
        let Some(other) = other.filter(|other| other.top > own.top) else { continue };
        if other.head.cluster_id == *id || other.image.saves.former_clusters.contains(id) {
            return Ok(Some(format!(
                "the saves of namespace {} end at {} and are stale, because cluster {id} went on in namespace {namespace} up to save {}. \
                 Add --set lake.namespace={namespace}",
                reader.namespace, own.top, other.top
            )));
        }
    }
    Ok(None)
}

pub async fn list(reader: &mut SaveReader) -> Result<Vec<SaveSummary>, LakeError> {
    let top = newest(reader).await?.top;
    let history = reader.history(top).await?;
    let summary = |save: &PastSave| SaveSummary {
        save: save.head.number,
        saved_ms: save.head.at_ms,
        age_ms: age_ms(save),
        cluster_id: save.head.cluster_id.clone(),
        topics: save.image.names.keys().filter(|name| !is_internal(name)).count(),
        offsets: save.image.lake.values().flat_map(|table| table.offsets.values()).sum(),
    };
    Ok(history.iter().filter(|save| save.is_complete && save.as_takeover().is_none()).map(summary).collect())
}

/// Copies all saves and their parts to `lost+found/`. The new cluster deletes them in time, and the newer ones may have the only
/// copy of a schema.
pub async fn keep_saves(reader: &SaveReader) -> Result<(), LakeError> {
    let store = &*reader.store;
    let objects = store.list_all(&layout::saves(&reader.namespace)).await?;
    let copies = objects
        .iter()
        .map(async |object| copy(store, &object.path, &layout::lost_and_found(&object.path)).await);
    at_once(copies).await.map(drop)
}
