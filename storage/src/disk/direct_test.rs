//! Held bytes are in the file for whoever looks, and a sync takes them past the page cache.

use super::*;
use crate::disk::{Disk, DiskFile, RealDisk, RealFile, read_exact_at, write_all_at};
use std::path::PathBuf;

const LEN: usize = 300_001;

/// Bytes that tell their position.
fn content(at: u64, len: usize) -> Vec<u8> {
    (at..at + len as u64).map(|i| (i % 251) as u8).collect()
}

/// The same in a buffer.
fn placed(at: u64, len: usize) -> Bytes {
    let mut buffer = Buffer::new(at, len).unwrap();
    buffer.as_mut().copy_from_slice(&content(at, len));
    Bytes::from_owner(buffer)
}

/// A file of `before` bytes that holds `LEN` more; `None` on a file system that holds nothing.
fn holding(before: u64) -> Option<(RealFile, PathBuf, tempfile::TempDir)> {
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let path = dir.path().join("f");
    let f = RealDisk.create(&path).unwrap();
    write_all_at(&f, &[&content(0, before as usize)], 0).unwrap();
    let is_held = f.hold(placed(before, LEN), before, Steps::of_writes(1));
    assert_eq!(is_held, FILE_SYSTEMS.contains(&(sys::statfs(&path).unwrap().f_type as u32)));
    if !is_held {
        // Not `eprintln!`, whose output is hidden when a test passes.
        let line = format!("SKIPPED {}: no ext4 or XFS\n", std::thread::current().name().unwrap());
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
    }
    assert_eq!(RealDisk.file_len(&path).unwrap(), before);
    is_held.then_some((f, path, dir))
}

#[test]
fn held_bytes_go_past_the_cache_wherever_they_begin_and_end() {
    let ends_with_a_page = (LEN as u64).next_multiple_of(page()) - LEN as u64;
    for before in [0, 1, page() - 1, page(), ends_with_a_page, 3_000_000] {
        let Some((f, path, _dir)) = holding(before) else { return };
        f.write_held().unwrap();
        let end = before + LEN as u64;
        assert_eq!(RealDisk.file_len(&path).unwrap(), end);
        assert!(!f.slice(before + 150_000, 1, 1 << 30).unwrap().is_resident(), "after {before}");
        assert!(std::fs::read(&path).unwrap() == content(0, end as usize), "after {before}");
    }
}

#[test]
fn whatever_depends_on_held_bytes_writes_them_first() {
    const END: u64 = 5_000 + LEN as u64;
    let uses: [(fn(&RealFile), u64); 5] = [
        (|f| assert_eq!(f.read_at(&mut [0; 2], 4_999).unwrap(), 2), END),
        (|f| assert_eq!(f.slice(4_999, 2, 1 << 30).unwrap().read_into(0, &mut [0; 2]).unwrap(), 2), END),
        (|f| assert_eq!(f.len().unwrap(), END), END),
        (|f| write_all_at(f, &[&content(END, 10)], END).unwrap(), END + 10),
        (|f| f.set_len(100).and_then(|()| f.write_held()).unwrap(), 100),
    ];
    for (i, (used, len)) in uses.into_iter().enumerate() {
        let Some((f, path, _dir)) = holding(5_000) else { return };
        read_exact_at(&f, &mut [0; 5_000], 0).unwrap();
        assert_eq!(RealDisk.file_len(&path).unwrap(), 5_000, "older bytes are read without them");
        used(&f);
        assert!(std::fs::read(&path).unwrap() == content(0, len as usize), "use {i}");
    }
}

#[test]
fn one_aligned_piece_of_a_worthwhile_size_is_held_at_a_time() {
    let Some((f, _, _dir)) = holding(0) else { return };
    let holds = |range| f.hold(placed(LEN as u64, LEN).slice(range), LEN as u64, Steps::ONE);
    assert!(!holds(0..LEN));
    f.write_held().unwrap();
    assert_eq!([0..HELD_BYTES.start() - 1, 1..LEN, 0..LEN].map(holds), [false, false, true]);
    assert!(Buffer::new(0, HELD_BYTES.end() + 1).is_none());
}

#[test]
fn bytes_whose_blocks_cannot_be_reserved_are_not_held() {
    let Some((_, path, _dir)) = holding(0) else { return };
    assert!(!Held::new().hold(&File::open(path).unwrap(), placed(0, LEN), 0, Steps::ONE));
}

#[test]
fn bytes_stay_held_after_a_failed_write() {
    let Some((f, path, _dir)) = holding(1) else { return };
    let unwritable = File::open(&path).unwrap();
    assert!(f.held.cache_below(&unwritable, 2).is_err() && f.held.write_out(&unwritable).is_err());
    f.write_held().unwrap();
    assert!(std::fs::read(&path).unwrap() == content(0, LEN + 1));
}

#[test]
fn appends_are_read_whole_while_another_thread_writes_them() {
    let Some((f, _, _dir)) = holding(0) else { return };
    let published = AtomicU64::new(LEN as u64);
    let all = content(0, 60 * LEN);
    std::thread::scope(|s| {
        s.spawn(|| {
            for at in (1..60).map(|i| i * LEN as u64) {
                if !f.hold(placed(at, LEN), at, Steps::of_writes(at)) {
                    write_all_at(&f, &[&content(at, LEN)], at).unwrap();
                }
                published.store(at + LEN as u64, Ordering::Release);
                f.write_held().unwrap();
            }
        });
        let (mut end, mut last) = (0, vec![0; 10_000]);
        while end < all.len() {
            end = published.load(Ordering::Acquire) as usize;
            read_exact_at(&f, &mut last, end as u64 - 10_000).unwrap();
            assert!(last == all[end - 10_000..end]);
        }
    });
    let mut found = vec![0; all.len()];
    read_exact_at(&f, &mut found, 0).unwrap();
    assert!(found == all);
}

#[test]
fn buffers_are_bounded_used_again_and_exchanged_for_larger_ones() {
    static POOL: Pool = Pool::new(3 * BUFFER_STEP);
    let place = |b: &Buffer| b.map.as_ref().unwrap().as_ptr();
    let [a, b, c] = [1, LEN, BUFFER_STEP].map(|len| POOL.take(0..len).unwrap());
    assert!(POOL.take(0..1).is_none());
    let first = place(&a);
    drop(a);
    assert!(POOL.take(0..BUFFER_STEP + 1).is_none() && POOL.state.lock().0.len() == 1);
    assert_eq!(place(&POOL.take(0..LEN).unwrap()), first);
    drop(b);
    let large = POOL.take(0..BUFFER_STEP + 1).unwrap();
    assert!(POOL.take(0..1).is_none());
    drop((c, large));
    assert_eq!(POOL.take(0..1).unwrap().map.as_ref().unwrap().len(), BUFFER_STEP);
}
