//! One user's conversation: settings, the transaction, prepared statements and cursors. The wire, the shell and the console use it.

pub mod portal;
pub mod registry;
pub mod settings;

use crate::engine::{Columns, Engine, Request, Rows, Tables};
use crate::error::{Error, Result, code, fail};
use crate::functions::Env;
use crate::lake::broker::Login;
use crate::limits::{CURSORS_MAX, PREPARED_BYTES_MAX, PREPARED_MAX};
use crate::plan::{self, Typed};
use crate::syntax::{self, Command};
use crate::system::row;
use crate::values::Ty;
use crate::values::text::Clock;
use crate::{clock, views};
use parking_lot::Mutex;
use portal::{Cursor, Outcome, Portal, Statement};
use registry::Entry;
use settings::Settings;
use sqlparser::ast::Query;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Short texts are parsed in place, because handing them to another thread takes longer.
const SHORT_BYTES: usize = 100;

struct Transaction {
    /// What a rollback goes back to.
    settings: Settings,
    has_failed: bool,
    tables: Arc<Mutex<Tables>>,
}

pub struct Session {
    pub engine: Arc<Engine>,
    pub login: Arc<Login>,
    pub entry: Arc<Entry>,
    pub settings: Arc<Mutex<Settings>>,
    /// Why views cannot be changed, if they cannot.
    pub read_only: Option<String>,
    pub statements: BTreeMap<String, Arc<Statement>>,
    pub portals: BTreeMap<String, Portal>,
    transaction: Option<Transaction>,
}

fn done(tag: &str) -> Result<Outcome> {
    Ok(Outcome::Done(tag.into()))
}

impl Session {
    pub fn new(engine: &Arc<Engine>, login: Arc<Login>, given: &[(String, String)]) -> Result<Session> {
        let settings = Settings::new(&login.user, given)?;
        let entry = engine.sessions.add(login.user.clone(), settings.get("application_name")?.1)?;
        let (statements, portals) = Default::default();
        Ok(Session {
            engine: engine.clone(),
            login,
            entry,
            settings: Arc::new(settings.into()),
            read_only: None,
            statements,
            portals,
            transaction: None,
        })
    }

    /// As ReadyForQuery has it: idle, in a transaction, or in one that has failed.
    pub fn status(&self) -> u8 {
        self.transaction.as_ref().map_or(b'I', |own| if own.has_failed { b'E' } else { b'T' })
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_millis(
            self.settings.lock().timeout_ms().unwrap_or(u64::MAX).min(self.engine.bounds.timeout_ms),
        )
    }

    /// After an error, a transaction takes nothing but its end.
    pub fn note_error(&mut self) {
        self.transaction.iter_mut().for_each(|own| own.has_failed = true);
    }

    /// Ends what lasts only for a transaction, if none is open.
    pub fn settle(&mut self) {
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
            self.engine.think(move || syntax::parse(&sql)).await
        }
    }

    fn env(&self) -> Env {
        let (user, settings, sessions) =
            (self.login.user.clone(), self.settings.clone(), self.engine.sessions.clone());
        let clock = Clock { zone: settings.lock().zone(), now: clock::now_micros() };
        Env {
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

    pub fn request(&self, query: &Arc<Query>, parameters: Vec<Typed>) -> Request {
        let repeats = || {
            self.settings
                .lock()
                .get("transaction_isolation")
                .is_ok_and(|(_, level)| !level.starts_with("read"))
        };
        let pinned = self.transaction.as_ref().filter(|_| repeats()).map(|own| own.tables.clone());
        Request {
            query: query.clone(),
            login: self.login.clone(),
            env: self.env(),
            parameters,
            since: BTreeMap::new(),
            pinned,
        }
    }

    async fn rows(&self, query: &Arc<Query>, parameters: Vec<Typed>, explain: Option<bool>) -> Result<Rows> {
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

    /// The one without a name is replaced.
    pub fn add_statement(&mut self, name: String, statement: Arc<Statement>) -> Result<()> {
        let bytes = |(name, own): (&String, &Arc<Statement>)| {
            name.len() + own.sql.len() + 32 * own.parameters.lock().len()
        };
        match self.statements.contains_key(&name) {
            true if !name.is_empty() => {
                fail!(STATEMENT_EXISTS, "prepared statement \"{name}\" already exists")
            }
            false
                if !name.is_empty()
                    && (self.statements.len() >= PREPARED_MAX
                        || self.statements.iter().map(bytes).sum::<usize>() > PREPARED_BYTES_MAX) =>
            {
                fail!(
                    TOO_LARGE,
                    "a connection has at most {PREPARED_MAX} prepared statements, with {} MiB of text",
                    PREPARED_BYTES_MAX >> 20
                )
            }
            _ => self.statements.insert(name, statement),
        };
        // Their trees take some hundred times as much as their texts.
        if self.statements.iter().map(bytes).sum::<usize>() > 1 << 16 {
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
        let nulls = types
            .iter()
            .enumerate()
            .map(|(n, ty)| if *ty == Ty::Unknown { Typed::parameter(n) } else { Typed::null(*ty) })
            .collect();
        let (mut found, mut columns) = (BTreeMap::new(), None);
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
                found.clone_from(&prepared.planned.parameters);
                let explain = matches!(command, Command::Explain { .. }).then_some(false);
                columns = (explain.is_some() || matches!(command, Command::Query(_)))
                    .then(|| Rows::new(&self.engine, request, prepared, explain).columns);
            }
            // These only make their rows when they are read.
            Some(
                command
                @ (Command::Show(_) | Command::Fetch { is_move: false, .. } | Command::Execute { .. }),
            ) => {
                if let Outcome::Rows(cursor) = self.execute(command, &statement.sql, nulls).await? {
                    columns = Some(cursor.columns);
                }
            }
            _ => {}
        }
        let known = |(n, ty): (usize, &Ty)| {
            if *ty == Ty::Unknown { found.get(&n).copied().unwrap_or(Ty::Text) } else { *ty }
        };
        *statement.parameters.lock() = types.iter().enumerate().map(known).collect();
        Ok(columns)
    }

    pub fn check_transaction(&self, command: &Command) -> Result<()> {
        if self.status() == b'E'
            && !matches!(command, Command::Commit | Command::Rollback | Command::Savepoint("ROLLBACK"))
        {
            fail!(
                FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block"
            );
        }
        Ok(())
    }

    fn begin(&mut self, level: Option<&str>) -> Result<Outcome> {
        let mut settings = self.settings.lock();
        if self.transaction.is_none() {
            self.transaction =
                Some(Transaction { settings: settings.clone(), has_failed: false, tables: Arc::default() });
            let usual = settings.get("default_transaction_isolation")?.1;
            settings.set("transaction_isolation", Some(level.unwrap_or(&usual)), true)?;
        }
        done("BEGIN")
    }

    fn end(&mut self, is_commit: bool) -> Result<Outcome> {
        let undone = self.transaction.take().filter(|own| own.has_failed || !is_commit);
        let tag = if is_commit && undone.is_none() { "COMMIT" } else { "ROLLBACK" };
        undone.into_iter().for_each(|own| *self.settings.lock() = own.settings);
        self.settings.lock().end_transaction();
        // The one without a name is this very command's.
        self.portals.retain(|name, portal| portal.is_held || name.is_empty());
        done(tag)
    }

    fn show(&self, name: &str) -> Result<Outcome> {
        let (settings, text) = (self.settings.lock(), |name: &str| (name.to_string(), Ty::Text));
        let rows = match name {
            "all" => Rows::of(
                ["name", "setting", "description"].map(text).into(),
                &Vec::from_iter(settings.all().map(|(name, value)| row![name, value, ""])),
            ),
            _ => settings.get(name).and_then(|(name, value)| Rows::of(vec![text(&name)], &[row![value]])),
        };
        Ok(Outcome::Rows(Cursor::new(rows?, "SHOW")))
    }

    async fn fetch(&mut self, name: &str, left: usize, is_move: bool) -> Result<Outcome> {
        let Some(Outcome::Rows(cursor)) = self.portal(name)?.outcome.clone() else {
            fail!(NO_CURSOR, "\"{name}\" is not an open cursor")
        };
        if left == 0 {
            return Err(Error::unsupported("FETCH 0"));
        }
        if !is_move {
            return Ok(Outcome::Rows(Cursor { left, tag: "FETCH ", ..cursor }));
        }
        let (mut rows, mut moved) = (cursor.take()?, 0);
        while moved < left
            && let Some(batch) = rows.next(left - moved).await?
        {
            moved += batch.num_rows();
        }
        cursor.put_back(rows);
        done(&format!("MOVE {moved}"))
    }

    async fn run_prepared(
        &mut self,
        name: &str,
        args: Arc<[sqlparser::ast::Expr]>,
        parameters: Vec<Typed>,
    ) -> Result<Outcome> {
        let (statement, cx) = (self.statement(name)?, self.engine.context(self.env(), parameters));
        let (Some(Command::Query(query)), types) = (&statement.command, statement.parameters.lock().clone())
        else {
            fail!(WRONG_KIND, "\"{name}\" is not a query")
        };
        let values = self.engine.think(move || plan::constants(&args, &types, &cx)).await?;
        // Its places are in another text.
        let rows = self.rows(query, values, None).await.map_err(|e| Error { place: None, ..e })?;
        Ok(Outcome::Rows(Cursor::new(rows, "SELECT ")))
    }

    /// The commands that wait for nothing.
    fn change(&mut self, command: &Command, sql: &Arc<str>) -> Result<Outcome> {
        match command {
            Command::Set { name, value, is_local } => self
                .settings
                .lock()
                .set(name, value.as_deref(), *is_local)
                .and_then(|()| done(if value.is_some() { "SET" } else { "RESET" })),
            Command::SetIsolation { level, is_default } => {
                let name =
                    if *is_default { "default_transaction_isolation" } else { "transaction_isolation" };
                level
                    .iter()
                    .try_for_each(|level| self.settings.lock().set(name, Some(level), !is_default))
                    .and_then(|()| done("SET"))
            }
            Command::Show(name) => self.show(name),
            Command::Begin(level) => self.begin(level.as_deref()),
            Command::Commit | Command::Rollback => self.end(matches!(command, Command::Commit)),
            Command::Savepoint(tag) => match &mut self.transaction {
                Some(own) => (own.has_failed = false, done(tag)).1,
                None => fail!(NO_TRANSACTION, "savepoints can only be used in transaction blocks"),
            },
            Command::Close(Some(name)) => {
                self.portal(name).map(drop).and_then(|()| (self.portals.remove(name), done("CLOSE CURSOR")).1)
            }
            Command::Close(None) => {
                (self.portals.retain(|name, _| name.is_empty()), done("CLOSE CURSOR ALL")).1
            }
            Command::Prepare { name, types, query } => {
                let types = types.iter().map(plan::type_of).collect::<Result<_>>()?;
                self.add_statement(
                    name.clone(),
                    Statement::new(sql.clone(), Some(Command::Query(query.clone())), types, 0),
                )
                .and_then(|()| done("PREPARE"))
            }
            Command::Deallocate(Some(name)) => {
                self.statement(name).and_then(|_| (self.statements.remove(name), done("DEALLOCATE")).1)
            }
            Command::Deallocate(None) => (self.statements.clear(), done("DEALLOCATE ALL")).1,
            Command::DiscardAll => {
                self.statements.clear();
                self.portals.retain(|name, _| name.is_empty());
                self.settings.lock().set("all", None, false).and_then(|()| done("DISCARD ALL"))
            }
            Command::Nothing(tag) => done(tag),
            _ => Err(Error::internal("this command has to wait")),
        }
    }

    /// Begins a command. Rows are made only as they are read. `sql` is the text that the command is from.
    pub async fn execute(
        &mut self,
        command: &Command,
        sql: &Arc<str>,
        parameters: Vec<Typed>,
    ) -> Result<Outcome> {
        self.check_transaction(command)?;
        match command {
            Command::Query(query) => {
                Ok(Outcome::Rows(Cursor::new(self.rows(query, parameters, None).await?, "SELECT ")))
            }
            Command::Explain { query, analyze } => {
                Ok(Outcome::Rows(Cursor::new(self.rows(query, parameters, Some(*analyze)).await?, "EXPLAIN")))
            }
            Command::Copy(query, copy) => Ok(Outcome::Copy(
                Cursor::new(self.rows(query, parameters, None).await?, "COPY "),
                copy.clone(),
            )),
            Command::Declare { is_held: false, .. } if self.transaction.is_none() => {
                fail!(NO_TRANSACTION, "DECLARE CURSOR can only be used in transaction blocks")
            }
            Command::Declare { name, query, is_binary, is_held } => {
                let outcome = Some(Outcome::Rows(Cursor {
                    is_binary: *is_binary,
                    ..Cursor::new(self.rows(query, parameters, None).await?, "SELECT ")
                }));
                let statement =
                    Statement::new(sql.clone(), Some(Command::Query(query.clone())), Vec::new(), 0);
                self.add_portal(
                    name.clone(),
                    Portal {
                        statement,
                        parameters: Vec::new(),
                        binary: vec![*is_binary],
                        outcome,
                        is_held: *is_held,
                    },
                )?;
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
            _ => self.change(command, sql),
        }
    }
}
