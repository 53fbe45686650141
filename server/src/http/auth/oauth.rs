//! `POST /v1/oauth/tokens`: a token for a user's password (RFC 6749, client credentials), or for an older one (RFC 8693).
//!
//! Invariants:
//! - A token is issued only for the authenticated user, never for another.
//! - Errors have OAuth's form, the only one that clients read here.
//! - Errors quote nothing that was sent.
//!
//! Called by `authenticate`.

use super::authenticate::{self, Authenticator};
use super::rights::{CHALLENGE, Refusal};
use crate::http::listener::connection::{ConnectionInfo, FORM_BYTES_MAX};
use axum::Json;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use lipno_broker::config::Secret;
use lipno_broker::security::audit::Outcome;
use lipno_broker::security::tokens::Token;
use serde_json::json;

const EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";

/// The status, OAuth's error code, and our description.
struct Failure(StatusCode, &'static str, String);

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        let word = if refusal.status() == StatusCode::SERVICE_UNAVAILABLE {
            "temporarily_unavailable"
        } else {
            "invalid_client"
        };
        Failure(refusal.status(), word, refusal.to_string())
    }
}

struct Grant {
    token: Token,
    /// The identity provider's token, if that was the password. It is given back, so that each use checks it anew.
    shown: Option<String>,
}

fn bad(word: &'static str, why: impl ToString) -> Failure {
    Failure(StatusCode::BAD_REQUEST, word, why.to_string())
}

pub async fn answer(
    authenticator: &Authenticator,
    connection: &ConnectionInfo,
    headers: &HeaderMap,
    body: Body,
) -> Response {
    let now_ms = authenticator.broker.clock.now().wall_ms;
    let (status, body) = match grant(authenticator, connection, headers, body, now_ms).await {
        Ok(Grant { token, shown }) => {
            authenticator.record(
                connection,
                Outcome::Allowed,
                &format!("User:{}", token.user),
                "a token was given out",
            );
            let body = json!({
                "access_token": shown.unwrap_or_else(|| token.signed(token.key(&authenticator.broker).reveal())),
                "token_type": "bearer",
                "expires_in": (token.end_ms - now_ms) / 1000,
                "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
            });
            (StatusCode::OK, body)
        }
        Err(Failure(status, word, why)) => (status, json!({ "error": word, "error_description": why })),
    };
    let challenge = (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, CHALLENGE)]);
    (status, [(CACHE_CONTROL, "no-store")], challenge, Json(body)).into_response()
}

/// `text` without the escapes of a form.
fn decoded(text: &str) -> String {
    let field = format!("={}", text.replace('&', "%26"));
    form_urlencoded::parse(field.as_bytes()).map(|(_, value)| value).collect()
}

/// The user in Basic, and what its password may be. RFC 6749, 2.3.1 has both form-encoded first, but many clients do not do that.
fn readings(authenticator: &Authenticator, user: String, password: Secret) -> (String, Vec<Secret>) {
    let is_user = authenticator.broker.replicas.authorizer.security().users.get(&user).is_some();
    let other =
        password.reveal_text().map(|text| Secret::new(decoded(text))).filter(|other| *other != password);
    (if is_user { user } else { decoded(&user) }, [password].into_iter().chain(other).collect())
}

async fn grant(
    authenticator: &Authenticator,
    connection: &ConnectionInfo,
    headers: &HeaderMap,
    body: Body,
    now_ms: i64,
) -> Result<Grant, Failure> {
    authenticator.certificate(connection)?;
    let form = axum::body::to_bytes(body, FORM_BYTES_MAX).await;
    let form =
        form.map_err(|_| bad("invalid_request", format!("the form is larger than {FORM_BYTES_MAX} bytes")))?;
    let field =
        |name: &str| form_urlencoded::parse(&form).find(|(key, _)| key == name).map(|(_, v)| v.into_owned());
    let is_exchange = match field("grant_type").as_deref() {
        Some("client_credentials") => false,
        Some(EXCHANGE) if field("actor_token").is_some() => {
            return Err(bad("invalid_request", "nobody can act for another user here"));
        }
        Some(EXCHANGE) => true,
        None | Some("") => return Err(bad("invalid_request", "grant_type is missing")),
        _ => {
            return Err(bad(
                "unsupported_grant_type",
                format!("grant_type must be client_credentials or {EXCHANGE}"),
            ));
        }
    };
    let credentials = match field("client_id").zip(field("client_secret")) {
        Some((user, password)) => Some((user, vec![Secret::new(password)])),
        None => authenticate::basic(headers)?.map(|(user, password)| readings(authenticator, user, password)),
    };
    match (credentials, field("subject_token")) {
        // Java's client asks for an exchange with its password, too, once its token is no longer renewed.
        (Some((user, readings)), _) => {
            let token = authenticator.password_or_token(connection, user.clone(), &readings).await?;
            // `lipno-sql` knows its user by the name that it has sent.
            if token.user != user {
                return Err(Refusal::Stranger(format!("the token is that of the user {}", token.user)).into());
            }
            let shown = readings.first().and_then(Secret::reveal_text).filter(|_| token.is_of_issuer());
            Ok(Grant { shown: shown.map(|text| text.trim().into()), token })
        }
        (None, Some(old)) if is_exchange => {
            let old = authenticator.token(connection, &old).map_err(|why| bad("invalid_grant", why))?;
            let token = old.renewed(now_ms).map_err(|why| bad("invalid_grant", why))?;
            Ok(Grant { token, shown: None })
        }
        _ => {
            Err(Refusal::Stranger("give a user as client_id and its password as client_secret".into()).into())
        }
    }
}
