//! The loopback port for the `lipno-sql` that this broker has started, and for `lipno sql`. It has the routes of the HTTP port.
//!
//! Invariants:
//! - Without the secret, nothing is served.
//! - With it, a request may name its user's address, and a principal that this broker has authenticated before.
//! - No answer is a redirect, and none has a key for the lake's store, because that process has the broker's own.

use super::auth::rights::Refusal;
use super::listener::connection::{ConnectionInfo, Service};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use lipno_broker::config::Secret;
use lipno_broker::security::Who;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// A request with this header gets no key with its table.
pub const OWN_KEY: &str = "lipno-own-key";
const CLIENTS_MAX: usize = 1_024;

/// In the extensions of a request at this port.
#[derive(Clone)]
pub struct Beside {
    /// If it needs no login.
    pub principal: Option<String>,
}

struct Port {
    secret: Secret,
    /// By their address, the users of late, so that the audit log has one login for each of their connections.
    clients: Mutex<BTreeMap<SocketAddr, Arc<Who>>>,
}

async fn admit(
    State(port): State<Arc<Port>>,
    Extension(own): Extension<Arc<ConnectionInfo>>,
    mut request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let named = header("lipno-principal")
        .map(|text| String::from_utf8(BASE64.decode(text).ok()?).ok().filter(|name| name.contains(':')));
    // Digests are compared, so that the time tells nothing about the secret.
    let given = digest(&SHA256, header("lipno-secret").unwrap_or_default().as_bytes());
    if given.as_ref() != digest(&SHA256, port.secret.reveal()).as_ref() || named == Some(None) {
        return Refusal::Forbidden("this port is for the broker's own lipno-sql".into())
            .answer(request.uri().path());
    }
    let from = header("lipno-address").and_then(|text| text.parse().ok()).unwrap_or(own.from);
    let (who, slot) = (port.clients.lock().get(&from).cloned().into(), own.slot.clone());
    let connection =
        Arc::new(ConnectionInfo { from, at_loopback: true, tls: None, certified: None, who, slot });
    request.extensions_mut().insert(connection.clone());
    request.extensions_mut().insert(Beside { principal: named.flatten() });
    request.headers_mut().insert(OWN_KEY, HeaderValue::from_static("true"));
    let answer = next.run(request).await;
    let mut clients = port.clients.lock();
    if clients.len() >= CLIENTS_MAX {
        clients.clear();
    }
    clients.extend(connection.who.lock().clone().map(|who| (from, who)));
    answer
}

impl Service {
    /// The same routes for the private port.
    pub fn private(&self, secret: Secret) -> Service {
        let port = Arc::new(Port { secret, clients: Mutex::default() });
        let router = self.router.clone().layer(axum::middleware::from_fn_with_state(port, admit));
        Service { router, audit: self.audit.clone() }
    }
}
