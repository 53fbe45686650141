//! Decides what a rebuild does next with a partition, and which of the table's files it replaces.
//!
//! *Dead letters* are the rows of bad records, in a table of their own. Only the log can give them again. A file's name has its
//! offsets [base, end).
//!
//! Invariants:
//! - The functions are pure.
//! - A row is rebuilt once, either from the log or from the file that has it.
//! - No file of dead letters straddles the offset where the log takes over, so each is replaced entirely or not at all.
//!
//! Called by the rebuild.

use std::collections::BTreeSet;
use tiering::layout::OrderedFileName;
use tiering::rewrite::compact::NamedFile;

/// A partition of a version of the table.
#[derive(Clone, Debug, Default)]
pub struct PartitionFiles {
    /// Its data files, in the order of their offsets.
    pub files: Vec<NamedFile>,
    /// Its files of dead letters, in the same order.
    pub dead: Vec<NamedFile>,
    /// Next offset of the table.
    pub committed: i64,
    /// First offset that `lake.retention.ms` left in the table.
    pub expired: i64,
}

/// What a rebuild does next with a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextRange {
    /// All that is committed is rebuilt.
    Done,
    /// Rebuild these offsets from the log.
    Log { start: i64, to: i64 },
    /// Rebuild from this file. Its rows below `start` are already rebuilt.
    File { index: usize, start: i64, to: i64 },
    /// There are no rows up to `to`.
    Nothing { to: i64 },
    /// The log has lost records that were to be rebuilt from it, and the table's files lack some because they are dead letters.
    Lost,
}

/// Whether one of these files has offsets both below `offset` and from it on.
fn any_straddles(files: &[NamedFile], offset: i64) -> bool {
    files.iter().any(|named| named.name.base < offset && offset < named.name.end)
}

/// The next step. `rebuilt_to` is the rebuild's next offset, and `from_log` says whether it has already switched to the log.
/// `log_start` is the offset from which on the log has all records now; retention may move it past `rebuilt_to` at any time.
pub fn next(known: &PartitionFiles, log_start: i64, rebuilt_to: Option<i64>, from_log: bool) -> NextRange {
    // A rebuild begins with the oldest offset that the files or the log have, but brings no expired row back.
    let first_in_files = known.files.first().map_or(known.committed, |NamedFile { name, .. }| name.base);
    let first = first_in_files.min(log_start.max(known.expired)).min(known.committed);
    let start = rebuilt_to.unwrap_or(first.max(known.expired));
    let to = known.committed;
    if start >= to {
        return NextRange::Done;
    }

    let in_log = log_start <= start;
    if in_log && (from_log || !any_straddles(&known.dead, start)) {
        return NextRange::Log { start, to };
    }

    let index = known.files.iter().position(|named| named.name.end > start);
    let to =
        index.and_then(|index| known.files.get(index)).map_or(to, |NamedFile { name, .. }| name.end.min(to));
    // All dead letters are replaced from where the log took over, so only the log can give these.
    if from_log && known.dead.iter().any(|named| named.name.base < to && start < named.name.end) {
        return NextRange::Lost;
    }
    index.map_or(NextRange::Nothing { to }, |index| NextRange::File { index, start, to })
}

/// Why a rebuild's files cannot replace the table's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwapObstacle {
    /// A file ends past the rebuilt offsets, so there is more to rebuild.
    Short,
    /// A file of dead letters straddles the offset where the log took over, because files were merged meanwhile.
    Merged,
}

/// The table's files that a rebuild replaces, by their URIs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplacedFiles {
    pub removed: BTreeSet<String>,
    pub dead_removed: BTreeSet<String>,
    /// How many of the table's files stay, because the rebuild took them over unchanged.
    pub kept: usize,
}

/// Which of a partition's files a rebuild up to `to` replaces. `log_from` is the offset where the log took over, if it
/// did. `rebuilt_files` has the URIs of the rebuild's result, including the files that it took over unchanged.
pub fn exchange(
    known: &PartitionFiles,
    to: i64,
    log_from: Option<i64>,
    rebuilt_files: &BTreeSet<String>,
) -> Result<ReplacedFiles, SwapObstacle> {
    if log_from.is_some_and(|from| any_straddles(&known.dead, from)) {
        return Err(SwapObstacle::Merged);
    }
    if any_straddles(&known.files, to) || any_straddles(&known.dead, to) {
        return Err(SwapObstacle::Short);
    }

    let mut replaced = ReplacedFiles::default();
    for NamedFile { file, .. } in known.files.iter().filter(|named| named.name.end <= to) {
        if rebuilt_files.contains(&file.path) {
            replaced.kept += 1;
        } else {
            replaced.removed.insert(file.path.clone());
        }
    }

    let is_replaced =
        |name: &OrderedFileName| name.end <= to && log_from.is_some_and(|from| name.base >= from);
    replaced.dead_removed = known
        .dead
        .iter()
        .filter(|named| is_replaced(&named.name))
        .map(|named| named.file.path.clone())
        .collect();
    Ok(replaced)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::manifest::DataFile;
    use tiering::layout::Day;

    fn file(base: i64, end: i64) -> NamedFile {
        let name = OrderedFileName { day: Day(1), partition: 0, base, end, leader_epoch: 0, random: 0 };
        NamedFile { name, file: DataFile { path: format!("{base}-{end}"), ..DataFile::default() } }
    }

    fn known(files: &[(i64, i64)], dead: &[(i64, i64)]) -> PartitionFiles {
        let all =
            |ranges: &[(i64, i64)]| ranges.iter().map(|(base, end)| file(*base, *end)).collect::<Vec<_>>();
        PartitionFiles { files: all(files), dead: all(dead), committed: 100, expired: 0 }
    }

    #[test]
    fn the_log_is_taken_as_far_as_it_goes_back() {
        let partition = known(&[(0, 40), (40, 100)], &[]);
        assert_eq!(next(&partition, 0, None, false), NextRange::Log { start: 0, to: 100 });
        assert_eq!(next(&partition, 0, Some(70), true), NextRange::Log { start: 70, to: 100 });
        assert_eq!(next(&partition, 0, Some(100), true), NextRange::Done);

        let partition = known(&[(0, 40), (40, 60), (60, 100)], &[]);
        assert_eq!(next(&partition, 50, None, false), NextRange::File { index: 0, start: 0, to: 40 });
        assert_eq!(
            next(&partition, 50, Some(40), false),
            NextRange::File { index: 1, start: 40, to: 60 },
            "the log has a part of it"
        );
        assert_eq!(next(&partition, 50, Some(60), false), NextRange::Log { start: 60, to: 100 });

        // A merge put more into one file than the rebuild has.
        let partition = known(&[(0, 80), (80, 100)], &[]);
        assert_eq!(next(&partition, 100, Some(40), false), NextRange::File { index: 0, start: 40, to: 80 });
        assert_eq!(next(&known(&[], &[]), 100, Some(40), false), NextRange::Nothing { to: 100 });

        // Rows that retention removed from the table are not restored; records that were never in it are added.
        let partition = PartitionFiles { expired: 30, ..known(&[(30, 100)], &[]) };
        assert_eq!(next(&partition, 10, None, false), NextRange::Log { start: 30, to: 100 });
        let partition = PartitionFiles { expired: 50, ..known(&[(30, 100)], &[]) };
        assert_eq!(
            next(&partition, 10, None, false),
            NextRange::Log { start: 50, to: 100 },
            "a file has some of it still"
        );
        assert_eq!(next(&known(&[(30, 100)], &[]), 10, None, false), NextRange::Log { start: 10, to: 100 });
        assert_eq!(next(&known(&[], &[]), 0, None, false), NextRange::Log { start: 0, to: 100 });
        assert_eq!(next(&PartitionFiles::default(), 0, None, false), NextRange::Done);
    }

    #[test]
    fn a_rebuild_that_retention_overtakes_goes_on_from_the_files() {
        let files = [(0, 40), (40, 60), (60, 100)];
        let partition = known(&files, &[(0, 45), (60, 100)]);
        assert_eq!(next(&partition, 50, Some(45), true), NextRange::File { index: 1, start: 45, to: 60 });
        assert_eq!(next(&partition, 50, Some(60), true), NextRange::Log { start: 60, to: 100 });
        assert_eq!(next(&partition, 50, Some(44), true), NextRange::Lost, "a dead letter may be at 44");
        assert_eq!(next(&partition, 70, Some(60), true), NextRange::Lost);
        assert_eq!(next(&known(&[], &[]), 100, Some(40), true), NextRange::Nothing { to: 100 });
    }

    #[test]
    fn files_of_dead_letters_are_replaced_as_a_whole() {
        let partition = known(&[(0, 30), (30, 60), (60, 100)], &[(0, 60), (60, 100)]);
        assert_eq!(
            next(&partition, 10, Some(30), false),
            NextRange::File { index: 1, start: 30, to: 60 },
            "the letters reach to 60"
        );
        assert_eq!(next(&partition, 10, Some(60), false), NextRange::Log { start: 60, to: 100 });

        let rebuilt_files = BTreeSet::from(["0-30".to_string()]);
        let replaced = exchange(&partition, 100, Some(60), &rebuilt_files).unwrap();
        assert_eq!(replaced.removed, ["30-60".to_string(), "60-100".to_string()].into());
        assert_eq!((replaced.dead_removed, replaced.kept), (["60-100".to_string()].into(), 1));
        assert_eq!(
            exchange(&partition, 80, Some(60), &rebuilt_files),
            Err(SwapObstacle::Short),
            "not as far as the file"
        );

        let merged = PartitionFiles { dead: vec![file(0, 100)], ..partition.clone() };
        assert_eq!(
            exchange(&merged, 100, Some(60), &rebuilt_files),
            Err(SwapObstacle::Merged),
            "some rows are in both"
        );
        assert_eq!(
            exchange(&merged, 100, None, &rebuilt_files).map(|replaced| replaced.dead_removed.len()),
            Ok(0)
        );
        let replaced = exchange(&partition, 60, None, &BTreeSet::new()).unwrap();
        assert_eq!((replaced.removed.len(), replaced.dead_removed.len()), (2, 0), "what came later stays");
    }
}
