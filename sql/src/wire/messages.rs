//! Answers the messages of a client that has logged in: simple queries, and the steps of the extended protocol.

use super::frames::{Fields, GONE, Input, MESSAGE_BYTES_MAX, Output, put_text};
use super::rows::{self, Form, is_binary};
use crate::error::{Error, Result, code, fail};
use crate::limits::STATEMENT_BYTES_MAX;
use crate::plan::Typed;
use crate::session::portal::{Outcome, Portal, Statement};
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
    reported: Vec<(String, String)>,
}

fn parameter(given: Option<Bytes>, is_binary: bool, ty: Ty, clock: Clock) -> Result<Typed> {
    let Some(bytes) = given else { return Ok(Typed::null(ty)) };
    let value = match (is_binary, str::from_utf8(&bytes)) {
        (true, _) => binary::read(&bytes, ty).ok_or_else(|| {
            Error::new(code::BAD_BINARY, format!("incorrect binary data format for type {ty}"))
        })?,
        (false, Ok(written)) if matches!(ty, Ty::Reg(_)) => return Ok(Typed::text(written, Ty::Unknown)),
        (false, Ok(written)) => text::parse(written, ty, clock)?,
        _ => fail!(BAD_ENCODING, "invalid byte sequence for encoding \"UTF8\""),
    };
    Typed::of(&value, ty)
}

impl Conversation {
    fn ready(&mut self) {
        self.session.settle();
        let now = self.session.settings.lock().reported();
        for (name, value) in now.iter().filter(|pair| !self.reported.contains(pair)) {
            self.out.send(b'S', |out| [name, value].iter().for_each(|text| put_text(out, text)));
        }
        (self.reported, self.is_skipping) = (now, false);
        let status = self.session.status();
        self.out.send(b'Z', |out| out.push(status));
    }

    async fn finish(&mut self, outcome: &mut Outcome, binary: Vec<bool>, most: usize) -> Result<()> {
        match outcome {
            Outcome::Done(tag) => self.out.done(tag),
            Outcome::Rows(cursor) => {
                rows::send(&self.session, &mut self.out, cursor, Form::Rows(binary), most).await?
            }
            Outcome::Copy(cursor, copy) => {
                rows::send(&self.session, &mut self.out, cursor, Form::Copy(copy.clone()), usize::MAX).await?
            }
        }
        Ok(())
    }

    async fn simple(&mut self, command: &Command) -> Result<()> {
        let mut outcome = self.session.execute(command, &self.sql.clone(), Vec::new()).await?;
        let binary = vec![matches!(&outcome, Outcome::Rows(cursor) if cursor.is_binary)];
        if let Outcome::Rows(cursor) = &outcome {
            rows::describe(&mut self.out, &cursor.columns, &binary);
        }
        self.finish(&mut outcome, binary, usize::MAX).await
    }

    async fn query(&mut self, mut fields: Fields) -> Result<()> {
        self.sql = fields.text()?.into();
        self.session.portals.remove("");
        let (entry, sql) = (self.session.entry.clone(), self.sql.clone());
        let commands = entry.guard(&sql, self.session.timeout(), self.session.parse(&sql)).await?;
        if commands.is_empty() {
            self.out.say(b'I');
        }
        for command in &commands {
            entry.guard(&sql, self.session.timeout(), self.simple(command)).await?;
            if self.out.buffer.len() > MESSAGE_BYTES_MAX {
                entry.guard(&sql, self.session.timeout(), self.out.flush()).await?;
            }
        }
        Ok(())
    }

    async fn parse(&mut self, mut fields: Fields) -> Result<()> {
        let name = fields.text()?;
        self.sql = fields.text()?.into();
        // A type that is not known here is taken from where the parameter stands.
        let types = fields.list(|fields| Ok(Ty::of_oid(fields.int()? as u32).unwrap_or(Ty::Unknown)))?;
        let (mut commands, sql) = (self.session.parse(&self.sql).await?, self.sql.clone());
        if commands.len() > 1 {
            fail!(SYNTAX, "cannot insert multiple commands into a prepared statement");
        }
        commands.iter().try_for_each(|command| self.session.check_transaction(command))?;
        let has_own = matches!(commands.first(), Some(Command::Prepare { .. })) || !sql.contains('$');
        let count =
            if has_own { 0 } else { self.session.engine.think(move || Ok(syntax::parameters(&sql))).await? };
        self.session.add_statement(name, Statement::new(self.sql.clone(), commands.pop(), types, count))?;
        self.out.say(b'1');
        Ok(())
    }

    async fn bind(&mut self, mut fields: Fields) -> Result<()> {
        let (name, statement) = (fields.text()?, self.session.statement(&fields.text()?)?);
        self.sql = statement.sql.clone();
        let format = |fields: &mut Fields| {
            fields.short().and_then(|code| {
                if code < 2 { Ok(code == 1) } else { fail!(BAD_ARGUMENT, "unsupported format code: {code}") }
            })
        };
        let formats = fields.list(format)?;
        let given = fields.list(|fields| {
            usize::try_from(fields.int()?).ok().map(|length| fields.bytes(length)).transpose()
        })?;
        let (binary, types) = (fields.list(format)?, statement.parameters.lock().clone());
        if given.len() != types.len() || (formats.len() > 1 && formats.len() != given.len()) {
            fail!(
                PROTOCOL,
                "bind message supplies {} parameters, but the prepared statement requires {}",
                given.len(),
                types.len()
            );
        }
        if types
            .iter()
            .zip(&given)
            .enumerate()
            .any(|(n, (ty, value))| *ty == Ty::Unknown && value.is_some() && is_binary(&formats, n))
        {
            self.session.describe(&statement).await?;
        }
        let (types, clock) = (statement.parameters.lock().clone(), self.session.clock());
        let all = given
            .into_iter()
            .zip(types)
            .enumerate()
            .map(move |(n, (value, ty))| parameter(value, is_binary(&formats, n), ty, clock));
        let parameters = if all.len() == 0 {
            Vec::new()
        } else {
            self.session.engine.spawn(async { all.collect::<Result<_>>() }).await??
        };
        self.session
            .add_portal(name, Portal { statement, parameters, binary, outcome: None, is_held: false })?;
        self.out.say(b'2');
        Ok(())
    }

    /// Begins a portal if that has not happened.
    async fn begun(&mut self, name: &str) -> Result<Option<Outcome>> {
        let portal = self.session.portal(name)?;
        let (statement, outcome, parameters) =
            (portal.statement.clone(), portal.outcome.clone(), portal.parameters.clone());
        self.sql = statement.sql.clone();
        let Some(command) = &statement.command else { return Ok(None) };
        self.session.check_transaction(command)?;
        let outcome = match outcome {
            Some(outcome) => outcome,
            None => self.session.execute(command, &statement.sql, parameters).await?,
        };
        // The command may have closed its own portal.
        if let Ok(portal) = self.session.portal(name) {
            portal.outcome = Some(outcome.clone());
        }
        Ok(Some(outcome))
    }

    async fn describe(&mut self, mut fields: Fields) -> Result<()> {
        let (kind, name) = (fields.byte()?, fields.text()?);
        let (statement, columns, binary) = if kind == b'S' {
            let statement = self.session.statement(&name)?;
            self.sql = statement.sql.clone();
            let (columns, types) =
                (self.session.describe(&statement).await?, statement.parameters.lock().clone());
            self.out.send(b't', |out| {
                out.put_u16(types.len() as u16);
                types.iter().for_each(|ty| out.put_u32(ty.oid()));
            });
            (statement, columns, Vec::new())
        } else {
            let (statement, binary) =
                self.session.portal(&name).map(|portal| (portal.statement.clone(), portal.binary.clone()))?;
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
            let outcome = if has_rows { self.begun(&name).await? } else { None };
            (
                statement,
                if let Some(Outcome::Rows(cursor)) = outcome { Some(cursor.columns) } else { None },
                binary,
            )
        };
        match columns {
            Some(columns) => {
                // A client that binds binary results has chosen them by the columns that it knew.
                if binary.len() > 1 {
                    statement.check(&columns)?;
                }
                statement.tell(&columns);
                rows::describe(&mut self.out, &columns, &binary);
            }
            None => self.out.say(b'n'),
        }
        Ok(())
    }

    async fn execute(&mut self, name: &str, most: i32) -> Result<()> {
        let (statement, binary) =
            self.session.portal(name).map(|portal| (portal.statement.clone(), portal.binary.clone()))?;
        let Some(mut outcome) = self.begun(name).await? else {
            self.out.say(b'I');
            return Ok(());
        };
        if let Outcome::Rows(cursor) = &outcome {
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
        self.finish(&mut outcome, binary, if most > 0 { most as usize } else { usize::MAX }).await?;
        if let Ok(portal) = self.session.portal(name) {
            portal.outcome = Some(outcome);
        }
        Ok(())
    }

    async fn step(&mut self, kind: u8, mut fields: Fields) -> Result<()> {
        let (entry, timeout, mut sql) =
            (self.session.entry.clone(), self.session.timeout(), self.sql.clone());
        match kind {
            b'Q' => self.query(fields).await,
            b'P' => entry.guard(&sql, timeout, self.parse(fields)).await,
            b'B' => entry.guard(&sql, timeout, self.bind(fields)).await,
            b'D' => entry.guard(&sql, timeout, self.describe(fields)).await,
            b'E' => {
                let (name, most) = (fields.text()?, fields.int()?);
                sql = self.session.portal(&name)?.statement.sql.clone();
                entry.guard(&sql, timeout, self.execute(&name, most)).await
            }
            b'C' => {
                let (kind, name) = (fields.byte()?, fields.text()?);
                if kind == b'S' {
                    drop(self.session.statements.remove(&name))
                } else {
                    drop(self.session.portals.remove(&name))
                }
                self.out.say(b'3');
                Ok(())
            }
            _ => Err(Error::unsupported("a FunctionCall message")),
        }
    }

    /// An error ends the connection.
    async fn answer(&mut self, kind: u8, fields: Option<Fields>) -> Result<()> {
        let done = match (kind, fields) {
            (b'S', _) => Ok(()),
            (b'H' | b'd' | b'c' | b'f', _) => return Ok(()),
            (b'Q' | b'P' | b'B' | b'D' | b'E' | b'C' | b'F', _) if self.is_skipping => return Ok(()),
            (b'Q' | b'P' | b'B' | b'D' | b'E' | b'C' | b'F', fields) => match fields {
                Some(fields) => self.step(kind, fields).await,
                None => Err(Error::new(
                    code::TOO_LARGE,
                    format!(
                        "a statement, or the parameters of one, have at most {STATEMENT_BYTES_MAX} bytes"
                    ),
                )),
            },
            _ => fail!(PROTOCOL, "invalid frontend message type {kind}"),
        };
        match done {
            Err(e) if [GONE, code::TERMINATED].contains(&e.code) => return Err(e),
            Err(e) => {
                crate::log::failure(&e, &self.sql);
                self.out.error("ERROR", &e, &self.sql);
                self.session.note_error();
                self.session.portals.remove("");
                self.is_skipping = true;
            }
            Ok(()) => {}
        }
        if matches!(kind, b'Q' | b'S' | b'F') {
            self.ready();
        }
        Ok(())
    }

    async fn run(&mut self, input: &mut Input) -> Result<()> {
        let (terminate, idle) = (
            self.session.entry.terminate.clone(),
            Duration::from_millis(self.session.engine.bounds.timeout_ms),
        );
        self.ready();
        let mut must_flush = true;
        loop {
            let wait = async {
                if must_flush || !input.has_more() || self.out.buffer.len() > MESSAGE_BYTES_MAX {
                    self.out.flush().await?;
                }
                input.next(MESSAGE_BYTES_MAX).await
            };
            let (kind, fields) = match terminate
                .run_until_cancelled(tokio::time::timeout(idle, wait))
                .await
                .ok_or_else(registry::terminated)?
            {
                Ok(message) => message?,
                // Open cursors hold memory, and files that will not stay.
                Err(_) => {
                    self.session.portals.clear();
                    continue;
                }
            };
            if kind == b'X' {
                return Ok(());
            }
            tokio::select! {
                biased;
                done = self.answer(kind, fields) => done?,
                gone = input.hung_up() => return Err(gone),
            }
            must_flush = matches!(kind, b'Q' | b'S' | b'F' | b'H') || self.is_skipping;
            // A client that sends many messages at once must not keep the thread from the others.
            tokio::task::coop::consume_budget().await;
        }
    }
}

/// Gives back the output, for a last word.
pub async fn converse(session: Session, mut input: Input, out: Output) -> (Output, Result<()>) {
    let mut conversation =
        Conversation { session, out, sql: "".into(), is_skipping: false, reported: Vec::new() };
    let ended = conversation.run(&mut input).await;
    (conversation.out, ended)
}
