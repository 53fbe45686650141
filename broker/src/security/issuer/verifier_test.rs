//! The verifier, with keys and tokens as issuers write them.
//!
//! `ring` makes no RSA keys, so `verifier_test.json` has public keys, and tokens that Python's `cryptography` has signed.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

const RECORDED: &str = include_str!("verifier_test.json");
const SKEW_MS: i64 = 30_000;
/// With this as the start of a reading, no login waits for another.
const LATEST: i64 = i64::MAX;

fn rules() -> ClaimRules {
    ClaimRules {
        issuer: Some("https://id.example".into()),
        audiences: vec!["lipno".into(), "kafka".into()],
        user_claim: "sub".into(),
        user_prefix: String::new(),
        skew_ms: SKEW_MS,
    }
}

/// Good claims with these changes. Null removes one.
fn claims(changes: Value) -> Map<String, Value> {
    let good =
        json!({ "iss": "https://id.example", "aud": "lipno", "sub": "billing", "iat": 0, "exp": 1e10 });
    let mut claims = good.as_object().unwrap().clone();
    claims.extend(changes.as_object().unwrap().clone());
    claims.retain(|_, value| !value.is_null());
    claims
}

fn is_good(changes: Value) -> bool {
    rules().check(&claims(changes), 100_000).is_ok()
}

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn public_key(seed: u8) -> Value {
    let point = BASE64.encode(pair(seed).public_key());
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": point })
}

fn key_set(keys: &[Value]) -> KeySet {
    KeySet::read(json!({ "keys": keys }).to_string().as_bytes()).unwrap()
}

fn unsigned(header: &str) -> String {
    format!("{}.{}", BASE64.encode(header), BASE64.encode(Value::Object(claims(json!({}))).to_string()))
}

fn signed(seed: u8, header: &str) -> String {
    let message = unsigned(header);
    format!("{message}.{}", BASE64.encode(pair(seed).sign(message.as_bytes())))
}

fn token(seed: u8) -> String {
    signed(seed, &json!({ "alg": "EdDSA", "kid": seed.to_string() }).to_string())
}

fn issuer() -> Issuer {
    let config = IssuerConfig { keys_url: None, refresh_ms: 1, claims: rules(), tls: Default::default() };
    Issuer::new(config, Secret::new("secret"), Clock::new())
}

/// `holds` is true, but not with this planted bug.
fn finds(rule: Rule, holds: impl Fn() -> bool) {
    assert!(holds());
    wrong::set(Some(rule), None);
    let is_found = !holds();
    wrong::set(None, None);
    assert!(is_found, "{rule:?}");
}

#[test]
fn keys_count_as_issuers_write_them() {
    let recorded: Value = serde_json::from_str(RECORDED).unwrap();
    let keys = KeySet::read(RECORDED.as_bytes()).unwrap();

    for token in recorded["good"].as_array().unwrap().iter().filter_map(Value::as_str) {
        assert_eq!(keys.claims(token).map(|claims| claims["sub"].clone()), Ok(json!("billing")), "{token}");

        let mut parts = Vec::from_iter(token.split('.'));
        let changed = BASE64.encode(r#"{"sub":"admin"}"#);
        parts[1] = &changed;
        assert_eq!(keys.claims(&parts.join(".")), Err(SignatureFault::NoKeyFits));
    }
}

#[test]
fn the_key_chooses_the_algorithm() {
    let recorded: Value = serde_json::from_str(RECORDED).unwrap();
    let keys = KeySet::read(RECORDED.as_bytes()).unwrap();
    let token = recorded["by_ps256_with_the_key_for_rs256"].as_str().unwrap();

    finds(Rule::TokenChoosesAlgorithm, || keys.claims(token).is_err());
}

#[test]
fn a_token_cannot_sign_for_itself() {
    let keys = key_set(&[public_key(1)]);
    assert_eq!(keys.claims(&format!("{}.", unsigned(r#"{"alg":"none"}"#))), Err(SignatureFault::Malformed));

    let message = unsigned(r#"{"alg":"HS256","kid":"1"}"#);
    let secret = hmac::Key::new(hmac::HMAC_SHA256, pair(1).public_key().as_ref());
    let tag = BASE64.encode(hmac::sign(&secret, message.as_bytes()));
    assert_eq!(keys.claims(&format!("{message}.{tag}")), Err(SignatureFault::Malformed));

    let with_own_key = json!({ "alg": "EdDSA", "jwk": public_key(2) }).to_string();
    assert_eq!(keys.claims(&signed(2, &with_own_key)), Err(SignatureFault::NoKeyFits));
}

#[test]
fn headers_may_be_odd_but_not_critical() {
    let keys = key_set(&[public_key(1), public_key(2)]);
    for header in [r#"{"alg":"EdDSA"}"#, "{\n  \"alg\": \"EdDSA\"\n}", r#"{"alg":"EdDSA","gty":["a"],"v":1}"#]
    {
        let token = signed(2, header);
        assert!(is_jwt(&token) && keys.claims(&token).is_ok(), "{header}");
    }

    let critical = signed(2, r#"{"alg":"EdDSA","crit":["b64"],"b64":true}"#);
    assert_eq!(keys.claims(&critical), Err(SignatureFault::Malformed));
}

#[test]
fn keys_for_other_purposes_are_left_out() {
    let changed = |name: &str, value: &str| {
        let mut key = public_key(1);
        key[name] = value.into();
        key
    };
    let mut keys = vec![changed("use", "enc"), changed("alg", "RSA-OAEP"), changed("crv", "Ed448")];
    keys.extend([json!({ "kty": "oct", "k": "c2VjcmV0" }), json!(7)]);
    assert!(key_set(&keys).is_empty());

    keys.push(public_key(1));
    assert!(key_set(&keys).claims(&token(1)).is_ok());
}

#[test]
fn the_issuer_must_be_exactly_ours() {
    for other in [json!("https://id.example/"), json!(["https://id.example"]), Value::Null] {
        finds(Rule::IssuerUnchecked, || !is_good(json!({ "iss": other })));
    }
}

#[test]
fn one_audience_must_be_ours() {
    assert!(is_good(json!({ "aud": ["account", "kafka"] })));
    for other in [json!("account"), json!(["lipno2"]), json!([]), Value::Null] {
        finds(Rule::AudienceUnchecked, || !is_good(json!({ "aud": other })));
    }
}

#[test]
fn times_count_with_the_skew() {
    let claims = claims(json!({ "nbf": 100, "exp": 200.5 }));
    let end_ms = |wall_ms| rules().check(&claims, wall_ms).ok().map(|identity| identity.end_ms);
    assert_eq!([69_999, 70_000, 230_499, 230_500].map(end_ms), [None, Some(230_500), Some(230_500), None]);

    for broken in [json!({ "exp": null }), json!({ "exp": "never" }), json!({ "iat": null })] {
        assert!(!is_good(broken));
    }
}

#[test]
fn a_claim_names_the_user() {
    for broken in [json!(""), json!(7), json!("a\nb"), json!("a".repeat(513)), Value::Null] {
        assert!(!is_good(json!({ "sub": broken })), "{broken}");
    }

    let by_email = ClaimRules { user_claim: "email".into(), user_prefix: "sso:".into(), ..rules() };
    let user = |is_verified: bool| {
        let claims = claims(json!({ "email": "carol@shop.example", "email_verified": is_verified }));
        by_email.check(&claims, 0).ok().map(|identity| identity.user)
    };
    assert_eq!([true, false].map(user), [Some("sso:carol@shop.example".into()), None]);
}

#[test]
fn a_withdrawn_key_no_longer_counts() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();

    finds(Rule::WithdrawnKeyCounts, || {
        let issuer = issuer();
        issuer.learn(0, Ok(key_set(&[public_key(1), public_key(2)])));
        issuer.learn(LATEST, Ok(key_set(&[public_key(2)])));

        assert!(runtime.block_on(issuer.verify(&token(2))).is_ok());
        matches!(runtime.block_on(issuer.verify(&token(1))), Err(TokenFault::Invalid(_)))
    });
}

#[tokio::test]
async fn the_last_keys_stay_while_the_issuer_is_down() {
    let issuer = issuer();
    issuer.learn(0, Ok(key_set(&[public_key(1)])));
    issuer.learn(LATEST, Err("it is down".into()));

    assert!(issuer.verify(&token(1)).await.is_ok());
    assert_eq!(issuer.verify(&token(2)).await, Err(TokenFault::NoKeys));
}

#[tokio::test]
async fn a_token_of_a_new_key_waits_for_the_next_reading() {
    let issuer = issuer();
    issuer.learn(-1, Ok(key_set(&[public_key(1)])));
    let reader = async {
        issuer.wanted.notified().await;
        issuer.learn(LATEST, Ok(key_set(&[public_key(2)])));
    };

    let token = token(2);
    let (verdict, ()) = tokio::join!(issuer.verify(&token), reader);
    assert_eq!(verdict.map(|identity| identity.user), Ok("billing".into()));
}

#[tokio::test]
async fn a_client_that_could_get_no_new_token_is_asked_to_come_again() {
    let claims = BASE64.encode(Value::Object(claims(json!({ "exp": 1 }))).to_string());
    let message = format!("{}.{claims}", BASE64.encode(r#"{"alg":"EdDSA"}"#));
    let expired = format!("{message}.{}", BASE64.encode(pair(1).sign(message.as_bytes())));
    let refused = Err(TokenFault::Invalid("it has expired".into()));

    for (failed_ns, wanted) in [(-RECOVERY_NS, refused.clone()), (0, Err(TokenFault::NoRenewal))] {
        let issuer = issuer();
        issuer.learn(failed_ns, Err("it is down".into()));
        issuer.learn(LATEST, Ok(key_set(&[public_key(1)])));

        assert_eq!(issuer.verify_for_sasl(&expired).await, wanted);
        assert_eq!(issuer.verify(&expired).await, refused);
        assert!(issuer.verify_for_sasl(&token(1)).await.is_ok());
    }
}
