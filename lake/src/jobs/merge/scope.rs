//! Chooses the append days of a large table that one pass of merges and expiry looks at, so that it reads few manifests.
//!
//! Files are merged only within a day, and a day is merged when it ends. So the work is in the newest days, in those that have
//! just got files, and with a retention in the oldest. Some random days find what a stop or a failure has left behind.

use crate::table::machine::upkeep::LARGE_TABLE_FILES;
use std::ops::RangeInclusive;
use tiering::iceberg::manifest::ManifestFile;
use tiering::layout::Day;

/// So many days before today, and after those of the oldest manifest, are looked at too.
const EDGE_DAYS: i32 = 2;
/// About so many files are in the random days.
const RANDOM_FILES: i64 = 2_000;

pub(super) struct DayScope(Vec<RangeInclusive<i32>>);

impl DayScope {
    /// `None` if all files are to be read.
    pub fn choose(manifests: &[ManifestFile], today: Day, expires: bool, random: u64) -> Option<DayScope> {
        let files: i64 = manifests.iter().map(ManifestFile::live_files).sum();
        let listing = || manifests.iter().filter(|manifest| manifest.live_files() > 0);
        // All days of that manifest, because its first may be that of files which are deleted.
        let first_days = listing().filter_map(ManifestFile::days).min_by_key(|days| *days.start())?;
        let oldest = *first_days.start();
        if files <= LARGE_TABLE_FILES {
            return None;
        }

        let age = (today.0 - oldest).max(1);
        let random_first = oldest + (random % age as u64) as i32;
        let random_days = (i64::from(age) * RANDOM_FILES / files) as i32;
        let mut days = vec![today.0 - EDGE_DAYS..=i32::MAX, random_first..=random_first + random_days];

        let appended = listing().filter(|manifest| manifest.added_files > 0 && !manifest.is_large());
        days.extend(appended.filter_map(ManifestFile::days));
        days.extend(expires.then_some(oldest..=first_days.end() + EDGE_DAYS));
        Some(DayScope(days))
    }

    pub fn has(&self, day: i32) -> bool {
        self.0.iter().any(|days| days.contains(&day))
    }

    pub fn needs(&self, manifest: &ManifestFile) -> bool {
        self.0.iter().any(|days| manifest.may_have_days(days))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::iceberg::manifest::{DataFile, ManifestEntry};

    fn manifest(days: [i32; 2]) -> ManifestFile {
        let entries = days.map(|day| ManifestEntry::added(&DataFile { day, ..DataFile::default() }, 1));
        ManifestFile {
            added_files: 0,
            existing_files: 5_000,
            ..ManifestFile::from_entries("m".into(), 1, &entries, 1, 1)
        }
    }

    #[test]
    fn a_retention_sees_all_days_of_the_oldest_manifest_and_few_others() {
        let manifests = Vec::from_iter((0..100).map(|number| manifest([10 * number, 10 * number + 9])));
        let scope = DayScope::choose(&manifests, Day(999), true, 500).unwrap();

        assert!((0..10).all(|day| scope.has(day)) && scope.has(999));
        assert_eq!(manifests.iter().filter(|manifest| scope.needs(manifest)).count(), 4);
    }
}
