//! Removes empty folders and the staging files of interrupted puts, which no listing shows, from a folder that brokers share.
//!
//! In a bucket, which has no `local_path`, there is nothing of the kind to remove.
//!
//! Invariants:
//! - No object is removed.
//! - A put that loses its staging file or its folder fails, and is repeated under another name.
//!
//! Called by table maintenance, and when a table's leftovers of a crash are cleaned up.

use super::{Store, StoreError, io_error_at, run_blocking};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// No table has folders that lie deeper.
const DEPTH_MAX: usize = 8;

/// What a walk does with a folder that it leaves empty.
#[derive(Clone, Copy)]
enum EmptyFolders {
    Keep,
    Remove,
}

/// The name of the object that a staging file is to become; `None` for any other file. `object_store` names a put that is
/// under way `<object>#<n>`.
fn staged_object(path: &Path) -> Option<&str> {
    let (object, number) = path.file_name()?.to_str()?.rsplit_once('#')?;
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some(object)
}

/// Ignores the errors of a race: another broker may have removed the entry or filled the folder.
fn ignore_race(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|e| match e.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty => Ok(()),
        _ => Err(e),
    })
}

/// A walk through a tree of folders that removes old staging files.
struct StagingSweep {
    /// Staging files that were last written before this time (since 1970) are removed.
    before_ms: i64,
    empty_folders: EmptyFolders,
}

impl StagingSweep {
    async fn run(self, folder: PathBuf) -> Result<(), StoreError> {
        run_blocking(move || ignore_race(self.sweep_folder(&folder, 0)).map_err(io_error_at(&folder))).await
    }

    fn sweep_folder(&self, folder: &Path, depth: usize) -> io::Result<()> {
        for entry in std::fs::read_dir(folder)? {
            ignore_race(self.sweep_entry(&entry?, depth))?;
        }

        match self.empty_folders {
            EmptyFolders::Keep => Ok(()),
            // This fails if an object is left in the folder, which the callers ignore.
            EmptyFolders::Remove => std::fs::remove_dir(folder),
        }
    }

    fn sweep_entry(&self, entry: &std::fs::DirEntry, depth: usize) -> io::Result<()> {
        let path = entry.path();
        if entry.file_type()?.is_dir() && depth < DEPTH_MAX {
            return self.sweep_folder(&path, depth + 1);
        }
        if staged_object(&path).is_none() {
            return Ok(());
        }

        let modified = entry.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        if (modified.as_millis() as i64) < self.before_ms {
            std::fs::remove_file(path)?;
        }
        Ok(())
    }
}

fn staged_data_files(folder: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let mut staged = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(io_error_at(folder))? {
        let path = entry.map_err(io_error_at(folder))?.path();
        if staged_object(&path).is_some_and(|object| object.ends_with(".parquet")) {
            staged.push(path);
        }
    }
    Ok(staged)
}

/// Returns how many of the files were still there.
fn remove_files(paths: Vec<PathBuf>) -> Result<usize, StoreError> {
    let mut removed = 0;
    for path in paths {
        match std::fs::remove_file(&path) {
            Ok(()) => removed += 1,
            // The job of this put has ended since the listing.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(io_error_at(&path)(e)),
        }
    }
    Ok(removed)
}

impl Store {
    /// Removes the staging files of data files that a crash left directly in `folder`, whatever their age. Returns how many.
    ///
    /// `held` gives the objects that running jobs store. It is asked after the listing, because a job notes a name before its put.
    pub async fn sweep_staging(
        &self,
        folder: &str,
        held: impl FnOnce() -> BTreeSet<String>,
    ) -> Result<usize, StoreError> {
        let Some(local_folder) = self.local_path(folder) else { return Ok(0) };
        let mut staged = run_blocking(move || staged_data_files(&local_folder)).await?;
        if staged.is_empty() {
            return Ok(0);
        }

        let held = held();
        staged.retain(|path| {
            staged_object(path).is_some_and(|name| !held.contains(&format!("{folder}/{name}")))
        });
        run_blocking(move || remove_files(staged)).await
    }

    /// Removes the staging files below `prefix` that were last written before `before_ms` (since 1970).
    pub async fn sweep_old_staging(&self, prefix: &str, before_ms: i64) -> Result<(), StoreError> {
        let Some(folder) = self.local_path(prefix) else { return Ok(()) };
        StagingSweep { before_ms, empty_folders: EmptyFolders::Keep }.run(folder).await
    }

    /// Removes the staging files below `prefix`, and the folders that are empty then.
    pub async fn remove_folders(&self, prefix: &str) -> Result<(), StoreError> {
        let Some(folder) = self.local_path(prefix) else { return Ok(()) };
        StagingSweep { before_ms: i64::MAX, empty_folders: EmptyFolders::Remove }.run(folder).await
    }

    /// Forgets which folders are synced, because any broker may have removed some. They are synced again when next used.
    pub fn forget_folders(&self) {
        if let Some(local) = self.folder() {
            local.forget_folders();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_put_of_a_running_job_is_no_leftover() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.put("t/day/stored.parquet", vec!["x".into()]).await.unwrap();
        let left = dir.path().join("t/day/left.parquet#1");
        let under_way = dir.path().join("t/day/rebuilt.parquet#1");
        std::fs::write(&left, "x").unwrap();
        std::fs::write(&under_way, "x").unwrap();

        let folder = &store.list("t").await.unwrap().folders[0];
        let held = || BTreeSet::from(["t/day/rebuilt.parquet".to_string()]);
        assert_eq!(store.sweep_staging(folder, held).await.unwrap(), 1);
        assert!(under_way.exists() && !left.exists());
    }

    #[tokio::test]
    async fn objects_and_young_staging_files_stay() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store.put("t/a/object", vec!["x".into()]).await.unwrap();
        let staging = dir.path().join("t/b/other#1");
        std::fs::create_dir(dir.path().join("t/b")).unwrap();
        std::fs::write(&staging, "x").unwrap();

        store.sweep_old_staging("t", 1).await.unwrap();
        assert!(staging.exists());
        store.sweep_old_staging("t", i64::MAX).await.unwrap();
        assert!(!staging.exists() && dir.path().join("t/b").exists());

        store.remove_folders("t").await.unwrap();
        assert_eq!(store.list("t").await.unwrap().folders, ["t/a"]);

        store.delete(&crate::store::RemovalEvidence::attest(&store), "t/a/object").await.unwrap();
        for _ in 0..2 {
            store.remove_folders("t").await.unwrap();
        }
        assert!(!dir.path().join("t").exists());
    }
}
