//! The typed columns of a state table: those of its schemas, or else those that are inferred from its rows.
//!
//! A state table has the newest row of each key. A column is *declared* if a schema gave it its type, *living* unless another has
//! replaced it, and *complete* (or settled) once no file lacks it.
//!
//! Invariant: a new column is complete at once, because the caller writes all files again when `shown` has changed.

use super::event::ChangeEvent;
use super::{ChangeSource, StateCheckpoint, StateRow};
use crate::LakeError;
use crate::columns::declare::{DeclaringTable, declared_columns};
use crate::columns::explicit::Pinned;
use crate::columns::observed::UsedSchema;
use crate::columns::path::is_step;
use crate::columns::shape::KnownColumns;
use crate::columns::{
    BadRecords, Column, ColumnKind, ColumnSource, Columns, ColumnsChange, FIRST_ID, Format, PassedPaths,
    PathTally, RecordDecoder, RowShaper, ValueFormat,
};
use crate::write::rows::{RecordRows, TypedColumns};
use arrow_array::BinaryArray;
use parking_lot::Mutex;
use std::sync::Arc;

/// A wider type of a container may take a round for each level.
const ROUNDS_MAX: usize = 32;

struct ColumnState {
    columns: Columns,
    /// The JSON paths that had values but got no column.
    passed: PassedPaths,
    /// The last column id that was given out.
    last_id: i32,
}

/// A state table's columns during a run. Clones share them, so that what a `RowShaper` adds can be saved.
#[derive(Clone)]
struct SharedColumns {
    state: Arc<Mutex<ColumnState>>,
    /// How often each path without a column has had a value, which decides whether it gets one.
    tally: Arc<Mutex<PathTally>>,
}

/// A column apart from all ids.
#[derive(PartialEq)]
struct ColumnOutline {
    full_name: String,
    keys: Vec<String>,
    kind: ColumnKind,
}

impl SharedColumns {
    fn new(columns: Vec<Column>, last_id: i32) -> SharedColumns {
        let state = ColumnState {
            columns: Columns::new(columns),
            passed: PassedPaths::default(),
            last_id: last_id.max(FIRST_ID - 1),
        };
        SharedColumns { state: Arc::new(Mutex::new(state)), tally: Arc::default() }
    }

    fn current(&self) -> Columns {
        self.state.lock().columns.clone()
    }

    /// Applies a change to the columns. New ones get the next ids, and are complete at once.
    fn grow(&self, change: &ColumnsChange, passed: &PassedPaths) -> KnownColumns {
        let mut state = self.state.lock();
        // `sorts` are the kinds of values that columns have held, and `left_out` the columns that new files omit.
        let grown = state.columns.with_sorts(&change.sorts).unwrap_or_else(|| state.columns.clone());
        let grown = grown.left_out(&change.left_out).with(&change.new, state.last_id + 1);
        let new_ids: Vec<i32> =
            grown.list().iter().map(|column| column.id).filter(|id| *id > state.last_id).collect();

        state.columns = grown.settled(&new_ids);
        state.passed = state.passed.with(passed);
        if let Some(id) = new_ids.last() {
            state.last_id = *id;
        }
        KnownColumns { columns: state.columns.clone(), passed: state.passed.clone() }
    }

    /// Adds columns until these schemas need no more.
    fn declare(&self, format: &Format, schemas: &[UsedSchema]) {
        for _ in 0..ROUNDS_MAX {
            let KnownColumns { columns, passed } = self.columns();
            // No older file needs a backfill, because all are written again. `keeps_json`: rows are kept as JSON, where
            // text cannot be told from Base64, so a binary column cannot take strings.
            let table = DeclaringTable {
                format,
                all: &columns,
                passed: &passed,
                has_rows: false,
                is_filling: false,
                keeps_json: true,
            };

            let new_columns = declared_columns(table, schemas).new;
            if new_columns.is_empty() {
                return;
            }
            self.grow(&new_columns.into(), &passed);
        }
    }

    fn outlines(&self) -> Vec<ColumnOutline> {
        let columns = self.current();
        let outline = |column: &Column| ColumnOutline {
            full_name: columns.full_name(column),
            // A step into a container is left out, because it has the container's id.
            keys: column.path.iter().filter(|key| !is_step(key)).cloned().collect(),
            kind: column.kind,
        };
        columns.living().map(outline).collect()
    }

    /// The columns of this schema alone. They keep their ids if nothing else changes, because new ids write all files again.
    fn replaced(self, newest: UsedSchema) -> SharedColumns {
        let replacement = SharedColumns::new(Vec::new(), self.state.lock().last_id);
        replacement.declare(&Format::default(), &[newest]);
        if replacement.outlines() == self.outlines() { self } else { replacement }
    }
}

impl ColumnSource for SharedColumns {
    fn columns(&self) -> KnownColumns {
        let state = self.state.lock();
        KnownColumns { columns: state.columns.clone(), passed: state.passed.clone() }
    }

    fn tally(&self) -> Arc<Mutex<PathTally>> {
        self.tally.clone()
    }

    /// The table counts as new, because a change of columns writes all of its rows again anyway.
    fn has_rows(&self) -> bool {
        false
    }

    /// An older value that a double cannot hold widens the column again when its file is written.
    async fn is_exact(&self, _id: i32) -> Result<bool, LakeError> {
        Ok(true)
    }

    async fn add(
        &self,
        _have: usize,
        change: ColumnsChange,
        passed: &PassedPaths,
    ) -> Result<KnownColumns, LakeError> {
        Ok(self.grow(&change, passed))
    }

    /// A topic's table shuts out older brokers here, before it gets columns that they do not know. A state table does nothing.
    async fn upgrade(&self) -> Result<(), LakeError> {
        Ok(())
    }

    /// A state table does not report the keys that `lake.columns.max` leaves without a column.
    fn crowded(&self, _keys: usize) {}
}

/// Where the types of the columns come from.
enum Typing {
    /// The JSON was made from values of these types, so it is converted back to them.
    Declared(Columns, Box<RecordDecoder>),
    Inferred(Box<RowShaper<SharedColumns>>),
}

/// Decodes the values of a state table's rows into typed columns.
pub(super) struct StateShaper {
    columns: SharedColumns,
    typing: Typing,
}

/// `lake.columns` names the fields of Debezium's envelope, and a row is what that has in `after`.
fn relative_to_after(mut pinned: Pinned) -> Pinned {
    let is_inside = |path: &[String], field: &str| matches!(path, [first, _, ..] if first == field);
    pinned.columns.retain(|column| !is_inside(&column.path, "before") && !is_inside(&column.path, "source"));

    for column in &mut pinned.columns {
        if is_inside(&column.path, "after") {
            column.path.remove(0);
            column.name = column.name.strip_prefix("after_").unwrap_or(&column.name).into();
        }
    }
    pinned
}

/// The topic's format, adapted to inferring columns from rows whose framing and envelopes are gone.
fn format_for_inference(source: &ChangeSource<'_>, saved: &StateCheckpoint) -> Format {
    let topic = &*source.format;
    // Once the topic's table has typed columns of values (`has_columns`), a value that is no JSON object is bad.
    let value = match &topic.value {
        ValueFormat::Auto if !source.has_columns => ValueFormat::Auto,
        ValueFormat::Csv(_) => topic.value.clone(),
        _ => ValueFormat::Json,
    };
    let pinned = topic.pinned.clone();

    // Every row keeps its bytes, and stays even if they do not parse. Debezium's keys are a database's columns, so even rare ones
    // get a column (`takes_rare`). `pinned` is `lake.columns`.
    Format {
        raw: true,
        typed: true,
        bad: BadRecords::Raw,
        value,
        value_schema: Default::default(),
        takes_rare: saved.is_debezium,
        pinned: if saved.is_debezium { pinned.map(relative_to_after) } else { pinned },
        ..topic.clone()
    }
}

fn is_same_type(left: &UsedSchema, right: &UsedSchema) -> bool {
    Arc::ptr_eq(&left.schema, &right.schema) && left.root == right.root
}

impl StateShaper {
    /// The columns after these events. Debezium's newest schema replaces them, as in its source; other schemas add to them.
    pub fn new<'a>(
        saved: &mut StateCheckpoint,
        source: &ChangeSource<'_>,
        events: impl Iterator<Item = &'a ChangeEvent>,
    ) -> StateShaper {
        let mut newest_of_debezium = None;
        let mut other_schemas: Vec<UsedSchema> = Vec::new();
        for event in events {
            saved.is_debezium |= event.is_debezium;
            let Some(schema) = &event.schema else { continue };

            if event.is_debezium {
                // A position is when the change was made, so a late event does not bring an older schema back.
                if event.row.position >= saved.declared_at {
                    saved.declared_at = event.row.position;
                    newest_of_debezium = Some(schema);
                }
            } else if !other_schemas.iter().any(|known| is_same_type(known, schema)) {
                other_schemas.push(schema.clone());
            }
        }

        let mut columns = SharedColumns::new(saved.columns.clone(), saved.last_id);
        if let Some(newest) = newest_of_debezium {
            columns = columns.replaced(newest.clone());
        }
        columns.declare(&Format { nesting: source.format.nesting, ..Format::default() }, &other_schemas);

        let current = columns.current();
        let typing = if current.has_declared() {
            // `is_asked` makes the decoder convert each value to its column's type.
            let as_declared =
                |column: &Column| Column { is_asked: true, is_declared: true, ..column.clone() };
            let shown = Columns::new(current.living().map(as_declared).collect());
            // `false`: what no column takes is not collected, because the row keeps its whole value.
            let decoder = RecordDecoder::json(&shown, false).ignoring_unknown_keys();
            Typing::Declared(shown, Box::new(decoder))
        } else {
            let format = format_for_inference(source, saved);
            Typing::Inferred(Box::new(RowShaper::new(Arc::new(format), columns.clone())))
        };
        StateShaper { columns, typing }
    }

    /// The columns of the rows that were decoded last.
    pub fn shown(&self) -> &Columns {
        match &self.typing {
            Typing::Declared(shown, _) => shown,
            Typing::Inferred(shaper) => shaper.columns(),
        }
    }

    /// Whether the files of that version have these columns.
    pub fn has_columns_of(&self, saved: &StateCheckpoint) -> bool {
        let in_files = saved.columns.iter().filter(|column| saved.shown.contains(&column.id));
        // `reading` is how a column reads numbers: the unit of times, and the decimal mark.
        let in_files = in_files.map(|column| (column.id, &column.name, column.reading));
        let shown = self.shown().list().iter().map(|column| (column.id, &column.name, column.reading));
        shown.eq(in_files)
    }

    pub fn save(&self, saved: &mut StateCheckpoint) {
        let state = self.columns.state.lock();
        saved.columns = state.columns.list().to_vec();
        saved.last_id = state.last_id;
        saved.shown = self.shown().list().iter().map(|column| column.id).collect();
    }

    /// Decodes the rows' values. This may change `shown`.
    pub async fn typed(&mut self, rows: &[StateRow]) -> Result<TypedColumns, LakeError> {
        let values =
            BinaryArray::from_iter(rows.iter().map(|row| (!row.is_undecoded()).then_some(&row.value)));
        match &mut self.typing {
            Typing::Declared(_, decoder) => {
                decoder.decode(&values, |_| true);
                let decoded = decoder.finish().map_err(LakeError::damaged)?;
                Ok(TypedColumns {
                    columns: decoded.columns,
                    problems: decoded.problems,
                    notes: decoded.notes,
                    ..TypedColumns::default()
                })
            }
            Typing::Inferred(shaper) => {
                let typed = shaper.shape(&RecordRows::of_values(values)).await;
                typed.map(Option::unwrap_or_default).map_err(LakeError::retry)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::RecordSide;
    use schemas::Schema;

    fn used(fields: &[(&str, &str)]) -> UsedSchema {
        let fields =
            Vec::from_iter(fields.iter().map(|(name, ty)| format!("{{'name':'{name}','type':{ty}}}")));
        let text =
            format!("{{'type':'record','name':'R','fields':[{}]}}", fields.join(",")).replace('\'', "\"");
        let schema = Arc::new(Schema::parse(&schemas::Source::new(schemas::Format::Avro, text)).unwrap());
        UsedSchema { side: RecordSide::Value, root: schema.root("").unwrap().ty, schema }
    }

    /// The names and types after these runs, in a table whose earlier columns had the ids up to `last_id`.
    fn after<'a>(runs: impl Iterator<Item = &'a [UsedSchema]>, last_id: i32) -> Vec<String> {
        let columns = SharedColumns::new(Vec::new(), last_id);
        for schemas in runs {
            columns.declare(&Format::default(), schemas);
        }

        let all = columns.current();
        let mut out =
            Vec::from_iter(all.living().map(|column| format!("{} {:?}", all.full_name(column), column.kind)));
        out.sort();
        out
    }

    #[test]
    fn the_same_schema_of_debeziums_keeps_its_ids() {
        let schema =
            |items| used(&[("id", "'int'"), ("all", &format!("{{'type':'array','items':'{items}'}}"))]);
        let ids =
            |columns: &SharedColumns| Vec::from_iter(columns.current().living().map(|column| column.id));

        let first = SharedColumns::new(Vec::new(), 0).replaced(schema("int"));
        assert_eq!(ids(&first), [100, 101, 102]);

        let second = first.replaced(schema("int"));
        assert_eq!(ids(&second), [100, 101, 102]);
        assert_eq!(ids(&second.replaced(schema("long"))), [103, 104, 105]);
    }

    /// It takes all schemas in one run, and its ids do not begin at `FIRST_ID`.
    #[test]
    fn a_table_that_is_computed_again_has_the_columns_that_it_had() {
        let place = "{'type':'record','name':'P','fields':[{'name':'x','type':'int'}]}";
        let wider =
            "{'type':'record','name':'P','fields':[{'name':'x','type':'long'},{'name':'y','type':'int'}]}";
        let schemas = [
            used(&[("n", "'int'"), ("v", "'bytes'"), ("p", place)]),
            used(&[("n", "'long'"), ("v", "'string'"), ("p", wider)]),
            used(&[("n", "'double'")]),
        ];
        let had = after(schemas.chunks(1), 0);
        assert_eq!(had, ["n Double", "p Struct", "p.x Long", "p.y Int", "v String"]);
        for last_id in FIRST_ID - 1..FIRST_ID + 12 {
            assert_eq!(after(schemas.chunks(3), last_id), had, "after the id {last_id}");
        }
    }
}
