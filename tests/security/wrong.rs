//! Checks seven guarantees twice each: a broker keeps the guarantee, and a broker with one rule wrong on purpose is caught.
//!
//! Invariant: only a violated guarantee is an `Err`. Any other failure panics, so it cannot be mistaken for a detection.

use crate::cves::code;
use lipno_tests::client::requests::{batch, fetch, produce};
use lipno_tests::client::{Client, PATIENCE};
use lipno_tests::secure::{Acl, On, Op, SCRAM_256, Scram, Secured, password_of, tls_of};
use lipno_tests::wait::until;
use protocol::message::k00_produce::ProduceRequest;
use protocol::message::k01_fetch::FetchRequest;
use std::time::Duration;
use wrong::Rule;

/// How long a broker that is expected to hang gets for an answer.
const HANGS: Duration = Duration::from_secs(2);
const TOPIC: On<'static> = On::Topic("t");

/// Checks a promise at a broker that has the topic `t`; an answer may take as long as the duration.
type Check = fn(&Secured, Duration) -> Result<(), String>;

const CHECKS: [(Rule, Check); 7] = [
    (Rule::AllowBeatsDeny, a_denial_wins),
    (Rule::DenyOfReadHidesDescribe, a_denial_implies_nothing),
    (Rule::DecisionOutlivesEpoch, an_open_connection_loses_its_right),
    (Rule::ResumedSessionKeepsCertificate, a_revoked_certificate_resumes_no_session),
    (Rule::NonceNotCompared, a_proof_needs_the_servers_nonce),
    (Rule::ParkedFetchNotJudged, a_waiting_fetch_loses_its_right),
    (Rule::WakeUpLostInTls, the_last_bytes_of_a_burst_are_read),
];

fn broker(wrong: Option<Rule>) -> Secured {
    let mut s = Secured::planned(&["listener.name.mutual.ssl.crl.location={dir}/crl.pem"]);
    s.write("crl.pem", &s.ca.revoke(&[]));
    s.spec.env.extend(wrong.map(|rule| ("CRASH_TEST_WRONG", format!("{rule:?}").into())));
    s.run().unwrap();
    s.admin().create_topic("t", 1, &[]).unwrap();
    s
}

#[test]
fn the_broker_keeps_each_promise() {
    for (rule, check) in CHECKS {
        assert_eq!(check(&broker(None), PATIENCE), Ok(()), "the check for {rule:?}");
    }
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build has no wrong rules")]
fn each_wrong_rule_is_found() {
    assert_eq!(CHECKS.map(|(rule, _)| rule), Rule::SECURITY);
    for (rule, check) in CHECKS {
        // Two of them show only in some orders of events, which a client cannot force.
        let found = (0..10).find_map(|_| check(&broker(Some(rule)), HANGS).err());
        println!("{rule:?}: {}", found.unwrap_or_else(|| panic!("{rule:?} was not found")));
    }
}

fn is(what: &str, got: i16, due: i16) -> Result<(), String> {
    if got == due { Ok(()) } else { Err(format!("{what} is answered with {got} instead of {due}")) }
}

fn a_denial_wins(s: &Secured, _: Duration) -> Result<(), String> {
    s.admin()
        .create_acls(&[Acl::allow("ann", Op::Read, TOPIC), Acl::deny("*", Op::All, On::Topic("*"))])
        .unwrap();
    is("a denied fetch", code(s.user("ann").read_all("t")), 29)
}

fn a_denial_implies_nothing(s: &Secured, _: Duration) -> Result<(), String> {
    s.admin().create_acls(&[Acl::allow("ann", Op::Write, TOPIC), Acl::deny("ann", Op::Read, TOPIC)]).unwrap();
    is("a writer's Metadata", s.user("ann").metadata(Some(&["t"])).unwrap().topics[0].error_code, 0)
}

fn an_open_connection_loses_its_right(s: &Secured, _: Duration) -> Result<(), String> {
    let (mut ann, right) = (s.user("ann"), [Acl::allow("ann", Op::Write, TOPIC)]);
    s.admin().create_acls(&right).unwrap();
    ann.write_one("t", b"allowed").unwrap();
    s.admin().delete_acls(&right).unwrap();
    is("the next produce", code(ann.write_one("t", b"too late")), 29)
}

fn a_revoked_certificate_resumes_no_session(s: &Secured, _: Duration) -> Result<(), String> {
    let ann = s.ca.client("ann");
    let is_served = |tls: &_| Client::connect(s.mutual).encrypt(tls).is_ok_and(|mut c| c.is_served());
    let sessions: Vec<_> = rustls::ALL_VERSIONS.iter().map(|v| tls_of(&[v], &s.ca.pem, Some(&ann))).collect();
    assert!(sessions.iter().all(is_served));
    s.write("crl.pem", &s.ca.revoke(&[&ann]));
    s.hang_up();
    until("a new session is refused", || !is_served(&s.ca.tls(Some(&ann))));
    assert!(is_served(&s.ca.tls(Some(&s.ca.client("bob")))));
    if sessions.iter().any(is_served) { Err("a revoked certificate is served".into()) } else { Ok(()) }
}

fn a_proof_needs_the_servers_nonce(s: &Secured, _: Duration) -> Result<(), String> {
    s.user("ann");
    let (mut c, scram) = (s.stranger(), Scram::new(SCRAM_256, "ann", &password_of("ann")));
    c.handshake(SCRAM_256).unwrap();
    let challenge = c.authenticate(scram.first().as_bytes()).unwrap().auth_bytes;
    let (last, _) = scram.last_with_nonce(&String::from_utf8_lossy(&challenge), "another");
    is("a proof with another nonce", code(c.authenticate(last.as_bytes())), 58)
}

fn a_waiting_fetch_loses_its_right(s: &Secured, _: Duration) -> Result<(), String> {
    let (mut admin, mut ann, right) = (s.admin(), s.user("ann"), [Acl::allow("ann", Op::Read, TOPIC)]);
    for offset in 0..10 {
        admin.create_acls(&right).unwrap();
        ann.submit(&FetchRequest { max_wait_ms: 100_000, ..fetch("t", offset) }).unwrap();
        admin.delete_acls(&right).unwrap();
        admin.write_one("t", b"confidential").unwrap();
        let answer = ann.receive::<FetchRequest>().unwrap();
        is("a fetch that waited", answer.responses[0].partitions[0].error_code, 29)?;
        assert!(!format!("{answer:?}").contains("confidential"));
    }
    Ok(())
}

/// Requests of many sizes, so that some end where TLS has more text than the connection's buffer takes.
fn the_last_bytes_of_a_burst_are_read(s: &Secured, patience: Duration) -> Result<(), String> {
    s.admin().create_acls(&[Acl::allow("CN=ann", Op::Write, TOPIC)]).unwrap();
    let mut ann = s.certified(&s.ca.client("ann")).unwrap();
    ann.stream.set_read_timeout(Some(patience)).unwrap();
    for size in (1..140_000).step_by(3001) {
        let burst = [size, 1].map(|size| produce("t", 0, batch(&[&vec![b'x'; size]]), 1));
        burst.iter().for_each(|request| ann.submit(request).unwrap());
        for _ in &burst {
            match ann.receive::<ProduceRequest>() {
                Err(e) if e.is_timeout() => return Err(format!("no answer after a record of {size} bytes")),
                answer => assert_eq!(answer.unwrap().responses[0].partition_responses[0].error_code, 0),
            }
        }
    }
    Ok(())
}
