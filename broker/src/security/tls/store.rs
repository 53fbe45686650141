//! Where keys, certificates and revocation lists come from: files, or the values of configs.
//!
//! Invariant: an error names the config and the file, and never shows a value that holds PEM.

use super::pem::{self, Block, Kind};
use crate::config::Secret;
use ring::digest;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A revocation list with half a million entries fits.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// Each with the name of its config, which is empty for a file from the command line.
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

    fn blocks(&self) -> Result<Vec<Block>, String> {
        match self {
            Source::Value(_, text) => pem::blocks(text.reveal()),
            Source::File(_, path) => {
                let bytes = read(path).map_err(|e| format!("it cannot be read: {e}"))?;
                pem::blocks(&bytes).map_err(|why| why.replace("FILE", &path.to_string_lossy()))
            }
        }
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

/// Sources that are read as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store(pub Vec<Source>);

impl Store {
    pub fn is_set(&self) -> bool {
        !self.0.is_empty()
    }

    /// Reads the files as they are now.
    pub fn blocks(&self) -> Result<Vec<Block>, String> {
        let mut all = Vec::new();
        for source in &self.0 {
            all.extend(source.blocks().map_err(|why| format!("{}: {why}", source.name()))?);
        }
        Ok(all)
    }

    /// Puts the store's name before a sentence about its content.
    pub fn blame(&self, why: impl std::fmt::Display) -> String {
        format!("{}: {why}", self.0.iter().map(Source::name).collect::<Vec<_>>().join(" with "))
    }

    /// Files with an unencrypted key that every user of the machine may read.
    pub fn open_to_all(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().filter_map(|source| {
            let Source::File(_, path) = source else { return None };
            let is_open = std::fs::metadata(path).ok()?.permissions().mode() & 0o004 != 0;
            (is_open && source.blocks().ok()?.iter().any(|b| b.kind == Kind::Key)).then_some(path.as_path())
        })
    }
}

/// Tells whether content has changed, without keeping a key.
pub fn fingerprint(blocks: &[Block]) -> Vec<u8> {
    let mut sum = digest::Context::new(&digest::SHA256);
    blocks.iter().for_each(|block| sum.update(&block.der));
    sum.finish().as_ref().to_vec()
}
