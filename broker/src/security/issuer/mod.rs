//! The one verifier of the identity provider's tokens, for OAUTHBEARER, the HTTP port, SQL and the console.
//!
//! Invariants:
//! - While the issuer is down, the last keys stay. Once it answers, only the keys of that answer count.
//! - A token that no key fits is refused only after the keys were read anew. If they cannot be, the client is asked to come again.
//! - So is a Kafka client whose token has expired while the issuer is down.
//!
//! The server's `oidc::keys` reads the keys, when they are due and when `wanted` says so.

pub mod claims;
pub mod keys;
#[cfg(test)]
mod verifier_test;

use crate::clock::Clock;
use crate::config::Secret;
use crate::config::issuer::IssuerConfig;
use claims::{ClaimRules, Identity};
use keys::{KeySet, SignatureFault};
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use wrong::Rule;

/// For newer keys. It is below the time that a client has for its login.
const KEYS_WAIT: Duration = Duration::from_secs(6);
/// Once the issuer is back, clients get so long to notice.
const RECOVERY_NS: i64 = 60_000_000_000;
const MALFORMED: &str =
    "it is no JWT with a signature by RS256 to RS512, PS256 to PS512, ES256, ES384 or EdDSA";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenFault {
    #[error("the token is refused, because {0}")]
    Invalid(String),
    /// The client must not be told that its token is wrong, because it would give up for good.
    #[error("the keys of the token's issuer cannot be read")]
    NoKeys,
    /// Nor here: Java's consumer would end, although it gets a new token once the issuer is back.
    #[error("the token has expired, and its issuer cannot be reached or could not just now")]
    NoRenewal,
}

#[derive(Clone, Default)]
struct Known {
    keys: Arc<KeySet>,
    /// When the latest reading began, on the monotonic clock.
    asked_ns: i64,
    /// Why it has failed.
    failure: Option<String>,
    /// When the latest reading began that has failed.
    failed_ns: Option<i64>,
}

pub struct Issuer {
    pub config: IssuerConfig,
    /// Signs the cookies and tickets of the issuer's users. The users' key will not do, because a cluster may have no users.
    pub session_key: Secret,
    /// A login waits for newer keys.
    pub wanted: Notify,
    clock: Clock,
    known: watch::Sender<Known>,
}

/// Whether a text has the form of a JWT. The cluster's own tokens have fewer dots.
pub fn is_jwt(text: &str) -> bool {
    // A brace in Base64, before a quote or a space, or before a line's end.
    (text.starts_with("ey") || text.starts_with("ew")) && text.matches('.').count() == 2
}

impl Issuer {
    pub fn new(config: IssuerConfig, session_key: Secret, clock: Clock) -> Issuer {
        Issuer { config, session_key, wanted: Notify::new(), clock, known: watch::Sender::default() }
    }

    /// Takes the outcome of a reading of the keys that began at `asked_ns`.
    pub fn learn(&self, asked_ns: i64, read: Result<KeySet, String>) {
        self.known.send_modify(|known| {
            known.asked_ns = asked_ns;
            known.failure = read.as_ref().err().cloned();
            match read {
                Ok(keys) if keys.is_empty() => {
                    known.failure =
                        Some("it has no key for signatures by RSA, P-256, P-384 or Ed25519".into());
                    known.keys = Arc::default();
                }
                Ok(_) if wrong::is(Rule::WithdrawnKeyCounts) && !known.keys.is_empty() => {}
                Ok(keys) => known.keys = Arc::new(keys),
                Err(_) => known.failed_ns = Some(asked_ns),
            }
        });
    }

    /// Why the keys could not be read last time.
    pub fn failure(&self) -> Option<String> {
        self.known.borrow().failure.clone()
    }

    /// Asks for a reading of the keys. `None` if it takes too long.
    async fn next_reading(&self) -> Option<Known> {
        let now_ns = self.clock.mono_ns();
        let mut readings = self.known.subscribe();
        self.wanted.notify_one();

        let newer =
            async { readings.wait_for(|known| known.asked_ns >= now_ns).await.map(|known| known.clone()) };
        tokio::time::timeout(KEYS_WAIT, newer).await.ok()?.ok()
    }

    async fn was_down_lately(&self) -> bool {
        let since_ns = self.clock.mono_ns() - RECOVERY_NS;
        let has_failed = |known: &Known| known.failed_ns.is_some_and(|failed_ns| failed_ns > since_ns);

        let is_noticed = has_failed(&self.known.borrow());
        is_noticed || self.next_reading().await.as_ref().is_none_or(has_failed)
    }

    /// The claims of a token that the issuer has signed. They are not checked yet.
    pub async fn signed_claims(&self, token: &str) -> Result<Map<String, Value>, TokenFault> {
        let keys = self.known.borrow().keys.clone();
        match keys.claims(token) {
            Ok(claims) => return Ok(claims),
            Err(SignatureFault::Malformed) => return Err(TokenFault::Invalid(MALFORMED.into())),
            Err(SignatureFault::NoKeyFits) => {}
        }

        let known = self.next_reading().await.ok_or(TokenFault::NoKeys)?;
        known.keys.claims(token).map_err(|_| match known.failure {
            Some(_) => TokenFault::NoKeys,
            None => TokenFault::Invalid("none of the issuer's keys has signed it".into()),
        })
    }

    pub fn check(&self, rules: &ClaimRules, claims: &Map<String, Value>) -> Result<Identity, TokenFault> {
        rules.check(claims, self.clock.now().wall_ms).map_err(TokenFault::Invalid)
    }

    /// Whom an access token logs in.
    pub async fn verify(&self, token: &str) -> Result<Identity, TokenFault> {
        self.check(&self.config.claims, &self.signed_claims(token).await?)
    }

    /// As `verify`, for Kafka's clients. Over HTTP it is the refusal that makes clients get a new token.
    pub async fn verify_for_sasl(&self, token: &str) -> Result<Identity, TokenFault> {
        let claims = self.signed_claims(token).await?;
        let checked = self.check(&self.config.claims, &claims);

        let has_expired = self.config.claims.has_expired(&claims, self.clock.now().wall_ms);
        if has_expired && self.was_down_lately().await { Err(TokenFault::NoRenewal) } else { checked }
    }
}
