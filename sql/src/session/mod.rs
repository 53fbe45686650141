//! One user's conversation: settings, the transaction, prepared statements and cursors. The wire, the shell and the console use it.
//!
//! As in PostgreSQL, a *portal* is a statement with its parameters and its unread rows, and a cursor is a portal with a
//! name. One that `is_held` (WITH HOLD) outlasts its transaction. A *tag*, such as `BEGIN`, tells the client that a
//! command is done; if it ends with a blank, the number of rows is added. The last argument of `Settings::set` limits a
//! value to the transaction.

pub mod portal;
pub mod registry;
pub mod settings;
mod transaction;

use crate::engine::{Columns, Engine, Explain, PreparedQuery, QueryRequest, Rows};
use crate::error::{Error, Result, code, fail};
use crate::functions::StatementEnv;
use crate::lake::broker::Login;
use crate::limits::{CURSORS_MAX, PREPARED_BYTES_MAX, PREPARED_MAX};
use crate::names::{self, NameScope};
use crate::plan::{self, ResultColumn, TypedExpr};
use crate::syntax::{self, Command};
use crate::system::row;
use crate::values::Ty;
use crate::values::text::Clock;
use crate::views::{Draft, Rights};
use crate::{clock, views};
use parking_lot::Mutex;
use portal::{CommandOutcome, Cursor, Portal, Statement};
use registry::SessionEntry;
use settings::{Setting, Settings};
use sqlparser::ast::Query;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use transaction::Transaction;

/// Short texts are parsed in place, because handing them to another thread takes longer.
const SHORT_BYTES: usize = 100;
/// Above this many bytes of prepared statements, the process's memory is checked.
const PREPARED_BYTES_UNCHECKED: usize = 1 << 16;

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
    /// What only this session sees, and what a rollback leaves of that.
    pub draft: Arc<Draft>,
    committed: Arc<Draft>,
    /// More statements may follow this one before a simple query ends, or a Sync comes.
    pub has_more_statements: bool,
    /// Those that the client has not got yet.
    warnings: Mutex<Vec<Error>>,
    /// Whether the broker has logins. It is asked once, so that a session without one needs no broker for `SELECT 1`.
    has_logins: Option<bool>,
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
            draft: Arc::default(),
            committed: Arc::default(),
            has_more_statements: false,
            warnings: Mutex::default(),
            has_logins: None,
        })
    }

    /// For what this process does by itself.
    pub fn of_process(engine: &Arc<Engine>) -> Result<Session> {
        Session::new(engine, engine.views.login.clone(), &[])
    }

    /// Asks the broker about the user, if it has logins. The session ends once its user is deleted or has another password.
    pub async fn check_login(&mut self) -> Result<Option<Rights>> {
        let broker = &self.engine.lake.broker;
        let has_logins = match self.has_logins {
            Some(known) => known,
            None => *self.has_logins.insert(broker.has_logins().await?),
        };
        if !has_logins {
            return Ok(None);
        }

        let rights = Rights::of_login(broker, &self.login).await.map_err(|error| match error.code {
            code::WRONG_PASSWORD | code::NO_LOGIN => {
                Error::new(code::TERMINATED, format!("terminating connection: {error}"))
            }
            _ => error,
        })?;
        self.settings.lock().note_super_user(rights.is_super_user);
        Ok(Some(rights))
    }

    /// Before more rows of an open cursor are sent: fails if the user may no longer read them.
    pub async fn check_cursor(&self, cursor: &Cursor) -> Result<()> {
        let topics = cursor.rows.lock().as_ref().map(|rows| rows.topics_for(&self.login.principal()));
        for topic in topics.filter(|_| self.has_logins == Some(true)).unwrap_or_default() {
            Rights::of(&self.engine.lake.broker, &self.login, None, &topic).await?.require("Read", &topic)?;
        }
        Ok(())
    }

    pub fn warn(&self, warning: Error) {
        let mut warnings = self.warnings.lock();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    pub fn take_warnings(&self) -> Vec<Error> {
        std::mem::take(&mut self.warnings.lock())
    }

    pub fn scope(&self) -> NameScope {
        let temporary = self.draft.has_temporary().then(|| names::TEMPORARY.to_string());
        NameScope {
            search_path: temporary.into_iter().chain(self.settings.lock().search_path()).collect(),
            ..NameScope::default()
        }
    }

    /// The session's `statement_timeout`, capped by the server's limit.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(
            self.settings.lock().timeout_ms().unwrap_or(u64::MAX).min(self.engine.bounds.timeout_ms),
        )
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
        let is_super_user = settings.lock().is_on("is_superuser");
        StatementEnv {
            clock,
            user,
            is_super_user,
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
            scope: self.scope(),
            draft: self.draft.clone(),
            new_rows: Default::default(),
            target: None,
            is_as_stored: false,
            pinned,
        }
    }

    /// Loads the query's tables and plans it.
    pub async fn prepare(&self, request: &QueryRequest) -> Result<PreparedQuery> {
        let mut prepared = self.engine.prepare(request).await?;
        prepared.warnings.drain(..).for_each(|warning| self.warn(warning));
        Ok(prepared)
    }

    /// The query runs only as the rows are read.
    pub async fn rows(&self, request: QueryRequest, explain: Option<Explain>) -> Result<Rows> {
        let prepared = self.prepare(&request).await?;
        Ok(Rows::new(&self.engine, request, prepared, explain))
    }

    /// For a query of this process's own, which sees SQL's tables as their topics have them.
    pub async fn rows_as_stored(&self, sql: &str) -> Result<Rows> {
        self.rows(
            QueryRequest { is_as_stored: true, ..self.request(&syntax::parse_query(sql)?, Vec::new()) },
            None,
        )
        .await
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
            Some(Command::Change(change)) => {
                if let Some(request) = views::request_of(self, change, nulls).await? {
                    inferred = self.engine.prepare(&request).await?.planned.parameters;
                }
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
        self.check_cursor(&cursor).await?;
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
        let rows = self
            .rows(self.request(query, values), None)
            .await
            .map_err(|error| Error { place: None, ..error })?;
        Ok(CommandOutcome::Rows(Cursor::new(rows, "SELECT ")))
    }

    /// The commands that wait for nothing.
    fn execute_at_once(&mut self, command: &Command, sql: &Arc<str>) -> Result<CommandOutcome> {
        match command {
            Command::Set { name, value, is_local } => {
                self.settings.lock().set(name, value.as_deref(), *is_local)?;
                done(if value.is_some() { "SET" } else { "RESET" })
            }
            Command::SetModes { modes, is_default } => {
                self.set_modes(modes, *is_default).and_then(|()| done("SET"))
            }
            Command::Show(name) => self.show(name),
            Command::Begin(modes) => self.begin(modes),
            Command::Savepoint(step, name) => self.savepoint(*step, name),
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
            Command::DiscardAll | Command::DiscardTemporary if self.draft.is_pending() => {
                fail!(ACTIVE_TRANSACTION, "DISCARD cannot run inside a transaction that has changes")
            }
            Command::DiscardTemporary => {
                self.draft = Arc::default();
                self.committed = Arc::default();
                done("DISCARD TEMP")
            }
            Command::DiscardAll => {
                self.draft = Arc::default();
                self.committed = Arc::default();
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
        self.check_read_only(command)?;
        // A transaction can be ended while the broker is away. Its changes are checked when they are committed.
        if !matches!(command, Command::Commit | Command::Rollback) {
            self.check_login().await?;
        }

        match command {
            Command::Query(query) => Ok(CommandOutcome::Rows(Cursor::new(
                self.rows(self.request(query, parameters), None).await?,
                "SELECT ",
            ))),
            Command::Explain { query, analyze } => {
                let explain = if *analyze { Explain::Analyze } else { Explain::Plan };
                Ok(CommandOutcome::Rows(Cursor::new(
                    self.rows(self.request(query, parameters), Some(explain)).await?,
                    "EXPLAIN",
                )))
            }
            Command::Copy(query, copy) => Ok(CommandOutcome::Copy(
                Cursor::new(self.rows(self.request(query, parameters), None).await?, "COPY "),
                copy.clone(),
            )),
            Command::Declare { is_held: false, .. } if self.transaction.is_none() => {
                fail!(NO_TRANSACTION, "DECLARE CURSOR can only be used in transaction blocks")
            }
            Command::Declare { name, query, is_binary, is_held } => {
                let rows = self.rows(self.request(query, parameters), None).await?;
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
            Command::Commit | Command::Rollback => self.end(matches!(command, Command::Commit)).await,
            Command::Change(change) => {
                let tag = Box::pin(views::change(self, change, parameters)).await?;
                self.commit_if_last().await.and_then(|()| done(&tag))
            }
            _ => self.execute_at_once(command, sql),
        }
    }
}
