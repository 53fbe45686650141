//! Infers structs, lists and maps from the survey of values that had no such column.
//!
//! The *survey* counts values by their path of keys and by class. Arrays count as `Array`, with their elements below the reserved
//! key `IN_ARRAY`, and objects as `Struct`, with their members below `IN_OBJECT`. A *made-up* key is an id or an address.
//!
//! Invariants:
//! - The result is a pure function of the survey, including its order.
//! - There is no container without a column in it, so empty arrays and objects decide nothing.
//! - Elements of mixed types are text.
//!
//! Called by `infer`.

use super::decide::{self, InferenceOptions};
use super::keys::{ObjectKeys, SHARE, is_made_up};
use super::kind::ColumnKind;
use super::list::NewColumn;
use super::names::ColumnNames;
use super::observed::{ObservedValues, SortCounts, ValueSort};
use super::path::{ELEMENT, IN_ARRAY, IN_OBJECT, KEY, VALUE};
use std::collections::BTreeMap;

/// What was seen at a path and below it.
#[derive(Clone, Default)]
pub(super) struct PathSurvey {
    pub counts: SortCounts,
    /// The rank of this path in the order of first sight, which becomes the order of a struct's fields.
    first_seen: usize,
    below: BTreeMap<String, PathSurvey>,
}

impl PathSurvey {
    /// Arranges the observed paths as a tree.
    pub fn of(observed: &ObservedValues) -> PathSurvey {
        let mut root = PathSurvey::default();
        for (rank, seen) in observed.seen.iter().enumerate() {
            let mut node = &mut root;
            for key in &seen.path {
                node = node.child_or_new(key, rank);
            }
            node.counts = node.counts.plus(&seen.counts);
        }
        root
    }

    fn child_or_new(&mut self, key: &str, first_seen: usize) -> &mut PathSurvey {
        self.below
            .entry(key.to_string())
            .or_insert_with(|| PathSurvey { first_seen, ..PathSurvey::default() })
    }

    /// The part of the survey that these keys lead to.
    pub fn at<K: AsRef<str>>(&self, path: &[K]) -> Option<&PathSurvey> {
        path.iter().try_fold(self, |node, key| node.below.get(key.as_ref()))
    }

    /// Adds the counts of another survey, at every level.
    fn merge(&mut self, other: &PathSurvey) {
        self.counts = self.counts.plus(&other.counts);
        for (key, child) in &other.below {
            self.child_or_new(key, child.first_seen).merge(child);
        }
    }

    /// The keys directly below this path, which came in so many objects.
    pub fn keys(&self, objects: u64) -> ObjectKeys<'_> {
        let mut keys = ObjectKeys { objects, ..ObjectKeys::default() };
        for (key, child) in &self.below {
            // The 0 leaves out the types of the values, which do not matter for the choice between a struct and a map.
            keys.add(key, 0, child.counts.total());
        }
        keys
    }

    /// The values at this path, with the arrays and objects among them counted as JSON text.
    pub fn as_text(&self) -> SortCounts {
        let containers = self.counts.sum(&[ValueSort::Array, ValueSort::Struct]);
        let mut counts = self.counts;
        counts.add(ValueSort::Json, u32::try_from(containers).unwrap_or(u32::MAX));
        counts
    }
}

/// The kind of container that a column is in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChildPlace {
    /// A text column can be beside it, so its type need only hold most values.
    InStruct,
    /// No column can be beside it, so its type must hold all values.
    InListOrMap,
}

/// Infers containers and the columns in them, up to a limit.
pub(super) struct ContainerInferrer {
    pub options: InferenceOptions,
    /// How many of the batch's rows decoded.
    pub objects: u64,
    /// How many more columns may be made.
    pub room: usize,
}

impl ContainerInferrer {
    /// Whether a key is frequent enough for a field: once in `SHARE` rows, or once in two if it is made up.
    pub fn is_common_enough(&self, key: &str, survey: &PathSurvey) -> bool {
        let count = survey.counts.total();
        if is_made_up(key) { count >= 3 && count * 2 >= self.objects } else { count * SHARE >= self.objects }
    }

    /// A column with this key for the surveyed values; `None` without values or room. Its name is left to the caller.
    pub fn column(&mut self, key: &str, survey: &PathSurvey, place: ChildPlace) -> Option<NewColumn> {
        let counts = survey.as_text();
        // Values such as `n/a` have no say.
        let total = counts.deciding();
        let containers = survey.counts.get(ValueSort::Array).max(survey.counts.get(ValueSort::Struct));
        let is_container = match place {
            ChildPlace::InStruct => containers * 2 > total,
            ChildPlace::InListOrMap => containers == total,
        };

        let column =
            if total > 0 && is_container { self.container(survey)? } else { self.scalar(&counts, place)? };
        Some(NewColumn { path: vec![key.to_string()], ..column })
    }

    /// A column that is no container; `None` without values or room.
    fn scalar(&mut self, counts: &SortCounts, place: ChildPlace) -> Option<NewColumn> {
        if counts.values() == 0 {
            return None;
        }
        self.room = self.room.checked_sub(1)?;

        // `needs_text`: the chosen type does not hold all values.
        let choice = decide::first_type(counts, self.options);
        if choice.needs_text && place == ChildPlace::InListOrMap {
            Some(NewColumn::text())
        } else {
            Some(choice.column_type.into())
        }
    }

    /// A list, if most of the values are arrays, or else a struct or a map. Its name and path are left to the caller.
    pub fn container(&mut self, survey: &PathSurvey) -> Option<NewColumn> {
        let objects = survey.counts.get(ValueSort::Struct);
        if survey.counts.get(ValueSort::Array) >= objects {
            let element = self.column(ELEMENT, survey.at(&[IN_ARRAY, ELEMENT])?, ChildPlace::InListOrMap)?;
            return self.container_around(ColumnKind::List, vec![element.into_child(ELEMENT)]);
        }

        let members = survey.at(&[IN_OBJECT])?;
        // A map is chosen if the keys are made up or seldom repeat. If there are also keys that most objects have,
        // nearly every object must bring a new one, because those would lose their own types in a map.
        if members.keys(objects).is_only_map() {
            return self.map(members);
        }

        let fields = self.fields(members);
        self.container_around(ColumnKind::Struct, fields)
    }

    /// A map for the keys below `members`. Its name and path are left to the caller.
    pub fn map(&mut self, members: &PathSurvey) -> Option<NewColumn> {
        let mut values = PathSurvey::default();
        for member in members.below.values() {
            values.merge(member);
        }

        let key = NewColumn::text().into_child(KEY);
        let value = self.column(VALUE, &values, ChildPlace::InListOrMap)?.into_child(VALUE);
        self.container_around(ColumnKind::Map, vec![key, value])
    }

    /// Counts a container against the limit, and makes it unless it would be empty.
    fn container_around(&mut self, kind: ColumnKind, children: Vec<NewColumn>) -> Option<NewColumn> {
        self.room = self.room.saturating_sub(1);
        (!children.is_empty()).then(|| NewColumn { kind, children, ..NewColumn::default() })
    }

    /// The fields of a struct for the keys below `members`, in the order of first sight.
    fn fields(&mut self, members: &PathSurvey) -> Vec<NewColumn> {
        let highest_count = members.below.values().map(|member| member.counts.total()).max().unwrap_or(0);
        let mut members: Vec<_> = members.below.iter().collect();
        members.sort_by_key(|(_, member)| member.first_seen);

        let mut names = ColumnNames::default();
        let mut fields = Vec::new();
        for (key, member) in members {
            // Within a rare container, a field is rare only if few of its objects have it.
            let is_wanted = self.is_common_enough(key, member)
                || (!is_made_up(key) && member.counts.total() == highest_count);
            if is_wanted && let Some(field) = self.column(key, member, ChildPlace::InStruct) {
                // `primary` makes a column name of the key, with a number if another field has that name.
                fields.push(NewColumn { name: names.primary(&field.path), ..field });
            }
        }
        fields
    }
}
