//! The console's login. It is the HTTP port's token, in a cookie that scripts cannot read and other sites cannot send.
//!
//! Invariant: the cookie counts only for the console's interface. Its name has the cluster's id, because browsers share cookies
//! among the ports of a host.

use super::request::{self, Answer, Failure};
use super::sign_on::{Departure, SignOn, SignedOn};
use super::{Console, gate};
use crate::cluster::status;
use crate::http::auth::authenticate::{Authenticator, is_watched};
use crate::http::auth::rights::{Caller, Refusal};
use crate::http::listener::connection::ConnectionInfo;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::{Extension, Json};
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use lipno_broker::security::audit::{self, Outcome};
use lipno_broker::security::tokens::Token;
use lipno_broker::security::{Kind, Op};
use serde::Deserialize;
use serde_json::{Value, json};

pub const PATH: &str = "/console/v1/session";
// How the names of the cookies end: that of the session, and those of `sign_on`.
const SESSION: &str = "";
const BEGUN: &str = "_begun";
const RENEWAL: &str = "_renewal";

type Header = (HeaderName, HeaderValue);

fn name(broker: &Broker) -> String {
    let id: String = broker.metadata.image().cluster_id.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("lipno_{id}")
}

fn named_cookie<'a>(broker: &Broker, headers: &'a HeaderMap, suffix: &str) -> Option<&'a str> {
    let all = headers.get_all(COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    let mut pairs = all.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let name = name(broker) + suffix;
    pairs.find(|(key, _)| *key == name).map(|(_, token)| token)
}

/// The token in a request's cookie.
pub fn cookie<'a>(broker: &Broker, headers: &'a HeaderMap) -> Option<&'a str> {
    named_cookie(broker, headers, SESSION)
}

/// Sets a cookie, or without a value removes it. It has no `Path`, so it counts for this path's folder, also behind a proxy.
fn set_cookie(broker: &Broker, suffix: &str, value: Option<&str>) -> Option<Header> {
    let age = if value.is_some() { "" } else { "; Max-Age=0" };
    let secure = if broker.config.security.http_tls.is_some() { "; Secure" } else { "" };
    let line = format!(
        "{}{suffix}={}; HttpOnly; SameSite=Strict{secure}{age}",
        name(broker),
        value.unwrap_or_default()
    );
    Some((SET_COOKIE, line.try_into().ok()?))
}

fn signed(broker: &Broker, token: &Token) -> String {
    token.signed(token.key(broker).reveal())
}

fn with_cookie(broker: &Broker, token: Option<&Token>, body: Value) -> Response {
    let signed = token.map(|token| signed(broker, token));
    (AppendHeaders(set_cookie(broker, SESSION, signed.as_deref())), Json(body)).into_response()
}

/// Starts a session, or without a token ends it. A former user's renewal never stays.
fn replacing(broker: &Broker, token: Option<&Token>, renewal: Option<&str>) -> Response {
    let mut answer = with_cookie(broker, token, json!({}));
    if broker.config.security.console_client.is_some() {
        for (name, value) in
            [set_cookie(broker, RENEWAL, renewal), set_cookie(broker, BEGUN, None)].into_iter().flatten()
        {
            answer.headers_mut().append(name, value);
        }
    }
    answer
}

/// Sentences on brokers that do not serve, which every page shows. As in /readyz, their names need Describe on the cluster.
fn missing(caller: &Caller, sees_cluster: bool) -> Vec<String> {
    let all = status::missing(&caller.broker.metadata.image(), &caller.broker.metadata.quorum());
    if sees_cluster || all.is_empty() { all } else { vec!["a broker of the cluster is missing".into()] }
}

fn described(console: &Console, caller: &Caller, headers: &HeaderMap) -> Value {
    let (broker, access) = (&caller.broker, caller.access(PATH));
    let (config, on_cluster) =
        (&broker.config.console, |op| access.may(op, Kind::Cluster, metadata::CLUSTER_NAME));
    json!({
        "needs_login": false,
        "has_logins": is_watched(broker),
        "has_sign_on": broker.config.security.console_client.is_some(),
        "principal": caller.has_logged_in.then_some(&*caller.who.principal),
        "can_log_out": caller.token.is_some(),
        "node_id": broker.me.0,
        "version": env!("CARGO_PKG_VERSION"),
        "read_only": config.is_read_only.then_some(gate::READ_ONLY),
        "shut": gate::is_shut(config, caller.has_logged_in, headers).then_some(gate::SHUT),
        "missing": missing(caller, on_cluster(Op::Describe)),
        "why_no_sql": console.sql.why_not(),
        "sql_port": if let crate::sql::State::Up(address) = console.sql.state() { Some(address.port()) } else { None },
        "has_audit_log": broker.audit.is_on(),
        "may": {
            "describe_cluster": on_cluster(Op::Describe),
            "alter_cluster": on_cluster(Op::Alter),
            "alter_cluster_configs": on_cluster(Op::AlterConfigs),
            "create_topics": on_cluster(Op::Create) || access.may_some_topic(Op::Create),
            "write_topics": access.may_some_topic(Op::Write),
            "read_audit_log": broker.audit.is_on() && access.may(Op::Read, Kind::Topic, audit::TOPIC),
        },
    })
}

pub(super) async fn describe(
    State(console): State<Console>,
    caller: Option<Extension<Caller>>,
    headers: HeaderMap,
) -> Response {
    let broker = &console.broker;
    let Some(Extension(caller)) = caller else {
        // Only a cookie that came is removed. A link on another site comes without it, and must log nobody out.
        let said =
            json!({ "needs_login": true, "has_sign_on": broker.config.security.console_client.is_some() });
        return if cookie(broker, &headers).is_some() {
            with_cookie(broker, None, said)
        } else {
            Json(said).into_response()
        };
    };
    let token = caller.token.clone().filter(|_| cookie(broker, &headers).is_some());
    match token.and_then(|token| token.renewed(broker.clock.now().wall_ms).ok()) {
        Some(token) => with_cookie(broker, Some(&token), described(&console, &caller, &headers)),
        None => Json(described(&console, &caller, &headers)).into_response(),
    }
}

pub(super) async fn end(State(console): State<Console>) -> Response {
    replacing(&console.broker, None, None)
}

/// Reached only on a broker without logins, because `authenticate` answers otherwise.
pub(super) async fn without_logins() -> Answer {
    Err(request::bad("this port has no logins"))
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Login {
    Password { user: String, password: String },
    Leaving { redirect_uri: String },
    Returning { code: String, state: String },
}

async fn log_in(
    authenticator: &Authenticator,
    connection: &ConnectionInfo,
    headers: &HeaderMap,
    login: Login,
) -> Result<Response, Failure> {
    let broker = &*authenticator.broker;
    let sign_on = || {
        SignOn::of(broker, authenticator.issuer.as_ref())
            .ok_or_else(|| request::bad("this console has no single sign-on"))
    };
    authenticator.certificate(connection)?;

    let (token, renewal, how) = match login {
        Login::Password { user, password } => (
            authenticator.password_or_token(connection, user, &[Secret::new(password)]).await?,
            None,
            "console",
        ),
        Login::Leaving { redirect_uri } => {
            let Departure { url, cookie } =
                connection.slot.stalled_by(sign_on()?.begin(redirect_uri)).await?;
            return Ok((
                AppendHeaders(set_cookie(broker, BEGUN, Some(&cookie))),
                Json(json!({ "url": url })),
            )
                .into_response());
        }
        Login::Returning { code, state } => {
            let begun = named_cookie(broker, headers, BEGUN);
            let finished = connection.slot.stalled_by(sign_on()?.finish(begun, &code, &state)).await;
            let SignedOn { identity, renewal } = finished
                .inspect_err(|Failure(_, why)| authenticator.record(connection, Outcome::Failed, "", why))?;
            (Token::of_issuer(identity), renewal, "single sign-on")
        }
    };
    authenticator.record(connection, Outcome::Allowed, &format!("User:{}", token.user), how);
    Ok(replacing(broker, Some(&token), renewal.as_deref()))
}

/// Checks a login and sets the cookie. Called by `authenticate`, which has no caller yet.
pub async fn begin(
    authenticator: &Authenticator,
    connection: &ConnectionInfo,
    headers: &HeaderMap,
    body: Body,
) -> Response {
    // The reason is left out, because it may quote the password.
    let Ok(login) = request::body(body).await else {
        return request::bad("the body must be JSON with user and password").into_response();
    };
    match log_in(authenticator, connection, headers, login).await {
        Ok(answer) => answer,
        Err(Failure(StatusCode::UNAUTHORIZED, why)) => Refusal::Stranger(why).answer(PATH),
        Err(failure) => failure.into_response(),
    }
}

/// Renews the session of a single sign-on, if that is due. The request gets the new cookie, and the result is for the answer.
pub async fn renew(
    authenticator: &Authenticator,
    connection: &ConnectionInfo,
    headers: &mut HeaderMap,
) -> Vec<Header> {
    let broker = &*authenticator.broker;
    let Some(sign_on) = SignOn::of(broker, authenticator.issuer.as_ref()) else { return Vec::new() };

    match connection.slot.stalled_by(sign_on.renew(named_cookie(broker, headers, RENEWAL))).await {
        Ok(Some(SignedOn { identity, renewal })) => {
            let token = signed(broker, &Token::of_issuer(identity));
            headers.remove(COOKIE);
            headers.extend(
                HeaderValue::try_from(format!("{}={token}", name(broker))).map(|line| (COOKIE, line)),
            );
            let cookies =
                [set_cookie(broker, SESSION, Some(&token)), set_cookie(broker, RENEWAL, renewal.as_deref())];
            cookies.into_iter().flatten().collect()
        }
        // The issuer has ended the session, which lasts to the end of its token.
        Err(Failure(StatusCode::UNAUTHORIZED, why)) => {
            authenticator.record(connection, Outcome::Failed, "", &why);
            Vec::from_iter(set_cookie(broker, RENEWAL, None))
        }
        // The next poll tries again.
        Ok(None) | Err(_) => Vec::new(),
    }
}
