//! Creates a file in a folder as `object_store` does, which cannot be told to stay on its caller's thread.
//!
//! Invariant: the file gets its name when it is whole, and never replaces another. `leftovers` removes what a crash leaves.

use bytes::Bytes;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Writes `parts` to a staging file, and then gives it the name `path`. Nothing is synced.
pub(super) fn create(path: &Path, parts: &[Bytes]) -> io::Result<()> {
    let mut staging = path.as_os_str().to_owned();
    // `object_store` leaves names of the form `<object>#<n>` out of its listings.
    staging.push("#1");
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }

    let mut file = File::create_new(&staging)?;
    let written = parts.iter().try_for_each(|part| file.write_all(part));
    drop(file);

    // Unlike a rename, a link fails if the name is taken.
    let created = written.and_then(|()| fs::hard_link(&staging, path));
    if let Err(e) = fs::remove_file(&staging) {
        tracing::debug!("{} is left for table maintenance: {e}", staging.display());
    }
    created
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_taken_once_and_no_staging_file_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/file");
        create(&path, &["a".into(), "b".into()]).unwrap();
        assert_eq!(create(&path, &["c".into()]).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read_to_string(&path).unwrap(), "ab");
        assert_eq!(fs::read_dir(dir.path().join("new")).unwrap().count(), 1);
    }
}
