//! What the console refuses whatever the caller's rights are. Mounted before each route of its interface.
//!
//! Invariants:
//! - A page of another origin gets nothing, also where the browser would not let it read the answer.
//! - No answer is cached, or taken for anything but JSON.

use super::request::Failure;
use super::routes::{ACLS, QUOTAS, SQL, USERS};
use super::{Console, session};
use crate::http::auth::guard;
use crate::http::auth::rights::Caller;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use lipno_broker::config::BrokerConfig;
use lipno_broker::config::console::ConsoleConfig;

pub const READ_ONLY: &str = "this console changes nothing, because the broker has console.read.only=true";
pub const SHUT: &str = "other machines can reach this port without a login, so the console shows no messages, users or ACLs and \
                        changes nothing. Log in, or set console.enable=true on the broker to allow it to everybody";
/// Headers that proxies add.
const OF_PROXIES: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// Whether a caller gets no messages and changes nothing.
pub fn is_shut(config: &ConsoleConfig, has_logged_in: bool, headers: &HeaderMap) -> bool {
    !has_logged_in && config.is_shut_to_strangers(OF_PROXIES.iter().any(|name| headers.contains_key(*name)))
}

/// Why a request is refused, if it is. Its path has matched a route.
pub fn refusal(
    config: &BrokerConfig,
    names: &guard::Names,
    request: &Request,
    changes: bool,
) -> Option<String> {
    let (path, headers) = (request.uri().path(), request.headers());
    let has_logged_in = request.extensions().get::<Caller>().is_some_and(|c| c.has_logged_in);
    // Only the name of the topic can be escaped in a path that has matched, so the other parts are as in the table.
    let is_private = [USERS, ACLS, QUOTAS, SQL].contains(&path) || path.split('/').nth(5) == Some("messages");
    if headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site") {
        Some("a page of another origin may not use the console".into())
    } else if changes && config.console.is_read_only {
        Some(READ_ONLY.into())
    } else if has_logged_in || !(changes || is_private) {
        None
    } else if is_shut(&config.console, has_logged_in, headers) {
        Some(SHUT.into())
    } else {
        // `guard` checks the name only at loopback, but a browser also reaches a container's port, or one in its own network.
        guard::unknown_host(headers, names).filter(|_| config.security.http_tls.is_none())
    }
}

pub(super) async fn check(State(console): State<Console>, request: Request, next: Next) -> Response {
    let changes = !request.method().is_safe() && request.uri().path() != session::PATH;
    let mut answer = match refusal(&console.broker.config, &console.names, &request, changes) {
        Some(why) => Failure(StatusCode::FORBIDDEN, why).into_response(),
        None => next.run(request).await,
    };
    if changes && answer.status().is_success() {
        console.watch.changed();
    }
    answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    answer
}
