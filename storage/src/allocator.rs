//! Tells the C library's allocator to return freed memory to the kernel.
//!
//! Only glibc needs this: it keeps freed memory between blocks that are in use, and reserves 64 MiB of address space for each of
//! up to eight arenas per core. The module is in this crate because all unsafe code is. Called by the broker's `memory` and
//! `freed`.

/// Returns free pages to the kernel, except those at the end of a thread's arena: see `shorten_arena`.
/// Other threads wait meanwhile if they allocate, for some milliseconds.
pub fn give_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "no safe wrapper exists")]
    // SAFETY: it takes no pointer, and locks each arena while it works on it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the free end of the calling thread's arena to the kernel. After large blocks were freed, glibc keeps up to 64 MiB there,
/// and looks at it only when a block of that arena is freed.
///
/// From the first call on, glibc's thresholds stay at the most that it would raise them to by itself.
pub fn shorten_arena() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        const MAPPED_FROM_BYTES: i32 = 32 << 20;
        // Freeing a smaller block does not make glibc trim the arena.
        const BLOCK_BYTES: usize = 64 << 10;
        static ALONE: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
        let _alone = ALONE.lock();
        set(libc::M_MMAP_THRESHOLD, MAPPED_FROM_BYTES);
        let block = std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES));
        set(libc::M_TRIM_THRESHOLD, 0);
        drop(block);
        set(libc::M_TRIM_THRESHOLD, 2 * MAPPED_FROM_BYTES);
    }
}

/// Has new threads share this many arenas. It must be called before they start.
pub fn limit_arenas(count: u8) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    set(libc::M_ARENA_MAX, count.into());
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    let _ = count;
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn set(parameter: i32, value: i32) {
    #[expect(unsafe_code, reason = "no safe wrapper exists")]
    // SAFETY: it takes no pointer, and sets one number under the allocator's lock.
    unsafe {
        libc::mallopt(parameter, value);
    }
}
