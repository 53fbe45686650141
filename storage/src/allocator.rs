//! Tells the C library's allocator to give memory back. It is in this crate because all unsafe code is.
//!
//! Only glibc needs to be told: it keeps what was freed between blocks that are in use, and reserves 64 MiB of addresses for each of
//! up to eight arenas a core. Called by the broker's `memory`.

/// Returns free pages to the kernel, except those at the end of a thread's arena, which glibc keeps up to 64 MiB of.
/// Other threads wait meanwhile if they allocate, for some milliseconds.
pub fn give_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "no safe wrapper exists")]
    // SAFETY: it takes no pointer, and locks each arena while it works on it.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Has new threads share this many arenas. It must be called before they start.
pub fn limit_arenas(count: u8) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "no safe wrapper exists")]
    // SAFETY: it takes no pointer, and sets one number under the allocator's lock.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, count.into());
    }
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    let _ = count;
}
