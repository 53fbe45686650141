//! `lipno-sql`: SQL over Lipno's live tables, on PostgreSQL's protocol. It is a client of a broker's HTTP port.
//!
//! A statement comes from the `wire`, the `shell` or the broker's console (`child`) into a `session`. `syntax` parses it, `plan`
//! makes a plan for DataFusion of it, and `engine` runs that on the tables of the `lake`.

mod child;
mod cli;
mod clock;
mod engine;
mod error;
mod functions;
mod lake;
mod limits;
mod log;
mod memory;
mod names;
mod password;
mod plan;
mod serve;
mod session;
mod shell;
mod syntax;
mod system;
mod values;
mod views;
mod wire;

use std::process::ExitCode;

/// Arrow makes and frees large buffers on many threads, which the system's allocator is slow at and keeps.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Short statements are parsed on this thread, so it needs the workers' stack.
    let thread =
        std::thread::Builder::new().name("sockets".into()).stack_size(limits::STACK_BYTES).spawn(cli::main);
    thread.ok().and_then(|thread| thread.join().ok()).unwrap_or(ExitCode::FAILURE)
}
