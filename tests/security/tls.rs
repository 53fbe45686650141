//! TLS on Kafka's listeners of a running broker: bytes of any size, files that change, and clients that never log in.

use lipno_tests::client::requests::{batch, fetch, metadata, produce};
use lipno_tests::client::{Client, encode, framed};
use lipno_tests::secure::{Authority, Identity, Secured, tls_of};
use lipno_tests::wait::until;
use protocol::message::k01_fetch::FetchRequest;
use rustls::HandshakeKind;
use rustls::version::{TLS12, TLS13};
use std::io::Write;
use std::time::{Duration, SystemTime};

const HOSTS: &[&str] = &["localhost", "127.0.0.1"];
const ALL_MAY: &str = "allow.everyone.if.no.acl.found=true";

fn logs(s: &Secured, words: &str) {
    until(words, || s.log().contains(words));
}

fn measures(s: &Secured, line: &str) {
    until(line, || {
        let mut http = Client::connect(s.http);
        http.send(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        String::from_utf8_lossy(&http.drain()).contains(line)
    });
}

fn shows(s: &Secured, identity: &Identity) -> bool {
    *s.stranger().tls.unwrap().peer_certificates().unwrap()[0] == identity.der
}

fn gets_in(s: &Secured, me: &Identity) -> bool {
    s.certified(me).is_ok_and(|mut c| c.is_served())
}

fn value(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i % 251) as u8).collect()
}

#[test]
fn records_of_any_size_come_back_also_when_memory_is_short() {
    for memory in ["queued.max.request.bytes=-1", "queued.max.request.bytes=1024"] {
        let s = Secured::start(&[ALL_MAY, memory, "socket.send.buffer.bytes=65536"]);
        for (topic, version) in [("old", &TLS12), ("new", &TLS13)] {
            let tls = tls_of(&[version], &s.ca.pem, Some(&s.ca.client("a")));
            let mut c = Client::connect(s.mutual).encrypt(&tls).unwrap();
            c.create_topic(topic, 1, &[]).unwrap();
            let values = [1, 16_384, 0, 65_500, 700_000, 5, 114_688, 100].map(value);
            let frames =
                values.iter().map(|v| framed(&encode(0, 9, 1, None, &produce(topic, 0, batch(&[v]), -1))));
            c.send(&frames.collect::<Vec<_>>().concat());
            assert!(values.iter().all(|_| c.read_frame().is_some()));
            if version == &TLS13 {
                c.tls.as_mut().unwrap().refresh_traffic_keys().unwrap();
            }
            assert!(c.read_all(topic).unwrap() == values, "{topic} with {memory}");
        }
    }
}

#[test]
fn the_last_bytes_in_either_direction_are_not_lost() {
    let s = Secured::start(&[ALL_MAY, "socket.send.buffer.bytes=65536"]);
    let (me, large) = (s.ca.client("a"), value(900_000));
    s.admin().create_topic("t", 1, &[]).unwrap();
    let mut leaving = s.certified(&me).unwrap();
    leaving.send_request(0, 9, &produce("t", 0, batch(&[&large]), 0));
    drop(leaving);
    until("the batch without acks", || s.admin().read_all("t").unwrap() == [large.clone()]);

    let mut c = s.certified(&me).unwrap();
    let request = framed(&encode(1, 12, 1, None, &fetch("t", 0)));
    c.send(&[&request.repeat(8)[..], &[0xff; 4]].concat());
    assert!((0..8).all(|_| c.read_frame().unwrap().len() > large.len()));
    c.assert_closed("a negative length");
    assert!(c.tls.unwrap().process_new_packets().unwrap().peer_has_closed());

    drop(c.stream);

    // One that goes while its answers are on their way leaves nothing behind.
    let mut gone = s.certified(&me).unwrap();
    gone.send(&request.repeat(50));
    gone.read_frame().unwrap();
    drop(gone);
    measures(&s, "lipno_connections 0");
}

#[test]
fn a_record_may_come_byte_by_byte_but_not_changed() {
    let s = Secured::start(&[]);
    let mut c = s.certified(&s.ca.client("a")).unwrap();
    for is_changed in [false, true] {
        let (session, mut record) = (c.tls.as_mut().unwrap(), Vec::new());
        session.writer().write_all(&framed(&encode(3, 12, 1, None, &metadata(&[], false)))).unwrap();
        session.write_tls(&mut record).unwrap();
        record[12] ^= u8::from(is_changed);
        record.iter().for_each(|byte| c.stream.write_all(&[*byte]).unwrap());
        assert_eq!(c.read_frame().is_none(), is_changed);
    }
}

#[test]
fn a_good_certificate_replaces_the_old_one_and_a_bad_one_does_not() {
    let s = Secured::start(&[ALL_MAY]);
    let mut open = s.user("a");
    let new = s.ca.server(HOSTS);
    s.write("broker.pem", &new.pem());
    until("a reload without a signal", || shows(&s, &new));
    let bad = [
        (format!("{}{}", new.key, s.ca.server(HOSTS).certificate), "does not match"),
        (new.pem()[..400].to_string(), "cut off"),
        (s.ca.server(&["localhost"]).pem(), "not for 127.0.0.1"),
        (s.ca.client("other").pem(), "ssl.allow.dn.changes"),
        (
            s.ca.client_until("broker", SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 30)).pem(),
            "has expired",
        ),
    ];
    for (text, words) in bad {
        s.write("broker.pem", &text);
        s.hang_up();
        logs(&s, words);
        assert!(shows(&s, &new), "{words}");
    }
    measures(&s, "lipno_tls_reload_failed{listener=\"CLIENTS\"} 1");
    let newer = s.ca.server(&["localhost", "127.0.0.1", "more.test"]);
    s.write("broker.pem", &newer.pem());
    s.hang_up();
    measures(&s, "lipno_tls_reload_failed{listener=\"CLIENTS\"} 0");
    assert!(shows(&s, &newer) && open.is_served());
}

#[test]
fn a_revocation_ends_open_connections_even_while_the_key_store_is_bad() {
    let mut s = Secured::planned(&[ALL_MAY, "ssl.crl.location={dir}/crl.pem"]);
    s.write("crl.pem", &s.ca.revoke(&[]));
    s.run().unwrap();
    let (good, bad) = (s.ca.client("good"), s.ca.client("bad"));
    let [mut stays, mut idle, mut parked] = [&good, &bad, &bad].map(|me| s.certified(me).unwrap());
    idle.create_topic("t", 1, &[]).unwrap();
    assert!(parked.is_served());
    parked.send_request(1, 12, &FetchRequest { max_wait_ms: 600_000, min_bytes: 1, ..fetch("t", 0) });
    s.write("broker.pem", "");
    s.write("crl.pem", &s.ca.revoke(&[&bad]));
    s.hang_up();
    until("the revocation", || !gets_in(&s, &bad));
    stays.write_one("t", b"secret").unwrap();
    parked.assert_closed("its certificate is revoked");
    assert!(!idle.is_served());

    let next = Authority::new("the next CA");
    s.write("ca.pem", &next.pem);
    s.hang_up();
    until("the new trust store", || gets_in(&s, &next.client("new")));
    assert!(!stays.is_served());
}

#[test]
fn a_session_ends_with_its_certificate() {
    let s = Secured::start(&[]);
    let mut open = None;
    // On a busy machine a certificate can end before it was used.
    until("a session", || {
        open = s.certified(&s.ca.client_until("a", SystemTime::now() + Duration::from_secs(1))).ok();
        open.as_mut().is_some_and(Client::is_served)
    });
    until("its end", || !open.as_mut().unwrap().is_served());
    logs(&s, "its certificate has expired");
}

#[test]
fn only_sessions_without_client_certificates_are_resumed() {
    let s = Secured::start(&["listener.name.mutual.ssl.client.auth=requested"]);
    for version in [&TLS12, &TLS13] {
        for (address, second) in [(s.clients, HandshakeKind::Resumed), (s.mutual, HandshakeKind::Full)] {
            let tls = tls_of(&[version], &s.ca.pem, None);
            for kind in [HandshakeKind::Full, second] {
                let mut c = Client::connect(address).encrypt(&tls).unwrap();
                c.send_frame(&[0, 18, 0, 0, 0, 0, 0, 1, 0, 0]);
                assert!(c.read_frame().is_some());
                assert_eq!(c.tls.unwrap().handshake_kind(), Some(kind));
            }
        }
    }
    assert!(
        !gets_in(&s, &Authority::new("another CA").client("a")),
        "a certificate that is shown must be good"
    );
}

#[test]
fn the_wrong_protocol_is_named() {
    let s = Secured::start(&[]);
    let mut plain = Client::connect(s.clients);
    plain.send_request(3, 12, &metadata(&[], false));
    assert_eq!(plain.drain()[..2], [0x15, 0x03], "an alert, by which librdkafka knows the cause");
    logs(&s, "needs security.protocol=SSL or SASL_SSL");
    measures(&s, "lipno_tls_handshakes_failed_total{listener=\"CLIENTS\"} 1");
    assert!(Client::connect(s.clear).encrypt(&s.ca.tls(None)).is_err());
    logs(&s, "needs security.protocol=PLAINTEXT or SASL_PLAINTEXT");
}

#[test]
fn silent_strangers_keep_nobody_out_and_do_not_stay() {
    let mut s = Secured::start(&["max.connections=200"]);
    let mut known = [s.user("a"), s.certified(&s.ca.client("b")).unwrap()];
    assert!(known.iter_mut().all(Client::is_served));
    let mut silent: Vec<_> = (0..80).map(|i| Client::connect([s.clients, s.clear][i % 2])).collect();
    logs(&s, "too many connections have not logged in");
    silent.push(s.stranger());
    assert!(s.login("a").is_served());
    for c in &mut silent {
        c.stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        c.assert_closed("it did not log in");
    }
    assert!(known.iter_mut().all(Client::is_served));
    drop(known);
    s.stop();
}
