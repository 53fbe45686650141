//! Keeps web pages from using the broker, because any page in a browser on the same machine can send requests to loopback.
//!
//! Invariants:
//! - A request that changes something has no `Origin`, or one with this very address.
//! - Without TLS, a request that arrives at a loopback address must have a `Host` that can only mean this machine, because a page
//!   can point its own name here (DNS rebinding), and the browser then treats its requests as same-origin.
//!
//! Pure except for reading headers. Mounted before every route.

use crate::http::listener::connection::ConnectionInfo;
use crate::listen::host_name;
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use lipno_broker::config::listeners::advertised_for;
use lipno_broker::config::{BrokerConfig, ListenerAddress};
use lipno_broker::log_text::logged;
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;

/// What engines in containers call the machine that they run on; such requests arrive at a loopback address, too.
const FROM_CONTAINERS: [&str; 2] = ["host.docker.internal", "host.containers.internal"];

/// Names of this broker, in lower case.
#[derive(Clone, Debug)]
pub struct Names(Arc<[String]>);

impl Names {
    pub fn of(c: &BrokerConfig) -> Names {
        let listeners = c.listeners.iter().chain(&c.advertised_listeners).map(|l| l.host.clone());
        // Clients are told the machine's name where no other address is known.
        let is_told =
            |l: &ListenerAddress| advertised_for(&c.listeners, &c.advertised_listeners, l).is_some();
        let is_named = c.listeners.iter().any(|l| l.host.is_empty() && !is_told(l));
        let machine = is_named.then(host_name).and_then(Result::ok);
        let own = c.http_listeners.host.clone();
        let all = c.http_hosts.iter().cloned().chain(listeners).chain([own]).chain(machine);
        let all = all.chain(FROM_CONTAINERS.map(String::from));
        Names(all.map(|name| name.to_ascii_lowercase()).collect())
    }

    /// Whether the name can only mean this machine, or is one that the user has configured.
    fn have(&self, name: &str) -> bool {
        let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        is_address || !name.contains('.') || self.0.iter().any(|n| n.eq_ignore_ascii_case(name))
    }
}

/// `name:port` without the port.
fn name_of(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        _ => authority,
    }
}

/// Why a request's `Host` may be a name that a page has pointed here, if it may.
pub fn unknown_host(headers: &HeaderMap, names: &Names) -> Option<String> {
    let mut hosts = headers.get_all(HOST).into_iter().map(|v| name_of(v.to_str().unwrap_or("?")));
    let host = logged(hosts.find(|host| !names.have(host))?);
    Some(format!("'{host}' is not known as a name of this broker: http.hosts can name it"))
}

/// Why a request is refused, if it is.
fn refusal(method: &Method, headers: &HeaderMap, at_loopback: bool, names: &Names) -> Option<String> {
    let all = |name: HeaderName| headers.get_all(name).into_iter().map(|v| v.to_str().unwrap_or("?"));
    if at_loopback && let Some(why) = unknown_host(headers, names) {
        return Some(why);
    }
    let changes = ![Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
    let is_own = |origin: &str| {
        let page = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        page.is_some_and(|page| all(HOST).any(|host| host.eq_ignore_ascii_case(page)))
    };
    let foreign = all(ORIGIN).find(|origin| changes && !is_own(origin))?;
    Some(format!("a page of '{}' may not change anything here", logged(foreign)))
}

/// Answers 403 to what a page sends without its user knowing.
pub async fn check(
    State(names): State<Names>,
    Extension(connection): Extension<Arc<ConnectionInfo>>,
    request: Request,
    next: Next,
) -> Response {
    // With TLS the browser itself refuses a name that is not the certificate's.
    let checks_name = connection.at_loopback && connection.tls.is_none();
    match refusal(request.method(), request.headers(), checks_name, &names) {
        None => next.run(request).await,
        Some(why) => {
            let body = json!({ "error": why }).to_string();
            (StatusCode::FORBIDDEN, [(CONTENT_TYPE, "application/json")], body).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(method: Method, host: &str, origin: Option<&str>, at_loopback: bool) -> Option<String> {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        if let Some(origin) = origin {
            headers.insert(ORIGIN, origin.parse().unwrap());
        }
        let names = Names(["broker1.example.com".to_string()].into());
        refusal(&method, &headers, at_loopback, &names)
    }

    #[test]
    fn a_page_of_another_name_changes_nothing() {
        let post = |host, origin| refused(Method::POST, host, origin, false);
        assert_eq!(post("10.0.0.7:8181", None), None, "no page at all");
        assert_eq!(post("lake:8181", Some("http://lake:8181")), None);
        assert_eq!(
            post("lake.example.com", Some("https://lake.example.com")),
            None,
            "behind a proxy with TLS"
        );
        for page in ["http://evil.example", "http://lake", "null", "http://lake:8181.evil.example"] {
            let why = post("lake:8181", Some(page)).unwrap();
            assert!(why.contains(page), "{why}");
        }
        assert_eq!(refused(Method::GET, "lake:8181", Some("http://evil.example"), false), None);
    }

    #[test]
    fn names_of_the_configs_and_of_containers_count() {
        let set =
            [("http.hosts", "lake.example.com"), ("advertised.listeners", "PLAINTEXT://b.example.com:9092")];
        let set = set.map(|(k, v)| (k.to_string(), v.to_string()));
        let names = Names::of(&BrokerConfig::from_values(set.into()).unwrap());
        for name in ["lake.example.com", "b.example.com", "host.docker.internal"] {
            assert!(names.have(name), "{name}");
        }
        assert!(!names.have("evil.example"));
        let told = |listeners: &str| {
            let set = [("listeners".to_string(), listeners.to_string())];
            let names = Names::of(&BrokerConfig::from_values(set.into()).unwrap());
            names.0.contains(&host_name().unwrap().to_ascii_lowercase())
        };
        assert!(told(":9092") && !told("127.0.0.1:9092"));
    }

    #[test]
    fn a_loopback_address_has_names_that_mean_this_machine() {
        let get = |host| refused(Method::GET, host, None, true);
        for host in
            ["127.0.0.1:8181", "[::1]:8181", "::1", "localhost:8181", "lipno", "Broker1.example.com:80"]
        {
            assert_eq!(get(host), None, "{host}");
        }
        for host in ["evil.example:8181", "evil.example", "127.0.0.1.evil.example"] {
            assert!(get(host).unwrap().contains("http.hosts"), "{host}");
            assert_eq!(refused(Method::GET, host, None, false), None, "another address has any name");
        }
    }
}
