//! Collects the files of a package as a tree in memory, and writes it as a tarball (POSIX ustar).
//!
//! Invariants:
//! - The same tree gives the same bytes on any machine and for any user.
//! - A folder comes before its contents.

use std::collections::BTreeMap;

/// The user and the group of a file.
pub type Owner = u32;
pub const ROOT: Owner = 0;

const BLOCK: usize = 512;

enum Kind {
    Folder,
    File(Vec<u8>),
}

struct Node {
    kind: Kind,
    mode: u32,
    owner: Owner,
}

/// Path -> what is there. Paths are relative and have no `.` or `..`.
#[derive(Default)]
pub struct Tree(BTreeMap<String, Node>);

impl Tree {
    /// A folder; those above it belong to root.
    pub fn folder(&mut self, path: &str, mode: u32, owner: Owner) {
        self.parents(path);
        self.0.insert(path.into(), Node { kind: Kind::Folder, mode, owner });
    }

    /// A file of root's.
    pub fn file(&mut self, path: &str, mode: u32, bytes: impl Into<Vec<u8>>) {
        self.parents(path);
        self.0.insert(path.into(), Node { kind: Kind::File(bytes.into()), mode, owner: ROOT });
    }

    fn parents(&mut self, path: &str) {
        for (end, _) in path.match_indices('/') {
            let above = path.get(..end).unwrap_or_default().to_string();
            self.0.entry(above).or_insert(Node { kind: Kind::Folder, mode: 0o755, owner: ROOT });
        }
    }

    /// Bytes of all files.
    pub fn size(&self) -> usize {
        self.0.values().map(|n| if let Kind::File(bytes) = &n.kind { bytes.len() } else { 0 }).sum()
    }

    /// The tar ball. `before` is put before each path; `seconds` since 1970 is every file's time.
    pub fn tar(&self, before: &str, seconds: u64) -> Result<Vec<u8>, String> {
        let mut out = Vec::with_capacity(self.size() + (2 * self.0.len() + 2) * BLOCK);
        for (path, node) in &self.0 {
            let (mark, end, bytes) = match &node.kind {
                Kind::Folder => ("5", "/", &[][..]),
                Kind::File(bytes) => ("0", "", bytes.as_slice()),
            };
            out.extend(header(&format!("{before}{path}{end}"), mark, node, bytes.len(), seconds)?);
            out.extend(bytes);
            out.resize(out.len().next_multiple_of(BLOCK), 0);
        }
        out.resize(out.len() + 2 * BLOCK, 0);
        Ok(out)
    }
}

/// One block: name 100, mode 8, user 8, group 8, size 12, time 12, sum 8, type 1, link 100, "ustar\0" "00", names of user and
/// group 32 each, device 16, prefix 155, nothing 12.
fn header(path: &str, mark: &str, node: &Node, size: usize, seconds: u64) -> Result<Vec<u8>, String> {
    if path.len() > 100 {
        return Err(format!("{path}: longer than the 100 bytes of a tar ball's names"));
    }
    let owner = format!("{:07o}\0", node.owner);
    // Debian's tools ask for the name first; other owners are known by their numbers alone.
    let name = if node.owner == ROOT { "root" } else { "" };
    let with_sum = |sum: &str| -> Vec<u8> {
        let fields = [
            (path, 100),
            (&format!("{:07o}\0", node.mode), 8),
            (&owner, 8),
            (&owner, 8),
            (&format!("{size:011o}\0"), 12),
            (&format!("{seconds:011o}\0"), 12),
            (sum, 8),
            (mark, 1),
            ("", 100),
            ("ustar\x0000", 8),
            (name, 32),
            (name, 32),
            ("", 16 + 155 + 12),
        ];
        let padded = |(text, width): (&str, usize)| {
            let mut field = text.as_bytes().to_vec();
            field.resize(width, 0);
            field
        };
        fields.into_iter().flat_map(padded).collect()
    };
    // The sum is that of the block with blanks in its own place.
    let sum: u32 = with_sum("        ").iter().map(|b| u32::from(*b)).sum();
    Ok(with_sum(&format!("{sum:06o}\0 ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::piped;

    #[test]
    fn tar_reads_it() {
        let mut tree = Tree::default();
        tree.file("usr/bin/lipno", 0o755, "x".repeat(513));
        tree.folder("var/lib/lipno", 0o750, 1000);
        tree.file("usr/empty", 0o640, "");
        let tar = tree.tar("./", 1_000_000_000).unwrap();
        assert_eq!((tree.size(), tar.len() % BLOCK), (513, 0));
        let list = piped("tar", &["--utc", "--numeric-owner", "-tvf", "-"], &tar).unwrap();
        let list = String::from_utf8(list).unwrap();
        let words = |l: &str| l.split_whitespace().collect::<Vec<_>>().join(" ");
        let expected = [
            "drwxr-xr-x 0/0 0 2001-09-09 01:46 ./usr/",
            "drwxr-xr-x 0/0 0 2001-09-09 01:46 ./usr/bin/",
            "-rwxr-xr-x 0/0 513 2001-09-09 01:46 ./usr/bin/lipno",
            "-rw-r----- 0/0 0 2001-09-09 01:46 ./usr/empty",
            "drwxr-xr-x 0/0 0 2001-09-09 01:46 ./var/",
            "drwxr-xr-x 0/0 0 2001-09-09 01:46 ./var/lib/",
            "drwxr-x--- 1000/1000 0 2001-09-09 01:46 ./var/lib/lipno/",
        ];
        assert_eq!(list.lines().map(words).collect::<Vec<_>>(), expected);
        assert!(tree.tar(&"x".repeat(100), 0).is_err());
    }
}
