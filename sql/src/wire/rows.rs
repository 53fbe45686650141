//! Sends rows: as DataRow messages, or as the data of COPY.

use super::frames::{Output, message, put_text};
use crate::engine::{Columns, Rows};
use crate::error::{Result, fail};
use crate::limits::ROW_BYTES_MAX;
use crate::session::Session;
use crate::session::portal::Cursor;
use crate::syntax::Copy;
use crate::values::time::Zone;
use crate::values::{Ty, Value, binary, text};
use bytes::BufMut;
use datafusion::arrow::record_batch::RecordBatch;
use std::sync::Arc;
use std::time::Duration;

/// Rows are encoded and sent in pieces of about this size.
const PIECE_BYTES: usize = 512 << 10;
/// A client that takes longer than this for a piece loses its query's turn until it has caught up.
const SLOW: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub enum Form {
    /// Which columns are binary, as in `Portal`.
    Rows(Vec<bool>),
    Copy(Copy),
}

pub fn is_binary(all: &[bool], column: usize) -> bool {
    all.get(if all.len() == 1 { 0 } else { column }).is_some_and(|is| *is)
}

pub fn describe(out: &mut Output, columns: &Columns, binary: &[bool]) {
    out.send(b'T', |out| {
        out.put_u16(columns.len() as u16);
        for (n, (name, ty)) in columns.iter().enumerate() {
            put_text(out, name);
            // No table and no column of one.
            out.put_bytes(0, 6);
            out.put_u32(ty.oid());
            out.put_i16(ty.length());
            out.put_i32(ty.modifier());
            out.put_u16(is_binary(binary, n).into());
        }
    });
}

/// A field of CSV as RFC 4180 has it. An empty text has quotes, so that it differs from null.
pub fn csv_field(text: &str, delimiter: char) -> String {
    let needs_quotes = text.is_empty() || text == "\\." || text.contains([delimiter, '"', '\n', '\r']);
    if needs_quotes { format!("\"{}\"", text.replace('"', "\"\"")) } else { text.into() }
}

fn copy_line(out: &mut Vec<u8>, copy: &Copy, fields: impl Iterator<Item = Option<String>>) {
    let is_csv = copy.format == "csv";
    let (delimiter, null) = (
        copy.delimiter.unwrap_or(if is_csv { ',' } else { '\t' }),
        copy.null.as_deref().unwrap_or(if is_csv { "" } else { "\\N" }),
    );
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
    message(out, b'd', |out| {
        out.put_slice(
            Vec::from_iter(fields.map(|text| text.map_or(null.into(), field)))
                .join(&delimiter.to_string())
                .as_bytes(),
        );
        out.push(b'\n');
    });
}

struct Encoder {
    types: Vec<Ty>,
    form: Form,
    zone: Zone,
}

impl Encoder {
    /// The first rows, up to the size of a piece, and how many they are.
    fn piece(&self, batch: &RecordBatch) -> Result<(Vec<u8>, usize)> {
        let (mut out, mut scratch, mut values) = (Vec::new(), String::new(), Vec::new());
        for row in 0..batch.num_rows() {
            values.clear();
            values.extend(batch.columns().iter().map(|column| Value::at(column, row)));
            if values.iter().map(Value::size).sum::<usize>() > ROW_BYTES_MAX {
                fail!(TOO_LARGE, "a row is larger than {} MiB", ROW_BYTES_MAX >> 20);
            }
            let cells = values.iter().zip(self.types.iter().copied());
            let (kind, binary) = match &self.form {
                Form::Copy(copy) if copy.format != "binary" => {
                    copy_line(
                        &mut out,
                        copy,
                        cells.clone().map(|(v, ty)| (!v.is_null()).then(|| text::of(v, ty, self.zone))),
                    );
                    (None, &[][..])
                }
                Form::Copy(_) => (Some(b'd'), &[true][..]),
                Form::Rows(binary) => (Some(b'D'), binary.as_slice()),
            };
            if let Some(kind) = kind {
                message(&mut out, kind, |out| {
                    out.put_u16(values.len() as u16);
                    for (n, (v, ty)) in cells.enumerate() {
                        if v.is_null() || is_binary(binary, n) {
                            binary::write(out, v, ty);
                        } else {
                            scratch.clear();
                            text::write(&mut scratch, v, ty, self.zone);
                            out.put_u32(scratch.len() as u32);
                            out.put_slice(scratch.as_bytes());
                        }
                    }
                });
            }
            if out.len() >= PIECE_BYTES {
                return Ok((out, row + 1));
            }
        }
        Ok((out, batch.num_rows()))
    }
}

async fn flush(out: &mut Output, rows: &mut Rows) -> Result<()> {
    match tokio::time::timeout(SLOW, out.flush()).await {
        Ok(done) => done,
        Err(_) => (rows.rest(), out.flush().await).1,
    }
}

/// Sends at most `most` rows, and then the command's tag, or PortalSuspended if that many were sent.
pub async fn send(
    session: &Session,
    out: &mut Output,
    cursor: &mut Cursor,
    form: Form,
    most: usize,
) -> Result<()> {
    let is_copy = matches!(form, Form::Copy(_));
    let (mut start, end) = if let Form::Copy(copy) = &form {
        begin_copy(out, &cursor.columns, copy)
    } else {
        Default::default()
    };
    let encoder = Arc::new(Encoder {
        types: cursor.columns.iter().map(|(_, ty)| *ty).collect(),
        form,
        zone: session.clock().zone,
    });
    let (mut rows, mut sent, wanted) = (cursor.take()?, 0, most.min(cursor.left));
    while sent < wanted
        && let Some(mut batch) = rows.next(wanted - sent).await?
    {
        while batch.num_rows() > 0 {
            let (encoder, own) = (encoder.clone(), batch.clone());
            let (piece, count) = session.engine.spawn(async move { encoder.piece(&own) }).await??;
            let mut piece = piece.as_slice();
            // DuckDB takes the start of binary data only in the message of the first row.
            if let Some(([kind, length @ ..], rest)) =
                piece.split_first_chunk::<5>().filter(|_| !start.is_empty())
            {
                out.buffer.push(*kind);
                out.buffer.put_u32(u32::from_be_bytes(*length) + start.len() as u32);
                out.buffer.extend_from_slice(std::mem::take(&mut start));
                piece = rest;
            }
            out.buffer.extend_from_slice(piece);
            (batch, sent) = (batch.slice(count, batch.num_rows() - count), sent + count);
            if out.buffer.len() >= PIECE_BYTES / 8 {
                flush(out, &mut rows).await?;
            }
        }
    }
    cursor.put_back(rows);
    cursor.left -= sent;
    if is_copy {
        (!end.is_empty()).then(|| out.send(b'd', |out| out.put_slice(&[start, end].concat())));
        out.say(b'c');
    }
    match cursor.tag {
        _ if sent == most => out.say(b's'),
        tag if tag.ends_with(' ') => out.done(&format!("{tag}{sent}")),
        tag => out.done(tag),
    }
    Ok(())
}

/// Returns the data that must come before the first row, and after the last.
fn begin_copy(out: &mut Output, columns: &Columns, copy: &Copy) -> (&'static [u8], &'static [u8]) {
    let is_binary = copy.format == "binary";
    out.send(b'H', |out| {
        out.put_u8(is_binary.into());
        out.put_u16(columns.len() as u16);
        columns.iter().for_each(|_| out.put_u16(is_binary.into()));
    });
    if is_binary {
        return (b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0", b"\xff\xff");
    }
    if copy.has_header {
        copy_line(&mut out.buffer, copy, columns.iter().map(|(name, _)| Some(name.clone())));
    }
    (b"", b"")
}
