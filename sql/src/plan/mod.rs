//! Turns a query into a plan for DataFusion, by PostgreSQL's rules for names and types. Pure.
//!
//! Invariants:
//! - Every column of a plan has a name of its own, and every cast is written out, so DataFusion resolves and coerces nothing.
//! - A column of an outer query is a placeholder until `subquery` makes a join or a repeated query of it. DataFusion gets none.
//! - What is not understood is refused by name, and never left out.
//! - Nothing is loaded here. For a table that is not known yet the answer is a `Need`, and the caller plans again.
//!
//! A query goes from `query` through `from`, `filter`, `select` and `group`; expressions through `expr`, `operators` and `call`.

mod aggregate;
mod call;
mod expr;
mod filter;
mod from;
mod group;
mod names;
mod nodes;
mod operators;
mod query;
mod select;
mod subquery;
mod table;
mod typed;
mod window;

pub use typed::{Typed, type_of};

use crate::error::{Error, Result, code};
use crate::functions::Env;
use crate::limits::{EXPRESSION_DEPTH_MAX, EXPRESSION_NODES_MAX, RELATIONS_MAX};
use crate::syntax::too_complex;
use crate::values::Ty;
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use sqlparser::ast;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// What a name in FROM stands for.
#[derive(Clone)]
pub enum Source {
    Table(Arc<dyn TableProvider>),
    /// With the names of its first columns.
    View(Arc<ast::Query>, Vec<String>),
    /// The runs of a scheduled table: each column's name, its name in the table and its type, and the offsets of one run.
    Runs(Arc<dyn TableProvider>, Vec<(String, String, Ty)>, Option<Range<i64>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    Source(String),
    Catalog { with_columns: bool },
}

/// Runs a plan with one row and one column, and waits for its value.
pub type Runner = Arc<dyn Fn(LogicalPlan) -> Result<ScalarValue> + Send + Sync>;

/// All that planning depends on.
#[derive(Clone)]
pub struct Context {
    pub env: Arc<Env>,
    pub sources: BTreeMap<String, Result<Source>>,
    /// Constants. One without a value, as when a statement is only described, is a null of its type.
    pub parameters: Vec<Typed>,
    /// By partition, the offset from which `Planned::driver` is read.
    pub since: BTreeMap<i32, i64>,
    pub runner: Runner,
}

pub struct Planned {
    pub plan: LogicalPlan,
    pub columns: Vec<(String, Ty)>,
    /// The types that the query gives to parameters without one.
    pub parameters: BTreeMap<usize, Ty>,
    /// The first table, if each result row comes from one of its rows without regard to its other rows.
    pub driver: Option<String>,
    /// A guess at the bytes that constants and repeated text add to each row.
    pub row_bytes: usize,
}

#[derive(Clone)]
struct Column {
    table: Option<String>,
    name: String,
    /// Made of the plan's columns.
    value: Typed,
    /// USING has merged it with another, so only its qualified name finds it.
    is_merged: bool,
}

struct Relation {
    plan: LogicalPlan,
    columns: Vec<Column>,
    /// It comes from a catalog table that never has rows. Its columns are nulls, and what a query asks of them need not be understood.
    is_empty: bool,
    order: Vec<SortExpr>,
    driver: Option<String>,
    /// Set if it is one row of aggregates.
    summary: Option<subquery::Summary>,
}

/// A query whose expressions are being read, and what they have asked to be computed first. Each such thing is an alias.
#[derive(Default)]
struct Frame<'a> {
    columns: Vec<Column>,
    order: Vec<SortExpr>,
    /// The clause, if it may have no aggregates, windows or sets.
    plain: Option<&'static str>,
    may_join: bool,
    named_windows: &'a [ast::NamedWindowDefinition],
    aggregates: Vec<Expr>,
    windows: Vec<Expr>,
    /// Arrays with a row for each element.
    sets: Vec<Expr>,
    /// The name and the arguments of each `grouping()`.
    groupings: Vec<(String, Vec<Expr>)>,
    /// Subqueries to be joined on the left, with their conditions.
    joins: Vec<(LogicalPlan, Vec<Expr>)>,
}

/// Of an expression, once the expressions of its columns are put into it, as DataFusion does with filters.
#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    depth: usize,
}

struct Planner<'a> {
    cx: &'a Context,
    frames: Vec<Frame<'a>>,
    /// Each with the number of frames that it can see.
    ctes: Vec<(&'a ast::Cte, usize)>,
    /// By name, all columns of all plans so far.
    made: HashMap<String, (datafusion::arrow::datatypes::DataType, Size)>,
    parameters: BTreeMap<usize, Ty>,
    need: Option<Need>,
    has_read: bool,
    depth: usize,
    relations: usize,
    steps: usize,
    row_bytes: usize,
}

impl<'a> Planner<'a> {
    fn new(cx: &'a Context) -> Planner<'a> {
        let (frames, ctes, made, parameters) = Default::default();
        Planner {
            cx,
            frames,
            ctes,
            made,
            parameters,
            need: None,
            has_read: false,
            depth: 0,
            relations: 0,
            steps: 0,
            row_bytes: 0,
        }
    }

    fn needs(&mut self, need: Need) -> Error {
        self.need.get_or_insert(need);
        Error::new(code::TOO_COMPLEX, "something must be loaded first")
    }

    fn frame(&mut self) -> Result<&mut Frame<'a>> {
        self.frames.last_mut().ok_or_else(|| Error::internal("an expression is outside of any query"))
    }

    fn within<T>(
        &mut self,
        frame: Frame<'a>,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Frame<'a>)> {
        self.frames.push(frame);
        let done = read(self);
        let frame = self.frames.pop().unwrap_or_default();
        Ok((done?, frame))
    }

    /// Bounds recursion, and the work that views and CTEs can multiply.
    fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        (self.depth, self.steps) = (self.depth + 1, self.steps + 1);
        let done = if self.depth > EXPRESSION_DEPTH_MAX || self.steps > 20 * EXPRESSION_NODES_MAX {
            Err(too_complex())
        } else {
            read(self)
        };
        self.depth -= 1;
        done
    }

    fn count_relation(&mut self) -> Result<()> {
        self.relations += 1;
        if self.relations > RELATIONS_MAX { Err(too_complex()) } else { Ok(()) }
    }

    fn size(&mut self, expr: &Expr) -> Result<Size> {
        let mut own = expr
            .try_as_col()
            .and_then(|column| self.made.get(&column.name))
            .map_or(Size::default(), |(_, size)| *size);
        expr.apply_children(|child| {
            let child = self.size(child)?;
            own = Size { nodes: own.nodes + child.nodes, depth: own.depth.max(child.depth) };
            Ok(TreeNodeRecursion::Continue)
        })?;
        let is_large = own.nodes > EXPRESSION_NODES_MAX || own.depth > EXPRESSION_DEPTH_MAX;
        if is_large {
            Err(too_complex())
        } else {
            Ok(Size { nodes: own.nodes + 1, depth: own.depth + usize::from(expr.try_as_col().is_none()) })
        }
    }

    /// `None` in place of an error if `is_lenient`, unless the error is about the whole statement.
    fn attempt<T>(is_lenient: bool, done: Result<T>) -> Result<Option<T>> {
        match done {
            Err(e) if is_lenient && e.code != code::TOO_COMPLEX => Ok(None),
            done => done.map(Some),
        }
    }

    fn whole(&mut self, query: &'a ast::Query) -> Result<Planned> {
        let relation = self.query(query)?;
        let (mut exprs, mut columns) = (Vec::new(), Vec::new());
        for (n, Column { name, value, .. }) in relation.columns.into_iter().enumerate() {
            let value = if matches!(value.ty, Ty::Reg(_) | Ty::Unknown) {
                self.cast(value, Ty::Text)?
            } else {
                value
            };
            exprs.push(value.expr.alias(format!("column_{n}")));
            columns.push((name, value.ty));
        }
        let (plan, parameters) =
            (nodes::project(relation.plan, exprs)?, std::mem::take(&mut self.parameters));
        Ok(Planned { plan, columns, parameters, driver: relation.driver, row_bytes: self.row_bytes })
    }
}

/// The plan, or what must be put into the context first.
pub fn plan(query: &ast::Query, cx: &Context) -> Result<Result<Planned, Need>> {
    let mut planner = Planner::new(cx);
    let planned = planner.whole(query);
    planner.need.map_or(planned.map(Ok), |need| Ok(Err(need)))
}

/// The arguments of EXECUTE, cast to the types that are given.
pub fn constants(args: &[ast::Expr], types: &[Ty], cx: &Context) -> Result<Vec<Typed>> {
    let mut planner = Planner::new(cx);
    let one = |(n, arg)| {
        let value = planner.constant(arg, "EXECUTE")?;
        let ty = types.get(n).copied().filter(|ty| *ty != Ty::Unknown).unwrap_or(value.ty);
        planner.cast(value, ty)
    };
    args.iter().enumerate().map(one).collect()
}
