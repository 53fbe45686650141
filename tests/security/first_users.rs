//! Whom a start lets in by the files and variables of Kafka and of its images, in a new folder and in one that has users.

use crate::cli::lipno;
use crate::compose::{MODULE, composed, logs_in};
use lipno_tests::client::Client;
use lipno_tests::secure::Secured;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

fn with_file(options: &str, text: &str) -> Secured {
    let options = format!("-Djava.security.auth.login.config={{dir}}/jaas.conf {options}");
    let s = composed(
        "SASL_PLAINTEXT",
        &[("KAFKA_OPTS", &options), ("KAFKA_CONNECTION_FAILED_AUTHENTICATION_DELAY_MS", "0")],
    );
    s.write("jaas.conf", text);
    s
}

#[test]
fn a_placeholder_is_filled_or_stops_the_first_start() {
    let text = format!("KafkaServer {{ {MODULE} user_admin=\"${{PASSWORD}}\"; }};");
    let mut s = with_file("-DPASSWORD=hunter2", &text);
    s.run().unwrap();
    assert!(logs_in(&s, "admin", "hunter2") && !logs_in(&s, "admin", "${PASSWORD}"));
    assert!(!s.log().contains("hunter2") && !s.log().contains("'admin'"), "{}", s.log());
    let mut s = with_file("", &text);
    let why = s.run().unwrap_err();
    assert!(why.contains("'admin' has a placeholder") && why.contains("KAFKA_OPTS"), "{why}");
    assert!(!s.spec.data.exists());
}

#[test]
fn only_kafkas_logins_are_made() {
    let text = format!(
        "for_host.KafkaServer {{ {MODULE} user_bob=old user_bob=new user_ops=jaas; \
         {SCRAM} username=admin password=example user_test=test; }};\n\
         KafkaServer {{ {MODULE} user_demo=demo; }}; gone.KafkaServer {{ {MODULE} user_gone=gone; }};"
    );
    let mut s = with_file("", &text);
    s.write("users", "ops=real");
    s.spec.sets.push(format!("bootstrap.user.file={}", s.path("users").display()));
    s.run().unwrap();
    let names: Vec<String> =
        lipno(&s, "user list").unwrap().lines().map(|l| l.split('\t').take(1).collect()).collect();
    assert_eq!(names, ["bob", "ops"]);
    assert!(logs_in(&s, "bob", "new") && logs_in(&s, "ops", "real"));
    for name in ["admin", "test", "demo", "gone"] {
        assert!(s.log().contains(&format!("user '{name}' of the configs is not created")), "{name}");
    }
}

/// `compat: the cluster of aabb213 opens whole` does the same with users that aabb213 has imported.
#[test]
fn a_folder_with_data_starts_and_names_users_with_unused_passwords() {
    let mut s = with_file(
        "",
        &format!("KafkaServer {{ {MODULE} user_admin=\"a${{b\" user_bob=old user_ann=fine; }};"),
    );
    s.run().unwrap();
    s.stop();
    let text = format!(
        "KafkaServer {{ {MODULE} user_bob=old user_bob=new user_ann=fine user_late=\"${{LATE}}\"; \
         {SCRAM} username=admin password=\"a${{b\"; }};"
    );
    s.write("jaas.conf", &text);
    s.run().unwrap();
    assert!(logs_in(&s, "bob", "old") && logs_in(&s, "admin", "a${b") && !logs_in(&s, "late", "${LATE}"));
    let warnings = |s: &Secured| {
        ["admin", "bob", "ann"].map(|name| s.log().matches(&format!("`lipno user password {name}`")).count())
    };
    assert_eq!(warnings(&s), [1, 1, 0]);
    assert!(s.log().contains("'late' has a placeholder"));
    lipno(&s, "user password admin --random").unwrap();
    s.stop();
    s.run().unwrap();
    assert_eq!(warnings(&s), [1, 2, 0]);
}

#[test]
fn a_password_in_kafkas_properties_may_be_any_text() {
    let mut s = composed("SASL_PLAINTEXT", &[("LIPNO_CONFIG", "{dir}/server.properties")]);
    let entry = format!("{MODULE} user_a=\"\\ud83d\\ude00\" user_b=\"\u{e9}\";");
    s.write("server.properties", &format!("listener.name.for_host.plain.sasl.jaas.config={entry}"));
    s.run().unwrap();
    assert!(logs_in(&s, "a", "\u{1f600}") && logs_in(&s, "b", "\u{e9}"));
    assert!(s.log().contains("'b' has characters beyond ASCII"));
}

#[test]
fn bitnamis_users_are_made() {
    let mut s = composed(
        "SASL_PLAINTEXT",
        &[("KAFKA_CLIENT_USERS", "a,b"), ("KAFKA_CLIENT_PASSWORDS", "hunter2,hunter3")],
    );
    s.run().unwrap();
    assert!(logs_in(&s, "a", "hunter2") && logs_in(&s, "b", "hunter3"));
    assert!(!s.log().contains("hunter") && !s.log().contains("ignored"));
}

#[test]
fn bitnamis_demand_for_certificates_is_followed_or_stops_the_first_start() {
    for said in ["required", ""] {
        let variables =
            [("KAFKA_CFG_SSL_KEYSTORE_LOCATION", "{dir}/broker.pem"), ("KAFKA_TLS_CLIENT_AUTH", said)];
        let mut s = composed("SSL", &variables);
        assert!(s.run().unwrap_err().contains("KAFKA_TLS_CLIENT_AUTH"));
        s.spec.env.push(("KAFKA_CFG_SSL_TRUSTSTORE_LOCATION", s.path("ca.pem").into()));
        s.run().unwrap();
        let is_served =
            |me| Client::connect(s.addresses[0]).encrypt(&s.ca.tls(me)).is_ok_and(|mut c| c.is_served());
        let app = s.ca.client("app");
        assert!(is_served(Some(&app)) && !is_served(None));
        s.stop();
        s.spec.env.pop();
        s.run().unwrap();
        assert!(s.log().contains("starts only because it has data"));
    }
}
