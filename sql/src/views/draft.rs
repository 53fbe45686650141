//! What only one session sees: the changes of its open transaction, and its temporary tables.

use super::machine::edit::Edit;
use super::rights::Need;
use super::{Definition, ViewsState};
use crate::engine::held::HeldRows;
use crate::error::Result;
use crate::{clock, names};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Default)]
pub struct Draft {
    pub(super) edits: Vec<Edit>,
    /// The rights that its statements have needed. They are checked again when it commits.
    pub(super) needs: BTreeSet<Need>,
    /// By a table's serial, its rows that are in no topic.
    pub rows: BTreeMap<String, Vec<Arc<HeldRows>>>,
    /// The temporary tables and views that earlier transactions have made.
    pub(super) temporary: BTreeMap<String, Arc<Definition>>,
}

impl Draft {
    /// The catalog as this session sees it.
    pub fn over(&self, mut state: Arc<ViewsState>) -> Result<Arc<ViewsState>> {
        for (key, definition) in &self.temporary {
            Arc::make_mut(&mut state).definitions.insert(key.clone(), (**definition).clone());
        }
        for edit in &self.edits {
            Arc::make_mut(&mut state).edit(edit, clock::now_ms())?;
        }
        Ok(state)
    }

    /// The names that its renamed relations still have for all other sessions.
    pub fn old_names(&self) -> impl Iterator<Item = &str> {
        self.needs.iter().filter(|need| need.operation == "Read").map(|need| need.key.as_str())
    }

    pub fn is_pending(&self) -> bool {
        !self.edits.is_empty() || !self.needs.is_empty()
    }

    /// Whether other sessions see something else under this key.
    pub(super) fn has_changed(&self, key: &str) -> bool {
        let schema = names::key(names::schema_of(key), "");
        self.needs.iter().any(|need| need.key == key || need.key == schema) || names::is_temporary(key)
    }

    pub fn has_temporary(&self) -> bool {
        !self.temporary.is_empty()
            || self.edits.iter().flat_map(Edit::keys).any(|key| names::is_temporary(&key))
    }
}
