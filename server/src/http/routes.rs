//! One row of a table of routes: what it takes and answers, and who serves it.
//!
//! Invariant: the routers are built from such tables, so that docs/reference/http.md, which is written from them, has every
//! route. The tables are in the listener's own module and in `lake_api`; the catalog has one with Iceberg's paths.

use axum::Router;
use axum::routing::MethodRouter;

/// What clients know of a route.
#[derive(Debug)]
pub struct Doc {
    pub method: &'static str,
    pub path: &'static str,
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
    takes: &'static str,
    answers: &'static str,
    serve: fn() -> MethodRouter<S>,
) -> Route<S> {
    Route { doc: Doc { method, path, takes, answers }, serve }
}

pub fn router<S: Clone + Send + Sync + 'static>(table: &[Route<S>]) -> Router<S> {
    table.iter().fold(Router::new(), |router, r| router.route(r.doc.path, (r.serve)()))
}
