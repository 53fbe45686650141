//! Finds the data files of one Iceberg table, in its folder and in `lost+found/`, and checks each of them.
//!
//! A file is *listed* if the committed version's manifests name it. `lost+found/` has the files whose rows a restore left out.
//! The purposes `LostAndFound` and `Stray` make a new topic from those, or from an unknown folder, and have only the files to go
//! by. A *sweep* removes orphan files, but none whose path is in a job's `attempts`.

use super::choose::FileStanding;
use super::remains::MetadataRemains;
use super::{RepairJob, RepairPurpose, stray};
use crate::table::removal::door::restored_history;
use futures::{StreamExt, stream};
use metadata::{COLUMN_ID_FIRST, LakeTable};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Damaged};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::{self, ArrangedFileName, OrderedFileName};
use tiering::repair::{self, InspectedFile};
use tiering::store::ListedObject;

const FILES_AT_ONCE: usize = 4;

/// A sound file of the topic.
#[derive(Clone)]
pub(super) struct CandidateFile {
    pub file: InspectedFile,
    pub standing: FileStanding,
    pub modified_ms: i64,
}

/// What is left of one Iceberg table: of its metadata, and of its data files.
#[derive(Default)]
pub(super) struct TableFolder {
    pub remains: MetadataRemains,
    pub candidates: Vec<CandidateFile>,
    /// The listed files that are missing or damaged.
    pub lost: Vec<DataFile>,
    /// By their URIs, the files that cannot be used, and why.
    pub unusable: BTreeMap<String, String>,
}

impl TableFolder {
    /// Whether all files of an append day are known, and sound.
    pub fn is_whole_on(&self, day: i32) -> bool {
        self.remains.lists_all && self.lost.iter().all(|file| file.day != day)
    }

    /// Whether some of the table's metadata, or a listed file, is missing or damaged.
    pub fn is_broken(&self) -> bool {
        !self.remains.faults.is_empty()
    }
}

/// Whether a file reaches past the committed offsets.
pub(super) fn is_uncommitted(table: &LakeTable, file: &InspectedFile) -> bool {
    file.spans.iter().any(|span| table.offsets.get(&span.partition) < Some(&span.end))
}

fn is_data_file(object: &ListedObject) -> bool {
    OrderedFileName::parse(&object.path).is_some() || ArrangedFileName::parse(&object.path).is_some()
}

impl RepairJob<'_> {
    /// Keeps sweeps from the files that the table's folders have now, for as long as the job lasts.
    pub(super) async fn hold_files(&self, table: &LakeTable) -> Result<(), LakeError> {
        for location in table.beside().map(|(_, location, _)| location).chain([&table.location]) {
            let objects = self.job.store.list_all(location).await?;
            self.job.attempts.lock().extend(objects.into_iter().map(|object| object.path));
        }
        // A sweep that began earlier may still remove some. It has this slot until it ends.
        self.job.lake.pool.maintenance_slot().await.map(drop).ok_or(LakeError::Stopped)
    }

    /// Reads the folder of `own`, which is `table` itself, its dead letters or its `<table>_log`.
    pub(super) async fn folder(
        &mut self,
        table: &LakeTable,
        own: &LakeTable,
    ) -> Result<TableFolder, LakeError> {
        let store = self.job.store.clone();
        let mut folder = TableFolder::default();
        let mut objects = store.list_all(&own.location).await?;
        if self.purpose == RepairPurpose::LostAndFound {
            objects = self.late_files(own, objects).await?;
        }
        if !self.purpose.has_only_files() {
            folder.remains = MetadataRemains::read(&store, own, &objects).await?;
            // Adds a fault if an older snapshot cannot be read. `sound_metadata` has the objects that were read before.
            folder.remains.check_history(&store, &mut self.sound_metadata).await?;
        }

        objects.extend(store.list_all(&layout::lost_and_found(&own.location)).await?);
        objects.retain(is_data_file);
        self.inspect_all(&objects).await?;
        let topics = self.topics_of_files(table, &objects);

        let mut lost = folder.remains.listed.clone();
        for object in objects {
            let uri = store.uri(&object.path);
            let file = self.sound_file_of(&topics, &object);
            match file.and_then(|file| self.candidate(table, own, &folder.remains, &object, file)) {
                Ok(candidate) => {
                    lost.remove(&uri);
                    folder.candidates.push(candidate);
                }
                Err(why) => {
                    folder.unusable.insert(uri, why);
                }
            }
        }

        for (uri, file) in lost {
            let why = folder.unusable.get(&uri).map_or("it is missing", String::as_str);
            folder.remains.faults.push(format!("{uri}: {why}"));
            folder.lost.push(file);
        }
        Ok(folder)
    }

    /// Those of a table's `objects` that have arrived after a restore left their rows out, and that no sweep has moved yet.
    async fn late_files(
        &self,
        table: &LakeTable,
        objects: Vec<ListedObject>,
    ) -> Result<Vec<ListedObject>, LakeError> {
        let store = &self.job.store;
        let history = restored_history(&self.job.broker.metadata.image(), store, self.job.topic).await?;
        // There is no history if the cluster was never restored, or the table was dropped.
        let Some(history) = history else { return Ok(Vec::new()) };
        let listed = MetadataRemains::read(store, table, &objects).await?.listed;

        let mut late = Vec::new();
        for object in objects {
            if !listed.contains_key(&store.uri(&object.path)) && history.abandons(store, &object).await? {
                late.push(object);
            }
        }
        Ok(late)
    }

    /// Reads the objects that are not in `self.inspected` yet, and notes there what each has or why it is damaged. No
    /// sweep that begins from now on removes them.
    async fn inspect_all(&mut self, objects: &[ListedObject]) -> Result<(), LakeError> {
        let unread: Vec<_> =
            objects.iter().filter(|object| !self.inspected.contains_key(&object.path)).collect();
        self.job.attempts.lock().extend(unread.iter().map(|object| object.path.clone()));

        // Nothing is written, so the work needs neither a location nor columns.
        let columns = Default::default();
        let work = self.job.work("", &columns);
        let inspect = |object| async move { (object, repair::inspect(work, object).await) };
        let mut results = stream::iter(unread).map(inspect).buffered(FILES_AT_ONCE);
        while let Some((object, result)) = results.next().await {
            self.may_go_on()?;
            let verdict = match result {
                Err(Damaged(why)) => Err(why.without_place(&work.store.uri(&object.path)).to_string()),
                sound => Ok(sound?),
            };
            self.inspected.insert(object.path.clone(), verdict);
        }
        Ok(())
    }

    /// The ids of the topics whose files belong to the table.
    fn topics_of_files(&self, table: &LakeTable, objects: &[ListedObject]) -> BTreeSet<String> {
        // A table that was made from another one has copied files, whose footers still name the former topic.
        if self.purpose != RepairPurpose::Stray {
            return table
                .repair
                .former_topics
                .iter()
                .chain([&self.job.topic])
                .map(ToString::to_string)
                .collect();
        }

        // `lost+found/` may also have files of an earlier table at this place.
        let at_home = objects.iter().filter(|object| layout::location_of(&object.path) == table.location);
        at_home.filter_map(|object| self.inspected.get(&object.path)?.as_ref().ok()?.topic.clone()).collect()
    }

    /// What was read of an object. The error says why it is not a sound file of one of `topics`.
    fn sound_file_of(
        &self,
        topics: &BTreeSet<String>,
        object: &ListedObject,
    ) -> Result<InspectedFile, String> {
        let file = self.inspected.get(&object.path).ok_or("it was not read")?.clone()?;
        match file.topic.as_ref().filter(|id| !topics.is_empty() && !topics.contains(*id)) {
            Some(_) if self.purpose == RepairPurpose::LostAndFound => Err(format!(
                "it is of another topic; see `lipno lake repair NEW --from-folder {}`",
                layout::lost_and_found(stray::home(layout::location_of(&object.path)))
            )),
            Some(theirs) => Err(format!("it is of another topic, whose id is {theirs}")),
            None => Ok(file),
        }
    }

    /// Judges how sure it is that a sound file belongs to the table `own`. The error says why it cannot be used.
    /// `Listed` is the surest, then `Unlisted` (it was replaced, or its manifest is lost), then `Doubtful`.
    fn candidate(
        &self,
        table: &LakeTable,
        own: &LakeTable,
        remains: &MetadataRemains,
        object: &ListedObject,
        mut file: InspectedFile,
    ) -> Result<CandidateFile, String> {
        // The path that the file had before any move to `lost+found/`.
        let home = object.path.strip_prefix(&layout::lost_and_found("")).unwrap_or(&object.path);
        // It is in `lost+found/`, or an earlier repair has left it out of the table and `kept` it.
        let is_aside = layout::location_of(&object.path) != own.location || table.repair.kept.contains(home);
        let standing = match remains.listed.get(&self.job.store.uri(home)) {
            Some(listed) if (listed.bytes, listed.rows) != (file.entry.bytes, file.entry.rows) => {
                return Err("it is not the file that its manifest describes".into());
            }
            Some(listed) => {
                file.entry = DataFile { path: file.entry.path, ..listed.clone() };
                FileStanding::Listed
            }
            None if is_aside || self.purpose == RepairPurpose::LostAndFound => FileStanding::Doubtful,
            None if self.purpose != RepairPurpose::Stray && is_uncommitted(table, &file) => {
                FileStanding::Doubtful
            }
            None => FileStanding::Unlisted,
        };

        // Columns are committed before the first file has them. From files alone, no typed column is taken.
        let image = self.job.broker.metadata.image();
        let columns = image.lake.get(&self.job.topic).map_or(&table.columns, |newest| &newest.columns);
        let next_id = columns.last().map_or(COLUMN_ID_FIRST, |column| column.id + 1);
        let has_unknown = file.entry.value_counts.keys().any(|id| *id >= next_id);
        if has_unknown && standing != FileStanding::Listed && !self.purpose.has_only_files() {
            return Err("it has columns that the table never had".into());
        }
        Ok(CandidateFile { file, standing, modified_ms: object.modified_ms })
    }
}
