//! The binary. All of it is in the library's `program`, because a future that is polled here would be compiled a second time.

fn main() -> std::process::ExitCode {
    lipno::program::main()
}
