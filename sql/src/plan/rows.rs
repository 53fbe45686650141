//! Rows as values: `(a, b)`, `ROW(a, b)`, and a table's name for its whole row.
//!
//! Two rows that are written out are compared field by field, where a null is unknown. Any other row is a `Ty::Record`, in
//! which nulls are equal, as in PostgreSQL.

use super::expr::without_brackets;
use super::names::schema_and_name;
use super::{Column, ColumnRole, Planner, Relation, TypedExpr, nodes, risk};
use crate::error::{Result, fail};
use crate::functions::udf::{self, CallTraits};
use crate::limits::ROW_DEPTH_MAX;
use crate::values::{Ty, Value, record};
use datafusion::logical_expr::{Expr, lit};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArguments};

const ROW: &str = "row";

/// The fields of `(a, b)` or `ROW(a, b)`.
pub fn written_fields(node: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    match without_brackets(node) {
        ast::Expr::Tuple(fields) => Some(fields.iter().collect()),
        ast::Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. })
            if schema_and_name(name).1 == ROW =>
        {
            list.args
                .iter()
                .map(|arg| {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(field)) = arg {
                        Some(field)
                    } else {
                        None
                    }
                })
                .collect()
        }
        _ => None,
    }
}

/// Something that is null where the value is, and needs none of a row's fields.
pub fn presence(value: Expr) -> Expr {
    match &value {
        _ if risk::is_call_of(&value, ROW) => lit(true),
        Expr::Case(case)
            if let [(is_there, row)] = case.when_then_expr.as_slice()
                && risk::is_call_of(row, ROW)
                && case.else_expr.as_deref() == Some(&TypedExpr::null(Ty::Record).expr) =>
        {
            nodes::case(vec![((**is_there).clone(), lit(true))], TypedExpr::null(Ty::Bool).expr)
        }
        _ => value,
    }
}

/// `IS NULL` or `IS NOT NULL` of a row, which must hold for all its fields.
pub fn all_fields(row: Expr, are_null: bool) -> Expr {
    udf::row_wise(
        "all_fields",
        are_null,
        Ty::Bool,
        CallTraits::TAKES_NULLS,
        vec![row],
        move |args| match args {
            [Value::Bytes(bytes)] => {
                Ok(record::fields(bytes).all(|field| field.value.is_null() == are_null).into())
            }
            _ => Ok(are_null.into()),
        },
    )
}

fn row_of(columns: Vec<Column>) -> TypedExpr {
    let ty_of = |column: &Column| if column.value.ty == Ty::Unknown { Ty::Text } else { column.value.ty };
    let shape = Vec::from_iter(columns.iter().map(|column| (column.name.clone(), ty_of(column))));
    let args = columns.into_iter().map(|column| column.value.expr).collect();

    let expr = udf::row_wise(ROW, shape.clone(), Ty::Record, CallTraits::TAKES_NULLS, args, move |values| {
        udf::check_result_size(values.iter().map(Value::size).sum())?;
        let mut out = Vec::new();
        for ((name, ty), value) in shape.iter().zip(values) {
            if record::depth(value, *ty) >= ROW_DEPTH_MAX {
                fail!(TOO_COMPLEX, "at most {ROW_DEPTH_MAX} rows can be inside each other");
            }
            record::push_field(&mut out, name, *ty, value);
        }
        Ok(out.into())
    });
    TypedExpr { expr, ty: Ty::Record }
}

/// What a table's name stands for as a value, if `columns` have that table.
pub fn whole_row(columns: &[Column], table: &str) -> Option<TypedExpr> {
    let (markers, fields): (Vec<_>, Vec<_>) = columns
        .iter()
        .filter(|column| column.table.as_deref() == Some(table))
        .cloned()
        .partition(|column| column.role == ColumnRole::Presence);
    if let Some(only) = Some(fields.first()?).filter(|first| first.role == ColumnRole::WholeRow) {
        return Some(only.value.clone());
    }

    let row = row_of(fields);
    Some(match markers.into_iter().next() {
        Some(is_there) => TypedExpr {
            expr: nodes::case(vec![(is_there.value.expr, row.expr)], TypedExpr::null(Ty::Record).expr),
            ..row
        },
        None => row,
    })
}

impl Relation {
    /// For the side of a join that may be missing: gives each table a column that tells a missing row from one of nulls.
    pub fn with_presence(mut self) -> Relation {
        let mut tables =
            std::collections::BTreeSet::from_iter(self.columns.iter().map(|column| column.table.clone()));
        for known in self.columns.iter().filter(|column| column.role == ColumnRole::Presence) {
            tables.remove(&known.table);
        }

        let value = TypedExpr::boolean(lit(!self.is_empty));
        self.columns.extend(tables.into_iter().map(|table| Column {
            table,
            role: ColumnRole::Presence,
            ..Column::new("", value.clone())
        }));
        self
    }
}

impl<'a> Planner<'a> {
    /// The fields of a row that is written out, or else the one value.
    pub(super) fn row_or_value(&mut self, node: &'a ast::Expr) -> Result<Vec<TypedExpr>> {
        self.exprs(written_fields(node).unwrap_or(vec![node]))
    }

    pub(super) fn row(&mut self, fields: Vec<&'a ast::Expr>) -> Result<TypedExpr> {
        let mut columns = Vec::new();
        for (number, value) in (1..).zip(self.exprs(fields)?) {
            columns.push(Column::new(format!("f{number}"), self.unknown_as_text(value)?));
        }
        Ok(row_of(columns))
    }

    /// `name` is a comparison.
    pub(super) fn compare_fields(
        &mut self,
        name: &str,
        left: Vec<TypedExpr>,
        right: Vec<TypedExpr>,
    ) -> Result<Expr> {
        if left.len() != right.len() {
            fail!(SYNTAX, "unequal number of entries in row expressions");
        }
        let mut each = |name: &str| -> Result<Vec<Expr>> {
            left.iter()
                .zip(&right)
                .map(|(left, right)| Ok(self.operator(name, left.clone(), right.clone())?.expr))
                .collect()
        };

        match name {
            "=" | "IS NOT DISTINCT FROM" => Ok(nodes::all_of(each(name)?)),
            "<>" | "!=" | "IS DISTINCT FROM" => Ok(nodes::any_of(each(name)?)),
            _ if left.len() > crate::limits::NESTING_MAX => Err(crate::syntax::too_complex()),
            // The first pair that differs decides.
            _ => {
                let last = each(name)?.pop().unwrap_or(lit(false));
                let earlier = each(name.trim_end_matches('='))?.into_iter().zip(each("=")?).rev().skip(1);
                Ok(earlier.fold(last, |later, (decides, is_equal)| decides.or(is_equal.and(later))))
            }
        }
    }

    /// `(a, b) IN (subquery)`: true for a match, else null if a row may be one but for its nulls, else false.
    pub(super) fn row_in_rows(&mut self, fields: Vec<TypedExpr>, rows: Relation) -> Result<TypedExpr> {
        let items = rows
            .columns
            .into_iter()
            .map(|column| self.unknown_as_text(column.value))
            .collect::<Result<Vec<_>>>()?;
        let level = self.frames.len().saturating_sub(1);
        let inside = |field: &TypedExpr| {
            Ok(TypedExpr { expr: self.seen_from_inside(field.expr.clone(), level)?, ty: field.ty })
        };
        let sought = fields.iter().map(inside).collect::<Result<_>>()?;
        let is_equal = self.compare_fields("=", sought, items.clone())?;

        let has_null = |values: &[TypedExpr]| {
            nodes::any_of(values.iter().map(|value| value.expr.clone().is_null()).collect())
        };
        let mut exists = |conditions| {
            Ok::<_, crate::error::Error>(
                self.exists(Relation::new(nodes::filter(rows.plan.clone(), conditions)?, Vec::new()))?.expr,
            )
        };

        // No join finds the doubtful rows, so they are looked for only where there is a null.
        let is_doubtful = is_equal.clone().is_null();
        let may_match = nodes::case(
            vec![
                (has_null(&fields), exists(vec![is_doubtful.clone()])?),
                (exists(vec![has_null(&items)])?, exists(vec![has_null(&items), is_doubtful])?),
            ],
            lit(false),
        );
        let arms = vec![(exists(vec![is_equal])?, lit(true)), (may_match, TypedExpr::null(Ty::Bool).expr)];
        Ok(TypedExpr::boolean(nodes::case(arms, lit(false))))
    }
}
