//! The console's login. It is the HTTP port's token, in a cookie that scripts cannot read and other sites cannot send.
//!
//! Invariant: the cookie counts only for the console's interface. Its name has the cluster's id, because browsers share cookies
//! among the ports of a host.

use super::request::{self, Answer, Failure};
use super::{Console, gate};
use crate::cluster::status;
use crate::http::auth::authenticate::{Authenticator, is_watched};
use crate::http::auth::rights::Caller;
use crate::http::listener::connection::ConnectionInfo;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use lipno_broker::broker::Broker;
use lipno_broker::config::Secret;
use lipno_broker::security::audit::{self, Outcome};
use lipno_broker::security::tokens::Token;
use lipno_broker::security::{Kind, Op};
use serde::Deserialize;
use serde_json::{Value, json};

pub const PATH: &str = "/console/v1/session";

fn name(broker: &Broker) -> String {
    let id: String = broker.metadata.image().cluster_id.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("lipno_{id}")
}

/// The token in a request's cookie.
pub fn cookie<'a>(broker: &Broker, headers: &'a HeaderMap) -> Option<&'a str> {
    let all = headers.get_all(COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    let (mut pairs, name) =
        (all.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('=')), name(broker));
    pairs.find(|(key, _)| *key == name).map(|(_, token)| token)
}

/// Sets the cookie, or without a token removes it. It has no `Path`, so it counts for this path's folder, also behind a proxy.
fn with_cookie(broker: &Broker, token: Option<&Token>, body: Value) -> Response {
    let signed = token.map(|token| token.signed(broker.replicas.authorizer.security().users.key()));
    let age = if token.is_some() { "" } else { "; Max-Age=0" };
    let secure = if broker.config.security.http_tls.is_some() { "; Secure" } else { "" };
    let cookie =
        format!("{}={}; HttpOnly; SameSite=Strict{secure}{age}", name(broker), signed.unwrap_or_default());
    ([(SET_COOKIE, cookie)], Json(body)).into_response()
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
        let said = json!({ "needs_login": true });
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
    with_cookie(&console.broker, None, json!({}))
}

/// Reached only on a broker without logins, because `authenticate` answers otherwise.
pub(super) async fn without_logins() -> Answer {
    Err(request::bad("this port has no logins"))
}

#[derive(Deserialize)]
struct Login {
    user: String,
    password: String,
}

/// Checks a password and sets the cookie. Called by `authenticate`, which has no caller yet.
pub async fn begin(authenticator: &Authenticator, connection: &ConnectionInfo, body: Body) -> Response {
    // The reason is left out, because it may quote the password.
    let Ok(Login { user, password }) = request::body(body).await else {
        return Failure(StatusCode::BAD_REQUEST, "the body must be JSON with user and password".into())
            .into_response();
    };
    let checked = async {
        authenticator.certificate(connection)?;
        authenticator.password(connection, &user, &[Secret::new(password)]).await
    };
    match checked.await {
        Ok(stamp) => {
            let broker = &authenticator.broker;
            authenticator.record(connection, Outcome::Allowed, &format!("User:{user}"), "console");
            with_cookie(broker, Some(&Token::new(user, stamp, broker.clock.now().wall_ms)), json!({}))
        }
        Err(refusal) => refusal.answer(PATH),
    }
}
