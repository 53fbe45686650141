//! Decides what a rebuild does next with a partition, and which of the table's files it replaces.
//!
//! Invariants:
//! - The functions are pure.
//! - A row is rebuilt once, either from the log or from the file that has it.
//! - No file of dead letters straddles the offset where the log takes over, so each is replaced entirely or not at all.
//!
//! Called by the rebuild.

use std::collections::BTreeSet;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::FileName;

/// A partition of a version of the table.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// Its data files, in the order of their offsets.
    pub files: Vec<(FileName, DataFile)>,
    pub dead: Vec<(FileName, DataFile)>,
    /// Next offset of the table.
    pub committed: i64,
    /// First offset that `lake.retention.ms` left in the table.
    pub expired: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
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

/// The next step. `at` is the rebuild's next offset, and `from_log` says whether it has already switched to the log.
/// `log_start` is the offset from which on the log has all records now; retention may move it past `at` at any time.
pub fn next(known: &Known, log_start: i64, at: Option<i64>, from_log: bool) -> Next {
    let first = known.files.first().map_or(known.committed, |(n, _)| n.base);
    let first = first.min(log_start.max(known.expired)).min(known.committed);
    let start = at.unwrap_or(first.max(known.expired));
    let to = known.committed;
    if start >= to {
        return Next::Done;
    }
    let in_log = log_start <= start;
    let is_across = |(n, _): &(FileName, DataFile)| n.base < start && start < n.end;
    if in_log && (from_log || !known.dead.iter().any(is_across)) {
        return Next::Log { start, to };
    }
    let index = known.files.iter().position(|(n, _)| n.end > start);
    let to = index.and_then(|index| known.files.get(index)).map_or(to, |(n, _)| n.end.min(to));
    // All dead letters are replaced from where the log took over, so only the log can give these.
    if from_log && known.dead.iter().any(|(n, _)| n.base < to && start < n.end) {
        return Next::Lost;
    }
    index.map_or(Next::Nothing { to }, |index| Next::File { index, start, to })
}

/// Why a rebuild's files cannot replace the table's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// A file ends past the rebuilt offsets, so there is more to rebuild.
    Short,
    /// A file of dead letters straddles the offset where the log took over, because files were merged meanwhile.
    Merged,
}

/// The table's files that a rebuild replaces, by their URIs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exchange {
    pub removed: BTreeSet<String>,
    pub dead_removed: BTreeSet<String>,
    /// How many of the table's files stay, because the rebuild took them over unchanged.
    pub kept: usize,
}

/// Which of a partition's files a rebuild up to `to` replaces. `ours` has all files of the rebuild, and `log_from` is the offset
/// where the log took over.
pub fn exchange(
    known: &Known,
    to: i64,
    log_from: Option<i64>,
    ours: &BTreeSet<String>,
) -> Result<Exchange, Unfit> {
    let is_across = |at: i64| move |(n, _): &(FileName, DataFile)| n.base < at && at < n.end;
    if log_from.is_some_and(|from| known.dead.iter().any(is_across(from))) {
        return Err(Unfit::Merged);
    }
    if known.files.iter().chain(&known.dead).any(is_across(to)) {
        return Err(Unfit::Short);
    }
    let mut out = Exchange::default();
    for (_, f) in known.files.iter().filter(|(n, _)| n.end <= to) {
        if ours.contains(&f.path) {
            out.kept += 1;
        } else {
            out.removed.insert(f.path.clone());
        }
    }
    let is_replaced = |n: &FileName| n.end <= to && log_from.is_some_and(|from| n.base >= from);
    out.dead_removed =
        known.dead.iter().filter(|(n, _)| is_replaced(n)).map(|(_, f)| f.path.clone()).collect();
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::layout::Day;

    fn file(base: i64, end: i64) -> (FileName, DataFile) {
        let name = FileName { day: Day(1), partition: 0, base, end, leader_epoch: 0, random: 0 };
        (name, DataFile { path: format!("{base}-{end}"), ..DataFile::default() })
    }

    fn known(files: &[(i64, i64)], dead: &[(i64, i64)]) -> Known {
        let all = |of: &[(i64, i64)]| of.iter().map(|(a, b)| file(*a, *b)).collect::<Vec<_>>();
        Known { files: all(files), dead: all(dead), committed: 100, expired: 0 }
    }

    #[test]
    fn the_log_is_taken_as_far_as_it_goes_back() {
        let k = known(&[(0, 40), (40, 100)], &[]);
        assert_eq!(next(&k, 0, None, false), Next::Log { start: 0, to: 100 });
        assert_eq!(next(&k, 0, Some(70), true), Next::Log { start: 70, to: 100 });
        assert_eq!(next(&k, 0, Some(100), true), Next::Done);
        let k = known(&[(0, 40), (40, 60), (60, 100)], &[]);
        assert_eq!(next(&k, 50, None, false), Next::File { index: 0, start: 0, to: 40 });
        assert_eq!(
            next(&k, 50, Some(40), false),
            Next::File { index: 1, start: 40, to: 60 },
            "the log has a part of it"
        );
        assert_eq!(next(&k, 50, Some(60), false), Next::Log { start: 60, to: 100 });
        // A merge put more into one file than the rebuild has.
        let k = known(&[(0, 80), (80, 100)], &[]);
        assert_eq!(next(&k, 100, Some(40), false), Next::File { index: 0, start: 40, to: 80 });
        assert_eq!(next(&known(&[], &[]), 100, Some(40), false), Next::Nothing { to: 100 });
        // Rows that retention removed from the table are not restored; records that were never in it are added.
        let k = Known { expired: 30, ..known(&[(30, 100)], &[]) };
        assert_eq!(next(&k, 10, None, false), Next::Log { start: 30, to: 100 });
        let k = Known { expired: 50, ..known(&[(30, 100)], &[]) };
        assert_eq!(
            next(&k, 10, None, false),
            Next::Log { start: 50, to: 100 },
            "a file has some of it still"
        );
        assert_eq!(next(&known(&[(30, 100)], &[]), 10, None, false), Next::Log { start: 10, to: 100 });
        assert_eq!(next(&known(&[], &[]), 0, None, false), Next::Log { start: 0, to: 100 });
        assert_eq!(next(&Known::default(), 0, None, false), Next::Done);
    }

    #[test]
    fn a_rebuild_that_retention_overtakes_goes_on_from_the_files() {
        let files = [(0, 40), (40, 60), (60, 100)];
        let k = known(&files, &[(0, 45), (60, 100)]);
        assert_eq!(next(&k, 50, Some(45), true), Next::File { index: 1, start: 45, to: 60 });
        assert_eq!(next(&k, 50, Some(60), true), Next::Log { start: 60, to: 100 });
        assert_eq!(next(&k, 50, Some(44), true), Next::Lost, "a dead letter may be at 44");
        assert_eq!(next(&k, 70, Some(60), true), Next::Lost);
        assert_eq!(next(&known(&[], &[]), 100, Some(40), true), Next::Nothing { to: 100 });
    }

    #[test]
    fn files_of_dead_letters_are_replaced_as_a_whole() {
        let k = known(&[(0, 30), (30, 60), (60, 100)], &[(0, 60), (60, 100)]);
        assert_eq!(
            next(&k, 10, Some(30), false),
            Next::File { index: 1, start: 30, to: 60 },
            "the letters reach to 60"
        );
        assert_eq!(next(&k, 10, Some(60), false), Next::Log { start: 60, to: 100 });
        let ours = BTreeSet::from(["0-30".to_string()]);
        let e = exchange(&k, 100, Some(60), &ours).unwrap();
        assert_eq!(e.removed, ["30-60".to_string(), "60-100".to_string()].into());
        assert_eq!((e.dead_removed, e.kept), (["60-100".to_string()].into(), 1));
        assert_eq!(exchange(&k, 80, Some(60), &ours), Err(Unfit::Short), "not as far as the file");
        let merged = Known { dead: vec![file(0, 100)], ..k.clone() };
        assert_eq!(exchange(&merged, 100, Some(60), &ours), Err(Unfit::Merged), "some rows are in both");
        assert_eq!(exchange(&merged, 100, None, &ours).map(|e| e.dead_removed.len()), Ok(0));
        let e = exchange(&k, 60, None, &BTreeSet::new()).unwrap();
        assert_eq!((e.removed.len(), e.dead_removed.len()), (2, 0), "what came later stays");
    }
}
