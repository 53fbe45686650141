//! Delays the syncs of a running broker, with the preload library `shim.c`.

use super::probe::at;
use crate::process::Spec;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file whose length tells the library by how many milliseconds this broker's syncs are late.
fn switch(spec: &Spec) -> PathBuf {
    spec.log.with_extension("slow")
}

/// The same broker with the library. Its syncs are not late yet.
pub fn preloading(spec: Spec, shim: &Path) -> Result<Spec, String> {
    delay_syncs(&spec, 0)?;
    let switch = switch(&spec);
    Ok(spec.env("LD_PRELOAD", shim).env("SHIM_SLOW", switch))
}

/// From now on each sync of this broker begins so late. A broker without the library does not notice.
pub fn delay_syncs(spec: &Spec, by_ms: u64) -> Result<(), String> {
    let switch = switch(spec);
    File::create(&switch).and_then(|f| f.set_len(by_ms)).map_err(at(&switch))
}
