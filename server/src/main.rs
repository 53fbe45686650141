//! The binary: its allocator, and the library's `program`.

/// Jobs of the lake run on threads of their own. glibc would keep the memory that each has freed, in one arena after the other.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    lipno::program::main()
}
