//! What a route needs of who asks, in the terms of Kafka's ACLs: a table has the rights of its topic.
//!
//! Invariants: the right is asked before anything else of a request is looked at, and a refusal is the same whether the name
//! exists or not. `check` stands before each row of a table of routes; the catalog asks through `lake_tables`.

use super::catalog;
use super::routes::Doc;
use super::tokens::Token;
use crate::broker::Broker;
use axum::extract::{RawPathParams, Request, State};
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use lipno_broker::security::{Access, Op, Who};
use protocol::ids::TopicId;
use raft::Image;
use serde_json::json;
use std::fmt;
use std::sync::Arc;

/// Goes with status 401, because some clients send their password only when they are asked.
pub const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"lipno\", charset=\"UTF-8\"");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// Only where the listener requires one.
    Login,
    /// A login; the answer has only the tables whose topic one may Describe.
    Listing,
    Cluster(Op),
    /// On the topic in the path.
    Topic(Op),
    /// On the topic of the table in the path.
    Table(Op),
    /// On the topic in the path and on the parameter `group`.
    TopicAndGroup(Op),
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Need::Nothing => write!(f, "nothing"),
            Need::Login => write!(f, "a login"),
            Need::Listing => write!(f, "Describe on each topic that is shown"),
            Need::Cluster(op) => write!(f, "{op:?} on the cluster"),
            Need::Topic(op) => write!(f, "{op:?} on the topic"),
            Need::Table(op) => write!(f, "{op:?} on the table's topic"),
            Need::TopicAndGroup(op) => write!(f, "{op:?} on the topic and on the group"),
        }
    }
}

/// Why a request is not served; the texts are for its sender.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{0}")]
    Stranger(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("too many passwords are being checked: try again")]
    Busy,
}

impl Refusal {
    pub fn status(&self) -> StatusCode {
        match self {
            Refusal::Stranger(_) => StatusCode::UNAUTHORIZED,
            Refusal::Forbidden(_) => StatusCode::FORBIDDEN,
            Refusal::Busy => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// In the form that errors have at this path.
    pub fn answer(self, path: &str) -> Response {
        if path == "/v1" || path.starts_with("/v1/") {
            return catalog::refused(self);
        }
        let challenge = matches!(self, Refusal::Stranger(_)).then_some([(WWW_AUTHENTICATE, CHALLENGE)]);
        (self.status(), challenge, Json(json!({ "error": self.to_string() }))).into_response()
    }
}

/// Who sent a request.
#[derive(Clone)]
pub struct Caller {
    pub broker: Arc<Broker>,
    pub who: Arc<Who>,
    pub has_logged_in: bool,
    /// Of a login that goes back to a password.
    pub token: Option<Token>,
}

impl Caller {
    /// `api` names the request in the audit log.
    pub fn access(&self, api: &'static str) -> Access<'_> {
        Access::new(&self.broker, &self.who, api)
    }

    /// Whether a list may show this topic's table.
    pub fn sees(&self, image: &Image, topic: TopicId) -> bool {
        allows_table(self.access("").quiet(), Op::Describe, image, topic)
    }

    pub fn lacks(&self, need: Need) -> Refusal {
        let why = format!("{} is not authorized: this needs {need}", self.who.principal);
        if self.has_logged_in { Refusal::Forbidden(why) } else { Refusal::Stranger(format!("{why}; log in")) }
    }
}

/// Whether `op` is allowed on the tables of this topic, which may be deleted.
pub fn allows_table(access: Access<'_>, op: Op, image: &Image, topic: TopicId) -> bool {
    let kept = || image.lake.get(&topic).map(|table| &table.topic).filter(|name| !name.is_empty());
    match image.topics.get(&topic).map(|t| &t.name).or_else(kept) {
        Some(name) => access.topic_name(op, name).is_ok(),
        // It was deleted before names were kept, so no DENY could protect it: it is for those who make the ACLs.
        None => access.cluster(Op::Alter).is_ok(),
    }
}

/// The topic of this name, or the one, deleted perhaps, whose table has it.
pub fn topic_or_table(image: &Image, name: &str) -> Option<TopicId> {
    let of_table = || image.lake.iter().find(|(_, t)| t.table == name).map(|(id, _)| *id);
    image.topic(name).map(|t| t.id).or_else(of_table)
}

fn allows(caller: &Caller, route: &'static Doc, topic: &str, query: &str) -> bool {
    let access = caller.access(route.path);
    match route.needs {
        Need::Nothing | Need::Login | Need::Listing => true,
        Need::Cluster(op) => access.cluster(op).is_ok(),
        Need::Topic(op) => access.topic_name(op, topic).is_ok(),
        Need::Table(op) => {
            let image = caller.broker.metadata.image();
            match topic_or_table(&image, topic) {
                Some(id) => allows_table(access, op, &image, id),
                None => access.topic_name(op, topic).is_ok(),
            }
        }
        Need::TopicAndGroup(op) => {
            // A query may name several, and it must not matter which of them the route takes.
            let mut groups = form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "group");
            access.topic_name(op, topic).is_ok() && groups.all(|(_, group)| access.group(op, &group).is_ok())
        }
    }
}

/// Lets a request go on to its route if the caller has what the route needs.
pub async fn check(
    State(route): State<&'static Doc>,
    Extension(caller): Extension<Caller>,
    names: RawPathParams,
    request: Request,
    next: Next,
) -> Response {
    let topic = names.iter().find(|(key, _)| *key == "topic").map_or("", |(_, name)| name);
    if !allows(&caller, route, topic, request.uri().query().unwrap_or_default()) {
        return caller.lacks(route.needs).answer(route.path);
    }
    next.run(request).await
}
