//! `POST /topics/{topic}`: records from webhooks, and from clients of Confluent's REST Proxy.
//!
//! Invariants:
//! - The status is 200 only if every record is acknowledged as for acks=all, because a webhook's sender reads nothing else.
//! - No record is stored twice by one request.
//! - Until `http.produce.enable` is set, it is refused wherever the console's changes are.

mod body;

use super::routes::{Doc, Route, route};
use crate::http::auth::guard::{self, Names};
use crate::http::auth::rights::{Caller, Need};
use crate::http::console::gate;
use crate::http::console::request::{Failure, Params, bad, missing, unavailable};
use crate::http::inside;
use axum::extract::{Path, Request, State};
use axum::http::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, COOKIE, ORIGIN, PROXY_AUTHORIZATION, RETRY_AFTER,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use body::{BodyForm, Posted};
use bytes::Bytes;
use client::{Batcher, Client, ClientError, NewTopic, Producer};
use lipno_broker::connection::local::quota_wait_seconds;
use lipno_broker::limits::HTTP_BODY_BYTES_MAX;
use lipno_broker::security::Op;
use lipno_broker::topics::TopicEntry;
use protocol::ErrorCode;
use protocol::records::{Codec, NewRecord};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// How the paths of these routes begin.
pub const PREFIX: &str = "/topics/";
/// Of a body after gzip is undone, and of its records with the key and the headers that each gets.
const UNPACKED_BYTES_MAX: usize = 4 * HTTP_BODY_BYTES_MAX;
/// Below the port's own limit, so that the answer can say which records are stored.
const WAIT: Duration = Duration::from_secs(20);
const CLIENT_ID: &str = "lipno-http";
const PROXY_ANSWER: &str = "application/vnd.kafka.v2+json";
const TAKES: &str = "`key`, `partition`, `header` (`NAME=VALUE`, or the name of a request header to copy); body: one record, JSON \
                     lines, or the REST Proxy's `records`";

#[rustfmt::skip]
static ROUTES: [Route<Names>; 2] = [
    route("POST", "/topics/{topic}", Need::Topic(Op::Write), TAKES,
        "[stores records](../use/webhooks.md), and answers with their `offsets`", || post(store)),
    route("POST", "/topics/{topic}/partitions/{partition}", Need::Topic(Op::Write), TAKES, "the same for one partition", || post(store)),
];

pub fn documented() -> impl Iterator<Item = &'static Doc> {
    ROUTES.iter().map(|r| &r.doc)
}

pub fn router(names: Names) -> Router {
    super::routes::router(&ROUTES).with_state(names)
}

#[derive(Deserialize)]
struct Target {
    topic: String,
    /// Text, because the error of axum for a bad number quotes all of it.
    partition: Option<String>,
}

impl Target {
    fn partition(&self) -> Result<Option<i32>, Failure> {
        let number = |text: &str| text.parse().map_err(|_| missing("partition", text));
        self.partition.as_deref().map(number).transpose()
    }
}

/// Why records are not taken from this sender, whatever its rights are.
fn refusal(caller: &Caller, names: &Names, request: &Request) -> Option<String> {
    let config = &caller.broker.config;
    match config.console.takes_records {
        Some(false) => Some("the broker has http.produce.enable=false".into()),
        // A page can point its own name at this port. Other senders may come through a proxy of any name.
        Some(true) => guard::unknown_host(request.headers(), names)
            .filter(|_| request.headers().contains_key(ORIGIN) && !caller.has_logged_in),
        None => {
            let is_off = (!config.console.is_on).then(|| "the broker has console.enable=false".into());
            let why = is_off.or_else(|| gate::refusal(config, names, request, true))?;
            Some(format!(
                "records are taken only where the console allows changes, or with http.produce.enable=true: {why}"
            ))
        }
    }
}

fn text_of(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

async fn unpacked(headers: &HeaderMap, body: axum::body::Body) -> Result<Bytes, Failure> {
    let large =
        |_| Failure(StatusCode::PAYLOAD_TOO_LARGE, format!("a body has at most {HTTP_BODY_BYTES_MAX} bytes"));
    let bytes = axum::body::to_bytes(body, HTTP_BODY_BYTES_MAX).await.map_err(large)?;

    match text_of(headers, CONTENT_ENCODING).to_ascii_lowercase().as_str() {
        "" | "identity" => Ok(bytes),
        "gzip" => Codec::Gzip
            .decompress(&bytes, UNPACKED_BYTES_MAX)
            .map(Bytes::from)
            .map_err(|e| bad(e.to_string())),
        _ => Err(Failure(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the only Content-Encoding is gzip".into())),
    }
}

/// The headers that each record gets.
fn record_headers<'a>(
    q: &'a Params,
    headers: &'a HeaderMap,
) -> Result<Vec<(&'a str, Option<&'a [u8]>)>, Failure> {
    let is_secret =
        |name: &str| [AUTHORIZATION, PROXY_AUTHORIZATION, COOKIE].iter().any(|secret| secret == name);

    let mut all = Vec::new();
    for text in q.all("header") {
        match text.split_once('=') {
            Some((name, value)) => all.push((name, Some(value.as_bytes()))),
            None if is_secret(text) => return Err(bad("a header with a login is never copied")),
            None => all.extend(headers.get_all(text).iter().map(|value| (text, Some(value.as_bytes())))),
        }
    }
    Ok(all)
}

fn failure(error: ClientError) -> Failure {
    match error {
        ClientError::Code { code: ErrorCode::MESSAGE_TOO_LARGE, .. } => {
            Failure(StatusCode::PAYLOAD_TOO_LARGE, error.to_string())
        }
        ClientError::Code { code: ErrorCode::INVALID_RECORD | ErrorCode::CORRUPT_MESSAGE, .. } => {
            Failure(StatusCode::UNPROCESSABLE_ENTITY, error.to_string())
        }
        ClientError::Code { code: code @ ErrorCode::THROTTLING_QUOTA_EXCEEDED, message } => {
            (code, message).into()
        }
        ClientError::Code { code, message } if !ClientError::from(code).is_passing() => {
            (code, message).into()
        }
        error => unavailable(error),
    }
}

/// Creates a missing topic where a producer would. The names of internal topics begin with `_`.
async fn topic(caller: &Caller, client: &Client<'_>, name: &str) -> Result<Arc<TopicEntry>, Failure> {
    let broker = &caller.broker;
    let find = || broker.topics.by_name(name).filter(|topic| !topic.is_closed);
    if find().is_none() && broker.config.auto_create_topics && !name.starts_with('_') {
        let is_no_error = |error: &ClientError| {
            error.is(ErrorCode::TOPIC_ALREADY_EXISTS) || error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        };
        match client.create_topic(&NewTopic { name: name.into(), ..NewTopic::default() }).await {
            Err(error) if !is_no_error(&error) => return Err(failure(error)),
            _ => {}
        }
    }
    find().ok_or_else(|| missing("topic", name))
}

/// What came of a request's records.
struct Stored {
    offsets: Vec<Value>,
    failure: Option<Failure>,
}

async fn send(
    caller: &Caller,
    name: &str,
    records: &[Posted<'_>],
    headers: &[(&str, Option<&[u8]>)],
) -> Result<Stored, Failure> {
    let client = inside::client_with_id(caller.clone(), CLIENT_ID);
    let topic = topic(caller, &client, name).await?;
    if let Some(partition) =
        records.iter().filter_map(|record| record.partition).find(|index| !topic.has(*index))
    {
        return Err(missing("partition", &partition.to_string()));
    }

    let bytes_max = Some(topic.config.load().max_message_bytes);
    let mut batcher = Batcher::new(topic.count(), Codec::None, bytes_max, crate::loading::random_seed());
    let timestamp = caller.broker.clock.now().wall_ms;
    let mut places = Vec::with_capacity(records.len());
    for Posted { key, value, partition } in records {
        places.push(batcher.push(
            *partition,
            NewRecord { timestamp, key: key.as_deref(), value: value.as_deref(), headers },
        ));
        if batcher.bytes() > 2 * UNPACKED_BYTES_MAX {
            return Err(Failure(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the key and the headers are too large for so many records".into(),
            ));
        }
    }

    let mut bases = Vec::new();
    let mut producer = Producer::at_most_once();
    let sent =
        tokio::time::timeout(WAIT, producer.send_each(&client, name, batcher.take(), &mut bases)).await;
    let failure = sent.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT.into())).err().map(failure);

    let offsets = places.iter().map(|place| match (bases.get(place.batch).copied().flatten(), &failure) {
        (Some(base), _) => json!({ "partition": place.partition, "offset": base + i64::from(place.index), "error_code": null, "error": null }),
        // The REST Proxy has 2 for an error that is worth another try, and 1 for others.
        (None, failure) => {
            let status = failure.as_ref().map(|failure| failure.0);
            let is_passing = status.is_some_and(|status| status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS);
            json!({ "partition": null, "offset": null, "error_code": 1 + i32::from(is_passing), "error": "not acknowledged" })
        }
    });
    Ok(Stored { offsets: offsets.collect(), failure })
}

async fn take(
    caller: &Caller,
    names: &Names,
    target: &Target,
    q: &Params,
    request: Request,
) -> Result<Stored, Failure> {
    if let Some(why) = refusal(caller, names, &request) {
        return Err(Failure(StatusCode::FORBIDDEN, why));
    }

    if crate::import::is_reserved(&target.topic) {
        return Err(Failure(StatusCode::FORBIDDEN, "an internal topic takes no records here".into()));
    }

    let (head, body) = request.into_parts();
    let form = BodyForm::of(text_of(&head.headers, CONTENT_TYPE))?;
    let body = unpacked(&head.headers, body).await?;
    let mut records = body::records(&body, form)?;

    let of_path = target.partition()?;
    let of_query = q.number("partition")?;
    for record in &mut records {
        record.partition = of_path.or(record.partition).or(of_query);
        record.key = record.key.take().or(q.text("key").map(|key| key.as_bytes().into()));
    }
    send(caller, &target.topic, &records, &record_headers(q, &head.headers)?).await
}

/// The REST Proxy's number for an error.
fn error_code(Failure(status, why): &Failure) -> u32 {
    match *status {
        StatusCode::NOT_FOUND if why.starts_with("there is no partition") => 40402,
        StatusCode::NOT_FOUND => 40401,
        StatusCode::FORBIDDEN => 40301,
        StatusCode::SERVICE_UNAVAILABLE => 50003,
        other => other.as_u16().into(),
    }
}

async fn store(
    State(names): State<Names>,
    Extension(caller): Extension<Caller>,
    Path(target): Path<Target>,
    q: Params,
    request: Request,
) -> Response {
    let is_proxy = BodyForm::of(text_of(request.headers(), CONTENT_TYPE)).is_ok_and(BodyForm::is_proxy);
    let content_type = is_proxy.then_some([(CONTENT_TYPE, PROXY_ANSWER)]);

    let taken = take(&caller, &names, &target, &q, request).await;
    let Stored { offsets, failure } =
        taken.unwrap_or_else(|why| Stored { offsets: Vec::new(), failure: Some(why) });
    let Some(failure) = failure else {
        let answer = json!({ "offsets": offsets, "key_schema_id": null, "value_schema_id": null });
        return (content_type, Json(answer)).into_response();
    };

    let why = format!("{:.500}", failure.1);
    let answer =
        json!({ "error_code": error_code(&failure), "message": why, "error": why, "offsets": offsets });
    let retry_after = quota_wait_seconds(&why).map(|seconds| [(RETRY_AFTER, seconds.to_string())]);
    (failure.0, content_type, retry_after, Json(answer)).into_response()
}
