//! The typed columns of a state table: those of its schemas, or else those that are inferred from its rows.
//!
//! Invariant: a new column is complete at once, because the caller writes all files again when `shown` has changed.

use super::event::Event;
use super::{Row, Saved, Source};
use crate::LakeError;
use crate::columns::declare::{Table, declared};
use crate::columns::explicit::Pinned;
use crate::columns::observed::Used;
use crate::columns::path::is_step;
use crate::columns::{
    BadRecords, Change, Column, ColumnSource, Columns, Decoder, FIRST_ID, Format, Passed, Shaper, Tally,
    ValueFormat,
};
use crate::write::rows::{Rows, Typed};
use arrow_array::BinaryArray;
use parking_lot::Mutex;
use std::sync::Arc;

/// A wider type of a container may take a round for each level.
const ROUNDS_MAX: usize = 32;

/// The columns, and the last id that was given out.
#[derive(Clone)]
pub(super) struct Kept(Arc<Mutex<(Columns, Passed, i32)>>, Arc<Mutex<Tally>>);

impl Kept {
    fn grow(&self, change: &Change, passed: &Passed) -> (Columns, Passed) {
        let (all, had, last_id) = &mut *self.0.lock();
        let grown = all.with_sorts(&change.sorts).unwrap_or_else(|| all.clone());
        let grown = grown.left_out(&change.left_out).with(&change.new, *last_id + 1);
        let new = Vec::from_iter(grown.list().iter().map(|c| c.id).filter(|id| id > last_id));
        (*all, *had, *last_id) =
            (grown.settled(&new), had.with(passed), new.last().copied().unwrap_or(*last_id));
        (all.clone(), had.clone())
    }

    fn declare(&self, format: &Format, used: &[Used]) {
        for _ in 0..ROUNDS_MAX {
            let (all, passed) = self.columns();
            let new = declared(
                Table {
                    format,
                    all: &all,
                    passed: &passed,
                    has_rows: false,
                    is_filling: false,
                    keeps_json: true,
                },
                used,
            )
            .new;
            if new.is_empty() {
                return;
            }
            self.grow(&new.into(), &passed);
        }
    }

    /// The columns of this schema alone. They keep their ids if nothing else changes, because new ids write all files again.
    fn replaced(self, newest: Used) -> Kept {
        let anew = kept(Vec::new(), self.0.lock().2);
        anew.declare(&Format::default(), &[newest]);
        let looks = |k: &Kept| {
            let all = k.columns().0;
            // A step into a container has its id.
            let keys = |c: &Column| Vec::from_iter(c.path.iter().filter(|key| !is_step(key)).cloned());
            Vec::from_iter(all.living().map(|c| (all.full_name(c), keys(c), c.kind)))
        };
        if looks(&anew) == looks(&self) { self } else { anew }
    }
}

impl ColumnSource for Kept {
    fn columns(&self) -> (Columns, Passed) {
        let (all, passed, _) = &*self.0.lock();
        (all.clone(), passed.clone())
    }

    fn tally(&self) -> Arc<Mutex<Tally>> {
        self.1.clone()
    }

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
        change: Change,
        passed: &Passed,
    ) -> Result<(Columns, Passed), LakeError> {
        Ok(self.grow(&change, passed))
    }

    async fn upgrade(&self) -> Result<(), LakeError> {
        Ok(())
    }

    fn crowded(&self, _keys: usize) {}
}

enum How {
    /// The JSON was made from values of these types, so it is converted back to them.
    Declared(Columns, Box<Decoder>),
    Inferred(Box<Shaper<Kept>>),
}

pub(super) struct Shaping {
    kept: Kept,
    how: How,
}

fn kept(columns: Vec<Column>, last_id: i32) -> Kept {
    Kept(
        Arc::new(Mutex::new((Columns::new(columns), Passed::default(), last_id.max(FIRST_ID - 1)))),
        Arc::default(),
    )
}

/// `lake.columns` names the fields of the envelope, and a row is what that has in `after`.
fn of_after(mut pinned: Pinned) -> Pinned {
    pinned
        .columns
        .retain(|c| !matches!(&c.path[..], [first, _, ..] if first == "before" || first == "source"));
    for c in pinned.columns.iter_mut().filter(|c| matches!(&c.path[..], [first, _, ..] if first == "after")) {
        c.path.remove(0);
        c.name = c.name.strip_prefix("after_").unwrap_or(&c.name).into();
    }
    pinned
}

impl Shaping {
    /// The columns after these events. Debezium's newest schema replaces them, as in its source; other schemas add to them.
    pub fn new<'a>(
        saved: &mut Saved,
        source: &Source<'_>,
        events: impl Iterator<Item = &'a Event>,
    ) -> Shaping {
        let (mut own, mut newest, mut used) =
            (kept(saved.columns.clone(), saved.last_id), None, Vec::<Used>::new());
        let topic = &*source.format;
        let events = events.inspect(|e| saved.is_debezium |= e.is_debezium);
        for (e, schema) in events.filter_map(|e| Some((e, e.schema.as_ref()?))) {
            if e.is_debezium && e.row.position >= saved.declared_at {
                (saved.declared_at, newest) = (e.row.position, Some(schema.clone()));
            } else if !e.is_debezium
                && !used.iter().any(|u| Arc::ptr_eq(&u.schema, &schema.schema) && u.root == schema.root)
            {
                used.push(schema.clone());
            }
        }
        if let Some(newest) = newest {
            own = own.replaced(newest);
        }
        own.declare(&Format { nesting: topic.nesting, ..Format::default() }, &used);
        let all = own.columns().0;
        let how = if all.has_declared() {
            let shown = Columns::new(
                all.living().map(|c| Column { is_asked: true, is_declared: true, ..c.clone() }).collect(),
            );
            How::Declared(shown.clone(), Box::new(Decoder::json(&shown, false).closed()))
        } else {
            let value = match &topic.value {
                ValueFormat::Auto if !source.has_columns => ValueFormat::Auto,
                ValueFormat::Csv(_) => topic.value.clone(),
                _ => ValueFormat::Json,
            };
            let format = Format {
                raw: true,
                typed: true,
                bad: BadRecords::Raw,
                value,
                value_schema: Default::default(),
                takes_rare: saved.is_debezium,
                pinned: topic
                    .pinned
                    .clone()
                    .map(|pinned| if saved.is_debezium { of_after(pinned) } else { pinned }),
                ..topic.clone()
            };
            How::Inferred(Box::new(Shaper::new(Arc::new(format), own.clone())))
        };
        Shaping { kept: own, how }
    }

    /// The columns of the rows that were decoded last.
    pub fn shown(&self) -> &Columns {
        match &self.how {
            How::Declared(shown, _) => shown,
            How::Inferred(shaper) => shaper.columns(),
        }
    }

    /// Whether the files of that version have these columns.
    pub fn is_as_in(&self, saved: &Saved) -> bool {
        let had = saved.columns.iter().filter(|c| saved.shown.contains(&c.id));
        self.shown()
            .list()
            .iter()
            .map(|c| (c.id, &c.name, c.reading))
            .eq(had.map(|c| (c.id, &c.name, c.reading)))
    }

    pub fn save(&self, saved: &mut Saved) {
        let (all, _, last_id) = &*self.kept.0.lock();
        (saved.columns, saved.last_id) = (all.list().to_vec(), *last_id);
        saved.shown = self.shown().list().iter().map(|c| c.id).collect();
    }

    /// Decodes the rows' values. This may change `shown`.
    pub async fn typed(&mut self, rows: &[Row]) -> Result<Typed, LakeError> {
        let values = BinaryArray::from_iter(rows.iter().map(|row| (!row.is_unread()).then_some(&row.value)));
        match &mut self.how {
            How::Declared(_, decoder) => {
                decoder.decode(&values, |_| true);
                let d = decoder.finish().map_err(LakeError::damaged)?;
                Ok(Typed { columns: d.columns, problems: d.problems, notes: d.notes, ..Typed::default() })
            }
            How::Inferred(shaper) => {
                let typed = shaper.shape(&Rows::of_values(values)).await;
                typed.map(Option::unwrap_or_default).map_err(|e| LakeError::Retry(e.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::Side;
    use schemas::Schema;

    fn used(fields: &[(&str, &str)]) -> Used {
        let fields =
            Vec::from_iter(fields.iter().map(|(name, ty)| format!("{{'name':'{name}','type':{ty}}}")));
        let text =
            format!("{{'type':'record','name':'R','fields':[{}]}}", fields.join(",")).replace('\'', "\"");
        let schema = Arc::new(Schema::parse(&schemas::Source::new(schemas::Format::Avro, text)).unwrap());
        Used { side: Side::Value, root: schema.root("").unwrap().ty, schema }
    }

    /// The names and types after these runs, in a table whose earlier columns had the ids up to `last_id`.
    fn after<'a>(runs: impl Iterator<Item = &'a [Used]>, last_id: i32) -> Vec<String> {
        let own = kept(Vec::new(), last_id);
        runs.for_each(|used| own.declare(&Format::default(), used));
        let all = own.columns().0;
        let mut out = Vec::from_iter(all.living().map(|c| format!("{} {:?}", all.full_name(c), c.kind)));
        out.sort();
        out
    }

    #[test]
    fn the_same_schema_of_debeziums_keeps_its_ids() {
        let of = |items| used(&[("id", "'int'"), ("all", &format!("{{'type':'array','items':'{items}'}}"))]);
        let ids = |own: &Kept| Vec::from_iter(own.columns().0.living().map(|c| c.id));
        let first = kept(Vec::new(), 0).replaced(of("int"));
        assert_eq!(ids(&first), [100, 101, 102]);
        let second = first.replaced(of("int"));
        assert_eq!(ids(&second), [100, 101, 102]);
        assert_eq!(ids(&second.replaced(of("long"))), [103, 104, 105]);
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
