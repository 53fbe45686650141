//! What a name or a function in FROM stands for.
//!
//! A *scheduled table* is a materialized view. Each *run* of its query writes rows to partition 0 of a topic of its name. The
//! planner loads nothing: `self.needs` ends it with an error, and the engine loads what is missing and plans again.

use super::names::{schema_and_name, start};
use super::{
    Column, ColumnRole, MissingInput, NamedExpr, Planner, Relation, Source, TypedExpr, ViewSource, nodes,
};
use crate::error::{Error, Result, code, fail};
use crate::values::{Ty, Value};
use crate::views::StoredColumn;
use crate::{names, system};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::functions_table::generate_series::{GenSeriesArgs, GenerateSeriesTable};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use sqlparser::ast::{self, ObjectName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::schema::{OFFSET, PARTITION};

/// The rows that a scheduled table in the mode `append` has not read yet, as offsets by partition. The default is all rows.
#[derive(Clone, Default)]
pub struct NewRows {
    /// A partition that it lacks is read from its start.
    pub since: BTreeMap<i32, i64>,
    /// A partition that it lacks is not read.
    pub until: Option<BTreeMap<i32, i64>>,
}

impl NewRows {
    fn conditions(&self, partition: &Expr, offset: &Expr) -> Vec<Expr> {
        let in_each = |offsets: &BTreeMap<i32, i64>, compare: fn(Expr, Expr) -> Expr| {
            let in_one = |(number, bound): (&i32, &i64)| {
                partition.clone().eq(lit(*number)).and(compare(offset.clone(), lit(*bound)))
            };
            nodes::any_of(offsets.iter().map(in_one).collect())
        };

        let is_new_partition =
            partition.clone().in_list(self.since.keys().map(|number| lit(*number)).collect(), true);
        let is_unread =
            (!self.since.is_empty()).then(|| in_each(&self.since, Expr::gt_eq).or(is_new_partition));
        is_unread.into_iter().chain(self.until.as_ref().map(|until| in_each(until, Expr::lt))).collect()
    }

    /// Where the next run begins, after a table with these ends was read. Offsets never go back, or rows would come twice.
    pub fn reached(self, ends: BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
        let mut offsets = self.since;
        for (partition, end) in ends {
            let bound = self.until.as_ref().map_or(end, |until| until.get(&partition).copied().unwrap_or(0));
            let offset = offsets.entry(partition).or_insert(0);
            *offset = end.min(bound).max(*offset);
        }
        offsets
    }
}

impl Relation {
    pub fn new(plan: LogicalPlan, columns: Vec<Column>) -> Relation {
        Relation { plan, columns, is_empty: false, order: Vec::new(), driving_table: None, summary: None }
    }

    /// Rows of a catalog table that never has any. `is_empty` lets the planner skip what a query asks of them.
    pub fn empty(mut columns: Vec<Column>) -> Relation {
        columns.iter_mut().for_each(|column| column.value = TypedExpr::null(column.value.ty));
        Relation { is_empty: true, ..Relation::new(nodes::nothing(false), columns) }
    }

    pub fn rename(&mut self, names: impl ExactSizeIterator<Item = String>) -> Result<()> {
        if names.len() > self.columns.len() {
            fail!(SYNTAX, "there are {} columns, but {} names for them", self.columns.len(), names.len());
        }
        self.columns
            .iter_mut()
            .filter(|column| !column.is_new)
            .zip(names)
            .for_each(|(column, name)| column.name = name);
        Ok(())
    }

    fn value(&self, name: &str) -> Option<TypedExpr> {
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
    pub fn new(name: impl Into<String>, value: TypedExpr) -> Column {
        Column { table: None, name: name.into(), value, role: ColumnRole::Plain, is_new: false }
    }

    /// Whether `*` and a name without its table find it.
    pub fn is_shown(&self) -> bool {
        matches!(self.role, ColumnRole::Plain | ColumnRole::WholeRow)
    }
}

impl<'a> Planner<'a> {
    /// Reads a table, and gives each column a unique name in the plan. `types` are those of the first columns; the
    /// others follow from Arrow's.
    pub(super) fn scan(
        &mut self,
        name: &str,
        table: Arc<dyn TableProvider>,
        types: &[Ty],
    ) -> Result<Relation> {
        let plan =
            LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?.build()?;

        let mut aliases = Vec::new();
        let mut columns = Vec::new();
        for (index, (column, field)) in
            plan.schema().columns().into_iter().zip(plan.schema().fields()).enumerate()
        {
            let NamedExpr { alias, column: named } =
                self.name_opaque(field.name(), TypedExpr { expr: Expr::Column(column), ty: Ty::Unknown });
            // The column was named without a type, so the planner's record of it gets the table's Arrow type here.
            self.plan_columns
                .entry(nodes::name_of(&alias))
                .and_modify(|column| column.data_type = field.data_type().clone());
            // `table_value` derives the SQL type from Arrow's, and converts structs and maps to `jsonb`.
            let value = types.get(index).map_or_else(
                || self.table_value(field.data_type(), named.expr.clone()),
                |ty| TypedExpr { ty: *ty, ..named.clone() },
            );
            aliases.push(alias);
            columns.push(Column::new(field.name(), value));
        }

        Ok(Relation::new(nodes::project(plan, aliases)?, columns))
    }

    /// Reads a view's or a CTE's query, which sees only the first so many of the queries around it (`frames`) and of the CTEs.
    pub(super) fn in_scope(
        &mut self,
        frames: usize,
        ctes: usize,
        read: impl FnOnce(&mut Self) -> Result<Relation>,
    ) -> Result<Relation> {
        let hidden_frames = self.frames.split_off(frames.min(self.frames.len()));
        let hidden_ctes = self.ctes.split_off(ctes);
        let rows = read(self);
        self.frames.extend(hidden_frames);
        self.ctes.extend(hidden_ctes);
        rows
    }

    fn system_table(&mut self, table: &'static system::SystemTable) -> Result<Relation> {
        // `rows` is the function that makes them. Tables of what Lipno never has, such as indexes, have none.
        let Some(rows) = table.rows else {
            return Ok(Relation::empty(
                table.columns().map(|(name, ty)| Column::new(name, TypedExpr::null(ty))).collect(),
            ));
        };

        let with_columns = table.needs_columns();
        let Some(catalog) =
            self.context.env.catalog.as_ref().filter(|catalog| catalog.has_columns || !with_columns)
        else {
            return Err(self.needs(MissingInput::Catalog { with_columns }));
        };

        self.scan(
            table.name,
            catalog.provider(table, rows, &self.context.env)?,
            &Vec::from_iter(table.columns().map(|(_, ty)| ty)),
        )
    }

    /// Scans a topic's table. The query's first one is its *driving table*, of which a scheduled table in the mode `append`
    /// reads only the new rows.
    fn topic_table(&mut self, name: &str, table: &Arc<dyn TableProvider>) -> Result<Relation> {
        let mut rows = self.scan(name, table.clone(), &[])?;
        let new_rows = &self.context.new_rows;
        self.scans += 1;
        if self.scans == 1 && (!new_rows.since.is_empty() || new_rows.until.is_some()) {
            let (partition, offset) = rows.position()?;
            rows.plan = nodes::filter(rows.plan, new_rows.conditions(&partition, &offset))?;
        }
        Ok(Relation { driving_table: Some(name.into()), ..rows })
    }

    fn view(&mut self, view: &'a ViewSource) -> Result<Relation> {
        let outer_scope = std::mem::replace(&mut self.scope, &view.scope);
        let rows = self.in_scope(0, 0, |planner| planner.query(&view.query));
        self.scope = outer_scope;

        // A place in the view's text would be wrong in the user's statement.
        let mut rows = rows.map_err(|error| Error { place: None, ..error })?;
        rows.rename(view.names.iter().cloned())?;

        // A column that a `*` has brought since gives way to another of its name.
        let mut taken = BTreeSet::from_iter(
            rows.columns.iter().filter(|column| !column.is_new).map(|column| column.name.clone()),
        );
        rows.columns.retain(|column| !column.is_new || taken.insert(column.name.clone()));
        Ok(rows)
    }

    /// A user's table or view: the first that the name stands for.
    fn relation(&mut self, schema: Option<&str>, name: &str) -> Result<Relation> {
        let context = self.context;
        let written = names::key(schema.unwrap_or(names::PUBLIC), name);
        let mut refusal = Error::new(code::NO_TABLE, format!("relation \"{written}\" does not exist"));

        // A dot inside quotes must not make a key of another schema.
        for key in self.scope.keys(schema, name).into_iter().filter(|_| names::name_of(name) == name) {
            match context.sources.get(&key).ok_or_else(|| self.needs(MissingInput::Source(key.clone())))? {
                Ok(source) => return self.source(&key, source).map(|rows| self.as_known(key, rows)),
                // In `public`, a name that does not exist can be forbidden too.
                Err(error) if key == written && [code::NO_TABLE, code::FORBIDDEN].contains(&error.code) => {
                    refusal = error.clone()
                }
                Err(error) if error.code == code::NO_TABLE => {}
                Err(error) => return Err(error.clone()),
            }
        }

        let is_unknown = refusal.code == code::NO_TABLE && (!name.contains('@') || refusal.hint.is_none());
        Err(Error { missing_key: is_unknown.then(|| written.into()), ..refusal })
    }

    /// Marks the columns that the view which is being read has not known, and notes those that the statement sees.
    fn as_known(&mut self, key: String, mut rows: Relation) -> Relation {
        let known = self.scope.relations.get(&key);
        rows.columns
            .iter_mut()
            .for_each(|column| column.is_new = known.is_some_and(|known| !known.contains(&column.name)));

        if std::ptr::eq(self.scope, &self.context.scope) {
            self.named.insert(key.clone(), rows.columns.iter().map(|column| column.name.clone()).collect());
        }
        self.keys.insert(key);
        rows
    }

    fn source(&mut self, name: &str, source: &'a Source) -> Result<Relation> {
        match source {
            Source::Table(table) => self.topic_table(name, table),
            Source::View(view) => self.view(view),
            Source::Held { rows, types, committed } => {
                let mut parts = Vec::from_iter(
                    committed.as_ref().map(|committed| self.source(name, committed)).transpose()?,
                );
                parts.push(self.scan(name, rows.clone(), types)?);
                Ok(Relation { driving_table: Some(name.into()), ..self.union_all(parts, "a table")? })
            }
            // A stored table. Its columns are in its topic's table under their `stored_name`, or else are null.
            Source::Runs(table, stored_columns, run) => {
                let mut rows = self.topic_table(name, table)?;
                let mut columns = Vec::new();
                for StoredColumn { name, stored_name, ty } in stored_columns {
                    let value = rows.value(stored_name).unwrap_or(TypedExpr::null(*ty));
                    columns.push(Column::new(name, self.cast(value, *ty)?));
                }

                // Only the newest run is wanted, and these are the offsets of its rows.
                if let Some(run) = run {
                    let (partition, offset) = rows.position()?;
                    let in_run = vec![
                        partition.eq(lit(0_i32)),
                        offset.clone().gt_eq(lit(run.start)),
                        offset.lt(lit(run.end)),
                    ];
                    rows.plan = nodes::filter(rows.plan, in_run)?;
                }
                Ok(Relation { columns, driving_table: rows.driving_table.filter(|_| run.is_none()), ..rows })
            }
        }
    }

    /// A name is that of a CTE first, then of a catalog table, and last of a user's table.
    pub(super) fn table(&mut self, qualified: &ObjectName) -> Result<Relation> {
        let (schema, name) = schema_and_name(qualified);
        let is_meant = |cte: &ast::Cte| schema.is_none() && crate::syntax::name(&cte.alias.name) == name;
        let cte = self.ctes.iter().copied().rfind(|scoped| is_meant(scoped.cte));

        let rows = match (cte, system::table(schema.as_deref(), &name), schema.as_deref()) {
            (Some(cte), ..) => self.cte(cte),
            (_, Some(table), _) => self.system_table(table),
            (.., schema) => self.relation(schema, &name),
        };
        rows.map_err(|error| error.at(start(qualified)))
    }

    /// `generate_series` of constant integers, which may be too many for an array.
    pub(super) fn long_series(&mut self, args: &[TypedExpr]) -> Result<Option<Relation>> {
        let integer =
            |arg: &TypedExpr| arg.constant().filter(|_| arg.ty.is_integer()).as_ref().and_then(Value::int);
        let (start, end, step) = match args.iter().map(integer).collect::<Option<Vec<_>>>().as_deref() {
            Some(&[start, end]) => (start, end, 1),
            Some(&[start, end, step]) if step != 0 => (start, end, step),
            _ => return Ok(None),
        };

        // DataFusion's series would wrap around, and never end.
        if end.checked_add(step).is_none() {
            return Ok(None);
        }

        let schema = Arc::new(Schema::new(vec![Field::new("generate_series", DataType::Int64, false)]));
        let table = GenerateSeriesTable::new(
            schema,
            GenSeriesArgs::Int64Args { start, end, step, include_end: true, name: "generate_series" },
        );

        let mut rows = self.scan("generate_series", Arc::new(table), &[])?;
        // The column has the widest integer type of the arguments, and at least `integer`.
        let ty = args.iter().map(|arg| arg.ty).fold(Ty::Int4, Ty::max);
        rows.columns.iter_mut().for_each(|only| {
            only.value = TypedExpr {
                expr: crate::functions::kernels::convert(only.value.expr.clone(), ty.arrow()),
                ty,
            }
        });
        Ok(Some(rows))
    }
}
