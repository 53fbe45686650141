//! The catalog's routes: the action of each method and path, and which of them are advertised to clients.
//!
//! Invariant: the config endpoint advertises from `ROUTES`, the only table of routes, so it names none that does not exist.
//!
//! Called by the router for each request.

use super::errors::{Failure, shown};
use crate::http::Need;
use axum::http::Method;
use lipno_broker::security::Op;
use tiering::store::percent_decode;

pub const CONFIG: &str = "/v1/config";
pub const TOKENS: &str = "/v1/oauth/tokens";

/// What a request wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Config,
    Token,
    ListNamespaces,
    LoadNamespace,
    NamespaceExists,
    ListTables,
    LoadTable,
    LoadCredentials,
    TableExists,
    Report,
    ListViews,
    LoadView,
    ViewExists,
    /// A commit to a table. It is refused like every write, but advertised, because a client would otherwise refuse it locally
    /// and its user would not learn why.
    Commit,
    /// Whatever else would change something.
    Write,
}

use Action::*;

impl Action {
    /// The right that the action needs. `Tables` checks it, and a test compares every route with this.
    fn needs(self) -> Need {
        match self {
            ListTables => Need::Listing,
            LoadTable | LoadCredentials | TableExists | Report => Need::Table(Op::Read),
            Config | Token | ListNamespaces | LoadNamespace | NamespaceExists => Need::Login,
            ListViews | LoadView | ViewExists | Commit | Write => Need::Login,
        }
    }

    /// What clients get; none for what is refused.
    fn answers(self) -> Option<&'static str> {
        Some(match self {
            Config => "settings for clients and the list of endpoints",
            Token => "a token for an hour, for a user's password or an older token; without logins, an error",
            ListNamespaces => "`lake.namespace`, and the same with `_live` for the live tables",
            LoadNamespace => "its properties, which are empty",
            NamespaceExists | TableExists => "204 if it exists",
            ListTables => "names of the tables",
            LoadTable => {
                "the table's metadata; `snapshots=refs` leaves out snapshots that no branch or tag names"
            }
            LoadCredentials => {
                "the key that comes with the table, for an engine that renews it; an empty list if there is none"
            }
            Report => "204; reports on scans are accepted and ignored",
            ListViews => "an empty list, because there are no views",
            LoadView | ViewExists => "404, because there are no views",
            Commit | Write => return None,
        })
    }
}

/// Method, path, answer and right of every route that reads.
pub fn documented() -> impl Iterator<Item = (&'static str, String, &'static str, Need)> {
    ROUTES.iter().filter_map(|(method, path, action)| {
        Some((*method, path.replace("{prefix}/", ""), action.answers()?, action.needs()))
    })
}

/// Method and path of every route, also of those that are refused.
pub fn every_route() -> impl Iterator<Item = (&'static str, String)> {
    ROUTES.iter().map(|(method, path, _)| (*method, path.replace("{prefix}/", "")))
}

/// As the Iceberg REST spec writes them; `{prefix}/` stands for nothing here.
static ROUTES: [(&str, &str, Action); 27] = [
    ("GET", CONFIG, Config),
    ("POST", TOKENS, Token),
    ("GET", "/v1/{prefix}/namespaces", ListNamespaces),
    ("POST", "/v1/{prefix}/namespaces", Write),
    ("GET", "/v1/{prefix}/namespaces/{namespace}", LoadNamespace),
    ("HEAD", "/v1/{prefix}/namespaces/{namespace}", NamespaceExists),
    ("DELETE", "/v1/{prefix}/namespaces/{namespace}", Write),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/properties", Write),
    ("GET", "/v1/{prefix}/namespaces/{namespace}/tables", ListTables),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/tables", Write),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/register", Write),
    ("GET", "/v1/{prefix}/namespaces/{namespace}/tables/{table}", LoadTable),
    ("HEAD", "/v1/{prefix}/namespaces/{namespace}/tables/{table}", TableExists),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/tables/{table}", Commit),
    ("DELETE", "/v1/{prefix}/namespaces/{namespace}/tables/{table}", Write),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/tables/{table}/metrics", Report),
    ("GET", "/v1/{prefix}/namespaces/{namespace}/tables/{table}/credentials", LoadCredentials),
    ("POST", "/v1/{prefix}/tables/rename", Write),
    ("POST", "/v1/{prefix}/transactions/commit", Write),
    ("GET", "/v1/{prefix}/namespaces/{namespace}/views", ListViews),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/views", Write),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/register-view", Write),
    ("GET", "/v1/{prefix}/namespaces/{namespace}/views/{view}", LoadView),
    ("HEAD", "/v1/{prefix}/namespaces/{namespace}/views/{view}", ViewExists),
    ("POST", "/v1/{prefix}/namespaces/{namespace}/views/{view}", Write),
    ("DELETE", "/v1/{prefix}/namespaces/{namespace}/views/{view}", Write),
    ("POST", "/v1/{prefix}/views/rename", Write),
];

/// A request's action with the names in its path; a name that the path lacks is empty.
#[derive(Debug, PartialEq, Eq)]
pub struct Found {
    pub action: Action,
    pub namespace: String,
    /// The table or view.
    pub name: String,
}

/// The endpoints that the config advertises. Config and tokens are left out, because a client calls them before it has the list.
pub fn advertised() -> impl Iterator<Item = String> {
    ROUTES.iter().filter_map(|(method, path, action)| match action {
        Config | Token | Write => None,
        _ => Some(format!("{method} {path}")),
    })
}

pub fn find(method: &Method, path: &str) -> Result<Found, Failure> {
    let mut found: Vec<(&str, Action)> = Vec::new();
    let mut names = Vec::new();
    for (known, pattern, action) in ROUTES {
        if let Some(in_path) = names_in(pattern, path) {
            names = in_path;
            found.push((known, action));
        }
    }
    let of = |method: &str| found.iter().find(|(known, _)| *known == method).map(|(_, action)| *action);
    // Where the spec has no HEAD it is a GET whose body is not sent.
    let head = || if method == Method::HEAD { of("GET") } else { None };
    let Some(action) = of(method.as_str()).or_else(head) else {
        if found.is_empty() {
            return Err(Failure::no_path(path));
        }
        let allow: Vec<&str> = found.iter().map(|(known, _)| *known).collect();
        return Err(Failure::method(method.as_str(), path, allow.join(", ")));
    };
    let mut decoded = names.into_iter().map(|name| match percent_decode(name) {
        Some(text) => Ok(text),
        None => Err(Failure::bad_request(format!("{} is not percent-encoded UTF-8", shown(name)))),
    });
    let namespace = decoded.next().transpose()?.unwrap_or_default();
    let name = decoded.next().transpose()?.unwrap_or_default();
    Ok(Found { action, namespace, name })
}

/// Whether the catalog answers this without a look at any table.
pub fn is_constant(method: &Method, path: &str) -> bool {
    path.starts_with("/v1/") && find(method, path).is_ok_and(|found| found.action.needs() == Need::Login)
}

/// The parts of the path that stand where the pattern has a name in braces; `None` if the path does not match.
fn names_in<'a>(pattern: &str, path: &'a str) -> Option<Vec<&'a str>> {
    let mut names = Vec::new();
    let mut parts = path.split('/');
    for want in pattern.split('/').filter(|want| *want != "{prefix}") {
        let part = parts.next()?;
        if want.starts_with('{') && !part.is_empty() {
            names.push(part);
        } else if want != part {
            return None;
        }
    }
    parts.next().is_none().then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_decoded_one_by_one() {
        let found = find(&Method::GET, "/v1/namespaces/a%1Fb%2Fc/tables/%C3%A9+%20x").unwrap();
        let (namespace, name) = ("a\u{1f}b/c".to_string(), "é+ x".to_string());
        assert_eq!(found, Found { action: LoadTable, namespace, name });
        for bad in ["%", "%2", "%zz", "%ff", "a%C3"] {
            let failure = find(&Method::GET, &format!("/v1/namespaces/{bad}")).unwrap_err();
            assert_eq!(failure.status, 400, "{bad}");
        }
    }

    #[test]
    fn a_method_is_unknown_only_where_the_path_is_known() {
        for path in ["/v1", "/v1/", "/v1/x", "/v1/namespaces/", "/v1/namespaces//tables", "/v1/p/namespaces"]
        {
            assert_eq!(find(&Method::GET, path).unwrap_err().status, 404, "{path}");
        }
        let failure = find(&Method::PUT, "/v1/namespaces/n").unwrap_err();
        assert_eq!((failure.status.as_u16(), failure.allow.as_str()), (405, "GET, HEAD, DELETE"));
        assert_eq!(find(&Method::HEAD, "/v1/config").unwrap().action, Config);
        assert_eq!(find(&Method::HEAD, "/v1/tables/rename").unwrap_err().status, 405);
    }

    #[test]
    fn only_what_reads_is_advertised() {
        let all: Vec<String> = advertised().collect();
        assert_eq!(all.len(), 12);
        assert!(all.contains(&"HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}".to_string()));
        assert!(!all.iter().any(|e| e.starts_with("DELETE") || e.contains("config") || e.contains("oauth")));
    }
}
