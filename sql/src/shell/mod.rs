//! `lipno sql`: runs statements from the command line, from standard input or from a prompt.

mod print;

use crate::engine::{Engine, Progress};
use crate::error::{Error, Result, code, fail};
use crate::lake::broker::Login;
use crate::limits::STATEMENT_BYTES_MAX;
use crate::session::Session;
use crate::session::portal::CommandOutcome;
use crate::syntax;
use parking_lot::Mutex;
use print::{Format, Printer};
use rustyline::error::ReadlineError;
use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(500);
const ERASE_LINE: &str = "\r\x1b[K";
const HELP: &str = "End a statement with ;. \\d lists the tables, \\d NAME the columns of one, and \\q ends. Ctrl-C stops a query.";
const TABLES: &str = "SELECT CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname AS name, \
                      CASE relkind WHEN 'v' THEN 'view' ELSE 'table' END AS kind, \
                      obj_description(c.oid, 'pg_class') AS comment FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
                      WHERE nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1";

/// Run statements; without any, read them from standard input or from a prompt
#[derive(clap::Args)]
pub struct Args {
    /// Statements, with ; between them
    sql: Option<String>,
    /// How rows are printed. json is one object on each line
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

struct Shell {
    session: Session,
    format: Format,
}

/// Tells on the terminal how far a query is, for as long as it has no rows.
async fn show_progress(progress: Arc<Mutex<Progress>>, began: Instant) {
    loop {
        tokio::time::sleep(TICK).await;
        let bytes = progress.lock().bytes();
        eprint!(
            "\r{} of at most {} MB read, {:.1} s\x1b[K",
            bytes.read / 1_000_000,
            bytes.chosen.max(bytes.read).div_ceil(1_000_000),
            began.elapsed().as_secs_f64()
        );
    }
}

/// The statement that a command with a backslash stands for.
fn expanded(line: &str) -> String {
    match Vec::from_iter(line.trim_end_matches(';').split_whitespace()).as_slice() {
        ["\\d" | "\\dt"] => TABLES.into(),
        ["\\d", name] => format!(
            "SELECT attname AS \"column\", format_type(atttypid, atttypmod) AS type, col_description(attrelid, attnum) AS comment \
             FROM pg_attribute WHERE attrelid = '{}'::regclass AND attnum > 0 ORDER BY attnum",
            name.replace('\'', "''")
        ),
        _ => line.into(),
    }
}

impl Shell {
    async fn run_statements(&mut self, sql: &Arc<str>) -> Result<()> {
        let is_watched = std::io::stderr().is_terminal();
        for command in self.session.parse(sql).await? {
            let began = Instant::now();
            let outcome = self.session.execute(&command, sql, Vec::new()).await?;
            for warning in self.session.take_warnings() {
                eprintln!(
                    "WARNING: {warning}{}",
                    warning.hint.as_ref().map(|hint| format!("\nHINT: {hint}")).unwrap_or_default()
                );
            }

            let cursor = match outcome {
                CommandOutcome::Done(tag) => {
                    eprintln!("{tag}");
                    continue;
                }
                CommandOutcome::Copy(..) => {
                    fail!(UNSUPPORTED, "COPY is not supported here: use --format csv")
                }
                CommandOutcome::Rows(cursor) => cursor,
            };

            // `cursor.left` is the most rows to print, as after FETCH 10. The others are put back for the next FETCH.
            let mut rows = cursor.take()?;
            let mut printer = Printer::new(self.format, cursor.columns.clone(), self.session.clock().zone);
            loop {
                let progress = rows.progress.clone();
                let next = tokio::select! {
                    next = rows.next(cursor.left - printer.count), if printer.count < cursor.left => next,
                    () = show_progress(progress, began), if is_watched && printer.count < cursor.left => Ok(None),
                    else => Ok(None),
                };
                if is_watched && began.elapsed() >= TICK {
                    eprint!("{ERASE_LINE}");
                }

                let Some(batch) = next? else { break };
                printer.rows(&batch)?;
            }

            cursor.put_back(rows);
            printer.end(is_watched.then(|| began.elapsed()))?;
        }
        Ok(())
    }

    /// Returns whether all went well.
    async fn run(&mut self, sql: &str) -> bool {
        let sql: Arc<str> = expanded(sql.trim_start_matches('\u{feff}')).into();
        // The session's entry in the list of sessions shows its statement, and ends it on a cancel or a timeout.
        let entry = self.session.entry.clone();
        let timeout = self.session.timeout();

        let result = tokio::select! {
            result = entry.run_interruptible(&sql, timeout, self.run_statements(&sql)) => result,
            _ = tokio::signal::ctrl_c() => Err(Error::new(code::CANCELLED, "canceling statement due to user request")),
        };

        // A reader that has had enough, such as `head`, is no failure.
        let failure = result.err().filter(|error| error.code != print::CLOSED);
        if let Some(error) = &failure {
            // An open transaction is now aborted, and accepts only its end.
            self.session.note_error();
            eprint!("{}", print::error(error, &sql));
        }
        self.session.end_implicit_transaction();
        failure.is_none()
    }

    /// Collects lines until they are a whole statement, and runs it.
    async fn prompt(&mut self) -> Result<()> {
        let mut editor = rustyline::DefaultEditor::new().map_err(Error::internal)?;
        let mut text = String::new();
        let history = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".lipno_sql_history"));
        // The shell works without a history.
        drop(history.as_ref().map(|file| editor.load_history(file)));
        eprintln!("{HELP}");

        loop {
            let prompt = if text.is_empty() { "lipno> " } else { "    -> " };

            // Reading blocks, so the editor goes to another thread and comes back with the line.
            let line;
            (line, editor) = tokio::task::spawn_blocking(move || (editor.readline(prompt), editor)).await?;
            match line {
                Err(ReadlineError::Interrupted) => text.clear(),
                Err(ReadlineError::Eof) => return Ok(()),
                Err(error) => return Err(Error::internal(error)),
                Ok(line)
                    if text.is_empty()
                        && ["\\q", "exit", "quit"].contains(&line.trim().trim_end_matches(';')) =>
                {
                    return Ok(());
                }
                Ok(line) if text.is_empty() && ["\\?", "help"].contains(&line.trim()) => eprintln!("{HELP}"),
                Ok(line) if text.is_empty() && line.trim().is_empty() => {}
                Ok(line) => text.extend([&line, "\n"]),
            }

            if text.starts_with('\\') || syntax::is_complete(&text) {
                drop(editor.add_history_entry(text.trim_end()));
                drop(history.as_ref().map(|file| editor.append_history(file)));
                self.run(std::mem::take(&mut text).trim_end()).await;
            }
        }
    }
}

impl Args {
    /// The exit code is 1 if a statement has failed.
    pub async fn run(self, engine: &Arc<Engine>, login: Arc<Login>) -> Result<ExitCode> {
        let mut shell = Shell {
            session: Session::new(engine, login, &[("application_name".into(), "shell".into())])?,
            format: self.format,
        };

        let sql = match self.sql {
            Some(sql) => sql,
            None if std::io::stdin().is_terminal() => {
                return shell.prompt().await.map(|()| ExitCode::SUCCESS);
            }
            None => {
                let mut bytes = Vec::new();
                std::io::stdin().take(STATEMENT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
                match String::from_utf8(bytes) {
                    Ok(sql) if sql.len() <= STATEMENT_BYTES_MAX => sql,
                    _ => fail!(
                        BAD_ENCODING,
                        "the input must be UTF-8, and at most {} MiB",
                        STATEMENT_BYTES_MAX >> 20
                    ),
                }
            }
        };

        Ok(if shell.run(&sql).await { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
