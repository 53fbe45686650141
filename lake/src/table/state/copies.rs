//! Writes the copies of versions and their hints, one at a time for each table.
//!
//! Both serve readers without a catalog: a *copy* is a version's metadata file under the name `v<N>.metadata.json`, and the
//! *hint* (`version-hint.text`) has the newest N. Each removal needs *evidence* that the store has this cluster's lake.
//!
//! Invariant: a table's hint never goes back while this broker runs, however the copies of two commits overlap.

use metadata::LakeTable;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tiering::store::{RemovalEvidence, Store};
use tiering::{LakeError, crash_points, layout, read};
use tokio::sync::Mutex;

/// Copies kept for readers that still hold an older hint.
const COPIES_KEPT: u64 = 20;
/// The size limit of a version hint, which is only a number.
const HINT_BYTES_MAX: u64 = 64;
/// Old copies are removed once per this many versions.
const REMOVE_EVERY: u64 = 16;

/// A version whose copy somebody waits for.
struct WantedCopy {
    version: u64,
    bytes: bytes::Bytes,
}

#[derive(Default)]
struct TableCopies {
    /// 0 if this run of the broker knows of no copy. It stays locked during a copy.
    last_copied: Mutex<u64>,
    /// Weak, so that a version goes with the last caller that waits for it, also if its copy has failed.
    newest_wanted: parking_lot::Mutex<Weak<WantedCopy>>,
    /// An old copy that the last removal left, because the hint had named it until just then.
    spared: parking_lot::Mutex<Option<u64>>,
}

impl TableCopies {
    /// The newest of `wanted` and the versions that others wait for.
    fn newest_with(&self, wanted: &Arc<WantedCopy>) -> Arc<WantedCopy> {
        let mut newest_wanted = self.newest_wanted.lock();
        if let Some(newer) = newest_wanted.upgrade().filter(|other| other.version > wanted.version) {
            return newer;
        }

        *newest_wanted = Arc::downgrade(wanted);
        wanted.clone()
    }
}

/// By the tables' locations.
#[derive(Default)]
pub struct VersionCopies(parking_lot::Mutex<BTreeMap<String, Arc<TableCopies>>>);

impl VersionCopies {
    /// Forgets a table's last copied version, because another broker may have removed the table, and a new one at the same
    /// location begins at version 1.
    pub fn forget(&self, table: &LakeTable) {
        let mut tables = self.0.lock();
        tables.remove(&table.location);
        // The topic's other tables: `<table>_dlq`, `<table>_log` and `<table>_latest`.
        for (_, location, _) in table.beside() {
            tables.remove(location);
        }
    }

    /// Whether this broker has copied an earlier version of the table, and not this one.
    pub async fn is_known_behind(&self, location: &str, version: u64) -> bool {
        let Some(table) = self.0.lock().get(location).cloned() else { return false };
        (1..version).contains(&*table.last_copied.lock().await)
    }

    /// Copies this version or a later one, unless that has been done. If it fails, the next commit or `catch_up` does it again.
    /// `evidence` is awaited only to remove old copies.
    pub async fn copy(
        &self,
        store: &Store,
        location: &str,
        version: u64,
        bytes: bytes::Bytes,
        evidence: impl Future<Output = Result<RemovalEvidence, LakeError>>,
    ) -> Result<(), LakeError> {
        let table = self.0.lock().entry(location.to_string()).or_default().clone();
        let wanted = table.newest_with(&Arc::new(WantedCopy { version, bytes }));
        let mut last_copied = table.last_copied.lock().await;
        if version <= *last_copied {
            return Ok(());
        }

        // One copy serves all that wait. Else their queue would grow while a store takes hints more slowly than commits come.
        let newest = table.newest_with(&wanted);
        let version = newest.version;
        store.put_over(&layout::metadata_copy(location, version), newest.bytes.clone()).await?;
        // A crash test may kill the process here, between the copy and its hint.
        crash_points::reached(crash_points::COPY);
        store.put_over(&layout::version_hint(location), version.to_string().into()).await?;

        // Not every version is copied: a commit may leave the table of dead letters as it was.
        let former = std::mem::replace(&mut *last_copied, version);
        let former = if former == 0 { version.saturating_sub(1) } else { former };
        if former / REMOVE_EVERY == version / REMOVE_EVERY {
            return Ok(());
        }

        // Delete many at once, because that takes only one request.
        let first = (former / REMOVE_EVERY * REMOVE_EVERY).saturating_sub(COPIES_KEPT) + 1;
        let last_old = version.saturating_sub(COPIES_KEPT).min(former);
        // After a leap of many versions, a reader may have just got `former` from the hint.
        let spared = std::mem::replace(&mut *table.spared.lock(), (last_old == former).then_some(former));
        let old = (first..=last_old).chain(spared).filter(|old| *old < former);
        let copies: Vec<String> = old.map(|old| layout::metadata_copy(location, old)).collect();
        if copies.is_empty() {
            return Ok(());
        }

        let deleted = store.delete_all(&evidence.await?, copies).await;
        // A store that denies deletes does not fail the copy; the status reports it.
        Ok(store.unless_denied(deleted)?)
    }

    /// Copies a table's current version if the hint is behind, because a copy may have failed or been interrupted by a kill.
    pub async fn catch_up(
        &self,
        store: &Store,
        location: &str,
        version: u64,
        bytes: impl AsyncFnOnce() -> Result<bytes::Bytes, LakeError>,
        evidence: impl Future<Output = Result<RemovalEvidence, LakeError>>,
    ) -> Result<(), LakeError> {
        let table = self.0.lock().entry(location.to_string()).or_default().clone();
        let mut last_copied = table.last_copied.lock().await;

        let mut copied = read_hint(store, location).await?;
        if copied == Some(version) && *last_copied == 0 && is_torn(store, location, version).await {
            copied = None;
        }

        // If there is no hint, the remembered version belongs to a dropped table at the same location.
        if copied.is_some_and(|hint| hint == version || (hint > version && *last_copied >= version)) {
            *last_copied = version.max(*last_copied);
            return Ok(());
        }

        // Continue from the hint, so that the copies of an earlier run are removed with the next batch.
        *last_copied = copied.filter(|hint| *hint < version).unwrap_or_default();
        drop(last_copied);
        self.copy(store, location, version, bytes().await?, evidence).await
    }

    /// Forgets tables that no longer exist.
    pub fn retain(&self, is_there: impl Fn(&str) -> bool) {
        self.0.lock().retain(|location, _| is_there(location));
    }
}

/// The version that a table's hint names.
pub(crate) async fn read_hint(store: &Store, location: &str) -> Result<Option<u64>, LakeError> {
    let hint = store.get(&layout::version_hint(location), HINT_BYTES_MAX).await?;
    Ok(hint.and_then(|hint| std::str::from_utf8(&hint).ok()?.trim().parse().ok()))
}

/// Whether a copy from before the start is incomplete. Copies are not synced, so after a power cut only the hint may survive.
async fn is_torn(store: &Store, location: &str, version: u64) -> bool {
    if !store.is_folder() {
        return false;
    }
    let copy = read::fetch(store, &store.uri(&layout::metadata_copy(location, version))).await;
    !copy.is_ok_and(|bytes| serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn seen(store: &Store) -> Result<RemovalEvidence, LakeError> {
        Ok(RemovalEvidence::attest(store))
    }

    #[tokio::test]
    async fn the_hint_never_goes_back() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let copies = VersionCopies::default();
        for version in [1, 3, 2] {
            copies.copy(&store, "ns/t", version, "{}".into(), seen(&store)).await.unwrap();
        }
        let hint = || std::fs::read_to_string(dir.path().join(layout::version_hint("ns/t"))).unwrap();
        assert_eq!(hint(), "3");
        copies.copy(&store, "ns/u", 2, "{}".into(), seen(&store)).await.unwrap();
        for version in 4..=100 {
            copies.copy(&store, "ns/t", version, "{}".into(), seen(&store)).await.unwrap();
        }
        let there = |version: u64| dir.path().join(layout::metadata_copy("ns/t", version)).exists();
        let oldest = (1..=100).find(|version| there(*version)).unwrap();
        assert!((65..=80).contains(&oldest) && (oldest..=100).all(there), "{oldest}");

        // After a restart: a kill interrupted the copy of version 101.
        let again = VersionCopies::default();
        let bytes = async || Ok(bytes::Bytes::from_static(b"{}"));
        again.catch_up(&store, "ns/t", 101, bytes, seen(&store)).await.unwrap();
        assert_eq!((hint().as_str(), there(101)), ("101", true));

        let never = async || Err(LakeError::Refused("it is copied already".into()));
        VersionCopies::default().catch_up(&store, "ns/t", 101, never, seen(&store)).await.unwrap();
        copies.copy(&store, "ns/t", 102, "{}".into(), seen(&store)).await.unwrap();
        copies.retain(|location| location == "ns/u");
        assert_eq!(hint(), "102");
        copies.copy(&store, "ns/t", 2, "{}".into(), seen(&store)).await.unwrap();
        assert_eq!(hint(), "2", "a table made anew begins anew");
    }

    #[tokio::test]
    async fn of_the_versions_that_wait_for_a_slow_store_only_the_newest_is_copied() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let copies = VersionCopies::default();

        let table = copies.0.lock().entry("ns/t".into()).or_default().clone();
        let slow_write = table.last_copied.lock().await;

        let all = (1..=10)
            .map(|version| copies.copy(&store, "ns/t", version, version.to_string().into(), seen(&store)));
        let mut all = std::pin::pin!(futures::future::try_join_all(all));
        assert!(futures::FutureExt::now_or_never(&mut all).is_none());
        drop(slow_write);
        all.await.unwrap();

        let copy = |version| std::fs::read_to_string(dir.path().join(layout::metadata_copy("ns/t", version)));
        assert_eq!(Vec::from_iter((1..=10).filter_map(|version| copy(version).ok())), ["10"]);
        assert_eq!(read_hint(&store, "ns/t").await.unwrap(), Some(10));
    }

    #[tokio::test]
    async fn the_copy_that_the_hint_has_just_named_outlasts_a_leap() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let copies = VersionCopies::default();
        let stored = || {
            Vec::from_iter(
                (1..=150).filter(|version| dir.path().join(layout::metadata_copy("ns/t", *version)).exists()),
            )
        };

        for version in [9, 10, 100] {
            copies.copy(&store, "ns/t", version, "{}".into(), seen(&store)).await.unwrap();
        }
        assert_eq!(stored(), [10, 100]);

        copies.copy(&store, "ns/t", 150, "{}".into(), seen(&store)).await.unwrap();
        assert_eq!(stored(), [100, 150]);
    }

    #[tokio::test]
    async fn a_hint_that_is_behind_or_gone_is_mended_at_any_look() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let copies = VersionCopies::default();
        let path = dir.path().join(layout::version_hint("ns/t"));
        let hint = || std::fs::read_to_string(&path).unwrap();
        let bytes = async || Ok(bytes::Bytes::from_static(b"{}"));
        copies.copy(&store, "ns/t", 4, "{}".into(), seen(&store)).await.unwrap();
        // The copy of version 5 failed, and no commit follows.
        copies.catch_up(&store, "ns/t", 5, bytes, seen(&store)).await.unwrap();
        assert_eq!(hint(), "5");
        copies.catch_up(&store, "ns/t", 4, bytes, seen(&store)).await.unwrap();
        assert_eq!(hint(), "5", "a commit has overtaken the look");
        std::fs::remove_file(&path).unwrap();
        copies.catch_up(&store, "ns/t", 2, bytes, seen(&store)).await.unwrap();
        assert_eq!(hint(), "2", "the table was dropped and made anew between two looks");
        let copy = dir.path().join(layout::metadata_copy("ns/t", 2));
        std::fs::write(&copy, "").unwrap();
        VersionCopies::default().catch_up(&store, "ns/t", 2, bytes, seen(&store)).await.unwrap();
        assert_eq!(std::fs::read(&copy).unwrap(), b"{}", "a power cut had kept the hint alone");
    }

    #[tokio::test]
    async fn copies_of_versions_that_come_now_and_then_go_as_well() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let copies = VersionCopies::default();
        // The versions of dead letters have gaps, because only some commits of a table add any.
        for version in (1..400).step_by(2) {
            copies.copy(&store, "ns/t__dlq", version, "{}".into(), seen(&store)).await.unwrap();
        }
        let there = (1..400)
            .filter(|version| dir.path().join(layout::metadata_copy("ns/t__dlq", *version)).exists())
            .count();
        assert!((10..=(COPIES_KEPT + REMOVE_EVERY) as usize).contains(&there), "{there}");
    }
}
