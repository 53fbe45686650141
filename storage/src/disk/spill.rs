//! Files without names for what a background job cannot keep in memory.
//!
//! Left to itself, the kernel writes all of them at once after some seconds, and frees their blocks at once when they are closed.
//! Every sync of a log waits meanwhile. So one thread does both in small steps.
//!
//! Invariants:
//! - The job never waits for that thread. What it has no time for is left to the kernel.
//! - A file is shortened only after its `Spill` was dropped.
//!
//! Called by the lake, to sort rows and to read large objects.

use super::reclaim::{PAUSE, STEP, is_on_ext4};
use super::steps::STEP_MIN;
use super::write_out::write_spill_out;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// Tasks that wait. Each holds a file descriptor.
const WAITING_MAX: usize = 64;
/// With less room on the disk all tasks end at once, because the logs may need the space of the files that wait.
const FREE_BYTES_MIN: u64 = 1 << 30;
/// For so long a new spill gives way to other files, because it may be dropped before it has to be written. Linux writes it after 30 s.
const PATIENCE: Duration = Duration::from_secs(5);

/// The spills that have not been dropped.
static IN_USE: AtomicU64 = AtomicU64::new(0);
/// `None` if the thread could not be started.
static TASKS: LazyLock<Option<SyncSender<Task>>> = LazyLock::new(|| {
    let (sender, tasks) = sync_channel::<Task>(WAITING_MAX);
    let run = move || {
        #[expect(clippy::disallowed_methods, reason = "this thread has nothing else to wait for")]
        for why in tasks.iter().filter_map(|task| task.run(&IN_USE, || std::thread::sleep(PAUSE)).err()) {
            tracing::warn!("a temporary file in the data folder: {why}");
        }
    };
    let started = std::thread::Builder::new().name("spill".into()).spawn(run);
    started.inspect_err(|e| tracing::warn!("temporary files are written in one go: {e}")).ok().map(|_| sender)
});

struct Shared {
    file: File,
    created: Instant,
    is_dropped: AtomicBool,
    has_failed: AtomicBool,
}

enum Task {
    WriteOut(Arc<Shared>),
    Free(Arc<Shared>),
}

impl Task {
    fn run(self, in_use: &AtomicU64, mut pause: impl FnMut()) -> io::Result<()> {
        match self {
            Task::WriteOut(spill) => {
                let is_stopped = || spill.is_dropped.load(Relaxed) || is_nearly_full(&spill.file);
                match write_spill_out(&spill.file, spill.created + PATIENCE, &is_stopped) {
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(()),
                    written => written.inspect_err(|_| spill.has_failed.store(true, Relaxed)),
                }
            }
            Task::Free(spill) => {
                let mut len = spill.file.metadata()?.len();
                while len > 0 && !is_nearly_full(&spill.file) {
                    // Hurry while a job has other spills, because they wait for this thread.
                    let step = if in_use.load(Relaxed) > 0 { STEP } else { STEP_MIN };
                    len = (len - 1) / step * step;
                    spill.file.set_len(len)?;
                    pause();
                }
                Ok(())
            }
        }
    }
}

fn is_nearly_full(file: &File) -> bool {
    rustix::fs::fstatvfs(file).is_ok_and(|s| s.f_bavail.saturating_mul(s.f_frsize) < FREE_BYTES_MIN)
}

/// An empty file on the file system of `folder`, which goes when it is closed.
pub fn unnamed_file(folder: &Path) -> io::Result<File> {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let mut options = File::options();
    options.read(true).write(true).mode(0o600);
    let unnamed = options.clone().custom_flags(libc::O_TMPFILE).open(folder);

    // Some file systems do not know that flag.
    unnamed.or_else(|_| {
        let path = folder.join(format!("spill-{}.tmp", NUMBER.fetch_add(1, Relaxed)));
        let file = options.create(true).truncate(true).open(&path)?;
        std::fs::remove_file(path).map(|()| file)
    })
}

/// A file that is written once and then read.
pub struct Spill {
    shared: Arc<Shared>,
    tasks: Option<SyncSender<Task>>,
}

impl Spill {
    /// Starts the thread that all spills share. Call it before a job lowers its priority, which that thread would inherit.
    pub fn start_thread() {
        LazyLock::force(&TASKS);
    }

    /// An empty file on the file system of `folder`. It goes with this value or the process.
    pub fn create(folder: &Path) -> io::Result<Spill> {
        let file = unnamed_file(folder)?;
        IN_USE.fetch_add(1, Relaxed);
        #[expect(clippy::disallowed_methods, reason = "its age decides only the order of writes")]
        let created = Instant::now();
        Ok(Spill {
            shared: Arc::new(Shared { file, created, is_dropped: false.into(), has_failed: false.into() }),
            tasks: TASKS.clone(),
        })
    }

    /// Ends the writing. Reads begin at the first byte.
    pub fn finish(self) -> io::Result<Spill> {
        self.file().rewind()?;
        self.ask(Task::WriteOut);
        Ok(self)
    }

    /// Ends the writing, and gives the bytes as a map, whose pages the kernel can take back when memory is short.
    pub fn into_mapped(self) -> io::Result<bytes::Bytes> {
        #[expect(unsafe_code, reason = "mapping a file is unsafe because others may shrink it")]
        // SAFETY: the file has no name, and is neither written nor emptied while the map owns this value.
        let map = unsafe { memmap2::Mmap::map(self.file())? };

        // A page that the disk cannot read must be an error now, and not a signal when it is touched.
        #[cfg(target_os = "linux")]
        match map.advise(memmap2::Advice::PopulateRead) {
            // A kernel before 5.14.
            Err(e) if e.raw_os_error() == Some(libc::EINVAL) => {}
            populated => populated?,
        }
        self.check()?;
        Ok(bytes::Bytes::from_owner(MappedSpill { map, _spill: self }))
    }

    /// A duplicate of it must not be read after this value was dropped, because the file is emptied then.
    pub fn file(&self) -> &File {
        &self.shared.file
    }

    /// Fails if the disk has refused a write, because the file may have other bytes then. Call it after reading from `file`.
    pub fn check(&self) -> io::Result<()> {
        match self.shared.has_failed.load(Relaxed) {
            true => Err(io::Error::other("the disk of the data folder failed to write a temporary file")),
            false => Ok(()),
        }
    }

    fn ask(&self, task: fn(Arc<Shared>) -> Task) {
        if self.tasks.as_ref().is_some_and(|tasks| tasks.try_send(task(self.shared.clone())).is_err()) {
            tracing::debug!("a temporary file is left to the kernel, because others wait already");
        }
    }
}

/// The map is the first field, so that it ends before the file is emptied.
struct MappedSpill {
    map: memmap2::Mmap,
    _spill: Spill,
}

impl AsRef<[u8]> for MappedSpill {
    fn as_ref(&self) -> &[u8] {
        &self.map
    }
}

impl Drop for Spill {
    fn drop(&mut self) {
        IN_USE.fetch_sub(1, Relaxed);
        self.shared.is_dropped.store(true, Relaxed);
        // Others free blocks in the background, and XFS would write a file out before it shortens it.
        if is_on_ext4(self.file()) {
            self.ask(Task::Free);
        }
    }
}

impl Write for Spill {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // The kernel may not interrupt a large write for a client's thread.
        self.file().write(bytes.get(..64 << 10).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Spill {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.file().read(into).and_then(|len| self.check().map(|()| len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::Receiver;

    const LEN: usize = 3 * STEP as usize + 5;

    /// A finished spill, whose tasks go to the test instead of the thread.
    fn written(room: usize) -> (Spill, Receiver<Task>) {
        let (sender, tasks) = sync_channel(room);
        let mut spill = Spill::create(Path::new(env!("CARGO_MANIFEST_DIR"))).unwrap();
        spill.tasks = Some(sender);
        spill.write_all(&vec![7; LEN]).unwrap();
        (spill.finish().unwrap(), tasks)
    }

    /// The kernel's count of the bytes that this thread has removed before they were on the disk.
    fn never_written() -> Option<String> {
        let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        counts.lines().find(|line| line.starts_with("cancelled_write_bytes")).map(String::from)
    }

    #[test]
    fn a_spill_goes_to_the_disk_and_is_freed_in_steps_after_its_reader() {
        is_cut_to((0..=12).rev().map(|n| n * STEP_MIN).collect(), 0);
        is_cut_to(vec![3 * STEP, 2 * STEP, STEP, 0], 1);
    }

    fn is_cut_to(wanted: Vec<u64>, others: u64) {
        let (mut spill, tasks) = written(2);
        let (file, before) = (spill.file().try_clone().unwrap(), never_written());
        tasks.try_iter().for_each(|task| task.run(&IN_USE, || ()).unwrap());
        assert_eq!(io::read_to_string(&mut spill).unwrap().into_bytes(), vec![7; LEN]);
        drop(spill);
        let mut lengths = Vec::new();
        tasks.try_iter().for_each(|task| {
            task.run(&others.into(), || lengths.push(file.metadata().unwrap().len())).unwrap()
        });
        match is_on_ext4(&file) && !is_nearly_full(&file) {
            true => assert_eq!((lengths, never_written()), (wanted, before)),
            false => assert!(lengths.is_empty()),
        }
    }

    #[test]
    fn nothing_is_read_after_a_failed_write() {
        let (mut spill, _tasks) = written(2);
        spill.shared.has_failed.store(true, Relaxed);
        assert!(io::read_to_string(&mut spill).is_err());
    }

    #[test]
    fn a_job_does_not_wait_for_a_thread_that_is_behind() {
        let (spill, tasks) = written(1);
        let open = Arc::downgrade(&spill.shared);
        drop(spill);
        assert_eq!(tasks.try_iter().map(|task| task.run(&IN_USE, || ()).is_ok()).collect::<Vec<_>>(), [true]);
        assert!(open.upgrade().is_none(), "the file is closed all the same");
    }
}
