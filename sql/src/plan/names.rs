//! Finds the column that a name means, and gives a result's columns their names.
//!
//! `name` gives an identifier as SQL means it: in lower case unless it has quotes.
//!
//! `frames` has the columns of each query that is being read, the outermost first, and a *level* is an index into it. Inside a
//! subquery, a column of an outer query is a placeholder with the id `level:name`. `plan_columns` has each column's Arrow type.

use super::{Column, Planner, TypedExpr, nodes, typed};
use crate::error::{Error, Result, code, fail};
use crate::syntax::name;
use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use sqlparser::ast::{self, AccessExpr, Ident, ObjectName, SelectItem, SetExpr};
use sqlparser::tokenizer::Location;
use std::sync::Arc;

/// The last part of a name, and the schema before it.
pub fn schema_and_name(qualified: &ObjectName) -> (Option<String>, String) {
    let mut parts = qualified.0.iter().rev().filter_map(|part| part.as_ident()).map(name);
    let last = parts.next().unwrap_or_default();
    (parts.next(), last)
}

pub fn start(qualified: &ObjectName) -> Location {
    qualified.0.first().and_then(|part| part.as_ident()).map_or(Location::empty(), |first| first.span.start)
}

/// Where an expression begins, as far as that is known.
pub fn place(mut node: &ast::Expr) -> Location {
    use ast::Expr::*;
    loop {
        node = match node {
            Identifier(first) => return first.span.start,
            CompoundIdentifier(parts) => {
                return parts.first().map_or(Location::empty(), |first| first.span.start);
            }
            Value(value) | TypedString(ast::TypedString { value, .. }) => return value.span.start,
            Function(call) => return start(&call.name),
            Case { case_token, .. } => return case_token.0.span.start,
            Nested(expr)
            | BinaryOp { left: expr, .. }
            | UnaryOp { expr, .. }
            | Cast { expr, .. }
            | InList { expr, .. }
            | Between { expr, .. } => expr,
            Like { expr, .. }
            | ILike { expr, .. }
            | InSubquery { expr, .. }
            | Extract { expr, .. }
            | Substring { expr, .. } => expr,
            _ => return Location::empty(),
        };
    }
}

/// The name of a subquery's first column.
fn first_column_name(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::ExprWithAlias { alias, .. } => Some(name(alias)),
            SelectItem::UnnamedExpr(node) => Some(title(node)),
            _ => None,
        },
        SetExpr::Query(query) => first_column_name(&query.body),
        SetExpr::SetOperation { left, .. } => first_column_name(left),
        _ => None,
    }
}

/// The name that an expression has of its own, which wins over that of a cast or a CASE around it.
fn intrinsic_name(node: &ast::Expr) -> Option<String> {
    use ast::Expr::*;
    Some(String::from(match node {
        Identifier(only) => return Some(name(only)),
        CompoundIdentifier(parts) => return parts.last().map(name),
        Function(call) => return Some(schema_and_name(&call.name).1),
        Nested(expr) | Cast { expr, .. } | Collate { expr, .. } | Case { else_result: Some(expr), .. } => {
            return intrinsic_name(expr);
        }
        Subquery(query) => return first_column_name(&query.body),
        CompoundFieldAccess { root, access_chain } => {
            let last = access_chain
                .iter()
                .rev()
                .find_map(|access| if let AccessExpr::Dot(field) = access { Some(field) } else { None });
            return intrinsic_name(last.unwrap_or(root));
        }
        Exists { negated: false, .. } => "exists",
        Array(_) => "array",
        Tuple(_) => "row",
        Extract { .. } => "extract",
        Ceil { .. } => "ceil",
        Floor { .. } => "floor",
        Position { .. } => "position",
        Substring { shorthand: true, .. } => "substr",
        Substring { .. } => "substring",
        Overlay { .. } => "overlay",
        AtTimeZone { .. } => "timezone",
        Trim { trim_where, .. } => super::expr::trim_function(trim_where.as_ref()),
        _ => return None,
    }))
}

/// The name of a column without an alias.
/// A cast of a nameless value gets its type's name in `pg_type`, such as `int4`.
pub fn title(node: &ast::Expr) -> String {
    use ast::Expr::*;
    intrinsic_name(node).unwrap_or_else(|| match node {
        Nested(inner) | CompoundFieldAccess { root: inner, .. } => title(inner),
        Cast { data_type, .. } | TypedString(ast::TypedString { data_type, .. }) => {
            typed::type_of(data_type).map_or("", |ty| ty.row().name).into()
        }
        Interval(_) => "interval".into(),
        Case { .. } => "case".into(),
        _ => "?column?".into(),
    })
}

/// The frame and the column that a placeholder stands for.
pub fn outer_column(placeholder: &Placeholder) -> Option<(usize, &str)> {
    placeholder.id.split_once(':').and_then(|(level, name)| Some((level.parse().ok()?, name)))
}

/// The one of `columns` with this name, if there is one.
pub fn find<'c>(columns: &'c [Column], table: Option<&str>, wanted: &str) -> Result<Option<&'c Column>> {
    // A column that USING has merged with another is found only with its table's name.
    let mut found = columns.iter().filter(|candidate| {
        candidate.name == wanted
            && !candidate.is_new
            && if table.is_some() { candidate.table.as_deref() == table } else { candidate.is_shown() }
    });
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => fail!(AMBIGUOUS, "column reference \"{wanted}\" is ambiguous"),
        (only, _) => Ok(only),
    }
}

impl Planner<'_> {
    /// An expression of frame `level`, as a query inside it sees it.
    pub(super) fn seen_from_inside(&self, expr: Expr, level: usize) -> Result<Expr> {
        let replace = |node: Expr| match node
            .try_as_col()
            .and_then(|column| self.plan_columns.get_key_value(&column.name))
        {
            Some((name, column)) => {
                let field = Arc::new(Field::new(name, column.data_type.clone(), true));
                Ok(Transformed::yes(Expr::Placeholder(Placeholder::new_with_field(
                    format!("{level}:{name}"),
                    Some(field),
                ))))
            }
            None => Ok(Transformed::no(node)),
        };
        Ok(expr.transform_up(replace)?.data)
    }

    /// An expression of a subquery, with columns for its placeholders of the current frame.
    pub(super) fn resolve_outer_columns(&self, expr: Expr) -> Result<Expr> {
        let replace = |node: Expr| match &node {
            Expr::Placeholder(placeholder) => {
                Ok(match outer_column(placeholder).filter(|(level, _)| level + 1 == self.frames.len()) {
                    Some((_, name)) => Transformed::yes(nodes::column(name)),
                    None => Transformed::no(node),
                })
            }
            _ => Ok(Transformed::no(node)),
        };
        Ok(expr.transform_up(replace)?.data)
    }

    /// Searches the innermost query first. A column of an outer one comes as a placeholder.
    fn look_up(&self, among: impl Fn(&[Column]) -> Result<Option<TypedExpr>>) -> Result<Option<TypedExpr>> {
        for (level, frame) in self.frames.iter().enumerate().rev() {
            if let Some(value) = among(&frame.columns)? {
                let expr = if level + 1 == self.frames.len() {
                    value.expr
                } else {
                    self.seen_from_inside(value.expr, level)?
                };
                return Ok(Some(TypedExpr { expr, ty: value.ty }));
            }
        }
        Ok(None)
    }

    /// A table's whole row.
    pub(super) fn row_named(&self, table: &str) -> Result<TypedExpr> {
        let found = self.look_up(|columns| Ok(super::rows::whole_row(columns, table)))?;
        found.ok_or_else(|| {
            Error::new(code::NO_TABLE, format!("missing FROM-clause entry for table \"{table}\""))
        })
    }

    /// `column`, `table.column` or `schema.table.column`, each perhaps with the fields of a struct after it.
    pub(super) fn column(&mut self, parts: &[&Ident]) -> Result<TypedExpr> {
        let names = Vec::from_iter(parts.iter().map(|part| name(part)));

        // The longest reading wins: `a.b` is a table's column before it is a column's field.
        for (index, wanted) in names.iter().enumerate().take(4).rev() {
            let table = index.checked_sub(1).and_then(|before| names.get(before)).map(String::as_str);
            if let Some(found) =
                self.look_up(|columns| Ok(find(columns, table, wanted)?.map(|found| found.value.clone())))?
            {
                return names.iter().skip(index + 1).try_fold(found, |value, field| self.field(value, field));
            }
        }

        let columns = || self.frames.iter().flat_map(|frame| &frame.columns);
        let error = match names.as_slice() {
            // SQL calls these functions without brackets, so the parser takes them for columns.
            [word] if ["current_schema", "current_role"].contains(&word.as_str()) => {
                return self.function(word, Vec::new());
            }
            [table] if columns().any(|candidate| candidate.table.as_ref() == Some(table)) => {
                return self.row_named(table);
            }
            [.., table, _] if !columns().any(|candidate| candidate.table.as_ref() == Some(table)) => {
                let error =
                    Error::new(code::NO_TABLE, format!("missing FROM-clause entry for table \"{table}\""));
                error.suggest(table, columns().filter_map(|candidate| candidate.table.as_deref()))
            }
            _ => {
                let error =
                    Error::new(code::NO_COLUMN, format!("column \"{}\" does not exist", names.join(".")));
                let has_quotes = parts.iter().any(|part| part.quote_style.is_some());
                let error = if has_quotes {
                    error.with_hint("Double quotes are for names, and single quotes for text.")
                } else {
                    error
                };
                error.suggest(
                    names.last().map_or("", String::as_str),
                    columns().map(|candidate| candidate.name.as_str()),
                )
            }
        };
        Err(error)
    }
}
