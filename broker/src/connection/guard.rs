//! The checks that a connection with a SASL login or a client certificate makes before it serves a request.
//!
//! Invariants:
//! - No frame reaches dispatch, and no parked fetch gets records, unless the certificate and the login are still valid.
//! - The frames, responses and time of a `Stranger` (a client that has not logged in yet) are bounded.
//!
//! Part of `Connection`. Other connections have no guard.

use super::{Closed, Connection, Current};
use crate::broker::Broker;
use crate::connection::listener::{ListenerConfig, NewClient};
use crate::limits;
use crate::net::strangers::Stranger;
use crate::security::Who;
use crate::security::login::{Login, Screened, Turn};
use crate::security::tls::Certified;
use bytes::{Bytes, BytesMut};
use protocol::frame::{self, Cut, FrameError};
use std::sync::Arc;
use std::task::{Context, Poll};

pub(super) struct Guard {
    listener_config: Arc<ListenerConfig>,
    certified: Option<Certified>,
    login: Option<Login>,
    /// Set until the first login succeeds.
    stranger: Option<Stranger>,
}

impl Guard {
    /// `None` if the connection has neither a login nor a client certificate to check.
    pub(super) fn of(client: &mut NewClient) -> Option<Box<Guard>> {
        let listener_config = &client.listener_config;
        let login = listener_config
            .sasl
            .as_ref()
            .map(|sasl| Login::new(sasl, &listener_config.name, client.who.address));
        let stranger = client.stranger.take().filter(|_| login.is_some());
        let certified = client.certified.take();
        (login.is_some() || certified.is_some())
            .then(|| Box::new(Guard { listener_config: listener_config.clone(), certified, login, stranger }))
    }

    /// Cuts the next frame off `input`. `max` is the size limit for an authenticated client.
    pub(super) fn cut(&self, input: &mut BytesMut, max: usize) -> Result<Cut, Closed> {
        let is_bare = self.login.as_ref().is_some_and(Login::wants_bare_token);
        let Some(sasl) = self.listener_config.sasl.as_ref().filter(|_| is_bare || self.stranger.is_some())
        else {
            return Ok(frame::cut(input, max)?);
        };
        let cut = if is_bare { frame::cut_token } else { frame::cut };
        cut(input, sasl.frame_max).map_err(|e| match e {
            FrameError::TooLarge { size, max } => Closed::Request(format!(
                "a frame of {size} bytes before the login is larger than sasl.server.max.receive.size ({max})"
            )),
            other => other.into(),
        })
    }

    fn check_certificate(&mut self, broker: &Broker) -> Result<(), Closed> {
        let Some((tls, certified)) = self.listener_config.tls.as_ref().zip(self.certified.as_mut()) else {
            return Ok(());
        };
        tls.recheck(certified, broker.clock.now().wall_ms).map_err(Closed::Request)
    }

    /// Fails if the client's certificate or login has become invalid since its last request.
    pub(super) fn check_session(&mut self, broker: &Broker) -> Result<(), Closed> {
        if self.login.as_mut().is_some_and(|login| login.is_revoked(broker)) {
            return Err(Closed::Request("its user was deleted or has a new password".into()));
        }
        self.check_certificate(broker)
    }
}

impl Connection {
    pub(super) fn stranger(&self) -> Option<&Stranger> {
        self.guard.as_ref()?.stranger.as_ref()
    }

    /// Fails if the client has not logged in yet and was evicted, has run out of time, or does not read its responses.
    pub(super) fn check_stranger(&self) -> Result<(), Closed> {
        match self.stranger() {
            Some(stranger) if stranger.must_go() => Err(Closed::Crowded),
            Some(stranger) if stranger.by_ms <= self.now_ms() => Err(Closed::Unknown),
            Some(_) if self.out.len() > limits::UNSENT_BYTES_IDLE => Err(Closed::Unread),
            _ => Ok(()),
        }
    }

    /// True if the frame is for dispatch, false if the login has taken it.
    pub(super) fn screen(&mut self, frame: &Bytes) -> Result<bool, Closed> {
        self.check_stranger()?;
        let Some(guard) = &mut self.guard else { return Ok(true) };
        guard.check_certificate(&self.broker)?;
        match guard.login.as_mut().map(|login| login.screen(&self.broker, frame)) {
            None | Some(Screened::Pass) => Ok(true),
            Some(Screened::Close(why)) => Err(why.into()),
            Some(Screened::Held) => {
                self.hold(Current::Login, frame.len() + limits::READ_CHUNK);
                Ok(false)
            }
        }
    }

    /// Ready when the login has answered the frame that it took.
    pub(super) fn poll_login(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(Guard { listener_config, login: Some(login), stranger, .. }) = self.guard.as_deref_mut()
        else {
            return Poll::Pending;
        };
        let Turn { answer, user, close } = std::task::ready!(login.poll(&self.broker, cx));
        if let Some(user) = user {
            self.peer.who = Who::user(&user, self.peer.address, &listener_config.name);
            self.peer.awaits_login = false;
            *stranger = None;
            self.change_account();
        }
        self.answer_current(answer);
        if let Some(why) = close {
            self.end(Closed::Login(why));
        }
        Poll::Ready(())
    }
}
