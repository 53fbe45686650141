//! CREATE TABLE, INSERT and TRUNCATE. Their queries run in the user's session, which holds the rows until it commits.

use super::Changer;
use super::create::{Place, columns_of, shape_of};
use crate::engine::held::HeldRows;
use crate::engine::{QueryRequest, Rows};
use crate::error::{Error, Result, code, fail};
use crate::plan::{InsertTarget, ResultColumn, length_of, type_of};
use crate::syntax::change::{Insert, Kind, NewColumn, NewRelation, WrittenName};
use crate::views::machine::definition::Schedule;
use crate::views::machine::edit::Edit;
use crate::views::{Definition, random_mark};
use datafusion::arrow::array::{AsArray, RecordBatch};
use sqlparser::ast::DataType;
use std::sync::Arc;

/// A user with a share may hold the space for temporary files divided by this.
const HELD_PART: u64 = 2;

fn declared(NewColumn { name, ty, .. }: &NewColumn) -> Result<ResultColumn> {
    match ty {
        None => fail!(SYNTAX, "the column \"{name}\" has no type"),
        Some(rounding @ (DataType::Timestamp(Some(..6), _) | DataType::Time(Some(..6), _))) => {
            Err(Error::unsupported(format!("a column of the type {rounding}"))
                .with_hint("Leave the precision out, and cast the values."))
        }
        Some(ty) => Ok(ResultColumn { name: name.clone(), ty: type_of(ty)? }),
    }
}

fn check_constraints(table: &Definition, batch: &RecordBatch) -> Result<()> {
    let Some(Schedule { required, lengths, .. }) = &table.schedule else { return Ok(()) };

    for ((name, _), column) in table.shape.iter().zip(batch.columns()) {
        if column.null_count() > 0 && required.contains(name) {
            fail!(NOT_NULL, "null value in column \"{name}\" violates not-null constraint");
        }
        if let Some((length, texts)) = lengths.get(name).zip(column.as_string_view_opt())
            && texts.iter().flatten().any(|text| text.chars().count() as u64 > *length)
        {
            fail!(TOO_LONG, "value too long for type character varying({length}) in column \"{name}\"");
        }
    }
    Ok(())
}

impl Changer<'_> {
    /// Keeps all rows for the table, and returns their number.
    async fn hold(&mut self, table: &Definition, mut rows: Rows) -> Result<usize> {
        let engine = &self.session.engine;
        let bytes_max = self.user.shares.map_or(u64::MAX, |_| {
            (engine.bounds.spill_bytes / HELD_PART).max(crate::limits::BATCH_BYTES as u64)
        });
        let mut held = HeldRows::new(engine.runtime()?, self.session.entry.held_bytes.clone());

        while let Some(batch) = rows.next(usize::MAX).await? {
            check_constraints(table, &batch)?;
            held = engine.run_blocking(move || held.push(&batch).map(|()| held)).await?;
            if engine.sessions.held_bytes(&self.session.login.user) as u64 > bytes_max {
                fail!(
                    OUT_OF_MEMORY,
                    "a user's uncommitted rows and temporary tables may take half of sql.spill.bytes"
                );
            }
        }

        let count = held.count;
        if count > 0 {
            self.own.rows.insert(table.serial.clone(), vec![Arc::new(held)]);
        }
        Ok(count)
    }

    /// Returns the tag, if it is not the usual one.
    pub(super) async fn create_table(&mut self, new: &NewRelation) -> Result<Option<String>> {
        let Place::Free(key) = self.place_for(new).await? else { return Ok(None) };
        let rows = match &new.query {
            Some(query) => {
                Some(self.session.rows(self.session.request(query, self.parameters.clone()), None).await?)
            }
            None => None,
        };
        let columns = match &rows {
            Some(rows) => rows.columns.to_vec(),
            None => new.columns.iter().map(declared).collect::<Result<_>>()?,
        };

        let required = new
            .columns
            .iter()
            .filter(|column| column.is_required)
            .map(|column| column.name.clone())
            .collect();
        let schedule = Schedule {
            created_ms: crate::clock::now_ms(),
            is_table: true,
            is_append: true,
            required,
            lengths: new
                .columns
                .iter()
                .filter_map(|column| Some((column.name.clone(), length_of(column.ty.as_ref()?)?)))
                .collect(),
            ..Schedule::default()
        };
        let mut table = Definition { schedule: Some(schedule), ..self.blank_definition()? };
        table.reshape(shape_of(&columns_of(new, Kind::Table, columns)?));

        let tag = match rows.filter(|_| new.has_data) {
            Some(rows) => Some(format!("SELECT {}", self.hold(&table, rows).await?)),
            None => new.query.is_some().then(|| "CREATE TABLE AS".into()),
        };
        self.edit(Edit::Create { key, definition: table.into() }).map(|()| tag)
    }

    /// The query of an INSERT, made to give the table's columns.
    pub(super) fn insert_request(&self, insert: &Insert, table: &Definition) -> Result<QueryRequest> {
        let columns =
            Vec::from_iter(table.columns().map(|(name, ty)| ResultColumn { name: name.into(), ty }));
        let mut listed = Vec::new();
        for name in &insert.columns {
            let missing = || {
                Error::new(
                    code::NO_COLUMN,
                    format!("column \"{name}\" of relation \"{}\" does not exist", insert.table.name),
                )
            };
            let place = columns.iter().position(|column| column.name == *name).ok_or_else(missing)?;
            if listed.contains(&place) {
                fail!(DUPLICATE_COLUMN, "column \"{name}\" specified more than once");
            }
            listed.push(place);
        }

        Ok(QueryRequest {
            target: Some(InsertTarget { columns, listed }),
            ..self.session.request(&insert.query, self.parameters.clone())
        })
    }

    pub(super) async fn insert(&mut self, insert: &Insert) -> Result<String> {
        let table = self.existing(&insert.table, "Write").await?.definition;
        let rows = self.session.rows(self.insert_request(insert, &table)?, None).await?;
        Ok(format!("INSERT 0 {}", self.hold(&table, rows).await?))
    }

    /// No rows leave a topic's table, so the table gets a new topic.
    pub(super) async fn truncate(&mut self, written: &[WrittenName]) -> Result<()> {
        for name in written {
            let old = self.existing(name, "Delete").await?;
            self.need_to_create(&old.key, Kind::Table).await?;
            self.warn_of_appending_readers(&old.key);
            self.edit(Edit::Drop(old.found()))?;

            let schedule = old.definition.schedule.map(|schedule| Schedule {
                id: String::new(),
                away: None,
                bookmarks: Default::default(),
                ..schedule
            });
            let empty = Definition { schedule, serial: random_mark()?, ..old.definition };
            self.edit(Edit::Create { key: old.key, definition: empty.into() })?;
        }
        Ok(())
    }
}
