//! Points requests about the lake to the broker that has it.
//!
//! Invariant: a request is redirected only to another address than this broker's own, never out of TLS, and only while the home is
//! live. Mounted by the listener before the lake's answers and the catalog.

use super::rights::Caller;
use super::{catalog, client, door};
use crate::broker::Broker;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use protocol::ids::BrokerId;
use raft::Image;
use serde_json::json;
use std::sync::Arc;
use tiering::store::bucket_of;

/// The home's `host:port`, with `https://` before it if it has TLS, or why clients cannot be sent there.
fn address(image: &Image, me: BrokerId, home: BrokerId) -> Result<&str, String> {
    let (id, own) = (home.0, image.brokers.get(&me).map(|b| &b.http));
    let has_tls = |address: &String| address.starts_with("https://");
    match image.brokers.get(&home).filter(|b| b.is_live()) {
        None => Err(format!("broker {id} has the lake and is down: tables get no new rows until it is back")),
        Some(b) if b.http.is_empty() || Some(&b.http) == own => Err(format!(
            "broker {id} has the lake: ask there. Its http.listeners cannot be reached from this machine"
        )),
        Some(b) if own.is_some_and(has_tls) && !has_tls(&b.http) => {
            Err(format!("broker {id} has the lake, but no TLS in its http.listeners"))
        }
        Some(b) => Ok(&b.http),
    }
}

/// Clients drop `Authorization` at a redirect, so the login of a request that only reads goes along in its URL.
fn ticket(request: &Request, target: &str) -> Option<String> {
    let Caller { broker, token, .. } =
        request.extensions().get::<Caller>().filter(|_| request.method().is_safe())?;
    let security = broker.replicas.authorizer.security();
    Some(token.as_ref()?.ticket(security.users.key(), target, broker.clock.now().wall_ms))
}

/// Answers 307 or 503 where only the home can answer. A lake in a bucket has its catalog on every broker.
pub async fn point(State(broker): State<Arc<Broker>>, request: Request, next: Next) -> Response {
    let path = request.uri().path_and_query().map_or("/", |p| p.as_str());
    let is_catalog = path.starts_with("/v1/");
    let is_shared = broker.config.lake.url.as_deref().and_then(bucket_of).is_some();
    let needs_home = path.starts_with("/lake/v1/") || (is_catalog && !is_shared);
    let Some(home) = crate::lake::home::other(&broker).filter(|_| needs_home) else {
        return next.run(request).await;
    };
    let body = |why: String| match is_catalog {
        true => catalog::unavailable(why),
        false => ([(CONTENT_TYPE, "application/json")], json!({ "error": why }).to_string()).into_response(),
    };
    let is_config = request.method() == Method::GET && request.uri().path() == catalog::CONFIG;
    match address(&broker.metadata.image(), broker.me, home).map(client::url) {
        // Engines that go by this answer need no redirect afterwards.
        Ok(at) if is_config && door::is_watched(&broker) => catalog::elsewhere(&at),
        Ok(at) => {
            let why = format!("broker {} has the lake: ask {at}", home.0);
            (
                StatusCode::TEMPORARY_REDIRECT,
                [(LOCATION, format!("{at}{path}{}", ticket(&request, path).unwrap_or_default()))],
                body(why),
            )
                .into_response()
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, body(why)).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::BrokerState::{Fenced, Live};

    #[test]
    fn nobody_is_sent_to_a_dead_home_in_a_circle_or_out_of_tls() {
        let all = [("a:1", Live), ("b:1", Live), ("c:1", Fenced), ("a:1", Live), ("https://e:1", Live)];
        let all =
            all.map(|(http, state)| raft::Broker { http: http.into(), state, ..raft::Broker::default() });
        let image = Image { brokers: (1..).map(BrokerId).zip(all).collect(), ..Image::default() };
        let to = |home| address(&image, BrokerId(1), BrokerId(home));
        assert_eq!(to(5), Ok("https://e:1"));
        assert!(address(&image, BrokerId(5), BrokerId(2)).unwrap_err().contains("no TLS"));
        assert_eq!(to(2), Ok("b:1"));
        assert!(to(3).unwrap_err().contains("is down") && to(4).unwrap_err().contains("http.listeners"));
    }
}
