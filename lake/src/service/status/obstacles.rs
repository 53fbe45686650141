//! Finds the open transaction or the bad record that keeps a partition's records out of its table.

use crate::table::columns;
use crate::table::progress::behind;
use lipno_broker::replicas::{Replica, chunk_at};
use lipno_broker::topics::TopicEntry;
use metadata::LakeTable;
use protocol::records::BatchHeader;
use storage::read::Chunk;
use tiering::RowReason;
use tiering::columns::{BadRecords, Columns, Format, ShapeError, ValueFormat};
use tiering::write::rows::RowBuilder;

/// Why records of a partition cannot be in its table yet, if a transaction is open among them.
pub fn transaction(replica: &Replica) -> Option<String> {
    let ends = replica.ends();
    (ends.last_stable < ends.high_watermark).then(|| {
let partition = replica.id.partition.0;
let from = ends.last_stable;
        format!("partition {partition}: later records wait, because the transaction that began at offset {from} is still open")
    })
}

/// The most chunks that are searched for the record that suspends a partition, so that a status does not wait for the whole log.
const SEARCHED_CHUNKS_MAX: usize = 16;

/// The record that a partition waits for because of `lake.bad.records=suspend`, if it is among the next ones.
pub fn suspended(topic: &TopicEntry, table: &LakeTable, replica: &Replica) -> Option<String> {
    let format = topic.config.load().lake_format.clone();
    if format.bad != BadRecords::Suspend {
        return None;
    }

    // Only the columns that the topic's current format fills.
    let columns = format.active(&columns::of_table(table));
    let partition = replica.id.partition.0;
    // The offsets that consumers can read and the table still lacks.
    let (mut from, end) = behind(replica, table.offsets.get(&partition).copied());
    for _ in 0..SEARCHED_CHUNKS_MAX {
        let chunk = chunk_at(replica, from, end).ok()??;
        match first_bad_record(&format, &columns, &chunk, from)? {
            Ok(next) => from = next,
            Err(why) => return Some(format!("partition {partition}: {why}")),
        }
    }
    None
}

/// The error that would suspend the chunk's conversion from offset `from` on, or else the offset after the chunk.
/// `None` if the chunk is empty or cannot be judged, as with a format that has no typed columns.
fn first_bad_record(
    format: &Format,
    columns: &Columns,
    chunk: &Chunk,
    from: i64,
) -> Option<Result<i64, ShapeError>> {
    // The rows are never stored, so their partition, and their append time below, are just 0.
    let mut rows = RowBuilder::new(0, from);
    let mut rest = &chunk.bytes[..];
    let mut next = from;
    while let Some(header) = BatchHeader::read(rest) {
        let Some((batch, behind)) = header.total_len().and_then(|length| rest.split_at_checked(length))
        else {
            break;
        };
        if !chunk.is_aborted(&header) {
            rows.push(&header, batch, 0);
        }
        rest = behind;
        next = header.next_offset();
    }

    if rows.rows() > 0 {
        let rows = rows.take().ok()?;
        let mut decoder = format.decoder(columns)?;
        // Whether a value fits its schema is known only to the conversion.
        let has_schemas = columns.has_declared() || !format.value_schema.schemas.is_empty();
        // So with schemas no row is decoded here. Nor is one that holds a broken batch in place of a record.
        decoder.decode(rows.values(), |row| rows.is_record(row) && !has_schemas);
        let decoded = decoder.finish().ok()?;

        // With `auto`, and no columns that the user has named (`pinned`) or that were inferred, values that are not objects count
        // as bad only once most values are objects.
        let is_format_undecided =
            format.value == ValueFormat::Auto && format.pinned.is_none() && !columns.has_values();
        let is_judged = !is_format_undecided || decoded.objects > decoded.problems.len() as u64;
        if let Some(RowReason { row, text: why }) = decoded.problems.into_iter().next().filter(|_| is_judged)
        {
            return Some(Err(ShapeError::Suspended(rows.offset(row)?, why)));
        }
    }

    (next > from).then_some(Ok(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::records::{BatchBuilder, Codec, NewRecord};

    fn chunk(base: i64, values: &[&str]) -> Chunk {
        let mut builder = BatchBuilder::new(Codec::None).placed(base, 0);
        for value in values {
            builder.push(NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() });
        }
        Chunk::new(builder.finish().unwrap(), vec![(0, 0)])
    }

    #[test]
    fn the_record_that_suspends_is_found() {
        let bad = Format { bad: BadRecords::Suspend, ..Format::default() };
        let json = Format { value: ValueFormat::Json, ..bad.clone() };
        let look = |format: &Format, values: &[&str], from| {
            first_bad_record(format, &Columns::default(), &chunk(10, values), from)
                .map(|result| result.map_err(|e| e.to_string()))
        };
        let why = look(&json, &["{}", "bad", "{}"], 10).unwrap().unwrap_err();
        assert!(why.starts_with("offset 11: ") && why.contains("lake.bad.records=suspend"), "{why}");
        assert_eq!(
            look(&json, &["bad", "{}"], 11),
            Some(Ok(12)),
            "what is in the table already is not looked at"
        );
        assert_eq!(look(&bad, &["bad", "{}"], 10), Some(Ok(12)), "not most of them are objects");
        assert!(look(&bad, &["bad", "{}", "{}"], 10).unwrap().is_err());
    }
}
