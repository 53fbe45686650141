//! The part of `lipno lake verify` for records that only a cold table has.

use super::ColdTables;
use lipno_broker::broker::Broker;
use protocol::ids::TopicPartition;
use std::collections::BTreeSet;
use tiering::LakeError::{self, Damaged, Stopped};
use tiering::cold::{self, Piece};
use tiering::pool::StopFlag;
use tiering::verify::Report;

const EXAMPLES_MAX: u64 = 10;

/// For `verify` of a cold table: reads the files back whose records have left the log, and counts their rows as proven. `sound`
/// has the paths of those that were read back for other partitions.
pub(crate) async fn add_proven(
    broker: &Broker,
    tables: &ColdTables,
    id: TopicPartition,
    mut report: Report,
    sound: &mut BTreeSet<String>,
    is_stopped: &impl Fn() -> bool,
) -> Result<Report, LakeError> {
    let (image, store) = (broker.metadata.image(), tables.lake.store()?);
    let Some(p) = image.open_cold(id).filter(|_| report.before_log > 0 && report.is_ok()) else {
        return Ok(report);
    };
    let known = tables.index(&store, (&image, id.topic), broker.clock.mono_ms(), |_| false).await?;
    let (mut at, mut unproven) = (p.proven_from.max(p.blank_to).max(p.expired_to), 0);
    for Piece { entry, span } in known.index.pieces(&store, &tables.files, id.partition.0, &|_| true).await? {
        if span.end <= at || span.base >= report.start {
            unproven += if span.end <= at { span.rows } else { 0 };
            continue;
        }
        let checked = match span.base > known.table.repair.past_gaps(id.partition.0, at) {
            _ if is_stopped() => return Err(Stopped),
            true => Err(Damaged(format!("no file covers offset {at}"))),
            false if sound.contains(&entry.path) => Ok(()),
            false => cold::check_sums(&store, &entry, &StopFlag::default()).await,
        };
        match checked {
            Ok(()) => sound.extend([entry.path.clone()]),
            Err(Damaged(why)) => {
                tables.trouble(id.topic, |t| t.suspects.insert(entry.path.clone()));
                (report.lost_files, unproven) = (report.lost_files + 1, unproven + span.rows);
                report.examples.extend((report.lost_files <= EXAMPLES_MAX).then_some(why));
            }
            Err(e) => return Err(e),
        }
        at = span.end;
    }
    report.proven = report.before_log.saturating_sub(unproven);
    report.before_log -= report.proven;
    Ok(report)
}
