//! The routes under /cluster/v1: status, rebalancing, drains, their progress, and giving up the logs of deleted topics.
//!
//! Invariants:
//! - A request that changes something is answered when its moves have begun.
//! - Each change goes to the audit log.
//!
//! Any broker serves these routes.

use super::routes::{self, Doc, Route, route};
use crate::cluster::progress::{Plan, Progress, duty_name};
use crate::cluster::status::Status;
use crate::http::auth::rights::{Caller, Need};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Json, Router};
use lipno_broker::broker::Broker;
use lipno_broker::log_text::logged;
use lipno_broker::security::{Kind, Op};
use lipno_broker::{moves, topic_admin};
use metadata::{Command, Duty};
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;

const REBALANCE: &str = "/cluster/v1/rebalance";
pub const DRAIN: &str = "/cluster/v1/brokers/{node}/drain";
const DECOMMISSION: &str = "/cluster/v1/brokers/{node}/decommission";
const GIVE_UP: &str = "/cluster/v1/deleted/{topic}";
const DESCRIBE: Need = Need::Cluster(Op::Describe);
const ALTER: Need = Need::Cluster(Op::Alter);

type Api = State<Arc<Broker>>;

static ROUTES: [Route<Arc<Broker>>; 9] = [
    route(
        "GET",
        "/cluster/v1/status",
        DESCRIBE,
        "",
        "brokers, voters and problems as JSON, as `lipno cluster status --json` prints them",
        || get(|State(broker): Api| async move { Json(Status::at(&broker)) }),
    ),
    route("GET", "/cluster/v1/moves", DESCRIBE, "", "the progress of moves, and what they wait for", || {
        get(|State(broker): Api| async move { Json(Progress::at(&broker)) })
    }),
    route(
        "GET",
        "/cluster/v1/balance",
        DESCRIBE,
        "",
        "the brokers' loads, and the balancer's latest moves with their reasons",
        || {
            get(|State(broker): Api| async move {
                answer(
                    crate::cluster::balancer::status(&broker)
                        .await
                        .map_err(|why| (ErrorCode::REQUEST_TIMED_OUT, why.to_string())),
                )
            })
        },
    ),
    route("GET", REBALANCE, DESCRIBE, "", "the moves that would even out replicas and leaders", || get(plan)),
    route("POST", REBALANCE, ALTER, "", "begins these moves, and lists them", || {
        post(|caller| rebalance(caller, |_| Ok(())))
    }),
    route("POST", DRAIN, ALTER, "", "begins to move all replicas from a broker; the progress", || {
        post(|caller, node| set_duty(caller, node, DRAIN, Duty::Draining))
    }),
    route("DELETE", DRAIN, ALTER, "", "cancels a drain or a decommission; the progress", || {
        delete(|caller, node| set_duty(caller, node, DRAIN, Duty::Serving))
    }),
    route(
        "POST",
        DECOMMISSION,
        ALTER,
        "",
        "begins a drain after which the broker is removed; the progress",
        || post(|caller, node| set_duty(caller, node, DECOMMISSION, Duty::Leaving)),
    ),
    route(
        "DELETE",
        GIVE_UP,
        ALTER,
        "",
        "removes the logs that a deleted topic keeps for its table, which gets a gap",
        || delete(give_up),
    ),
];

pub fn documented() -> impl Iterator<Item = &'static Doc> {
    ROUTES.iter().map(|r| &r.doc)
}

pub fn router(broker: Arc<Broker>) -> Router {
    routes::router(&ROUTES).with_state(broker)
}

fn answer(result: Result<impl Serialize, (ErrorCode, String)>) -> Response {
    let (code, why) = match result {
        Ok(body) => return Json(body).into_response(),
        Err(failed) => failed,
    };
    let status = match code {
        ErrorCode::BROKER_ID_NOT_REGISTERED | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => StatusCode::NOT_FOUND,
        ErrorCode::REQUEST_TIMED_OUT => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    };
    (status, Json(json!({ "error": why }))).into_response()
}

fn audit<T>(caller: &Caller, path: &'static str, detail: &str, result: &Result<T, (ErrorCode, String)>) {
    let code = result.as_ref().err().map_or(ErrorCode::NONE, |(code, _)| *code);
    caller.access(path).changed(Op::Alter, Kind::Cluster, metadata::CLUSTER_NAME, detail, code);
}

async fn plan(State(broker): Api) -> Response {
    answer(moves::plan(&broker).await.map(|(image, planned)| Plan::of(&image, &planned)))
}

/// Nothing is moved if `check` refuses the plan.
pub async fn rebalance(
    Extension(caller): Extension<Caller>,
    check: impl Fn(&Plan) -> Result<(), (ErrorCode, String)>,
) -> Response {
    let begun = async {
        let (image, planned) = moves::plan(&caller.broker).await?;
        let plan = Plan::of(&image, &planned);
        check(&plan)?;
        moves::rebalance(&caller.broker, planned).await?;
        Ok(Plan { metadata_version: caller.broker.metadata.image().version, ..plan })
    };
    let result = begun.await;
    audit(&caller, REBALANCE, "rebalance", &result);
    answer(result)
}

/// Several deleted topics can have had the name.
async fn give_up(Extension(caller): Extension<Caller>, Path(name): Path<String>) -> Response {
    let given_up = async {
        topic_admin::catch_up(&caller.broker).await?;
        let image = caller.broker.metadata.image();
        let ids: Vec<_> = image.closed.iter().filter(|(_, c)| c.name == name).map(|(id, _)| *id).collect();
        if ids.is_empty() {
            let why = format!("no deleted topic {} keeps its log", logged(&name));
            return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, why));
        }
        let all = ids.iter().map(|id| Command::GiveUpTopic { id: *id }).collect();
        topic_admin::propose(&caller.broker, Command::Many(all)).await?;
        Ok(json!({ "given_up": ids.iter().map(ToString::to_string).collect::<Vec<_>>() }))
    };
    let result = given_up.await;
    audit(&caller, GIVE_UP, &format!("the log of deleted topic {} is given up", logged(&name)), &result);
    answer(result)
}

pub async fn set_duty(
    Extension(caller): Extension<Caller>,
    Path(node): Path<String>,
    path: &'static str,
    duty: Duty,
) -> Response {
    let Ok(id) = node.parse().map(BrokerId) else {
        return (StatusCode::BAD_REQUEST, Json(json!({ "error": "a broker is named by its node.id" })))
            .into_response();
    };
    let is_done = || duty == Duty::Leaving && caller.broker.metadata.image().former_ids.contains(&id);
    let result = match moves::set_duty(&caller.broker, id, duty).await {
        Err((ErrorCode::BROKER_ID_NOT_REGISTERED, _)) if is_done() => Ok(()),
        result => result,
    };
    audit(&caller, path, &format!("broker {} is {}", id.0, duty_name(duty)), &result);
    answer(result.map(|()| Progress::at(&caller.broker)))
}
