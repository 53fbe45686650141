//! The metadata folder: reads and replaces whole files, and makes the names found at startup durable.

use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use storage::disk::{Disk, read_file, replace_file};

/// A folder on a real or a simulated disk.
pub trait Folder: Send + Sync {
    fn path(&self) -> &Path;
    /// `None` if there is no such file, an error if it has more than `max` bytes.
    fn read(&self, name: &str, max: u64) -> io::Result<Option<Vec<u8>>>;
    /// After a crash the file has its old content or the new one.
    fn replace(&self, name: &str, content: &[u8]) -> io::Result<()>;
    fn free_bytes(&self) -> io::Result<u64>;
}

/// A pointer to a disk, and a folder there.
pub struct OnDisk<P>(pub P, pub PathBuf);

impl<D: Disk, P: Deref<Target = D> + Send + Sync> Folder for OnDisk<P> {
    fn path(&self) -> &Path {
        &self.1
    }

    fn read(&self, name: &str, max: u64) -> io::Result<Option<Vec<u8>>> {
        read_file(&*self.0, &self.1.join(name), max)
    }

    fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        replace_file(&*self.0, &self.1, name, content).map(drop)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.0.space(&self.1)?.0)
    }
}

/// Syncs `dir` and its ancestors. A name that exists may not be durable, because the process that created it may have been killed
/// before the sync.
pub fn sync_names<D: Disk>(disk: &D, dir: &Path) -> io::Result<()> {
    // An ancestor that is unreadable, or on a file system that takes no writes, was not created by the broker.
    let not_ours = [
        ErrorKind::PermissionDenied,
        ErrorKind::ReadOnlyFilesystem,
        ErrorKind::InvalidInput,
        ErrorKind::Unsupported,
    ];
    for folder in dir.ancestors() {
        let path = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
        match disk.sync_dir(path) {
            Err(e) if folder != dir && not_ours.contains(&e.kind()) => {}
            synced => synced?,
        }
    }
    Ok(())
}
