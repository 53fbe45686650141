//! The registry's state: what replaying the records of `_schemas` gives.
//!
//! Another registry, such as Confluent's or Karapace, may have written them. A version that is `deleted` is soft-deleted: it is
//! hidden, but its id still gives its schema.
//!
//! Invariant: compaction of the records does not change the state, unless another registry gave an id to two schemas.

use crate::calls::{Draft, Reference, Setting, Version};
use crate::records::{Record, RecordKey};
use crate::shares::{OWNER_MEMBER, UsedShares};
use md5::{Digest, Md5};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The memory that a version takes apart from its record.
const ENTRY_BYTES: usize = 1_024;

/// Names one version of one subject.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionKey {
    pub subject: String,
    pub number: i32,
}

impl VersionKey {
    pub fn new(subject: &str, number: i32) -> VersionKey {
        VersionKey { subject: subject.into(), number }
    }
}

impl Version {
    pub(crate) fn key(&self) -> VersionKey {
        VersionKey::new(&self.subject, self.content.version)
    }
}

#[derive(Default)]
pub struct State {
    pub(crate) subjects: BTreeMap<String, BTreeMap<i32, Arc<Version>>>,
    pub(crate) settings: BTreeMap<(Setting, String), Map<String, Value>>,
    pub(crate) by_id: BTreeMap<i32, BTreeSet<VersionKey>>,
    pub(crate) by_guid: BTreeMap<String, BTreeSet<VersionKey>>,
    /// For each version, those that refer to it directly.
    pub(crate) referrers: BTreeMap<VersionKey, BTreeSet<VersionKey>>,
    /// A cache of the MD5 of a version's identity, a text that is equal for all spellings of its schema: plain, then
    /// normalised.
    pub(crate) digests: BTreeMap<VersionKey, [[u8; 16]; 2]>,
    /// The other bytes in which a key's JSON was written. Compaction compares bytes, so each needs its own tombstone, or its
    /// record would come back.
    spellings: BTreeMap<RecordKey, BTreeSet<Vec<u8>>>,
    /// What each key adds to `bytes`.
    sizes: BTreeMap<RecordKey, usize>,
    /// About how much memory it takes.
    pub bytes: usize,
    pub(crate) shares: UsedShares,
    /// The highest id of any record, also of a deleted one.
    pub(crate) highest_id: i32,
    /// Records that were skipped, because they are not a registry's or give an id to a second schema.
    pub skipped: usize,
}

/// The context of a subject such as `:.eu:orders-value`, and the rest of its name. Each context has its own ids.
pub fn context_of(subject: &str) -> (&str, &str) {
    let qualified = subject.strip_prefix(':').filter(|rest| rest.starts_with('.'));
    qualified.map_or((".", subject), |rest| rest.split_once(':').unwrap_or((rest, "")))
}

/// The context alone, which is `.` unless the subject names one.
pub(crate) fn context_name(subject: &str) -> &str {
    let (context, _) = context_of(subject);
    context
}

/// The subject that a reference names in a schema of `parent`. Without a context of its own, it has that of `parent`.
pub fn qualified(subject: &str, parent: &str) -> String {
    match (context_of(subject), context_name(parent)) {
        ((".", name), ".") => name.into(),
        ((".", name), context) => format!(":{context}:{name}"),
        _ => subject.into(),
    }
}

impl Reference {
    /// The version that it names in a schema of the subject `parent`.
    pub(crate) fn target(&self, parent: &str) -> VersionKey {
        VersionKey { subject: qualified(&self.subject, parent), number: self.version }
    }
}

/// The topic whose ACLs count for a subject.
pub fn topic_of(subject: &str) -> &str {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject)
}

/// A hash of a schema's content. For one without metadata and rules, it is the GUID that Confluent's registry gives it.
pub(crate) fn guid(draft: &Draft) -> String {
    let mut md5 = Md5::new_with_prefix(&draft.schema);
    for reference in &draft.references {
        md5.update(&reference.name);
        md5.update(&reference.subject);
        md5.update(reference.version.to_be_bytes());
    }
    for extra in [&draft.metadata, &draft.rule_set] {
        if !extra.is_null() {
            md5.update(extra.to_string());
        }
    }

    schemas::frame::uuid_text(md5.finalize().into())
}

#[derive(Clone, Copy)]
enum IndexChange {
    Add,
    Remove,
}

impl IndexChange {
    /// No empty set stays behind, so a key is in an index only while a version has it.
    fn apply<K: Ord>(self, index: &mut BTreeMap<K, BTreeSet<VersionKey>>, key: K, version: &VersionKey) {
        match self {
            IndexChange::Add => {
                index.entry(key).or_default().insert(version.clone());
            }
            IndexChange::Remove => {
                let Some(versions) = index.get_mut(&key) else { return };
                if versions.remove(version) && versions.is_empty() {
                    index.remove(&key);
                }
            }
        }
    }
}

fn json_object(bytes: &[u8]) -> Option<Map<String, Value>> {
    serde_json::from_slice(bytes).ok()
}

impl State {
    /// Adds the next record.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        if self.try_apply(key, value).is_none() {
            self.skipped += 1;
        }
    }

    /// `None` if the record is skipped.
    fn try_apply(&mut self, key_bytes: &[u8], value: Option<&[u8]>) -> Option<()> {
        let key = RecordKey::parse(key_bytes)?;

        match (&key, value) {
            (RecordKey::Schema(subject, number), Some(value)) => {
                self.insert_version(subject, *number, value)?
            }
            (RecordKey::Schema(subject, number), None) => self.remove_version(subject, *number),
            // A setting is the config or the mode of a subject, or of the whole registry if the subject is empty.
            (RecordKey::Setting(setting, subject), Some(value)) => {
                let mut members = json_object(value)?;
                // These describe the record, not the setting.
                members.retain(|name, member| {
                    !member.is_null() && !["subject", "offset", "ts", OWNER_MEMBER].contains(&name.as_str())
                });
                self.settings.insert((*setting, subject.clone()), members);
            }
            (RecordKey::Setting(setting, subject), None) => {
                self.settings.remove(&(*setting, subject.clone()));
            }
            (RecordKey::DeleteSubject(subject), Some(value)) => {
                let last_deleted = json_object(value)?.get("version")?.as_i64()?;
                for version in self.subjects.get_mut(subject).into_iter().flat_map(BTreeMap::values_mut) {
                    if i64::from(version.content.version) <= last_deleted {
                        Arc::make_mut(version).deleted = true;
                    }
                }
            }
            (RecordKey::ClearSubject(subject), Some(_)) => self.forget_soft_deleted(subject),
            _ => {}
        }

        if matches!(key, RecordKey::Schema(..) | RecordKey::Setting(..)) {
            self.track_key(key.clone(), key_bytes, value.map(<[u8]>::len));
            self.shares.charge(&key, value, self.sizes.get(&key).copied().unwrap_or(0));
        }
        Some(())
    }

    /// `None` if the value is malformed, or its id belongs to another schema.
    fn insert_version(&mut self, subject: &str, number: i32, value: &[u8]) -> Option<()> {
        let mut version: Version = serde_json::from_slice(value).ok()?;
        version.subject = subject.into();
        version.content.version = number;

        // Two writers gave out one id. As in Confluent's registry the first stays, because records were written with it.
        let holder = self.holder_of_id(version.content.id, subject);
        if holder.is_some_and(|first| first.content.schema != version.content.schema) {
            return None;
        }
        if version.guid.is_empty() {
            version.guid = guid(&version.content);
        }

        self.remove_version(subject, number);
        self.update_indexes(&version, IndexChange::Add);
        self.highest_id = self.highest_id.max(version.content.id);
        self.subjects.entry(subject.into()).or_default().insert(number, Arc::new(version));
        Some(())
    }

    /// An empty subject means all subjects.
    fn forget_soft_deleted(&mut self, subject: &str) {
        let deleted: Vec<_> = self
            .subjects
            .values()
            .flat_map(BTreeMap::values)
            .filter(|version| version.deleted && (subject.is_empty() || version.subject == subject))
            .cloned()
            .collect();

        for version in deleted {
            self.remove_version(&version.subject, version.content.version);
        }
    }

    /// Keeps `bytes`, `sizes` and `spellings` up to date after a record. A tombstone has no `value_len`.
    fn track_key(&mut self, key: RecordKey, key_bytes: &[u8], value_len: Option<usize>) {
        self.bytes -= self.sizes.remove(&key).unwrap_or(0);

        let Some(value_len) = value_len else {
            if let Some(spellings) = self.spellings.get_mut(&key) {
                spellings.remove(key_bytes);
            }
            return;
        };
        // `key.bytes()` is the spelling that this registry writes, which `tombstones` always includes.
        if key.bytes() != key_bytes && self.spellings.entry(key.clone()).or_default().insert(key_bytes.into())
        {
            self.bytes += key_bytes.len();
        }

        // The key counts several times, because each index has a copy of its subject.
        let size = value_len + 8 * key_bytes.len() + ENTRY_BYTES;
        self.bytes += size;
        self.sizes.insert(key, size);
    }

    fn update_indexes(&mut self, version: &Version, change: IndexChange) {
        let key = version.key();
        change.apply(&mut self.by_id, version.content.id, &key);
        change.apply(&mut self.by_guid, version.guid.clone(), &key);
        for reference in &version.content.references {
            change.apply(&mut self.referrers, reference.target(&version.subject), &key);
        }
    }

    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(version) = self.subjects.get_mut(subject).and_then(|versions| versions.remove(&number))
        else {
            return;
        };

        self.update_indexes(&version, IndexChange::Remove);
        self.digests.remove(&VersionKey::new(subject, number));
        if self.subjects.get(subject).is_some_and(BTreeMap::is_empty) {
            self.subjects.remove(subject);
        }
    }

    /// The records that delete a key for good.
    pub(crate) fn tombstones(&self, key: &RecordKey) -> Vec<Record> {
        let other_spellings = self.spellings.get(key).into_iter().flatten().cloned();
        other_spellings.chain([key.bytes()]).map(|key| Record { key, value: None }).collect()
    }

    /// A version that has this id in the context of `subject`.
    pub(crate) fn holder_of_id(&self, id: i32, subject: &str) -> Option<&Arc<Version>> {
        let context = context_name(subject);
        let key = self.by_id.get(&id)?.iter().find(|key| context_name(&key.subject) == context)?;
        self.version_at(key)
    }

    pub(crate) fn version_at(&self, key: &VersionKey) -> Option<&Arc<Version>> {
        self.subjects.get(&key.subject)?.get(&key.number)
    }
}
