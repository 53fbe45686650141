//! The part of `lipno lake verify` for records that only a cold table has.
//!
//! Consumers of a *cold* topic get its old records from its table. With no log to compare them with, rows count as *proven* if
//! their files match their checksums and leave no hole.

use super::ColdTables;
use lipno_broker::broker::Broker;
use protocol::ids::TopicPartition;
use std::collections::BTreeSet;
use tiering::LakeError::{self, Damaged, Stopped};
use tiering::cold::{self, FilePiece};
use tiering::pool::StopFlag;
use tiering::verify::VerifyReport;
use tiering::write::shared::PartitionSpan;

const EXAMPLES_MAX: u64 = 10;

/// For `verify` of a cold table: reads the files back whose records have left the log, and counts their rows as proven. `sound`
/// has the paths of those that were read back for other partitions. A hole or a damaged file is no error: it is counted
/// in the report's `lost_files`.
pub(crate) async fn add_proven(
    broker: &Broker,
    tables: &ColdTables,
    id: TopicPartition,
    mut report: VerifyReport,
    sound: &mut BTreeSet<String>,
    is_stopped: &impl Fn() -> bool,
) -> Result<VerifyReport, LakeError> {
    let image = broker.metadata.image();
    let store = tables.lake.store()?;
    // Nothing is added unless consumers read the table, and it has rows whose records have left the log (`before_log`).
    let Some(partition) = image.open_cold(id) else { return Ok(report) };
    if report.before_log == 0 || !report.is_ok() {
        return Ok(report);
    }

    let indexed = tables.current_index(&store, &image, id.topic, broker.clock.mono_ms()).await?;
    // This partition's part of each file, in the order of offsets.
    let pieces = indexed.index.pieces(&store, &tables.files, id.partition.0).await?;
    // Files must cover all from here on. Lower offsets were never checked against the log, have no rows, or have expired.
    let mut offset = partition.proven_from.max(partition.blank_to).max(partition.expired_to);
    let mut unproven = 0;

    // Consumers read an offset from one file, so they would miss the rows that the other has.
    if let Some(twice) = first_overlap(pieces.iter().map(|piece| piece.span), offset) {
        return Err(Damaged(
            format!("two files cover offset {twice} of partition {}", id.partition.0).into(),
        ));
    }

    for FilePiece { entry, span } in pieces {
        if span.end <= offset {
            unproven += span.rows;
            continue;
        }
        // These rows were compared with the log.
        if span.base >= report.start {
            continue;
        }
        if is_stopped() {
            return Err(Stopped);
        }

        // Only offsets that a repair has given up may lie between two files.
        let checked = if span.base > indexed.table.repair.past_gaps(id.partition.0, offset) {
            Err(Damaged(format!("no file covers offset {offset}").into()))
        } else if sound.contains(&entry.path) {
            Ok(())
        } else {
            cold::check_sums(&store, &entry, &StopFlag::default()).await
        };
        match checked {
            Ok(()) => {
                sound.insert(entry.path.clone());
            }
            Err(Damaged(why)) => {
                // The table's owner tries to write a suspect file again.
                tables.with_troubles(id.topic, |troubles| troubles.suspects.insert(entry.path.clone()));
                report.lost_files += 1;
                unproven += span.rows;
                if report.lost_files <= EXAMPLES_MAX {
                    report.examples.push(why.to_string());
                }
            }
            Err(error) => return Err(error),
        }
        offset = span.end;
    }

    report.proven = report.before_log.saturating_sub(unproven);
    report.before_log -= report.proven;
    Ok(report)
}

/// The first offset that two spans cover, of those that end after `from`. They are in the order of their offsets.
fn first_overlap(spans: impl Iterator<Item = PartitionSpan>, from: i64) -> Option<i64> {
    let mut end = i64::MIN;
    let mut later = spans.filter(|span| span.end > from);
    later.find(|span| span.base < std::mem::replace(&mut end, span.end)).map(|span| span.base)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_within_the_offsets_of_another_is_found() {
        let spans = |offsets: [[i64; 2]; 3]| {
            offsets.into_iter().map(|[base, end]| PartitionSpan { partition: 0, base, end, rows: 1 })
        };
        assert_eq!(first_overlap(spans([[0, 5], [5, 180], [180, 200]]), 0), None);
        assert_eq!(first_overlap(spans([[0, 5], [5, 180], [20, 24]]), 0), Some(20));
        assert_eq!(first_overlap(spans([[0, 5], [5, 180], [20, 24]]), 24), None);
    }
}
