//! Prints rows as they come, and errors with a mark below the word.
//!
//! Invariant: a table shows control characters as escapes, so that no value can steer the terminal.

use crate::engine::Columns;
use crate::error::{Error, Result};
use crate::plan::ResultColumn;
use crate::values::time::Zone;
use crate::values::{Value, json, text};
use crate::wire::csv_field;
use datafusion::arrow::record_batch::RecordBatch;
use std::io::Write;
use std::time::Duration;
use unicode_width::UnicodeWidthStr;

/// The code of the error when nobody reads the output any more.
pub const CLOSED: &str = "58030";
/// A table's columns are as wide as these first rows need.
const MEASURED_ROWS: usize = 1_000;
/// Wider values push their row's later columns aside, and not all rows'.
const WIDTH_MAX: usize = 80;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    Table,
    Csv,
    Json,
}

pub struct Printer {
    format: Format,
    columns: Columns,
    zone: Zone,
    pub count: usize,
    /// A table's rows, until the widths are known.
    held: Vec<Vec<String>>,
    widths: Option<Vec<usize>>,
    out: String,
}

fn escaped(text: &str) -> String {
    text.chars()
        .flat_map(|character| {
            if character.is_control() { Vec::from_iter(character.escape_debug()) } else { vec![character] }
        })
        .collect()
}

impl Printer {
    pub fn new(format: Format, columns: Columns, zone: Zone) -> Printer {
        let names = Vec::from_iter(columns.iter().map(|column| csv_field(&column.name, ',')));
        let out = if format == Format::Csv { names.join(",") + "\n" } else { String::new() };
        Printer { format, columns, zone, count: 0, held: Vec::new(), widths: None, out }
    }

    /// Turns the held rows into lines. The first call fixes the widths, and adds the head.
    fn lay_out(&mut self) {
        if self.widths.is_none() {
            self.held.insert(0, self.columns.iter().map(|column| escaped(&column.name)).collect());
            let width = |index: usize| {
                self.held
                    .iter()
                    .filter_map(|row| row.get(index))
                    .map(|cell| cell.width())
                    .max()
                    .unwrap_or(0)
                    .min(WIDTH_MAX)
            };
            let widths = Vec::from_iter((0..self.columns.len()).map(width));
            self.held.insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
            self.widths = Some(widths);
        }

        for row in self.held.drain(..) {
            let cells = row.iter().zip(self.widths.iter().flatten()).zip(&*self.columns).map(
                |((cell, width), column)| {
                    let blanks = " ".repeat(width.saturating_sub(cell.width()));
                    if column.ty.is_number() { blanks + cell } else { format!("{cell}{blanks}") }
                },
            );
            self.out.extend([Vec::from_iter(cells).join("  ").trim_end(), "\n"]);
        }
    }

    fn flush(&mut self) -> Result<()> {
        std::io::stdout().write_all(std::mem::take(&mut self.out).as_bytes()).map_err(|error| {
            match error.kind() {
                std::io::ErrorKind::BrokenPipe => Error::new(CLOSED, error),
                _ => Error::internal(format!("the rows cannot be written: {error}")),
            }
        })
    }

    /// Prints a batch, with times in `zone`. A table's rows wait until there are `MEASURED_ROWS`, or until `end`.
    pub fn rows(&mut self, batch: &RecordBatch) -> Result<()> {
        for row in 0..batch.num_rows() {
            let cells =
                batch.columns().iter().zip(&*self.columns).map(|(column, ResultColumn { name, ty })| {
                    let value = Value::at(column, row);
                    match self.format {
                        Format::Json => {
                            format!("{}:{}", json::quoted(name), json::of_value(&value, *ty, self.zone))
                        }
                        Format::Table if value.is_null() => "NULL".into(),
                        Format::Csv if value.is_null() => String::new(),
                        Format::Table => escaped(&text::of(&value, *ty, self.zone)),
                        Format::Csv => csv_field(&text::of(&value, *ty, self.zone), ','),
                    }
                });
            let cells = Vec::from_iter(cells);
            match self.format {
                Format::Table => self.held.push(cells),
                Format::Csv => self.out.extend([&cells.join(","), "\n"]),
                Format::Json => self.out.extend(["{", &cells.join(","), "}\n"]),
            }
        }

        self.count += batch.num_rows();
        if self.format == Format::Table && self.count >= MEASURED_ROWS {
            self.lay_out();
        }
        self.flush()
    }

    pub fn end(mut self, took: Option<Duration>) -> Result<()> {
        if self.format == Format::Table {
            self.lay_out();
            let took = took.map(|time| format!(", {:.3} s", time.as_secs_f64())).unwrap_or_default();
            self.out += &format!("({} row{}{took})\n", self.count, if self.count == 1 { "" } else { "s" });
        }
        self.flush()
    }
}

/// As psql shows it.
/// `error.place` is the line and column in `sql`, both counted from 1.
pub fn error(error: &Error, sql: &str) -> String {
    let mut out = format!("ERROR: {}\n", escaped(&error.message));
    if let Some(place) = error.place
        && let Some(line) = sql.lines().nth(place.line as usize - 1)
    {
        // Of a long line, only the part around the place is shown.
        let line = Vec::from_iter(line.replace('\t', " ").chars());
        let at = (place.column as usize).saturating_sub(1);
        let part = |skip: usize, take: usize| escaped(&String::from_iter(line.iter().skip(skip).take(take)));
        let skipped = at.saturating_sub(WIDTH_MAX / 2);
        let before = format!(
            "LINE {}: {}{}",
            place.line,
            if skipped > 0 { "..." } else { "" },
            part(skipped, at - skipped)
        );
        out += &format!("{before}{}\n{}^\n", part(at, WIDTH_MAX / 2), " ".repeat(before.width()));
    }

    if let Some(hint) = &error.hint {
        out += &format!("HINT: {}\n", escaped(hint));
    }
    out
}
