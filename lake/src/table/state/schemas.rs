//! The schemas that this broker has got from registries and from data files.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use schemas::frame::Tag;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tiering::columns::{Framing, Known, Name, Side};
const CACHED_BYTES_MAX: usize = 32 << 20;

/// Which of a table's files are searched for schemas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    Sample,
    All,
}

/// What the broker has got from registries. Times are monotonic milliseconds.
#[derive(Default)]
pub struct SchemaCache {
    /// Each with when it was last asked for.
    pub(in crate::table) schemas: Mutex<BTreeMap<Name, (Arc<Known>, i64)>>,
    pub(in crate::table) subjects: Mutex<BTreeMap<(TopicId, Side), bool>>,
    /// The topics whose files were searched for schemas that their registry lacks.
    pub(in crate::table) searched: Mutex<BTreeMap<TopicId, Extent>>,
    /// The topics whose registry has had another schema under a known id.
    pub(in crate::table) replaced: Mutex<BTreeMap<TopicId, Name>>,
    pub(in crate::table) outside: OnceLock<Result<reqwest::Client, String>>,
    pub(in crate::table) glue: OnceLock<Arc<tiering::store::Store>>,
}

impl SchemaCache {
    pub fn has_replaced(&self, topic: TopicId) -> bool {
        self.replaced.lock().contains_key(&topic)
    }

    /// Forgets tables that no longer exist.
    pub(crate) fn retain(&self, is_there: impl Fn(&TopicId) -> bool) {
        self.subjects.lock().retain(|(topic, _), _| is_there(topic));
        self.searched.lock().retain(|topic, _| is_there(topic));
        self.replaced.lock().retain(|topic, _| is_there(topic));
    }

    /// Lets the next old rows search all files again, because other brokers may have written some since the last search.
    pub(crate) fn search_again(&self, topic: TopicId) {
        self.searched.lock().entry(topic).and_modify(|extent| *extent = Extent::Sample);
    }

    /// Adds the schemas of a file. They count as old, so that the registry is asked first.
    pub(in crate::table) fn add_all(&self, topic: TopicId, framing: &Framing) {
        for side in Side::BOTH {
            for (name, schema) in &framing.side(side).known {
                if matches!(name, Name::Tag(Tag::Id(_) | Tag::Guid(_))) {
                    self.subjects.lock().insert((topic, side), true);
                }
                self.schemas.lock().entry(name.clone()).or_insert_with(|| (schema.clone(), i64::MIN / 2));
            }
        }
    }

    pub(in crate::table) fn keep(&self, name: &Name, schema: &Arc<Known>, now_ms: i64) {
        let mut all = self.schemas.lock();
        if !all.contains_key(name)
            && all.values().map(|(known, _)| known.source.bytes() + 1_000).sum::<usize>() > CACHED_BYTES_MAX
        {
            all.clear();
            self.searched.lock().clear();
        }
        all.insert(name.clone(), (schema.clone(), now_ms));
    }
}
