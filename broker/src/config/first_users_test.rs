//! Whom the configs of Kafka and of its images let in.

use super::first_users::Chosen;
use super::source::java_options::JavaOptions;
use super::source::{self, properties};
use super::{BrokerConfig, Secret};
use crate::security::tls::ClientAuth;

const LISTENERS: &str = "listeners=IN_SIDE://h:1,OUT://h:2
    listener.security.protocol.map=IN_SIDE:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT
    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256";
const FILE: &str = "KAFKA_OPTS=-Djava.security.auth.login.config=/jaas -DP=filled";

fn spelled(text: &str) -> String {
    let text = text.replace("Plain ", "org.apache.kafka.common.security.plain.PlainLoginModule required ");
    text.replace("Scram ", "org.apache.kafka.common.security.scram.ScramLoginModule required ")
}

/// Each of `lines` is a variable, or lines of Kafka's file.
fn config(lines: &[&str]) -> BrokerConfig {
    let (vars, file): (Vec<_>, Vec<_>) =
        lines.iter().map(|l| spelled(l)).partition(|l| l.starts_with("KAFKA_"));
    let vars: Vec<_> =
        vars.iter().map(|v| v.split_once('=').unwrap()).map(|(k, v)| (k.into(), v.into())).collect();
    let mut values = properties::parse(&file.join("\n"));
    values.extend(source::from_kafkas_environment(&vars));
    let of_kafka = values.keys().cloned().collect();
    let mut config = BrokerConfig::read(values, &of_kafka).unwrap();
    config.security.first_users.java_options = JavaOptions::of(&vars);
    config
}

fn chosen(lines: &[&str], file: &str) -> Chosen {
    config(&[&[LISTENERS], lines].concat()).security.first_users.choose(Some(&spelled(file)), Vec::new())
}

/// The users that count, and after a bar those whose passwords are unused.
fn told(chosen: &Chosen) -> String {
    let pair = |name: &str, password: &Secret| format!("{name}={}", password.reveal_text().unwrap());
    let users: Vec<_> = chosen.users.iter().map(|(name, password)| pair(name, password)).collect();
    let mut unused: Vec<_> = chosen.unused.iter().map(|d| pair(&d.name, &d.password)).collect();
    unused.sort();
    format!("{}|{}", users.join(" "), unused.join(" "))
}

#[test]
fn a_file_gives_kafkas_logins() {
    for (file, wanted) in [
        ("KafkaServer { Plain username=b password=p user_a=1 user_e=\"\"; };", "a=1|"),
        ("KafkaServer { Scram username=a password=1 user_b=2; };", "|a=1 b=2"),
        (
            "KafkaServer { Plain user_a=old user_a=new; Plain user_a=later user_b=2; };",
            "a=new b=2|a=later a=old",
        ),
        ("KafkaServer { Plain user_a=\"\"; Plain user_a=later; };", "|a=later"),
        ("KafkaServer { my.PlainLoginModule required user_a=1; a.Digest required user_b=2; };", "|a=1"),
        ("out.KafkaServer { Plain user_a=1; }; KafkaServer { Plain user_b=2; };", "a=1 b=2|"),
        (
            "out.KafkaServer { Plain user_a=1; }; in_side.KafkaServer { Scram ; }; KafkaServer { Plain user_b=2; };",
            "a=1|b=2",
        ),
        ("out.KafkaServer {}; in_side.KafkaServer {}; KafkaServer { Plain user_b=2; };", "b=2|"),
        ("OUT.KafkaServer { Plain user_a=1; }; gone.KafkaServer { Plain user_b=2; };", "|a=1 b=2"),
        ("KafkaClient { Plain user_a=1; }; Client { Plain user_b=\"${none}\"; };", "|"),
        ("KafkaServer { Plain user_a=\"<${P}>\"; };", "a=<filled>|a=<${P}>"),
    ] {
        let chosen = chosen(&[FILE], file);
        assert_eq!((told(&chosen).as_str(), &*chosen.faults), (wanted, &[][..]), "{file}");
    }
    let file = "KafkaServer { Plain user_a=1; };";
    assert_eq!(told(&chosen(&[FILE, "sasl.enabled.mechanisms=SCRAM-SHA-512"], file)), "|a=1");
    assert_eq!(told(&chosen(&[FILE, "sasl.enabled.mechanisms="], file)), "a=1|");
}

#[test]
fn properties_give_kafkas_logins() {
    let file = "out.KafkaServer { Plain user_f=1; };";
    for (line, wanted) in [
        ("listener.name.out.plain.sasl.jaas.config=Plain user_a=old user_a=new;", "a=new|a=old f=1"),
        ("listener.name.out.scram-sha-256.sasl.jaas.config=Scram username=a password=1;", "f=1|a=1"),
        ("listener.name.out.scram-sha-256.sasl.jaas.config=Plain user_a=1;", "f=1|a=1"),
        ("listener.name.out.sasl.jaas.config=Plain user_a=1;", "f=1|a=1"),
        ("sasl.jaas.config=Plain user_a=1;", "f=1|a=1"),
        (
            "KAFKA_LISTENER_NAME_OUT_PLAIN_SASL_JAAS_CONFIG=Plain \\\n user_a=\"\\\\\\\\\\u0041\";",
            "a=\\A|f=1",
        ),
    ] {
        let chosen = chosen(&[FILE, line], file);
        assert_eq!((told(&chosen).as_str(), &*chosen.faults), (wanted, &[][..]), "{line}");
    }
}

#[test]
fn what_cannot_be_followed_is_a_fault_and_creates_nobody() {
    let check = |chosen: Chosen, words: &str| {
        let faults = chosen.faults.concat();
        assert!(
            faults.contains(words) && !faults.contains("hunter2") && chosen.users.is_empty(),
            "{words}: {chosen:?}"
        );
        assert!(chosen.unused.iter().any(|d| d.name == "a"), "{words}");
    };
    for (file, words) in [
        ("KafkaServer { Plain user_a=\"x${hunter2}\"; };", "-DNAME"),
        ("KafkaServer { Plain user_a=\"${env:hunter2}\"; };", "-DNAME"),
        ("KafkaServer { Plain user_a=hunter2; }; KafkaServer { Plain user_b=2; };", "twice"),
        ("Plain user_a=hunter2;", "outside of a section"),
        ("KafkaServer { Plain user_a=hunter2; }; out.KafkaServer { Plain user_a=2; };", "two passwords"),
    ] {
        check(chosen(&[FILE], file), words);
    }
    for (line, words) in [
        ("listener.name.out.plain.sasl.jaas.config=Plain user_a=\"${hunter2}\";", "placeholder"),
        (
            "listener.name.out.plain.sasl.jaas.config=Plain user_a=hunter2; Plain user_b=2;",
            "one login module",
        ),
        ("sasl.jaas.config=Plain user_a=hunter2;", "only behind listener.name"),
    ] {
        check(chosen(&[line], ""), words);
    }
}

#[test]
fn lipnos_own_entry_counts_under_any_key_and_its_file_of_users_counts_most() {
    let lines = spelled(&format!(
        "{LISTENERS}\nsasl.jaas.config=Plain user_a=1 user_b=2; Scram username=c password=3;"
    ));
    let first = BrokerConfig::from_values(properties::parse(&lines)).unwrap().security.first_users;
    let with = |password: &str| first.choose(None, vec![("a".into(), Secret::new(password))]);
    assert_eq!(told(&with("real")), "a=real b=2|a=1 c=3");
    assert_eq!(told(&with("1")), "a=1 b=2|c=3");
    assert_eq!(
        (told(&with("${env:A}")).as_str(), with("${env:A}").faults.len()),
        ("b=2|a=${env:A} a=1 c=3", 1)
    );
}

#[test]
fn bitnamis_users() {
    let clients = ["KAFKA_CLIENT_USERS=a,b", "KAFKA_CLIENT_PASSWORDS=1; 2", "KAFKA_INTER_BROKER_PASSWORD=3"];
    let with = |more: &[&str]| chosen(&[&clients, more].concat(), "KafkaServer { Plain user_f=4; };");
    assert_eq!(told(&with(&[])), "a=1 b=2|");
    assert_eq!(told(&with(&["KAFKA_CFG_INTER_BROKER_LISTENER_NAME=IN_SIDE"])), "a=1 b=2 user=3|");
    assert_eq!(told(&with(&[FILE, "sasl.enabled.mechanisms=PLAIN"])), "f=4|");
    assert!(with(&["KAFKA_CLIENT_USERS=a"]).faults.concat().contains("has 1 names"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "5,6\n").unwrap();
    assert_eq!(told(&with(&[&format!("KAFKA_CLIENT_PASSWORDS_FILE={}", file.path().display())])), "a=5 b=6|");
}

#[test]
fn bitnamis_demand_for_certificates() {
    use ClientAuth::{None, Requested, Required};
    let both = "listeners=SSL://h:1,SASL_SSL://h:2\nssl.keystore.location=/k.pem";
    let trust = "KAFKA_CFG_SSL_TRUSTSTORE_LOCATION=/ca.pem";
    for (line, wanted) in [
        ("", [Required, None]),
        ("KAFKA_TLS_CLIENT_AUTH=none", [None, None]),
        ("KAFKA_TLS_CLIENT_AUTH=requested", [Requested, None]),
        ("KAFKA_TLS_SASL_SSL_CLIENT_AUTH=required", [Required, Required]),
        ("KAFKA_CFG_SSL_CLIENT_AUTH=none", [None, None]),
    ] {
        let s = config(&[both, trust, line]).security;
        assert_eq!([0, 1].map(|at| s.listeners[at].tls.as_ref().unwrap().client_auth), wanted, "{line}");
    }
    let faults = |line| config(&[both, line]).security.first_users.faults.concat();
    assert_eq!(faults("KAFKA_NODE_ID=1"), "");
    assert!(faults("KAFKA_CFG_NODE_ID=1").contains("no ssl.truststore.location"));
    assert!(faults("KAFKA_TLS_CLIENT_AUTH=yes").contains("must be none, requested or required"));
}
