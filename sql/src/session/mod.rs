//! One user's conversation: settings, the transaction, prepared statements and cursors. The wire, the shell and the console use it.
//!
//! As in PostgreSQL, a *portal* is a statement with its parameters and its unread rows, and a cursor is a portal with a
//! name. One that `is_held` (WITH HOLD) outlasts its transaction. A *tag*, such as `BEGIN`, tells the client that a
//! command is done; if it ends with a blank, the number of rows is added. The last argument of `Settings::set` limits a
//! value to the transaction.

pub mod portal;
pub mod registry;
pub mod settings;

use crate::engine::{Columns, Engine, Explain, QueryRequest, Rows, Tables};
use crate::error::{Error, Result, code, fail};
use crate::functions::StatementEnv;
use crate::lake::broker::Login;
use crate::limits::{CURSORS_MAX, PREPARED_BYTES_MAX, PREPARED_MAX};
use crate::plan::{self, ResultColumn, TypedExpr};
use crate::syntax::{self, Command};
use crate::system::row;
use crate::values::Ty;
use crate::values::text::Clock;
use crate::{clock, views};
use parking_lot::Mutex;
use portal::{CommandOutcome, Cursor, Portal, Statement};
use registry::SessionEntry;
use settings::{Setting, Settings};
use sqlparser::ast::Query;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Short texts are parsed in place, because handing them to another thread takes longer.
const SHORT_BYTES: usize = 100;
/// Above this many bytes of prepared statements, the process's memory is checked.
const PREPARED_BYTES_UNCHECKED: usize = 1 << 16;

/// With the bytes that ReadyForQuery has for them.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum TransactionStatus {
    Idle = b'I',
    Open = b'T',
    Failed = b'E',
}

struct Transaction {
    /// What a rollback goes back to.
    settings: Settings,
    has_failed: bool,
    /// The tables as it first saw them, if its reads must be repeatable.
    tables: Arc<Mutex<Tables>>,
}

pub struct Session {
    pub engine: Arc<Engine>,
    pub login: Arc<Login>,
    /// Through this, other sessions see this one and cancel its statement.
    pub entry: Arc<SessionEntry>,
    pub settings: Arc<Mutex<Settings>>,
    /// Why views cannot be changed, if they cannot.
    pub read_only: Option<String>,
    pub statements: BTreeMap<String, Arc<Statement>>,
    pub portals: BTreeMap<String, Portal>,
    transaction: Option<Transaction>,
}

fn done(tag: &str) -> Result<CommandOutcome> {
    Ok(CommandOutcome::Done(tag.into()))
}

impl Session {
    /// `given` are the settings that the client has sent when it connected.
    pub fn new(engine: &Arc<Engine>, login: Arc<Login>, given: &[(String, String)]) -> Result<Session> {
        let settings = Settings::new(&login.user, given)?;
        let entry = engine.sessions.add(login.user.clone(), settings.get("application_name")?.value)?;
        Ok(Session {
            engine: engine.clone(),
            login,
            entry,
            settings: Arc::new(settings.into()),
            read_only: None,
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            transaction: None,
        })
    }

    pub fn status(&self) -> TransactionStatus {
        match &self.transaction {
            None => TransactionStatus::Idle,
            Some(transaction) if transaction.has_failed => TransactionStatus::Failed,
            Some(_) => TransactionStatus::Open,
        }
    }

    /// The session's `statement_timeout`, capped by the server's limit.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(
            self.settings.lock().timeout_ms().unwrap_or(u64::MAX).min(self.engine.bounds.timeout_ms),
        )
    }

    /// After an error, a transaction takes nothing but its end.
    pub fn note_error(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.has_failed = true;
        }
    }

    /// Ends what lasts only for a transaction, if none is open.
    pub fn end_implicit_transaction(&mut self) {
        if self.transaction.is_none() {
            self.portals.retain(|_, portal| portal.is_held);
            self.settings.lock().end_transaction();
        }
    }

    pub async fn parse(&self, sql: &Arc<str>) -> Result<Vec<Command>> {
        let sql = sql.clone();
        if sql.len() <= SHORT_BYTES {
            syntax::parse(&sql)
        } else {
            self.engine.run_blocking(move || syntax::parse(&sql)).await
        }
    }

    /// What SQL functions know of a statement that begins now. The engine adds the catalog if the statement needs it.
    fn env(&self) -> StatementEnv {
        let user = self.login.user.clone();
        let settings = self.settings.clone();
        let sessions = self.engine.sessions.clone();
        let clock = Clock { zone: settings.lock().zone(), now: clock::now_micros() };
        StatementEnv {
            clock,
            user,
            pid: self.entry.pid,
            settings,
            sessions,
            catalog: None,
            cancel: Default::default(),
        }
    }

    pub fn clock(&self) -> Clock {
        self.env().clock
    }

    /// What the engine needs to plan a query in this session.
    pub fn request(&self, query: &Arc<Query>, parameters: Vec<TypedExpr>) -> QueryRequest {
        // Above "read committed" and "read uncommitted", a transaction keeps seeing the same state of each
        // table.
        let is_repeatable = || {
            self.settings
                .lock()
                .get("transaction_isolation")
                .is_ok_and(|level| !level.value.starts_with("read"))
        };
        let pinned = self
            .transaction
            .as_ref()
            .filter(|_| is_repeatable())
            .map(|transaction| transaction.tables.clone());

        QueryRequest {
            query: query.clone(),
            login: self.login.clone(),
            env: self.env(),
            parameters,
            // No offsets to start from: tables are read whole.
            since: BTreeMap::new(),
            pinned,
        }
    }

    /// Loads the query's tables and plans it. It runs only as the rows are read.
    async fn rows(
        &self,
        query: &Arc<Query>,
        parameters: Vec<TypedExpr>,
        explain: Option<Explain>,
    ) -> Result<Rows> {
        let request = self.request(query, parameters);
        let prepared = self.engine.prepare(&request).await?;
        Ok(Rows::new(&self.engine, request, prepared, explain))
    }

    pub fn statement(&self, name: &str) -> Result<Arc<Statement>> {
        self.statements.get(name).cloned().ok_or_else(|| {
            Error::new(code::NO_STATEMENT, format!("prepared statement \"{name}\" does not exist"))
        })
    }

    pub fn portal(&mut self, name: &str) -> Result<&mut Portal> {
        self.portals
            .get_mut(name)
            .ok_or_else(|| Error::new(code::NO_CURSOR, format!("cursor \"{name}\" does not exist")))
    }

    /// Keeps a prepared statement; the one without a name is replaced. If the process has taken too much memory, this
    /// fails, but the statement stays.
    pub fn add_statement(&mut self, name: String, statement: Arc<Statement>) -> Result<()> {
        let bytes = |(name, prepared): (&String, &Arc<Statement>)| {
            name.len() + prepared.sql.len() + 32 * prepared.parameters.lock().len()
        };

        if !name.is_empty() {
            if self.statements.contains_key(&name) {
                fail!(STATEMENT_EXISTS, "prepared statement \"{name}\" already exists");
            }
            if self.statements.len() >= PREPARED_MAX
                || self.statements.iter().map(bytes).sum::<usize>() > PREPARED_BYTES_MAX
            {
                fail!(
                    TOO_LARGE,
                    "a connection has at most {PREPARED_MAX} prepared statements, with {} MiB of text",
                    PREPARED_BYTES_MAX >> 20
                );
            }
        }
        self.statements.insert(name, statement);

        // Their trees take some hundred times as much as their texts.
        if self.statements.iter().map(bytes).sum::<usize>() > PREPARED_BYTES_UNCHECKED {
            crate::memory::check()
        } else {
            Ok(())
        }
    }

    pub fn add_portal(&mut self, name: String, portal: Portal) -> Result<()> {
        match self.portals.contains_key(&name) {
            true if !name.is_empty() => fail!(CURSOR_EXISTS, "cursor \"{name}\" already exists"),
            false if !name.is_empty() && self.portals.len() >= CURSORS_MAX => {
                fail!(TOO_LARGE, "a connection has at most {CURSORS_MAX} open cursors")
            }
            _ => self.portals.insert(name, portal),
        };
        Ok(())
    }

    /// Gives a statement's parameters their types, and returns its columns if it has rows.
    pub async fn describe(&mut self, statement: &Statement) -> Result<Option<Columns>> {
        let types = statement.parameters.lock().clone();
        // The query is planned without values. A parameter without a type gets one from the first cast that it meets.
        let nulls = types
            .iter()
            .enumerate()
            .map(
                |(index, ty)| {
                    if *ty == Ty::Unknown { TypedExpr::parameter(index) } else { TypedExpr::null(*ty) }
                },
            )
            .collect();

        let mut inferred = BTreeMap::new();
        let mut columns = None;
        match &statement.command {
            Some(
                command @ (Command::Query(query)
                | Command::Explain { query, .. }
                | Command::Declare { query, .. }
                | Command::Copy(query, _)),
            ) => {
                self.check_transaction(command)?;
                let request = self.request(query, nulls);
                let prepared = self.engine.prepare(&request).await?;
                inferred.clone_from(&prepared.planned.parameters);
                let explain = matches!(command, Command::Explain { .. }).then_some(Explain::Plan);
                columns = (explain.is_some() || matches!(command, Command::Query(_)))
                    .then(|| Rows::new(&self.engine, request, prepared, explain).columns);
            }
            // These only make their rows when they are read.
            Some(
                command
                @ (Command::Show(_) | Command::Fetch { is_move: false, .. } | Command::Execute { .. }),
            ) => {
                if let CommandOutcome::Rows(cursor) = self.execute(command, &statement.sql, nulls).await? {
                    columns = Some(cursor.columns);
                }
            }
            _ => {}
        }

        // A parameter to which the query gave no type is text.
        let known = |(index, ty): (usize, &Ty)| {
            if *ty == Ty::Unknown { inferred.get(&index).copied().unwrap_or(Ty::Text) } else { *ty }
        };
        *statement.parameters.lock() = types.iter().enumerate().map(known).collect();
        Ok(columns)
    }

    /// A transaction that has failed takes only what ends it, or goes back to a savepoint.
    pub fn check_transaction(&self, command: &Command) -> Result<()> {
        if self.status() == TransactionStatus::Failed
            && !matches!(command, Command::Commit | Command::Rollback | Command::Savepoint("ROLLBACK"))
        {
            fail!(
                FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block"
            );
        }
        Ok(())
    }

    fn begin(&mut self, level: Option<&str>) -> Result<CommandOutcome> {
        let mut settings = self.settings.lock();
        if self.transaction.is_none() {
            self.transaction =
                Some(Transaction { settings: settings.clone(), has_failed: false, tables: Arc::default() });
            let default_level = settings.get("default_transaction_isolation")?.value;
            settings.set("transaction_isolation", Some(level.unwrap_or(&default_level)), true)?;
        }
        done("BEGIN")
    }

    /// Settings are all that a rollback has to undo. The COMMIT of a transaction that has failed is a
    /// rollback.
    fn end(&mut self, is_commit: bool) -> Result<CommandOutcome> {
        let undone = self.transaction.take().filter(|transaction| transaction.has_failed || !is_commit);
        let tag = if is_commit && undone.is_none() { "COMMIT" } else { "ROLLBACK" };
        if let Some(transaction) = undone {
            *self.settings.lock() = transaction.settings;
        }

        self.settings.lock().end_transaction();
        // The one without a name is this very command's.
        self.portals.retain(|name, portal| portal.is_held || name.is_empty());
        done(tag)
    }

    fn show(&self, name: &str) -> Result<CommandOutcome> {
        let settings = self.settings.lock();
        let text = |name: &str| ResultColumn { name: name.to_string(), ty: Ty::Text };
        let rows = match name {
            "all" => Rows::of(
                ["name", "setting", "description"].map(text).into(),
                &Vec::from_iter(settings.all().map(|Setting { name, value }| row![name, value, ""])),
            ),
            _ => settings
                .get(name)
                .and_then(|Setting { name, value }| Rows::of(vec![text(&name)], &[row![value]])),
        };
        Ok(CommandOutcome::Rows(Cursor::new(rows?, "SHOW")))
    }

    /// FETCH gives a second handle on the cursor's rows, which ends after `left` of them. MOVE skips so many.
    async fn fetch(&mut self, name: &str, left: usize, is_move: bool) -> Result<CommandOutcome> {
        let Some(CommandOutcome::Rows(cursor)) = self.portal(name)?.outcome.clone() else {
            fail!(NO_CURSOR, "\"{name}\" is not an open cursor")
        };
        if left == 0 {
            return Err(Error::unsupported("FETCH 0"));
        }
        if !is_move {
            return Ok(CommandOutcome::Rows(Cursor { left, tag: "FETCH ", ..cursor }));
        }

        // All handles share the rows. After an error they are not put back, so later reads of the cursor fail.
        let mut rows = cursor.take()?;
        let mut moved = 0;
        while moved < left
            && let Some(batch) = rows.next(left - moved).await?
        {
            moved += batch.num_rows();
        }
        cursor.put_back(rows);
        done(&format!("MOVE {moved}"))
    }

    /// `EXECUTE name(args)`. `parameters` are the values of any `$n` inside `args`, which in turn are cast to the
    /// prepared query's types and become its parameters.
    async fn run_prepared(
        &mut self,
        name: &str,
        args: Arc<[sqlparser::ast::Expr]>,
        parameters: Vec<TypedExpr>,
    ) -> Result<CommandOutcome> {
        let statement = self.statement(name)?;
        let context = self.engine.context(self.env(), parameters);
        let types = statement.parameters.lock().clone();
        let Some(Command::Query(query)) = &statement.command else {
            fail!(WRONG_KIND, "\"{name}\" is not a query")
        };

        let values = self.engine.run_blocking(move || plan::constants(&args, &types, &context)).await?;

        // The places of its errors are in the text of PREPARE, and not in this one.
        let rows = self.rows(query, values, None).await.map_err(|error| Error { place: None, ..error })?;
        Ok(CommandOutcome::Rows(Cursor::new(rows, "SELECT ")))
    }

    /// The commands that wait for nothing.
    fn execute_at_once(&mut self, command: &Command, sql: &Arc<str>) -> Result<CommandOutcome> {
        match command {
            Command::Set { name, value, is_local } => {
                self.settings.lock().set(name, value.as_deref(), *is_local)?;
                done(if value.is_some() { "SET" } else { "RESET" })
            }
            Command::SetIsolation { level, is_default } => {
                let name =
                    if *is_default { "default_transaction_isolation" } else { "transaction_isolation" };
                if let Some(level) = level {
                    self.settings.lock().set(name, Some(level), !is_default)?;
                }
                done("SET")
            }
            Command::Show(name) => self.show(name),
            Command::Begin(level) => self.begin(level.as_deref()),
            Command::Commit | Command::Rollback => self.end(matches!(command, Command::Commit)),
            Command::Savepoint(tag) => match &mut self.transaction {
                Some(transaction) => {
                    // In a failed transaction only ROLLBACK TO gets here, and there are no writes to undo.
                    transaction.has_failed = false;
                    done(tag)
                }
                None => fail!(NO_TRANSACTION, "savepoints can only be used in transaction blocks"),
            },
            Command::Close(Some(name)) => {
                self.portal(name)?;
                self.portals.remove(name);
                done("CLOSE CURSOR")
            }
            Command::Close(None) => {
                self.portals.retain(|name, _| name.is_empty());
                done("CLOSE CURSOR ALL")
            }
            Command::Prepare { name, types, query } => {
                let types = types.iter().map(plan::type_of).collect::<Result<_>>()?;
                // With 0, no parameters of unknown type are added to the declared ones.
                let statement = Statement::new(sql.clone(), Some(Command::Query(query.clone())), types, 0);
                self.add_statement(name.clone(), statement)?;
                done("PREPARE")
            }
            Command::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.statements.remove(name);
                done("DEALLOCATE")
            }
            Command::Deallocate(None) => {
                self.statements.clear();
                done("DEALLOCATE ALL")
            }
            Command::DiscardAll => {
                self.statements.clear();
                self.portals.retain(|name, _| name.is_empty());
                // This is RESET ALL.
                self.settings.lock().set("all", None, false)?;
                done("DISCARD ALL")
            }
            // A command that is accepted, but has no effect here.
            Command::Nothing(tag) => done(tag),
            _ => Err(Error::internal("this command has to wait")),
        }
    }

    /// Begins a command. Rows are made only as they are read. `sql` is the text that the command is from.
    pub async fn execute(
        &mut self,
        command: &Command,
        sql: &Arc<str>,
        parameters: Vec<TypedExpr>,
    ) -> Result<CommandOutcome> {
        self.check_transaction(command)?;

        match command {
            Command::Query(query) => {
                Ok(CommandOutcome::Rows(Cursor::new(self.rows(query, parameters, None).await?, "SELECT ")))
            }
            Command::Explain { query, analyze } => {
                let explain = if *analyze { Explain::Analyze } else { Explain::Plan };
                Ok(CommandOutcome::Rows(Cursor::new(
                    self.rows(query, parameters, Some(explain)).await?,
                    "EXPLAIN",
                )))
            }
            Command::Copy(query, copy) => Ok(CommandOutcome::Copy(
                Cursor::new(self.rows(query, parameters, None).await?, "COPY "),
                copy.clone(),
            )),
            Command::Declare { is_held: false, .. } if self.transaction.is_none() => {
                fail!(NO_TRANSACTION, "DECLARE CURSOR can only be used in transaction blocks")
            }
            Command::Declare { name, query, is_binary, is_held } => {
                let rows = self.rows(query, parameters, None).await?;
                // The query has its values already, so the portal and its statement get no parameters.
                let cursor = Cursor { is_binary: *is_binary, ..Cursor::new(rows, "SELECT ") };
                let statement =
                    Statement::new(sql.clone(), Some(Command::Query(query.clone())), Vec::new(), 0);
                let portal = Portal {
                    statement,
                    parameters: Vec::new(),
                    binary: vec![*is_binary],
                    outcome: Some(CommandOutcome::Rows(cursor)),
                    is_held: *is_held,
                };

                self.add_portal(name.clone(), portal)?;
                done("DECLARE CURSOR")
            }
            Command::Fetch { name, rows, is_move } => self.fetch(name, *rows, *is_move).await,
            Command::Execute { name, args } => self.run_prepared(name, args.clone(), parameters).await,
            Command::CreateView(_) | Command::DropView { .. } | Command::Refresh(_) => {
                match &self.read_only {
                    Some(why) => fail!(READ_ONLY, "{why}"),
                    None => views::change(self, command).await.and_then(done),
                }
            }
            _ => self.execute_at_once(command, sql),
        }
    }
}
