//! Brokers that are set up as in containers: by the variables of Kafka's images, and with users and secrets from files.

use crate::cli::lipno;
use lipno_tests::client::Client;
use lipno_tests::secure::{PLAIN, SCRAM_512, Secured};

pub const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A broker with one listener, and with variables in place of the usual flags.
pub fn composed(protocol: &str, variables: &[(&'static str, &str)]) -> Secured {
    let mut s = Secured::planned(&[]);
    s.spec.sets.retain(|set| ["http.", "peer.", "lake."].iter().any(|key| set.starts_with(key)));
    let map = format!("CONTROLLER:{protocol},FOR_HOST:{protocol}");
    let common = [
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_LISTENERS", "FOR_HOST://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", &map),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_SECURITY_INTER_BROKER_PROTOCOL", protocol),
    ];
    for (name, value) in common.iter().chain(variables) {
        s.spec.env.push((name, value.replace("{dir}", &s.dir.path().to_string_lossy()).into()));
    }
    s
}

pub fn logs_in(s: &Secured, name: &str, password: &str) -> bool {
    Client::connect(s.addresses[0]).login(PLAIN, name, password).is_ok()
}

#[test]
fn the_variables_of_an_ssl_example() {
    let mut s = composed(
        "SSL",
        &[
            ("KAFKA_SSL_KEYSTORE_FILENAME", "{dir}/broker.pem"),
            ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "{dir}/creds"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "{dir}/creds"),
            ("KAFKA_SSL_TRUSTSTORE_FILENAME", "{dir}/ca.pem"),
            ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "{dir}/creds"),
            ("KAFKA_SSL_CLIENT_AUTH", "required"),
            ("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", ""),
        ],
    );
    assert!(s.run().unwrap_err().contains("creds: No such file"));
    s.write("creds", "changeit\n");
    s.run().unwrap();
    let connect = |me| Client::connect(s.addresses[0]).encrypt(&s.ca.tls(me));
    let app = s.ca.client("app");
    connect(Some(&app)).unwrap().create_topic("t", 1, &[]).unwrap();
    assert!(!connect(None).is_ok_and(|mut client| client.is_served()));
    assert!(!s.log().contains("without effect"));
}

#[test]
fn the_users_of_a_jaas_file_are_made_once() {
    let mut s = composed(
        "SASL_PLAINTEXT",
        &[
            ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
            ("KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
            ("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config={dir}/jaas.conf -Da=b"),
        ],
    );
    s.write(
        "jaas.conf",
        &format!("KafkaServer {{\n {MODULE}\n user_a=\"first\"\n user_b=\"second\";\n}};\n"),
    );
    s.run().unwrap();
    assert!(logs_in(&s, "a", "first") && logs_in(&s, "b", "second"));
    lipno(&s, "user delete a").unwrap();
    let new = lipno(&s, "user password b").unwrap();
    s.stop();
    s.run().unwrap();
    assert!(!logs_in(&s, "a", "first") && !logs_in(&s, "b", "second") && logs_in(&s, "b", new.trim()));
    assert!(!s.log().contains("without effect"));
}

#[test]
fn a_listeners_variable_names_users_whose_passwords_stand_elsewhere() {
    let entry = format!("{MODULE} user_a=\"${{env:OF_A}}\" user_b=\"${{file:{{dir}}/secrets:b}}\";");
    for name in [
        "KAFKA_LISTENER_NAME_FOR__HOST_PLAIN_SASL_JAAS_CONFIG",
        "LIPNO_LISTENER_NAME_FOR_HOST_PLAIN_SASL_JAAS_CONFIG",
    ] {
        let mut s = composed("SASL_PLAINTEXT", &[(name, &entry), ("OF_A", "hunter2")]);
        s.write("secrets", "b=hunter3\n");
        s.run().unwrap();
        assert!(logs_in(&s, "a", "hunter2") && logs_in(&s, "b", "hunter3"), "{name}");
        assert!(!s.log().contains("hunter"));
    }
}

#[test]
fn the_file_of_first_users_is_needed_only_by_the_first_start() {
    let mut s = Secured::planned(&["bootstrap.user.file={dir}/users"]);
    assert!(s.run().unwrap_err().contains("bootstrap.user.file="));
    assert!(!s.spec.data.exists());
    s.write("users", "\u{feff}admin=hunter2\r\n");
    s.run().unwrap();
    s.stop();
    std::fs::remove_file(s.path("users")).unwrap();
    s.run().unwrap();
    s.stranger().login(SCRAM_512, "admin", "hunter2").unwrap();
}

#[test]
fn the_packages_config_refuses_an_open_listener() {
    let mut s = Secured::planned(&["listeners=PLAINTEXT://:0"]);
    s.spec
        .env
        .push(("LIPNO_CONFIG", concat!(env!("CARGO_MANIFEST_DIR"), "/../xtask/dist/lipno.toml").into()));
    let why = s.run().unwrap_err();
    assert!(why.contains("lipno secure") && why.contains("listeners.insecure.allow=PLAINTEXT"), "{why}");
    assert!(!s.spec.data.exists());
}
