//! Answers the messages of a client that has logged in: simple queries, and the steps of the extended protocol.
//!
//! A *portal* is a prepared statement with values for its parameters. It gets its `outcome`, a tag or rows, when it is *begun*,
//! and the one named "" is the protocol's unnamed portal. `binary` says which columns are sent as binary, and one value stands
//! for all. `entry.run_interruptible` ends work at a timeout or a cancel, and shows its text in `pg_stat_activity`.

use super::frames::{GONE, Input, MESSAGE_BYTES_MAX, MessageFields, Output, put_text};
use super::rows::{self, RowFormat, is_binary};
use super::tags::{STATEMENT_TARGET, backend, frontend};
use crate::error::{Error, Result, code, fail};
use crate::plan::TypedExpr;
use crate::session::portal::{CommandOutcome, Portal, Statement};
use crate::session::settings::Setting;
use crate::session::{Session, registry};
use crate::syntax::{self, Command};
use crate::values::text::Clock;
use crate::values::{Ty, binary, text};
use bytes::{BufMut, Bytes};
use std::sync::Arc;
use std::time::Duration;

struct Conversation {
    session: Session,
    out: Output,
    /// The text that the place of an error is in.
    sql: Arc<str>,
    /// After an error in the extended protocol, all is skipped until Sync.
    is_skipping: bool,
    /// The settings as the client was last told them.
    reported: Vec<Setting>,
}

/// A value of Bind as a constant.
fn parameter(given: Option<Bytes>, is_binary: bool, ty: Ty, clock: Clock) -> Result<TypedExpr> {
    let Some(bytes) = given else { return Ok(TypedExpr::null(ty)) };
    let value = match (is_binary, str::from_utf8(&bytes)) {
        (true, _) => binary::read(&bytes, ty).ok_or_else(|| {
            Error::new(code::BAD_BINARY, format!("incorrect binary data format for type {ty}"))
        })?,
        // Only the planner can look up the name of a catalog's object.
        (false, Ok(written)) if matches!(ty, Ty::Reg(_)) => return Ok(TypedExpr::text(written, Ty::Unknown)),
        (false, Ok(written)) => text::parse(written, ty, clock)?,
        _ => fail!(BAD_ENCODING, "invalid byte sequence for encoding \"UTF8\""),
    };
    TypedExpr::of(&value, ty)
}

impl Conversation {
    /// Ends an exchange: reports the settings that have changed, and sends ReadyForQuery.
    fn ready(&mut self) {
        // Unless a transaction is open, this closes all portals but cursors WITH HOLD, and ends local settings.
        self.session.end_implicit_transaction();
        self.send_warnings();
        let settings = self.session.settings.lock().reported();
        for Setting { name, value } in settings.iter().filter(|setting| !self.reported.contains(setting)) {
            self.out.send(backend::PARAMETER_STATUS, |out| {
                [name, value].iter().for_each(|text| put_text(out, text))
            });
        }

        self.reported = settings;
        self.is_skipping = false;
        let status = self.session.status();
        self.out.send(backend::READY_FOR_QUERY, |out| out.push(status as u8));
    }

    fn send_warnings(&mut self) {
        self.session.take_warnings().iter().for_each(|warning| self.out.error("WARNING", warning, ""));
    }

    async fn send_outcome(
        &mut self,
        outcome: &mut CommandOutcome,
        binary: Vec<bool>,
        rows_max: usize,
    ) -> Result<()> {
        self.send_warnings();
        match outcome {
            CommandOutcome::Done(tag) => self.out.send_complete(tag),
            CommandOutcome::Rows(cursor) => {
                rows::send(&self.session, &mut self.out, cursor, RowFormat::Rows(binary), rows_max).await?
            }
            CommandOutcome::Copy(cursor, copy) => {
                rows::send(&self.session, &mut self.out, cursor, RowFormat::Copy(copy.clone()), usize::MAX)
                    .await?
            }
        }
        Ok(())
    }

    async fn run_simple(&mut self, command: &Command) -> Result<()> {
        let mut outcome = self.session.execute(command, &self.sql.clone(), Vec::new()).await?;
        let binary = vec![matches!(&outcome, CommandOutcome::Rows(cursor) if cursor.is_binary)];
        if let CommandOutcome::Rows(cursor) = &outcome {
            rows::describe(&mut self.out, &cursor.columns, &binary);
        }
        self.send_outcome(&mut outcome, binary, usize::MAX).await
    }

    /// A simple query, which may have several statements. Each gets the whole timeout.
    async fn query(&mut self, mut fields: MessageFields) -> Result<()> {
        self.sql = fields.text()?.into();
        self.session.portals.remove("");

        let entry = self.session.entry.clone();
        let sql = self.sql.clone();
        let commands =
            entry.run_interruptible(&sql, self.session.timeout(), self.session.parse(&sql)).await?;
        if commands.is_empty() {
            self.out.send_empty(backend::EMPTY_QUERY_RESPONSE);
        }

        for (index, command) in commands.iter().enumerate() {
            self.session.has_more_statements = index + 1 < commands.len();
            entry.run_interruptible(&sql, self.session.timeout(), self.run_simple(command)).await?;
            if self.out.buffer.len() > MESSAGE_BYTES_MAX {
                entry.run_interruptible(&sql, self.session.timeout(), self.out.flush()).await?;
            }
        }
        self.commit_implicit().await
    }

    async fn commit_implicit(&mut self) -> Result<()> {
        self.session.has_more_statements = false;
        if !self.session.draft.is_pending() {
            return self.session.commit_if_last().await;
        }

        let entry = self.session.entry.clone();
        entry.run_interruptible(&self.sql, self.session.timeout(), self.session.commit_if_last()).await
    }

    async fn parse(&mut self, mut fields: MessageFields) -> Result<()> {
        let name = fields.text()?;
        self.sql = fields.text()?.into();
        // A type that is not known here is taken from where the parameter stands.
        let types = fields.list(|fields| {
            Ok(Ty::of_oid(fields.int()? as u32).filter(|ty| *ty != Ty::Record).unwrap_or(Ty::Unknown))
        })?;

        let mut commands = self.session.parse(&self.sql).await?;
        let sql = self.sql.clone();
        if commands.len() > 1 {
            fail!(SYNTAX, "cannot insert multiple commands into a prepared statement");
        }
        // A transaction that has failed refuses all but its end, or the return to a savepoint.
        commands.iter().try_for_each(|command| self.session.check_transaction(command))?;

        // The `$n` in a PREPARE belong to the statement that it makes.
        let takes_none = matches!(commands.first(), Some(Command::Prepare { .. })) || !sql.contains('$');
        let count = if takes_none {
            0
        } else {
            self.session.engine.run_blocking(move || Ok(syntax::parameters(&sql))).await?
        };
        self.session.add_statement(name, Statement::new(self.sql.clone(), commands.pop(), types, count))?;
        self.out.send_empty(backend::PARSE_COMPLETE);
        Ok(())
    }

    /// Makes a portal of a prepared statement and values for its parameters.
    async fn bind(&mut self, mut fields: MessageFields) -> Result<()> {
        let name = fields.text()?;
        let statement = self.session.statement(&fields.text()?)?;
        self.sql = statement.sql.clone();

        let format = |fields: &mut MessageFields| {
            fields.short().and_then(|code| {
                if code < 2 { Ok(code == 1) } else { fail!(BAD_ARGUMENT, "unsupported format code: {code}") }
            })
        };
        let formats = fields.list(format)?;

        // A negative length stands for null.
        let given = fields.list(|fields| {
            usize::try_from(fields.int()?).ok().map(|length| fields.bytes(length)).transpose()
        })?;
        let binary = fields.list(format)?;
        let types = statement.parameters.lock().clone();
        if given.len() != types.len() || (formats.len() > 1 && formats.len() != given.len()) {
            fail!(
                PROTOCOL,
                "bind message supplies {} parameters, but the prepared statement requires {}",
                given.len(),
                types.len()
            );
        }

        // A binary value cannot be read without its type. `describe` plans the statement, and writes the types that it
        // finds into `statement.parameters`.
        if types
            .iter()
            .zip(&given)
            .enumerate()
            .any(|(index, (ty, value))| *ty == Ty::Unknown && value.is_some() && is_binary(&formats, index))
        {
            self.session.describe(&statement).await?;
        }

        let types = statement.parameters.lock().clone();
        let clock = self.session.clock();
        let decoded = given
            .into_iter()
            .zip(types)
            .enumerate()
            .map(move |(index, (value, ty))| parameter(value, is_binary(&formats, index), ty, clock));
        let parameters = if decoded.len() == 0 {
            Vec::new()
        } else {
            // On a worker, because this thread serves all sockets.
            self.session.engine.spawn(async { decoded.collect::<Result<_>>() }).await??
        };

        self.session
            .add_portal(name, Portal { statement, parameters, binary, outcome: None, is_held: false })?;
        self.out.send_empty(backend::BIND_COMPLETE);
        Ok(())
    }

    /// Begins a portal if that has not happened, and returns its outcome; `None` if its statement is empty.
    async fn begin_portal(&mut self, name: &str) -> Result<Option<CommandOutcome>> {
        let portal = self.session.portal(name)?;
        let statement = portal.statement.clone();
        let outcome = portal.outcome.clone();
        let parameters = portal.parameters.clone();
        self.sql = statement.sql.clone();

        let Some(command) = &statement.command else { return Ok(None) };
        self.session.check_transaction(command)?;
        let outcome = match outcome {
            Some(CommandOutcome::Rows(cursor)) => {
                self.session.check_login().await?;
                self.session.check_cursor(&cursor).await?;
                CommandOutcome::Rows(cursor)
            }
            Some(outcome) => outcome,
            None => self.session.execute(command, &statement.sql, parameters).await?,
        };

        // The command may have closed its own portal.
        if let Ok(portal) = self.session.portal(name) {
            portal.outcome = Some(outcome.clone());
        }
        Ok(Some(outcome))
    }

    async fn describe(&mut self, mut fields: MessageFields) -> Result<()> {
        let kind = fields.byte()?;
        let name = fields.text()?;
        let (statement, columns, binary) = if kind == STATEMENT_TARGET {
            let statement = self.session.statement(&name)?;
            self.sql = statement.sql.clone();
            let columns = self.session.describe(&statement).await?;
            let types = statement.parameters.lock().clone();
            self.out.send(backend::PARAMETER_DESCRIPTION, |out| {
                out.put_u16(types.len() as u16);
                types.iter().for_each(|ty| out.put_u32(ty.oid()));
            });
            (statement, columns, Vec::new())
        } else {
            // A portal's columns are known only once it is begun.
            let portal = self.session.portal(&name)?;
            let statement = portal.statement.clone();
            let binary = portal.binary.clone();
            let has_rows = matches!(
                statement.command,
                Some(
                    Command::Query(_)
                        | Command::Explain { .. }
                        | Command::Show(_)
                        | Command::Execute { .. }
                        | Command::Fetch { is_move: false, .. }
                )
            );
            let outcome = if has_rows { self.begin_portal(&name).await? } else { None };
            let columns =
                if let Some(CommandOutcome::Rows(cursor)) = outcome { Some(cursor.columns) } else { None };
            (statement, columns, binary)
        };

        match columns {
            Some(columns) => {
                // A client that binds a format for each column chose them by the columns that it was last told, so fail
                // if those have changed.
                if binary.len() > 1 {
                    statement.check(&columns)?;
                }
                statement.remember_columns(&columns);
                rows::describe(&mut self.out, &columns, &binary);
            }
            None => self.out.send_empty(backend::NO_DATA),
        }
        Ok(())
    }

    /// Sends a portal's next rows: all of them, unless `rows_max` is above zero.
    async fn execute(&mut self, name: &str, rows_max: i32) -> Result<()> {
        let portal = self.session.portal(name)?;
        let statement = portal.statement.clone();
        let binary = portal.binary.clone();
        let Some(mut outcome) = self.begin_portal(name).await? else {
            self.out.send_empty(backend::EMPTY_QUERY_RESPONSE);
            return Ok(());
        };

        if let CommandOutcome::Rows(cursor) = &outcome {
            // Fails if the columns are no longer those that were described to the client.
            statement.check(&cursor.columns)?;
            if binary.len() > 1 && binary.len() != cursor.columns.len() {
                fail!(
                    PROTOCOL,
                    "bind message has {} result formats but query has {} columns",
                    binary.len(),
                    cursor.columns.len()
                );
            }
        }

        self.send_outcome(&mut outcome, binary, if rows_max > 0 { rows_max as usize } else { usize::MAX })
            .await?;
        if let Ok(portal) = self.session.portal(name) {
            portal.outcome = Some(outcome);
        }
        Ok(())
    }

    async fn dispatch(&mut self, kind: u8, mut fields: MessageFields) -> Result<()> {
        let entry = self.session.entry.clone();
        let timeout = self.session.timeout();
        let mut sql = self.sql.clone();

        match kind {
            frontend::QUERY => self.query(fields).await,
            frontend::PARSE => entry.run_interruptible(&sql, timeout, self.parse(fields)).await,
            frontend::BIND => entry.run_interruptible(&sql, timeout, self.bind(fields)).await,
            frontend::DESCRIBE => entry.run_interruptible(&sql, timeout, self.describe(fields)).await,
            frontend::EXECUTE => {
                let name = fields.text()?;
                let rows_max = fields.int()?;
                sql = self.session.portal(&name)?.statement.sql.clone();
                entry.run_interruptible(&sql, timeout, self.execute(&name, rows_max)).await
            }
            frontend::CLOSE => {
                let kind = fields.byte()?;
                let name = fields.text()?;
                if kind == STATEMENT_TARGET {
                    drop(self.session.statements.remove(&name))
                } else {
                    drop(self.session.portals.remove(&name))
                }
                self.out.send_empty(backend::CLOSE_COMPLETE);
                Ok(())
            }
            _ => Err(Error::unsupported("a FunctionCall message")),
        }
    }

    /// Answers one message, which has no `fields` if it is too large. Fails only if the connection must end.
    async fn answer(&mut self, kind: u8, fields: Option<MessageFields>) -> Result<()> {
        let is_request = matches!(
            kind,
            frontend::QUERY
                | frontend::PARSE
                | frontend::BIND
                | frontend::DESCRIBE
                | frontend::EXECUTE
                | frontend::CLOSE
                | frontend::FUNCTION_CALL
        );
        let result = match (kind, fields) {
            (frontend::SYNC, _) => self.commit_implicit().await,
            // Outside of COPY FROM, PostgreSQL ignores its messages too.
            (frontend::FLUSH | frontend::COPY_DATA | frontend::COPY_DONE | frontend::COPY_FAIL, _) => {
                return Ok(());
            }
            _ if is_request && self.is_skipping => return Ok(()),
            (_, fields) if is_request => match fields {
                Some(fields) => {
                    self.session.has_more_statements = true;
                    self.dispatch(kind, fields).await
                }
                None => Err(syntax::too_long()),
            },
            _ => fail!(PROTOCOL, "invalid frontend message type {kind}"),
        };

        match result {
            // The connection is broken, or the session was terminated.
            Err(error) if [GONE, code::TERMINATED].contains(&error.code) => return Err(error),
            Err(error) => {
                crate::log::failure(&error, &self.sql);
                self.out.error("ERROR", &error, &self.sql);
                // Marks an open transaction as failed.
                self.session.note_error();
                // They were about what has not happened.
                self.session.take_warnings();
                self.session.portals.remove("");
                self.is_skipping = true;
            }
            Ok(()) => {}
        }

        if matches!(kind, frontend::QUERY | frontend::SYNC | frontend::FUNCTION_CALL) {
            self.ready();
        }
        Ok(())
    }

    async fn run(&mut self, input: &mut Input) -> Result<()> {
        // Fired by `pg_terminate_backend`.
        let terminate = self.session.entry.terminate.clone();
        let idle = Duration::from_millis(self.session.engine.bounds.timeout_ms);
        self.ready();

        let mut must_flush = true;
        loop {
            let wait = async {
                // Answers to messages that came together go out together.
                if must_flush || !input.has_more() || self.out.buffer.len() > MESSAGE_BYTES_MAX {
                    self.out.flush().await?;
                }
                input.next(MESSAGE_BYTES_MAX).await
            };
            let received = terminate.run_until_cancelled(tokio::time::timeout(idle, wait)).await;
            let (kind, fields) = match received.ok_or_else(registry::terminated)? {
                Ok(message) => message?,
                // An idle client loses its cursors, because they hold memory, and read files that the lake may remove.
                Err(_) => {
                    self.session.portals.clear();
                    continue;
                }
            };
            if kind == frontend::TERMINATE {
                return Ok(());
            }

            // The socket is watched meanwhile, so that a client that hangs up stops its query.
            tokio::select! {
                biased;
                result = self.answer(kind, fields) => result?,
                gone = input.hung_up() => return Err(gone),
            }

            must_flush =
                matches!(kind, frontend::QUERY | frontend::SYNC | frontend::FUNCTION_CALL | frontend::FLUSH)
                    || self.is_skipping;
            // A client that sends many messages at once must not keep the thread from the others.
            tokio::task::coop::consume_budget().await;
        }
    }
}

/// Serves a client until its connection ends. Gives back the output, so that the caller can send a fatal error.
pub async fn converse(session: Session, mut input: Input, out: Output) -> (Output, Result<()>) {
    let mut conversation =
        Conversation { session, out, sql: "".into(), is_skipping: false, reported: Vec::new() };
    let ended = conversation.run(&mut input).await;
    (conversation.out, ended)
}
