//! A process that is out of descriptors: idle files make room, and what only waits for one ends nothing.

use super::*;
use crate::checkpoint::Checkpoints;
use crate::disk::{DiskFile, RealDisk, RealFile, Slice};
use crate::log::Log;
use crate::rig::{CONFIG, batch};
use crate::segment::{SegmentState, log_path};
use protocol::records::BatchHeader;
use std::io::IoSlice;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The real disk of a process that may have so many files open.
struct Few {
    open: Arc<AtomicUsize>,
    max: AtomicUsize,
}

struct FewFile {
    open: Arc<AtomicUsize>,
    file: RealFile,
}

impl Drop for FewFile {
    fn drop(&mut self) {
        self.open.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Few {
    fn new(max: usize) -> Arc<Few> {
        Arc::new(Few { open: Arc::default(), max: AtomicUsize::new(max) })
    }

    /// No more than are open now.
    fn exhaust(&self) {
        self.max.store(self.open.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    fn allow(&self, max: usize) {
        self.max.store(max, Ordering::SeqCst);
    }

    fn check(&self) -> io::Result<()> {
        match self.open.load(Ordering::SeqCst) < self.max.load(Ordering::SeqCst) {
            true => Ok(()),
            false => Err(io::Error::from_raw_os_error(libc::EMFILE)),
        }
    }

    fn wrap(&self, file: io::Result<RealFile>) -> io::Result<FewFile> {
        let file = file?;
        self.open.fetch_add(1, Ordering::SeqCst);
        Ok(FewFile { open: self.open.clone(), file })
    }
}

impl Disk for Few {
    type File = FewFile;
    fn create(&self, path: &Path) -> io::Result<FewFile> {
        self.check()?;
        self.wrap(RealDisk.create(path))
    }
    fn open(&self, path: &Path) -> io::Result<FewFile> {
        self.check()?;
        self.wrap(RealDisk.open(path))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.check()?;
        RealDisk.list(dir)
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }
    fn file_len(&self, path: &Path) -> io::Result<u64> {
        RealDisk.file_len(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.remove_dir(dir)
    }
    /// Opens the folder, as the real one does.
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.check()?;
        RealDisk.sync_dir(dir)
    }
    fn space(&self, dir: &Path) -> io::Result<(u64, u64)> {
        RealDisk.space(dir)
    }
}

impl DiskFile for FewFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }
    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        self.file.write_at(parts, at)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn forget_clean_pages(&self) -> io::Result<()> {
        self.file.forget_clean_pages()
    }
    fn allocate(&self, at: u64, len: u64) -> io::Result<()> {
        self.file.allocate(at, len)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn slice(&self, at: u64, len: usize, capacity: u64) -> io::Result<Slice> {
        self.file.slice(at, len, capacity)
    }
}

#[test]
fn idle_files_make_room_and_unsynced_ones_do_not() {
    let temp = tempfile::tempdir().unwrap();
    let disk = Few::new(3);
    let files = FileCache::new(disk, 100);
    let dir: Arc<Path> = Arc::from(temp.path());
    let segment = |base: i64| {
        std::fs::write(log_path(&dir, base, 0), b"").unwrap();
        Segment::new(&files, &dir, (base, 0), SegmentState::empty(base), None)
    };
    let all: Vec<_> = (0..7).map(segment).collect();
    all.iter().for_each(|s| drop(s.file().unwrap()));
    for s in &all[..3] {
        drop(s.file().unwrap());
        s.note_write();
    }
    // Only their own descriptors are sure to hear of a write-back that fails.
    let refused = all[3].file().err().and_then(|e| e.raw_os_error());
    assert_eq!(refused, Some(libc::EMFILE));
    all[0].sync().unwrap();
    drop(all[3].file().unwrap());
}

fn append(log: &mut Log<Few>) -> bool {
    let b = batch(2, 1);
    log.append(&b, &BatchHeader::read(&b).unwrap(), 0, 1).unwrap().rolled
}

fn upkeep(log: &mut Log<Few>) -> Result<(), crate::LogError> {
    while let Some(plan) = log.plan_upkeep(true) {
        log.finish_upkeep(plan.run())?;
    }
    Ok(())
}

#[test]
fn a_folder_that_cannot_be_opened_is_synced_later() {
    let temp = tempfile::tempdir().unwrap();
    // The first segment's file takes the last descriptor, and its folder has to be synced.
    let disk = Few::new(1);
    let files = FileCache::new(disk.clone(), 100);
    let mut log = Log::empty(files, temp.path().join("p-0"), CONFIG, 0);
    assert!(!upkeep(&mut log).unwrap_err().is_fatal());
    assert!(!log.is_ready());
    disk.allow(100);
    upkeep(&mut log).unwrap();
    // The same when a new segment gets its name.
    while !append(&mut log) {
        upkeep(&mut log).unwrap();
    }
    disk.exhaust();
    assert!(!upkeep(&mut log).unwrap_err().is_fatal());
    assert!(log.capture().is_none(), "nothing in it counts without a name");
    disk.allow(100);
    upkeep(&mut log).unwrap();
    assert!(log.capture().is_some());
    let end = log.end();
    append(&mut log);
    log.capture().unwrap().sync().unwrap();
    assert_eq!(log.end(), end + 2);
}

#[test]
fn a_checkpoint_file_without_a_synced_name_is_used_later() {
    let temp = tempfile::tempdir().unwrap();
    let disk = Few::new(1);
    let mut c = Checkpoints::open(&*disk, temp.path()).unwrap();
    assert!(!c.prepare(&*disk).unwrap_err().is_fatal());
    disk.allow(100);
    c.prepare(&*disk).unwrap();
}
