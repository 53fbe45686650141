//! Infers structs, lists and maps from the survey of values that had no such column.
//!
//! Invariants:
//! - The result is a pure function of the survey, including its order.
//! - There is no container without a column in it, so empty arrays and objects decide nothing.
//! - Elements of mixed types are text.
//!
//! Called by `infer`.

use super::decide::{self, Options};
use super::keys::{Keys, SHARE, is_made_up};
use super::kind::Kind;
use super::list::NewColumn;
use super::names::Names;
use super::observed::{Counts, Observed, Sort};
use super::path::{ELEMENT, IN_ARRAY, IN_OBJECT, KEY, VALUE};
use std::collections::BTreeMap;

/// What was seen at a path and below it.
#[derive(Clone, Default)]
pub(super) struct Survey {
    pub counts: Counts,
    /// By key: when it was first seen, and what it held.
    below: BTreeMap<String, (usize, Survey)>,
}

impl Survey {
    pub fn of(observed: &Observed) -> Survey {
        let mut all = Survey::default();
        for (order, s) in observed.seen.iter().enumerate() {
            let at = s.path.iter().fold(&mut all, |at, key| {
                &mut at.below.entry(key.clone()).or_insert_with(|| (order, Survey::default())).1
            });
            at.counts = at.counts.plus(&s.counts);
        }
        all
    }

    pub fn at<K: AsRef<str>>(&self, path: &[K]) -> Option<&Survey> {
        path.iter().try_fold(self, |at, key| at.below.get(key.as_ref()).map(|(_, below)| below))
    }

    fn add(&mut self, other: &Survey) {
        self.counts = self.counts.plus(&other.counts);
        for (key, (order, below)) in &other.below {
            self.below.entry(key.clone()).or_insert_with(|| (*order, Survey::default())).1.add(below);
        }
    }

    /// The keys below it, which came in so many objects.
    pub fn keys(&self, objects: u64) -> Keys<'_> {
        let mut keys = Keys { objects, ..Keys::default() };
        self.below.iter().for_each(|(key, (_, below))| keys.add(key, 0, below.counts.total()));
        keys
    }

    /// Its values with the containers among them as text.
    pub fn as_text(&self) -> Counts {
        let mut all = self.counts;
        all.add(Sort::Json, u32::try_from(all.sum(&[Sort::Array, Sort::Struct])).unwrap_or(u32::MAX));
        all
    }
}

fn named(key: &str, c: NewColumn) -> NewColumn {
    NewColumn { name: key.into(), path: vec![key.into()], ..c }
}

pub(super) struct Inferrer {
    pub options: Options,
    /// The records of the batch.
    pub objects: u64,
    /// How many more columns may be made.
    pub room: usize,
}

impl Inferrer {
    /// Whether a key is frequent enough for a field.
    pub fn is_wanted(&self, key: &str, s: &Survey) -> bool {
        let count = s.counts.total();
        if is_made_up(key) { count >= 3 && count * 2 >= self.objects } else { count * SHARE >= self.objects }
    }

    /// A column with this key for the values. Its name is left to the caller. `is_strict`: no text column can be beside it.
    pub fn column(&mut self, key: &str, s: &Survey, is_strict: bool) -> Option<NewColumn> {
        let (arrays, objects) = (s.counts.get(Sort::Array), s.counts.get(Sort::Struct));
        let all = s.as_text().deciding();
        let is_container = if is_strict { arrays.max(objects) == all } else { arrays.max(objects) * 2 > all };
        let mut new = match all > 0 && is_container {
            true => self.container(s)?,
            false if s.as_text().values() == 0 => return None,
            false => {
                let (t, has_text) = decide::first(&s.as_text(), self.options);
                self.room = self.room.checked_sub(1)?;
                if has_text && is_strict { NewColumn::default() } else { t.into() }
            }
        };
        new.path = vec![key.to_string()];
        Some(new)
    }

    /// A list, if most of the values are arrays, or else a struct or a map. Its name and path are left to the caller.
    pub fn container(&mut self, s: &Survey) -> Option<NewColumn> {
        let (kind, children) = if s.counts.get(Sort::Array) >= s.counts.get(Sort::Struct) {
            (Kind::List, vec![named(ELEMENT, self.column(ELEMENT, s.at(&[IN_ARRAY, ELEMENT])?, true)?)])
        } else {
            let members = s.at(&[IN_OBJECT])?;
            if members.keys(s.counts.get(Sort::Struct)).is_only_map() {
                return self.map(members);
            }
            (Kind::Struct, self.fields(&members.below))
        };
        self.room = self.room.saturating_sub(1);
        (!children.is_empty()).then(|| NewColumn { kind, children, ..NewColumn::default() })
    }

    /// A map for the keys below `members`. Its name and path are left to the caller.
    pub fn map(&mut self, members: &Survey) -> Option<NewColumn> {
        let mut values = Survey::default();
        members.below.values().for_each(|(_, below)| values.add(below));
        let children =
            vec![named(KEY, NewColumn::default()), named(VALUE, self.column(VALUE, &values, true)?)];
        self.room = self.room.saturating_sub(1);
        Some(NewColumn { kind: Kind::Map, children, ..NewColumn::default() })
    }

    fn fields(&mut self, members: &BTreeMap<String, (usize, Survey)>) -> Vec<NewColumn> {
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|(_, (order, _))| *order);
        // Within a rare container, a field is rare only if few of its objects have it.
        let most = members.iter().map(|(_, (_, s))| s.counts.total()).max().unwrap_or(0);
        let (mut names, mut out) = (Names::new(std::iter::empty()), Vec::new());
        for (key, (_, s)) in members {
            let is_wanted = self.is_wanted(key, s) || (!is_made_up(key) && s.counts.total() == most);
            if let Some(new) = is_wanted.then(|| self.column(key, s, false)).flatten() {
                out.push(NewColumn { name: names.primary(&new.path), ..new });
            }
        }
        out
    }
}
