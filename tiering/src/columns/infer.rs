//! Infers new columns for values that no column took.
//!
//! A *path* is the keys that lead to a value; into a struct, list or map it leads by a reserved key, the *step*. A path's *plain*
//! column has its name, and one that ends in `EVERY_KEY` holds a whole object as JSON text. A column `is_asked` if the user named
//! its type. A new column is backfilled into all older files if it `is_late`, and else into those that have the column in its
//! `after`; an *heir* then takes that one's place.
//!
//! Values are counted by *sort*. `Object` is an object that is flattened, and `Struct` and `Array` are values that may get a
//! container, whose contents are in the *survey*; `values()` leaves these three out. The tally's `rows` are all rows that
//! decoded, and its `objects` those of batches in which a value outside containers had no column.
//!
//! Invariants:
//! - The result is a pure function of the existing columns and the observed values, including its order.
//! - Columns are only added.
//! - A path gets a column when at least one row in `SHARE` has it.
//! - The column's type holds every value seen, or most values are numbers and a text column beside it holds them all.
//! - An object that may be a map is one column of JSON text. Those of its keys that repeat get columns beside it.
//! - A path that gets no column is reported, so that older rows can be filled in if it gets one later.
//!
//! Called for each batch that is written. `revise` has the changes to existing columns, and `inner` what is in containers.

use super::decide;
pub use super::decide::InferenceOptions;
use super::inner::{ChildPlace, ContainerInferrer, PathSurvey};
use super::keys::{JUDGED_OBJECTS, ObjectKeys, SHARE, is_id, is_made_up};
use super::kind::{ColumnKind, Nesting};
use super::list::{COLUMNS_MAX, Column, ColumnRole, Columns, EVERY_KEY, NewColumn};
use super::names::VALUE_REST;
use super::observed::{ObservedValues, PathCounts, SortCounts, ValueSort};
use super::passed::PassedPaths;
use super::path::{entered, is_below, is_inner, joined};
pub use super::revise::InferredChanges;
use super::revise::{ColumnReviser, container_of, heir_of};
use super::tally::PathTally;
use std::collections::BTreeSet;

/// Keys that at least half of all rows have may exceed the column limit by this factor. So may the columns in containers.
const FREQUENT_ROOM: usize = 4;
/// Rows needed before a key can be judged frequent.
const JUDGED_ROWS: u64 = 20;
/// A key that this many rows have is recurring.
const RECURRING_ROWS: u64 = 3;
/// In an object that may be a map, a key repeats if one in so many of these objects has it.
const REPEATING_SHARE: u64 = 20;

// The bits of a set of coarse value types, used to tell whether an object's values are alike.
const CLASS_BOOL: u8 = 1;
const CLASS_NUMBER: u8 = 2;
const CLASS_OTHER: u8 = 4;
const CLASS_OBJECT: u8 = 8;

/// The set of coarse types among these values.
fn classes_of_values(counts: &SortCounts) -> u8 {
    let bools = counts.get(ValueSort::Bool);
    let numbers = counts.sum(&[ValueSort::Int, ValueSort::BigInt, ValueSort::Number]);
    let others = counts.values() - bools - numbers;
    let objects = counts.get(ValueSort::Object);

    let mut classes = 0;
    for (class, count) in
        [(CLASS_BOOL, bools), (CLASS_NUMBER, numbers), (CLASS_OTHER, others), (CLASS_OBJECT, objects)]
    {
        if count > 0 {
            classes |= class;
        }
    }
    classes
}

/// The coarse type of a column's values.
fn class_of_kind(kind: ColumnKind) -> u8 {
    match kind {
        ColumnKind::Boolean => CLASS_BOOL,
        kind if kind.is_number() => CLASS_NUMBER,
        _ => CLASS_OTHER,
    }
}

/// How many of the values could go into a column at their own path, which flattened objects cannot.
fn storable_values(counts: &SortCounts) -> u64 {
    counts.values() + counts.get(ValueSort::Struct)
}

/// The input of inference.
pub struct InferenceEvidence<'a> {
    /// The table's columns, with the named ones marked (`Format::marked`).
    pub existing: &'a Columns,
    /// Values of this batch that no column took.
    pub unfit: &'a ObservedValues,
    /// How many of the batch's rows decoded.
    pub objects: u64,
    /// Values that no column took in the batches so far, this one included.
    pub tally: &'a PathTally,
    /// Paths that had values before and got no column.
    pub passed: &'a PassedPaths,
}

type PathSet<'a> = BTreeSet<&'a [String]>;

/// The outermost of `maps` that a path is in.
fn enclosing_map<'a>(maps: &PathSet<'a>, path: &[String]) -> Option<&'a [String]> {
    (1..path.len()).find_map(|len| maps.get(path.get(..len)?).copied())
}

impl<'a> InferenceEvidence<'a> {
    /// The unfit values outside containers.
    fn outer_values(&self) -> impl Iterator<Item = &'a PathCounts> + use<'a> {
        self.unfit.seen.iter().filter(|seen| !is_inner(&seen.path))
    }

    /// Paths of objects that have a column as a whole or need one, the outermost ones.
    fn map_paths(&self) -> PathSet<'a> {
        let mut maps = PathSet::new();
        for column in self.existing.living_roots().filter(|column| !column.is_asked) {
            if let Some((last_key, object)) = column.path.split_last()
                && last_key == EVERY_KEY
            {
                maps.insert(object);
            }
        }

        let mut objects = PathSet::new();
        for seen in self.outer_values() {
            objects.extend((1..seen.path.len()).filter_map(|len| seen.path.get(..len)));
        }

        // The set is sorted, so an object is judged before those in it.
        for object in objects {
            if !maps.contains(object) && enclosing_map(&maps, object).is_none() && self.is_map(object) {
                maps.insert(object);
            }
        }
        maps
    }

    /// Whether the object at this path may be a map, judged by its keys in the tally, in this batch and among the columns.
    fn is_map(&self, object: &[String]) -> bool {
        let objects = self.tally.of(object).get(ValueSort::Object);
        let is_common = objects * SHARE >= self.tally.rows;
        // With 0 objects, keys that do not repeat are no sign of a map, so a rare object is not judged by that.
        let mut keys = ObjectKeys { objects: if is_common { objects } else { 0 }, ..ObjectKeys::default() };

        let in_batch = self.outer_values().map(|seen| (&seen.path, &seen.counts));
        for (path, counts) in self.tally.below(object).chain(in_batch) {
            let count = counts.values() + counts.get(ValueSort::Object);
            match path.strip_prefix(object) {
                Some([key]) => keys.add(key, classes_of_values(counts), count),
                // A deeper path means that this key holds an object.
                Some([key, ..]) => keys.add(key, CLASS_OBJECT, count),
                _ => {}
            }
        }

        for column in self.existing.living_roots().filter(|column| column.role != ColumnRole::List) {
            match column.path.strip_prefix(object) {
                Some([.., last_key]) if last_key == EVERY_KEY => {}
                Some([key]) => keys.add(key, class_of_kind(column.kind), 0),
                Some([key, ..]) => keys.add(key, CLASS_OBJECT, 0),
                _ => {}
            }
        }

        // The keys are made up (such as ids) or do not repeat, or they are many and their values have one coarse type.
        keys.is_map() || keys.has_many()
    }

    /// Whether a path has objects, but no key in them is known from this batch or an earlier one.
    fn has_only_empty_objects(&self, seen: &PathCounts) -> bool {
        seen.counts.get(ValueSort::Object) > 0
            && !had_objects(&seen.path, self.existing, self.passed)
            && !self.outer_values().any(|other| is_below(&other.path, &seen.path))
    }

    /// Whether a key in an object that may be a map comes again and again, in this batch or over all of them.
    fn repeats(&self, seen: &PathCounts, map: &[String]) -> bool {
        // A key that is an id or an address must be in half of the objects.
        let has_made_up_key = seen.path.iter().skip(map.len()).any(|key| is_made_up(key));
        let share = if has_made_up_key { 2 } else { REPEATING_SHARE };
        let is_often = |count: u64, objects: u64| count >= RECURRING_ROWS && count * share >= objects;

        let map_in_batch = self.outer_values().find(|other| other.path == map);
        let objects_in_batch = map_in_batch.map_or(self.objects, |map| map.counts.get(ValueSort::Object));
        is_often(seen.counts.values(), objects_in_batch)
            || is_often(self.tally.of(&seen.path).values(), self.tally.of(map).get(ValueSort::Object))
    }

    /// Whether enough rows have a path for a column of its own.
    fn is_common_enough(&self, seen: &PathCounts) -> bool {
        let in_batch = storable_values(&seen.counts);
        let in_tally = storable_values(&self.tally.of(&seen.path));

        // If keys are ids, every record may have different ones, and a few hundred records would fill the table. The outermost
        // object cannot become a map, so there recurring ids are treated as ordinary keys: they may name devices.
        let recurs_at_top = seen.path.len() == 1 && in_tally >= RECURRING_ROWS;
        if seen.path.iter().any(|key| is_id(key)) && !recurs_at_top {
            return in_tally * 2 >= self.tally.objects;
        }
        in_batch * SHARE >= self.objects || in_tally * SHARE >= self.tally.objects
    }

    /// The candidates that fit under the column limit beside `used` columns. The most frequent are served first.
    fn admitted(
        &self,
        mut candidates: Vec<&'a PathCounts>,
        used: usize,
        options: InferenceOptions,
    ) -> PathSet<'a> {
        let in_tally = |seen: &PathCounts| self.tally.of(&seen.path).values();
        candidates.sort_by_key(|seen| std::cmp::Reverse(seen.counts.values().max(in_tally(seen))));

        let mut admitted = PathSet::new();
        for (rank, seen) in candidates.into_iter().enumerate() {
            let is_frequent = in_tally(seen) * 2 >= self.tally.objects && self.tally.objects >= JUDGED_ROWS;
            let factor = if is_frequent { FREQUENT_ROOM } else { 1 };
            if used + rank < options.columns_max.saturating_mul(factor).min(COLUMNS_MAX) {
                admitted.insert(&seen.path);
            }
        }
        admitted
    }
}

/// The inference for one batch.
struct BatchInference<'a> {
    evidence: &'a InferenceEvidence<'a>,
    options: InferenceOptions,
    reviser: ColumnReviser<'a>,
    containers: ContainerInferrer,
    survey: PathSurvey,
    /// The objects that are one column of JSON text, because they may be maps.
    maps: PathSet<'a>,
}

/// The columns to add for values that no column took. `fits_double`: a double holds all values of the column with this id.
pub fn infer(
    evidence: &InferenceEvidence<'_>,
    options: InferenceOptions,
    fits_double: impl Fn(i32) -> bool,
) -> InferredChanges {
    // The columns in containers and the lists beside text have a limit of their own.
    let mut outer_columns = 0;
    let mut inner_room = options.columns_max.saturating_mul(FREQUENT_ROOM).min(COLUMNS_MAX);
    for column in evidence.existing.living() {
        if column.parent.is_some() || column.role == ColumnRole::List {
            inner_room = inner_room.saturating_sub(1);
        } else if !column.path.is_empty() {
            // The column without a path, `value_rest`, does not count.
            outer_columns += 1;
        }
    }

    let mut batch = BatchInference {
        evidence,
        options,
        reviser: ColumnReviser::new(evidence.existing, evidence.unfit, options, &fits_double),
        containers: ContainerInferrer { options, objects: evidence.objects, room: inner_room },
        survey: PathSurvey::of(evidence.unfit),
        maps: if options.nesting == Nesting::Nested { PathSet::new() } else { evidence.map_paths() },
    };

    for seen in &evidence.unfit.seen {
        // This change comes alone, because the columns in the struct need no changes then.
        if batch.replace_struct_by_map(seen) {
            return batch.reviser.changes;
        }
    }

    batch.add_map_columns();
    outer_columns += batch.reviser.changes.new.len();

    let candidates = evidence.outer_values().filter(|seen| batch.needs_first_column(seen)).collect();
    let admitted = evidence.admitted(candidates, outer_columns, options);
    for seen in &evidence.unfit.seen {
        match batch.reviser.plain_column(&seen.path) {
            Some(plain) => batch.revise_existing(plain, seen),
            // This only counts the objects that went into a container.
            None if entered(&seen.path).is_some() && seen.counts.values() == 0 => {}
            None if is_inner(&seen.path) => batch.add_field(seen),
            None if admitted.contains(seen.path.as_slice()) => batch.add_first_columns(seen),
            None => batch.pass_over(seen),
        }
    }
    // This also revises the columns that held all their values, but got some of a new sort.
    batch.reviser.finish()
}

/// Whether most values at a path are arrays, or most are objects. Arrays are also counted as text there.
fn is_mostly_containers(counts: &SortCounts) -> bool {
    let arrays = counts.get(ValueSort::Array);
    let objects = counts.get(ValueSort::Struct);
    // `deciding` is `values()` without those that stand for "no value".
    arrays.max(objects) * 2 > counts.deciding() + objects
}

impl BatchInference<'_> {
    /// Gives each object that may be a map its column of JSON text, unless it has one.
    fn add_map_columns(&mut self) {
        let InferenceEvidence { existing, passed, .. } = self.evidence;
        for map in &self.maps {
            let path = joined(map, &[EVERY_KEY]);
            if !self.reviser.by_path.contains_key(path.as_slice()) {
                let is_late =
                    passed.has(&path) || existing.living_roots().any(|column| column.path.starts_with(map));
                let name = self.reviser.names(None).primary(map);
                self.reviser.changes.new.push(NewColumn { name, path, is_late, ..NewColumn::text() });
            }
        }
    }

    /// Remembers a path that gets no column, so that older rows are backfilled if it gets one later.
    fn pass_over(&mut self, seen: &PathCounts) {
        // Any column in a map is filled for all rows, so its keys need not be remembered.
        if enclosing_map(&self.maps, &seen.path).is_some() {
            return;
        }

        if self.needs_first_column(seen) {
            // Only the column limit kept it out, which is reported.
            self.reviser.changes.crowded += 1;
        }
        // A later text column must hold empty objects, too, and no key in them will tell that they were there.
        if storable_values(&seen.counts) > 0 || self.evidence.has_only_empty_objects(seen) {
            self.reviser.changes.passed.push(seen.path.clone());
        }
    }

    /// Whether a path outside containers needs its first column.
    fn needs_first_column(&self, seen: &PathCounts) -> bool {
        if storable_values(&seen.counts) == 0 || self.reviser.plain_column(&seen.path).is_some() {
            return false;
        }
        if self.options.nesting == Nesting::Nested && seen.path.len() != 1 {
            return false;
        }

        enclosing_map(&self.maps, &seen.path).is_none_or(|map| self.evidence.repeats(seen, map))
            && (self.options.takes_rare || self.evidence.is_common_enough(seen))
    }

    /// A struct, list or map for the values at a path, without its name and path. Its columns use up `containers.room`;
    /// `None` if there are no values or no room for any column in it.
    fn infer_container(&mut self, seen: &PathCounts) -> Option<NewColumn> {
        self.containers.container(self.survey.at(&seen.path)?)
    }

    /// Revises the plain column of a path. If it or the one beside it has arrays or objects as text, they may get a container.
    fn revise_existing(&mut self, plain: &Column, seen: &PathCounts) {
        let text = self.reviser.text_column(&seen.path).unwrap_or(plain);
        let is_surveyed = seen.counts.sum(&[ValueSort::Array, ValueSort::Struct]) > 0;
        let has_container = self
            .evidence
            .existing
            .living_roots()
            .any(|column| column.path == seen.path && column.kind.is_container());
        // A column `keeps_type` if a partition spec names it.
        let may_get_container =
            is_surveyed && !has_container && !plain.keeps_type && text.kind == ColumnKind::String;

        if may_get_container && let Some(container) = self.infer_container(seen) {
            if plain.parent.is_some() {
                self.reviser.replace_once(plain, &container);
                return;
            }
            if self.options.nesting == Nesting::Nested {
                let heir = heir_of(plain, container, self.reviser.names(None));
                self.reviser.changes.new.push(NewColumn { nesting: Some(Nesting::Nested), ..heir });
                return;
            }

            // In a flat table the text stays, and the list comes beside it.
            let name = self.reviser.names(None).list(&plain.name);
            let path = seen.path.clone();
            let list = NewColumn { name, path, role: ColumnRole::List, after: Some(text.id), ..container };
            self.reviser.changes.new.push(list);
        }

        // Adds an heir of another type, or a text column beside it, if the values need that.
        self.reviser.revise(plain, &seen.counts);
    }

    /// Replaces a struct by a map if `seen` is the step into it and its objects keep bringing new keys. True if they do.
    fn replace_struct_by_map(&mut self, seen: &PathCounts) -> bool {
        let InferenceEvidence { existing, tally, .. } = self.evidence;
        let Some(old) = entered(&seen.path).and_then(|id| existing.by_id(id)) else { return false };
        // A column is current unless it or a container around it is being replaced.
        if old.is_asked || !self.reviser.is_current(old) {
            return false;
        }

        // A real struct gets a new field now and then, but its objects have the old ones, too. At a step, `Object`
        // counts the objects with old and new keys, and `Struct` those with only new ones.
        let in_tally = tally.of(&seen.path);
        let with_new_keys = in_tally.sum(&[ValueSort::Object, ValueSort::Struct]);
        let with_only_new_keys = in_tally.get(ValueSort::Struct);
        let is_often = |objects: u64, share: u64| objects >= JUDGED_OBJECTS && objects * share >= tally.rows;
        if !is_often(with_new_keys, 2) && !is_often(with_only_new_keys, SHARE) {
            return false;
        }

        let Some(members) = self.survey.at(&seen.path) else { return false };
        let objects = seen.counts.sum(&[ValueSort::Object, ValueSort::Struct]);
        if objects == 0 || members.keys(objects).seen_once() * 2 < objects {
            return false;
        }

        let Some(map) = self.containers.map(members) else { return false };
        // The map becomes the struct's heir, unless a partition spec names the struct.
        self.reviser.replace_once(old, &map);
        true
    }

    /// Adds a field to an existing struct. Deeper paths are part of that field's survey.
    fn add_field(&mut self, seen: &PathCounts) {
        let InferenceEvidence { existing, passed, .. } = self.evidence;
        let Some(parent) = container_of(&seen.path).and_then(|id| existing.by_id(id)) else { return };
        let Some((key, step)) = seen.path.split_last() else { return };
        let Some(survey) = self.survey.at(&seen.path) else { return };

        let is_field =
            parent.kind == ColumnKind::Struct && seen.path == parent.path_of(key) && !parent.is_asked;
        let is_wanted =
            is_field && self.reviser.is_current(parent) && self.containers.is_common_enough(key, survey);
        if is_wanted && let Some(field) = self.containers.column(key, survey, ChildPlace::InStruct) {
            let name = self.reviser.names(Some(parent.id)).primary(&field.path);
            // The step itself is passed if the struct had more keys than were counted.
            let is_late = passed.has(&seen.path) || passed.has(step);
            self.reviser.changes.new.push(NewColumn { name, parent: Some(parent.id), is_late, ..field });
        } else {
            self.reviser.changes.passed.push(seen.path.clone());
        }
    }

    /// Chooses a type that is no container for a path's first column.
    fn choose_scalar_type(&self, seen: &PathCounts) -> decide::TypeChoice {
        let mut counts = seen.counts;
        if self.evidence.passed.has(&seen.path) {
            // Include the values of older rows, as far as the tally remembers them.
            counts = counts.plus(&self.evidence.tally.of(&seen.path));
        }
        if counts.get(ValueSort::Struct) > 0 {
            // Objects that get no container need a column of text.
            counts.add(ValueSort::Json, 1);
        }
        decide::first_type(&counts, self.options)
    }

    /// Adds the first column of a path, and a text column beside it if it does not hold all values.
    fn add_first_columns(&mut self, seen: &PathCounts) {
        let InferenceEvidence { existing, passed, .. } = self.evidence;
        let path = &seen.path;

        let mut needs_text = false;
        let typed = if is_mostly_containers(&seen.counts) {
            self.infer_container(seen)
        } else {
            let choice = self.choose_scalar_type(seen);
            needs_text = choice.needs_text;
            Some(choice.column_type.into())
        };
        let Some(typed) = typed else {
            self.reviser.changes.passed.push(path.clone());
            return;
        };

        let is_late = passed.has(path)
            || had_objects(path, existing, passed)
            || enclosing_map(&self.maps, path).is_some();
        // The user may have named a column for this path under another name.
        let after =
            existing.living_roots().filter(|column| column.path == *path).last().map(|column| column.id);
        let name = self.reviser.names(None).primary(path);
        let plain = NewColumn { name: name.clone(), path: path.clone(), after, is_late, ..typed };
        self.reviser.changes.new.push(plain);

        if needs_text {
            // `NAME__2`, or the next free number.
            let name = self.reviser.names(None).conflict(&name, 2);
            let text = NewColumn {
                name,
                path: path.clone(),
                role: ColumnRole::Text,
                after,
                is_late,
                ..NewColumn::text()
            };
            self.reviser.changes.new.push(text);
        }
    }
}

/// Whether older rows may have objects at this path, which a string column would also hold.
pub(super) fn had_objects(path: &[String], existing: &Columns, passed: &PassedPaths) -> bool {
    let object = path.strip_suffix(&[EVERY_KEY.to_string()]).unwrap_or(path);
    // With each path that got no column, the objects around it are remembered in this form.
    if passed.has(&joined(object, &[EVERY_KEY])) {
        return true;
    }

    // Below a container or an object that is one column, no key was counted.
    let encloses_it = |column: &Column| match column.path.split_last() {
        Some((last_key, whole)) if last_key == EVERY_KEY => object.starts_with(whole),
        _ => column.kind.is_container() && object.starts_with(&column.path),
    };
    existing.living_roots().any(|column| is_below(&column.path, object) || encloses_it(column))
}

/// The `value_rest` column: it holds what no other column took, in a table without raw values.
pub fn rest_column() -> NewColumn {
    NewColumn { name: VALUE_REST.to_string(), kind: ColumnKind::String, ..NewColumn::default() }
}

#[cfg(test)]
#[path = "infer_test.rs"]
mod tests;
