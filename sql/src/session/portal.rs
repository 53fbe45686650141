//! Prepared statements, and the portals and cursors that have their rows.

use crate::engine::{Columns, Rows};
use crate::error::{Error, Result, code};
use crate::plan::TypedExpr;
use crate::syntax::{Command, CopyOptions};
use crate::values::Ty;
use parking_lot::Mutex;
use std::sync::Arc;

pub struct Statement {
    pub sql: Arc<str>,
    /// `None` for an empty text.
    pub command: Option<Command>,
    /// Those that are unknown get their types when the statement is described.
    pub parameters: Mutex<Vec<Ty>>,
    /// The columns that the client was told, by which it will read all later rows.
    described_columns: Mutex<Option<Columns>>,
}

impl Statement {
    /// It has at least `count` parameters; those beyond the given types are unknown.
    pub fn new(
        sql: Arc<str>,
        command: Option<Command>,
        mut parameters: Vec<Ty>,
        count: usize,
    ) -> Arc<Statement> {
        parameters.resize(parameters.len().max(count), Ty::Unknown);
        Arc::new(Statement {
            sql,
            command,
            parameters: parameters.into(),
            described_columns: Mutex::default(),
        })
    }

    pub fn remember_columns(&self, columns: &Columns) {
        *self.described_columns.lock() = Some(columns.clone());
    }

    /// Fails if the client expects other columns.
    pub fn check(&self, columns: &Columns) -> Result<()> {
        let shape = |columns: &Columns| {
            Vec::from_iter(columns.iter().map(|column| (column.name.clone(), column.ty.oid())))
        };
        let has_changed = self
            .described_columns
            .lock()
            .as_ref()
            .is_some_and(|described_columns| shape(described_columns) != shape(columns));
        if has_changed {
            let error = Error::new(code::UNSUPPORTED, "cached plan must not change result type")
                .with_hint("The table's columns have changed. Prepare the statement again.");
            // With this mark, the error is sent in the form at which pgjdbc prepares the statement again by itself.
            Err(Error { is_stale_statement: true, ..error })
        } else {
            Ok(())
        }
    }
}

/// A handle on a query's unread rows. Its clones, such as the one of a FETCH, read from the same rows.
#[derive(Clone)]
pub struct Cursor {
    /// They are taken out while they are read, so that they are dropped if the reading is interrupted.
    pub(super) rows: Arc<Mutex<Option<Rows>>>,
    pub columns: Columns,
    /// The most rows that the statement gives.
    pub left: usize,
    /// The command's tag, to which the number of rows is added if it ends with a blank.
    pub tag: &'static str,
    pub is_binary: bool,
}

impl Cursor {
    pub fn new(rows: Rows, tag: &'static str) -> Cursor {
        Cursor {
            columns: rows.columns.clone(),
            rows: Arc::new(Mutex::new(Some(rows))),
            left: usize::MAX,
            tag,
            is_binary: false,
        }
    }

    pub fn take(&self) -> Result<Rows> {
        self.rows
            .lock()
            .take()
            .ok_or_else(|| Error::new(code::BAD_CURSOR_STATE, "the cursor has failed before"))
    }

    pub fn put_back(&self, mut rows: Rows) {
        // Only a few queries may run at once, and a cursor that nobody reads must not count among them.
        rows.release_turn();
        *self.rows.lock() = Some(rows);
    }
}

#[derive(Clone)]
pub enum CommandOutcome {
    /// With the command's tag.
    Done(String),
    Rows(Cursor),
    Copy(Cursor, CopyOptions),
}

/// PostgreSQL's word for a statement with values for its parameters, whose rows can be read in parts.
pub struct Portal {
    pub statement: Arc<Statement>,
    pub parameters: Vec<TypedExpr>,
    /// Which columns are sent as binary. One value stands for all.
    pub binary: Vec<bool>,
    /// Once it was begun.
    pub outcome: Option<CommandOutcome>,
    /// It outlasts its transaction.
    pub is_held: bool,
}
