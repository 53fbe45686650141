//! The query of an INSERT, which must give the columns of its table.

use super::{Column, Planner, Relation, ResultColumn, TypedExpr};
use crate::error::{Result, fail};
use crate::values::{Ty, cast};
use sqlparser::ast::{self, SetExpr};

#[derive(Clone)]
pub struct InsertTarget {
    pub columns: Vec<ResultColumn>,
    /// The places of the columns that the statement lists. Without a list, it fills the first ones.
    pub listed: Vec<usize>,
}

impl InsertTarget {
    /// The place of the table's column for each of so many values.
    fn places(&self, values: usize) -> Result<Vec<usize>> {
        let places = if self.listed.is_empty() {
            (0..values.min(self.columns.len())).collect()
        } else {
            self.listed.clone()
        };
        if places.len() != values {
            fail!(SYNTAX, "INSERT has {values} expressions for {} target columns", places.len());
        }
        Ok(places)
    }
}

/// Fewer casts happen unasked than CAST has, so that swapped columns are noticed.
fn is_assignable(from: Ty, to: Ty) -> bool {
    match (from, to) {
        (Ty::Array(from), Ty::Array(to)) => is_assignable(*from, *to),
        _ if from == to || from == Ty::Unknown || to.is_text() => true,
        (Ty::Bool | Ty::Jsonb, _) | (_, Ty::Bool | Ty::Jsonb) => false,
        _ => !from.is_text() && cast::is_possible(from, to),
    }
}

impl<'a> Planner<'a> {
    fn assign(&mut self, value: TypedExpr, ResultColumn { name, ty }: &ResultColumn) -> Result<TypedExpr> {
        if !is_assignable(value.ty, *ty) {
            fail!(WRONG_TYPE, "column \"{name}\" is of type {ty} but expression is of type {}", value.ty);
        }
        self.cast(value, *ty)
    }

    /// Each value of a plain VALUES becomes its column's type by itself, and not first that of the values above it.
    fn values_to_insert(&mut self, values: &'a ast::Values, target: &InsertTarget) -> Result<Relation> {
        let mut rows = Vec::new();
        for written in &values.rows {
            let columns = target
                .places(written.content.len())?
                .into_iter()
                .filter_map(|place| target.columns.get(place));
            let typed = |(expr, column): (&'a ast::Expr, &ResultColumn)| match expr {
                // No column has another default.
                ast::Expr::Identifier(word) if word.to_string().eq_ignore_ascii_case("default") => {
                    Ok(TypedExpr::null(column.ty))
                }
                _ => self.constant(expr, "VALUES").and_then(|value| self.assign(value, column)),
            };
            rows.push(written.content.iter().zip(columns).map(typed).collect::<Result<_>>()?);
        }
        self.table_of_rows(rows)
    }

    pub(super) fn rows_to_insert(
        &mut self,
        query: &'a ast::Query,
        target: &InsertTarget,
    ) -> Result<Relation> {
        let is_bare = query.with.is_none()
            && query.order_by.is_none()
            && query.limit_clause.is_none()
            && query.fetch.is_none();
        let rows = match &*query.body {
            SetExpr::Values(values) if is_bare => self.values_to_insert(values, target)?,
            _ => self.query(query)?,
        };

        let places = target.places(rows.columns.len())?;
        let mut columns = Vec::new();
        for (place, column) in target.columns.iter().enumerate() {
            let given = places.iter().zip(&rows.columns).find(|(filled, _)| **filled == place);
            let value = given.map_or(TypedExpr::null(Ty::Unknown), |(_, column)| column.value.clone());
            columns.push(Column::new(&column.name, self.assign(value, column)?));
        }
        Ok(Relation { columns, ..rows })
    }
}
