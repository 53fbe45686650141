//! Users by Kafka's two APIs for SCRAM credentials, and from a JAAS config.

use lipno_tests::client::Client;
use lipno_tests::harness::process::Spec;
use lipno_tests::secure::{PLAIN, SCRAM_256, SCRAM_512, Secured, password_of, program, upsertion};
use protocol::message::k50_describe_user_scram_credentials::request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use protocol::message::k51_alter_user_scram_credentials::request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use std::os::unix::fs::PermissionsExt;

/// Each user with its error code.
fn alter(c: &mut Client, deletions: &[(&str, i8)], upsertions: Vec<ScramCredentialUpsertion>) -> Vec<String> {
    let deletions = deletions
        .iter()
        .map(|&(name, mechanism)| ScramCredentialDeletion { name: name.into(), mechanism })
        .collect();
    let answer = c.ask(&AlterUserScramCredentialsRequest { deletions, upsertions }).unwrap();
    answer.results.iter().map(|r| format!("{} {}", r.user, r.error_code)).collect()
}

/// Each user with its error code, mechanisms and iterations.
fn describe(c: &mut Client, names: &[&str]) -> Vec<String> {
    let users = Some(names.iter().map(|&name| UserName { name: name.into() }).collect());
    let results = c.ask(&DescribeUserScramCredentialsRequest { users }).unwrap().results;
    let lines = results.iter().map(|r| {
        let infos: Vec<_> = r.credential_infos.iter().map(|i| (i.mechanism, i.iterations)).collect();
        format!("{} {} {infos:?}", r.user, r.error_code)
    });
    lines.collect()
}

#[test]
fn each_user_of_a_request_is_changed_wholly_or_not_at_all() {
    let s = Secured::start(&[]);
    let c = &mut s.admin();
    let set = |name, mechanism, iterations| ScramCredentialUpsertion {
        mechanism,
        iterations,
        ..upsertion(SCRAM_256, name, "p")
    };
    let all = vec![
        set("", 1, 4096),
        set("both", 2, 16_384),
        set("both", 1, 4096),
        set("few", 1, 4096),
        set("few", 2, 4095),
        set("many", 1, 16_385),
        set("odd", 3, 4096),
        ScramCredentialUpsertion { salt: Default::default(), ..set("saltless", 1, 4096) },
        set("twice", 1, 4096),
        set("twice", 1, 4096),
    ];
    assert_eq!(
        alter(c, &[], all),
        [" 93", "both 0", "few 93", "many 93", "odd 33", "saltless 93", "twice 92"]
    );
    assert_eq!(alter(c, &[("both", 1), ("few", 1)], vec![set("both", 2, 4096)]), ["both 92", "few 91"]);
    assert_eq!(describe(c, &[]), ["both 0 [(1, 4096), (2, 16384)]"]);
    assert_eq!(describe(c, &["both", "few", "both"]), ["both 92 []", "few 91 []"]);
    assert_eq!(alter(c, &[("both", 1), ("both", 2)], Vec::new()), ["both 0"]);
    assert!(describe(c, &[]).is_empty());
}

#[test]
fn a_new_user_has_no_session_password_or_mechanism_of_a_deleted_namesake() {
    let mut s = Secured::start(&[]);
    let mut old = s.user("alice");
    assert!(old.is_served());
    // The old connection is silent meanwhile, so it never meets a list without the name.
    s.admin().delete_user("alice").unwrap();
    alter(&mut s.admin(), &[], vec![upsertion(SCRAM_256, "alice", "another")]);
    assert!(!old.is_served());
    for _ in 0..2 {
        let logs_in = |mechanism, password: &str| s.stranger().login(mechanism, "alice", password).is_ok();
        let with =
            |password: &str| [PLAIN, SCRAM_256, SCRAM_512].map(|mechanism| logs_in(mechanism, password));
        assert_eq!((with(&password_of("alice")), with("another")), ([false; 3], [true, true, false]));
        s.kill();
        s.run().unwrap();
    }
}

#[test]
fn users_of_a_jaas_config_are_imported_once() {
    let mut s = Secured::start(&["listener.name.clear.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"one\" user_bob=\"two\";"]);
    for mechanism in [PLAIN, SCRAM_256, SCRAM_512] {
        s.stranger().login(mechanism, "bob", "two").unwrap();
    }
    s.admin().set_user("ann", "three").unwrap();
    s.admin().delete_user("bob").unwrap();
    s.stop();
    s.run().unwrap();
    let tries = [("ann", "one"), ("bob", "two"), ("ann", "three")];
    assert_eq!(
        tries.map(|(name, password)| s.stranger().login(PLAIN, name, password).is_ok()),
        [false, false, true]
    );
    assert!(s.log().contains("user 'ann' keeps a password other than that in the configs"));
}

#[test]
fn the_first_user_closes_the_metadata_of_a_broker_without_a_login() {
    let mut s = Secured::planned(&[]);
    s.spec = Spec::new(&program(), &s.spec.data, &s.spec.log);
    s.run().unwrap();
    let folder = s.spec.data.join("raft");
    let mode = || folder.metadata().unwrap().permissions().mode() & 0o777;
    std::fs::set_permissions(&folder, PermissionsExt::from_mode(0o755)).unwrap();
    s.admin().create_topic("t", 1, &[]).unwrap();
    assert_eq!(mode(), 0o755);
    s.admin().set_user("ann", "one").unwrap();
    assert_eq!(mode(), 0o700, "whoever reads it can sign tokens");
}
