//! Gives jemalloc other options in a process whose addresses are limited. By default, each of four arenas a core keeps all
//! addresses that it has ever had.

use rustix::process::{Resource, getrlimit};
use std::os::unix::process::CommandExt;
use std::process::Command;

/// jemalloc reads its options from this variable, before `main`.
pub const OPTIONS_VARIABLE: &str = "MALLOC_CONF";
/// Without its thread, jemalloc returns large blocks as soon as they are freed, but nothing while the process is idle.
pub const FOR_LIMITED_COMMAND: &str = "narenas:1,retain:false,dirty_decay_ms:1000,background_thread:false";
pub const FOR_LIMITED_BROKER: &str = "narenas:2,retain:false,dirty_decay_ms:1000";

/// Under `ulimit -v` or `-d`, begins the program again with these options. It returns if it has not done so.
pub fn fit_limits(options: &str) -> std::io::Result<()> {
    let is_limited =
        [Resource::As, Resource::Data].into_iter().any(|limit| getrlimit(limit).current.is_some());
    if !is_limited || std::env::var_os(OPTIONS_VARIABLE).is_some() {
        return Ok(());
    }

    let mut again = Command::new(std::env::current_exe()?);
    Err(again.args(std::env::args_os().skip(1)).env(OPTIONS_VARIABLE, options).exec())
}
