//! Drives the state machine `rules::security::login` for one connection: decodes frames, encodes responses, applies delays.
//!
//! Invariants:
//! - A client learns of a wrong password only after the delay, and in the same words whatever the cause.
//! - A failure is counted and recorded before the delay, so hanging up does not hide it.
//!
//! Called by the connection for every frame.

pub mod jaas;

pub use rules::security::login::Mechanism;

use super::audit::{Event, Kind, Outcome};
use super::issuer::TokenFault;
use super::issuer::claims::Identity;
use super::passwords::Checked;
use crate::broker::Broker;
use crate::config::secret::Secret;
use crate::metrics::table;
use crate::net::out::{Answer, Slices};
use crate::request::CloseConnection;
use bytes::{BufMut, Bytes};
use protocol::message::k17_sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::primitive::{DecodeError, Reader};
use protocol::{ErrorCode, Message, Str, api};
use rules::security::login::{Barred, Bearer, Offer, Route, Step};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// Applications look for these words of Kafka.
const REFUSAL: &str = "Authentication failed: Invalid username or password";

/// The SASL settings of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslConfig {
    pub mechanisms: Vec<Mechanism>,
    /// How long the sessions of a mechanism last. Without an entry, or with 0, they have no end.
    pub reauth_ms: Vec<(Mechanism, i64)>,
    /// Bytes of a frame before the login, and of the frames of a re-authentication.
    pub frame_max: usize,
}

impl Default for SaslConfig {
    fn default() -> SaslConfig {
        SaslConfig { mechanisms: Mechanism::ALL.to_vec(), reauth_ms: Vec::new(), frame_max: 64 * 1024 }
    }
}

/// What the connection does with a frame.
pub enum Screened {
    /// Dispatches it.
    Pass,
    /// Holds later frames back until `Login::poll` is ready.
    Held,
    /// Closes for this reason, without a response.
    Close(CloseConnection),
}

/// The outcome of a frame that was held.
#[derive(Default)]
pub struct Turn {
    /// May be empty.
    pub answer: Answer,
    /// The user's name, when the connection's first login is done.
    pub user: Option<Arc<str>>,
    /// Why the connection closes after the response.
    pub close: Option<String>,
}

/// What a response needs from its request. A bare token has no envelope.
#[derive(Clone, Copy)]
struct Envelope {
    correlation: i32,
    header_version: i16,
    version: i16,
}

impl Envelope {
    fn open<Q: Message>(frame: &Bytes) -> Result<(Envelope, Q), CloseConnection> {
        let malformed = |e: DecodeError| CloseConnection(format!("a SASL request is malformed: {e}"));
        let mut r = Reader::new(frame);
        let (key, version) = (r.i16().map_err(malformed)?, r.i16().map_err(malformed)?);
        let api = api::served(key).filter(|api| api.supports(version));
        let api = api
            .ok_or_else(|| CloseConnection(format!("version {version} of API key {key} is not supported")))?;
        let mut r = Reader::new(frame);
        let correlation = api.read_header(&mut r, version).map_err(malformed)?.correlation_id;
        let envelope =
            Envelope { correlation, header_version: api.response_header_version(version), version };
        Ok((envelope, Q::decode(&mut r, version).map_err(malformed)?))
    }

    fn answer(self, message: &impl Message) -> Answer {
        Answer::encode(self.correlation, self.header_version, message, self.version, Slices::new())
    }
}

/// The server's token, in the form in which the client's came.
fn token_answer(envelope: Option<Envelope>, token: String, session_lifetime_ms: i64) -> Answer {
    let Some(envelope) = envelope else {
        let mut answer = Answer::default();
        answer.head.put_u32(token.len() as u32);
        answer.head.put_slice(token.as_bytes());
        return answer;
    };
    let auth_bytes = token.into();
    envelope.answer(&SaslAuthenticateResponse {
        error_code: 0,
        error_message: None,
        auth_bytes,
        session_lifetime_ms,
    })
}

enum Pending {
    Turn { turn: Box<Turn>, delay: Option<Pin<Box<tokio::time::Sleep>>> },
    Check { broker: Arc<Broker>, name: String, verdict: Pin<Box<dyn Future<Output = Checked> + Send>> },
    Verify(Pin<Box<dyn Future<Output = Result<Identity, TokenFault>> + Send>>),
}

impl Pending {
    fn now(answer: Answer, user: Option<Arc<str>>) -> Pending {
        Pending::Turn { turn: Box::new(Turn { answer, user, close: None }), delay: None }
    }
}

/// The login of one connection to a SASL listener.
pub struct Login {
    machine: rules::security::login::Login,
    listener: String,
    address: IpAddr,
    frame_max: usize,
    /// The authorizer's epoch when the session was last checked against the users.
    epoch: Option<u64>,
    /// The envelope of the last token.
    envelope: Option<Envelope>,
    pending: Option<Pending>,
    /// Why its bearer token was refused, which is recorded already.
    token_fault: Option<TokenFault>,
}

impl Login {
    pub fn new(config: &SaslConfig, listener: &str, address: SocketAddr) -> Login {
        let offer = |&mechanism: &Mechanism| {
            let set = config.reauth_ms.iter().find(|(m, _)| *m == mechanism);
            Offer { mechanism, session_ms: set.map_or(0, |(_, ms)| *ms) }
        };
        Login {
            machine: rules::security::login::Login::new(config.mechanisms.iter().map(offer).collect()),
            listener: listener.to_string(),
            address: address.ip().to_canonical(),
            frame_max: config.frame_max,
            epoch: None,
            envelope: None,
            pending: None,
            token_fault: None,
        }
    }

    /// Whether the client has logged in.
    pub fn is_open(&self) -> bool {
        self.machine.is_open()
    }

    /// Whether the next frame is to be cut by `frame::cut_token`.
    pub fn wants_bare_token(&self) -> bool {
        self.machine.wants_bare_token()
    }

    /// Whether the session's user was deleted or has a new password.
    pub fn is_revoked(&mut self, broker: &Broker) -> bool {
        self.follow(broker);
        self.machine.is_revoked()
    }

    fn follow(&mut self, broker: &Broker) {
        let epoch = broker.replicas.authorizer.epoch();
        if self.epoch.replace(epoch) != Some(epoch) {
            self.machine.follow(&broker.replicas.authorizer.security().users);
        }
    }

    /// Decides on a frame, which has no length in front.
    pub fn screen(&mut self, broker: &Arc<Broker>, frame: &Bytes) -> Screened {
        // The connection abandoned the last turn, so it may not know its user.
        if self.pending.is_some() {
            return Screened::Close(CloseConnection::because("the client left during its login"));
        }
        self.follow(broker);
        let key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
        let pending = match self.machine.route(key, || broker.clock.mono_ms()) {
            Ok(Route::Pass) => return Screened::Pass,
            Ok(_) if frame.len() > self.frame_max => {
                Err(CloseConnection::because("a SASL request is larger than sasl.server.max.receive.size"))
            }
            Ok(Route::Handshake) => self.handshake(broker, frame),
            Ok(Route::Token { is_bare: true }) => Ok(self.token(broker, None, frame)),
            Ok(Route::Token { is_bare: false }) => Envelope::open::<SaslAuthenticateRequest>(frame)
                .map(|(envelope, q)| self.token(broker, Some(envelope), &q.auth_bytes)),
            Err(barred) => Err(CloseConnection::because(barred)),
        };
        pending.map_or_else(Screened::Close, |pending| {
            self.pending = Some(pending);
            Screened::Held
        })
    }

    /// The outcome of the frame that is held.
    pub fn poll(&mut self, broker: &Arc<Broker>, cx: &mut Context<'_>) -> Poll<Turn> {
        if let Some(Pending::Check { name, verdict, .. }) = &mut self.pending {
            let checked = ready!(verdict.as_mut().poll(cx));
            let name = std::mem::take(name);
            self.pending = Some(self.checked(broker, &name, checked));
        }
        if let Some(Pending::Verify(verdict)) = &mut self.pending {
            let verdict = ready!(verdict.as_mut().poll(cx));
            self.pending = Some(self.verified(broker, verdict));
        }
        if let Some(Pending::Turn { delay: Some(delay), .. }) = &mut self.pending {
            ready!(delay.as_mut().poll(cx));
        }
        Poll::Ready(match self.pending.take() {
            Some(Pending::Turn { turn, .. }) => *turn,
            _ => Turn::default(),
        })
    }

    fn handshake(&mut self, broker: &Broker, frame: &Bytes) -> Result<Pending, CloseConnection> {
        let (envelope, q) = Envelope::open::<SaslHandshakeRequest>(frame)?;
        let mechanisms = self.machine.offers().iter().map(|o| Str::from_static(o.mechanism.name())).collect();
        let answer =
            |code: ErrorCode| envelope.answer(&SaslHandshakeResponse { error_code: code.0, mechanisms });
        let Err(barred) = self.machine.handshake(&q.mechanism, envelope.version) else {
            return Ok(Pending::now(answer(ErrorCode::NONE), None));
        };
        let why = self.report_failure(broker, "", &barred.to_string());
        match barred {
            Barred::NotOffered => {
                Ok(self.end(broker, "", answer(ErrorCode::UNSUPPORTED_SASL_MECHANISM), why))
            }
            _ => Err(CloseConnection(why)),
        }
    }

    fn token(&mut self, broker: &Arc<Broker>, envelope: Option<Envelope>, token: &[u8]) -> Pending {
        self.envelope = envelope;
        let (security, now_ms) = (broker.replicas.authorizer.security(), broker.clock.mono_ms());
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        let step = self.machine.token(token, &security.users, &nonce, now_ms);
        if let (Step::Failed(failure), None) = (&step, &self.token_fault) {
            broker.passwords.count_failure(self.address, &failure.name, now_ms);
        }
        self.take(broker, step)
    }

    fn checked(&mut self, broker: &Arc<Broker>, name: &str, checked: Checked) -> Pending {
        let stamp = match checked {
            Checked::Good { stamp } => Some(stamp),
            Checked::Wrong => None,
            Checked::Busy => {
                let why = self.report_failure(broker, name, "too many passwords wait for their check");
                return self.end(broker, name, Answer::default(), why);
            }
        };
        let security = broker.replicas.authorizer.security();
        let step = self.machine.checked(name, stamp, &security.users, broker.clock.mono_ms());
        self.take(broker, step)
    }

    fn verified(&mut self, broker: &Arc<Broker>, verdict: Result<Identity, TokenFault>) -> Pending {
        let now = broker.clock.now();
        let identity = match verdict {
            Ok(identity) => Some(identity),
            Err(fault) => {
                let why = self.report_failure(broker, "", &fault.to_string());
                if matches!(fault, TokenFault::NoKeys | TokenFault::NoRenewal) {
                    return self.end(broker, "", Answer::default(), why);
                }
                self.token_fault = Some(fault);
                None
            }
        };

        let prefix = broker.issuer.get().map_or("", |issuer| &issuer.config.claims.user_prefix);
        let bearer = identity.as_ref().map(|Identity { user, end_ms }| Bearer {
            user,
            name: user.strip_prefix(prefix).unwrap_or(user),
            left_ms: end_ms.saturating_sub(now.wall_ms),
        });
        let step = self.machine.verified(bearer, now.mono_ms);
        self.take(broker, step)
    }

    fn take(&self, broker: &Arc<Broker>, step: Step<'_>) -> Pending {
        match step {
            Step::Challenge(token) => Pending::now(token_answer(self.envelope, token, 0), None),
            Step::Check { name, password } => {
                let (b, from, user, password) =
                    (broker.clone(), self.address, name.to_string(), Secret::new(password));
                let verdict = Box::pin(async move {
                    let security = b.replicas.authorizer.security();
                    b.passwords.judge(&security.users, b.clock, from, &user, &password).await
                });
                Pending::Check { broker: broker.clone(), name: name.to_string(), verdict }
            }
            Step::Verify(token) => {
                let broker = broker.clone();
                let token = token.to_string();
                Pending::Verify(Box::pin(async move {
                    broker.issuer.get().ok_or(TokenFault::NoKeys)?.verify_for_sasl(&token).await
                }))
            }
            Step::Open { answer, user, session_ms, is_first } => {
                table::LOGINS
                    .counter(&[&self.listener, if is_first { "ok" } else { "renewed" }])
                    .increment(1);
                self.record(broker, Outcome::Allowed, &format!("User:{user}"), self.mechanism());
                Pending::now(token_answer(self.envelope, answer, session_ms), is_first.then_some(user))
            }
            Step::Failed(failure) => {
                // Why a token is refused is no secret from whoever has it.
                let fault = self.token_fault.as_ref().map(ToString::to_string);
                let told = match self.machine.mechanism() {
                    Some(Mechanism::Bearer) => Str::from(format!(
                        "Authentication failed: {}",
                        fault.clone().unwrap_or(failure.cause.to_string())
                    )),
                    _ => Str::from_static(REFUSAL),
                };
                let refusal = SaslAuthenticateResponse {
                    error_code: ErrorCode::SASL_AUTHENTICATION_FAILED.0,
                    error_message: Some(told),
                    ..Default::default()
                };
                // Bare tokens cannot carry an error: their clients take the closed connection as one.
                let answer = self.envelope.map(|e| e.answer(&refusal)).unwrap_or_default();
                let why = match fault {
                    Some(fault) => format!("the OAUTHBEARER login on {} failed: {fault}", self.listener),
                    None => self.report_failure(broker, &failure.name, &failure.cause.to_string()),
                };
                self.end(broker, &failure.name, answer, why)
            }
        }
    }

    /// The last turn, after the delay of failed logins.
    fn end(&self, broker: &Broker, name: &str, answer: Answer, why: String) -> Pending {
        let delay = tokio::time::sleep(broker.passwords.delay(self.address, name, broker.clock.mono_ms()));
        Pending::Turn {
            turn: Box::new(Turn { answer, user: None, close: Some(why) }),
            delay: Some(Box::pin(delay)),
        }
    }

    fn mechanism(&self) -> &'static str {
        self.machine.mechanism().map_or("SASL", Mechanism::name)
    }

    /// Returns the text for the log. Only a user that exists is named, because people type passwords in place of names.
    fn report_failure(&self, broker: &Broker, name: &str, cause: &str) -> String {
        table::LOGINS.counter(&[&self.listener, "failed"]).increment(1);
        let exists = broker.replicas.authorizer.security().users.get(name).is_some();
        let principal = if exists { format!("User:{name}") } else { String::new() };
        self.record(broker, Outcome::Failed, &principal, &format!("{}: {cause}", self.mechanism()));
        let of = if exists { " of " } else { "" };
        format!("the {} login{of}{principal} on {} failed: {cause}", self.mechanism(), self.listener)
    }

    fn record(&self, broker: &Broker, outcome: Outcome, principal: &str, detail: &str) {
        broker.audit.record(&Event {
            kind: Kind::Login,
            outcome,
            principal,
            address: Some(self.address),
            listener: &self.listener,
            api: "SaslAuthenticate",
            detail,
            ..Event::default()
        });
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        if let Some(Pending::Check { broker, name, .. }) = self.pending.take() {
            self.report_failure(&broker, &name, "the connection ended before the password was checked");
        }
    }
}
