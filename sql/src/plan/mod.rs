//! Turns a query into a plan for DataFusion, by PostgreSQL's rules for names and types. Pure.
//!
//! Invariants:
//! - Every column of a plan has a name of its own, and every cast is written out, so DataFusion resolves and coerces nothing.
//! - A column of an outer query is a placeholder until `subquery` makes a join or a repeated query of it. DataFusion gets none.
//! - What is not understood is refused by name, and never left out.
//! - Nothing is loaded here. For a table that is not known yet the answer is a `MissingInput`, and the caller plans again.
//!
//! A query goes from `query` through `from`, `filter`, `select` and `group`; expressions through `expr`, `operators` and `call`.

mod aggregate;
mod call;
mod cte;
mod dependent;
mod expr;
mod filter;
mod from;
mod group;
mod insert;
mod lateral;
mod names;
pub mod nodes;
mod operators;
mod query;
pub mod risk;
mod rows;
mod select;
mod subquery;
mod table;
mod typed;
mod window;

pub use insert::InsertTarget;
pub use table::NewRows;
pub use typed::{TypedExpr, length_of, type_of};

use crate::error::{Error, Result, code};
use crate::functions::StatementEnv;
use crate::limits::{EXPRESSION_DEPTH_MAX, EXPRESSION_NODES_MAX, RELATIONS_MAX};
use crate::names::NameScope;
use crate::syntax::too_complex;
use crate::values::Ty;
use crate::views::StoredColumn;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use sqlparser::ast;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// What a name in FROM stands for.
#[derive(Clone)]
pub enum Source {
    Table(Arc<dyn TableProvider>),
    View(Arc<ViewSource>),
    /// A materialized view, each run of which writes its rows to a topic: that topic's table, the view's columns, and the
    /// offsets of one run if only that is read.
    Runs(Arc<dyn TableProvider>, Vec<StoredColumn>, Option<Range<i64>>),
    /// A table with rows that only the session has, after those that are `committed` to its topic.
    Held {
        rows: Arc<dyn TableProvider>,
        types: Vec<Ty>,
        committed: Option<Box<Source>>,
    },
}

pub struct ViewSource {
    pub query: Arc<ast::Query>,
    /// The names of its first columns.
    pub names: Vec<String>,
    pub scope: NameScope,
}

/// What the caller must load before it plans again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingInput {
    Source(String),
    Catalog { with_columns: bool },
}

/// Runs a plan, and waits for its rows.
pub type SubqueryRunner = Arc<dyn Fn(LogicalPlan) -> Result<Vec<RecordBatch>> + Send + Sync>;

/// All that planning depends on.
#[derive(Clone)]
pub struct PlanContext {
    pub env: Arc<StatementEnv>,
    pub sources: BTreeMap<String, Result<Source>>,
    /// Constants. One without a value, as when a statement is only described, is a null of its type.
    pub parameters: Vec<TypedExpr>,
    pub scope: NameScope,
    /// Which rows of `PlannedQuery::driving_table` are read.
    pub new_rows: NewRows,
    pub target: Option<InsertTarget>,
    pub runner: SubqueryRunner,
}

#[derive(Clone, PartialEq, Eq)]
pub struct ResultColumn {
    pub name: String,
    pub ty: Ty,
}

pub struct PlannedQuery {
    pub plan: LogicalPlan,
    pub columns: Vec<ResultColumn>,
    /// The types that the query gives to parameters without one.
    pub parameters: BTreeMap<usize, Ty>,
    /// The first table, if each result row comes from one of its rows without regard to its other rows. A materialized view in
    /// the mode `append` needs one, because it reads only that table's new rows.
    pub driving_table: Option<String>,
    /// A guess at the bytes that constants and repeated text add to each row.
    pub row_bytes: usize,
    /// What its own names have meant, for a view to keep.
    pub scope: NameScope,
    /// All tables and views that it reads, also through views.
    pub keys: BTreeSet<String>,
    /// How often it reads a topic.
    pub scans: usize,
    /// It has a condition, and uses the current time.
    pub filters_by_clock: bool,
    pub has_unused_cte: bool,
}

/// A column as the names in a query find it.
#[derive(Clone)]
struct Column {
    table: Option<String>,
    name: String,
    /// Made of the plan's columns.
    value: TypedExpr,
    role: ColumnRole,
    /// Its table has got it after the view was made, so only a `*` of that view finds it.
    is_new: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnRole {
    Plain,
    /// USING has merged it with another, so only its qualified name finds it.
    Merged,
    /// The only column of a function, for which the table's name stands too.
    WholeRow,
    /// It has no name, and is null where an outer join has found no row of its table.
    Presence,
}

/// The rows of a table, a join or a subquery.
struct Relation {
    plan: LogicalPlan,
    columns: Vec<Column>,
    /// It comes from a catalog table that never has rows. Its columns are nulls, and what a query asks of them need not be understood.
    is_empty: bool,
    /// The order of its rows, which an aggregate such as `array_agg` over them keeps.
    order: Vec<SortExpr>,
    /// As in `PlannedQuery`.
    driving_table: Option<String>,
    /// Set if it is one row of aggregates.
    summary: Option<subquery::ScalarAggregate>,
}

/// A query whose expressions are being read, and what they have asked to be computed first. Each such thing is an alias.
#[derive(Default)]
struct QueryFrame<'a> {
    columns: Vec<Column>,
    order: Vec<SortExpr>,
    /// While a clause that allows no aggregates, windows or sets is read: its name, for the error.
    scalar_clause: Option<&'static str>,
    /// Whether a subquery may become one of `joins`.
    may_join: bool,
    named_windows: &'a [ast::NamedWindowDefinition],
    aggregates: Vec<Expr>,
    windows: Vec<Expr>,
    /// Calls of set-returning functions, as arrays that become a row for each element.
    sets: Vec<Expr>,
    groupings: Vec<GroupingCall>,
    /// Subqueries that become the right sides of left joins, with their conditions.
    joins: Vec<SubqueryJoin>,
}

/// A decorrelated subquery, as the right side of a join.
struct SubqueryJoin {
    right: LogicalPlan,
    on: Vec<Expr>,
}

/// A value that has got a name of its own.
struct NamedExpr {
    /// `value AS name`, for the node that computes it.
    alias: Expr,
    /// How the nodes above that one refer to it.
    column: TypedExpr,
}

struct PlanColumn {
    data_type: DataType,
    size: ExprSize,
}

/// Of an expression, once the expressions of its columns are put into it, as DataFusion does with filters.
#[derive(Clone, Copy, Default)]
struct ExprSize {
    nodes: usize,
    depth: usize,
}

/// A call of `grouping()`, with the name of its column.
struct GroupingCall {
    name: String,
    keys: Vec<Expr>,
}

struct Planner<'a> {
    context: &'a PlanContext,
    frames: Vec<QueryFrame<'a>>,
    ctes: Vec<cte::CteInScope<'a>>,
    cte_states: Vec<cte::CteState>,
    /// The CTEs that must run only once. It is kept from one planning of the statement to the next.
    shared_ctes: BTreeSet<usize>,
    /// Calls of functions such as `random()` so far.
    volatile_calls: usize,
    /// By name, all columns of all plans so far.
    plan_columns: HashMap<String, PlanColumn>,
    parameters: BTreeMap<usize, Ty>,
    need: Option<MissingInput>,
    /// That of the view whose query is being read, or else the statement's.
    scope: &'a NameScope,
    /// The next three are for `PlannedQuery`. Only the first scan is cut by `PlanContext::new_rows`.
    named: BTreeMap<String, BTreeSet<String>>,
    keys: BTreeSet<String>,
    scans: usize,
    /// Calls of `now()` and its kin so far, and whether a condition has had one or has come after one.
    clock_calls: usize,
    filters_by_clock: bool,
    /// This and the next three count work, so that a statement that is too complex is refused.
    depth: usize,
    relations: usize,
    steps: usize,
    constant_bytes: usize,
    row_bytes: usize,
}

impl<'a> Planner<'a> {
    fn new(context: &'a PlanContext) -> Planner<'a> {
        Planner {
            context,
            frames: Vec::new(),
            ctes: Vec::new(),
            cte_states: Vec::new(),
            shared_ctes: BTreeSet::new(),
            volatile_calls: 0,
            constant_bytes: 0,
            plan_columns: HashMap::new(),
            parameters: BTreeMap::new(),
            need: None,
            scope: &context.scope,
            named: BTreeMap::new(),
            keys: BTreeSet::new(),
            scans: 0,
            clock_calls: 0,
            filters_by_clock: false,
            depth: 0,
            relations: 0,
            steps: 0,
            row_bytes: 0,
        }
    }

    /// Notes what is missing, and gives an error that ends the planning. It has the one code that `tolerate_error` never
    /// swallows, and `plan` returns the need in its place.
    fn needs(&mut self, need: MissingInput) -> Error {
        self.need.get_or_insert(need);
        Error::new(code::TOO_COMPLEX, "something must be loaded first")
    }

    fn frame(&mut self) -> Result<&mut QueryFrame<'a>> {
        self.frames.last_mut().ok_or_else(|| Error::internal("an expression is outside of any query"))
    }

    /// Runs `read` with `frame` as the innermost query, and returns the frame with what was added to it.
    fn within_frame<T>(
        &mut self,
        frame: QueryFrame<'a>,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, QueryFrame<'a>)> {
        self.frames.push(frame);
        let result = read(self);
        let frame = self.frames.pop().unwrap_or_default();
        Ok((result?, frame))
    }

    /// Bounds recursion, and the work that views and CTEs can multiply.
    fn with_depth_limit<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.depth += 1;
        self.steps += 1;
        let result = if self.depth > EXPRESSION_DEPTH_MAX || self.steps > 20 * EXPRESSION_NODES_MAX {
            Err(too_complex())
        } else {
            read(self)
        };
        self.depth -= 1;
        result
    }

    fn count_relation(&mut self) -> Result<()> {
        self.relations += 1;
        if self.relations > RELATIONS_MAX {
            return Err(too_complex()
                .with_hint(format!("It has more than {RELATIONS_MAX} tables, subqueries and windows.")));
        }
        Ok(())
    }

    /// Measures an expression, and fails if it is too large or too deep.
    fn size(&mut self, expr: &Expr) -> Result<ExprSize> {
        let mut total = expr
            .try_as_col()
            .and_then(|column| self.plan_columns.get(&column.name))
            .map_or(ExprSize::default(), |column| column.size);
        // A large constant counts as the nodes that would take its memory.
        total.nodes += expr.as_literal().map_or(0, |constant| constant.size() / size_of::<Expr>());
        expr.apply_children(|child| {
            let child = self.size(child)?;
            total = ExprSize { nodes: total.nodes + child.nodes, depth: total.depth.max(child.depth) };
            Ok(TreeNodeRecursion::Continue)
        })?;

        let is_large = total.nodes > EXPRESSION_NODES_MAX || total.depth > EXPRESSION_DEPTH_MAX;
        if is_large {
            Err(too_complex())
        } else {
            Ok(ExprSize {
                nodes: total.nodes + 1,
                depth: total.depth + usize::from(expr.try_as_col().is_none()),
            })
        }
    }

    /// `None` in place of an error if `is_lenient`, unless the error is about the whole statement. Callers are lenient where no
    /// row can come, as with a catalog table that is always empty.
    fn tolerate_error<T>(is_lenient: bool, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if is_lenient && error.code != code::TOO_COMPLEX => Ok(None),
            result => result.map(Some),
        }
    }

    /// Plans the outermost query. Clients get object ids by their names, and untyped constants as text.
    fn outermost_query(&mut self, query: &'a ast::Query) -> Result<PlannedQuery> {
        let mut relation = match &self.context.target {
            Some(target) => self.rows_to_insert(query, target)?,
            None => self.query(query)?,
        };
        // A scheduled table keeps its columns.
        relation.columns.retain(|column| !column.is_new);

        let mut exprs = Vec::new();
        let mut columns = Vec::new();
        for (index, Column { name, value, .. }) in relation.columns.into_iter().enumerate() {
            let value = if matches!(value.ty, Ty::Reg(_) | Ty::Unknown) {
                self.cast(value, Ty::Text)?
            } else {
                value
            };
            exprs.push(value.expr.alias(format!("column_{index}")));
            columns.push(ResultColumn { name, ty: value.ty });
        }

        let plan = nodes::project(relation.plan, exprs)?;
        let parameters = std::mem::take(&mut self.parameters);
        Ok(PlannedQuery {
            plan,
            columns,
            parameters,
            driving_table: relation.driving_table,
            row_bytes: self.row_bytes,
            scope: NameScope {
                search_path: self.scope.search_path.clone(),
                relations: std::mem::take(&mut self.named),
            },
            keys: std::mem::take(&mut self.keys),
            scans: self.scans,
            filters_by_clock: self.filters_by_clock,
            has_unused_cte: self.cte_states.iter().any(|cte| cte.uses == 0),
        })
    }
}

/// The plan, or what must be put into the context first.
pub fn plan(query: &ast::Query, context: &PlanContext) -> Result<Result<PlannedQuery, MissingInput>> {
    let mut shared_ctes = BTreeSet::new();
    // All plannings together have the bound on work.
    let mut steps = 0;

    loop {
        let mut planner = Planner { shared_ctes: shared_ctes.clone(), steps, ..Planner::new(context) };
        let planned = planner.outermost_query(query);
        match planner.need {
            Some(need) => return Ok(Err(need)),
            None if planner.shared_ctes == shared_ctes => return planned.map(Ok),
            None => shared_ctes = planner.shared_ctes,
        }
        steps = planner.steps;
    }
}

/// The arguments of EXECUTE, cast to the types that are given.
pub fn constants(args: &[ast::Expr], types: &[Ty], context: &PlanContext) -> Result<Vec<TypedExpr>> {
    let mut planner = Planner::new(context);
    let cast_argument = |(index, arg)| {
        // An argument sees no table. "EXECUTE" names the clause in the error for an aggregate or a window.
        let value = planner.constant(arg, "EXECUTE")?;
        let ty = types.get(index).copied().filter(|ty| *ty != Ty::Unknown).unwrap_or(value.ty);
        planner.cast(value, ty)
    };
    args.iter().enumerate().map(cast_argument).collect()
}
