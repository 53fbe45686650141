//! Tells the pages that the kernel took out of its cache by itself from those that were dropped on request or never cached.
//!
//! Only tests ask. They cannot count on a page to stay, because some machines page out whatever seems idle.

use super::Slice;
use std::os::fd::AsRawFd;

/// The number of `cachestat` on every architecture. Linux has it since 6.5.
const CACHESTAT: libc::c_long = 451;

impl Slice {
    /// True if the page cache has these bytes, or had some of them until the kernel reclaimed them.
    pub fn was_left_in_cache(&self) -> bool {
        // In this order, because a page may go between the two.
        self.is_resident() || self.evicted_pages() > 0
    }

    fn evicted_pages(&self) -> u64 {
        let Slice::Mapped { map, at, len } = self else { return 0 };
        let Some(file) = map.file.upgrade() else { return 0 };
        let (range, mut counts) = ([*at as u64, *len as u64], [0u64; 5]);
        #[expect(unsafe_code, reason = "cachestat has no safe wrapper")]
        // SAFETY: the descriptor is open, and the call reads two numbers from `range` and writes five to `counts`.
        let done =
            unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), counts.as_mut_ptr(), 0) };
        let [_cached, _dirty, _under_writeback, evicted, _recently_evicted] = counts;
        if done == 0 { evicted } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::{Disk, DiskFile, RealDisk, Slice, write_all_at};

    #[test]
    fn a_page_that_the_kernel_has_reclaimed_counts_and_a_dropped_one_does_not() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let f = RealDisk.create(&dir.path().join("f")).unwrap();
        write_all_at(&f, &[&vec![1; 4 << 20]], 0).and_then(|()| f.sync_data()).unwrap();
        let slice = f.slice(0, 4 << 20, 4 << 20).unwrap();
        let Slice::Mapped { map, .. } = &slice else { return };
        slice.populate().unwrap();
        #[expect(unsafe_code, reason = "MADV_PAGEOUT has no safe wrapper")]
        // SAFETY: the range is that of a live map of a file, and its bytes stay the same.
        unsafe {
            libc::madvise(map.map.as_ptr().cast_mut().cast(), 4 << 20, libc::MADV_PAGEOUT)
        };
        assert!(slice.was_left_in_cache());
        f.forget_clean_pages().unwrap();
        assert_eq!(slice.evicted_pages(), 0);
    }
}
