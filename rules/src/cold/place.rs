//! Where a table has an offset, as far as the image tells.
//!
//! Invariant: an offset is empty only if the image says so. One that the table should have and no file covers is an error.

use metadata::Image;
use protocol::ids::TopicPartition;
use wrong::Rule;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// This image's table ends before the offset. A later image may have it.
    Later,
    /// There are no rows from the offset up to this one.
    Blank { to: i64 },
    /// A file must cover the offset.
    File,
}

/// For an offset whose place is `File` and that no file covers: where a reader may go on. It may not.
pub fn past_hole(offset: i64) -> Option<i64> {
    wrong::is(Rule::HoleSkipped).then_some(offset + 1)
}

pub fn of(image: &Image, id: TopicPartition, offset: i64) -> Place {
    let (table, partition) = (image.lake.get(&id.topic), id.partition.0);
    let committed = table.and_then(|t| t.offsets.get(&partition).copied()).unwrap_or(0);
    let rows_end = table.and_then(|t| t.rows_end.get(&partition).copied()).unwrap_or(committed);
    let blank_to = image.open_cold(id).filter(|p| offset >= p.proven_from).map_or(0, |p| p.blank_to);
    let past_gaps = table.map_or(offset, |t| t.repair.past_gaps(partition, offset));
    if offset >= committed {
        if wrong::is(Rule::IndexOlderThanLocalStart) { Place::Blank { to: offset + 1 } } else { Place::Later }
    } else if offset >= rows_end {
        Place::Blank { to: committed }
    } else if offset < blank_to {
        Place::Blank { to: blank_to }
    } else if offset < past_gaps {
        Place::Blank { to: past_gaps }
    } else {
        Place::File
    }
}
