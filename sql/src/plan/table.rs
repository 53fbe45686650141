//! What a name or a function in FROM stands for.

use super::names::{split, start};
use super::{Column, Need, Planner, Relation, Source, Typed, nodes};
use crate::error::{Error, Result, code, fail};
use crate::system;
use crate::values::{Ty, Value};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::functions_table::generate_series::{GenSeriesArgs, GenerateSeriesTable};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use sqlparser::ast::{self, ObjectName};
use std::sync::Arc;
use tiering::schema::{OFFSET, PARTITION};

impl Relation {
    pub fn new(plan: LogicalPlan, columns: Vec<Column>) -> Relation {
        Relation { plan, columns, is_empty: false, order: Vec::new(), driver: None, summary: None }
    }

    pub fn empty(mut columns: Vec<Column>) -> Relation {
        columns.iter_mut().for_each(|column| column.value = Typed::null(column.value.ty));
        Relation { is_empty: true, ..Relation::new(nodes::nothing(false), columns) }
    }

    pub fn rename(&mut self, names: impl ExactSizeIterator<Item = String>) -> Result<()> {
        if names.len() > self.columns.len() {
            fail!(SYNTAX, "there are {} columns, but {} names for them", self.columns.len(), names.len());
        }
        self.columns.iter_mut().zip(names).for_each(|(column, name)| column.name = name);
        Ok(())
    }

    fn value(&self, name: &str) -> Option<Typed> {
        self.columns.iter().find(|column| column.name == name).map(|column| column.value.clone())
    }

    /// The partition and the offset of a topic's table.
    fn position(&self) -> Result<(Expr, Expr)> {
        let both = self.value(PARTITION).zip(self.value(OFFSET));
        both.map(|(partition, offset)| (partition.expr, offset.expr))
            .ok_or_else(|| Error::internal("the table has no offsets"))
    }
}

impl Column {
    pub fn new(name: impl Into<String>, value: Typed) -> Column {
        Column { table: None, name: name.into(), value, is_merged: false }
    }
}

impl<'a> Planner<'a> {
    /// `types` are those of the first columns; the others follow from Arrow's.
    pub(super) fn scan(
        &mut self,
        name: &str,
        table: Arc<dyn TableProvider>,
        types: &[Ty],
    ) -> Result<Relation> {
        let plan =
            LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?.build()?;
        let (mut aliases, mut columns) = (Vec::new(), Vec::new());
        for (n, (column, field)) in
            plan.schema().columns().into_iter().zip(plan.schema().fields()).enumerate()
        {
            let (alias, own) =
                self.name_apart(field.name(), Typed { expr: Expr::Column(column), ty: Ty::Unknown });
            self.made.entry(nodes::name_of(&alias)).and_modify(|made| made.0 = field.data_type().clone());
            let value = types.get(n).map_or_else(
                || self.of_table(field.data_type(), own.expr.clone()),
                |ty| Typed { ty: *ty, ..own.clone() },
            );
            aliases.push(alias);
            columns.push(Column::new(field.name(), value));
        }
        Ok(Relation::new(nodes::project(plan, aliases)?, columns))
    }

    /// Reads a view's or a CTE's query, which sees only the first so many frames and CTEs.
    fn apart(&mut self, query: &'a ast::Query, frames: usize, ctes: usize) -> Result<Relation> {
        let hidden = (self.frames.split_off(frames.min(self.frames.len())), self.ctes.split_off(ctes));
        let rows = self.query(query);
        self.frames.extend(hidden.0);
        self.ctes.extend(hidden.1);
        rows
    }

    fn system_table(&mut self, table: &'static system::Table) -> Result<Relation> {
        let Some(rows) = table.rows else {
            return Ok(Relation::empty(
                table.columns().map(|(name, ty)| Column::new(name, Typed::null(ty))).collect(),
            ));
        };
        let with_columns = table.needs_columns();
        let Some(catalog) =
            self.cx.env.catalog.as_ref().filter(|catalog| catalog.has_columns || !with_columns)
        else {
            return Err(self.needs(Need::Catalog { with_columns }));
        };
        self.scan(
            table.name,
            catalog.provider(table, rows, &self.cx.env)?,
            &Vec::from_iter(table.columns().map(|(_, ty)| ty)),
        )
    }

    fn topic_table(&mut self, name: &str, table: &Arc<dyn TableProvider>) -> Result<Relation> {
        let (mut rows, since) = (self.scan(name, table.clone(), &[])?, &self.cx.since);
        if !std::mem::replace(&mut self.has_read, true) && !since.is_empty() {
            let (partition, offset) = rows.position()?;
            let known = since
                .iter()
                .map(|(p, first)| partition.clone().eq(lit(*p)).and(offset.clone().gt_eq(lit(*first))));
            let new = partition.clone().in_list(since.keys().map(|p| lit(*p)).collect(), true);
            rows.plan = nodes::filter(rows.plan, vec![nodes::any_of(known.chain([new]).collect())])?;
        }
        Ok(Relation { driver: Some(name.into()), ..rows })
    }

    fn source(&mut self, name: &str) -> Result<Relation> {
        let cx = self.cx;
        match cx
            .sources
            .get(name)
            .ok_or_else(|| self.needs(Need::Source(name.into())))?
            .as_ref()
            .map_err(Error::clone)?
        {
            Source::Table(table) => self.topic_table(name, table),
            Source::View(query, names) => {
                let mut rows = self.apart(query, 0, 0).map_err(|e| Error { place: None, ..e })?;
                rows.rename(names.iter().cloned())?;
                Ok(rows)
            }
            Source::Runs(table, own, run) => {
                let (mut rows, mut columns) = (self.topic_table(name, table)?, Vec::new());
                for (name, stored, ty) in own {
                    columns.push(Column::new(
                        name,
                        self.cast(rows.value(stored).unwrap_or(Typed::null(*ty)), *ty)?,
                    ));
                }
                if let Some(run) = run {
                    let (partition, offset) = rows.position()?;
                    rows.plan = nodes::filter(
                        rows.plan,
                        vec![
                            partition.eq(lit(0_i32)),
                            offset.clone().gt_eq(lit(run.start)),
                            offset.lt(lit(run.end)),
                        ],
                    )?;
                }
                Ok(Relation { columns, driver: rows.driver.filter(|_| run.is_none()), ..rows })
            }
        }
    }

    pub(super) fn table(&mut self, whole: &ObjectName) -> Result<Relation> {
        let (schema, name) = split(whole);
        let cte = self
            .ctes
            .iter()
            .enumerate()
            .rfind(|(_, (cte, _))| schema.is_none() && crate::syntax::name(&cte.alias.name) == name);
        let rows = match (
            cte.map(|(n, (cte, frames))| (n, *cte, *frames)),
            system::table(schema.as_deref(), &name),
            schema.as_deref(),
        ) {
            (Some((n, cte, frames)), ..) => self.apart(&cte.query, frames, n).and_then(|mut rows| {
                rows.rename(cte.alias.columns.iter().map(|column| crate::syntax::name(&column.name)))?;
                Ok(rows)
            }),
            (_, Some(table), _) => self.system_table(table),
            (.., None | Some("public")) => self.source(&name),
            (.., Some(schema)) => {
                let error =
                    Error::new(code::NO_TABLE, format!("relation \"{schema}.{name}\" does not exist"));
                Err(if system::SCHEMAS.iter().any(|(_, own)| *own == schema) {
                    error
                } else {
                    error.with_hint("Tables are in the schema public.")
                })
            }
        };
        rows.map_err(|e| e.at(start(whole)))
    }

    /// `generate_series` of constant integers, which may be too many for an array.
    pub(super) fn long_series(&mut self, args: &[Typed]) -> Result<Option<Relation>> {
        let whole =
            |arg: &Typed| arg.constant().filter(|_| arg.ty.is_integer()).as_ref().and_then(Value::int);
        let (start, end, step) = match args.iter().map(whole).collect::<Option<Vec<_>>>().as_deref() {
            Some(&[start, end]) => (start, end, 1),
            Some(&[start, end, step]) if step != 0 => (start, end, step),
            _ => return Ok(None),
        };
        let schema = Arc::new(Schema::new(vec![Field::new("generate_series", DataType::Int64, false)]));
        let table = GenerateSeriesTable::new(
            schema,
            GenSeriesArgs::Int64Args { start, end, step, include_end: true, name: "generate_series" },
        );
        let (mut rows, ty) = (
            self.scan("generate_series", Arc::new(table), &[])?,
            args.iter().map(|arg| arg.ty).fold(Ty::Int4, Ty::max),
        );
        rows.columns.iter_mut().for_each(|only| {
            only.value =
                Typed { expr: crate::functions::kernels::convert(only.value.expr.clone(), ty.arrow()), ty }
        });
        Ok(Some(rows))
    }
}
