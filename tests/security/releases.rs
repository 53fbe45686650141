//! Users and ACLs between releases: an earlier release's folder takes them, and that release then refuses the folder.

use crate::cves::code;
use lipno_tests::client::Client;
use lipno_tests::harness::process::Spec;
use lipno_tests::secure::{Acl, On, Op, Secured, program};
use protocol::records::Codec;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// `tests/compat/README.md` says what is in the folder.
#[test]
fn the_folder_of_a_release_gets_users_and_acls() {
    let mut s = Secured::planned(&["offsets.retention.minutes=100000000"]);
    let packed = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/a93799e.tar.zst")).unwrap();
    std::fs::write(s.path("release.tar"), Codec::Zstd.decompress(&packed, 1 << 30).unwrap()).unwrap();
    std::fs::create_dir(&s.spec.data).unwrap();
    let tar = Command::new("tar")
        .args(["--strip-components=1", "-xf", "../release.tar"])
        .current_dir(&s.spec.data)
        .status();
    assert!(tar.unwrap().success());
    s.run().unwrap();
    let old = s.admin().read_all("plain").unwrap();
    assert!(old.len() > 300);
    assert_eq!(code(s.user("ann").read_all("plain")), 29);
    let rights = [On::Topic("plain"), On::Group("old-style")].map(|on| Acl::allow("ann", Op::Read, on));
    s.admin().create_acls(&rights).unwrap();
    for end in [Secured::kill, Secured::stop] {
        end(&mut s);
        s.run().unwrap();
        let mut ann = s.login("ann");
        assert!(ann.read_all("plain").unwrap() == old);
        assert_eq!(code(ann.read_all("money")), 29);
        assert_eq!(code(ann.committed("new-style", None)), 30);
    }
}

/// Every file below `dir` with its checksum, but for locks, which hold the id of the last process.
fn files(dir: &Path) -> BTreeMap<PathBuf, u32> {
    let mut all = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else if path.is_file() && !path.to_string_lossy().ends_with("lock") {
            all.insert(path.clone(), crc32c::crc32c(&std::fs::read(path).unwrap()));
        }
    }
    all
}

#[test]
#[ignore = "needs programs of earlier releases in OLDER_LIPNO, separated by colons"]
fn an_older_release_refuses_a_folder_with_rules() {
    for older in std::env::split_paths(&std::env::var_os("OLDER_LIPNO").expect("OLDER_LIPNO")) {
        for (is_killed, has_acls) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut s = Secured::planned(&[]);
            let mut old = Spec::new(&older, &s.spec.data, &s.path("older.log"));
            old.sets.retain(|set| set.contains("listeners="));
            let broker = old.start_and_wait().unwrap();
            Client::connect(broker.address).create_topic("t", 1, &[]).unwrap();
            Client::connect(broker.address).write_one("t", b"old").unwrap();
            broker.process.terminate().unwrap();

            if !has_acls {
                s.spec = Spec { program: program(), ..old.clone() };
            }
            s.run().unwrap();
            if has_acls {
                s.admin().create_acls(&[Acl::deny("*", Op::All, On::Topic("t"))]).unwrap();
            } else {
                s.admin().set_user("ann", "a password").unwrap();
            }
            if is_killed {
                s.kill()
            } else {
                s.stop()
            }

            let before = files(&s.spec.data);
            let said = old.start_and_wait().err().expect("the older release must not start");
            println!("{} (killed: {is_killed}, ACLs: {has_acls}): {said}", older.display());
            assert!(said.contains("users or ACLs"), "{said}");
            assert_eq!(files(&s.spec.data), before);
            s.run().unwrap();
            assert_eq!(s.admin().read_all("t").unwrap(), [b"old"]);
        }
    }
}
