//! Reads the topics whose records are in the save itself: schemas, views and scheduled tables.

use super::inventory::unless_lost;
use super::source::Source;
use lake::jobs::saves::gather::SQL_TOPIC;
use lake::jobs::saves::newest::SaveReader;
use lake::jobs::saves::records::{SavedRecord, decode};
use lake::table::saves::format;
use metadata::{Image, Topic};
use protocol::ids::TopicId;
use serde_json::Value;
use std::collections::BTreeSet;
use tiering::LakeError;

pub struct KeptTopic {
    /// The part that the records are from.
    pub part: String,
    pub records: Vec<SavedRecord>,
    /// Set if the part is of an earlier save: the offset from which records are lost.
    pub lost_from: Option<i64>,
}

/// If the save's own part is lost, that of the nearest save stands in. `None` if there is none. `tables` has the restored versions.
pub async fn read(
    reader: &SaveReader,
    source: &Source,
    tables: &Image,
    topic: &Topic,
    warnings: &mut Vec<String>,
) -> Result<Option<KeptTopic>, LakeError> {
    let name = &topic.name;
    let own = &source.save;
    // Later ones come first, because they have the schemas of all saved rows.
    let saves = std::iter::once(own).chain(source.successors()).chain(&source.earlier);
    let mut tried = BTreeSet::new();

    for save in saves.filter(|save| save.image.topics.contains_key(&topic.id)) {
        let Some(part) = save.notes.records.get(name).filter(|part| tried.insert(*part)) else { continue };
        let bytes = unless_lost(format::part(&reader.store, &reader.namespace, part).await)?;
        let Some(mut records) = bytes.and_then(|bytes| decode(&bytes)) else { continue };

        let number = save.head.number;
        if number != own.head.number {
            warnings.push(format!(
                "the saved records of {name} are missing or damaged, so it gets those of save {number}"
            ));
        }
        let lost_from = (number < own.head.number).then(|| records.last().map_or(0, |last| last.offset + 1));
        if name == SQL_TOPIC {
            records = with_restored_runs(tables, records, warnings);
        }
        return Ok(Some(KeptTopic { part: part.clone(), records, lost_from }));
    }

    warnings.push(format!("the saved records of {name} are missing or damaged, so it is empty"));
    Ok(None)
}

/// Leaves out the runs of scheduled tables whose rows are lost, so that they are repeated, and takes the positions of the
/// others back to the ends of their sources, where new records get the offsets of lost ones.
fn with_restored_runs(
    saved: &Image,
    mut all: Vec<SavedRecord>,
    warnings: &mut Vec<String>,
) -> Vec<SavedRecord> {
    let mut repeated = BTreeSet::new();
    let end =
        |topic: Option<TopicId>, partition: i32| saved.lake.get(&topic?)?.offsets.get(&partition).copied();
    all.retain_mut(|r| {
        let name = r.key.as_deref().and_then(|key| str::from_utf8(key).ok()?.strip_prefix("run/"));
        let run = r.value.as_deref().and_then(|value| serde_json::from_slice::<Value>(value).ok());
        let Some((name, mut run)) = name.zip(run) else { return true };
        let [from, to] =
            ["/offsets/start", "/offsets/end"].map(|at| run.pointer(at).and_then(Value::as_i64).unwrap_or(0));
        if repeated.contains(name) || (from < to && end(saved.names.get(name).copied(), 0) < Some(to)) {
            repeated.insert(name.to_string());
            return false;
        }
        let source = run.pointer("/position/topic_id").and_then(Value::as_str);
        let source = saved.lake.keys().copied().find(|id| source == Some(&id.to_string()));
        for (partition, offset) in
            run.pointer_mut("/position/offsets").and_then(Value::as_object_mut).into_iter().flatten()
        {
            let end = partition.parse().ok().and_then(|partition| end(source, partition)).unwrap_or(0);
            *offset = offset.as_i64().map_or(end, |offset| offset.min(end)).into();
        }
        r.value = Some(run.to_string().into_bytes());
        true
    });
    warnings.extend(
        repeated
            .iter()
            .map(|name| format!("scheduled table {name} repeats its last runs, because their rows are lost")),
    );
    all
}
