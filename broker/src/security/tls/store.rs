//! Where keys, certificates and revocation lists come from: files, or the values of configs.
//!
//! Invariants:
//! - An error names the config and the file, and never shows a value that holds PEM.
//! - The format is detected from the content.

use super::locked::Password;
use super::pem::{self, Block, Kind};
use super::{jks, pkcs12};
use crate::config::Secret;
use ring::digest;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A revocation list with half a million entries fits.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// Keys and certificates in one JKS or PKCS12 store. Java's own trust store has about 150.
const ENTRIES_MAX: usize = 10_000;
pub const CONVERT: &str = "Convert it: `keytool -importkeystore -srckeystore FILE -destkeystore new.p12`";

/// A file or an inline value, with the name of its config. The name is empty for a file from the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    File(&'static str, PathBuf),
    Value(&'static str, Secret),
}

impl Source {
    fn name(&self) -> String {
        match self {
            Source::File("", path) => path.display().to_string(),
            Source::File(key, path) => format!("{key}={}", path.display()),
            Source::Value(key, _) => key.to_string(),
        }
    }

    fn read(&self) -> Result<Zeroizing<Vec<u8>>, String> {
        match self {
            Source::Value(_, text) => Ok(text.reveal().to_vec().into()),
            Source::File(_, path) => {
                read(path).map_err(|e| format!("{}: it cannot be read: {e}", self.name()))
            }
        }
    }

    fn blocks(&self, bytes: &[u8], password: &Password) -> Result<Vec<Block>, String> {
        blocks(bytes, password).map_err(|why| match self {
            Source::Value(..) => format!("{}: {why}", self.name()),
            Source::File(_, path) => {
                format!("{}: {}", self.name(), why.replace("FILE", &path.to_string_lossy()))
            }
        })
    }
}

/// The blocks of JKS, PKCS12, PEM or DER. Keys stay encrypted. The error is a sentence about "it", in which FILE stands for its path.
pub fn blocks(bytes: &[u8], password: &Password) -> Result<Vec<Block>, String> {
    match bytes {
        [0xce, 0xce, 0xce, 0xce, ..] => Err(format!("it is a JCEKS store. {CONVERT}")),
        _ if jks::is_store(bytes) => jks::blocks(bytes, password),
        _ if pkcs12::is_store(bytes) => pkcs12::blocks(bytes, password),
        _ => pem::blocks(bytes),
    }
}

fn read(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    // Opening a pipe would wait for its writer.
    let about = std::fs::metadata(path)?;
    if !about.is_file() || about.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it must be a file of at most {} MiB", FILE_BYTES_MAX >> 20)));
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(about.len() as usize));
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Adds an entry of a JKS or PKCS12 store to those that were found.
pub fn add_entry(found: &mut Vec<Block>, kind: Kind, der: &[u8]) -> Result<(), String> {
    if found.len() == ENTRIES_MAX {
        return Err(format!("it has more than {ENTRIES_MAX} keys and certificates"));
    }
    found.push(Block::new(kind, der));
    Ok(())
}

/// Sources that are read as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    pub sources: Vec<Source>,
    /// The password of the sources that are JKS or PKCS12.
    pub password: Password,
}

/// The bytes that the sources of a store had at one time.
pub struct Content<'a> {
    store: &'a Store,
    bytes: Vec<Zeroizing<Vec<u8>>>,
}

impl Store {
    pub fn is_set(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Reads the files as they are now.
    pub fn read(&self) -> Result<Content<'_>, String> {
        Ok(Content { store: self, bytes: self.sources.iter().map(Source::read).collect::<Result<_, _>>()? })
    }

    /// Puts the store's name before a sentence about its content.
    pub fn blame(&self, why: impl std::fmt::Display) -> String {
        format!("{}: {why}", self.sources.iter().map(Source::name).collect::<Vec<_>>().join(" with "))
    }

    /// Files with an unencrypted key that every user of the machine may read.
    pub fn open_to_all(&self) -> impl Iterator<Item = &Path> {
        self.sources.iter().filter_map(|source| {
            let Source::File(_, path) = source else { return None };
            let is_open = std::fs::metadata(path).ok()?.permissions().mode() & 0o004 != 0;
            let found = is_open.then(|| blocks(&read(path).ok()?, &self.password).ok())??;
            found.iter().any(|block| block.kind == Kind::Key).then_some(path.as_path())
        })
    }
}

impl Content<'_> {
    /// Tells whether the content has changed, without keeping a key and without the work of decrypting it.
    pub fn fingerprint(&self) -> Vec<u8> {
        self.bytes.iter().flat_map(|bytes| digest::digest(&digest::SHA256, bytes).as_ref().to_vec()).collect()
    }

    pub fn blocks(&self) -> Result<Vec<Block>, String> {
        let mut all = Vec::new();
        for (source, bytes) in self.store.sources.iter().zip(&self.bytes) {
            all.extend(source.blocks(bytes, &self.store.password)?);
        }
        Ok(all)
    }
}
