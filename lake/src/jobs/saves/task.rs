//! Stores the saves, on the lake's first writer, and copies saved versions for readers without a catalog, on each table's owner.
//!
//! Invariants:
//! - The records of `_schemas` are read after the image, so that every saved row has its schema.
//! - A part is stored before the save that names it.
//!
//! Spawned by `service::start`.

use super::Saves;
use super::gather::{self, KEPT_TOPICS};
use super::records::KeptRecords;
use crate::table::lake::Lake;
use crate::table::names::uuid_text;
use crate::table::record::accepted;
use crate::table::removal::{door, evidence};
use crate::table::saves;
use crate::table::saves::format::{self, Notes, Offsets, Save};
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

/// The least time between two saves that somebody waits for, and the pause after a failure.
const ASKED_PAUSE: Duration = Duration::from_millis(20);
const RETRY: Duration = Duration::from_millis(500);
const STEP: Duration = Duration::from_secs(60);
/// A save is whole after this many with only changes, or after this long. Twice as many are kept.
const CHAIN_MAX: u64 = 256;
const WHOLE_MS: i64 = 3_600_000;
/// Parts with group offsets that a save names.
const OFFSETS_KEPT: usize = 60;
/// A part that no save names is deleted at this age, because a broker that has just lost this work may be about to name it.
const PART_AGE_MS: i64 = 3_600_000;
const MEASURE_EVERY: Duration = Duration::from_secs(2);
const HINTS_AT_ONCE: usize = 16;

struct Task<'a> {
    broker: &'a Arc<Broker>,
    saving: &'a Saves,
    saver: Saver,
    /// The namespace that has the cluster's saves.
    line: String,
    /// The save that the lake must still have when the next one is stored; 0 for none.
    anchor: u64,
    /// The lake has lost a save that the newest one needs.
    is_chain_broken: bool,
    /// The paths of parts that no save can name, because their attempt has not stored one.
    unnamed_parts: Vec<String>,
    /// The image and the notes of the last save that counted, or else the notes of the newest one in the lake.
    last: Option<Arc<Image>>,
    notes: Notes,
    /// Number and monotonic time of the last whole save.
    whole: (u64, i64),
    records: [KeptRecords; 2],
    /// The group offsets that were stored last, and when the next are due.
    offsets: Option<Offsets>,
    offsets_due_ms: i64,
}

/// Runs until the broker stops.
pub async fn run(broker: Arc<Broker>, saving: Arc<Saves>) {
    tokio::join!(
        measure_age(&broker, &saving),
        save(&broker, &saving),
        copy_hints(&broker, &saving.lake),
        evidence::watch(&broker, &saving.lake)
    );
}

async fn measure_age(broker: &Broker, saving: &Saves) {
    SAVE_AGE.gauge(&[]).set(0.0);

    loop {
        if broker.metadata.image().saves.is_on {
            SAVE_AGE.gauge(&[]).set(super::age_ms(broker, saving) as f64 / 1e3);
        }
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}

fn is_mine(broker: &Broker, image: &Image) -> bool {
    image.saves.is_on
        && owners::writers(image).next() == Some(broker.me)
        && image.gives_roles(broker.me, broker.incarnation)
}

async fn save(broker: &Arc<Broker>, saving: &Saves) {
    let (mut images, wishes) = (broker.metadata.images(), |i: &Image| {
        broker.config.lake.saves && !i.saves.is_on && i.supports(COLD_LEVEL)
    });
    while images.wait_for(|image| is_mine(broker, image) || wishes(image)).await.is_ok() {
        if wishes(&broker.metadata.image())
            && broker.metadata.propose(Command::Save(SaveChange::Ask)).await.is_err()
        {
            tokio::time::sleep(RETRY).await;
        }
        let (saver, last, notes, records, offsets) = Default::default();
        let mut task = Task {
            broker,
            saving,
            saver,
            line: String::new(),
            anchor: 0,
            is_chain_broken: false,
            unnamed_parts: Vec::new(),
            last,
            notes,
            whole: (0, 0),
            records,
            offsets,
            offsets_due_ms: 0,
        };
        while is_mine(broker, &broker.metadata.image()) {
            let done = task.once().await;
            task.note(done.as_ref().err());
            tokio::time::sleep(if done.is_ok() { ASKED_PAUSE } else { RETRY }).await;
            let is_asked = images.wait_for(|image| image.saves.asked > image.saves.answered || done.is_err());
            drop(
                tokio::time::timeout(Duration::from_millis(broker.config.lake.save_interval_ms), is_asked)
                    .await,
            );
        }
        task.note(None);
        tokio::time::sleep(ASKED_PAUSE).await;
    }
}

impl Task<'_> {
    /// Finds the cluster's line of saves. Fails if the lake is not the one that the cluster remembers.
    async fn find_line(&mut self, image: &Image) -> Result<(), LakeError> {
        let standing = tokio::time::timeout(STEP, evidence::standing(self.broker, &self.saving.lake)).await;
        match standing.map_err(|_| Retry("the lake's store does not answer".into()))?? {
            LakeStanding::InDoubt(why) => return Err(Refused(why)),
            LakeStanding::Own { line } => {
                self.line = line;
                self.anchor = if wrong::is(wrong::Rule::AnyLakeWillDo) { 0 } else { image.saves.number };
            }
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
            return Err(Conflict(format!("the lake has just lost save {}", self.anchor)));
        }

        let chain = self.whole.0..self.anchor;
        let found = numbers.iter().filter(|number| chain.contains(*number)).count();
        self.is_chain_broken |= found < chain.count();
        Ok(numbers)
    }

    /// Keeps a failure for the status, and logs it unless it is the same as before.
    fn note(&self, why: Option<&LakeError>) {
        let mut failure = self.saving.failure.lock();
        let (before, why) = (failure.take(), why.map(LakeError::to_string));
        if let Some(why) = why.as_ref().filter(|why| before.as_ref().is_none_or(|(before, _)| before != *why))
        {
            tracing::warn!(
                "lake: the metadata cannot be saved, so no record is released and no file removed: {why}"
            );
        }
        *failure = why.map(|why| (why, before.map_or(self.broker.clock.mono_ms(), |(_, since_ms)| since_ms)));
    }

    async fn follow_records(&mut self, image: &Image) -> Result<bool, LakeError> {
        for (records, name) in self.records.iter_mut().zip(KEPT_TOPICS) {
            records.follow(self.broker, image, name).await?;
        }
        Ok(self.records.iter().any(|records| records.part.is_none() && !records.is_empty()))
    }

    /// Makes a save if one is due.
    async fn once(&mut self) -> Result<(), LakeError> {
        let (image, now_ms) = (self.broker.metadata.image(), self.broker.clock.mono_ms());
        let is_due = self.last.as_ref().is_none_or(|last| saved::differs(&image, last))
            || metadata::lake::saves::has_unsaved_table(&image)
            || image.saves.pending.is_some()
            || self.is_chain_broken
            || image.saves.asked > image.saves.answered
            || now_ms >= self.offsets_due_ms;
        if !is_due && !self.follow_records(&image).await? {
            return Ok(());
        }
        self.find_line(&image).await?;
        // A save is followed by version hints, which would hide that a newer copy of the cluster has written a table.
        for topic in door::to_check(&image) {
            door::note_fork_once(self.broker, &self.saving.lake, topic).await?;
        }
        let store = self.saving.lake.store()?;
        let is_whole = self.is_chain_broken
            || image.saves.number >= self.whole.0 + CHAIN_MAX
            || now_ms - self.whole.1 >= WHOLE_MS;
        let (mut action, mut stored) = (self.saver.begin(&image, self.broker.fresh_uuid(), is_whole), None);
        loop {
            let event = match action {
                Action::Done(number) => return self.done(&store, number, stored).await,
                Action::Again(_) if self.broker.metadata.image().is_replaced() => {
                    let by = self.broker.metadata.image().saves.replaced_by.clone().unwrap_or_default();
                    tracing::error!("{}", saves::replaced(&by));
                    return Ok(());
                }
                Action::Again(why) => return Err(Conflict(why.into())),
                action => tokio::time::timeout(STEP, self.act(&store, action, &mut stored)).await,
            };
            let event = event.unwrap_or_else(|_| Err(Retry("the lake's store does not answer".into())))?;
            action = self.saver.on(&self.broker.metadata.image(), event);
        }
    }

    async fn act(
        &mut self,
        store: &Store,
        action: Action,
        stored: &mut Option<(Arc<Image>, Notes, bool)>,
    ) -> Result<Event, LakeError> {
        let namespace = self.line.clone();
        match action {
            Action::Propose(change) => {
                accepted(self.broker.metadata.propose(Command::Save(change)).await).map(|()| Event::Proposed)
            }
            Action::Read(number) => {
                let save = Save::load(store, &namespace, number).await?;
                accepted(self.broker.metadata.propose(Command::Many(Vec::new())).await)?;
                self.notes = save.as_ref().map(|save| save.notes.clone()).unwrap_or_default();
                Ok(Event::Read(save.map(|save| save.head)))
            }
            Action::Store { id, number, follows } => {
                let at_ms = self.broker.clock.now().wall_ms;
                *stored = Some(self.store(store, (id, number, follows), at_ms).await?);
                Ok(Event::Stored { at_ms })
            }
            Action::List | Action::Done(_) | Action::Again(_) => self.list(store).await.map(Event::Listed),
        }
    }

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
            Ok::<_, LakeError>(
                store.delete_all(&evidence::recent(self.broker, &self.saving.lake).await?, paths).await?,
            )
        };
        if let Err(why) = removal.await {
            tracing::info!("lake: the parts of a failed save stay for now: {why}");
        }
    }

    /// Adds the group offsets to `notes` if they are due. A save goes on without them, because releases wait for it.
    async fn add_offsets(&mut self, store: &Store, notes: &mut Notes) -> Result<(), LakeError> {
        let (now_ms, interval_ms) =
            (self.broker.clock.mono_ms(), self.broker.config.lake.offsets_interval_ms);
        let of_stop = self.saving.of_stop.lock().clone();
        notes.is_stopped = of_stop.as_ref().is_some_and(|stop| stop.is_last_broker);
        let of_stop = of_stop.and_then(|stop| stop.offsets);
        if now_ms < self.offsets_due_ms && of_stop.is_none() {
            return Ok(());
        }
        self.offsets_due_ms = now_ms + interval_ms.min(5_000);
        let offsets = match of_stop {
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
        if self
            .offsets
            .as_ref()
            .is_none_or(|last| (&last.groups, &last.marks) != (&offsets.groups, &offsets.marks))
        {
            let json = serde_json::to_vec(&offsets).map_err(|e| Refused(e.to_string()))?;
            notes.offsets.push(self.put_part(store, &json).await?);
            notes.offsets.drain(..notes.offsets.len().saturating_sub(OFFSETS_KEPT));
        }
        (self.offsets, self.offsets_due_ms) = (Some(offsets), now_ms + interval_ms);
        Ok(())
    }

    /// Returns the image and the notes that were stored, and whether the save is whole.
    async fn store(
        &mut self,
        store: &Store,
        (id, number, follows): (Uuid, u64, Option<Uuid>),
        at_ms: i64,
    ) -> Result<(Arc<Image>, Notes, bool), LakeError> {
        let (before, mut notes) = (self.last.take().filter(|_| follows.is_some()), self.notes.clone());
        if before.is_none() {
            self.saving.lake.store_of(&self.broker.metadata.image(), &self.line).await?;
            // What an earlier attempt has stored may be named by no save.
            self.remove_unnamed_parts(store).await;
            self.records.iter_mut().for_each(|records| records.part = None);
            (self.offsets, self.offsets_due_ms) = (None, 0);
        }
        self.add_offsets(store, &mut notes).await?;
        let image = self.broker.metadata.image();
        self.follow_records(&image).await?;
        notes.records.clear();
        for (at, name) in KEPT_TOPICS.into_iter().enumerate() {
            let Some(records) = self.records.get(at).filter(|records| !records.is_empty()) else {
                continue;
            };
            let part = match &records.part {
                Some(part) => part.clone(),
                None => {
                    let bytes = records.encode()?;
                    self.put_part(store, &bytes).await?
                }
            };
            self.records.get_mut(at).into_iter().for_each(|records| records.part = Some(part.clone()));
            notes.records.insert(name.into(), part);
        }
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
        let secret = self.saving.secret.clone();
        let (of, said) = (image.clone(), notes.clone());
        let encode =
            tokio::task::spawn_blocking(move || Save::encode(&head, &said, &of, before.as_deref(), &secret));
        let object = encode.await.map_err(|e| Retry(e.to_string()))??;
        crash_points::reached(crash_points::SAVE);
        self.put_save(store, number, object).await?;
        crash_points::reached(crash_points::SAVED);
        Ok((image, notes, follows.is_none()))
    }

    /// After a whole save, deletes old saves and parts.
    async fn done(
        &mut self,
        store: &Store,
        number: u64,
        stored: Option<(Arc<Image>, Notes, bool)>,
    ) -> Result<(), LakeError> {
        let Some((image, notes, is_whole)) = stored else { return Ok(()) };
        (self.last, self.notes) = (Some(image), notes);
        if !is_whole {
            return Ok(());
        }
        let (namespace, now) = (self.line.clone(), self.broker.clock.now());
        self.whole = (number, now.mono_ms);
        self.is_chain_broken = false;
        let (parts, numbers) =
            (store.list_all(&format::parts(&namespace)).await?, format::numbers(store, &namespace).await?);
        // Otherwise another cluster may have stored some of the parts, or name them.
        if numbers.iter().max() != Some(&number) {
            return Ok(());
        }
        let old = numbers
            .into_iter()
            .filter(|old| old + 2 * CHAIN_MAX < number)
            .map(|old| format::path(&namespace, old));
        let is_named = |path: &str| {
            self.notes.offsets.iter().chain(self.notes.records.values()).any(|name| path.ends_with(name))
        };
        let unused = parts
            .into_iter()
            .filter(|part| now.wall_ms - part.modified_ms >= PART_AGE_MS && !is_named(&part.path));
        let all: Vec<String> = old.chain(unused.map(|part| part.path)).collect();
        if all.is_empty() {
            return Ok(());
        }
        let evidence = evidence::fresh(self.broker, &self.saving.lake).await?;
        Ok(store.unless_denied(store.delete_all(&evidence, all).await)?)
    }
}

/// Copies the versions that have just been saved. Maintenance mends what this misses.
async fn copy_hints(broker: &Broker, lake: &Lake) {
    let (mut images, mut before) = (broker.metadata.images(), broker.metadata.image().saves.clone());
    while images.wait_for(|image| image.saves.id != before.id).await.is_ok() {
        let now = broker.metadata.image().saves.clone();
        let changed = now
            .tables
            .unshared(&before.tables)
            .filter(|(topic, table)| before.tables.get(*topic) != Some(table));
        let own: Vec<TopicId> =
            changed.map(|(topic, _)| *topic).filter(|topic| role::owns(broker, *topic)).collect();
        before = now;
        if let Some(store) = own.first().and_then(|_| lake.store().ok()) {
            let store = &store;
            let one = |topic| async move { _ = version_hint::mend(broker, lake, store, topic).await };
            futures::stream::iter(own).for_each_concurrent(HINTS_AT_ONCE, one).await;
        }
    }
}
