//! Removes empty folders and the staging files of interrupted puts, which no listing shows, from a folder that brokers share.
//!
//! Invariants:
//! - No object is removed.
//! - A put that loses its staging file or its folder fails, and is repeated under another name.
//!
//! Called by table maintenance.

use super::{Store, StoreError, at, blocking};
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// No table has folders that lie deeper.
const DEPTH_MAX: usize = 8;

/// `<object>#<n>`, as `object_store` names a put that is under way.
fn is_staging(path: &Path) -> bool {
    let number = path.file_name().and_then(|n| n.to_str()?.rsplit_once('#'));
    number.is_some_and(|(_, n)| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
}

/// Ignores the errors of a race: another broker may have removed the entry or filled the folder.
fn raced(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|e| match e.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty => Ok(()),
        _ => Err(e),
    })
}

fn walk(folder: &Path, depth: usize, before_ms: i64, removes_folders: bool) -> io::Result<()> {
    let one = |entry: std::fs::DirEntry| {
        let path = entry.path();
        if entry.file_type()?.is_dir() && depth < DEPTH_MAX {
            return walk(&path, depth + 1, before_ms, removes_folders);
        }
        if !is_staging(&path) {
            return Ok(());
        }
        let modified = entry.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        if (modified.as_millis() as i64) < before_ms { std::fs::remove_file(path) } else { Ok(()) }
    };
    for entry in std::fs::read_dir(folder)? {
        raced(one(entry?))?;
    }
    if removes_folders { std::fs::remove_dir(folder) } else { Ok(()) }
}

impl Store {
    /// Removes the staging files below `prefix` that were last written before `before_ms` (since 1970).
    pub async fn sweep_old_staging(&self, prefix: &str, before_ms: i64) -> Result<(), StoreError> {
        let Some(folder) = self.local_path(prefix) else { return Ok(()) };
        blocking(move || raced(walk(&folder, 0, before_ms, false)).map_err(at(&folder))).await
    }

    /// Removes the staging files below `prefix`, and the folders that are empty then.
    pub async fn remove_folders(&self, prefix: &str) -> Result<(), StoreError> {
        let Some(folder) = self.local_path(prefix) else { return Ok(()) };
        blocking(move || raced(walk(&folder, 0, i64::MAX, true)).map_err(at(&folder))).await
    }

    /// Any broker may have removed folders: their names are synced again when they are next used.
    pub fn forget_folders(&self) {
        self.folder().into_iter().for_each(|local| local.forget_folders());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        store.delete(&crate::store::Evidence::attest(&store), "t/a/object").await.unwrap();
        for _ in 0..2 {
            store.remove_folders("t").await.unwrap();
        }
        assert!(!dir.path().join("t").exists());
    }
}
