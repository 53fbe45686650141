//! Passes statements on to `lipno-sql`, so that the browser needs one port. That process checks the caller's rights.

use super::Console;
use super::request::{self, Failure, Params, unavailable};
use crate::http::auth::rights::Caller;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

const ROWS: usize = 1_000;
const ROWS_MAX: usize = 100_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Statements {
    sql: String,
}

async fn run(
    console: &Console,
    caller: &Caller,
    sql: &str,
    read_only: Option<&str>,
    q: &Params,
) -> Result<Response, Failure> {
    let rows = q.number("limit")?.unwrap_or(ROWS).clamp(1, ROWS_MAX);
    let result = console.sql.query(&caller.who, sql, read_only, rows).await.map_err(unavailable)?;
    Ok(([(CONTENT_TYPE, "application/json")], result).into_response())
}

pub(super) async fn read(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    q: Params,
) -> Result<Response, Failure> {
    run(&console, &caller, q.needed("sql")?, Some("this call can only read"), &q).await
}

pub(super) async fn change(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    q: Params,
    body: Body,
) -> Result<Response, Failure> {
    let Statements { sql } = request::body(body).await?;
    run(&console, &caller, &sql, None, &q).await
}
