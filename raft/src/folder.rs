//! Makes what a start finds in a folder last. Used by the log store, and by the broker for the folders' meta files.

use std::io::{self, ErrorKind};
use std::path::Path;
use storage::Disk;

/// Syncs the names in `dir` and those that lead to it. That a name is there does not say that it is on the disk: whoever made
/// it may have been killed before the sync.
pub fn sync_names<D: Disk>(disk: &D, dir: &Path) -> io::Result<()> {
    // A folder above that we may not read, or whose file system takes no writes, is not of our making.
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
