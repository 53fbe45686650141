//! Frees the blocks of a large removed file in small steps, on a background thread.
//!
//! ext4 frees a file's blocks all at once, and when it is mounted with `discard`, every sync on that disk waits meanwhile.
//!
//! Invariants:
//! - The file's name is gone when `remove` returns.
//! - A file is shortened only if it has no other link and nobody else has it open or mapped.
//! - The kernel frees whatever is left when the file is closed.
//!
//! Called by `RealDisk`.

use super::{DiskFile, RealFile};
use rustix::fs as sys;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// The most bytes given back at a time. It is the largest unit of the page cache where pages have 4 KiB: a cut inside of a
/// cached unit would write zeros into pages that `sendfile` has lent to a socket.
const UNIT: u64 = super::CACHE_UNIT;
/// The fewest bytes freed at a time. This hardly delays a sync, whereas a `UNIT` delays it by a millisecond.
pub(super) const STEP: u64 = UNIT / 8;
/// Lets the syncs of others through after each cut. So about 200 MB a second are given back in steps, and 1 GB in units.
pub(super) const PAUSE: Duration = Duration::from_millis(1);
/// While the backlog is larger than this, whole units are freed.
const GENTLE_MAX: u64 = 1 << 30;
/// A smaller file is freed at once.
const BYTES_MIN: u64 = 4 * UNIT;
/// Files that wait. More are freed at once, so that the space of a large topic does not take minutes to come back.
const WAITING_MAX: usize = 16;
/// How many pauses to wait for other holders to close a file. Most are readers whose response is being sent.
const PATIENCE: u32 = 100;

/// The sum of the weights of the files that wait.
static WEIGHT: AtomicU64 = AtomicU64::new(0);
/// Takes each file with its weight. `None` if the thread could not be started.
static WAITING: LazyLock<Option<SyncSender<(File, u64)>>> = LazyLock::new(|| {
    let (sender, files) = sync_channel(WAITING_MAX);
    let started = std::thread::Builder::new().name("reclaim".into()).spawn(move || run(&files));
    started.inspect_err(|e| tracing::warn!("removed segments are freed in one go: {e}")).ok().map(|_| sender)
});

/// Removes a file's name; its space may come back later.
pub fn remove(path: &Path) -> io::Result<()> {
    let kept = open_if_worthwhile(path);
    std::fs::remove_file(path)?;
    let Some((file, waiting)) = kept.and_then(|file| Some((file, WAITING.as_ref()?))) else { return Ok(()) };
    // Small files count for more, so that the thread hurries before the queue is full.
    let weight = file.metadata().map_or(0, |m| m.len()).max(2 * GENTLE_MAX / WAITING_MAX as u64);
    WEIGHT.fetch_add(weight, Ordering::Relaxed);
    if waiting.try_send((file, weight)).is_err() {
        WEIGHT.fetch_sub(weight, Ordering::Relaxed);
        tracing::debug!("{} is freed in one go, because others wait already", path.display());
    }
    Ok(())
}

/// The same for a folder with all that is in it.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    // For a symbolic link, remove only the link.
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

/// Opens only large files on ext4. Other file systems free blocks in the background, or cannot remove the folder of an open file
/// (NFS).
fn open_if_worthwhile(path: &Path) -> Option<File> {
    let is_large = std::fs::symlink_metadata(path).is_ok_and(|m| m.is_file() && m.len() >= BYTES_MIN);
    if !is_large || rustix::param::page_size() != 4096 {
        return None;
    }
    File::options().read(true).write(true).open(path).ok().filter(is_on_ext4)
}

pub(super) fn is_on_ext4(file: &File) -> bool {
    sys::fstatfs(file).is_ok_and(|s| s.f_type as u32 == super::EXT4)
}

fn run(files: &Receiver<(File, u64)>) {
    #[expect(clippy::disallowed_methods, reason = "this thread has nothing else to wait for")]
    let pause = || std::thread::sleep(PAUSE);
    for (file, weight) in files {
        WEIGHT.fetch_sub(weight, Ordering::Relaxed);
        if let Err(e) = shrink(&file, || WEIGHT.load(Ordering::Relaxed), pause) {
            tracing::debug!("the rest of a removed segment is freed in one go: {e}");
        }
    }
}

/// Empties a removed file step by step, unless somebody else can still read it. `others` tells the bytes that wait behind it.
fn shrink(file: &File, others: impl Fn() -> u64, mut pause: impl FnMut()) -> io::Result<()> {
    let found = file.metadata()?;
    // Another hard link means that someone keeps the file as a backup.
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
    let real = RealFile::new(file.try_clone()?);
    // Blocks that are reserved behind the end would all go with the first cut.
    let len = found.len().max(found.blocks() * 512);
    file.set_len(len)?;
    for unit in (0..len.div_ceil(UNIT)).rev().map(|n| n * UNIT) {
        let end = len.min(unit + UNIT);
        let is_gentle = end + others() <= GENTLE_MAX;
        if is_gentle {
            sys::fadvise(file, unit, NonZeroU64::new(UNIT), sys::Advice::DontNeed)?;
        }
        for cut in (0..(end - unit).div_ceil(STEP)).rev().map(|n| unit + n * STEP) {
            if cut == unit || (is_gentle && !real.slice(cut, 1, 0)?.is_resident()) {
                file.set_len(cut)?;
                pause();
            }
        }
    }
    Ok(())
}

/// True if no other descriptor and no map, of any process, has the file. Only then does the kernel grant a write lease.
fn is_only_holder(file: &File) -> bool {
    const F_SETSIG: libc::c_int = 10;
    #[expect(unsafe_code, reason = "leases have no safe wrapper")]
    // SAFETY: the descriptor is open, and these commands take a number and touch no memory.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    // Opening the file through /proc during the lease signals this process, and the default signal would end it.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk, write_all_at};
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    const LEN: u64 = BYTES_MIN + 5;

    /// The lengths that a file of `LEN` has in each pause, after `other` was called and the file's name removed, while so many
    /// bytes of other files wait.
    fn lengths_before<T>(waiting: u64, other: impl FnOnce(&Path) -> T) -> Vec<u64> {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = dir.path().join("f");
        let file = File::create_new(&path).unwrap();
        file.set_len(LEN).unwrap();
        let _held = other(&path);
        std::fs::remove_file(&path).unwrap();
        let mut seen = Vec::new();
        shrink(&file, || waiting, || seen.push(file.metadata().unwrap().len())).unwrap();
        seen.push(file.metadata().unwrap().len());
        seen.dedup();
        seen
    }

    fn lengths<T>(other: impl FnOnce(&Path) -> T) -> Vec<u64> {
        lengths_before(0, other)
    }

    #[test]
    fn a_file_is_cut_in_small_steps_unless_much_waits() {
        let read = |path: &Path| std::fs::read(path).unwrap();
        assert_eq!(lengths(read), (0..=32).rev().map(|n| n * STEP).collect::<Vec<_>>());
        assert_eq!(lengths_before(GENTLE_MAX, read), [4, 3, 2, 1, 0].map(|n| n * UNIT));
    }

    #[test]
    fn reserved_blocks_are_given_back_in_steps_too() {
        let seen = lengths(|path| RealDisk.open(path).unwrap().allocate(0, 2 * BYTES_MIN).unwrap());
        assert!((0..64).all(|n| seen.contains(&(n * STEP))), "{seen:?}");
    }

    #[test]
    fn no_cut_goes_through_a_page_that_is_lent_to_a_socket() {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        let seen = lengths(|path| {
            let file = RealDisk.open(path).unwrap();
            write_all_at(&file, &[&vec![7; UNIT as usize]], 0).and_then(|()| file.sync_data()).unwrap();
            assert_eq!(file.slice(3 * STEP, 100, LEN).unwrap().send(0, sender.as_fd()).unwrap(), 100);
        });
        let mut received = [0; 100];
        receiver.read_exact(&mut received).unwrap();
        assert_eq!((received, seen.contains(&(3 * STEP)), seen.last()), ([7; 100], false, Some(&0)));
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
