//! The real files: their page cache, their maps, and what is sent from them.

use super::*;

#[test]
fn one_call_drops_a_bounded_part_of_a_file_from_the_cache() {
    // Not in a tmpfs, whose pages never leave.
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let f = RealDisk.create(&dir.path().join("f")).unwrap();
    write_all_at(&f, &[&vec![1; 37 << 20]], 0).and_then(|()| f.sync_data()).unwrap();
    f.uncache(37 << 20).unwrap();
    let cached = || [3, 4, 35, 36].map(|mib| f.slice(mib << 20, 1, 1 << 30).unwrap().was_left_in_cache());
    let after_one = cached();
    f.forget_clean_pages().unwrap();
    assert_eq!(after_one, [true, cached()[1], cached()[2], true]);
}

#[test]
fn pages_that_left_memory_are_brought_back() {
    // Not in a tmpfs, whose pages never leave.
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let path = dir.path().join("f");
    let f = RealDisk.create(&path).unwrap();
    let content: Vec<u8> = (0..3_000_000u32).map(|i| i as u8).collect();
    write_all_at(&f, &[&content], 0).unwrap();
    f.sync_data().unwrap();
    let s = f.slice(5_000, 2_990_000, 1 << 30).unwrap();
    assert!(s.was_left_in_cache());
    sys::fadvise(&f.file, 0, None, sys::Advice::DontNeed).unwrap();
    if !s.is_resident() {
        s.populate().unwrap();
        assert!(s.was_left_in_cache());
    }
    assert!(*s.read_once(Steps::of_reads(1)).unwrap().for_writev(0) == content[5_000..2_995_000]);
    let past_the_end = f.slice(4_000_000, 10, 1 << 30).unwrap();
    assert!(past_the_end.read_once(Steps::of_reads(1)).is_err());
    assert!(!past_the_end.is_resident());
    assert!(past_the_end.populate().is_err(), "an error, not a signal");
}

#[test]
fn a_slice_is_copied_also_when_its_file_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let f = RealDisk.create(&dir.path().join("f")).unwrap();
    let content: Vec<u8> = (0..300_000u32).map(|i| (i % 251) as u8).collect();
    write_all_at(&f, &[&content], 0).unwrap();
    let [slice, past_the_end] = [5_000, 400_000].map(|at| f.slice(at, 200_000, 1 << 30).unwrap());
    let check = || {
        let mut into = vec![0; 250_000];
        assert_eq!(slice.read_into(7, &mut into).unwrap(), 199_993);
        assert!(into[..199_993] == content[5_007..205_000]);
        assert_eq!(slice.read_into(0, &mut into[..10]).unwrap(), 10);
        assert!(past_the_end.read_into(0, &mut into).is_err(), "an error, not a signal");
    };
    check();
    drop((f, dir));
    check();
}

#[test]
fn a_slice_is_sent_from_a_file_that_is_gone_and_fails_if_that_was_cut() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("f");
    let f = RealDisk.create(&path).unwrap();
    let content: Vec<u8> = (0..30_000u32).map(|i| (i % 251) as u8).collect();
    write_all_at(&f, &[&content], 0).unwrap();
    let [kept, cut] = [5_000, 20_000].map(|at| f.slice(at, 9_000, 1 << 30).unwrap());
    File::options().write(true).open(&path).unwrap().set_len(16_000).unwrap();
    let (socket, mut other) = std::os::unix::net::UnixStream::pair().unwrap();
    let mut check = || {
        let mut got = vec![0; kept.send(7, socket.as_fd()).unwrap()];
        other.read_exact(&mut got).unwrap();
        assert!(got == content[5_007..14_000]);
        // Beyond the last page that the file has, whatever the size of pages.
        let is_cut = rustix::param::page_size() > 16_384 || cut.send(0, socket.as_fd()).is_err();
        assert!(is_cut, "an error, not a signal");
    };
    check();
    std::fs::remove_file(&path).unwrap();
    check();
    drop(f);
    check();
}

#[test]
fn pages_of_any_size_are_asked_about_from_their_start() {
    for page in [4096, 16_384, 65_536] {
        for (at, len) in [(0, 1), (5_000, 3_000_000), (70_000, 200_000_000), (4096, 0)] {
            let all: Vec<_> = asked(at, len, page).collect();
            assert!(all.iter().all(|r| r.start % page == 0 && r.len() <= PAGES_ASKED * page));
            assert!(all.windows(2).all(|w| w[0].end == w[1].start));
            let covered =
                all.first().is_none_or(|r| r.start <= at) && all.last().is_none_or(|r| r.end == at + len);
            assert!(covered && (len == 0 || !all.is_empty()), "{at} {len} {page}");
        }
    }
}

#[test]
fn files_that_cannot_be_mapped_are_read() {
    let expected = std::fs::read("/proc/version").unwrap();
    let f = RealFile::new(File::open("/proc/version").unwrap());
    assert!(f.mapped(1, 1).is_err());
    match f.slice(2, 10, 1 << 30).unwrap() {
        Slice::Bytes(b) => assert_eq!(b, expected[2..12]),
        Slice::Mapped { .. } => panic!("mapped"),
    }
}

#[test]
fn small_files_are_replaced_whole() {
    let dir = tempfile::tempdir().unwrap();
    replace_file(&RealDisk, dir.path(), "a", b"one").unwrap();
    replace_file(&RealDisk, dir.path(), "a", b"three").unwrap();
    let path = dir.path().join("a");
    assert_eq!(read_file(&RealDisk, &path, 5).unwrap().unwrap(), b"three");
    assert!(read_file(&RealDisk, &path, 4).is_err());
    assert_eq!(read_file(&RealDisk, &dir.path().join("b"), 4).unwrap(), None);
    assert_eq!(RealDisk.file_len(&path).unwrap(), 5);
}
