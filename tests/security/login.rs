//! SASL at a real broker: each mechanism in each form that clients use, refusals, and the ends of sessions.

use lipno_tests::client::{CallError, Client};
use lipno_tests::secure::{PLAIN, SCRAM_256, SCRAM_512, Scram, Secured, password_of};
use lipno_tests::wait::until;
use protocol::message::k17_sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::message::k18_api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

const ALL: [&str; 3] = [PLAIN, SCRAM_256, SCRAM_512];
const NO_DELAY: &str = "connection.failed.authentication.delay.ms=0";

fn code<T>(result: Result<T, CallError>) -> Option<i16> {
    result.err().expect("a failure").code().map(|code| code.0)
}

fn shaken(s: &Secured, mechanism: &str, version: i16) -> (Client, SaslHandshakeResponse) {
    let mut c = Client::connect(s.clear);
    let answer = c.call(17, version, &SaslHandshakeRequest { mechanism: mechanism.into() });
    (c, answer)
}

fn challenged(s: &Secured, scram: &Scram) -> (Client, String) {
    let (mut c, _) = shaken(s, SCRAM_256, 1);
    let challenge = c.authenticate(scram.first().as_bytes()).unwrap().auth_bytes;
    (c, String::from_utf8(challenge.to_vec()).unwrap())
}

#[test]
fn every_mechanism_lets_the_right_password_in_and_tells_others_nothing() {
    let s = Secured::start(&[NO_DELAY]);
    let (name, password) = ("Žofie=2C,x", " pass,wörd= ");
    s.admin().set_user(name, password).unwrap();
    for mechanism in ALL {
        for mut c in [s.stranger(), Client::connect(s.clear)] {
            assert_eq!(c.login(mechanism, name, password).unwrap(), 0);
            assert_eq!([code(c.handshake(mechanism)), code(c.authenticate(b"x"))], [Some(34); 2]);
            assert!(c.is_served());
        }
        let refusals = [(name, "wrong"), (name, ""), (password, name)].map(|(name, password)| {
            let mut c = s.stranger();
            let refusal = c.login(mechanism, name, password).unwrap_err();
            assert!(!c.is_served());
            assert_eq!(refusal.code().map(|code| code.0), Some(58));
            format!("{refusal:?}")
        });
        assert!(refusals.iter().all(|r| *r == refusals[0]), "{refusals:?}");
    }
    until("the log names the cause", || s.log().contains("failed: the password is wrong"));
    assert!(!s.log().contains("wörd"), "a password that was typed as the name is in the log");
}

#[test]
fn a_stranger_learns_only_versions_and_mechanisms() {
    let s = Secured::start(&["listener.name.clear.sasl.enabled.mechanisms=SCRAM-SHA-512"]);
    let mut c = s.stranger();
    let versions: ApiVersionsResponse = c.call(18, 0, &ApiVersionsRequest::default());
    // librdkafka tries SASL only if both begin at version 0.
    assert!(
        [17, 36].iter().all(|key| versions.api_keys.iter().any(|a| a.api_key == *key && a.min_version == 0))
    );
    assert!(!c.is_served());
    assert!(!shaken(&s, SCRAM_512, 1).0.is_served());
    let (mut c, answer) = shaken(&s, PLAIN, 1);
    assert_eq!((answer.error_code, answer.mechanisms), (33, vec![SCRAM_512.into()]));
    c.assert_closed("the listener lacks the mechanism");
}

#[test]
fn old_clients_log_in() {
    let s = Secured::start(&[NO_DELAY]);
    s.admin().set_user("a", "b").unwrap();
    let bare = |c: &mut Client, token: &str| {
        c.send_frame(token.as_bytes());
        c.read_frame().map(|f| String::from_utf8(f.to_vec()).unwrap())
    };
    for (token, answer) in [("\0a\0b", Some("")), ("a\0a\0b", Some("")), ("\0a\0c", None)] {
        let (mut c, _) = shaken(&s, PLAIN, 0);
        assert_eq!(bare(&mut c, token).as_deref(), answer);
        assert_eq!(c.is_served(), answer.is_some());
    }
    let (scram, (mut c, _)) = (Scram::new(SCRAM_256, "a", "b"), shaken(&s, SCRAM_256, 0));
    let (last, due) = scram.last(&bare(&mut c, &scram.first()).unwrap());
    assert_eq!(bare(&mut c, &last), Some(due));
    assert!(c.is_served());
    for version in 0..=2 {
        let (mut c, _) = shaken(&s, PLAIN, 1);
        let answer: SaslAuthenticateResponse =
            c.call(36, version, &SaslAuthenticateRequest { auth_bytes: "\0a\0b".into() });
        assert!(answer.error_code == 0 && c.is_served());
    }
    // librdkafka before 2.6.1 repeats its own nonce. Nothing else may stand there.
    for (front, is_taken) in
        [(scram.nonce.clone(), true), (scram.nonce.repeat(2), false), ("x".into(), false)]
    {
        let (mut c, challenge) = challenged(&s, &scram);
        let nonce = front + challenge[2..].split(',').next().unwrap();
        assert_eq!(c.authenticate(scram.last_with_nonce(&challenge, &nonce).0.as_bytes()).is_ok(), is_taken);
    }
}

#[test]
fn a_recorded_login_cannot_be_played_again() {
    let s = Secured::start(&[]);
    s.admin().set_user("a", "b").unwrap();
    let scram = Scram::new(SCRAM_256, "a", "b");
    let (mut c, challenge) = challenged(&s, &scram);
    let (last, _) = scram.last(&challenge);
    c.authenticate(last.as_bytes()).unwrap();
    assert_eq!(code(challenged(&s, &scram).0.authenticate(last.as_bytes())), Some(58));
}

#[test]
fn users_and_the_salts_of_unknown_ones_outlive_a_restart() {
    let mut s = Secured::start(&[]);
    s.user("ann");
    let salt = |s: &Secured| {
        challenged(s, &Scram::new(SCRAM_256, "nobody", "p")).1.split_once(',').unwrap().1.to_string()
    };
    let before = salt(&s);
    s.kill();
    s.run().unwrap();
    assert_eq!(salt(&s), before);
    assert!(s.login("ann").is_served());
}

#[test]
fn a_session_is_renewed_only_by_its_own_user_and_mechanism() {
    let s = Secured::start(&[
        NO_DELAY,
        "connections.max.reauth.ms=3600000",
        "listener.name.clear.connections.max.reauth.ms=1",
    ]);
    let (ann, bob) = (password_of("ann"), password_of("bob"));
    s.user("bob");
    assert_eq!(code(s.user("ann").handshake(PLAIN)), None);
    for mechanism in ALL {
        for (name, password) in [("bob", &bob), ("ann", &bob)] {
            let mut c = s.stranger();
            for _ in 0..3 {
                assert_eq!(c.login(mechanism, "ann", &ann).unwrap(), 3_600_000);
                assert!(c.is_served());
            }
            assert_eq!(code(c.login(mechanism, name, password)), Some(58));
            assert!(!c.is_served());
        }
    }
    let [mut idle, mut busy] = [(); 2].map(|()| Client::connect(s.clear));
    for c in [&mut idle, &mut busy] {
        assert_eq!(c.login(PLAIN, "ann", &ann).unwrap(), 1);
    }
    until("the session ends", || !busy.is_served());
    assert_eq!(idle.login(PLAIN, "ann", &ann).unwrap(), 1);
}

#[test]
fn a_new_password_or_a_deletion_ends_the_sessions_of_that_user() {
    let s = Secured::start(&[NO_DELAY]);
    let (mut admin, mut bystander) = (s.admin(), s.user("bob"));
    admin.set_user("ann", "first").unwrap();
    for (password, next) in [("first", Some("second")), ("second", None)] {
        let sessions = ALL.map(|mechanism| {
            let mut c = s.stranger();
            c.login(mechanism, "ann", password).unwrap();
            c
        });
        match next {
            Some(next) => admin.set_user("ann", next).unwrap(),
            None => admin.delete_user("ann").unwrap(),
        }
        assert_eq!(sessions.map(|mut c| c.is_served()), [false; 3]);
        assert_eq!(ALL.map(|m| code(s.stranger().login(m, "ann", password))), [Some(58); 3]);
    }
    assert!(bystander.is_served());
}
