//! The schemas that this broker has got from registries and from data files.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use schemas::frame::Tag;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tiering::columns::{Framing, KnownSchema, RecordSide, SchemaName};

/// The cache is emptied once it is larger than this.
const CACHED_BYTES_MAX: usize = 32 << 20;
/// What a cached schema counts for besides its text.
const ENTRY_BYTES: usize = 1_000;
/// A time that is never recent, and can be subtracted from the present without overflow.
const LONG_AGO_MS: i64 = i64::MIN / 2;

#[derive(Clone)]
pub(in crate::table) struct CachedSchema {
    pub schema: Arc<KnownSchema>,
    /// When the registry was last asked for the schema.
    pub asked_ms: i64,
}

/// Which of a table's files are searched for schemas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SearchExtent {
    Sample,
    All,
}

/// What the broker has got from registries. Times are monotonic milliseconds.
#[derive(Default)]
pub struct SchemaCache {
    schemas: Mutex<BTreeMap<SchemaName, CachedSchema>>,
    /// Whether the registry has, or has had, a subject for a topic's keys or values.
    pub(in crate::table) subjects: Mutex<BTreeMap<(TopicId, RecordSide), bool>>,
    /// The topics whose files were searched for schemas that their registry lacks.
    pub(in crate::table) searched: Mutex<BTreeMap<TopicId, SearchExtent>>,
    /// The topics whose registry has had another schema under a known id.
    pub(in crate::table) replaced: Mutex<BTreeMap<TopicId, SchemaName>>,
    /// The HTTP client for a registry that is not the brokers' own.
    pub(in crate::table) outside: OnceLock<Result<reqwest::Client, String>>,
    /// For a lake in a folder: a store that is opened only to sign requests to AWS Glue.
    pub(in crate::table) glue: OnceLock<Arc<tiering::store::Store>>,
}

impl SchemaCache {
    pub(in crate::table) fn get(&self, name: &SchemaName) -> Option<CachedSchema> {
        self.schemas.lock().get(name).cloned()
    }

    /// Whether a topic's keys or values are known to have had a subject.
    pub(in crate::table) fn knows_subject(&self, topic: TopicId, side: RecordSide) -> bool {
        self.subjects.lock().get(&(topic, side)) == Some(&true)
    }

    pub fn has_replaced(&self, topic: TopicId) -> bool {
        self.replaced.lock().contains_key(&topic)
    }

    /// Forgets tables that no longer exist.
    pub(crate) fn retain(&self, is_there: impl Fn(&TopicId) -> bool) {
        self.subjects.lock().retain(|(topic, _), _| is_there(topic));
        self.searched.lock().retain(|topic, _| is_there(topic));
        self.replaced.lock().retain(|topic, _| is_there(topic));
    }

    /// Lets the next job that writes old rows again search all files, because other brokers may have added some since the last
    /// search.
    pub(crate) fn search_again(&self, topic: TopicId) {
        // Files are searched only for a larger extent than the noted one, and such a job asks for `All`.
        self.searched.lock().entry(topic).and_modify(|extent| *extent = SearchExtent::Sample);
    }

    /// Adds the key and value schemas with which a data file was decoded (its `framing`). They count as old, so that
    /// the registry is asked first.
    pub(in crate::table) fn add_all(&self, topic: TopicId, framing: &Framing) {
        for side in RecordSide::BOTH {
            for (name, schema) in &framing.side(side).known {
                // A schema that records named by a registry's id counts as a sign that the topic has had a subject.
                if matches!(name, SchemaName::Tag(Tag::Id(_) | Tag::Guid(_))) {
                    self.subjects.lock().insert((topic, side), true);
                }
                self.schemas
                    .lock()
                    .entry(name.clone())
                    .or_insert_with(|| CachedSchema { schema: schema.clone(), asked_ms: LONG_AGO_MS });
            }
        }
    }

    pub(in crate::table) fn keep(&self, name: &SchemaName, schema: &Arc<KnownSchema>, now_ms: i64) {
        let mut schemas = self.schemas.lock();
        if !schemas.contains_key(name) {
            let bytes: usize =
                schemas.values().map(|cached| cached.schema.source.bytes() + ENTRY_BYTES).sum();
            if bytes > CACHED_BYTES_MAX {
                schemas.clear();
                // What the searches of files have found is gone too.
                self.searched.lock().clear();
            }
        }

        schemas.insert(name.clone(), CachedSchema { schema: schema.clone(), asked_ms: now_ms });
    }
}
