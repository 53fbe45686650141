//! Group fsync for a local lake: makes files, and every directory entry on the way to them, durable.
//!
//! Invariants:
//! - `settle` returns after all of its files are on disk.
//! - A caller that arrives while a group is being synced joins the next group.
//! - A large group is synced with one `syncfs`, but only where that waits for the disk and reports failures.
//! - After `syncfs` has failed once, each file is synced by itself.
//!
//! Called by the store.

use super::{StoreError, at, blocking, sync};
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
const WHOLE_FROM: usize = 16;

type Answer = oneshot::Sender<Result<(), StoreError>>;

/// The sync state of one local lake. The module doc has its invariants.
pub(super) struct Syncs {
    pub(super) root: PathBuf,
    /// Opened before anything is written, so that no failure is missed; `None` where `syncfs` cannot be trusted.
    whole: Option<Whole>,
    has_failed: AtomicBool,
    /// Folders whose own name is on disk in the folder above.
    synced: Mutex<BTreeSet<PathBuf>>,
    waiting: Mutex<Vec<(Vec<PathBuf>, Answer)>>,
    turn: tokio::sync::Mutex<()>,
}

/// A file system, for one call that syncs all of it.
struct Whole {
    folder: File,
    device: u64,
}

#[cfg(target_os = "linux")]
impl Whole {
    /// File systems whose sync waits for the disk: ext2 to ext4, XFS, Btrfs.
    const WAIT_FOR_DISK: [u64; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];

    /// The file system of `root`; `None` if its sync may not wait for the disk or may hide a failure.
    fn of(root: &Path) -> Option<Whole> {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
        let folder = File::open(root).ok()?;
        let kind = rustix::fs::fstatfs(&folder).ok()?.f_type as u64;
        let device = folder.metadata().ok()?.dev();
        let is_fit = tells_failures(&release) && Whole::WAIT_FOR_DISK.contains(&kind);
        is_fit.then_some(Whole { folder, device })
    }

    fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(&self.folder)?)
    }
}

#[cfg(not(target_os = "linux"))]
impl Whole {
    fn of(_: &Path) -> Option<Whole> {
        None
    }

    fn sync(&self) -> io::Result<()> {
        self.folder.sync_all()
    }
}

/// `syncfs` reports failures since Linux 5.8.
#[cfg(target_os = "linux")]
fn tells_failures(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(|n| n.parse::<u32>().ok());
    numbers.next().flatten().zip(numbers.next().flatten()).is_some_and(|version| version >= (5, 8))
}

impl Syncs {
    pub(super) fn new(root: PathBuf) -> Syncs {
        Syncs {
            whole: Whole::of(&root),
            has_failed: AtomicBool::new(false),
            synced: Mutex::new(BTreeSet::from([root.clone()])),
            waiting: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            root,
        }
    }

    /// Forgets which folders are synced, because some may have been removed.
    pub(super) fn forget_folders(&self) {
        let mut synced = self.synced.lock();
        synced.clear();
        synced.insert(self.root.clone());
    }

    /// Returns when these files are durable.
    pub(super) async fn settle(self: &Arc<Self>, files: Vec<PathBuf>) -> Result<(), StoreError> {
        let (answer, mut answered) = oneshot::channel();
        self.waiting.lock().push((files, answer));
        tokio::select! {
            biased;
            done = &mut answered => return told(done),
            _turn = self.turn.lock() => {
                if !self.waiting.lock().is_empty() {
                    let syncs = self.clone();
                    // The blocking task answers every waiter, even if this caller stops waiting.
                    blocking(move || { syncs.settle_waiting(); Ok(()) }).await?;
                }
            }
        }
        told(answered.await)
    }

    fn settle_waiting(&self) {
        let group = std::mem::take(&mut *self.waiting.lock());
        let files: usize = group.iter().map(|(files, _)| files.len()).sum();
        let is_whole = files >= WHOLE_FROM && self.sync_whole(group.iter().flat_map(|(files, _)| files));
        let mut folders = BTreeSet::new();
        for (files, answer) in group {
            let result = if is_whole { Ok(()) } else { self.sync_each(&files, &mut folders) };
            // A caller that stopped waiting treats the object as possibly stored.
            drop(answer.send(result));
        }
    }

    /// Folders above a file whose names may not be on disk yet, the nearest first.
    fn new_folders(&self, file: &Path) -> Vec<PathBuf> {
        let synced = self.synced.lock();
        let above = file.ancestors().skip(1);
        above
            .take_while(|f| !synced.contains(*f) && f.starts_with(&self.root))
            .map(Path::to_path_buf)
            .collect()
    }

    fn remember(&self, new: Vec<PathBuf>) {
        if self.synced.lock().len() + new.len() > SYNCED_FOLDERS_MAX {
            self.forget_folders();
        }
        self.synced.lock().extend(new);
    }

    /// Syncs the file system; false if each file has to be synced by itself.
    fn sync_whole<'a>(&self, files: impl Iterator<Item = &'a PathBuf>) -> bool {
        let may = !self.has_failed.load(Ordering::Acquire);
        let Some(whole) = self.whole.as_ref().filter(|_| may) else { return false };
        // Something else may be mounted below the folder.
        let is_here = |path: &Path| std::fs::metadata(path).is_ok_and(|m| m.dev() == whole.device);
        let mut new = BTreeSet::new();
        for file in files {
            new.extend(self.new_folders(file));
            if !is_here(file) {
                return false;
            }
        }
        if !new.iter().all(|f| is_here(f)) {
            return false;
        }
        if let Err(e) = whole.sync() {
            tracing::warn!(
                "{}: its file system cannot be synced at once, so files are synced one by one: {e}",
                self.root.display()
            );
            self.has_failed.store(true, Ordering::Release);
            return false;
        }
        self.remember(new.into_iter().collect());
        true
    }

    /// Syncs files and what is above them; `folders` are those that this group has synced already.
    fn sync_each(&self, files: &[PathBuf], folders: &mut BTreeSet<PathBuf>) -> Result<(), StoreError> {
        files.iter().try_for_each(|f| sync(f))?;
        let mut sync_once = |folder: &Path| -> Result<(), StoreError> {
            if !folders.contains(folder) {
                sync(folder)?;
                folders.insert(folder.to_path_buf());
            }
            Ok(())
        };
        for file in files {
            file.parent().map_or(Ok(()), &mut sync_once)?;
            let new = self.new_folders(file);
            new.iter().filter_map(|f| f.parent()).try_for_each(&mut sync_once)?;
            self.remember(new);
        }
        Ok(())
    }
}

fn told(answer: Result<Result<(), StoreError>, oneshot::error::RecvError>) -> Result<(), StoreError> {
    answer.unwrap_or_else(|_| Err(at(Path::new("a sync"))(io::Error::other("nobody told how it ended"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn everybody_is_told_and_who_fails_fails_alone() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = Arc::new(Syncs::new(dir.path().canonicalize().unwrap()));
        for round in 0..2 {
            let one = |n: usize| {
                let (syncs, file) = (syncs.clone(), syncs.root.join(format!("t{n}/data/{round}")));
                std::fs::create_dir_all(file.parent().unwrap()).unwrap();
                // The last one is missing.
                if n < 99 {
                    std::fs::write(&file, b"x").unwrap();
                }
                tokio::spawn(async move { syncs.settle(vec![file]).await })
            };
            let all: Vec<_> = (0..100).map(one).collect();
            for (n, told) in all.into_iter().enumerate() {
                assert_eq!(told.await.unwrap().is_ok(), n < 99, "{n}");
            }
            // As after a failure of the whole file system.
            syncs.has_failed.store(true, Ordering::Release);
        }
        assert!(syncs.new_folders(&syncs.root.join("t5/data/0")).is_empty(), "their names are on disk");
        assert_eq!(syncs.new_folders(&syncs.root.join("u/data/0")).len(), 2);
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
            assert_eq!(tells_failures(release), tells, "{release}");
        }
    }
}
