//! The console: its pages at `/`, and the JSON interface behind them under /console/v1.
//!
//! Invariants:
//! - Any broker answers for the whole cluster. It asks the others over the peer port (`questions`).
//! - What Kafka has an API for is done by that API's handler, in the caller's name (`kafka`).
//! - Nothing runs and nothing is kept until the interface is first called (`watch`).
//! - Errors are `{"error": text}` with a matching status.
//!
//! `routes` lists the interface. The pages' sources are in `server/web`.

mod access;
mod brokers;
mod census;
mod encode;
pub(super) mod gate;
mod groups;
mod history;
pub(super) mod kafka;
mod messages;
mod overview;
pub(super) mod pages;
pub mod questions;
mod quotas;
pub(super) mod request;
mod reset;
mod routes;
mod schemas;
mod search;
mod send;
pub(super) mod session;
mod sign_on;
mod sql;
mod tables;
mod topic_changes;
mod topics;
pub(super) mod upload;
mod watch;

pub use routes::documented;

use super::api;
use super::auth::guard::Names;
use crate::sql::Sql;
use axum::Router;
use lake::service::state::LakeService;
use lipno_broker::broker::Broker;
use std::sync::Arc;

/// The start of each path of the interface.
pub const INTERFACE: &str = "/console/v1/";
/// The start of the paths that a broker with the lake must answer.
pub const TABLES: &str = "/console/v1/tables";

#[derive(Clone)]
struct Console {
    broker: Arc<Broker>,
    lake: Arc<LakeService>,
    sql: Arc<Sql>,
    lake_api: api::lake::Api,
    names: Names,
    watch: Arc<watch::Watch>,
    contents: Arc<tables::Contents>,
    cold_sizes: Arc<tables::ColdSizes>,
}

/// Empty if the console is switched off.
pub fn router(
    broker: &Arc<Broker>,
    lake: &Arc<LakeService>,
    sql: &Arc<Sql>,
    lake_api: api::lake::Api,
) -> Router {
    if !broker.config.console.is_on {
        return Router::new();
    }
    let (names, (watch, contents)) = (Names::of(&broker.config), Default::default());
    let console = Console {
        broker: broker.clone(),
        lake: lake.clone(),
        sql: sql.clone(),
        lake_api,
        names,
        watch,
        contents,
        cold_sizes: Arc::default(),
    };
    let interface = api::routes::router(routes::ROUTES)
        .route_layer(axum::middleware::from_fn_with_state(console.clone(), gate::check))
        .route_layer(axum::middleware::from_fn(sql::reads_as_get));
    interface.with_state(console).merge(pages::router())
}
