//! What the console's routes share: parameters, bodies, pages of lists, and errors.

use axum::Json;
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use lipno_broker::limits::CONSOLE_BODY_BYTES_MAX;
use lipno_broker::log_text::logged;
use lipno_broker::topic_admin::Failed;
use protocol::ErrorCode;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::convert::Infallible;

/// The items on one page of a list.
const PAGE_ITEMS: usize = 50;
/// An error may quote what was sent.
const WHY_CHARS_MAX: usize = 1_000;

pub struct Failure(pub StatusCode, pub String);

pub type Answer = Result<Json<Value>, Failure>;

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let why: String = self.1.chars().take(WHY_CHARS_MAX).collect();
        (self.0, Json(json!({ "error": why }))).into_response()
    }
}

pub fn bad(why: impl Into<String>) -> Failure {
    Failure(StatusCode::BAD_REQUEST, why.into())
}

pub fn missing(what: &str, name: &str) -> Failure {
    Failure(StatusCode::NOT_FOUND, format!("there is no {what} {}", logged(name)))
}

pub fn unavailable(why: impl ToString) -> Failure {
    Failure(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// An error of Kafka's. Its text may be empty.
impl From<Failed> for Failure {
    fn from((code, why): Failed) -> Failure {
        use ErrorCode as E;
        let (status, usual) = match code {
            E::TOPIC_AUTHORIZATION_FAILED => (StatusCode::FORBIDDEN, "you lack a right on the topic"),
            E::GROUP_AUTHORIZATION_FAILED => (StatusCode::FORBIDDEN, "you lack a right on the group"),
            E::CLUSTER_AUTHORIZATION_FAILED => (StatusCode::FORBIDDEN, "you lack a right on the cluster"),
            E::UNKNOWN_TOPIC_OR_PARTITION => (StatusCode::NOT_FOUND, "there is no such topic or partition"),
            E::GROUP_ID_NOT_FOUND => (StatusCode::NOT_FOUND, "there is no such group"),
            E::BROKER_ID_NOT_REGISTERED => (StatusCode::NOT_FOUND, "there is no such broker"),
            E::NON_EMPTY_GROUP | E::UNKNOWN_MEMBER_ID | E::REBALANCE_IN_PROGRESS => {
                (StatusCode::CONFLICT, "the group has members: stop its consumers first")
            }
            E::THROTTLING_QUOTA_EXCEEDED => (StatusCode::TOO_MANY_REQUESTS, "a quota is used up for now"),
            E::POLICY_VIOLATION => (StatusCode::CONFLICT, "a config or a limit forbids it"),
            E::REQUEST_TIMED_OUT => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the cluster did not answer in time, so the outcome is unknown",
            ),
            E::NOT_LEADER_OR_FOLLOWER
            | E::LEADER_NOT_AVAILABLE
            | E::NOT_COORDINATOR
            | E::COORDINATOR_NOT_AVAILABLE
            | E::COORDINATOR_LOAD_IN_PROGRESS => {
                (StatusCode::SERVICE_UNAVAILABLE, "another broker is taking over: try again in a moment")
            }
            E::NOT_ENOUGH_REPLICAS | E::KAFKA_STORAGE_ERROR => {
                (StatusCode::SERVICE_UNAVAILABLE, "a disk or a replica has failed")
            }
            _ => (StatusCode::CONFLICT, "the broker has refused it"),
        };
        Failure(status, if why.is_empty() { format!("{usual} ({})", code.name()) } else { why })
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        (code, String::new()).into()
    }
}

/// The query of a request. Of a parameter that is given twice, the first counts.
pub struct Params(Vec<(String, String)>);

impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Params, Infallible> {
        let query = parts.uri.query().unwrap_or_default();
        Ok(Params(form_urlencoded::parse(query.as_bytes()).into_owned().collect()))
    }
}

impl Params {
    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// `None` if it is missing or empty.
    pub fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next().filter(|value| !value.is_empty())
    }

    /// It may be empty, as a group's name can be.
    pub fn needed(&self, name: &'static str) -> Result<&str, Failure> {
        self.all(name).next().ok_or_else(|| bad(format!("{name} is missing")))
    }

    pub fn flag(&self, name: &'static str) -> bool {
        self.text(name) == Some("true")
    }

    /// A whole number that is not negative.
    pub fn number<T: TryFrom<u64>>(&self, name: &'static str) -> Result<Option<T>, Failure> {
        let read = |text: &str| {
            let number = text.trim().parse::<u64>().ok().and_then(|n| T::try_from(n).ok());
            number.ok_or_else(|| {
                bad(format!("{name} must be a whole number from 0 on, it is {}", logged(text)))
            })
        };
        self.text(name).map(read).transpose()
    }

    /// One of these words; the first if it is missing.
    pub fn word(&self, name: &'static str, words: &[&'static str]) -> Result<&'static str, Failure> {
        let found = words.iter().find(|word| self.text(name).is_none_or(|text| text == **word));
        found.copied().ok_or_else(|| bad(format!("{name} must be one of {}", words.join(", "))))
    }

    /// Whatever destroys something needs its name a second time.
    pub fn confirms(&self, name: &str) -> Result<(), Failure> {
        match self.all("confirm").next() == Some(name) {
            true => Ok(()),
            false => Err(bad(format!("this cannot be undone, so confirm must be {}", logged(name)))),
        }
    }

    /// Whether a name has the text of `search`, in any case.
    pub fn search(&self) -> impl Fn(&str) -> bool + use<> {
        let wanted = self.text("search").map(|text| text.trim().to_lowercase());
        move |name| wanted.as_ref().is_none_or(|wanted| name.to_lowercase().contains(wanted))
    }

    /// The part of a list that `page` asks for, counted from 1. Past the end it is the last one.
    pub fn page<'a, T>(&self, all: &'a [T]) -> Result<Page<'a, T>, Failure> {
        let pages = all.len().div_ceil(PAGE_ITEMS).max(1);
        let page = self.number("page")?.unwrap_or(1_usize).clamp(1, pages);
        Ok(Page {
            items: all.chunks(PAGE_ITEMS).nth(page - 1).unwrap_or_default(),
            page,
            pages,
            total: all.len(),
        })
    }
}

pub struct Page<'a, T> {
    pub items: &'a [T],
    page: usize,
    pages: usize,
    total: usize,
}

impl<T> Page<'_, T> {
    /// The page as JSON, with these items.
    pub fn with(&self, items: impl Iterator<Item = Value>) -> Value {
        json!({ "items": Vec::from_iter(items), "page": self.page, "pages": self.pages, "total": self.total })
    }
}

/// A body of JSON. An empty one counts as an object without members.
pub async fn body<T: DeserializeOwned>(body: Body) -> Result<T, Failure> {
    let large = || {
        Failure(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("a request has at most {CONSOLE_BODY_BYTES_MAX} bytes"),
        )
    };
    let bytes = axum::body::to_bytes(body, CONSOLE_BODY_BYTES_MAX).await.map_err(|_| large())?;
    let json = if bytes.is_empty() { b"{}" } else { &bytes[..] };
    serde_json::from_slice(json).map_err(|e| bad(format!("the body cannot be read: {e}")))
}
