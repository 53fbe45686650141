//! Tokens for a client's id and secret, for the commands and for mirrors.
//!
//! Invariant: a token is replaced after half of its life, and still used until its end while the issuer is down.

use super::Web;
use super::grant::{ClientLogin, GrantError};
use client::{ClientError, Tokens};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// For an issuer that does not say how long its tokens last.
const USUAL_SECONDS: u64 = 60;
const SECONDS_MAX: u64 = 24 * 3_600;

/// It has no `Debug`, because of the secret.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientCredentials {
    pub token_url: String,
    pub id: String,
    pub secret: String,
    pub scope: Option<String>,
    pub audience: Option<String>,
}

struct Held {
    token: String,
    asked: Instant,
    lifetime: Duration,
}

pub struct IssuedTokens {
    credentials: ClientCredentials,
    web: Web,
    held: Mutex<Option<Held>>,
}

impl IssuedTokens {
    pub fn new(credentials: ClientCredentials, web: Web) -> IssuedTokens {
        IssuedTokens { credentials, web, held: Mutex::default() }
    }

    async fn ask(&self) -> Result<Held, ClientError> {
        let ClientCredentials { token_url, id, secret, scope, audience } = &self.credentials;
        let mut form = vec![("grant_type", "client_credentials")];
        form.extend(scope.as_deref().map(|scope| ("scope", scope)));
        form.extend(audience.as_deref().map(|audience| ("audience", audience)));

        let asked = Instant::now();
        let granted = self.web.grant(token_url, ClientLogin { id, secret: Some(secret) }, &form).await;
        let granted = granted.map_err(|error| match error {
            GrantError::Refused(why) => ClientError::refused(format!("no token: {why}")),
            GrantError::Unavailable(why) => ClientError::NoAnswer(format!("no token: {why}")),
        })?;

        let token = granted
            .token("access_token")
            .ok_or_else(|| ClientError::refused("no token: the issuer's answer has no access_token"))?;
        let seconds = granted.lifetime_seconds().unwrap_or(USUAL_SECONDS).min(SECONDS_MAX);
        Ok(Held { token: token.into(), asked, lifetime: Duration::from_secs(seconds) })
    }

    async fn current(&self) -> Result<String, ClientError> {
        let mut held = self.held.lock().await;
        if let Some(old) = held.as_ref().filter(|old| old.asked.elapsed() < old.lifetime / 2) {
            return Ok(old.token.clone());
        }

        match self.ask().await {
            Ok(new) => Ok(held.insert(new).token.clone()),
            Err(why) => held
                .as_ref()
                .filter(|old| old.asked.elapsed() < old.lifetime)
                .map(|old| old.token.clone())
                .ok_or(why),
        }
    }
}

impl Tokens for IssuedTokens {
    fn token(&self) -> BoxFuture<'_, Result<String, ClientError>> {
        self.current().boxed()
    }
}
