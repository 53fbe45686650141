//! Redirects requests about the lake to a broker that has it, and rebuilds to the owner of their table.
//!
//! Invariants:
//! - A redirect leads only to a live broker, and never to this broker's own address.
//! - A redirect never leads out of TLS.
//! - If the client cannot reach the other broker, the request goes through `relay`. So does the console's, because a page may
//!   ask only its own origin.
//!
//! Mounted by the listener before the lake's routes and the catalog.

use super::catalog;
use crate::cli::client;
use crate::http::auth::authenticate;
use crate::http::auth::rights::Caller;
use crate::http::private::Beside;
use crate::http::{console, relay};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use lipno_broker::broker::Broker;
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::{BrokerId, TopicId};
use serde_json::json;
use std::sync::Arc;
use tiering::store::bucket_of;

/// In an answer's extensions: only the named broker can answer, and the client cannot be redirected there.
#[derive(Clone, Copy)]
struct OutOfReach(BrokerId);

/// The `host:port` of broker `writer`, with `https://` if it has TLS; `None` if that address is of no use on this machine. An
/// error says why the broker must not be asked.
fn address(image: &Image, me: BrokerId, writer: BrokerId) -> Result<Option<&str>, String> {
    let (id, own) = (writer.0, image.brokers.get(&me));
    let has_tls = |b: &metadata::Broker| b.http.starts_with("https://");
    let is_local =
        |host: &str| host.starts_with("127.") || host.starts_with("localhost") || host.contains("::1");
    let is_hidden = |b: &metadata::Broker| {
        let is_elsewhere = own.is_some_and(|own| {
            b.listeners.iter().all(|l| !is_local(&l.host) && own.listeners.iter().all(|o| o.host != l.host))
        });
        b.http.is_empty()
            || own.is_some_and(|own| own.http == b.http)
            || (is_local(b.http.trim_start_matches("https://")) && is_elsewhere)
    };
    match image.brokers.get(&writer).filter(|b| b.is_live()) {
        None => Err(format!("broker {id} has the lake and is down: tables get no new rows until it is back")),
        Some(b) if is_hidden(b) => Ok(None),
        Some(b) if own.is_some_and(has_tls) && !has_tls(b) => {
            Err(format!("broker {id} has the lake, but no TLS in its http.listeners"))
        }
        Some(b) => Ok(Some(&b.http)),
    }
}

/// Clients drop `Authorization` at a redirect, so the login of a request that only reads goes along in its URL.
fn ticket(request: &Request, target: &str) -> Option<String> {
    let Caller { broker, token, .. } =
        request.extensions().get::<Caller>().filter(|_| request.method().is_safe())?;
    let token = token.as_ref()?;
    Some(token.ticket(token.key(broker).reveal(), target, broker.clock.now().wall_ms))
}

/// The broker to ask instead of this one: the sole writer, or any writer if this broker is not known to reach the shared lake.
fn elsewhere(image: &Image, me: BrokerId) -> Option<BrokerId> {
    let Some(shared) = &image.shared_lake else { return image.sole_writer.filter(|writer| *writer != me) };
    if shared.members.contains_key(&me) && !shared.troubles.contains_key(&me) {
        return None;
    }
    // Without a writer, a member knows best what is wrong.
    let any = || (!shared.members.contains_key(&me)).then(|| owners::members(image).next()).flatten();
    owners::writers(image).next().or_else(any).filter(|other| *other != me)
}

fn as_json(why: String) -> Response {
    ([(CONTENT_TYPE, "application/json")], json!({ "error": why }).to_string()).into_response()
}

fn redirect(to: BrokerId, at: &str, target: &str, body: impl Fn(String) -> Response) -> Response {
    let why = format!("broker {} has the lake: ask {at}", to.0);
    (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, format!("{at}{target}"))], body(why)).into_response()
}

/// 307 or 503 for a request to `path` that only the owner of a table can answer; `None` if that is this broker.
pub fn to_owner(broker: &Broker, topic: TopicId, path: &str) -> Option<Response> {
    let image = broker.metadata.image();
    let unavailable = |why: String| Some((StatusCode::SERVICE_UNAVAILABLE, as_json(why)).into_response());
    match owners::owner(&image, topic) {
        Some(owner) if owner == broker.me => None,
        Some(owner) => match address(&image, broker.me, owner) {
            Ok(Some(at)) => Some(redirect(owner, &client::url(at), path, as_json)),
            Ok(None) => Some((StatusCode::SERVICE_UNAVAILABLE, Extension(OutOfReach(owner))).into_response()),
            Err(why) => unavailable(why),
        },
        None => unavailable("no live broker writes the lake: see lipno lake status".into()),
    }
}

/// Answers 307 or 503, or passes the request on, where only another broker can answer.
pub async fn point(State(broker): State<Arc<Broker>>, request: Request, next: Next) -> Response {
    let is_catalog = request.uri().path().starts_with("/v1/");
    let path = request.uri().path();
    if path == super::sql::LAKE || (path.starts_with(console::TABLES) && broker.config.console.is_on) {
        let Some(to) = elsewhere(&broker.metadata.image(), broker.me) else { return next.run(request).await };
        return relay::send(broker.clone(), to, &request.into_parts().0).await.unwrap_or_else(|why| {
            let why = format!("broker {} has the lake, and does not answer: {why}", to.0);
            (StatusCode::SERVICE_UNAVAILABLE, as_json(why)).into_response()
        });
    }
    if !is_catalog && !request.uri().path().starts_with("/lake/v1/") {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let answer = here_or_there(&broker, Request::from_parts(head.clone(), body), next).await;
    let Some(OutOfReach(to)) = answer.extensions().get().copied() else { return answer };
    relay::send(broker.clone(), to, &head).await.unwrap_or_else(|why| {
        let name = crate::cluster::troubles::name(&broker.metadata.image(), to);
        let why = format!("{name} has the lake: ask on that host, because {why}");
        (StatusCode::SERVICE_UNAVAILABLE, if is_catalog { catalog::unavailable(why) } else { as_json(why) })
            .into_response()
    })
}

/// A lake in a bucket has its catalog on every broker.
async fn here_or_there(broker: &Broker, request: Request, next: Next) -> Response {
    let (image, path) = (broker.metadata.image(), request.uri().path_and_query().map_or("/", |p| p.as_str()));
    let is_catalog = path.starts_with("/v1/");
    let is_in_bucket = broker.config.lake.url.as_deref().and_then(bucket_of).is_some();
    let needs_lake =
        path.starts_with("/lake/v1/") || (is_catalog && (!is_in_bucket || image.shared_lake.is_some()));
    let Some(other) = needs_lake.then(|| elsewhere(&image, broker.me)).flatten() else {
        drop(image);
        return next.run(request).await;
    };
    let body = |why: String| if is_catalog { catalog::unavailable(why) } else { as_json(why) };
    let is_config = request.method() == Method::GET && request.uri().path() == catalog::CONFIG;
    let follows = request.extensions().get::<Beside>().is_none();
    match address(&image, broker.me, other).map(|at| at.filter(|_| follows).map(client::url)) {
        Ok(None) => (StatusCode::SERVICE_UNAVAILABLE, Extension(OutOfReach(other))).into_response(),
        // Engines that go by this answer need no redirect afterwards.
        Ok(Some(at)) if is_config && authenticate::is_watched(broker) => catalog::elsewhere(&at),
        Ok(Some(at)) => {
            redirect(other, &at, &format!("{path}{}", ticket(&request, path).unwrap_or_default()), body)
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, body(why)).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::BrokerState::{Fenced, Live};

    #[test]
    fn nobody_is_sent_to_a_dead_sole_writer_in_a_circle_or_out_of_tls() {
        let all = [("a:1", Live), ("b:1", Live), ("c:1", Fenced), ("a:1", Live), ("https://e:1", Live)];
        let all = all.map(|(http, state)| metadata::Broker {
            http: http.into(),
            state,
            ..metadata::Broker::default()
        });
        let image = Image { brokers: (1..).map(BrokerId).zip(all).collect(), ..Image::default() };
        let to = |writer| address(&image, BrokerId(1), BrokerId(writer));
        assert_eq!(to(5), Ok(Some("https://e:1")));
        assert!(address(&image, BrokerId(5), BrokerId(2)).unwrap_err().contains("no TLS"));
        assert_eq!(to(2), Ok(Some("b:1")));
        assert!(to(3).unwrap_err().contains("is down") && to(4) == Ok(None));
    }
}
