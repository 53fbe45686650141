//! Calls to the broker's HTTP port, each in the name of a user. The broker checks passwords and rights, and keeps the audit log.
//!
//! A broker that starts this process gives it the *secret* of its *private port*, a loopback port with the same routes. There,
//! headers may name the user and its address without a password.
//!
//! Invariant: a password goes only to the address that this process was given, and no redirect leads out of TLS.

use crate::clock;
use crate::error::{CatalogReason, Error, Result, code, fail};
use crate::password::Password;
use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const ANSWER_BYTES_MAX: usize = 64 << 20;
/// A little longer than the broker takes to give up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// For this long it is not asked again whether the broker has logins. A wrong guess lets nobody in, because it checks each call.
const LOGINS_CACHE_MS: i64 = 1_000;
/// The principal of this process at the broker that has started it.
pub const OWNER: &str = "Owner:lipno-sql";

/// How a call shows the broker who its user is.
pub enum Proof {
    None,
    /// With the token that it has got. The password is kept, because a token lasts an hour.
    Password(Password, Mutex<Option<String>>),
    /// Somebody whom the broker that has started this process knows already.
    Principal(String),
}

pub struct Login {
    pub user: Arc<str>,
    /// The client's, for ACLs and the audit log. Only a broker that has started this process believes it.
    pub address: Option<SocketAddr>,
    pub proof: Proof,
}

impl Login {
    /// Somebody whom the broker that has started this process knows already.
    pub fn of_principal(principal: &str, address: Option<SocketAddr>) -> Login {
        Login {
            user: principal.strip_prefix("User:").unwrap_or(principal).into(),
            address,
            proof: Proof::Principal(principal.into()),
        }
    }

    /// As ACLs name it.
    pub fn principal(&self) -> String {
        match &self.proof {
            Proof::None => "User:ANONYMOUS".into(),
            Proof::Password(..) => format!("User:{}", self.user),
            Proof::Principal(principal) => principal.clone(),
        }
    }
}

/// What the broker last said of whether it has logins.
#[derive(Clone, Copy)]
struct LoginsAnswer {
    has_logins: bool,
    at_ms: i64,
}

pub struct Broker {
    http: Client,
    url: String,
    /// From the broker that has started this process, for its private port.
    secret: Option<String>,
    logins: Mutex<LoginsAnswer>,
}

/// A failure with its causes.
fn with_causes(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {}", with_causes(cause)))
}

/// The error for an answer that is no success.
fn refusal(status: StatusCode, body: &[u8]) -> Error {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();

    // Iceberg's catalog, OAuth and the other routes each have their message in another place.
    let message = ["/error/message", "/error_description", "/error"]
        .iter()
        .find_map(|path| body.pointer(path)?.as_str());

    let code = match status {
        StatusCode::UNAUTHORIZED => code::NO_LOGIN,
        StatusCode::FORBIDDEN => code::FORBIDDEN,
        StatusCode::NOT_FOUND if message.is_some() => code::NO_OBJECT,
        _ => code::UNAVAILABLE,
    };
    Error::new(
        code,
        message.map_or_else(
            || format!("the broker answers {status}: is this its HTTP port, and is it of this version?"),
            String::from,
        ),
    )
}

/// Guesses the header `lipno-reason` from the message, because older releases send none and their wording can no longer change.
/// A *live table* includes the uncommitted records. A *state table*, with the newest row of each key, has no such form.
fn reason_of_older_release(error: &Error) -> Option<CatalogReason> {
    match error.code {
        code::NO_OBJECT if error.message.contains("state table") => Some(CatalogReason::NotLive),
        code::UNAVAILABLE if error.message.contains("live table") => Some(CatalogReason::LiveUnavailable),
        _ => None,
    }
}

impl Broker {
    /// `trusted` is PEM; without it, the system's certificates are trusted.
    pub fn new(address: &str, trusted: Option<&[u8]>, secret: Option<String>) -> Result<Broker> {
        let url = format!(
            "{}{}",
            if address.contains("://") { "" } else { "http://" },
            address.trim_end_matches('/')
        );
        let has_tls = url.starts_with("https:");

        let follow = move |hop: reqwest::redirect::Attempt<'_>| {
            if hop.previous().len() > 5 || (has_tls && hop.url().scheme() != "https") {
                hop.stop()
            } else {
                hop.follow()
            }
        };

        // The secret must reach no other address.
        let redirect = if secret.is_some() { Policy::none() } else { Policy::custom(follow) };
        let http = Client::builder()
            .no_proxy()
            .referer(false)
            .redirect(redirect)
            .timeout(REQUEST_TIMEOUT)
            .connect_timeout(Duration::from_secs(5));
        // Below the time after which the broker closes a silent connection.
        let http = http
            .pool_idle_timeout(Duration::from_secs(20))
            .pool_max_idle_per_host(8)
            .tls_built_in_root_certs(has_tls && trusted.is_none());

        let bad_certificates = |error: reqwest::Error| {
            Error::new(code::BAD_ARGUMENT, format!("the certificates to trust: {}", with_causes(&error)))
        };
        let http = Certificate::from_pem_bundle(trusted.unwrap_or_default())
            .map_err(bad_certificates)?
            .into_iter()
            .fold(http, |http, certificate| http.add_root_certificate(certificate));
        Ok(Broker {
            http: http.build().map_err(bad_certificates)?,
            url,
            secret,
            logins: Mutex::new(LoginsAnswer { has_logins: true, at_ms: 0 }),
        })
    }

    /// Sends a request, and reads an answer of bounded size. `address` is that of the client for whom it is
    /// sent.
    async fn exchange(&self, mut request: RequestBuilder, address: Option<SocketAddr>) -> Result<Bytes> {
        if let Some(secret) = &self.secret {
            request = request.header("lipno-secret", secret);
            if let Some(address) = address {
                request = request.header("lipno-address", address.to_string());
            }
        }

        let unreachable = |error: reqwest::Error| {
            let why = with_causes(&error.without_url());
            let cure = if why.contains("UnknownIssuer") { "; name its CA with --ca-file" } else { "" };
            Error::new(code::UNAVAILABLE, format!("the broker at {} does not answer: {why}{cure}", self.url))
        };

        let mut answer = request.send().await.map_err(unreachable)?;
        let mut body = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(unreachable)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES_MAX {
                fail!(TOO_LARGE, "the broker's answer is larger than {ANSWER_BYTES_MAX} bytes");
            }
        }

        if answer.status().is_success() {
            return Ok(body.into());
        }

        let catalog_reason = answer.headers().get("lipno-reason").map(|reason| match reason.as_bytes() {
            b"not-live" => CatalogReason::NotLive,
            b"live-unavailable" => CatalogReason::LiveUnavailable,
            _ => CatalogReason::Other,
        });
        let error = refusal(answer.status(), &body);
        Err(Error { catalog_reason: catalog_reason.or_else(|| reason_of_older_release(&error)), ..error })
    }

    async fn ask_for_token(&self, login: &Login, password: &str) -> Result<Bytes> {
        let form =
            [("grant_type", "client_credentials"), ("client_id", &login.user), ("client_secret", password)];
        let request = self.http.post(format!("{}/v1/oauth/tokens", self.url)).form(&form);
        self.exchange(request, login.address).await
    }

    /// Checks the login's password, and keeps the token.
    pub async fn log_in(&self, login: &Login) -> Result<Option<String>> {
        let Proof::Password(password, token) = &login.proof else { return Ok(None) };

        let mut answer = self.ask_for_token(login, &password.in_use()).await;
        if answer.as_ref().is_err_and(|error| error.code == code::NO_LOGIN)
            && let Some(newer) = password.newer()
        {
            answer = self.ask_for_token(login, &newer).await.inspect(|_| password.replace(newer));
        }

        let answer = match answer {
            Err(error) if error.code == code::NO_LOGIN => {
                fail!(WRONG_PASSWORD, "password authentication failed for user \"{}\": {error}", login.user)
            }
            answer => serde_json::from_slice::<Value>(&answer?).map_err(Error::internal)?,
        };

        *token.lock() = answer.get("access_token").and_then(Value::as_str).map(String::from);
        Ok(token.lock().clone())
    }

    /// A GET in the login's name, or with a `body` a POST.
    pub async fn call(
        &self,
        login: &Login,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<Bytes> {
        let send = |token: Option<String>| {
            let url = format!("{}{path}", self.url);
            let request = body
                .clone()
                .map_or_else(|| self.http.get(&url), |body| self.http.post(&url).body(body))
                .query(query);
            let request = match (&login.proof, token) {
                (Proof::Principal(principal), _) => request.header(
                    "lipno-principal",
                    base64::Engine::encode(&base64::prelude::BASE64_STANDARD, principal),
                ),
                (_, Some(token)) => request.bearer_auth(token),
                _ => request,
            };
            self.exchange(request, login.address)
        };

        let token = if let Proof::Password(_, token) = &login.proof { token.lock().clone() } else { None };
        match send(token).await {
            // The token may have expired.
            Err(error) if error.code == code::NO_LOGIN && matches!(login.proof, Proof::Password(..)) => {
                send(self.log_in(login).await?).await
            }
            answer => answer,
        }
    }

    pub async fn get<T: DeserializeOwned>(
        &self,
        login: &Login,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T> {
        let body = self.call(login, path, query, None).await?;
        serde_json::from_slice(&body).map_err(|error| {
            Error::new(code::UNAVAILABLE, format!("the broker's answer to {path} cannot be read: {error}"))
        })
    }

    /// Whether the broker has logins or ACLs on. Without them, no password is asked for and everybody sees everything.
    pub async fn has_logins(&self) -> Result<bool> {
        let last = *self.logins.lock();
        if (0..LOGINS_CACHE_MS).contains(&(clock::now_ms() - last.at_ms)) {
            return Ok(last.has_logins);
        }

        let about: Value = self
            .get(&Login { user: "".into(), address: None, proof: Proof::None }, "/sql/v1/about", &[])
            .await?;
        let has_logins = about.get("has_logins") != Some(&Value::Bool(false));
        *self.logins.lock() = LoginsAnswer { has_logins, at_ms: clock::now_ms() };
        Ok(has_logins)
    }
}
