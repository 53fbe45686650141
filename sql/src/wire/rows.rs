//! Sends rows: as DataRow messages, or as the data of COPY.

use super::frames::{HEADER_BYTES, Output, message, put_text};
use super::tags::backend;
use crate::engine::{Columns, Rows};
use crate::error::{Result, fail};
use crate::limits::ROW_BYTES_MAX;
use crate::plan::ResultColumn;
use crate::session::Session;
use crate::session::portal::Cursor;
use crate::syntax::CopyOptions;
use crate::values::time::Zone;
use crate::values::{Ty, Value, binary, text};
use bytes::BufMut;
use datafusion::arrow::record_batch::RecordBatch;
use std::sync::Arc;
use std::time::Duration;

/// Rows are encoded and sent in pieces of about this size.
const PIECE_BYTES: usize = 512 << 10;
/// Only a few queries may run at once. A client that takes longer than this for a piece loses its query's place among them, its
/// *turn*, until it has caught up.
const SLOW_CLIENT: Duration = Duration::from_millis(200);
/// Binary COPY begins with a signature, no flags and no extension, and ends with a row of -1 fields.
const BINARY_COPY: CopyFraming =
    CopyFraming { header: b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0", trailer: b"\xff\xff" };

/// The data before the first row of COPY, and after the last.
#[derive(Default)]
struct CopyFraming {
    header: &'static [u8],
    trailer: &'static [u8],
}

#[derive(Clone)]
pub enum RowFormat {
    /// Which columns are binary, in the form that `is_binary` reads.
    Rows(Vec<bool>),
    Copy(CopyOptions),
}

/// As in Bind: one format stands for all columns, and none means text.
pub fn is_binary(formats: &[bool], column: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { column }).is_some_and(|is_binary| *is_binary)
}

pub fn describe(out: &mut Output, columns: &Columns, binary: &[bool]) {
    out.send(backend::ROW_DESCRIPTION, |out| {
        out.put_u16(columns.len() as u16);
        for (index, ResultColumn { name, ty }) in columns.iter().enumerate() {
            put_text(out, name);
            // No table and no column of one.
            out.put_bytes(0, 6);
            out.put_u32(ty.oid());
            out.put_i16(ty.length());
            out.put_i32(ty.modifier());
            out.put_u16(is_binary(binary, index).into());
        }
    });
}

/// A field of CSV as RFC 4180 has it. An empty text has quotes, so that it differs from null.
pub fn csv_field(text: &str, delimiter: char) -> String {
    // A line of only `\.` would end the data of PostgreSQL's COPY.
    let needs_quotes = text.is_empty() || text == "\\." || text.contains([delimiter, '"', '\n', '\r']);
    if needs_quotes { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.into() }
}

/// One row of COPY as text or CSV.
fn copy_line(out: &mut Vec<u8>, copy: &CopyOptions, fields: impl Iterator<Item = Option<String>>) {
    let is_csv = copy.format == "csv";
    let delimiter = copy.delimiter.unwrap_or(if is_csv { ',' } else { '\t' });
    let null = copy.null.as_deref().unwrap_or(if is_csv { "" } else { "\\N" });

    let escaped = |text: String| {
        let text = [("\\", "\\\\"), ("\n", "\\n"), ("\r", "\\r"), ("\t", "\\t")]
            .iter()
            .fold(text, |text, (from, to)| text.replace(from, to));
        text.replace(delimiter, &format!("\\{delimiter}"))
    };
    let field = |text: String| {
        if !is_csv {
            escaped(text)
        } else if text == null {
            format!("\"{text}\"")
        } else {
            csv_field(&text, delimiter)
        }
    };

    message(out, backend::COPY_DATA, |out| {
        let texts = Vec::from_iter(fields.map(|text| text.map_or(null.into(), field)));
        out.put_slice(texts.join(&delimiter.to_string()).as_bytes());
        out.push(b'\n');
    });
}

struct RowEncoder {
    types: Vec<Ty>,
    form: RowFormat,
    zone: Zone,
}

impl RowEncoder {
    /// A count, and each value with its length. `scratch` saves an allocation for each value.
    fn write_row(&self, out: &mut Vec<u8>, values: &[Value<'_>], binary: &[bool], scratch: &mut String) {
        out.put_u16(values.len() as u16);
        for (index, (value, ty)) in values.iter().zip(&self.types).enumerate() {
            // A null is the same in both formats.
            if value.is_null() || is_binary(binary, index) {
                binary::write(out, value, *ty);
            } else {
                scratch.clear();
                text::write(scratch, value, *ty, self.zone);
                out.put_u32(scratch.len() as u32);
                out.put_slice(scratch.as_bytes());
            }
        }
    }

    /// The first rows, up to the size of a piece, and how many they are.
    fn piece(&self, batch: &RecordBatch) -> Result<(Vec<u8>, usize)> {
        let mut out = Vec::new();
        let mut scratch = String::new();
        let mut values = Vec::new();

        for row in 0..batch.num_rows() {
            values.clear();
            values.extend(batch.columns().iter().map(|column| Value::at(column, row)));
            if values.iter().map(Value::size).sum::<usize>() > ROW_BYTES_MAX {
                fail!(TOO_LARGE, "a row is larger than {} MiB", ROW_BYTES_MAX >> 20);
            }

            let cells = values.iter().zip(self.types.iter().copied());
            match &self.form {
                RowFormat::Copy(copy) if copy.format != "binary" => {
                    let texts =
                        cells.map(|(value, ty)| (!value.is_null()).then(|| text::of(value, ty, self.zone)));
                    copy_line(&mut out, copy, texts);
                }
                RowFormat::Copy(_) => message(&mut out, backend::COPY_DATA, |out| {
                    self.write_row(out, &values, &[true], &mut scratch)
                }),
                RowFormat::Rows(binary) => message(&mut out, backend::DATA_ROW, |out| {
                    self.write_row(out, &values, binary, &mut scratch)
                }),
            }

            if out.len() >= PIECE_BYTES {
                return Ok((out, row + 1));
            }
        }
        Ok((out, batch.num_rows()))
    }
}

async fn flush(out: &mut Output, rows: &mut Rows) -> Result<()> {
    match tokio::time::timeout(SLOW_CLIENT, out.flush()).await {
        Ok(flushed) => flushed,
        Err(_) => {
            rows.release_turn();
            out.flush().await
        }
    }
}

/// Sends at most `rows_max` rows, and then the command's tag, or PortalSuspended if that many were sent.
pub async fn send(
    session: &Session,
    out: &mut Output,
    cursor: &mut Cursor,
    form: RowFormat,
    rows_max: usize,
) -> Result<()> {
    let is_copy = matches!(form, RowFormat::Copy(_));
    let CopyFraming { mut header, trailer } = if let RowFormat::Copy(copy) = &form {
        begin_copy(out, &cursor.columns, copy)
    } else {
        Default::default()
    };
    let encoder = Arc::new(RowEncoder {
        types: cursor.columns.iter().map(|column| column.ty).collect(),
        form,
        zone: session.clock().zone,
    });

    // After an error the rows are not put back, so every later read of this cursor fails here.
    let mut rows = cursor.take()?;
    let mut sent = 0;
    // `left` is the command's own limit, as in FETCH 10, and `rows_max` that of the Execute message.
    let wanted = rows_max.min(cursor.left);
    while sent < wanted
        && let Some(mut batch) = rows.next(wanted - sent).await?
    {
        while batch.num_rows() > 0 {
            let encoder = encoder.clone();
            let remaining = batch.clone();
            let (piece, count) = session.engine.spawn(async move { encoder.piece(&remaining) }).await??;
            let mut piece = piece.as_slice();

            // DuckDB takes the start of binary data only in the message of the first row.
            if let Some(([kind, length @ ..], rest)) =
                piece.split_first_chunk::<HEADER_BYTES>().filter(|_| !header.is_empty())
            {
                out.buffer.push(*kind);
                out.buffer.put_u32(u32::from_be_bytes(*length) + header.len() as u32);
                out.buffer.extend_from_slice(std::mem::take(&mut header));
                piece = rest;
            }
            out.buffer.extend_from_slice(piece);

            batch = batch.slice(count, batch.num_rows() - count);
            sent += count;
            if out.buffer.len() >= PIECE_BYTES / 8 {
                flush(out, &mut rows).await?;
            }
        }
    }
    // This also gives up the query's turn, so that an idle cursor keeps no other query waiting.
    cursor.put_back(rows);
    cursor.left -= sent;

    if is_copy {
        if !trailer.is_empty() {
            out.send(backend::COPY_DATA, |out| out.put_slice(&[header, trailer].concat()));
        }
        out.send_empty(backend::COPY_DONE);
    }
    match cursor.tag {
        _ if sent == rows_max => out.send_empty(backend::PORTAL_SUSPENDED),
        // A tag that ends with a blank takes the number of rows.
        tag if tag.ends_with(' ') => out.send_complete(&format!("{tag}{sent}")),
        tag => out.send_complete(tag),
    }
    Ok(())
}

/// Sends CopyOutResponse, and the line of names if that is wanted.
fn begin_copy(out: &mut Output, columns: &Columns, copy: &CopyOptions) -> CopyFraming {
    let is_binary = copy.format == "binary";
    out.send(backend::COPY_OUT_RESPONSE, |out| {
        out.put_u8(is_binary.into());
        out.put_u16(columns.len() as u16);
        columns.iter().for_each(|_| out.put_u16(is_binary.into()));
    });

    if is_binary {
        return BINARY_COPY;
    }
    if copy.has_header {
        copy_line(&mut out.buffer, copy, columns.iter().map(|column| Some(column.name.clone())));
    }
    CopyFraming::default()
}
