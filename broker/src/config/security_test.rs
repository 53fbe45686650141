//! What the configs of encryption, logins and rights mean.

use super::BrokerConfig;
use super::security::AUTHORIZER;
use super::source::properties;
use crate::security::login::Mechanism;
use crate::security::tls::ClientAuth;
use metadata::AclWish;

const THREE: &str = "listeners=IN_SIDE://h:1,OUT://h:2,SSL://h:3
    listener.security.protocol.map=IN_SIDE:SASL_PLAINTEXT,OUT:SASL_SSL
    ssl.keystore.location=/k.pem
    ssl.truststore.location=/ca.pem";

fn config(lines: &[&str]) -> Result<BrokerConfig, String> {
    BrokerConfig::from_values(properties::parse(&lines.join("\n"))).map_err(|e| e.to_string())
}

#[test]
fn a_listeners_own_value_wins() {
    let c = config(&[
        THREE,
        "connections.max.reauth.ms=1",
        "listener.name.in.side.connections.max.reauth.ms=2",
        "listener.name.in_side.scram-sha-512.connections.max.reauth.ms=3",
        "listener.name.out.sasl.enabled.mechanisms=plain",
    ])
    .unwrap();
    let reauth = |name| c.security.listener(name).unwrap().sasl.clone().unwrap().reauth_ms;
    let named = |name| Mechanism::named(name).unwrap();
    assert_eq!(reauth("OUT"), [(Mechanism::Plain, 1)]);
    assert_eq!(reauth("IN_SIDE"), [(named("SCRAM-SHA-256"), 2), (named("SCRAM-SHA-512"), 3)]);
    assert_eq!(c.remarks, [""; 0]);
}

#[test]
fn clients_with_passwords_need_certificates_only_if_their_listener_says_so() {
    let auth = |line| {
        let s = config(&[THREE, "http.listeners=https://h:4", line]).unwrap().security;
        [&s.listeners[1].tls, &s.listeners[2].tls, &s.http_tls]
            .map(|tls| tls.as_ref().unwrap().client_auth == ClientAuth::Required)
    };
    assert_eq!(auth("ssl.client.auth=required"), [false, true, false]);
    assert_eq!(auth("listener.name.out.ssl.client.auth=required"), [true, false, false]);
    assert_eq!(auth("listener.name.http.ssl.client.auth=required"), [false, false, true]);
}

#[test]
fn the_peer_port_keeps_its_name_where_it_is_kafkas_controller_listener() {
    let kafkas = "listeners=PLAINTEXT://h:1,CONTROLLER://h:2
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@h:2,2@i:2,3@j:2
        node.id=1
        listener.name.peer.ssl.client.auth=required
        listener.name.peer.ssl.truststore.location=/ca.pem";
    for (protocol, name) in [("PLAINTEXT", "peer"), ("SSL", "controller"), ("SASL_SSL", "peer")] {
        let map = format!("listener.security.protocol.map=CONTROLLER:{protocol}");
        let c =
            config(&[kafkas, &map, &format!("listener.name.{name}.ssl.keystore.location=/k.pem")]).unwrap();
        let auth = c.security.peer_certificates.map(|tls| tls.client_auth);
        assert_eq!(auth, Some(ClientAuth::Required), "{protocol}: {:?}", c.remarks);
    }
}

#[test]
fn no_setting_is_passed_over_in_silence() {
    for (line, word) in [
        ("ssl.client.aut=required", "did you mean 'ssl.client.auth'"),
        ("listener.name.out.ssl.client.aut=required", "unknown config"),
        ("principal.builder.class=com.example.Builder", "no JVM"),
        ("listener.name.out.plain.sasl.server.callback.handler.class=com.example.Ldap", "no JVM"),
        ("sasl.enabled.mechanisms=GSSAPI", "Lipno has PLAIN"),
        ("sasl.enabled.mechanisms=PLAIN,SCRAM", "Lipno has PLAIN"),
        ("listener.name.out.connections.max.reauth.ms=soon", "whole number"),
        ("super.users=admin", "User:NAME"),
        ("super.users=User:a,User:b", "semicolons"),
        ("authorizer.class.name=com.example.Ranger", AUTHORIZER),
        ("lake.catalog.client.config=credentials", "keys to all tables"),
        ("listener.security.protocol.map=OUT:TLS", "SASL_SSL"),
        ("listener.name.peer.ssl.client.auth=required\npeer.tls=false", "set up for TLS"),
    ] {
        let why = config(&[THREE, line]).unwrap_err();
        assert!(why.contains(word), "{line}: {why}");
    }
    let remarks = |lines: &[&str]| config(lines).unwrap().remarks.concat();
    assert!(remarks(&[THREE, "listener.name.otu.ssl.client.auth=required"]).contains("listener.name.otu"));
    assert!(remarks(&[THREE, "sasl.enabled.mechanisms=PLAIN,GSSAPI"]).contains("does not offer GSSAPI"));
    assert!(
        remarks(&["ssl.keystore.location=/k", "principal.builder.class=a.B"])
            .contains("ssl.keystore.location")
    );
}

#[test]
fn acls_are_on_where_somebody_means_them() {
    let wish = |lines: &[&str]| config(lines).unwrap().security.acls;
    assert_eq!(wish(&[THREE]), AclWish::Unsaid);
    assert_eq!(wish(&["super.users=User:a"]), AclWish::Unsaid);
    assert_eq!(wish(&[THREE, "super.users=User:a", "authorizer.class.name="]), AclWish::Off);
    assert!(matches!(wish(&[&format!("authorizer.class.name={AUTHORIZER}")]), AclWish::On(_)));
    let AclWish::On(settings) = wish(&[THREE, "super.users=User:a; User:CN=b,O=c;"]) else { panic!("off") };
    assert_eq!(Vec::from_iter(settings.super_users), ["User:CN=b,O=c", "User:a"]);
}

#[test]
fn the_http_port_is_no_side_door() {
    let is_required = |lines: &[&str]| config(lines).unwrap().security.http_login_required;
    assert!(!is_required(&[]) && !is_required(&[THREE]));
    assert!(
        is_required(&[THREE, "ssl.client.auth=required"])
            && is_required(&[THREE, "http.listeners=https://h:4"])
    );
    assert!(!is_required(&[THREE, "ssl.client.auth=required", "http.login.required=false"]));
}

#[test]
fn open_ports_are_named_with_both_ways_out() {
    let check = |lines: &[&str]| config(lines).unwrap().check_exposure();
    let (others, refuse) =
        ("http.listeners=:4\npeer.listener=h:5\npeer.tls=false", "listeners.insecure=refuse");
    assert_eq!(check(&[refuse, "http.listeners=localhost:1", "peer.listener=h:5"]), Ok(None));
    let warning = check(&[THREE, others]).unwrap().unwrap();
    let allow = "listeners.insecure.allow=IN_SIDE,SSL,HTTP,PEER";
    for words in ["IN_SIDE://h:1 without encryption,", "SSL://h:3 without a login", "lipno secure", allow] {
        assert!(warning.contains(words), "{warning}");
    }
    assert!(check(&[THREE, others, refuse]).unwrap_err().ends_with(&warning));
    assert_eq!(check(&[THREE, others, refuse, allow]), Ok(None));
}

#[test]
fn no_text_of_the_configs_has_a_password() {
    let jaas = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"hunter2\";";
    let own = format!("listener.name.out.plain.{jaas}\nlistener.name.none.ssl.keystore.key=hunter2");
    let c = config(&[
        THREE,
        jaas,
        &own,
        "ssl.key.password=hunter2",
        "listener.name.out.ssl.key.password=hunter2",
    ])
    .unwrap();
    assert!(!format!("{c:?}").contains("hunter2"));
    assert_eq!(c.security.first_users.choose(None, Vec::new()).users["a"].reveal(), b"hunter2");
}
