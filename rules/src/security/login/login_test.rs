//! The login machine against the example of RFC 7677, and in every order of requests that matters.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use metadata::machine::users::{AlterUsers, Key, UserChange, alter};

const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                    p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SCRAM: &str = "SCRAM-SHA-256";

/// "user" has stamp 1 and "other" stamp 2.
fn users() -> Users {
    let credential = scram::of_password(Hash::Sha256, 4096, &STANDARD.decode(SALT).unwrap(), b"pencil");
    let set = |name: &str| UserChange::Set { name: name.into(), credential: credential.clone() };
    let mut users = Users::default();
    alter(&mut users, &AlterUsers { key: Key(vec![7; 32]), changes: vec![set("user"), set("other")] });
    users
}

fn fresh(session_ms: i64) -> Login {
    Login::new(Mechanism::ALL.map(|mechanism| Offer { mechanism, session_ms }).to_vec())
}

fn begun(mechanism: &str, session_ms: i64) -> Login {
    let mut login = fresh(session_ms);
    login.handshake(mechanism, 1).unwrap();
    login
}

fn opened(session_ms: i64) -> Login {
    let (mut login, users) = (begun("PLAIN", session_ms), users());
    assert_eq!(
        login.token(b"user\0user\0pencil", &users, "", 0),
        Step::Check { name: "user", password: b"pencil" }
    );
    assert_eq!(login.route(3, || 0), Err(Barred::NotLoggedIn));
    assert!(matches!(login.checked("user", Some(1), &users, 0), Step::Open { is_first: true, .. }));
    login
}

/// Why the last of the tokens fails.
fn cause(mechanism: &str, tokens: &[&str]) -> Cause {
    let (mut login, users) = (begun(mechanism, 0), users());
    let steps: Vec<Step> = tokens.iter().map(|t| login.token(t.as_bytes(), &users, NONCE, 0)).collect();
    assert!((0..100).all(|key| login.route(key, || 0).is_err()), "{tokens:?}");
    match &steps[..] {
        [Step::Failed(f)] | [Step::Challenge(_), Step::Failed(f)] => f.cause,
        other => panic!("{tokens:?}: {other:?}"),
    }
}

#[test]
fn the_example_of_rfc_7677_logs_in() {
    let (mut login, users) = (begun(SCRAM, 0), users());
    let challenge = format!("r=rOprNGfwEbeRWgbNEkqO{NONCE},s={SALT},i=4096");
    assert_eq!(login.token(FIRST.as_bytes(), &users, NONCE, 0), Step::Challenge(challenge));
    let answer = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_string();
    let open = Step::Open { answer, user: "user".into(), session_ms: 0, is_first: true };
    assert_eq!(login.token(LAST.as_bytes(), &users, "", 0), open);
    assert!((0..100).all(|key| login.route(key, || i64::MAX) == Ok(Route::Pass)));
}

#[test]
fn a_wrong_message_ends_the_exchange() {
    for first in
        ["", "p=tls-unique,,n=user,r=a", "n,,m=x,n=user,r=a", "n,,n=,r=a", "n,,n=a=b,r=a", "n,,n=a,r="]
    {
        assert_eq!(cause(SCRAM, &[first]), Cause::Malformed);
    }
    assert_eq!(cause(SCRAM, &["n,a=other,n=user,r=a"]), Cause::ActsForAnother);
    assert_eq!(cause(SCRAM, &["n,,n=user,r=a,tokenauth=true"]), Cause::DelegationToken);
    assert_eq!(cause(SCRAM, &[&FIRST.replace("n,,", "y,,"), LAST]), Cause::OtherExchange);
    assert_eq!(cause(SCRAM, &[FIRST, &LAST.replace("r=", "r=x")]), Cause::OtherExchange);
    assert_eq!(cause(SCRAM, &[FIRST, &LAST.replace("p=d", "p=e")]), Cause::WrongPassword);
    assert_eq!(cause(SCRAM, &[FIRST, &LAST.replace("VQ=", "VQA")]), Cause::WrongPassword);
    assert_eq!(cause(SCRAM, &[&FIRST.replace("user", "nobody"), LAST]), Cause::NoCredential);
    assert_eq!(cause("SCRAM-SHA-512", &[FIRST, LAST]), Cause::NoCredential);
    for token in ["", "user\0pencil", "\0\0pencil", "\0user\0pencil\0"] {
        assert_eq!(cause("PLAIN", &[token]), Cause::Malformed);
    }
    assert_eq!(cause("PLAIN", &["other\0user\0pencil"]), Cause::ActsForAnother);
}

#[test]
fn a_user_who_goes_during_the_exchange_stays_out() {
    let mut login = begun(SCRAM, 0);
    login.token(FIRST.as_bytes(), &users(), NONCE, 0);
    assert!(matches!(login.token(LAST.as_bytes(), &Users::default(), "", 0), Step::Failed(_)));
    assert!(matches!(begun("PLAIN", 0).checked("user", Some(1), &Users::default(), 0), Step::Failed(_)));
}

#[test]
fn the_salt_of_an_unknown_user_cannot_be_worked_out() {
    let salt = |users: &Users, name| scram::decoy(users, Hash::Sha512, name).salt;
    assert_ne!(salt(&users(), "a"), salt(&users(), "b"));
    assert_ne!(salt(&users(), "a"), salt(&Users::default(), "a"));
    let mut number = [0xff; 32];
    number[0] = 0xfc;
    assert_eq!(u128::from_str_radix(&scram::word_of(&number), 36), Ok(u128::MAX));
}

#[test]
fn a_stranger_may_only_ask_for_versions_and_log_in() {
    let open_to =
        |mut login: Login| (0..100).filter(|key| login.route(*key, || 0).is_ok()).collect::<Vec<i16>>();
    assert_eq!(open_to(fresh(0)), [17, 18]);
    assert_eq!(open_to(begun(SCRAM, 0)), [36]);
    let mut login = fresh(0);
    assert_eq!((0..100).filter(|_| login.route(18, || 0).is_ok()).count(), usize::from(VERSIONS_ASKED_MAX));
    assert_eq!(login.handshake("GSSAPI", 1), Err(Barred::NotOffered));
    assert!(open_to(login).is_empty());
}

#[test]
fn a_session_ends_unless_it_is_renewed() {
    let mut login = opened(1000);
    assert_eq!(login.route(17, || 5000), Ok(Route::Handshake));
    login.handshake("PLAIN", 1).unwrap();
    assert_eq!([1000, 1001].map(|now| login.route(0, || now)), [Ok(Route::Pass), Err(Barred::Expired)]);
    login.token(b"\0user\0pencil", &users(), "", 5000);
    let step = login.checked("user", Some(1), &users(), 5000);
    assert!(matches!(step, Step::Open { is_first: false, session_ms: 1000, .. }));
    assert_eq!([6000, 6001].map(|now| login.route(0, || now)), [Ok(Route::Pass), Err(Barred::Expired)]);
    login.follow(&Users::default());
    assert_eq!(login.route(0, || 5000), Err(Barred::Revoked));
}

#[test]
fn a_connection_keeps_its_user_and_its_mechanism() {
    assert_eq!(opened(1000).handshake(SCRAM, 1), Err(Barred::OtherMechanism));
    assert_eq!(opened(1000).handshake("PLAIN", 0), Err(Barred::OtherMechanism));
    let mut login = opened(1000);
    login.handshake("PLAIN", 1).unwrap();
    login.token(b"\0other\0pencil", &users(), "", 0);
    assert_eq!(login.checked("other", Some(2), &users(), 0), Step::Failed(Cause::OtherUser.of("other")));
    assert!(login.route(0, || 0).is_err());
}

const GREETING: &str = "n,,\x01auth=Bearer a.b.c\x01\x01";

fn of_tokens(session_ms: i64) -> Login {
    Login::new(vec![Offer { mechanism: Mechanism::Bearer, session_ms }])
}

fn billing(left_ms: i64) -> Option<Bearer<'static>> {
    Some(Bearer { user: "sso:billing", name: "billing", left_ms })
}

/// An exchange at the time 0, up to the verdict on its token.
fn shown(login: &mut Login, greeting: &str, verdict: Option<Bearer<'_>>) -> Step<'static> {
    login.handshake("OAUTHBEARER", 1).unwrap();
    assert_eq!(login.token(greeting.as_bytes(), &users(), "", 0), Step::Verify("a.b.c"));
    assert_eq!(login.route(3, || 0), Err(Barred::NotLoggedIn));
    login.verified(verdict, 0)
}

#[test]
fn a_session_ends_with_its_token_or_at_the_listeners_limit() {
    for (offered_ms, left_ms, wanted_ms) in
        [(0, 500, 500), (300, 500, 300), (900, 500, 500), (0, i64::MAX, SESSION_MS_MAX)]
    {
        let mut login = of_tokens(offered_ms);
        let user = "sso:billing".into();
        let open = Step::Open { answer: String::new(), user, session_ms: wanted_ms, is_first: true };
        assert_eq!(shown(&mut login, GREETING, billing(left_ms)), open);

        login.follow(&Users::default());
        let routes = [wanted_ms, wanted_ms + 1].map(|now| login.route(0, || now));
        assert_eq!(routes, [Ok(Route::Pass), Err(Barred::Expired)]);
    }
}

#[test]
fn a_token_at_its_end_gives_no_endless_session() {
    let ends = |left_ms| {
        let mut login = of_tokens(0);
        let step = shown(&mut login, GREETING, billing(left_ms));
        matches!(step, Step::Open { session_ms: 1, .. }) && login.route(0, || 2) == Err(Barred::Expired)
    };
    assert_eq!([0, -5].map(ends), [true; 2]);

    wrong::set(Some(wrong::Rule::SessionLengthZero), None);
    let with_bug = [0, -5].map(ends);
    wrong::set(None, None);
    assert_eq!(with_bug, [false; 2]);
}

#[test]
fn a_bad_token_ends_even_a_session_that_holds() {
    for acknowledgement in ["\x01", GREETING] {
        let mut login = of_tokens(0);
        shown(&mut login, GREETING, billing(500));
        assert_eq!(shown(&mut login, GREETING, None), Step::Challenge(bearer::REFUSAL.into()));
        assert_eq!((0..100).filter(|key| login.route(*key, || 0).is_ok()).collect::<Vec<i16>>(), [36]);

        let step = login.token(acknowledgement.as_bytes(), &users(), "", 0);
        assert_eq!(step, Step::Failed(Cause::BadToken.of("")));
        assert!((0..100).all(|key| login.route(key, || 0).is_err()));
    }
}

#[test]
fn a_token_logs_in_only_its_own_user() {
    let naming = |name: &str| GREETING.replace("n,,", &format!("n,a={name},"));
    let step = shown(&mut of_tokens(0), &naming("admin"), billing(500));
    assert_eq!(step, Step::Failed(Cause::ActsForAnother.of("")));

    let mut login = of_tokens(0);
    assert!(matches!(shown(&mut login, &naming("billing"), billing(500)), Step::Open { is_first: true, .. }));
    assert!(matches!(shown(&mut login, GREETING, billing(500)), Step::Open { is_first: false, .. }));

    let other = Bearer { user: "other", name: "other", left_ms: 500 };
    assert_eq!(shown(&mut login, GREETING, Some(other)), Step::Failed(Cause::OtherUser.of("other")));
}
