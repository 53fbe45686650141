//! Makes ordered files fit for consumers: each has checksums, and ends where the next file or a gap begins.
//!
//! *Ordered* files are sorted by partition and offset. A file's footer has its *spans*, the offsets that it covers of each
//! partition, and if it is *sealed* its checksums. A *gap* is offsets that are recorded as lost, which consumers skip; a *hole*
//! is offsets in neither a file nor a gap.

use super::plan::{OffsetRange, joined};
use crate::table::job::TableJob;
use crate::table::names::random;
use std::collections::BTreeMap;
use tiering::LakeError::{self, Damaged};
use tiering::cold::{self, ColdFile, ColdFileEntry};
use tiering::iceberg::manifest::DataFile;
use tiering::layout;
use tiering::write::shared::PartitionSpan;

/// The offsets that a table's files must cover, and the gaps that they may leave.
pub(super) struct OffsetCoverage<'a> {
    pub job: &'a TableJob<'a>,
    /// By partition, the offsets that consumers may ask for.
    pub wanted: BTreeMap<i32, OffsetRange>,
    pub gaps: Vec<OffsetRange>,
    /// If set, the files of other folders are copied to the table at this location.
    pub copies_to: Option<&'a str>,
}

/// An ordered file, with what its footer says.
struct CoveringFile<'a> {
    file: &'a mut DataFile,
    entry: ColdFileEntry,
    spans: Vec<PartitionSpan>,
    is_sealed: bool,
}

fn range_of(span: &PartitionSpan) -> OffsetRange {
    OffsetRange { partition: span.partition, start: span.base, end: span.end }
}

impl OffsetCoverage<'_> {
    /// Replaces each of `files` that needs another footer or folder by a checked copy, which is not yet committed.
    /// Returns the gaps, with the holes that no file could be stretched over. The repair's plan has found that those
    /// have no rows.
    pub async fn complete(
        self,
        files: impl Iterator<Item = &mut DataFile>,
    ) -> Result<Vec<OffsetRange>, LakeError> {
        let TableJob { broker, store, attempts, stop, .. } = self.job;
        let mut ordered = Vec::new();
        for file in files {
            // Files that are not ordered are skipped, because consumers never read them.
            let Some(entry) = ColdFileEntry::of(store, file, None) else { continue };
            let footer = ColdFile::open(store, &entry).await?;
            ordered.push(CoveringFile {
                file,
                entry,
                spans: footer.spans().to_vec(),
                is_sealed: footer.is_sealed(),
            });
        }
        let mut holes = self.holes(ordered.iter().flat_map(|file| &file.spans).map(range_of).collect())?;

        for CoveringFile { file, entry, mut spans, is_sealed } in ordered {
            let is_read = |span: &PartitionSpan| {
                self.wanted.get(&span.partition).is_some_and(|wanted| span.end > wanted.start)
            };
            let location = self.copies_to.unwrap_or(layout::location_of(&entry.path));
            let mut needs_new_footer =
                location != layout::location_of(&entry.path) || (!is_sealed && spans.iter().any(is_read));

            // Stretch each span over the hole that follows it.
            for span in &mut spans {
                let span_end = (span.partition, span.end);
                if let Ok(index) = holes.binary_search_by_key(&span_end, |hole| (hole.partition, hole.start))
                {
                    span.end = holes.remove(index).end;
                    needs_new_footer = true;
                }
            }

            if needs_new_footer {
                let random = random(broker) as u32;
                let new = cold::reseal(store, location, &entry, &spans, random, attempts, stop).await?;
                cold::check_replacement(store, std::slice::from_ref(file), std::slice::from_ref(&new), stop)
                    .await?;
                *file = new;
            }
        }
        Ok(joined(self.gaps.into_iter().chain(holes)))
    }

    /// The wanted offsets that are neither `covered` nor in a gap, ascending. Fails if two files cover one offset.
    fn holes(&self, mut covered: Vec<OffsetRange>) -> Result<Vec<OffsetRange>, LakeError> {
        covered.sort();
        let mut neighbours = covered.iter().zip(covered.iter().skip(1));
        if let Some((_, twice)) = neighbours
            .find(|(earlier, later)| earlier.partition == later.partition && later.start < earlier.end)
        {
            return Err(Damaged(format!("two files would have some of {twice}").into()));
        }

        let mut holes = Vec::new();
        let mut left = self.wanted.clone();
        for known in joined(covered.into_iter().chain(self.gaps.iter().copied())) {
            let Some(rest) = left.get_mut(&known.partition) else { continue };
            holes.push(OffsetRange { end: known.start.min(rest.end), ..*rest });
            rest.start = rest.start.max(known.end);
        }
        Ok(joined(holes.into_iter().chain(left.into_values()).filter(|hole| hole.start < hole.end)))
    }
}

/// Gaps as the cluster's metadata has them.
pub(super) fn by_partition(gaps: &[OffsetRange]) -> BTreeMap<i32, Vec<(i64, i64)>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for gap in gaps {
        all.entry(gap.partition).or_default().push((gap.start, gap.end));
    }
    all
}
