//! The binary. All of it is in the library's `program`.

fn main() -> std::process::ExitCode {
    lipno::program::main()
}
