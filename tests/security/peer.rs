//! Encryption between brokers, seen from a proxy between them, and certificates on the peer port.

use crate::brokers::{ALL, Brokers, eventually};
use crate::middle::{Middle, Way};
use crate::peer_strangers::call;
use lipno_tests::client::Client;
use lipno_tests::harness::cluster::SECRET;
use lipno_tests::secure::{Authority, Identity, password_of};

const TOPIC: &str = "the-topic-of-payments";
const RECORD: &str = "the content of a record ";
const USER: &str = "the-name-of-a-user";
/// A word of each thing that brokers tell each other: metadata, records, users, and rows of the audit log.
const TOLD: [&str; 4] = [TOPIC, RECORD, USER, "resource_type"];

/// Makes the running brokers exchange all of `TOLD`.
fn work(b: &Brokers) {
    let up = b.cluster.up();
    let all_in_sync = up.len().to_string();
    b.insist(&[2], |c| c.ensure_topic(TOPIC, 1, &up, &[("min.insync.replicas", &all_in_sync)]));
    b.insist(&[2], |c| c.set_user(USER, &password_of(USER)));
    for times in [1, 40_000, 700, 40_000] {
        b.insist(&up, |c| c.write_one(TOPIC, RECORD.repeat(times).as_bytes()));
    }
    up.iter().for_each(|id| drop(b.login(*id, USER)));
    eventually("every broker's rows", || {
        let rows = crate::audit::in_topic(b);
        let has =
            |id: &i32| rows.iter().any(|r| r["broker"] == *id && r["principal"] == format!("User:{USER}"));
        if up.iter().all(has) { Ok(()) } else { Err(format!("{rows:?}")) }
    });
}

#[track_caller]
fn learned_nothing(middle: &Middle) {
    assert!(middle.bytes() > 80_000 * RECORD.len(), "the records went another way");
    for text in TOLD.into_iter().chain([SECRET, "Heartbeat"]) {
        assert!(!middle.saw(text), "{text}");
    }
}

/// The last words of broker 2, which must not start.
#[track_caller]
fn refused(b: &Brokers) -> String {
    let mut process = b.cluster[2].ports.of(b.cluster[2].spec.clone()).start().unwrap().process;
    assert_eq!(process.wait_exit().unwrap().code(), Some(1));
    process.log_end()
}

/// This also shows that the proxy finds what the other tests say is not there.
#[test]
fn on_loopback_nothing_is_encrypted_unless_one_of_two_demands_it() {
    for demands in [None, Some(1), Some(2)] {
        let mut b = Brokers::planned(2, &[]);
        demands.into_iter().for_each(|id| b.set(id, "peer.tls=true"));
        let middle = Middle::before(&mut b, 2, false);
        b.cluster.start(&[1, 2]).unwrap();
        work(&b);
        if demands.is_some() {
            learned_nothing(&middle);
        } else {
            assert_eq!(TOLD.map(|text| middle.saw(text)), [true; 4]);
            assert!(middle.saw("Heartbeat") && !middle.saw(SECRET) && !middle.saw(&password_of(USER)));
        }
    }
}

#[test]
fn off_loopback_a_proxy_reads_nothing_through_a_failover() {
    let mut b = Brokers::planned(3, &[]);
    let middle = Middle::before(&mut b, 3, true);
    b.heal();
    work(&b);
    b.cluster.kill(&[1]).unwrap();
    b.insist(&[2], |c| c.ensure_topic("later", 1, &ALL, &[]));
    b.insist(&[2, 3], |c| c.write_one("later", RECORD.as_bytes()));
    b.heal();
    learned_nothing(&middle);
    assert!(!middle.saw(b.cluster.status(1).unwrap()["cluster_id"].as_str().unwrap()));
}

#[test]
fn a_proxy_that_opens_tls_gets_no_further_than_the_hello() {
    let mut b = Brokers::planned(2, &["peer.tls=true"]);
    let middle = Middle::before(&mut b, 2, false);
    middle.turn(Way::OpensTls);
    b.cluster.start(&[1]).unwrap();
    let said = refused(&b);
    assert!(said.contains("let no proxy between them open TLS"), "{said}");
    assert!(middle.saw("\"Join\"") && !middle.saw("Admitted"));
    middle.turn(Way::Passes);
    b.cluster.start(&[2]).unwrap();
    work(&b);
    learned_nothing(&middle);
}

#[test]
fn a_proxy_cannot_talk_members_out_of_tls() {
    let mut b = Brokers::planned(2, &[]);
    let middle = Middle::before(&mut b, 2, true);
    b.cluster.start(&[1, 2]).unwrap();
    b.cluster.kill(&[2]).unwrap();
    middle.turn(Way::BlocksTls);
    b.cluster.spawn(2).unwrap();
    b.says(2, "instead of answering TLS");
    assert!(middle.saw_only_tls());
}

#[test]
fn off_loopback_clear_text_is_heard_only_if_tls_is_switched_off() {
    let mut b = Brokers::planned(1, &[]);
    let _middle = Middle::before(&mut b, 1, true);
    b.cluster.start(&[1]).unwrap();
    let verdict = |b: &Brokers| call(b.cluster[1].ports.peer, SECRET, true).1;
    assert_eq!(verdict(&b), None);
    b.cluster.kill(&[1]).unwrap();
    b.set(1, "peer.tls=false");
    b.cluster.start(&[1]).unwrap();
    assert_eq!(verdict(&b).unwrap()["Ok"]["broker"], 1);
}

/// Gives a broker mutual TLS, with a certificate of `issuer` for its own address.
fn certify(b: &mut Brokers, id: i32, issuer: &Authority, trusted: &Authority) -> Identity {
    let me = issuer.server(&[&b.cluster[id].ports.peer.ip().to_string()]);
    for (store, text) in [("truststore", trusted.pem.clone()), ("keystore", me.pem())] {
        let path = b.write(&format!("{store}-{id}.pem"), &text);
        b.set(id, &format!("listener.name.peer.ssl.{store}.location={}", path.display()));
    }
    b.set(id, "listener.name.peer.ssl.client.auth=required");
    me
}

#[test]
fn certificates_are_checked_both_ways_and_change_without_a_restart() {
    let mut b = Brokers::planned(2, &[]);
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let kept_out = |b: &mut Brokers, words| {
        b.cluster.spawn(2).unwrap();
        b.says(2, words);
        b.cluster.kill(&[2]).unwrap();
    };
    certify(&mut b, 1, &old, &old);
    b.cluster.start(&[1]).unwrap();
    kept_out(&mut b, "does not accept this broker's certificate");
    certify(&mut b, 2, &new, &old);
    kept_out(&mut b, "does not accept this broker's certificate");
    let second = certify(&mut b, 2, &new, &new);
    kept_out(&mut b, "is not from a CA of this broker's trust store");
    assert_eq!(b.cluster.status(1).unwrap()["brokers"].as_array().unwrap().len(), 1);

    let first = certify(&mut b, 1, &new, &new);
    b.cluster.process(1).unwrap().signal(rustix::process::Signal::HUP).unwrap();
    b.cluster.start(&[2]).unwrap();
    work(&b);
    let peer = b.cluster[1].ports.peer;
    let client = Client::connect(peer).encrypt_for(&new.tls(Some(&second)), &peer.ip().to_string()).unwrap();
    assert_eq!(client.tls.unwrap().peer_certificates().unwrap()[0].to_vec(), first.der);
}

#[test]
fn a_certificate_must_name_the_host_and_does_not_replace_the_secret() {
    let (mut b, ca) = (Brokers::planned(2, &[]), Authority::new("ca"));
    let middle = Middle::before(&mut b, 2, false);
    certify(&mut b, 1, &ca, &ca);
    certify(&mut b, 2, &ca, &ca);
    b.cluster.start(&[1]).unwrap();
    b.cluster.spawn(2).unwrap();
    b.says(2, "its certificate is refused");
    b.cluster.kill(&[2]).unwrap();
    b.set(2, "ssl.endpoint.identification.algorithm=");
    b.cluster[2].spec.env.push(("LIPNO_CLUSTER_SECRET", "the secret of another cluster".into()));
    let said = refused(&b);
    assert!(said.contains("different secrets") && middle.saw_only_tls(), "{said}");
}
