//! Single sign-on: OpenID Connect's code flow with PKCE. The issuer sends the browser back to the console's own page, which
//! posts the code. So no cookie has to cross sites, and it works behind any proxy.
//!
//! Invariants:
//! - A code counts only in the browser that has begun the sign-on, and only for ten minutes.
//! - A session ends with its ID token, unless the issuer renews that.
//! - Nothing is stored: what is needed later is in encrypted cookies, which every broker can read.

use super::request::{Failure, bad, unavailable};
use crate::oidc::grant::{ClientLogin, GrantError, Granted};
use crate::oidc::{Web, web_url};
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use lake::table::saves::format::{decrypt, encrypt};
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use lipno_broker::config::issuer::ConsoleClient;
use lipno_broker::security::issuer::claims::Identity;
use lipno_broker::security::issuer::{Issuer, TokenFault};
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const BEGUN_MS_MAX: i64 = 10 * 60_000;
const ADDRESS_BYTES_MAX: usize = 1_000;
/// Browsers drop a larger cookie.
const COOKIE_BYTES_MAX: usize = 4_000;

/// A sign-on that has not come back yet.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Begun {
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
    end_ms: i64,
}

/// What renews a session.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Renewal {
    user: String,
    refresh_token: String,
    due_ms: i64,
}

pub struct SignedOn {
    pub identity: Identity,
    /// For the cookie, if the session can be renewed.
    pub renewal: Option<String>,
}

pub struct Departure {
    /// Where the browser goes.
    pub url: String,
    pub cookie: String,
}

pub struct SignOn<'a> {
    broker: &'a Broker,
    issuer: &'a Issuer,
    client: &'a ConsoleClient,
    web: &'a Web,
}

fn random() -> String {
    Secret::random().reveal_text().unwrap_or_default().into()
}

fn refused(why: impl ToString) -> Failure {
    Failure(StatusCode::UNAUTHORIZED, why.to_string())
}

fn of_token(fault: TokenFault) -> Failure {
    if fault == TokenFault::NoKeys { unavailable(fault) } else { refused(fault) }
}

impl<'a> SignOn<'a> {
    /// `None` if the console has no client at an issuer.
    pub fn of(broker: &'a Broker, web: Option<&'a Web>) -> Option<SignOn<'a>> {
        let client = broker.config.security.console_client.as_ref()?;
        Some(SignOn { broker, issuer: broker.issuer.get()?, client, web: web? })
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.now().wall_ms
    }

    /// The secret also encrypts saves, which must not pass as cookies.
    fn key(&self) -> Secret {
        Secret::new([b"sign-on ", self.issuer.session_key.reveal()].concat())
    }

    fn seal(&self, content: &impl Serialize) -> Option<String> {
        Some(BASE64.encode(encrypt(&self.key(), serde_json::to_vec(content).ok()?)?))
    }

    fn open<T: DeserializeOwned>(&self, cookie: Option<&str>) -> Option<T> {
        serde_json::from_slice(&decrypt(&self.key(), &BASE64.decode(cookie?).ok()?)?).ok()
    }

    /// `redirect_uri` is the console's address as the browser sees it. The issuer takes only those that are registered there.
    pub async fn begin(&self, redirect_uri: String) -> Result<Departure, Failure> {
        if redirect_uri.len() > ADDRESS_BYTES_MAX || web_url(&redirect_uri).is_err() {
            return Err(bad("redirect_uri must be the console's address"));
        }
        let discovery = self.web.discover(&self.issuer.config).await.map_err(unavailable)?;
        let endpoint = discovery
            .authorization_endpoint
            .ok_or_else(|| unavailable("the issuer has no page to sign on"))?;
        let mut url = web_url(&endpoint).map_err(unavailable)?;

        let end_ms = self.now_ms() + BEGUN_MS_MAX;
        let begun = Begun { state: random(), nonce: random(), verifier: random(), redirect_uri, end_ms };
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.client.id),
            ("scope", &self.client.scope),
            ("redirect_uri", &begun.redirect_uri),
            ("state", &begun.state),
            ("nonce", &begun.nonce),
            ("code_challenge", &BASE64.encode(digest(&SHA256, begun.verifier.as_bytes()))),
            ("code_challenge_method", "S256"),
        ]);
        let cookie = self.seal(&begun).ok_or_else(|| unavailable("there are no random numbers"))?;
        Ok(Departure { url: url.into(), cookie })
    }

    async fn grant(&self, form: &[(&str, &str)]) -> Result<Granted, Failure> {
        let discovery = self.web.discover(&self.issuer.config).await.map_err(unavailable)?;
        let endpoint =
            discovery.token_endpoint.ok_or_else(|| unavailable("the issuer has no token endpoint"))?;
        let client = ClientLogin {
            id: &self.client.id,
            secret: self.client.secret.as_ref().and_then(Secret::reveal_text),
        };

        self.web.grant(&endpoint, client, form).await.map_err(|error| match error {
            GrantError::Refused(why) => refused(why),
            GrantError::Unavailable(why) => unavailable(why),
        })
    }

    /// A renewed ID token need not have the nonce.
    async fn identify(&self, granted: &Granted, nonce: Option<&str>) -> Result<Identity, Failure> {
        let token = granted.token("id_token");
        let token =
            token.ok_or_else(|| refused("the issuer gave no ID token: console.oidc.scope needs openid"))?;
        let claims = self.issuer.signed_claims(token).await.map_err(of_token)?;

        let text = |name: &str| claims.get(name).and_then(Value::as_str);
        if nonce.is_some_and(|nonce| text("nonce") != Some(nonce))
            || text("azp").is_some_and(|party| party != self.client.id)
        {
            return Err(refused("the ID token is that of another sign-on"));
        }
        self.issuer.check(&self.client.claims, &claims).map_err(of_token)
    }

    fn signed_on(&self, identity: Identity, refresh_token: Option<&str>) -> SignedOn {
        let now_ms = self.now_ms();
        let due_ms = now_ms + (identity.end_ms - self.client.claims.skew_ms - now_ms) / 2;
        let renewal = refresh_token.map(|token| Renewal {
            user: identity.user.clone(),
            refresh_token: token.into(),
            due_ms,
        });
        let renewal =
            renewal.and_then(|renewal| self.seal(&renewal)).filter(|cookie| cookie.len() <= COOKIE_BYTES_MAX);
        SignedOn { identity, renewal }
    }

    /// `cookie` is that of `begin`.
    pub async fn finish(&self, cookie: Option<&str>, code: &str, state: &str) -> Result<SignedOn, Failure> {
        let begun =
            self.open::<Begun>(cookie).filter(|begun| begun.state == state && self.now_ms() < begun.end_ms);
        let begun = begun
            .ok_or_else(|| refused("this sign-on was begun in another browser or too long ago: try again"))?;

        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &begun.redirect_uri),
            ("code_verifier", &begun.verifier),
        ];
        let granted = self.grant(&form).await?;
        let identity = self.identify(&granted, Some(&begun.nonce)).await?;
        Ok(self.signed_on(identity, granted.token("refresh_token")))
    }

    /// `None` if the cookie has no renewal that is due.
    pub async fn renew(&self, cookie: Option<&str>) -> Result<Option<SignedOn>, Failure> {
        let Some(renewal) = self.open::<Renewal>(cookie).filter(|renewal| renewal.due_ms <= self.now_ms())
        else {
            return Ok(None);
        };

        let granted =
            self.grant(&[("grant_type", "refresh_token"), ("refresh_token", &renewal.refresh_token)]).await?;
        let identity = self.identify(&granted, None).await?;
        if identity.user != renewal.user {
            return Err(refused("the renewed token is for another user"));
        }
        Ok(Some(self.signed_on(identity, granted.token("refresh_token").or(Some(&renewal.refresh_token)))))
    }
}
