//! Calls to an Iceberg REST catalog: its login, the prefix of its paths, and its errors.
//!
//! Invariant: no message has a token or a secret.

use crate::jobs::publish::catalog::{Line, text, words};
use crate::table::names::escaped;
use lipno_broker::config::catalogs::{RestConfig, RestLogin};
use serde_json::Value;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::store::{Call, checked_url};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a token lasts if its server does not say, and the longest that it is trusted to.
const TOKEN_SECONDS: u64 = 3_600;

/// A catalog's answer, whatever its status.
pub struct Answer {
    pub status: u16,
    pub body: Value,
    /// What was asked and what the catalog says, for a message.
    said: String,
}

impl Answer {
    /// The body, if the call has succeeded.
    pub fn ok(self) -> Result<Value, LakeError> {
        match self.status {
            200..300 => Ok(self.body),
            404 | 409 => Err(Conflict(self.said)),
            401 | 419 => Err(Retry(format!("check lake.rest.credential or lake.rest.token. {}", self.said))),
            408 | 429 | 500.. => Err(Retry(self.said)),
            _ => Err(Refused(self.said)),
        }
    }

    /// `None` in place of the error with this status.
    pub fn unless(self, status: u16) -> Result<Option<Value>, LakeError> {
        (self.status != status).then(|| self.ok()).transpose()
    }
}

/// What the catalog's config says about its paths.
#[derive(Clone)]
struct Paths {
    /// The URL before `namespaces`, with the prefix.
    base: String,
    separator: String,
}

pub struct Session<'a> {
    line: &'a Line,
    config: &'a RestConfig,
    /// The token from the OAuth server, and until when it is used.
    token: Mutex<Option<(String, Instant)>>,
    paths: Mutex<Option<Paths>>,
}

impl<'a> Session<'a> {
    pub fn new(line: &'a Line, config: &'a RestConfig) -> Session<'a> {
        Session { line, config, token: Mutex::default(), paths: Mutex::default() }
    }

    async fn send(&self, call: Call<'_>) -> Result<Answer, LakeError> {
        let (method, url) = (call.method, call.url);
        let reply = self.line.send(call).await?;
        let (status, body) = (reply.status, serde_json::from_slice::<Value>(&reply.body));
        if (200..300).contains(&status) {
            let is_json = body.is_ok() || reply.body.is_empty();
            let answer = Answer { status, body: body.unwrap_or_default(), said: String::new() };
            return is_json
                .then_some(answer)
                .ok_or_else(|| Retry(format!("the answer of {url} is no JSON: check lake.rest.url")));
        }
        let (body, whole) = (body.unwrap_or_default(), String::from_utf8_lossy(&reply.body));
        let parts =
            ["/error/type", "/error/message", "/error", "/error_description"].map(|at| text(&body, at));
        let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        let message = words(&if parts.is_empty() { whole.into_owned() } else { parts.join(": ") });
        let path = url.split('?').next().unwrap_or_default();
        Ok(Answer { status, said: format!("{method} {path} gets status {status}: {message}"), body })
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
        let mut held = self.token.lock().await;
        if let Some((token, _)) =
            held.as_ref().filter(|(token, until)| Some(token) != refused && Instant::now() < *until)
        {
            return Ok(Some(token.clone()));
        }
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let pairs = [
            ("grant_type", "client_credentials"),
            ("client_id", id),
            ("client_secret", secret),
            ("scope", scope),
        ];
        let pairs = pairs.into_iter().filter(|(_, value)| !value.is_empty());
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        let (headers, asked) =
            (vec![("content-type", "application/x-www-form-urlencoded".into())], Instant::now());
        let answer = self.send(Call { method: "POST", url, headers, body, signed_for: None }).await?;
        let hint = "there is no token for lake.rest.credential";
        let token = text(&answer.body, "/access_token").to_string();
        if token.is_empty() {
            return Err(Retry(format!(
                "{hint}: {}",
                if answer.said.is_empty() { "the answer has none" } else { &answer.said }
            )));
        }
        let seconds =
            answer.body.get("expires_in").and_then(Value::as_u64).unwrap_or(TOKEN_SECONDS).min(TOKEN_SECONDS);
        *held = Some((token.clone(), asked + Duration::from_secs(seconds) * 4 / 5));
        Ok(Some(token))
    }

    /// Calls with the login, and once more with a new token if the catalog refuses the old one.
    async fn logged_in(&self, method: &'static str, url: &str, body: &Value) -> Result<Answer, LakeError> {
        let send = async |token: &Option<String>| {
            let json = (!body.is_null()).then(|| ("content-type", "application/json".to_string()));
            let headers =
                token.iter().map(|token| ("authorization", format!("Bearer {token}"))).chain(json).collect();
            let body = if body.is_null() { String::new() } else { body.to_string() };
            self.send(Call { method, url, headers, body, signed_for: None }).await
        };
        let token = self.token(None).await?;
        let answer = send(&token).await?;
        if matches!(answer.status, 401 | 419) && matches!(self.config.login, RestLogin::Credential { .. }) {
            return send(&self.token(token.as_ref()).await?).await;
        }
        Ok(answer)
    }

    async fn paths(&self) -> Result<Paths, LakeError> {
        let mut held = self.paths.lock().await;
        if let Some(paths) = held.clone() {
            return Ok(paths);
        }
        let query = self
            .config
            .warehouse
            .as_ref()
            .map(|name| format!("?warehouse={}", escaped(name)))
            .unwrap_or_default();
        let answer =
            self.logged_in("GET", &format!("{}/v1/config{query}", self.config.url), &Value::Null).await?;
        // No table can be published without it, whatever the status.
        let config = answer
            .ok()
            .map_err(|why| Retry(format!("{why}. Check lake.rest.url and lake.rest.warehouse")))?;
        let get = |key: &str| {
            let all = ["overrides", "defaults"].map(|part| text(&config, &format!("/{part}/{key}")));
            all.into_iter().find(|value| !value.is_empty())
        };
        let prefix = get("prefix").map(|prefix| format!("/{}", prefix.trim_matches('/'))).unwrap_or_default();
        let separator = get("namespace-separator").unwrap_or("%1F").to_string();
        let base = self.base(text(&config, "/overrides/uri"), &prefix).await?;
        Ok(held.insert(Paths { base, separator }).clone())
    }

    /// The URL before `namespaces`. `named` is the `uri` with which the catalog overrides `lake.rest.url`, if any.
    async fn base(&self, named: &str, prefix: &str) -> Result<String, LakeError> {
        let configured = format!("{}/v1{prefix}", self.config.url);
        if named.is_empty() || named.trim_end_matches('/') == self.config.url {
            return Ok(configured);
        }

        let list =
            async |base: &str| self.logged_in("GET", &format!("{base}/namespaces"), &Value::Null).await;
        let why = match checked_url("the catalog's overrides.uri", named) {
            Err(e) => e.to_string(),
            Ok(url) if url.starts_with("http:") && self.config.url.starts_with("https:") => {
                format!("the catalog's overrides.uri '{url}' would get the login without TLS")
            }
            Ok(url) => {
                let base = format!("{url}/v1{prefix}");
                match list(&base).await.and_then(|answer| answer.unless(403)) {
                    Ok(None)
                        if matches!(
                            list(&configured).await.and_then(|answer| answer.unless(403)),
                            Ok(Some(_))
                        ) =>
                    {
                        "the catalog's overrides.uri forbids what lake.rest.url allows".into()
                    }
                    Ok(_) => return Ok(base),
                    Err(why) => format!("the catalog's overrides.uri does not serve: {why}"),
                }
            }
        };

        // A catalog in a container often names an address that only its neighbours reach. A login may lack the right to list.
        list(&configured).await?.unless(403).map_err(|_| Retry(why.clone()))?;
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
    ) -> Result<Answer, LakeError> {
        let Paths { base, separator } = self.paths().await?;
        let namespace = levels.iter().map(|level| escaped(level)).collect::<Vec<_>>().join(&separator);
        let slash = if levels.is_empty() { "" } else { "/" };
        let answer =
            self.logged_in(method, &format!("{base}/namespaces{slash}{namespace}{rest}"), body).await?;
        if text(&answer.body, "/error/type").contains("Warehouse") {
            // The warehouse may have been made again under another prefix.
            *self.paths.lock().await = None;
        }
        Ok(answer)
    }
}
