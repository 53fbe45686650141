//! Group fsync for a local lake: makes files, and every directory entry on the way to them, durable.
//!
//! Invariants:
//! - `make_durable` returns after all of its files are on disk.
//! - A caller that arrives while a group is being synced joins the next group.
//! - A large group is synced with one `syncfs`, but only where that waits for the disk and reports failures.
//! - After `syncfs` has failed once, each file is synced by itself.
//!
//! Called by the store.

use super::{StoreError, run_blocking, sync};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::oneshot;

/// Folders remembered as synced; above this all are forgotten and synced once more.
const SYNCED_FOLDERS_MAX: usize = 10_000;
/// From this many files on, one `syncfs` costs less than an fsync per file and folder. It also writes everybody else's dirty
/// pages, so it does not pay for a few files.
const SYNCFS_FILES_MIN: usize = 16;

/// The files of one caller who waits for a sync.
struct SyncRequest {
    files: Vec<PathBuf>,
    reply: oneshot::Sender<Result<(), StoreError>>,
}

/// The sync state of one local lake. The module doc has its invariants.
pub(super) struct GroupSync {
    pub(super) root: PathBuf,
    /// Opened before anything is written, so that no failure is missed; `None` where `syncfs` cannot be trusted.
    file_system: Option<FileSystem>,
    has_syncfs_failed: AtomicBool,
    /// Folders whose own name is on disk in the folder above.
    synced_folders: Mutex<BTreeSet<PathBuf>>,
    /// The requests of the next group.
    waiting: Mutex<Vec<SyncRequest>>,
    /// The caller who holds this lock syncs for all who wait.
    turn: tokio::sync::Mutex<()>,
}

/// A file system, for one call that syncs all of it.
struct FileSystem {
    folder: File,
    device: u64,
}

#[cfg(target_os = "linux")]
impl FileSystem {
    /// File systems whose sync waits for the disk: ext2 to ext4, XFS, Btrfs.
    const WAIT_FOR_DISK: [u64; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];

    /// The file system of `root`; `None` if its sync may not wait for the disk or may hide a failure.
    fn if_trusted(root: &Path) -> Option<FileSystem> {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
        let folder = File::open(root).ok()?;
        let kind = rustix::fs::fstatfs(&folder).ok()?.f_type as u64;
        let device = folder.metadata().ok()?.dev();
        let is_trusted = syncfs_reports_failures(&release) && FileSystem::WAIT_FOR_DISK.contains(&kind);
        is_trusted.then_some(FileSystem { folder, device })
    }

    fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.folder)?)
    }
}

#[cfg(not(target_os = "linux"))]
impl FileSystem {
    fn if_trusted(_: &Path) -> Option<FileSystem> {
        None
    }

    fn sync(&self) -> io::Result<()> {
        self.folder.sync_all()
    }
}

/// `syncfs` reports failures since Linux 5.8.
#[cfg(target_os = "linux")]
fn syncfs_reports_failures(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(str::parse::<u32>);
    let Some(Ok(major)) = numbers.next() else { return false };
    let Some(Ok(minor)) = numbers.next() else { return false };
    (major, minor) >= (5, 8)
}

impl GroupSync {
    pub(super) fn new(root: PathBuf) -> GroupSync {
        GroupSync {
            file_system: FileSystem::if_trusted(&root),
            has_syncfs_failed: AtomicBool::new(false),
            synced_folders: Mutex::new(BTreeSet::from([root.clone()])),
            waiting: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            root,
        }
    }

    /// Forgets which folders are synced, because some may have been removed.
    pub(super) fn forget_folders(&self) {
        let mut synced_folders = self.synced_folders.lock();
        synced_folders.clear();
        synced_folders.insert(self.root.clone());
    }

    /// Returns when these files are durable.
    pub(super) async fn make_durable(self: &Arc<Self>, files: Vec<PathBuf>) -> Result<(), StoreError> {
        let (reply, mut replied) = oneshot::channel();
        self.waiting.lock().push(SyncRequest { files, reply });

        // Either another caller syncs a group that has this request, or it becomes this caller's turn.
        tokio::select! {
            biased;
            reply = &mut replied => return result_of_reply(reply),
            _turn = self.turn.lock() => {
                if !self.waiting.lock().is_empty() {
                    let syncs = self.clone();
                    // The blocking task answers every waiter, even if this caller stops waiting.
                    let sync_group = move || {
                        syncs.sync_waiting();
                        Ok(())
                    };
                    run_blocking(sync_group).await?;
                }
            }
        }
        result_of_reply(replied.await)
    }

    /// Syncs the files of all waiting requests as one group, and replies to each.
    fn sync_waiting(&self) {
        let group = std::mem::take(&mut *self.waiting.lock());
        let file_count: usize = group.iter().map(|request| request.files.len()).sum();
        let all_files = group.iter().flat_map(|request| &request.files);
        let is_all_synced = file_count >= SYNCFS_FILES_MIN && self.try_syncfs(all_files);

        let mut group_folders = BTreeSet::new();
        for SyncRequest { files, reply } in group {
            let result = if is_all_synced { Ok(()) } else { self.sync_each(&files, &mut group_folders) };
            // A caller that stopped waiting treats the object as possibly stored.
            drop(reply.send(result));
        }
    }

    /// Folders above a file whose names may not be on disk yet, the nearest first.
    fn unsynced_folders(&self, file: &Path) -> Vec<PathBuf> {
        let synced_folders = self.synced_folders.lock();
        let above = file.ancestors().skip(1);
        above
            .take_while(|folder| !synced_folders.contains(*folder) && folder.starts_with(&self.root))
            .map(Path::to_path_buf)
            .collect()
    }

    fn mark_synced(&self, folders: Vec<PathBuf>) {
        if self.synced_folders.lock().len() + folders.len() > SYNCED_FOLDERS_MAX {
            self.forget_folders();
        }
        self.synced_folders.lock().extend(folders);
    }

    /// Syncs the file system; false if each file has to be synced by itself.
    fn try_syncfs<'a>(&self, files: impl Iterator<Item = &'a PathBuf>) -> bool {
        if self.has_syncfs_failed.load(Ordering::Acquire) {
            return false;
        }
        let Some(file_system) = &self.file_system else { return false };

        // Something else may be mounted below the folder.
        let is_on_device =
            |path: &Path| std::fs::metadata(path).is_ok_and(|metadata| metadata.dev() == file_system.device);
        let mut new_folders = BTreeSet::new();
        for file in files {
            new_folders.extend(self.unsynced_folders(file));
            if !is_on_device(file) {
                return false;
            }
        }
        if !new_folders.iter().all(|folder| is_on_device(folder)) {
            return false;
        }

        if let Err(e) = file_system.sync() {
            tracing::warn!(
                "{}: its file system cannot be synced at once, so files are synced one by one: {e}",
                self.root.display()
            );
            self.has_syncfs_failed.store(true, Ordering::Release);
            return false;
        }

        self.mark_synced(new_folders.into_iter().collect());
        true
    }

    /// Syncs files, and the folders that name them, one by one. `group_folders` are those that this group has synced already.
    fn sync_each(&self, files: &[PathBuf], group_folders: &mut BTreeSet<PathBuf>) -> Result<(), StoreError> {
        for file in files {
            sync(file)?;
        }

        for file in files {
            sync_parent_once(file, group_folders)?;
            let new_folders = self.unsynced_folders(file);
            for folder in &new_folders {
                sync_parent_once(folder, group_folders)?;
            }
            self.mark_synced(new_folders);
        }
        Ok(())
    }
}

/// Makes the name of a file or folder durable by syncing its parent, unless that is among the `synced` ones.
fn sync_parent_once(path: &Path, synced: &mut BTreeSet<PathBuf>) -> Result<(), StoreError> {
    if let Some(parent) = path.parent()
        && !synced.contains(parent)
    {
        sync(parent)?;
        synced.insert(parent.to_path_buf());
    }
    Ok(())
}

/// A request that was dropped without a reply counts as a failed sync.
fn result_of_reply(
    reply: Result<Result<(), StoreError>, oneshot::error::RecvError>,
) -> Result<(), StoreError> {
    reply.unwrap_or_else(|_| {
        Err(StoreError::Io { path: "a sync".into(), source: io::Error::other("nobody told how it ended") })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn everybody_is_told_and_who_fails_fails_alone() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = Arc::new(GroupSync::new(dir.path().canonicalize().unwrap()));
        for round in 0..2 {
            let spawn_caller = |n: usize| {
                let syncs = syncs.clone();
                let file = syncs.root.join(format!("t{n}/data/{round}"));
                std::fs::create_dir_all(file.parent().unwrap()).unwrap();
                // The last one is missing.
                if n < 99 {
                    std::fs::write(&file, b"x").unwrap();
                }
                tokio::spawn(async move { syncs.make_durable(vec![file]).await })
            };
            let all: Vec<_> = (0..100).map(spawn_caller).collect();
            for (n, caller) in all.into_iter().enumerate() {
                assert_eq!(caller.await.unwrap().is_ok(), n < 99, "{n}");
            }
            // As after a failure of the whole file system.
            syncs.has_syncfs_failed.store(true, Ordering::Release);
        }
        assert!(syncs.unsynced_folders(&syncs.root.join("t5/data/0")).is_empty(), "their names are on disk");
        assert_eq!(syncs.unsynced_folders(&syncs.root.join("u/data/0")).len(), 2);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn only_kernels_that_tell_failures_are_trusted() {
        for (release, tells) in [
            ("6.18.44-x", true),
            ("5.8.0", true),
            ("5.7.19", false),
            ("4.19.0-21-amd64", false),
            ("?", false),
        ] {
            assert_eq!(syncfs_reports_failures(release), tells, "{release}");
        }
    }
}
