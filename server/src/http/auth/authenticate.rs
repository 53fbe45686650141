//! Authenticates a request by a password, a token of the cluster or the identity provider, a ticket, the console's cookie, a command's pass or a client
//! certificate.
//!
//! Invariants:
//! - Each request is checked anew, so a new password or a revoked certificate takes effect at once.
//! - Where a login is required, only routes that need nothing are reached without one, whatever the path.
//! - A broker without logins and ACLs does not read `Authorization`, but for the owner's pass on Kafka requests, imports and mirrors.
//!
//! Mounted before every route, to which it gives a `Caller`.

use super::oauth;
use super::rights::{Caller, Refusal};
use crate::http::api::{catalog, imports, kafka, mirrors};
use crate::http::console::{self, pages, session};
use crate::http::listener::connection::ConnectionInfo;
use crate::http::private::Beside;
use crate::oidc::Web;
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use lipno_broker::broker::Broker;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::security::Who;
use lipno_broker::security::audit::{Event, Kind, Outcome};
use lipno_broker::security::issuer::{TokenFault, is_jwt};
use lipno_broker::security::passwords::{self, Checked};
use lipno_broker::security::tls::ClientAuth;
use lipno_broker::security::tokens::{self, Token};
use std::sync::Arc;

/// The listener's name in the audit log.
pub const LISTENER: &str = "HTTP";
/// The principal of whoever can read the cluster's secret. No user's principal begins like this.
pub(super) const OWNER: &str = "Owner:cluster.secret";
const NO_LOGIN: &str = "this port needs a login (http.login.required): a user and password by Basic, a token of \
                        /v1/oauth/tokens, or a client certificate";
const NO_JWT: &str = "the bearer token is no JWT with a signature";

pub struct Authenticator {
    pub broker: Arc<Broker>,
    pub secret: Secret,
    pub(crate) issuer: Option<Web>,
}

struct Login {
    who: Arc<Who>,
    /// For the audit log.
    how: &'static str,
    token: Option<Token>,
}

fn client_auth(config: &BrokerConfig) -> ClientAuth {
    config.security.http_tls.as_ref().map_or(ClientAuth::None, |tls| tls.client_auth)
}

/// Whether these configs allow or require a login.
pub fn has_login(config: &BrokerConfig) -> bool {
    config.security.http_login_required || client_auth(config) != ClientAuth::None
}

/// Whether logins or ACLs are on. ACLs are cluster-wide, so this may change while the broker runs.
pub fn is_watched(broker: &Broker) -> bool {
    has_login(&broker.config) || broker.replicas.authorizer.is_on()
}

/// What follows this scheme in `Authorization`.
fn given<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, rest) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// User and password of `Authorization: Basic`.
pub fn basic(headers: &HeaderMap) -> Result<Option<(String, Secret)>, Refusal> {
    let Some(text) = given(headers, "Basic") else { return Ok(None) };
    let broken = || Refusal::Stranger("Basic must be followed by user:password in base64".into());
    let pair = Secret::new(BASE64.decode(text).map_err(|_| broken())?);
    // Python's `requests` and older Java clients send Latin-1.
    let pair = match pair.reveal_text() {
        Some(_) => pair,
        None => Secret::new(pair.reveal().iter().copied().map(char::from).collect::<String>()),
    };
    let (user, password) = pair.reveal_text().and_then(|pair| pair.split_once(':')).ok_or_else(broken)?;
    Ok(Some((user.to_string(), Secret::new(password))))
}

impl Authenticator {
    /// Writes a login to the audit log.
    pub fn record(&self, connection: &ConnectionInfo, outcome: Outcome, principal: &str, detail: &str) {
        let (kind, address, listener, api) = (Kind::Login, Some(connection.from.ip()), LISTENER, "HTTP");
        self.broker.audit.record(&Event {
            kind,
            outcome,
            principal,
            address,
            listener,
            api,
            detail,
            ..Event::default()
        });
    }

    fn failed(&self, connection: &ConnectionInfo, user: &str, why: &str) -> Refusal {
        // People type passwords as names.
        let is_user = self.broker.replicas.authorizer.security().users.get(user).is_some();
        let principal = if is_user { format!("User:{user}") } else { String::new() };
        self.record(connection, Outcome::Failed, &principal, why);
        Refusal::Stranger(why.into())
    }

    /// The stamp of a password that is right in one of these readings.
    async fn password(
        &self,
        connection: &ConnectionInfo,
        user: &str,
        readings: &[Secret],
    ) -> Result<u64, Refusal> {
        let refusal = |checked| match checked {
            Checked::Busy => Refusal::Busy,
            _ => Refusal::Stranger("the user or the password is wrong".into()),
        };
        let record = |checked| drop(self.failed(connection, user, &refusal(checked).to_string()));
        let check = passwords::check(&self.broker, connection.from.ip(), user, readings, record);
        match connection.slot.stalled_by(check).await {
            Checked::Good { stamp } => Ok(stamp),
            other => Err(refusal(other)),
        }
    }

    /// What a token says, if it is good now.
    pub fn token(&self, connection: &ConnectionInfo, text: &str) -> Result<Token, Refusal> {
        let now_ms = self.broker.clock.now().wall_ms;
        self.still_good(connection, self.with_either_key(|key| Token::read(text, key, now_ms)))
    }

    /// Reads a token or a ticket, which is signed for a user with a password or for one of the identity provider.
    fn with_either_key(
        &self,
        read: impl Fn(&[u8]) -> Result<Token, &'static str>,
    ) -> Result<Token, &'static str> {
        let of_issuer = self.broker.issuer.get().and_then(|issuer| read(issuer.session_key.reveal()).ok());
        of_issuer
            .filter(Token::is_of_issuer)
            .map_or_else(|| read(self.broker.replicas.authorizer.security().users.key()), Ok)
    }

    /// What a token of the identity provider says; `None` if the text is not one.
    pub async fn issued(&self, connection: &ConnectionInfo, text: &str) -> Result<Option<Token>, Refusal> {
        let Some(issuer) = self.broker.issuer.get().filter(|_| is_jwt(text)) else { return Ok(None) };
        match connection.slot.stalled_by(issuer.verify(text)).await {
            Ok(identity) => Ok(Some(Token::of_issuer(identity))),
            Err(TokenFault::NoKeys) => Err(Refusal::Crowded("the keys of the token's issuer cannot be read")),
            Err(fault) => Err(self.failed(connection, "", &fault.to_string())),
        }
    }

    /// The login by a password, which may be a token of the identity provider, whatever the user is called.
    pub async fn password_or_token(
        &self,
        connection: &ConnectionInfo,
        user: String,
        readings: &[Secret],
    ) -> Result<Token, Refusal> {
        let text = readings.first().and_then(Secret::reveal_text).unwrap_or_default().trim();
        match self.issued(connection, text).await {
            Ok(Some(token)) => return Ok(token),
            // A user's own password may look like a token.
            Err(refusal) if self.broker.replicas.authorizer.security().users.get(&user).is_none() => {
                return Err(refusal);
            }
            Ok(None) | Err(_) => {}
        }

        let stamp = self.password(connection, &user, readings).await?;
        Ok(Token::new(user, stamp, self.broker.clock.now().wall_ms))
    }

    fn still_good(&self, connection: &ConnectionInfo, read: Result<Token, &str>) -> Result<Token, Refusal> {
        let token = read.map_err(|why| self.failed(connection, "", why))?;
        match token.is_of_issuer()
            || self.broker.replicas.authorizer.security().users.holds(&token.user, token.stamp)
        {
            true => Ok(token),
            false => Err(self.failed(
                connection,
                &token.user,
                "the token's user was deleted or has a new password",
            )),
        }
    }

    /// The user of the client's certificate. The handshake does not insist on one, because probes have none.
    pub fn certificate(&self, connection: &ConnectionInfo) -> Result<Option<String>, Refusal> {
        let found = match (&connection.tls, &connection.certified) {
            (Some(tls), Some(certified)) => {
                let mut certified = certified.lock();
                let checked = tls.recheck(&mut certified, self.broker.clock.now().wall_ms);
                checked.and_then(|()| tls.principal(&certified)).map(Some)
            }
            _ if client_auth(&self.broker.config) == ClientAuth::Required => {
                return Err(Refusal::Stranger("this port needs a client certificate".into()));
            }
            _ => Ok(None),
        };
        found.map_err(|why| self.failed(connection, "", &why))
    }

    fn cookie<'a>(&self, head: &'a Parts) -> Option<&'a str> {
        head.uri
            .path()
            .starts_with(console::INTERFACE)
            .then(|| session::cookie(&self.broker, &head.headers))?
    }

    /// Who has logged in, and how. As with SASL, a name that the client gives wins over the certificate's.
    async fn login(&self, connection: &ConnectionInfo, head: &Parts) -> Result<Option<Login>, Refusal> {
        // Other tokens count as none: proxies pass theirs on, and PyIceberg without one sends `Bearer None`.
        let bearer = |kind: &str| given(&head.headers, "Bearer").filter(|text| text.starts_with(kind));
        let (target, now_ms) =
            (head.uri.path_and_query().map_or("", |p| p.as_str()), self.broker.clock.now().wall_ms);
        if let Some(pass) = bearer(tokens::PASS) {
            tokens::check_pass(pass, &self.secret, head.method.as_str(), target, now_ms)
                .map_err(|why| self.failed(connection, "", why))?;
            let who = Who::trusted(OWNER, connection.from, LISTENER);
            return Ok(Some(Login { who, how: "cluster.secret", token: None }));
        }
        let (certified, who) =
            (self.certificate(connection)?, |user: &str| Who::user(user, connection.from, LISTENER));
        let ticket = Token::of_ticket(target, &[], now_ms).map(|unsigned| {
            self.with_either_key(|key| Token::of_ticket(target, key, now_ms).unwrap_or(unsigned.clone()))
        });
        // A proxy's token, which may be for the proxy alone, does not spoil a login to the console.
        let of_issuer = bearer("").filter(|_| self.cookie(head).is_none()).unwrap_or_default();
        let (token, how) = if let Some(text) = bearer(tokens::TOKEN) {
            (self.token(connection, text)?, "token")
        } else if let Some(token) = self.issued(connection, of_issuer).await? {
            (token, "OAUTHBEARER")
        } else if let Some((user, password)) = basic(&head.headers)? {
            (self.password_or_token(connection, user, &[password]).await?, "Basic")
        } else if let Some(read) = ticket.filter(|_| head.method.is_safe()) {
            (self.still_good(connection, read)?, "ticket")
        } else if let Some(text) = self.cookie(head) {
            (self.token(connection, text)?, "cookie")
        } else {
            return Ok(certified.map(|user| Login { who: who(&user), how: "certificate", token: None }));
        };
        Ok(Some(Login { who: who(&token.user), how, token: Some(token) }))
    }

    async fn caller(
        &self,
        connection: &ConnectionInfo,
        head: &Parts,
        is_probe: bool,
    ) -> Result<Caller, Refusal> {
        let named = head.extensions.get::<Beside>().and_then(|beside| beside.principal.as_deref());
        // The owner's commands must get through, also where a port without logins is shut to strangers.
        let has_pass = given(&head.headers, "Bearer").is_some_and(|text| text.starts_with(tokens::PASS));
        let path = head.uri.path();
        let is_of_a_job = [imports::IMPORTS, mirrors::MIRRORS].iter().any(|start| path.starts_with(start));
        let is_owners_command = has_pass && (path == kafka::REQUEST || is_of_a_job);
        let login = match named.filter(|principal| *principal != "User:ANONYMOUS") {
            _ if !is_watched(&self.broker) && !is_owners_command => None,
            Some(principal) => Some(Login {
                who: Who::named(principal, connection.from, LISTENER),
                how: "lipno-sql",
                token: None,
            }),
            None => self.login(connection, head).await?,
        };
        let (who, how, token) = match login {
            Some(Login { who, how, token }) => (who, Some(how), token),
            None if self.broker.config.security.http_login_required => {
                let is_opaque =
                    self.broker.issuer.get().is_some() && given(&head.headers, "Bearer").is_some();
                let why = if is_opaque { format!("{NO_JWT}, and {NO_LOGIN}") } else { NO_LOGIN.into() };
                return Err(Refusal::Stranger(why));
            }
            None => (Who::anonymous(connection.from, LISTENER), None, None),
        };
        let mut last = connection.who.lock();
        let who = match last.as_ref().filter(|last| last.principal == who.principal) {
            Some(same) => same.clone(),
            // Probes would fill the audit log.
            None if is_probe => who,
            None => {
                if let Some(how) = how {
                    self.record(connection, Outcome::Allowed, &who.principal, how);
                }
                last.insert(who).clone()
            }
        };
        Ok(Caller { broker: self.broker.clone(), who, has_logged_in: how.is_some(), token })
    }
}

/// In a request's extensions: its answer goes straight to the sender, over TLS or loopback. A relayed request never has it.
#[derive(Clone, Copy)]
pub struct Private;

/// Gives the request its `Caller`, or refuses it. A route that needs nothing may get none.
pub async fn admit(
    State(authenticator): State<Arc<Authenticator>>,
    Extension(connection): Extension<Arc<ConnectionInfo>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    if head.method == Method::POST && head.uri.path() == catalog::TOKENS && is_watched(&authenticator.broker)
    {
        return oauth::answer(&authenticator, &connection, &head.headers, body).await;
    }
    let (path, has_console) = (head.uri.path(), authenticator.broker.config.console.is_on);
    if has_console
        && head.method == Method::POST
        && path == session::PATH
        && is_watched(&authenticator.broker)
    {
        return session::begin(&authenticator, &connection, &head.headers, body).await;
    }
    let is_poll = has_console && head.method == Method::GET && path == session::PATH;
    let renewed = if is_poll {
        session::renew(&authenticator, &connection, &mut head.headers).await
    } else {
        Vec::new()
    };
    let path = head.uri.path();
    // These skip the login: their answers are the same for all, and a password check could queue behind guessers.
    if path == crate::http::HEALTH || (has_console && pages::has(path)) {
        return next.run(Request::from_parts(head, body)).await;
    }
    let is_probe = crate::http::is_probe(path);
    if connection.tls.is_some() || connection.at_loopback {
        head.extensions.insert(Private);
    }
    match authenticator.caller(&connection, &head, is_probe).await {
        Ok(caller) => drop(head.extensions.insert(caller)),
        Err(_) if is_probe => {}
        Err(refusal) => return refusal.answer(head.uri.path()),
    }
    let mut answer = next.run(Request::from_parts(head, body)).await;
    answer.headers_mut().extend(renewed);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn basic_as_clients_write_it() {
        let read = |value: &str| basic(&HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())]));
        let wanted = Ok(Some(("jörg".to_string(), Secret::new("a: ß"))));
        assert_eq!(read(&format!("Basic {}", BASE64.encode("jörg:a: ß"))), wanted);
        assert_eq!(read(&format!("basic  {}", BASE64.encode(b"j\xf6rg:a: \xdf"))), wanted);
        assert_eq!(read("Bearer None"), Ok(None));
        assert!(read("Basic a:b").is_err() && read("Basic YWJj").is_err());
    }
}
