//! Gives the blocks of a large removed file back in small steps, on a thread of its own.
//!
//! ext4 frees a file's blocks in one go, and where it is mounted with `discard`, every sync on that disk waits meanwhile.
//! Invariants: the name is gone when `remove` returns; a file is shortened only if it has no other name and nobody else has it
//! open or mapped; whatever cannot be done here is done by the kernel when the file is closed. Called by `RealDisk`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Bytes given back at a time. It is the largest unit of the page cache where pages have 4 KiB: a cut inside of a unit would
/// write zeros into pages that `sendfile` has lent to a socket.
const STEP: u64 = super::CACHE_UNIT;
/// Lets the syncs of others through after each step. So about 1 GB a second is given back.
const PAUSE: Duration = Duration::from_millis(1);
/// A smaller file is freed at once.
const BYTES_MIN: u64 = 4 * STEP;
/// Files that wait. More are freed at once, so that the space of a large topic does not take minutes to come back.
const WAITING_MAX: usize = 16;
/// Pauses in which the others must let go of a file. Most of them are readers with an answer on its way.
const PATIENCE: u32 = 100;

/// `None` if the thread could not be started.
static WAITING: LazyLock<Option<SyncSender<File>>> = LazyLock::new(|| {
    let (sender, files) = sync_channel(WAITING_MAX);
    let started = std::thread::Builder::new().name("reclaim".into()).spawn(move || run(&files));
    started.inspect_err(|e| tracing::warn!("removed segments are freed in one go: {e}")).ok().map(|_| sender)
});

/// Removes a file's name; its space may come back later.
pub fn remove(path: &Path) -> io::Result<()> {
    let kept = open_if_worthwhile(path);
    std::fs::remove_file(path)?;
    if let Some(file) = kept
        && let Some(waiting) = &*WAITING
        && waiting.try_send(file).is_err()
    {
        tracing::debug!("{} is freed in one go, because others wait already", path.display());
    }
    Ok(())
}

/// The same for a folder with all that is in it.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    // Of a link, only the link goes.
    if std::fs::symlink_metadata(dir)?.is_dir() {
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                remove(&entry.path())?;
            }
        }
    }
    std::fs::remove_dir_all(dir)
}

/// Other file systems free blocks in the background, or cannot remove the folder of a file that is still open (NFS).
fn open_if_worthwhile(path: &Path) -> Option<File> {
    let is_large = std::fs::symlink_metadata(path).is_ok_and(|m| m.is_file() && m.len() >= BYTES_MIN);
    if !is_large || rustix::param::page_size() != 4096 {
        return None;
    }
    let file = File::options().write(true).open(path).ok()?;
    let is_ext4 = rustix::fs::fstatfs(&file).is_ok_and(|s| s.f_type as u32 == super::EXT4);
    is_ext4.then_some(file)
}

fn run(files: &Receiver<File>) {
    #[expect(clippy::disallowed_methods, reason = "this thread has nothing else to wait for")]
    let pause = || std::thread::sleep(PAUSE);
    for file in files {
        if let Err(e) = shrink(&file, pause) {
            tracing::debug!("the rest of a removed segment is freed in one go: {e}");
        }
    }
}

/// Empties a removed file step by step, unless somebody else can still read it.
fn shrink(file: &File, mut pause: impl FnMut()) -> io::Result<()> {
    let found = file.metadata()?;
    // Another name is somebody's backup.
    if found.nlink() > 0 {
        return Ok(());
    }
    let mut pauses = 0;
    while !is_only_holder(file) {
        if pauses == PATIENCE {
            return Ok(());
        }
        pauses += 1;
        pause();
    }
    for steps in (0..found.len().div_ceil(STEP)).rev() {
        file.set_len(steps * STEP)?;
        pause();
    }
    Ok(())
}

/// True if no other descriptor and no map, of any process, has the file. Only then does the kernel grant a write lease.
fn is_only_holder(file: &File) -> bool {
    const F_SETSIG: libc::c_int = 10;
    #[expect(unsafe_code, reason = "leases have no safe wrapper")]
    // SAFETY: the descriptor is open, and these commands take a number and touch no memory.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    // Whoever opens the file through /proc during the lease sends us a signal, and the usual one would end the process.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, DiskFile, RealDisk};

    const LEN: u64 = BYTES_MIN + 5;

    /// The lengths that a file of `LEN` has in each pause, after `other` was called and the file's name removed.
    fn lengths<T>(other: impl FnOnce(&Path) -> T) -> Vec<u64> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let file = File::create(&path).unwrap();
        file.set_len(LEN).unwrap();
        let _held = other(&path);
        std::fs::remove_file(&path).unwrap();
        let mut seen = Vec::new();
        shrink(&file, || seen.push(file.metadata().unwrap().len())).unwrap();
        seen.push(file.metadata().unwrap().len());
        seen.dedup();
        seen
    }

    #[test]
    fn a_file_is_cut_only_between_units_of_the_cache() {
        assert_eq!(lengths(|_| ()), [4, 3, 2, 1, 0].map(|steps| steps * STEP));
    }

    #[test]
    fn a_file_that_somebody_can_still_read_stays_whole() {
        assert_eq!(lengths(|path| File::open(path).unwrap()), [LEN], "open");
        assert_eq!(lengths(|path| RealDisk.open(path).unwrap().slice(0, 9, LEN).unwrap()), [LEN], "mapped");
        assert_eq!(
            lengths(|path| std::fs::hard_link(path, path.with_extension("b")).unwrap()),
            [LEN],
            "linked"
        );
    }

    #[test]
    fn a_folder_is_gone_at_once_and_a_link_is_not_followed() {
        let outer = tempfile::tempdir().unwrap();
        let (dir, kept) = (outer.path().join("log"), outer.path().join("kept"));
        std::fs::create_dir_all(dir.join("inner")).unwrap();
        for path in (0..2 * WAITING_MAX).map(|n| dir.join(n.to_string())).chain([kept.clone()]) {
            File::create(path).unwrap().set_len(LEN).unwrap();
        }
        std::os::unix::fs::symlink(&kept, dir.join("link")).unwrap();
        std::os::unix::fs::symlink(outer.path(), outer.path().join("folder")).unwrap();
        remove_dir(&dir).unwrap();
        remove_dir(&outer.path().join("folder")).unwrap();
        assert_eq!(RealDisk.list(outer.path()).unwrap(), ["kept"]);
        assert_eq!(kept.metadata().unwrap().len(), LEN);
    }
}
