//! Commands that do something other than their user may think, and say so.

use crate::cli::lipno;
use lipno_tests::secure::{Acl, On, Op, PLAIN, Secured, program};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Runs a script of the shell, in which `$0` is the program: stdout and stderr.
fn script(dir: &Path, text: &str) -> (String, String) {
    let out = Command::new("/bin/sh")
        .args(["-ec", text])
        .arg(program())
        .current_dir(dir)
        .env_clear()
        .output()
        .unwrap();
    let [said, warned] = [out.stdout, out.stderr].map(|raw| String::from_utf8(raw).unwrap());
    assert!(out.status.success(), "{text}: {warned}");
    (said, warned)
}

#[test]
fn a_loop_does_not_become_a_password_in_silence() {
    let s = Secured::start(&[]);
    let add = |names: &str, flag: &str| {
        script(
            s.dir.path(),
            &format!("printf '{names}' | while read n; do \"$0\" --data-dir data user add $n {flag}; done"),
        )
    };
    assert!(add("a\\nb\\n", "").1.contains("standard input"));
    assert_eq!(add("c\\nd\\n", "--password-file -").1, "");
    let (passwords, _) = add("e\\nf\\n", "--random");
    let passwords: Vec<&str> = passwords.lines().collect();
    for (name, password) in [("a", "b"), ("c", "d"), ("e", passwords[0]), ("f", passwords[1])] {
        s.stranger().login(PLAIN, name, password).unwrap();
    }
}

#[test]
fn an_acl_that_matches_nothing_is_added_with_a_warning() {
    let s = Secured::start(&[]);
    let deny = |rest: &str| {
        script(s.dir.path(), &format!("\"$0\" --data-dir data acl add --deny-principal {rest}")).1
    };
    let odd = [
        "User:a --group 'billing-*'",
        "User:a --group '*' --resource-pattern-type prefixed",
        "User:a --transactional-id 'tx-*'",
        "'User:CN=app, O=shop' --topic t",
        "User:admin --topic t",
    ];
    for rest in odd {
        assert!(deny(rest).contains("may match nothing"), "{rest}");
    }
    assert_eq!(deny("User:CN=app,O=shop --group '*' --topic t"), "");
    assert_eq!(lipno(&s, "acl list").unwrap().lines().count(), odd.len() + 2);
    s.admin().create_acls(&[Acl::deny("a", Op::Read, On::Topic("by-api-*"))]).unwrap();
    assert!(s.log().contains("by-api-* may match nothing"));
}

#[test]
fn secure_closes_only_the_lake_of_a_folder_that_it_makes() {
    let temp = tempfile::tempdir().unwrap();
    let mode = |path: &str| temp.path().join(path).metadata().unwrap().permissions().mode() & 0o777;
    let (said, _) = script(temp.path(), "\"$0\" secure --host 127.0.0.1; \"$0\" secure --host 127.0.0.2");
    assert_eq!(["lipno-secure/data/lake", "lipno-secure/127.0.0.2/data/lake"].map(mode), [0o700; 2]);
    assert_eq!(said.matches("Only the owner of").count(), 2, "{said}");
    std::fs::create_dir_all(temp.path().join("used/lake")).unwrap();
    std::fs::set_permissions(temp.path().join("used/lake"), PermissionsExt::from_mode(0o755)).unwrap();
    let (said, _) = script(temp.path(), "\"$0\" secure --host 127.0.0.1 --out other --data-dir used");
    assert!(mode("used/lake") == 0o755 && said.contains("chmod 700"), "{said}");
}
