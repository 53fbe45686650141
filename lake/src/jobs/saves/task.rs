//! Stores the saves, on the lake's first writer, and copies saved versions for readers without a catalog, on each table's owner.
//!
//! A *save* is a numbered copy of the cluster's metadata (the image) in the lake, for `lipno restore`. It is *whole*, or has only
//! the changes since the one before; a *chain* is a whole one and those after it. A *part* is a further object that a save names.
//! A save *counts* once the one before it is known to be this cluster's, and a listing shows no later one. While `saves.asked` is
//! above `saves.answered`, somebody waits for a save. The store deletes only with `evidence` that the lake is still this
//! cluster's.
//!
//! Invariants:
//! - The records of `_schemas` are read after the image, so that every saved row has its schema.
//! - A part is stored before the save that names it.
//!
//! Spawned by `service::start`.

use super::gather::{self, KEPT_TOPICS};
use super::records::KeptRecords;
use super::{SaveFailure, SaveState};
use crate::table::lake::Lake;
use crate::table::names::uuid_text;
use crate::table::record::accepted;
use crate::table::removal::{door, evidence};
use crate::table::saves;
use crate::table::saves::format::{self, GroupOffsetsPart, Save, SaveNotes};
use crate::table::state::findings::LakeStanding;
use crate::table::{role, version_hint};
use futures::StreamExt;
use lipno_broker::broker::Broker;
use lipno_broker::metrics::table::SAVE_AGE;
use metadata::lake::{owners, saved};
use metadata::{COLD_LEVEL, Command, Image, SaveChange, SaveHead};
use protocol::ids::{TopicId, Uuid};
use rules::cold::saves::{Action, Event, Saver};
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::crash_points;
use tiering::store::{PutError, Store};
use tiering::usage::LakeJob;

/// The least time between two saves that somebody waits for.
const ASKED_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a failure.
const RETRY: Duration = Duration::from_millis(500);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// A save is whole after this many with only changes, or after this long. Twice as many are kept.
const CHAIN_MAX: u64 = 256;
const WHOLE_MS: i64 = 3_600_000;
/// Parts with group offsets that a save names.
const OFFSETS_KEPT: usize = 60;
/// A part that no save names is deleted at this age, because a broker that has just lost this work may be about to name it.
const PART_AGE_MS: i64 = 3_600_000;
const MEASURE_EVERY: Duration = Duration::from_secs(2);
const HINTS_AT_ONCE: usize = 16;

/// A save that is in the lake, but may not count yet.
struct StoredSave {
    image: Arc<Image>,
    notes: SaveNotes,
    /// It has the whole image, not only the changes since the save before.
    is_whole: bool,
}

/// What this broker remembers from one save to the next, while it is the one that saves.
struct SaveTask<'a> {
    broker: &'a Arc<Broker>,
    saving: &'a SaveState,
    saver: Saver,
    /// The namespace that has the cluster's saves.
    line: String,
    /// The save that the lake must still have when the next one is stored; 0 for none.
    anchor: u64,
    /// The lake has lost a save that the newest one needs.
    is_chain_broken: bool,
    /// The paths of parts that no save can name, because their attempt has not stored one.
    unnamed_parts: Vec<String>,
    /// The image of the last save that counted.
    last: Option<Arc<Image>>,
    /// The notes of the last save that counted, or else of the newest one in the lake.
    notes: SaveNotes,
    last_whole_number: u64,
    /// When the last whole save was made, on the monotonic clock.
    last_whole_ms: i64,
    /// The records of each of `KEPT_TOPICS`: the topics of the schema registry and of SQL views, which have no table.
    records: [KeptRecords; 2],
    /// The group offsets that were stored last.
    offsets: Option<GroupOffsetsPart>,
    offsets_due_ms: i64,
}

/// Runs until the broker stops. `evidence::watch` checks whose the lake is, so that the status stays current while
/// nothing is written.
pub async fn run(broker: Arc<Broker>, saving: Arc<SaveState>) {
    tokio::join!(
        measure_age(&broker, &saving),
        keep_saving(&broker, &saving),
        LakeJob::Hint.run(copy_hints(&broker, &saving.lake)),
        evidence::watch(&broker, &saving.lake)
    );
}

async fn measure_age(broker: &Broker, saving: &SaveState) {
    SAVE_AGE.gauge(&[]).set(0.0);

    loop {
        if broker.metadata.image().saves.is_on {
            SAVE_AGE.gauge(&[]).set(super::age_ms(broker, saving) as f64 / 1e3);
        }
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}

/// Whether this broker stores the saves: it is the lake's first writer, and the cluster counts this very process as live.
fn is_saver(broker: &Broker, image: &Image) -> bool {
    image.saves.is_on
        && owners::writers(image).next() == Some(broker.me)
        && image.gives_roles(broker.me, broker.incarnation)
}

/// Whether this broker's config asks for saves that the cluster could make, but does not yet.
fn should_turn_on(broker: &Broker, image: &Image) -> bool {
    // `COLD_LEVEL` is the feature level of the metadata that brought saves.
    broker.config.lake.saves && !image.saves.is_on && image.supports(COLD_LEVEL)
}

/// Turns saves on if they are configured, and stores them whenever this broker is the one that saves.
async fn keep_saving(broker: &Arc<Broker>, saving: &SaveState) {
    let interval = Duration::from_millis(broker.config.lake.save_interval_ms);
    let mut images = broker.metadata.images();
    while images.wait_for(|image| is_saver(broker, image) || should_turn_on(broker, image)).await.is_ok() {
        // The first request for a save also turns saves on.
        if should_turn_on(broker, &broker.metadata.image())
            && broker.metadata.propose(Command::Save(SaveChange::Ask)).await.is_err()
        {
            tokio::time::sleep(RETRY).await;
        }

        let mut task = SaveTask::new(broker, saving);
        while is_saver(broker, &broker.metadata.image()) {
            let result = task.save_if_due().await;
            task.note_failure(result.as_ref().err());

            tokio::time::sleep(if result.is_ok() { ASKED_PAUSE } else { RETRY }).await;
            let urgent = images.wait_for(|image| image.saves.asked > image.saves.answered || result.is_err());
            drop(tokio::time::timeout(interval, urgent).await);
        }

        task.note_failure(None);
        tokio::time::sleep(ASKED_PAUSE).await;
    }
}

impl<'a> SaveTask<'a> {
    fn new(broker: &'a Arc<Broker>, saving: &'a SaveState) -> SaveTask<'a> {
        SaveTask {
            broker,
            saving,
            saver: Saver::default(),
            line: String::new(),
            anchor: 0,
            is_chain_broken: false,
            unnamed_parts: Vec::new(),
            last: None,
            notes: SaveNotes::default(),
            last_whole_number: 0,
            last_whole_ms: 0,
            records: Default::default(),
            offsets: None,
            offsets_due_ms: 0,
        }
    }

    /// Finds the namespace with the cluster's saves. Fails if the lake is not the one that the cluster remembers.
    async fn find_line(&mut self, image: &Image) -> Result<(), LakeError> {
        let standing =
            tokio::time::timeout(STEP_TIMEOUT, evidence::standing(self.broker, &self.saving.lake)).await;
        match standing.map_err(|_| Retry("the lake's store does not answer".into()))?? {
            LakeStanding::InDoubt(why) => return Err(Refused(why)),
            LakeStanding::Own { line } => {
                self.line = line;
                // `wrong::is` is false unless a test plants that bug, to check that it is found.
                self.anchor = if wrong::is(wrong::Rule::AnyLakeWillDo) { 0 } else { image.saves.number };
            }
            // The lake lacks the last save, but has all files that consumers need. A whole save mends that.
            LakeStanding::SavesLost { line } => {
                self.line = line;
                self.anchor = 0;
                self.is_chain_broken = true;
            }
        }
        Ok(())
    }

    /// The numbers of the saves, unless the lake was swapped since `find_line`.
    async fn list(&mut self, store: &Store) -> Result<Vec<u64>, LakeError> {
        let numbers = format::numbers(store, &self.line).await?;
        if self.anchor > 0 && !numbers.contains(&self.anchor) {
            return Err(Conflict(format!("the lake has just lost save {}", self.anchor).into()));
        }

        let chain = self.last_whole_number..self.anchor;
        let found = numbers.iter().filter(|number| chain.contains(*number)).count();
        self.is_chain_broken |= found < chain.count();
        Ok(numbers)
    }

    /// Keeps a failure for the status, and logs it unless it is the same as before.
    fn note_failure(&self, why: Option<&LakeError>) {
        let mut failure = self.saving.failure.lock();
        let before = failure.take();
        let Some(why) = why.map(LakeError::to_string) else { return };

        if before.as_ref().is_none_or(|before| before.why != why) {
            tracing::warn!(
                "lake: the metadata cannot be saved, so no record is released and no file removed: {why}"
            );
        }
        let since_ms = before.map_or(self.broker.clock.mono_ms(), |before| before.since_ms);
        *failure = Some(SaveFailure { why, since_ms });
    }

    /// Reads the new records of `KEPT_TOPICS`. Returns whether some are in no stored part yet.
    async fn follow_records(&mut self, image: &Image) -> Result<bool, LakeError> {
        for (records, name) in self.records.iter_mut().zip(KEPT_TOPICS) {
            records.follow(self.broker, image, name).await?;
        }
        Ok(self.records.iter().any(|records| records.part.is_none() && !records.is_empty()))
    }

    /// Makes a save if one is due.
    async fn save_if_due(&mut self) -> Result<(), LakeError> {
        let image = self.broker.metadata.image();
        let now_ms = self.broker.clock.mono_ms();
        let is_due = self.last.as_ref().is_none_or(|last| saved::differs(&image, last))
            || metadata::lake::saves::has_unsaved_table(&image)
            // A save was announced in Raft, and has not come to count.
            || image.saves.pending.is_some()
            || self.is_chain_broken
            || image.saves.asked > image.saves.answered
            || now_ms >= self.offsets_due_ms;
        if !is_due && !self.follow_records(&image).await? {
            return Ok(());
        }

        self.find_line(&image).await?;
        // A save is followed by version hints, which would hide that a newer copy of the cluster has written a table.
        // So each table to which that may have happened is checked first, and if it has, is marked to keep its files.
        for topic in door::to_check(&image) {
            door::note_fork_once(self.broker, &self.saving.lake, topic).await?;
        }

        let store = self.saving.lake.store()?;
        let is_whole = self.is_chain_broken
            || image.saves.number >= self.last_whole_number + CHAIN_MAX
            || now_ms - self.last_whole_ms >= WHOLE_MS;
        // The `Saver` is a state machine that names each next step, until the save counts (`Done`) or must be begun
        // anew later (`Again`).
        let mut action = self.saver.begin(&image, self.broker.fresh_uuid(), is_whole);
        let mut stored = None;
        loop {
            let event = match action {
                Action::Done(number) => return self.finish(&store, number, stored).await,
                // A restored cluster has taken the lake over, so this one never saves again.
                Action::Again(_) if self.broker.metadata.image().is_replaced() => {
                    let by = self.broker.metadata.image().saves.replaced_by.clone().unwrap_or_default();
                    tracing::error!("{}", saves::replaced(&by));
                    return Ok(());
                }
                Action::Again(why) => return Err(Conflict(why.into())),
                action => tokio::time::timeout(STEP_TIMEOUT, self.act(&store, action, &mut stored)).await,
            };
            let event = event.unwrap_or_else(|_| Err(Retry("the lake's store does not answer".into())))?;
            action = self.saver.on(&self.broker.metadata.image(), event);
        }
    }

    /// Does one step that the `Saver` asks for. If that stores a save, it is left in `stored`.
    async fn act(
        &mut self,
        store: &Store,
        action: Action,
        stored: &mut Option<StoredSave>,
    ) -> Result<Event, LakeError> {
        let namespace = self.line.clone();
        match action {
            Action::Propose(change) => {
                accepted(self.broker.metadata.propose(Command::Save(change)).await).map(|()| Event::Proposed)
            }
            Action::Read(number) => {
                // `None` if the save is torn or damaged.
                let save = Save::load(store, &namespace, number).await?;
                // An empty command, after which the image has all that was committed when the save was read.
                accepted(self.broker.metadata.propose(Command::Many(Vec::new())).await)?;
                self.notes = save.as_ref().map(|save| save.notes.clone()).unwrap_or_default();
                Ok(Event::Read(save.map(|save| save.head)))
            }
            Action::Store { id, number, follows } => {
                let at_ms = self.broker.clock.now().wall_ms;
                *stored = Some(self.store_save(store, id, number, follows, at_ms).await?);
                Ok(Event::Stored { at_ms })
            }
            // `save_if_due` handles `Done` and `Again` itself.
            Action::List | Action::Done(_) | Action::Again(_) => self.list(store).await.map(Event::Listed),
        }
    }

    /// Stores an object that a save can refer to, and returns its name.
    async fn put_part(&mut self, store: &Store, bytes: &[u8]) -> Result<String, LakeError> {
        let name = uuid_text(self.broker);
        let path = format!("{}/{name}", format::parts(&self.line));
        store.put(&path, vec![format::pack(&[bytes])?]).await?;
        self.unnamed_parts.push(path);
        Ok(name)
    }

    async fn put_save(&mut self, store: &Store, number: u64, object: bytes::Bytes) -> Result<(), LakeError> {
        let parts = std::mem::take(&mut self.unnamed_parts);
        let stored = store.put(&format::path(&self.line, number), vec![object]).await;
        // After any other outcome the save may exist and name the parts, so they must not be removed.
        if let Err(PutError::NotStored(_)) = stored {
            self.unnamed_parts = parts;
        }
        Ok(stored?)
    }

    /// Keeps saves that fail from leaving a pile. What stays is removed by its age after a whole save.
    async fn remove_unnamed_parts(&mut self, store: &Store) {
        let paths = std::mem::take(&mut self.unnamed_parts);
        if paths.is_empty() {
            return;
        }

        let removal = async {
            let evidence = evidence::recent(self.broker, &self.saving.lake).await?;
            store.delete_all(&evidence, paths).await.map_err(LakeError::from)
        };
        if let Err(why) = removal.await {
            tracing::info!("lake: the parts of a failed save stay for now: {why}");
        }
    }

    /// Adds the group offsets to `notes` if they are due. A save goes on without them, because cold topics wait for it before
    /// they delete records from the disks.
    async fn add_offsets(&mut self, store: &Store, notes: &mut SaveNotes) -> Result<(), LakeError> {
        let now_ms = self.broker.clock.mono_ms();
        let interval_ms = self.broker.config.lake.offsets_interval_ms;
        // A clean stop leaves these, perhaps with offsets that it has read itself, which are saved even if none are
        // due.
        let stop_notes = self.saving.stop_notes.lock().clone();
        notes.is_stopped = stop_notes.as_ref().is_some_and(|stop| stop.is_last_broker);
        let stop_offsets = stop_notes.and_then(|stop| stop.offsets);
        if now_ms < self.offsets_due_ms && stop_offsets.is_none() {
            return Ok(());
        }

        // If a step below fails, the next attempt does not wait for a long interval.
        self.offsets_due_ms = now_ms + interval_ms.min(5_000);
        let offsets = match stop_offsets {
            Some(offsets) => Ok(offsets),
            None => gather::offsets(self.broker).await,
        };
        let offsets = match offsets {
            Ok(offsets) => offsets,
            Err(why) => {
                tracing::info!("lake: group offsets are saved later: {why}");
                return Ok(());
            }
        };

        // `marks` are the partitions' log starts and high watermarks.
        let has_changed = self
            .offsets
            .as_ref()
            .is_none_or(|last| last.groups != offsets.groups || last.marks != offsets.marks);
        if has_changed {
            let json = serde_json::to_vec(&offsets).map_err(LakeError::refused)?;
            notes.offsets.push(self.put_part(store, &json).await?);
            notes.offsets.drain(..notes.offsets.len().saturating_sub(OFFSETS_KEPT));
        }
        self.offsets = Some(offsets);
        self.offsets_due_ms = now_ms + interval_ms;
        Ok(())
    }

    /// Names the parts with the records of `KEPT_TOPICS` in `notes`, and stores those that have changed.
    async fn add_records(&mut self, store: &Store, notes: &mut SaveNotes) -> Result<(), LakeError> {
        notes.records.clear();
        for (index, name) in KEPT_TOPICS.into_iter().enumerate() {
            let Some(records) = self.records.get(index).filter(|records| !records.is_empty()) else {
                continue;
            };
            let part = match &records.part {
                Some(part) => part.clone(),
                None => {
                    let bytes = records.encode()?;
                    self.put_part(store, &bytes).await?
                }
            };

            if let Some(records) = self.records.get_mut(index) {
                records.part = Some(part.clone());
            }
            notes.records.insert(name.into(), part);
        }
        Ok(())
    }

    /// Stores a save after its parts. It has only the changes if it `follows` a save whose image is still known.
    async fn store_save(
        &mut self,
        store: &Store,
        id: Uuid,
        number: u64,
        follows: Option<Uuid>,
        at_ms: i64,
    ) -> Result<StoredSave, LakeError> {
        let before = self.last.take().filter(|_| follows.is_some());
        let mut notes = self.notes.clone();
        if before.is_none() {
            // Claims the namespace for this cluster if need be, and fails if it is another's.
            self.saving.lake.store_of(&self.broker.metadata.image(), &self.line).await?;
            // What an earlier attempt has stored may be named by no save.
            self.remove_unnamed_parts(store).await;
            for records in &mut self.records {
                records.part = None;
            }
            self.offsets = None;
            self.offsets_due_ms = 0;
        }

        self.add_offsets(store, &mut notes).await?;
        let image = self.broker.metadata.image();
        // The records are read after the image, so that every saved row has its schema.
        self.follow_records(&image).await?;
        self.add_records(store, &mut notes).await?;

        notes.settings = Some(format::BrokerSettings::of(self.broker));
        notes.lake = store.uri("");
        notes.namespace.clone_from(&self.saving.lake.namespace);
        notes.is_secured = *image.security != Default::default();

        let follows = follows.filter(|_| before.is_some());
        let head = SaveHead {
            id,
            number,
            cluster_id: image.cluster_id.clone(),
            version: image.version,
            at_ms,
            follows,
        };
        let encode = tokio::task::spawn_blocking({
            let secret = self.saving.secret.clone();
            let image = image.clone();
            let notes = notes.clone();
            move || Save::encode(&head, &notes, &image, before.as_deref(), &secret)
        });
        let object = encode.await.map_err(LakeError::retry)??;

        // Tests can have the process killed at these two points.
        crash_points::reached(crash_points::SAVE);
        self.put_save(store, number, object).await?;
        crash_points::reached(crash_points::SAVED);
        Ok(StoredSave { image, notes, is_whole: follows.is_none() })
    }

    /// Remembers a save that counts. After a whole one, deletes old saves and parts.
    async fn finish(
        &mut self,
        store: &Store,
        number: u64,
        stored: Option<StoredSave>,
    ) -> Result<(), LakeError> {
        let Some(stored) = stored else { return Ok(()) };
        self.last = Some(stored.image);
        self.notes = stored.notes;
        if !stored.is_whole {
            return Ok(());
        }

        let now = self.broker.clock.now();
        self.last_whole_number = number;
        self.last_whole_ms = now.mono_ms;
        self.is_chain_broken = false;
        self.delete_old(store, number, now.wall_ms).await
    }

    /// Deletes the saves long before the whole save `number`, and the old parts that it does not name.
    async fn delete_old(&self, store: &Store, number: u64, now_ms: i64) -> Result<(), LakeError> {
        let parts = store.list_all(&format::parts(&self.line)).await?;
        let numbers = format::numbers(store, &self.line).await?;
        // If there is a later save, another cluster may have stored some of the parts, or name them.
        if numbers.iter().max() != Some(&number) {
            return Ok(());
        }

        let old = numbers
            .into_iter()
            .filter(|old| old + 2 * CHAIN_MAX < number)
            .map(|old| format::path(&self.line, old));
        let is_named = |path: &str| {
            self.notes.offsets.iter().chain(self.notes.records.values()).any(|name| path.ends_with(name))
        };
        let unused = parts
            .into_iter()
            .filter(|part| now_ms - part.modified_ms >= PART_AGE_MS && !is_named(&part.path));
        let paths: Vec<String> = old.chain(unused.map(|part| part.path)).collect();
        if paths.is_empty() {
            return Ok(());
        }

        let evidence = evidence::fresh(self.broker, &self.saving.lake).await?;
        // This only tidies up, so a store that forbids deletes does not fail the save.
        Ok(store.unless_denied(store.delete_all(&evidence, paths).await)?)
    }
}

/// Writes `version-hint.text` and its metadata file for the tables whose versions have just been saved. Maintenance mends what
/// this misses.
async fn copy_hints(broker: &Broker, lake: &Lake) {
    let mut images = broker.metadata.images();
    let mut before = broker.metadata.image().saves.clone();
    while images.wait_for(|image| image.saves.id != before.id).await.is_ok() {
        let now = broker.metadata.image().saves.clone();
        // Images share what has not changed, and `unshared` gives only the entries that may differ.
        let changed = now
            .tables
            .unshared(&before.tables)
            .filter(|(topic, table)| before.tables.get(*topic) != Some(table));
        let own: Vec<TopicId> =
            changed.map(|(topic, _)| *topic).filter(|topic| role::owns(broker, *topic)).collect();
        before = now;

        if !own.is_empty()
            && let Ok(store) = lake.store()
        {
            let store = &store;
            let copy_hint = |topic| version_hint::publish_saved(broker, lake, store, topic);
            futures::stream::iter(own).for_each_concurrent(HINTS_AT_ONCE, copy_hint).await;
        }
    }
}
