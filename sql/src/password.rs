//! A password with which this process logs in at the broker.

use crate::cli;
use crate::error::Result;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};

pub struct Password {
    in_use: Mutex<String>,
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
        Ok(Password { in_use: read(file)?.into(), file: is_lasting.then(|| file.into()) })
    }

    pub fn in_use(&self) -> String {
        self.in_use.lock().clone()
    }

    /// What the file has now, if it is still there and differs. The broker may learn it later than the file.
    pub fn newer(&self) -> Option<String> {
        read(self.file.as_deref()?).ok().filter(|text| *text != *self.in_use.lock())
    }

    /// Call it once the broker has accepted `text`.
    pub fn replace(&self, text: String) {
        *self.in_use.lock() = text;
    }
}

impl From<String> for Password {
    fn from(text: String) -> Password {
        Password { in_use: text.into(), file: None }
    }
}
