//! What the changes so far have told of each source table: its last truncate, its columns, and the fields of its key. Pure.
//!
//! No event says that a table was altered. That shows only in the *shapes* of its rows and keys: the names and types of their
//! fields. A *sighting* has the first and the last change with one shape, so changes may be read in any order.
//!
//! Invariant: its size is bounded, because it is a part of the table's metadata.

use super::forms::TableName;
use super::forms::debezium::routed_table;
use super::node::{Node, key_of, parse_object};
use super::order::{Stamp, keep_later};
use super::{KeyBytes, StateRow};
use schemas::Schema;
use schemas::json::Json;
use schemas::types::Type;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Of further source tables only truncates are noted, and of those beyond the second limit nothing.
pub(super) const TABLES_MAX: usize = 1_024;
const TRUNCATED_TABLES_MAX: usize = 8_192;
pub(super) const SHAPES_MAX: usize = 4_096;
const ROW_SHAPES_MAX: usize = 256;
const FORMER_SHAPES_MAX: usize = 8;
/// Former shapes leave room for those that the tables have now.
const SHAPES_WITH_FORMER_MAX: usize = 2_048;
const KEY_SHAPES_MAX: usize = 8;
const KEY_FIELDS_MAX: usize = 32;
const DROPPED_MAX: usize = 256;
pub(super) const NAME_BYTES_MAX: usize = 256;

/// A hash of the names and types of a row's fields.
pub(super) type ShapeId = u64;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sighting {
    first: Stamp,
    last: Stamp,
    /// The shapes of the rows at these two.
    first_row: Option<ShapeId>,
    last_row: Option<ShapeId>,
}

impl Sighting {
    fn new(stamp: &Stamp, row: Option<ShapeId>) -> Sighting {
        Sighting { first: *stamp, last: *stamp, first_row: row, last_row: row }
    }

    fn add(&mut self, stamp: &Stamp, row: Option<ShapeId>) {
        if self.last.is_before(stamp) {
            self.last = *stamp;
            self.last_row = row.or(self.last_row);
        } else if stamp.is_before(&self.first) {
            self.first = *stamp;
            self.first_row = row.or(self.first_row);
        }
        self.first_row = self.first_row.or(row);
        self.last_row = self.last_row.or(row);
    }

    /// Whether the other shape has replaced this one.
    fn is_older_than(&self, other: &Sighting) -> bool {
        if !self.last.is_tied_with(&other.last) {
            return self.last.is_before(&other.last);
        }

        // The table was altered at that moment: to a shape that is new, or else back to the former one.
        let is_new = |seen: &Sighting| seen.first.sent_us == seen.last.sent_us;
        if is_new(self) || is_new(other) {
            self.first.is_surely_before(&other.first)
        } else {
            other.first.is_before(&self.first)
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct KeyField {
    name: String,
    is_text: bool,
    /// Of a decimal. With another scale the same number is another key.
    #[serde(default)]
    scale: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct KeySighting {
    /// Empty for keys that are no objects.
    fields: Vec<KeyField>,
    seen: Sighting,
    changes: u64,
    /// A schema has told the scales of its fields.
    #[serde(default)]
    has_scales: bool,
    /// No row has been written with such a key yet.
    #[serde(skip)]
    is_new: bool,
}

/// What decides how a source table's rows are written.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct RowRules {
    truncated: Option<Stamp>,
    /// When each column that was dropped was last missing. The values of older rows are gone.
    dropped: BTreeMap<String, Stamp>,
    /// Today's name for each former name of a key's column.
    renamed: BTreeMap<String, String>,
}

/// What decides how a source table's keys are read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct KeyRules {
    /// For other names of a key's field, the name that it has in the state table's keys.
    aliases: BTreeMap<String, String>,
    /// The columns of the primary key, for forms that send them apart from the rows.
    primary_key: Vec<String>,
}

/// Columns that came while the table had rows, for which no events come.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct AddedColumns {
    pub names: BTreeSet<String>,
    /// Others went at the same time, so they may be renamed.
    pub replace_others: bool,
    at: Stamp,
}

/// Former shapes that have found no room.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct ForgottenShapes {
    /// The last change with one of them.
    last: Stamp,
    /// The first change with the shape that was the newest then.
    replaced_at: Stamp,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct SourceTable {
    name: String,
    of_rows: RowRules,
    of_keys: KeyRules,
    /// Between runs, the newest, and at most one other whose columns may still exist.
    rows: Vec<Sighting>,
    /// Replaced shapes, oldest first. With a change from a partition that is read late, they may show that a column went and came back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    former: Vec<Sighting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forgotten: Option<ForgottenShapes>,
    /// The last change at which a limit may have hidden that a column was dropped.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_track_at: Option<Stamp>,
    keys: Vec<KeySighting>,
    added: Option<AddedColumns>,
    /// The last row that a snapshot has read.
    snapshot: Option<Stamp>,
}

/// A key that has another shape now, so that older rows are no longer found.
pub(super) struct ChangedKey {
    pub table: String,
    pub from: String,
    pub to: String,
    pub changes: u64,
}

/// One change of a row, as far as it tells of its table.
pub(super) struct SeenChange<'a> {
    pub table: TableName<'a>,
    pub stamp: &'a Stamp,
    pub row: Option<ShapeId>,
    /// That shape has all columns of the table.
    pub has_all_columns: bool,
    pub is_snapshot: bool,
    pub key_schema: Option<&'a Schema>,
}

impl SeenChange<'_> {
    /// The scale of a field of the key, if that is a decimal.
    fn scale_of(&self, name: &str) -> Option<u8> {
        let schema = self.key_schema?;
        let types = schema.types();
        let field = types.fields(schema.root("").ok()?.ty).iter().find(|field| field.name == name)?;
        if let Type::Decimal(_, scale) = types.get(field.ty) { Some(*scale) } else { None }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SourceHistory {
    /// By the hashes of their names. 0 stands for the changes that name no table.
    tables: BTreeMap<u64, SourceTable>,
    /// The names of the fields in each shape.
    pub shapes: BTreeMap<ShapeId, Vec<String>>,
    /// The last truncate that named no table.
    truncated: Option<Stamp>,
    /// Some changes are a database's.
    pub is_of_database: bool,
}

fn latest<T>(all: &[T], seen: impl Fn(&T) -> &Sighting) -> Option<&T> {
    all.iter().reduce(|latest, next| if seen(latest).is_older_than(seen(next)) { next } else { latest })
}

impl KeyRules {
    fn own_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.aliases.get(name).map_or(name, String::as_str)
    }

    fn own_fields(&self, key: &KeySighting) -> BTreeSet<KeyField> {
        key.fields
            .iter()
            .map(|field| KeyField { name: self.own_name(&field.name).into(), ..*field })
            .collect()
    }
}

/// The new name of each renamed field, if that is all that differs between two keys.
fn renames(
    old: &KeySighting,
    new: &KeySighting,
    shapes: &BTreeMap<ShapeId, Vec<String>>,
) -> Option<BTreeMap<String, String>> {
    let old_row = shapes.get(&old.seen.last_row?)?;
    let new_row = shapes.get(&new.seen.first_row?)?;
    // A renamed column keeps its type and its place among the columns that stay, and its other name is not in the row.
    let places = |key: &KeySighting, other_key: &KeySighting, row: &[String], other_row: &[String]| {
        let mut places = BTreeMap::new();
        for field in key.fields.iter().filter(|field| !other_key.fields.contains(field)) {
            let index = row.iter().position(|name| *name == field.name && !other_row.contains(name))?;
            let place = row.iter().take(index).filter(|name| other_row.contains(name)).count();
            places.insert(index, (place, field.clone()));
        }
        Some(places)
    };

    let gone = places(old, new, old_row, new_row)?;
    let come = places(new, old, new_row, old_row).filter(|come| come.len() == gone.len())?;
    let pairs = gone.into_values().zip(come.into_values());
    pairs
        .map(|((old_place, old), (place, new))| {
            (old_place == place && old.is_text == new.is_text).then_some((old.name, new.name))
        })
        .collect()
}

/// A sighting, and the columns of its shape.
type SeenColumns<'a> = (&'a Sighting, BTreeSet<&'a String>);

/// The first sighting with each of these columns, and the last without it. Oldest first.
fn witnesses<'a>(columns: &BTreeSet<&String>, all: &[SeenColumns<'a>]) -> Vec<&'a Sighting> {
    let mut found = Vec::new();
    for name in columns {
        let those = |has: bool| {
            all.iter().filter(move |(_, names)| names.contains(name) == has).map(|(seen, _)| *seen)
        };
        let first_with =
            those(true).reduce(|first, next| if next.first.is_before(&first.first) { next } else { first });
        let last_without =
            those(false).reduce(|last, next| if last.last.is_before(&next.last) { next } else { last });

        for seen in first_with.into_iter().chain(last_without) {
            if !found.contains(&seen) {
                found.push(seen);
            }
        }
    }

    found.sort_by_key(|seen| seen.last.sent_us);
    found
}

impl SourceTable {
    fn see_key(&mut self, key: &Json<'_>, change: &SeenChange<'_>) {
        let members =
            key.members().iter().take(KEY_FIELDS_MAX).filter(|(name, _)| name.len() <= NAME_BYTES_MAX);
        let scale = |name: &str, value: &Json<'_>| {
            let has_point = matches!(value, Json::Number(digits) if digits.contains('.'));
            has_point.then(|| change.scale_of(name)).flatten().unwrap_or(0)
        };
        let is_same = |known: &&mut KeySighting| {
            let compares_scales = known.has_scales && change.key_schema.is_some();
            let mut wanted = members.clone();
            let is_next = |field: &KeyField| {
                wanted.next().is_some_and(|(name, value)| {
                    *name == field.name
                        && value.text().is_some() == field.is_text
                        && (!compares_scales || scale(name, value) == field.scale)
                })
            };
            known.fields.iter().all(is_next) && wanted.next().is_none()
        };

        if let Some(known) = self.keys.iter_mut().find(is_same) {
            known.seen.add(change.stamp, change.row);
            known.changes += 1;
        } else if self.keys.len() < KEY_SHAPES_MAX {
            let fields = members
                .map(|(name, value)| KeyField {
                    name: name.to_string(),
                    is_text: value.text().is_some(),
                    scale: scale(name, value),
                })
                .collect();
            self.keys.push(KeySighting {
                fields,
                seen: Sighting::new(change.stamp, change.row),
                changes: 1,
                has_scales: change.key_schema.is_some(),
                is_new: true,
            });
        }
    }

    /// Gives the renamed fields of new keys the names of the keys that the table has.
    fn match_keys(&mut self, shapes: &BTreeMap<ShapeId, Vec<String>>) {
        let (mut new, mut known): (Vec<_>, Vec<_>) = self.keys.iter().partition(|key| key.is_new);
        new.sort_by_key(|key| key.seen.first.sent_us);

        for key in new {
            let as_known = |other: &&KeySighting| {
                if key.seen.first.is_before(&other.seen.first) {
                    return renames(key, other, shapes);
                }
                Some(renames(other, key, shapes)?.into_iter().map(|(old, new)| (new, old)).collect())
            };
            for (name, known_name) in known.iter().rev().find_map(as_known).unwrap_or_default() {
                let own_name = self.of_keys.own_name(&known_name).to_string();
                if own_name != self.of_keys.own_name(&name) {
                    self.of_keys.aliases.insert(name, own_name);
                }
            }
            known.push(key);
        }

        let Some(newest) = latest(&self.keys, |key| &key.seen) else { return };
        let row = newest.seen.last_row.and_then(|shape| shapes.get(&shape));
        for field in newest.fields.iter().filter(|field| row.is_some_and(|row| row.contains(&field.name))) {
            for name in self.of_keys.aliases.iter().flat_map(|(alias, own)| [alias, own]) {
                if self.of_keys.own_name(name) == self.of_keys.own_name(&field.name) {
                    self.of_rows.renamed.insert(name.clone(), field.name.clone());
                }
            }
        }
    }

    /// Notes the columns that went and came, and forgets the shapes that can tell no more of them.
    fn compare_rows(&mut self, shapes: &BTreeMap<ShapeId, Vec<String>>) {
        let RowRules { dropped, renamed, truncated } = &mut self.of_rows;
        let names = |seen: &Sighting| {
            let all = seen.last_row.and_then(|shape| shapes.get(&shape)).into_iter().flatten();
            BTreeSet::from_iter(all.filter(|name| !renamed.contains_key(*name)))
        };
        let mut all = Vec::from_iter(self.rows.iter().map(|seen| (seen, names(seen))));
        all.sort_by_key(|(seen, _)| seen.first.sent_us);

        let Some((newest, has)) = latest(&all, |(seen, _)| seen) else { return };

        // Former shapes tell only of today's columns. Others would count as dropped anew in each run, which may write all files again.
        let former = self.former.iter().map(|seen| (seen, names(seen)));
        let with_former = Vec::from_iter(all.iter().cloned().chain(former));
        for (index, (earlier, had)) in with_former.iter().enumerate() {
            // A connector that catches up sends the last change before `ADD COLUMN` and the first after it in one millisecond. That
            // must not look like a drop.
            for (later, kept) in
                with_former.iter().filter(|(later, _)| earlier.first.is_surely_before(&later.last))
            {
                for name in had.difference(kept).filter(|name| index < all.len() || has.contains(*name)) {
                    if dropped.len() >= DROPPED_MAX && !dropped.contains_key(*name) {
                        keep_later(&mut self.lost_track_at, &later.last);
                    } else if dropped.get(*name).is_none_or(|at| at.is_before(&later.last)) {
                        dropped.insert(name.to_string(), later.last);
                    }
                }
            }
        }

        for [(earlier, had), (_, has)] in all.array_windows() {
            if !has.is_subset(had) {
                let added = self.added.get_or_insert(AddedColumns {
                    names: BTreeSet::new(),
                    replace_others: false,
                    at: earlier.last,
                });
                added.names.retain(|name| has.contains(name));
                added.names.extend(has.difference(had).map(|name| name.to_string()));
                added.replace_others |= !had.is_subset(has);
                added.at = earlier.last;
            }
        }

        let cures = [*truncated, self.snapshot];
        let is_cured = |at: &Stamp| cures.iter().flatten().any(|cure| at.is_before(cure));
        self.added.take_if(|added| is_cured(&added.at));
        self.lost_track_at.take_if(|at| is_cured(at));

        // If columns may have come after the last change without them, only later changes can tell whether they were dropped.
        let doubted =
            all.iter().rfind(|(seen, had)| !had.is_subset(has) && seen.first.is_in_doubt_with(&newest.last));
        let rows = Vec::from_iter(doubted.map(|(seen, _)| *seen).into_iter().chain([*newest]).cloned());

        let mut former = witnesses(has, &with_former);
        former.retain(|seen| !rows.contains(seen));
        self.former = former.into_iter().cloned().collect();
        self.rows = rows;
    }

    /// Forgets the oldest of the former shapes, until no more than `room` are left.
    fn limit_former(&mut self, room: usize) {
        let surplus = self.former.len().saturating_sub(room);
        let mut last = self.forgotten.map(|forgotten| forgotten.last);
        for seen in self.former.drain(..surplus) {
            keep_later(&mut last, &seen.last);
        }

        if surplus > 0
            && let Some(last) = last
            && let Some(newest) = self.rows.last()
        {
            self.forgotten = Some(ForgottenShapes { last, replaced_at: newest.first });
        }
    }

    /// Whether a forgotten shape and this change may show a dropped column that the others do not.
    fn needs_forgotten(&self, shape: ShapeId, stamp: &Stamp) -> bool {
        let Some(forgotten) = &self.forgotten else { return false };

        // A shape that was compared before can tell something new only of a column that has been dropped already.
        let is_compared = || self.rows.iter().chain(&self.former).any(|seen| seen.last_row == Some(shape));
        let tells_more = || !is_compared() || !self.of_rows.dropped.is_empty();
        stamp.is_before(&forgotten.last) || (stamp.is_before(&forgotten.replaced_at) && tells_more())
    }

    fn see_row(&mut self, shape: ShapeId, stamp: &Stamp) {
        if self.needs_forgotten(shape, stamp) {
            keep_later(&mut self.lost_track_at, stamp);
        }

        if let Some(seen) = self.rows.iter_mut().rfind(|seen| seen.last_row == Some(shape)) {
            seen.add(stamp, Some(shape));
        } else if self.rows.len() < ROW_SHAPES_MAX {
            self.rows.push(Sighting::new(stamp, Some(shape)));
        } else {
            keep_later(&mut self.lost_track_at, stamp);
        }
    }

    fn changed_key(&self, is_of_database: bool) -> Option<ChangedKey> {
        let new = latest(&self.keys, |key| &key.seen)?;
        let new_fields = self.of_keys.own_fields(new);
        let old = self.keys.iter().find(|old| {
            let fields = self.of_keys.own_fields(old);
            let is_nested = fields.is_subset(&new_fields) || new_fields.is_subset(&fields);
            // Other keys than a database's may have optional fields.
            let may_be_optional =
                !is_of_database && is_nested && !fields.is_empty() && !new_fields.is_empty();
            let is_gone = self.of_rows.truncated.is_some_and(|at| old.seen.last.is_truncated_by(&at));
            // Shapes that are used side by side are meant.
            fields != new_fields && !may_be_optional && !is_gone && old.seen.last.is_before(&new.seen.first)
        })?;

        let text = |key: &KeySighting| {
            let field = |field: &KeyField| match field {
                KeyField { name, is_text: true, .. } => format!("{name} as text"),
                KeyField { name, scale: 0, .. } => name.clone(),
                KeyField { name, scale, .. } => format!("{name} with {scale} decimals"),
            };
            if key.fields.is_empty() {
                "plain bytes".into()
            } else {
                Vec::from_iter(key.fields.iter().map(field)).join(", ")
            }
        };
        Some(ChangedKey { table: self.name.clone(), from: text(old), to: text(new), changes: new.changes })
    }
}

impl SourceHistory {
    /// The id under which a source table is kept. Changes that name none belong to the only one.
    fn id_of(&self, source: u64) -> u64 {
        match self.tables.first_key_value() {
            Some((only, _)) if source == 0 && self.tables.len() == 1 => *only,
            _ => source,
        }
    }

    fn table_mut(&mut self, source: u64, name: TableName<'_>, tables_max: usize) -> Option<&mut SourceTable> {
        let id = self.id_of(source);
        if !self.tables.contains_key(&id) && self.tables.len() < tables_max {
            let unnamed = if self.tables.len() == 1 { self.tables.remove(&0) } else { None };
            let name = name.text().chars().take(NAME_BYTES_MAX).collect();
            self.tables.insert(id, SourceTable { name, ..unnamed.unwrap_or_default() });
        }
        self.tables.get_mut(&id)
    }

    fn table_of(&self, row: &StateRow) -> Option<&SourceTable> {
        // A row of format 13 names its table only in a routed key.
        if row.stamp.source == 0
            && self.is_of_database
            && let Some(routed) = routed_table(&row.key)
        {
            return self
                .tables
                .values()
                .find(|table| routed.strip_suffix(&table.name).is_some_and(|rest| rest.ends_with('.')));
        }
        self.tables.get(&self.id_of(row.stamp.source))
    }

    /// Notes a change, and gives its key the names that the state table's keys have.
    pub fn see(&mut self, change: &SeenChange<'_>, key: &mut KeyBytes) {
        let has_room_for_shapes = self.shapes.len() < SHAPES_MAX;
        let Some(table) = self.table_mut(change.stamp.source, change.table, TABLES_MAX) else { return };
        if change.is_snapshot {
            keep_later(&mut table.snapshot, change.stamp);
        }
        match change.row {
            _ if !change.has_all_columns => {}
            Some(shape) => table.see_row(shape, change.stamp),
            None if has_room_for_shapes => {}
            None => keep_later(&mut table.lost_track_at, change.stamp),
        }

        table.see_key(&parse_object(key).unwrap_or_default(), change);
        self.use_own_names(change.stamp.source, key);
    }

    pub fn use_own_names(&self, source: u64, key: &mut KeyBytes) {
        let rules = self.tables.get(&self.id_of(source)).map(|table| &table.of_keys);
        let Some(rules) = rules.filter(|rules| !rules.aliases.is_empty()) else { return };

        let object = parse_object(key).unwrap_or_default();
        let members =
            object.members().iter().map(|(name, value)| (rules.own_name(name), Some(Node::Json(value))));
        if let Some(own) = key_of(members) {
            *key = own;
        }
    }

    /// Notes a truncate; false if there is no room for its table.
    pub fn truncate(&mut self, name: TableName<'_>, stamp: &Stamp) -> bool {
        let last = match stamp.source {
            0 => Some(&mut self.truncated),
            source => {
                self.table_mut(source, name, TRUNCATED_TABLES_MAX).map(|table| &mut table.of_rows.truncated)
            }
        };
        last.map(|last| keep_later(last, stamp)).is_some()
    }

    /// Takes the first definition of a table's primary key, because a later one would give older rows other keys. False if this one
    /// differs from it.
    pub fn define(&mut self, name: TableName<'_>, columns: Vec<String>) -> bool {
        let fits = (1..=KEY_FIELDS_MAX).contains(&columns.len())
            && columns.iter().all(|column| column.len() <= NAME_BYTES_MAX);
        let Some(table) = self.table_mut(name.id(), name, TABLES_MAX).filter(|_| fits) else { return true };

        let known = &mut table.of_keys.primary_key;
        if known.is_empty() {
            known.clone_from(&columns);
        }
        *known == columns
    }

    pub fn primary_key(&self, source: u64) -> &[String] {
        self.tables.get(&source).map_or(&[], |table| &table.of_keys.primary_key)
    }

    /// Draws the conclusions from the changes of a run.
    pub fn settle(&mut self) {
        let mut used = BTreeSet::new();
        for (id, table) in &mut self.tables {
            // Without a table's name, two shapes may be those of two tables.
            if *id != 0 {
                table.match_keys(&self.shapes);
            }
            table.compare_rows(&self.shapes);

            for key in &mut table.keys {
                key.is_new = false;
            }
            let sightings = table.rows.iter().chain(table.keys.iter().map(|key| &key.seen));
            used.extend(sightings.flat_map(|seen| [seen.first_row, seen.last_row]).flatten());
        }

        for table in self.tables.values_mut() {
            table.limit_former(SHAPES_WITH_FORMER_MAX.saturating_sub(used.len()).min(FORMER_SHAPES_MAX));
            used.extend(table.former.iter().filter_map(|seen| seen.last_row));
        }
        self.shapes.retain(|shape, _| used.contains(shape));
    }

    /// Reads keys as `other` does from now on. True if that is a change.
    pub fn adopt_key_rules(&mut self, other: &SourceHistory) -> bool {
        let mut has_changed = false;
        for (id, theirs) in other.tables.iter().filter(|(_, table)| table.of_keys != KeyRules::default()) {
            if let Some(table) =
                self.table_mut(*id, TableName(["", "", "", &theirs.name]), TRUNCATED_TABLES_MAX)
            {
                has_changed |= table.of_keys != theirs.of_keys;
                table.of_keys = theirs.of_keys.clone();
            }
        }
        has_changed
    }

    /// What stays true when all keys are read again.
    pub fn for_replay(&self) -> SourceHistory {
        let mut history = self.clone();
        for table in history.tables.values_mut() {
            table.keys.clear();
        }
        history
    }

    /// Whether there was a truncate since `before`.
    pub fn is_truncated_since(&self, before: &SourceHistory) -> bool {
        let former = |id| before.tables.get(id).and_then(|table| table.of_rows.truncated);
        self.truncated != before.truncated
            || self.tables.iter().any(|(id, table)| table.of_rows.truncated != former(id))
    }

    /// Whether rows that were written under `before` may have values in the wrong columns.
    pub fn moves_values_since(&self, before: &SourceHistory, is_shown: impl Fn(&str) -> bool) -> bool {
        let none = RowRules::default();
        self.tables.iter().any(|(id, SourceTable { of_rows: now, .. })| {
            let former = before.tables.get(id).map_or(&none, |table| &table.of_rows);
            now.renamed != former.renamed
                || now.dropped.iter().any(|(name, at)| former.dropped.get(name) != Some(at) && is_shown(name))
        })
    }

    /// Whether no truncate has removed this row.
    pub fn keeps(&self, row: &StateRow) -> bool {
        let of_table = self.table_of(row).and_then(|table| table.of_rows.truncated.as_ref());
        !of_table.into_iter().chain(&self.truncated).any(|truncate| row.stamp.is_truncated_by(truncate))
    }

    /// A row's JSON with the columns that its table has today; `None` if it has them.
    pub fn as_of_today(&self, row: &StateRow) -> Option<String> {
        let RowRules { dropped, renamed, .. } = &self.table_of(row)?.of_rows;
        // A row that is tied with the last change without a column is most likely one of the first after the column came back.
        let is_older = |at: &Stamp| row.stamp.is_before(at) && !row.stamp.is_tied_with(at);
        if renamed.is_empty() && !dropped.values().any(is_older) {
            return None;
        }

        let Json::Object(mut members) = parse_object(&row.value)? else { return None };
        members.retain(|(name, _)| !dropped.get(&**name).is_some_and(is_older));
        for (former, today) in renamed {
            if members.iter().all(|(name, _)| name != today)
                && let Some((name, _)) = members.iter_mut().find(|(name, _)| name == former)
            {
                *name = today.into();
            }
        }
        Some(Json::Object(members).to_string())
    }

    /// The newest shape of each table's rows; two where their order is in doubt.
    pub fn newest_shapes(&self) -> BTreeSet<ShapeId> {
        self.tables.values().flat_map(|table| &table.rows).filter_map(|seen| seen.last_row).collect()
    }

    /// Whether some tables' shapes are not noted.
    pub fn is_full(&self) -> bool {
        self.tables.len() >= TABLES_MAX
    }

    /// The names of the source tables that have had rows.
    pub fn table_names(&self) -> Vec<&str> {
        self.tables.values().filter(|table| !table.keys.is_empty()).map(|table| &*table.name).collect()
    }

    pub fn has(&self, table: TableName<'_>) -> bool {
        self.tables.contains_key(&table.id())
    }

    pub fn dropped_columns(&self) -> BTreeSet<&str> {
        self.tables.values().flat_map(|table| table.of_rows.dropped.keys()).map(String::as_str).collect()
    }

    /// The names of the source tables in which a limit may have hidden that a column was dropped.
    pub fn tables_beyond_limits(&self) -> impl Iterator<Item = &str> {
        self.tables.values().filter(|table| table.lost_track_at.is_some()).map(|table| &*table.name)
    }

    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    pub fn changed_keys(&self) -> impl Iterator<Item = ChangedKey> {
        self.tables.values().filter_map(|table| table.changed_key(self.is_of_database))
    }

    pub fn added_columns(&self) -> impl Iterator<Item = &AddedColumns> {
        self.tables.values().filter_map(|table| table.added.as_ref())
    }
}
