//! The queries of WITH.
//!
//! A CTE is planned anew where it is used, so that each use reads only the rows and columns that it needs. But two runs of one
//! with `random()`, a limit, a window or a sum of floats can differ. If such a CTE turns out to be used again, the statement is
//! planned once more, and the CTE is *shared*: it runs once, and its rows are held.

use super::subquery::placeholders;
use super::{Column, Planner, Relation, TypedExpr, nodes, risk};
use crate::engine::held::HeldTable;
use crate::error::{Error, Result, fail};
use crate::functions::kernels;
use crate::syntax::name;
use crate::values::{Ty, cast};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use sqlparser::ast::{self, CteAsMaterialized, SetExpr, SetOperator, SetQuantifier};
use std::sync::Arc;

/// Begins the name of the table with the rows of a recursion's last round.
const LAST_ROUND: &str = "#round";

#[derive(Clone, Copy)]
pub struct CteInScope<'a> {
    pub cte: &'a ast::Cte,
    /// How many of the outermost frames, and of the outermost CTEs, it can see.
    frames: usize,
    ctes: usize,
    is_recursive: bool,
    /// Its place in `Planner::cte_states`.
    number: usize,
}

/// Rows that can be scanned under a CTE's name.
#[derive(Clone)]
struct CteTable {
    name: String,
    table: Arc<dyn TableProvider>,
    /// Their names and types.
    columns: Vec<Column>,
    /// The last column is hidden, and numbers the rows.
    is_sorted: bool,
}

#[derive(Clone, Default)]
enum Phase {
    #[default]
    Idle,
    /// Its own query is being planned, at a place where it cannot use itself.
    Planning,
    /// Its recursive term is being planned, which may use this table once.
    Recursing(CteTable),
    Shared(CteTable),
}

#[derive(Default)]
pub struct CteState {
    pub uses: usize,
    phase: Phase,
}

/// Tells a CTE from others, also in the statement's next planning.
fn address(cte: &ast::Cte) -> usize {
    std::ptr::from_ref(cte).addr()
}

fn schema_of(columns: &[Column]) -> SchemaRef {
    let field =
        |(index, column): (usize, &Column)| Field::new(format!("c{index}"), column.value.ty.arrow(), true);
    Arc::new(Schema::new(Vec::from_iter(columns.iter().enumerate().map(field))))
}

impl<'a> Planner<'a> {
    pub(super) fn declare_ctes(&mut self, with: &'a ast::With) {
        // With RECURSIVE each sees all, and without only those before it.
        let all = self.ctes.len() + with.cte_tables.len();
        for cte in &with.cte_tables {
            let ctes = if with.recursive { all } else { self.ctes.len() };
            self.ctes.push(CteInScope {
                cte,
                frames: self.frames.len(),
                ctes,
                is_recursive: with.recursive,
                number: self.cte_states.len(),
            });
            self.cte_states.push(CteState::default());
        }
    }

    fn cte_state(&mut self, scoped: CteInScope<'a>) -> Result<&mut CteState> {
        self.cte_states.get_mut(scoped.number).ok_or_else(|| Error::internal("a CTE is not declared"))
    }

    /// One use of a CTE.
    pub(super) fn cte(&mut self, scoped: CteInScope<'a>) -> Result<Relation> {
        let is_in_subquery = self.frames.len() > scoped.frames;
        let state = self.cte_state(scoped)?;
        match state.phase.clone() {
            Phase::Shared(rows) => return self.scan_cte(&rows),
            Phase::Recursing(rows) if !is_in_subquery => {
                state.phase = Phase::Planning;
                return self.scan_cte(&rows);
            }
            Phase::Recursing(_) | Phase::Planning => fail!(
                BAD_RECURSION,
                "\"{}\" can refer to itself only once, after its last UNION, and not in a subquery",
                name(&scoped.cte.alias.name)
            ),
            Phase::Idle => state.phase = Phase::Planning,
        }
        state.uses += 1;
        let is_used_again = state.uses > 1;

        let volatile_calls = self.volatile_calls;
        let rows = self.in_scope(scoped.frames, scoped.ctes, |planner| planner.cte_rows(scoped));
        self.cte_state(scoped)?.phase = Phase::Idle;
        let mut rows = rows?;

        // A subquery or a recursion may run its one use many times.
        let is_volatile = self.volatile_calls > volatile_calls;
        let is_repeated = is_in_subquery
            || self.cte_states.iter().any(|other| !matches!(other.phase, Phase::Idle | Phase::Shared(_)))
                && scoped.is_recursive;
        let may_vary = scoped.cte.materialized != Some(CteAsMaterialized::NotMaterialized)
            && nodes::has_node(&rows.plan, |node| {
                matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_) | LogicalPlan::Aggregate(_))
            });
        let is_in_recursion = nodes::has_node(
            &rows.plan,
            |node| matches!(node, LogicalPlan::TableScan(scan) if scan.table_name.table().starts_with(LAST_ROUND)),
        );
        let can_share = !rows.is_empty && !is_in_recursion && placeholders(&rows.plan)?.is_empty();

        if can_share && self.shared_ctes.contains(&address(scoped.cte)) {
            let is_sorted = !rows.order.is_empty();
            if is_sorted {
                let place = self.name_opaque(
                    "place",
                    TypedExpr::internal(nodes::row_number(Vec::new(), rows.order.clone())),
                );
                rows.plan = super::select::with_window(rows.plan, place.alias)?;
                let expr = kernels::convert(place.column.expr, Ty::Int8.arrow());
                rows.columns.push(Column::new("place", TypedExpr { expr, ty: Ty::Int8 }));
            }

            let columns = self.typed_columns(rows.columns.clone())?;
            let table = HeldTable::of_plan(schema_of(&columns), self.as_columns_of(rows, &columns)?);
            let shared = CteTable { name: name(&scoped.cte.alias.name), table, columns, is_sorted };
            self.cte_state(scoped)?.phase = Phase::Shared(shared.clone());
            return self.scan_cte(&shared);
        }
        if can_share && (is_used_again && (is_volatile || may_vary) || is_volatile && is_repeated) {
            self.shared_ctes.insert(address(scoped.cte));
        } else if is_used_again && is_volatile {
            return Err(Error::unsupported(
                "a second use of a correlated or recursive CTE that has a volatile function",
            ));
        }

        if scoped.cte.materialized == Some(CteAsMaterialized::Materialized) {
            rows.plan = risk::fenced(rows.plan)?;
        }
        Ok(rows)
    }

    fn scan_cte(&mut self, CteTable { name, table, columns, is_sorted }: &CteTable) -> Result<Relation> {
        let mut rows =
            self.scan(name, table.clone(), &Vec::from_iter(columns.iter().map(|column| column.value.ty)))?;
        for (scanned, column) in rows.columns.iter_mut().zip(columns) {
            *scanned = Column { value: scanned.value.clone(), ..column.clone() };
        }
        rows.order
            .extend(rows.columns.pop_if(|_| *is_sorted).map(|place| place.value.expr.sort(true, false)));
        Ok(rows)
    }

    fn typed_columns(&mut self, columns: Vec<Column>) -> Result<Vec<Column>> {
        columns
            .into_iter()
            .map(|column| Ok(Column { value: self.unknown_as_text(column.value)?, ..column }))
            .collect()
    }

    /// The rows with just the types of `wanted`, and the names of `schema_of`.
    fn as_columns_of(&mut self, rows: Relation, wanted: &[Column]) -> Result<LogicalPlan> {
        let schema = schema_of(wanted);
        let mut exprs = Vec::new();
        for ((column, wanted), field) in rows.columns.into_iter().zip(wanted).zip(schema.fields()) {
            exprs.push(self.cast(column.value, wanted.value.ty)?.expr.alias(field.name()));
        }
        nodes::project(rows.plan, exprs)
    }

    fn cte_rows(&mut self, scoped: CteInScope<'a>) -> Result<Relation> {
        let recursive = if scoped.is_recursive {
            self.with_ctes_of(&scoped.cte.query, |planner| planner.recursion(scoped))?
        } else {
            None
        };
        let mut rows = recursive.map_or_else(|| self.query(&scoped.cte.query), Ok)?;
        rows.rename(scoped.cte.alias.columns.iter().map(|column| name(&column.name)))?;
        Ok(rows)
    }

    /// `None` if the CTE does not use itself.
    fn recursion(&mut self, scoped: CteInScope<'a>) -> Result<Option<Relation>> {
        let query = &scoped.cte.query;
        let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } = &*query.body
        else {
            return Ok(None);
        };

        let mut first = self.body(left, &[])?;
        first.columns.retain(|column| !column.is_new);
        first.rename(scoped.cte.alias.columns.iter().map(|column| name(&column.name)))?;
        let mut columns = self.typed_columns(first.columns.clone())?;
        let table_name = format!("{LAST_ROUND}{}", self.plan_columns.len());

        // A `numeric` can get more digits in each round, so the term is planned again until its types stay.
        let next = loop {
            let table = Arc::new(CteWorkTable::new(&table_name, schema_of(&columns)));
            self.cte_state(scoped)?.phase = Phase::Recursing(CteTable {
                name: table_name.clone(),
                table,
                columns: columns.clone(),
                is_sorted: false,
            });
            let mut next = self.body(right, &[])?;
            next.columns.retain(|column| !column.is_new);
            if let Phase::Recursing(_) =
                std::mem::replace(&mut self.cte_state(scoped)?.phase, Phase::Planning)
            {
                return Ok(None);
            }
            if !widen(&mut columns, &next.columns)? {
                break next;
            }
        };
        if query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some() {
            return Err(Error::unsupported("ORDER BY or LIMIT in a recursive query"));
        }

        let is_distinct = *set_quantifier != SetQuantifier::All;
        let next = self.as_columns_of(next, &columns)?;
        // DataFusion gives a round's rows out once, but this term would read them in each of its own rounds.
        let is_outer_round = |read: &str| {
            read.starts_with(LAST_ROUND)
                && read != table_name
                && !nodes::has_node(
                    &next,
                    |node| matches!(node, LogicalPlan::RecursiveQuery(inner) if inner.name == read),
                )
        };
        if nodes::has_node(
            &next,
            |node| matches!(node, LogicalPlan::TableScan(scan) if is_outer_round(scan.table_name.table())),
        ) {
            return Err(Error::unsupported("a recursive term that reads an outer recursion"));
        }

        let plan = LogicalPlanBuilder::new(self.as_columns_of(first, &columns)?)
            .to_recursive_query(table_name, next, is_distinct)?
            .build()?;

        let mut aliases = Vec::new();
        for (column, expr) in columns.iter_mut().zip(nodes::columns_of(&plan)) {
            let named = self.name_opaque(&column.name, TypedExpr { expr, ty: column.value.ty });
            aliases.push(named.alias);
            column.value = named.column;
        }
        // DataFusion would drop the columns that only the next round needs.
        let keeps_all = risk::fence(nodes::columns_of(&plan));
        Ok(Some(Relation::new(nodes::project(nodes::filter(plan, vec![keeps_all])?, aliases)?, columns)))
    }
}

/// Makes a recursion's types wide enough for its `next` rows. False if they are so already.
fn widen(columns: &mut [Column], next: &[Column]) -> Result<bool> {
    if columns.len() != next.len() {
        fail!(SYNTAX, "each UNION query must have the same number of columns");
    }

    let mut has_changed = false;
    for (Column { name, value, .. }, next) in columns.iter_mut().zip(next) {
        let wide = match (value.ty, cast::common(value.ty, next.value.ty)) {
            (ty, Some(common)) if ty == common || (ty.is_text() && common.is_text()) => continue,
            (Ty::Decimal(_, scale), Some(Ty::Decimal(_, common))) if scale == common => {
                Ty::Decimal(38, scale)
            }
            (Ty::Decimal(..), Some(common)) if common.is_numeric() => Ty::Numeric,
            (Ty::Array(Ty::Decimal(..)), Some(Ty::Array(common))) if common.is_numeric() => {
                Ty::Numeric.array()
            }
            (ty, _) => fail!(
                WRONG_TYPE,
                "the column \"{name}\" of a recursive query is {ty} at first and {} later: cast the first",
                next.value.ty
            ),
        };
        value.ty = wide;
        has_changed = true;
    }
    Ok(has_changed)
}
