//! A password with which this process logs in at the broker.

use crate::cli;
use crate::error::Result;
use std::path::{Path, PathBuf};

pub struct Password {
    first: String,
    /// Where a newer one may appear, as when a Secret of Kubernetes changes. `None` for a pipe, which can be read only once.
    file: Option<PathBuf>,
}

fn read(file: &Path) -> Result<String> {
    let bytes = cli::read("--password-file", file)?;
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).into())
}

impl Password {
    pub fn of_file(file: &Path) -> Result<Password> {
        let is_lasting = file != Path::new("-") && file.is_file();
        Ok(Password { first: read(file)?, file: is_lasting.then(|| file.into()) })
    }

    /// What the file has now. One that was deleted after the start leaves the first password in force.
    pub fn current(&self) -> String {
        let newest = self.file.as_deref().and_then(|file| read(file).ok());
        newest.unwrap_or_else(|| self.first.clone())
    }
}

impl From<String> for Password {
    fn from(text: String) -> Password {
        Password { first: text, file: None }
    }
}
