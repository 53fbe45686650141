//! What the commands need to speak Kafka's protocol: the listeners, and a way through this port where none of those will do.
//! `lipno user` and `lipno acl` come here from other machines.
//!
//! Invariant: where the console refuses changes, only the owner of the data folder gets through. If it is off, so does any login.

use super::routes::{Doc, Route, route};
use crate::admin;
use crate::http::auth::guard::Names;
use crate::http::auth::rights::{Caller, Need};
use crate::http::console::request::{self, Answer, Failure, Params, bad};
use crate::http::console::{gate, kafka};
use crate::http::work::Repeatable;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use lipno_broker::limits::HTTP_BODY_BYTES_MAX;
use lipno_broker::peer::Form;
use lipno_broker::security::Op;
use lipno_broker::security::tls::ClientAuth;
use protocol::ids::BrokerId;
use protocol::message::k01_fetch::FetchRequest;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub const ABOUT: &str = "/kafka/v1/about";
pub const REQUEST: &str = "/kafka/v1/request";
pub const ACCESS: &str = "/kafka/v1/access";
const FETCH: i16 = 1;
const FETCH_VERSION: i16 = 12;
/// Fetch, ListOffsets, Metadata, OffsetFetch, FindCoordinator, DescribeGroups, ListGroups, DescribeConfigs,
/// ListPartitionReassignments, DescribeClientQuotas, the three that describe the newer groups, and DescribeShareGroupOffsets.
const READING: &[i16] = &[FETCH, 2, 3, 9, 10, 15, 16, 32, 46, 48, 69, 77, 89, 90];
/// Produce, OffsetCommit, CreateTopics, DeleteTopics, DeleteRecords, InitProducerId, CreatePartitions, DeleteGroups,
/// IncrementalAlterConfigs, AlterPartitionReassignments, AlterClientQuotas, ConsumerGroupHeartbeat and AlterShareGroupOffsets.
const CHANGING: &[i16] = &[0, 8, 19, 20, 21, 22, 37, 42, 44, 45, 49, 68, 91];
/// A fetch's answer is copied here, and its wait takes one of the port's turns.
const FETCH_BYTES_MAX: i32 = 4 << 20;
const FETCH_WAIT_MS_MAX: i32 = 1_000;

#[derive(Debug, Serialize, Deserialize)]
pub struct Listener {
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
    pub asks_for_certificate: bool,
    /// Empty without SASL.
    pub mechanisms: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct About {
    pub cluster_id: String,
    pub has_logged_in: bool,
    /// This broker's, as clients are told them.
    pub listeners: Vec<Listener>,
    /// The brokers that take new replicas.
    pub serving: Vec<i32>,
    /// The broker that must have a replica of each partition with a table, because only it has the lake.
    pub lake_writer: Option<i32>,
}

#[rustfmt::skip]
static ROUTES: [Route<Names>; 3] = [
    route("GET", ABOUT, Need::Login, "", "for the commands: the cluster's id, and this broker's listeners", || get(about)),
    route("POST", REQUEST, Need::Login, "`broker`; body: a Kafka request without its length",
        "for the commands: passes a request on to a broker. It needs that request's rights, and is refused where the console \
         refuses changes", || post(pass_on)),
    route("POST", ACCESS, Need::Cluster(Op::Describe), "body: what `lipno user` or `lipno acl` asks",
        "users and ACLs. A change needs a login and Alter on the cluster. It is refused where the console refuses changes", || post(access)),
];

pub fn documented() -> impl Iterator<Item = &'static Doc> {
    ROUTES.iter().map(|r| &r.doc)
}

pub fn router(names: Names) -> Router {
    super::routes::router(&ROUTES).with_state(names)
}

async fn about(Extension(caller): Extension<Caller>) -> Json<About> {
    let broker = &caller.broker;
    let image = broker.metadata.image();

    let listener = |own: &metadata::Listener| {
        let security = broker.config.security.listener(&own.name);
        let tls = security.and_then(|security| security.tls.as_ref());
        let mechanisms =
            security.iter().flat_map(|security| &security.sasl).flat_map(|sasl| &sasl.mechanisms);
        Listener {
            host: own.host.clone(),
            port: own.port,
            has_tls: tls.is_some(),
            asks_for_certificate: tls.is_some_and(|tls| tls.client_auth != ClientAuth::None),
            mechanisms: mechanisms.map(|mechanism| mechanism.name().into()).collect(),
        }
    };
    let serving = image.registered().filter(|(_, other)| other.duty == metadata::Duty::Serving);

    Json(About {
        cluster_id: image.cluster_id.clone(),
        has_logged_in: caller.has_logged_in,
        listeners: image
            .brokers
            .get(&broker.me)
            .into_iter()
            .flat_map(|own| &own.listeners)
            .map(listener)
            .collect(),
        serving: serving.map(|(id, _)| id.0).collect(),
        lake_writer: metadata::lake::owners::pinned(&image).map(|id| id.0),
    })
}

/// Refuses a caller that could not change anything in the console, unless it has logged in and the console is only off.
pub(super) fn check_way_in(caller: &Caller, names: &Names, request: &Request) -> Result<(), Failure> {
    let config = &caller.broker.config;
    let is_off = !config.console.is_on && !caller.has_logged_in;
    let why = gate::refusal(config, names, request, true);

    match why.or(is_off.then(|| "with console.enable=false, this needs a login".into())) {
        Some(why) if !caller.is_owner() => Err(Failure(StatusCode::FORBIDDEN, why)),
        _ => Ok(()),
    }
}

/// The key of a request, and the request.
pub(super) async fn frame_of(request: Request) -> Result<(i16, Bytes), Failure> {
    let large = |_| {
        Failure(StatusCode::PAYLOAD_TOO_LARGE, format!("a request has at most {HTTP_BODY_BYTES_MAX} bytes"))
    };
    let frame = axum::body::to_bytes(request.into_body(), HTTP_BODY_BYTES_MAX).await.map_err(large)?;
    Ok((frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key)), frame))
}

fn check_fetch(frame: &Bytes) -> Result<(), Failure> {
    let read = Form::new(FETCH, FETCH_VERSION).and_then(|form| form.read_request::<FetchRequest>(frame));
    let (_, fetch) = read.map_err(|e| bad(e.to_string()))?;

    if fetch.max_bytes > FETCH_BYTES_MAX || fetch.max_wait_ms > FETCH_WAIT_MS_MAX || fetch.session_epoch != -1
    {
        return Err(bad(format!(
            "a fetch has no session here, and at most {FETCH_BYTES_MAX} bytes and {FETCH_WAIT_MS_MAX} ms"
        )));
    }
    Ok(())
}

async fn pass_on(
    State(names): State<Names>,
    Extension(caller): Extension<Caller>,
    q: Params,
    request: Request,
) -> Result<Response, Failure> {
    check_way_in(&caller, &names, &request)?;
    let to = q.number("broker")?.map_or(caller.broker.me, BrokerId);

    let (key, frame) = frame_of(request).await?;
    if key == FETCH {
        check_fetch(&frame)?;
    } else if !READING.contains(&key) && !CHANGING.contains(&key) {
        return Err(bad("the body is not one of the requests that are passed on"));
    }

    let repeatable = READING.contains(&key).then_some(Extension(Repeatable));
    Ok((repeatable, kafka::pass(&caller, to, frame).await?).into_response())
}

async fn access(
    State(names): State<Names>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Answer {
    check_way_in(&caller, &names, &request)?;
    // The reason is left out, because it may quote a password.
    let asked: admin::Request = request::body(request.into_body())
        .await
        .map_err(|_| bad("the body is too large, or of another release"))?;

    if !matches!(asked, admin::Request::Users | admin::Request::Acls) {
        let need = Need::Cluster(Op::Alter);
        caller.access(ACCESS).cluster(Op::Alter).map_err(|code| Failure::from(caller.refusal(need, code)))?;
        // Without ACLs, anybody at the port could make a login for the Kafka listeners.
        if !caller.has_logged_in {
            let why =
                "users and ACLs are changed only after a login, or on the broker's machine without --http";
            return Err(Failure(StatusCode::FORBIDDEN, why.into()));
        }
    }

    let reply = admin::answer(&caller.broker, &caller.who, asked).await;
    reply.map(|reply| Json(json!(reply))).map_err(|why| Failure(StatusCode::CONFLICT, why))
}
