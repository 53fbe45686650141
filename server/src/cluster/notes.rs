//! The files in the metadata's folder that say how to reach its broker: `addresses` and `cluster.secret`.
//!
//! Invariants:
//! - Both files are replaced atomically, because other processes read them at any time.
//! - Only the owner can read the secret.
//! - `addresses` is a hint; a damaged entry is treated as missing.
//!
//! Written at a start, read by `--join` and the commands.

use lipno_broker::config::secret::{self, Secret};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub const SECRET: &str = "cluster.secret";
const ADDRESSES: &str = "addresses";
/// Longer than any of these files.
const BYTES_MAX: u64 = 4 * secret::BYTES_MAX as u64;

/// The port that the configs or their defaults asked for, and the one that was bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Port {
    pub asked: u16,
    pub bound: u16,
}

impl Port {
    /// What was bound, unless the configs ask for something else by now.
    pub fn instead_of(self, asked: u16) -> Option<u16> {
        (self.asked == asked && self.bound != 0).then_some(self.bound)
    }
}

/// Where the broker listened at its last start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// `host:port` as other brokers are told it; empty if unknown.
    pub peer: String,
    pub peer_port: Port,
    pub http_port: Port,
    /// The URL of the HTTP port from this machine; empty if unknown.
    pub http_url: String,
}

impl Addresses {
    pub fn read(dir: &Path) -> Addresses {
        let raw = read(&dir.join(ADDRESSES)).unwrap_or_default();
        let text = String::from_utf8_lossy(&raw);
        let value = |key: &str| text.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('='));
        let number = |key: &str| value(key).and_then(|n| n.parse().ok()).unwrap_or(0);
        Addresses {
            peer: value("peer").unwrap_or_default().to_string(),
            peer_port: Port { asked: number("peer.asked"), bound: number("peer.port") },
            http_port: Port { asked: number("http.asked"), bound: number("http.port") },
            http_url: value("http.url").unwrap_or_default().to_string(),
        }
    }

    /// Replaces the file if it says something else.
    pub fn write(&self, dir: &Path, before: &Addresses) -> io::Result<()> {
        if self == before {
            return Ok(());
        }
        let Addresses { peer, peer_port: p, http_port: h, http_url } = self;
        let text = format!(
            "peer={peer}\npeer.asked={}\npeer.port={}\nhttp.asked={}\nhttp.port={}\nhttp.url={http_url}\n",
            p.asked, p.bound, h.asked, h.bound
        );
        replace(dir, ADDRESSES, text.as_bytes(), 0o666)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut raw = Vec::new();
    File::open(path)?.take(BYTES_MAX).read_to_end(&mut raw)?;
    Ok(raw)
}

/// As `storage::disk::replace_file`, but with these rights from the first byte on.
pub(crate) fn replace(dir: &Path, name: &str, content: &[u8], mode: u32) -> io::Result<()> {
    let temp = dir.join(format!("{name}.tmp"));
    match std::fs::remove_file(&temp) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&temp)?;
    file.write_all(content)?;
    file.sync_data()?;
    std::fs::rename(&temp, dir.join(name))?;
    File::open(dir)?.sync_all()
}

/// `None` if there is no such file. The error names the file.
pub fn read_secret(path: &Path) -> Result<Option<Secret>, String> {
    let secret = match read(path) {
        Ok(raw) => Secret::parse(&raw),
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => Err(e.to_string()),
    };
    secret.map(Some).map_err(|why| format!("{}: {why}", path.display()))
}

/// The error names the file.
pub fn write_secret(dir: &Path, secret: &Secret) -> Result<(), String> {
    replace(dir, SECRET, secret.reveal(), 0o600).map_err(|e| format!("{}: {e}", dir.join(SECRET).display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn ports_are_remembered_for_the_same_configs() {
        let dir = tempfile::tempdir().unwrap();
        let moved = Port { asked: 8181, bound: 8183 };
        let all = Addresses {
            peer: "[::1]:7".into(),
            peer_port: Port { asked: 0, bound: 7 },
            http_port: moved,
            http_url: "http://h:9".into(),
        };
        all.write(dir.path(), &Addresses::default()).unwrap();
        assert_eq!(Addresses::read(dir.path()), all);
        assert_eq!((moved.instead_of(8181), moved.instead_of(9000)), (Some(8183), None));
        std::fs::write(dir.path().join(ADDRESSES), b"\xff\npeer.port=70000").unwrap();
        assert_eq!(Addresses::read(dir.path()).peer_port.instead_of(0), None);
    }

    #[test]
    fn the_secret_is_its_owners_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (path, secret) = (dir.path().join(SECRET), Secret::random());
        assert_eq!(read_secret(&path), Ok(None));
        std::fs::write(dir.path().join("cluster.secret.tmp"), "left by a crash").unwrap();
        write_secret(dir.path(), &secret).unwrap();
        assert_eq!(read_secret(&path), Ok(Some(secret)));
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
