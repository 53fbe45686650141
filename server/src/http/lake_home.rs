//! Points requests about the lake to the broker that has it.
//!
//! Invariant: a request is redirected only to another address than this broker's own, and only while the home is live. Mounted
//! by the listener before the lake's answers and the catalog.

use super::catalog;
use crate::broker::Broker;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use protocol::ids::BrokerId;
use raft::Image;
use serde_json::json;
use std::sync::Arc;
use tiering::store::bucket_of;

/// The home's `host:port`, or why clients cannot be sent there.
fn address(image: &Image, me: BrokerId, home: BrokerId) -> Result<&str, String> {
    let (id, own) = (home.0, image.brokers.get(&me).map(|b| &b.http));
    match image.brokers.get(&home).filter(|b| b.is_live()) {
        None => Err(format!("broker {id} has the lake and is down: tables get no new rows until it is back")),
        Some(b) if b.http.is_empty() || Some(&b.http) == own => Err(format!(
            "broker {id} has the lake: ask there. Its http.listeners cannot be reached from this machine"
        )),
        Some(b) => Ok(&b.http),
    }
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
    match address(&broker.metadata.image(), broker.me, home) {
        Ok(at) => {
            let why = format!("broker {} has the lake: ask http://{at}", home.0);
            (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, format!("http://{at}{path}"))], body(why))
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
    fn nobody_is_sent_to_a_dead_home_or_in_a_circle() {
        let all = [("a:1", Live), ("b:1", Live), ("c:1", Fenced), ("a:1", Live)];
        let all =
            all.map(|(http, state)| raft::Broker { http: http.into(), state, ..raft::Broker::default() });
        let image = Image { brokers: (1..).map(BrokerId).zip(all).collect(), ..Image::default() };
        let to = |home| address(&image, BrokerId(1), BrokerId(home));
        assert_eq!(to(2), Ok("b:1"));
        assert!(to(3).unwrap_err().contains("is down") && to(4).unwrap_err().contains("http.listeners"));
    }
}
