//! Shows brokers and their moves, and begins rebalances and drains as the routes under /cluster/v1 do.

use super::Console;
use super::request::{Answer, Failure, Params, bad};
use crate::cluster::progress::{Plan, Progress};
use crate::cluster::status::Status;
use crate::http::api::cluster;
use crate::http::auth::rights::Caller;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::{Extension, Json};
use lipno_broker::broker::Broker;
use lipno_broker::moves;
use lipno_broker::topic_admin::Failed;
use metadata::Duty;
use protocol::ErrorCode;
use protocol::ids::BrokerId;
use serde_json::{Value, json};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The moves of a plan that are listed.
const MOVES_MAX: usize = 100;

pub(super) async fn list(State(console): State<Console>) -> Answer {
    let (broker, census) = (&console.broker, console.watch.census(&console.broker).await);
    let (status, moves) = (Status::at(broker), Progress::at(broker));
    Ok(Json(json!({ "status": status, "moves": moves, "disks": census.disks, "gaps": census.gaps })))
}

/// Names the moves of a plan.
fn id_of(plan: &Plan) -> String {
    let mut hasher = DefaultHasher::new();
    plan.moves.iter().for_each(|m| (&m.topic, m.partition, &m.to).hash(&mut hasher));
    format!("{:016x}", hasher.finish())
}

fn shown(mut plan: Plan) -> Json<Value> {
    let (id, partitions, copies) =
        (id_of(&plan), plan.moves.len(), plan.moves.iter().map(|m| m.copies()).sum::<usize>());
    plan.moves.truncate(MOVES_MAX);
    Json(json!({ "id": id, "partitions": partitions, "copies": copies, "plan": plan }))
}

/// Fails if the caller names the plan that it has seen, and that is no longer the cluster's.
fn unchanged(q: &Params, plan: &Plan) -> Result<(), Failed> {
    match q.text("plan").is_none_or(|seen| seen == id_of(plan)) {
        true => Ok(()),
        false => Err((ErrorCode::INVALID_REQUEST, "the plan has changed meanwhile: look at it again".into())),
    }
}

async fn of_drain(broker: &Broker, node: &str) -> Result<Plan, Failure> {
    let id = node.parse().map(BrokerId).map_err(|_| bad("a broker is named by its node.id"))?;
    let (image, planned) = moves::plan_drain(broker, id).await?;
    Ok(Plan::of(&image, &planned))
}

pub async fn plan(Extension(caller): Extension<Caller>) -> Answer {
    let (image, planned) = moves::plan(&caller.broker).await?;
    Ok(shown(Plan::of(&image, &planned)))
}

pub async fn plan_drain(Extension(caller): Extension<Caller>, Path(node): Path<String>) -> Answer {
    of_drain(&caller.broker, &node).await.map(shown)
}

pub async fn rebalance(caller: Extension<Caller>, q: Params) -> Response {
    cluster::rebalance(caller, |plan| unchanged(&q, plan)).await
}

/// The cluster plans a drain itself, step by step, so it follows the plan that was seen only while nothing else changes.
pub async fn drain(caller: Extension<Caller>, node: Path<String>, q: Params) -> Result<Response, Failure> {
    unchanged(&q, &of_drain(&caller.broker, &node).await?)?;
    Ok(cluster::set_duty(caller, node, cluster::DRAIN, Duty::Draining).await)
}

pub async fn serve_again(caller: Extension<Caller>, node: Path<String>) -> Response {
    cluster::set_duty(caller, node, cluster::DRAIN, Duty::Serving).await
}
