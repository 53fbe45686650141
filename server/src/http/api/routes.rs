//! One row of a table of routes: its parameters, its answer and its handler.
//!
//! Invariants:
//! - Routers are built from such tables, so every route has a right that is checked before it runs.
//! - docs/reference/http.md lists every route.
//!
//! The tables are in `http`, `api::cluster` and `api::lake`; the catalog has its own with Iceberg's paths.

use crate::http::auth::rights::{self, Need};
use axum::Router;
use axum::routing::MethodRouter;

/// What clients know of a route.
#[derive(Debug)]
pub struct Doc {
    pub method: &'static str,
    pub path: &'static str,
    pub needs: Need,
    /// Parameters in the query.
    pub takes: &'static str,
    pub answers: &'static str,
}

pub struct Route<S: 'static> {
    pub doc: Doc,
    pub serve: fn() -> MethodRouter<S>,
}

/// A row of a table; `serve` must be for the same method.
pub const fn route<S>(
    method: &'static str,
    path: &'static str,
    needs: Need,
    takes: &'static str,
    answers: &'static str,
    serve: fn() -> MethodRouter<S>,
) -> Route<S> {
    Route { doc: Doc { method, path, needs, takes, answers }, serve }
}

pub fn router<S: Clone + Send + Sync + 'static>(table: &'static [Route<S>]) -> Router<S> {
    table.iter().fold(Router::new(), |router, r| {
        let guarded = match r.doc.needs {
            Need::Nothing => (r.serve)(),
            _ => (r.serve)().route_layer(axum::middleware::from_fn_with_state(&r.doc, rights::check)),
        };
        router.route(r.doc.path, guarded)
    })
}
