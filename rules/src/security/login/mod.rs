//! Logging in by SASL: which request may come when on one connection, and what its tokens lead to.
//!
//! ```text
//! ApiVersions ─► SaslHandshake ─► one token (PLAIN, OAUTHBEARER) or two (SCRAM) ─► open ─► SaslHandshake, while the old session holds ─► ..
//! ```
//!
//! Invariants:
//! - Without a session, nothing but ApiVersions passes.
//! - A connection never changes its user or its mechanism.
//! - After a failure, nothing passes.
//!
//! Nonces, time and the verdict on a password or a bearer token come in as values.

mod bearer;
pub mod guesses;
mod plain;
pub mod scram;

use metadata::machine::users::{Hash, Users};
use scram::Challenge;
use std::sync::Arc;

pub const NAME_BYTES_MAX: usize = 512;
/// ApiVersions requests before the login. A client asks again if the broker does not know its version.
const VERSIONS_ASKED_MAX: u8 = 8;
/// Java turns the length of a session into nanoseconds, which must not overflow.
const SESSION_MS_MAX: i64 = 365 * 24 * 3_600_000;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const SASL_AUTHENTICATE: i16 = 36;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(Hash),
    Bearer,
}

impl Mechanism {
    /// Those that take a password.
    pub const ALL: [Mechanism; 3] =
        [Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Scram(Hash::Sha512)];

    /// By its name, in capitals.
    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().chain([Mechanism::Bearer]).find(|m| m.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(hash) => hash.name(),
            Mechanism::Bearer => "OAUTHBEARER",
        }
    }
}

/// A mechanism of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    pub mechanism: Mechanism,
    /// How long its sessions last; 0 if they have no end.
    pub session_ms: i64,
}

/// Why a login failed. It is for the operator: the client is told the same for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the message is malformed")]
    Malformed,
    #[error("the user does not exist or has no password for this mechanism")]
    NoCredential,
    #[error("the password is wrong")]
    WrongPassword,
    #[error("the client asked to act for another user")]
    ActsForAnother,
    #[error("the proof belongs to another exchange")]
    OtherExchange,
    #[error("the connection belongs to another user")]
    OtherUser,
    #[error("delegation tokens are not supported")]
    DelegationToken,
    #[error("the token is refused")]
    BadToken,
}

impl Cause {
    fn of(self, name: &str) -> Failure {
        Failure { name: name.to_string(), cause: self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// As the client gave it; empty if it gave none that can be read.
    pub name: String,
    pub cause: Cause,
}

impl Failure {
    const MALFORMED: Failure = Failure { name: String::new(), cause: Cause::Malformed };
}

/// Why a request ends its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Barred {
    #[error("a request came before the login: this listener needs SASL, see the client's security.protocol")]
    NotLoggedIn,
    #[error(
        "the session has ended, and the client did not log in again (connections.max.reauth.ms, or the end of its token)"
    )]
    Expired,
    #[error("the user was deleted or has a new password")]
    Revoked,
    #[error("the client asked for a SASL mechanism that is not in sasl.enabled.mechanisms")]
    NotOffered,
    #[error("the client logged in again by another mechanism, or by SaslHandshake version 0")]
    OtherMechanism,
}

/// What a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A request for the handlers. Those of the two SASL APIs answer that it is out of turn.
    Pass,
    Handshake,
    /// A token, in a SaslAuthenticate request or, after a handshake of version 0, bare.
    Token {
        is_bare: bool,
    },
}

/// What a token leads to.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub enum Step<'a> {
    /// The answer, after which the client sends another token.
    Challenge(String),
    /// The caller checks the password and calls `Login::checked`.
    Check {
        name: &'a str,
        password: &'a [u8],
    },
    /// The caller verifies the bearer token and calls `Login::verified`.
    Verify(&'a str),
    /// `is_first` is false for a re-authentication.
    Open {
        answer: String,
        user: Arc<str>,
        session_ms: i64,
        is_first: bool,
    },
    Failed(Failure),
}

/// Whom a good bearer token logs in.
#[derive(Clone, Copy)]
pub struct Bearer<'a> {
    pub user: &'a str,
    /// As the token has it: `user` without the operator's prefix.
    pub name: &'a str,
    /// Until the token ends.
    pub left_ms: i64,
}

enum Proof {
    Password { stamp: u64 },
    Token { left_ms: i64 },
}

enum Exchange {
    None,
    Begun,
    Challenged(Box<Challenge>),
    /// Waits for the verdict on a bearer token. It has the name that the client gave, if any.
    Verifying(Option<String>),
    /// The client was told that its bearer token is refused. Whatever it answers, the login fails.
    Refused,
    /// It failed, or waits for the verdict on a password.
    Stopped,
}

struct Session {
    user: Arc<str>,
    /// `None` for the user of a bearer token, who is in no list.
    stamp: Option<u64>,
    /// When the session ends, on the monotonic clock.
    ends_ms: Option<i64>,
    is_revoked: bool,
}

/// The login of one connection.
pub struct Login {
    offers: Vec<Offer>,
    chosen: Option<Offer>,
    is_bare: bool,
    versions_asked: u8,
    exchange: Exchange,
    session: Option<Session>,
}

impl Login {
    pub fn new(offers: Vec<Offer>) -> Login {
        Login {
            offers,
            chosen: None,
            is_bare: false,
            versions_asked: 0,
            exchange: Exchange::None,
            session: None,
        }
    }

    pub fn offers(&self) -> &[Offer] {
        &self.offers
    }

    /// The mechanism that the client chose in its handshake.
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.chosen.map(|o| o.mechanism)
    }

    /// Whether the client has ever logged in.
    pub fn is_open(&self) -> bool {
        self.session.is_some()
    }

    /// Whether the next frame is a token without a request around it.
    pub fn wants_bare_token(&self) -> bool {
        self.is_bare && self.wants_token()
    }

    fn wants_token(&self) -> bool {
        matches!(self.exchange, Exchange::Begun | Exchange::Challenged(_) | Exchange::Refused)
    }

    /// To be called when the users have changed.
    pub fn follow(&mut self, users: &Users) {
        if let Some(s) = &mut self.session {
            s.is_revoked = s.stamp.is_some_and(|stamp| !users.holds(&s.user, stamp));
        }
    }

    pub fn is_revoked(&self) -> bool {
        self.session.as_ref().is_some_and(|s| s.is_revoked)
    }

    /// Decides on a frame by its API key. The time is asked for only if the session has an end.
    pub fn route(&mut self, key: i16, now_ms: impl FnOnce() -> i64) -> Result<Route, Barred> {
        if self.wants_token() && (self.is_bare || key == SASL_AUTHENTICATE) {
            return Ok(Route::Token { is_bare: self.is_bare });
        }
        match (&self.session, &self.exchange, key) {
            (None, Exchange::None, API_VERSIONS) if self.versions_asked < VERSIONS_ASKED_MAX => {
                self.versions_asked += 1;
                Ok(Route::Pass)
            }
            // Allowed even after the session's end, because an idle client re-authenticates only when it has something to send.
            (None | Some(Session { ends_ms: Some(_), .. }), Exchange::None, SASL_HANDSHAKE) => {
                Ok(Route::Handshake)
            }
            (None, ..) | (_, Exchange::Stopped | Exchange::Verifying(_) | Exchange::Refused, _) => {
                Err(Barred::NotLoggedIn)
            }
            (Some(Session { is_revoked: true, .. }), ..) => Err(Barred::Revoked),
            (Some(session), ..) => match session.ends_ms.is_some_and(|end| now_ms() > end) {
                true => Err(Barred::Expired),
                false => Ok(Route::Pass),
            },
        }
    }

    /// Takes a SaslHandshake request of this version.
    pub fn handshake(&mut self, mechanism: &str, version: i16) -> Result<(), Barred> {
        self.exchange = Exchange::Stopped;
        let offer =
            *self.offers.iter().find(|o| o.mechanism.name() == mechanism).ok_or(Barred::NotOffered)?;
        // Bare tokens could not be told from the requests of the session that still holds.
        if self.chosen.is_some_and(|before| before != offer || version == 0) {
            return Err(Barred::OtherMechanism);
        }
        (self.chosen, self.is_bare, self.exchange) = (Some(offer), version == 0, Exchange::Begun);
        Ok(())
    }

    /// Takes a token. `nonce` must be fresh, printable and without commas.
    pub fn token<'a>(&mut self, token: &'a [u8], users: &Users, nonce: &str, now_ms: i64) -> Step<'a> {
        let step = match (std::mem::replace(&mut self.exchange, Exchange::Stopped), self.mechanism()) {
            (Exchange::Begun, Some(Mechanism::Plain)) => {
                plain::read(token).map(|(name, password)| Step::Check { name, password })
            }
            (Exchange::Begun, Some(Mechanism::Scram(hash))) => {
                Challenge::new(hash, token, users, nonce).map(|c| {
                    let message = c.message.clone();
                    self.exchange = Exchange::Challenged(Box::new(c));
                    Step::Challenge(message)
                })
            }
            (Exchange::Begun, Some(Mechanism::Bearer)) => bearer::read(token).map(|greeting| {
                self.exchange = Exchange::Verifying(greeting.acts_for);
                Step::Verify(greeting.token)
            }),
            (Exchange::Refused, _) => Err(Cause::BadToken.of("")),
            (Exchange::Challenged(c), _) => match c.verify(token, users) {
                Ok((stamp, answer)) => Ok(self.open(&c.name, Proof::Password { stamp }, answer, now_ms)),
                Err(cause) => Err(cause.of(&c.name)),
            },
            _ => Err(Failure::MALFORMED),
        };
        step.unwrap_or_else(Step::Failed)
    }

    /// Takes the verdict on the password of `Step::Check`: the user's stamp, if it was right.
    pub fn checked(&mut self, name: &str, stamp: Option<u64>, users: &Users, now_ms: i64) -> Step<'static> {
        match stamp {
            Some(stamp) if users.holds(name, stamp) => {
                self.open(name, Proof::Password { stamp }, String::new(), now_ms)
            }
            _ if users.get(name).is_none() => Step::Failed(Cause::NoCredential.of(name)),
            _ => Step::Failed(Cause::WrongPassword.of(name)),
        }
    }

    /// Takes the verdict on the token of `Step::Verify`: whom it logs in, if it is good.
    pub fn verified(&mut self, bearer: Option<Bearer<'_>>, now_ms: i64) -> Step<'static> {
        match (std::mem::replace(&mut self.exchange, Exchange::Stopped), bearer) {
            (Exchange::Verifying(Some(name)), Some(bearer)) if name != bearer.name => {
                Step::Failed(Cause::ActsForAnother.of(""))
            }
            (Exchange::Verifying(_), Some(Bearer { user, left_ms, .. })) => {
                self.open(user, Proof::Token { left_ms }, String::new(), now_ms)
            }
            _ => {
                self.exchange = Exchange::Refused;
                Step::Challenge(bearer::REFUSAL.into())
            }
        }
    }

    fn open(&mut self, name: &str, proof: Proof, answer: String, now_ms: i64) -> Step<'static> {
        if self.session.as_ref().is_some_and(|s| *s.user != *name) {
            return Step::Failed(Cause::OtherUser.of(name));
        }
        let offered_ms = self.chosen.map_or(0, |o| o.session_ms.max(0));
        let (stamp, session_ms) = match proof {
            Proof::Password { stamp } => (Some(stamp), offered_ms),
            // To clients, and here, a length of 0 means a session without an end.
            Proof::Token { left_ms } => {
                let left_ms =
                    left_ms.clamp(i64::from(!wrong::is(wrong::Rule::SessionLengthZero)), SESSION_MS_MAX);
                (None, if offered_ms > 0 { left_ms.min(offered_ms) } else { left_ms })
            }
        };
        let ends_ms = (session_ms > 0).then(|| now_ms.saturating_add(session_ms));
        let user: Arc<str> = name.into();
        let before = self.session.replace(Session { user: user.clone(), stamp, ends_ms, is_revoked: false });
        self.exchange = Exchange::None;
        Step::Open { answer, user, session_ms, is_first: before.is_none() }
    }
}

#[cfg(test)]
mod login_test;
