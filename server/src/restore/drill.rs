//! `lipno restore --drill`: the folder of a cluster that serves a save's tables as they lie, and leaves the live cluster alone.
//!
//! Invariant: the store is only read, here and by the cluster, which knows itself by `Image::is_drill`.

use super::plan::Plan;
use super::records::TableRecords;
use super::{Job, MARKER, Report, at, finish, write_folder};
use crate::cluster::notes;
use std::sync::Arc;
use tiering::cold::FilePiece;
use tiering::store::Store;

/// Whether consumers can read a table that was not cold, although nobody sorts its rows or closes holes between its files.
/// Otherwise the topic is filled.
pub fn can_serve_in_place(records: &TableRecords) -> bool {
    let has_no_hole = |pieces: &Vec<FilePiece>| {
        pieces.iter().zip(pieces.iter().skip(1)).all(|(one, next)| one.span.end == next.span.base)
    };

    !records.has_unordered && records.pieces.values().all(has_no_hole)
}

pub async fn carry_out(job: &Job<'_>, store: &Store, mut plan: Plan) -> Result<Report, String> {
    plan.report.is_drill = true;
    take_as_proven(&mut plan);

    if let Some(original) = &plan.report.copy_of {
        let warning = format!(
            "consumers and lipno sql read this copy, but the tables' metadata still leads other engines to {original}"
        );
        plan.report.warnings.push(warning);
    }
    for table in
        plan.tables.values().filter(|table| table.version.rows.is_displaced || table.version.log.is_displaced)
    {
        let name = &table.version.record.table;
        plan.report.warnings.push(format!(
            "table {name} cannot be read in a drill, because only --yes puts its files back in their place"
        ));
    }

    // With saves on, an earlier release in this folder would remove nothing before it has found the live cluster's.
    Arc::make_mut(&mut plan.image.saves).is_on = true;

    let dir = &job.config.metadata_log_dir;
    notes::replace(dir, MARKER, &[], 0o666).map_err(at(dir))?;
    write_folder(job, store, &mut plan).await?;
    finish(job, plan)
}

/// Lets each cold partition begin where its files do. After a real restore, the table's owner finds that out.
fn take_as_proven(plan: &mut Plan) {
    for topic in &plan.topics {
        let Some(cold) = plan.image.cold.get_mut(&topic.id).map(Arc::make_mut) else { continue };
        cold.wants_history = false;

        for (cold, planned) in cold.partitions.iter_mut().zip(&topic.partitions) {
            if cold.proven_from > cold.first {
                let first_file = topic.records.pieces.get(&planned.index).and_then(|pieces| pieces.first());
                cold.first = planned.start.max(first_file.map_or(cold.proven_from, |piece| piece.span.base));
                cold.proven_from = cold.first;
                cold.blank_to = 0;
            }
        }
    }
}
