//! Calls to an Iceberg REST catalog: its login, the prefix of its paths, and its errors.
//!
//! Invariant: no message has a token or a secret.

use crate::jobs::publish::catalog::{CatalogConnection, one_line_message, text};
use crate::table::names::escaped;
use lipno_broker::config::catalogs::{RestConfig, RestLogin};
use serde_json::Value;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::store::{ServiceCall, checked_url};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a token lasts if its server does not say, and the longest that it is trusted to.
const TOKEN_SECONDS: u64 = 3_600;

/// A catalog's answer, whatever its status.
pub struct RestAnswer {
    pub status: u16,
    pub body: Value,
    /// What was asked and what the catalog says, for a message.
    message: String,
}

impl RestAnswer {
    /// The body, if the call has succeeded. `Conflict` tells the caller to read the table again and start over, `Retry`
    /// to try the same later, and `Refused` that a config or a right must change first.
    pub fn ok(self) -> Result<Value, LakeError> {
        match self.status {
            200..300 => Ok(self.body),
            404 | 409 => Err(Conflict(self.message.into())),
            401 | 419 => {
                Err(Retry(format!("check lake.rest.credential or lake.rest.token. {}", self.message).into()))
            }
            408 | 429 | 500.. => Err(Retry(self.message.into())),
            _ => Err(Refused(self.message.into())),
        }
    }

    /// `None` in place of the error with this status.
    pub fn unless(self, status: u16) -> Result<Option<Value>, LakeError> {
        if self.status == status { Ok(None) } else { self.ok().map(Some) }
    }
}

/// What the catalog's config says about its paths.
#[derive(Clone)]
struct CatalogPaths {
    /// The URL before `namespaces`, with the prefix.
    base: String,
    separator: String,
}

/// A bearer token from the OAuth server.
struct OAuthToken {
    text: String,
    /// When a new one is fetched, which is before this one expires.
    renew_at: Instant,
}

/// The login and the paths of one catalog, each fetched when it is first needed.
pub struct RestSession<'a> {
    connection: &'a CatalogConnection,
    config: &'a RestConfig,
    token: Mutex<Option<OAuthToken>>,
    paths: Mutex<Option<CatalogPaths>>,
}

impl<'a> RestSession<'a> {
    pub fn new(connection: &'a CatalogConnection, config: &'a RestConfig) -> RestSession<'a> {
        RestSession { connection, config, token: Mutex::default(), paths: Mutex::default() }
    }

    /// Makes one call. An error status is an `Ok` answer too, with a message made from its body.
    async fn send(&self, call: ServiceCall<'_>) -> Result<RestAnswer, LakeError> {
        let ServiceCall { method, url, .. } = call;
        let reply = self.connection.send(call).await?;
        let status = reply.status;
        let body = serde_json::from_slice::<Value>(&reply.body);
        if (200..300).contains(&status) {
            if body.is_err() && !reply.body.is_empty() {
                return Err(Retry(format!("the answer of {url} is no JSON: check lake.rest.url").into()));
            }
            return Ok(RestAnswer { status, body: body.unwrap_or_default(), message: String::new() });
        }

        let body = body.unwrap_or_default();
        let whole = String::from_utf8_lossy(&reply.body);
        let parts = ["/error/type", "/error/message", "/error", "/error_description"]
            .map(|pointer| text(&body, pointer));
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        let message = one_line_message(&if parts.is_empty() { whole.into_owned() } else { parts.join(": ") });
        let path = url.split('?').next().unwrap_or_default();
        Ok(RestAnswer { status, message: format!("{method} {path} gets status {status}: {message}"), body })
    }

    /// The bearer token, if there is a login. `refused` is one that the catalog no longer takes.
    async fn token(&self, refused: Option<&String>) -> Result<Option<String>, LakeError> {
        let (credential, url, scope) = match &self.config.login {
            RestLogin::None => return Ok(None),
            RestLogin::Token(token) => return Ok(token.reveal_text().map(str::to_string)),
            RestLogin::Credential { credential, url, scope } => {
                (credential.reveal_text().unwrap_or_default(), url, scope)
            }
        };

        let mut cached = self.token.lock().await;
        if let Some(token) = cached.as_ref()
            && Some(&token.text) != refused
            && Instant::now() < token.renew_at
        {
            return Ok(Some(token.text.clone()));
        }

        let token = self.fetch_token(credential, url, scope).await?;
        Ok(Some(cached.insert(token).text.clone()))
    }

    /// Gets a token from the OAuth server at `url`. `credential` is `id:secret`, or only the secret.
    async fn fetch_token(&self, credential: &str, url: &str, scope: &str) -> Result<OAuthToken, LakeError> {
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let pairs = [
            ("grant_type", "client_credentials"),
            ("client_id", id),
            ("client_secret", secret),
            ("scope", scope),
        ];
        let pairs = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        let headers = vec![("content-type", "application/x-www-form-urlencoded".into())];

        let asked_at = Instant::now();
        let answer = self.send(ServiceCall { method: "POST", url, headers, body, signed_for: None }).await?;
        // `text` gives the string at a JSON pointer, or an empty one if there is none.
        let token = text(&answer.body, "/access_token").to_string();
        if token.is_empty() {
            let why = if answer.message.is_empty() { "the answer has none" } else { &answer.message };
            return Err(Retry(format!("there is no token for lake.rest.credential: {why}").into()));
        }

        let seconds =
            answer.body.get("expires_in").and_then(Value::as_u64).unwrap_or(TOKEN_SECONDS).min(TOKEN_SECONDS);
        Ok(OAuthToken { text: token, renew_at: asked_at + Duration::from_secs(seconds) * 4 / 5 })
    }

    /// Calls with the login, and once more with a new token if the catalog refuses the old one.
    async fn call_logged_in(
        &self,
        method: &'static str,
        url: &str,
        body: &Value,
    ) -> Result<RestAnswer, LakeError> {
        let send = async |token: &Option<String>| {
            let mut headers = Vec::new();
            if let Some(token) = token {
                headers.push(("authorization", format!("Bearer {token}")));
            }
            if !body.is_null() {
                headers.push(("content-type", "application/json".to_string()));
            }
            let body = if body.is_null() { String::new() } else { body.to_string() };
            self.send(ServiceCall { method, url, headers, body, signed_for: None }).await
        };

        let token = self.token(None).await?;
        let answer = send(&token).await?;
        if matches!(answer.status, 401 | 419) && matches!(self.config.login, RestLogin::Credential { .. }) {
            return send(&self.token(token.as_ref()).await?).await;
        }
        Ok(answer)
    }

    /// Reads from the catalog's config how its paths are built, unless that is known.
    async fn paths(&self) -> Result<CatalogPaths, LakeError> {
        let mut cached = self.paths.lock().await;
        if let Some(paths) = cached.clone() {
            return Ok(paths);
        }

        let query = self
            .config
            .warehouse
            .as_ref()
            .map(|name| format!("?warehouse={}", escaped(name)))
            .unwrap_or_default();
        let answer = self
            .call_logged_in("GET", &format!("{}/v1/config{query}", self.config.url), &Value::Null)
            .await?;
        // No table can be published without it, whatever the status.
        let config = answer.ok().map_err(|why| {
            LakeError::retry(why)
                .map_text(|why| format!("{why}. Check lake.rest.url and lake.rest.warehouse"))
        })?;

        let setting = |key: &str| {
            let all = ["overrides", "defaults"].map(|part| text(&config, &format!("/{part}/{key}")));
            all.into_iter().find(|value| !value.is_empty())
        };
        let prefix =
            setting("prefix").map(|prefix| format!("/{}", prefix.trim_matches('/'))).unwrap_or_default();
        let separator = setting("namespace-separator").unwrap_or("%1F").to_string();
        let base = self.base(text(&config, "/overrides/uri"), &prefix).await?;
        Ok(cached.insert(CatalogPaths { base, separator }).clone())
    }

    /// Chooses the URL before `namespaces`: the catalog's `override_uri` if it is safe and serves, else `lake.rest.url`.
    async fn base(&self, override_uri: &str, prefix: &str) -> Result<String, LakeError> {
        let configured = format!("{}/v1{prefix}", self.config.url);
        if override_uri.is_empty() || override_uri.trim_end_matches('/') == self.config.url {
            return Ok(configured);
        }

        let list =
            async |base: &str| self.call_logged_in("GET", &format!("{base}/namespaces"), &Value::Null).await;
        // `checked_url` checks only the form of an HTTP or HTTPS URL, and strips the slashes at its end.
        let why = match checked_url("the catalog's overrides.uri", override_uri) {
            Err(e) => e.to_string(),
            Ok(url) if url.starts_with("http:") && self.config.url.starts_with("https:") => {
                format!("the catalog's overrides.uri '{url}' would get the login without TLS")
            }
            Ok(url) => {
                let base = format!("{url}/v1{prefix}");
                let may_list = async |base: &str| list(base).await?.unless(403).map(|body| body.is_some());
                match may_list(&base).await {
                    Ok(false) if may_list(&configured).await == Ok(true) => {
                        "the catalog's overrides.uri forbids what lake.rest.url allows".into()
                    }
                    Ok(_) => return Ok(base),
                    Err(why) => format!("the catalog's overrides.uri does not serve: {why}"),
                }
            }
        };

        // A catalog in a container often names an address that only its neighbours reach. A login may lack the right to list.
        list(&configured).await?.unless(403).map_err(|_| Retry(why.clone().into()))?;
        tracing::warn!("lake: the broker stays with lake.rest.url, because {why}");
        Ok(configured)
    }

    /// Calls the path of a namespace with `rest` after it. Without levels, that is the path of all namespaces.
    pub async fn call(
        &self,
        method: &'static str,
        levels: &[String],
        rest: &str,
        body: &Value,
    ) -> Result<RestAnswer, LakeError> {
        let CatalogPaths { base, separator } = self.paths().await?;
        let namespace = levels.iter().map(|level| escaped(level)).collect::<Vec<_>>().join(&separator);
        let slash = if levels.is_empty() { "" } else { "/" };
        let answer =
            self.call_logged_in(method, &format!("{base}/namespaces{slash}{namespace}{rest}"), body).await?;

        if text(&answer.body, "/error/type").contains("Warehouse") {
            // The warehouse may have been made again under another prefix.
            *self.paths.lock().await = None;
        }
        Ok(answer)
    }
}
