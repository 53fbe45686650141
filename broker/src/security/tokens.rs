//! Signed logins: a user's token, the ticket that carries one along a redirect, and the pass that a command makes with the
//! cluster's secret.
//!
//! Invariants:
//! - Nothing is stored, so what one broker issued is valid on all, also after a restart.
//! - Nothing in a token is read before its signature is checked.
//!
//! Time comes in as a value. Used by the server's `http::auth` and `cli::client`.

use super::issuer::claims::Identity;
use crate::broker::Broker;
use crate::config::Secret;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use serde::Deserialize;
use serde_json::json;

/// The prefixes of a token and a pass. Neither has the two dots by which Java's client would take it for a JWT.
pub const TOKEN: &str = "lipno-token-";
pub const PASS: &str = "lipno-pass-";
/// The last parameter of a query.
const TICKET: &str = "lipno-ticket=";

/// No user has this stamp.
const NO_PASSWORD: u64 = 0;
const HOUR_MS: i64 = 3_600_000;
/// A token is renewed without the password for so long after the login.
const RENEWED_MS_MAX: i64 = 24 * HOUR_MS;
/// How long a pass or a ticket is valid. It is used at once, but clocks differ.
const PASS_MS: u64 = 5 * 60_000;

/// The keys sign other things, too, so each use derives its own.
fn key_for(kind: &str, key: &[u8]) -> hmac::Key {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), kind.as_bytes());
    hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
}

fn seal(kind: &str, key: &[u8], content: &serde_json::Value) -> String {
    let content = BASE64.encode(content.to_string());
    format!("{kind}{content}.{}", BASE64.encode(hmac::sign(&key_for(kind, key), content.as_bytes())))
}

fn unseal<T: for<'a> Deserialize<'a>>(kind: &str, key: &[u8], text: &str) -> Option<T> {
    // A cluster without users has no key.
    let (content, tag) = text.strip_prefix(kind).filter(|_| !key.is_empty())?.split_once('.')?;
    hmac::verify(&key_for(kind, key), content.as_bytes(), &BASE64.decode(tag).ok()?).ok()?;
    serde_json::from_slice(&BASE64.decode(content).ok()?).ok()
}

/// What a token says. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub user: String,
    /// The stamp of the password used for the login. `Users::holds` says whether it is still valid.
    pub stamp: u64,
    login_ms: i64,
    pub end_ms: i64,
}

impl Token {
    /// For somebody who has just shown the password.
    pub fn new(user: String, stamp: u64, now_ms: i64) -> Token {
        Token { user, stamp, login_ms: now_ms, end_ms: now_ms.saturating_add(HOUR_MS) }
    }

    /// For somebody who has shown a token of the identity provider. It ends with that, and is not renewed here.
    pub fn of_issuer(identity: Identity) -> Token {
        Token { user: identity.user, stamp: NO_PASSWORD, login_ms: i64::MIN, end_ms: identity.end_ms }
    }

    pub fn is_of_issuer(&self) -> bool {
        self.stamp == NO_PASSWORD
    }

    /// The key that signs this token and its tickets.
    pub fn key(&self, broker: &Broker) -> Secret {
        match broker.issuer.get().filter(|_| self.is_of_issuer()) {
            Some(issuer) => issuer.session_key.clone(),
            None => Secret::new(broker.replicas.authorizer.security().users.key()),
        }
    }

    /// Renews for a whole hour or not at all, because clients would renew ever shorter tokens ever faster.
    pub fn renewed(self, now_ms: i64) -> Result<Token, &'static str> {
        let end_ms = now_ms.saturating_add(HOUR_MS);
        match end_ms.saturating_sub(self.login_ms) <= RENEWED_MS_MAX {
            true => Ok(Token { end_ms, ..self }),
            false => Err("a token is renewed for a day at most: log in again"),
        }
    }

    pub fn signed(&self, key: &[u8]) -> String {
        seal(TOKEN, key, &json!([self.user, self.stamp, self.login_ms, self.end_ms]))
    }

    /// The suffix that lets `target`, a path with its query, be read as this user. It is valid for no other target, because URLs
    /// end up in logs.
    pub fn ticket(&self, key: &[u8], target: &str, now_ms: i64) -> String {
        let end_ms = self.end_ms.min(now_ms.saturating_add_unsigned(PASS_MS));
        let joint = if target.contains('?') { '&' } else { '?' };
        format!(
            "{joint}{}",
            seal(TICKET, key, &json!([self.user, self.stamp, self.login_ms, end_ms, target]))
        )
    }

    /// What the ticket at the end of `target` says, if there is one.
    pub fn of_ticket(target: &str, key: &[u8], now_ms: i64) -> Option<Result<Token, &'static str>> {
        let (asked, text) = target.rsplit_once(['?', '&']).filter(|(_, last)| last.starts_with(TICKET))?;
        Some(match unseal::<(String, u64, i64, i64, String)>(TICKET, key, text) {
            Some((user, stamp, login_ms, end_ms, opens)) if opens == asked && now_ms < end_ms => {
                Ok(Token { user, stamp, login_ms, end_ms })
            }
            _ => Err("the ticket in the URL has expired, or is for another URL"),
        })
    }

    /// The error may be shown to the client.
    pub fn read(text: &str, key: &[u8], now_ms: i64) -> Result<Token, &'static str> {
        let (user, stamp, login_ms, end_ms) =
            unseal(TOKEN, key, text).ok_or("the token is not one of this cluster")?;
        if now_ms < end_ms {
            Ok(Token { user, stamp, login_ms, end_ms })
        } else {
            Err("the token has expired")
        }
    }
}

/// A pass for one request only, because another program may have the port. `target` is the path with its query.
pub fn pass(secret: &Secret, method: &str, target: &str, now_ms: i64) -> String {
    seal(PASS, secret.reveal(), &json!([method, target, now_ms]))
}

/// The error may be shown to the client.
pub fn check_pass(
    text: &str,
    secret: &Secret,
    method: &str,
    target: &str,
    now_ms: i64,
) -> Result<(), &'static str> {
    match unseal::<(String, String, i64)>(PASS, secret.reveal(), text) {
        None => Err("the command's configs have another cluster.secret than this broker"),
        Some((m, t, _)) if m != method || t != target => Err("the signature is that of another request"),
        Some((_, _, at)) if at.abs_diff(now_ms) > PASS_MS => {
            Err("the request's time is more than 5 minutes from this broker's")
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lasts_an_hour_and_is_renewed_for_a_day() {
        let mut token = Token::new("b\"i.ü".into(), u64::MAX, 0);
        let text = token.signed(b"key");
        assert_eq!(Token::read(&text, b"key", HOUR_MS - 1).as_ref(), Ok(&token));
        assert_eq!(Token::read(&text, b"key", HOUR_MS), Err("the token has expired"));
        for now in (1..=46).map(|half_hours| half_hours * HOUR_MS / 2) {
            token = Token::read(&token.signed(b"key"), b"key", now).unwrap().renewed(now).unwrap();
        }
        assert_eq!(token.end_ms, RENEWED_MS_MAX);
        assert!(token.renewed(23 * HOUR_MS + 1).is_err());
    }

    #[test]
    fn a_changed_token_and_one_of_another_key_are_void() {
        let token = Token::new("bi".into(), 7, 0);
        let text = token.signed(b"key");
        assert!(Token::read(&text, b"other", 0).is_err() && Token::read(&token.signed(b""), b"", 0).is_err());
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            let changed = [&text[..at], other, &text[at + 1..]].concat();
            assert!(Token::read(&changed, b"key", 0).is_err(), "{changed}");
            assert!(Token::read(&text[..at], b"key", 0).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_ticket_opens_one_url_for_minutes_and_is_no_token() {
        let token = Token::new("bi".into(), 7, 0);
        for target in ["/a", "/a?b=1"] {
            let ticket = token.ticket(b"key", target, 0);
            let opens =
                |url: &str, now| Token::of_ticket(&format!("{url}{ticket}"), b"key", now).unwrap().is_ok();
            assert!(opens(target, 299_999) && !opens(target, 300_000) && !opens("/a?b=2", 0));
            assert!(Token::read(&ticket[1..].replace(TICKET, TOKEN), b"key", 0).is_err());
            assert_eq!(Token::of_ticket(target, b"key", 0), None);
        }
        assert!(Token::of_ticket(&token.ticket(b"key", "", HOUR_MS - 1), b"key", HOUR_MS).unwrap().is_err());
    }

    #[test]
    fn a_pass_is_for_one_request_of_one_cluster_now() {
        let secret = Secret::random();
        let text = pass(&secret, "GET", "/a?b=1", 0);
        let is_good = |method, target, now| check_pass(&text, &secret, method, target, now).is_ok();
        assert!(is_good("GET", "/a?b=1", 300_000) && is_good("GET", "/a?b=1", -300_000));
        assert!(
            !is_good("GET", "/a?b=1", 300_001)
                && !is_good("POST", "/a?b=1", 0)
                && !is_good("GET", "/a?b=2", 0)
        );
        assert!(check_pass(&text, &Secret::random(), "GET", "/a?b=1", 0).is_err());
    }
}
