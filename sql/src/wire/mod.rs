//! PostgreSQL's protocol: the listener, TLS and the login. `messages` has what follows.
//!
//! Invariants:
//! - A password is asked for only inside TLS or on loopback.
//! - Until it has logged in, a client gets little memory and little time, and takes no place of those that have.

mod frames;
mod messages;
mod rows;
mod tags;
pub mod tls;

pub use rows::csv_field;

use crate::engine::Engine;
use crate::error::{Error, Result, code, fail};
use crate::lake::broker::{Login, Proof};
use crate::limits::{CONNECTIONS_MAX, LOGIN_MS_MAX, PASSWORD_BYTES_MAX, STARTUP_BYTES_MAX};
use crate::session::Session;
use bytes::BufMut;
use frames::{GONE, Input, MessageFields, Output, Stream, put_text};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tags::{backend, frontend};
use tls::Tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

const CANCEL_REQUEST: i32 = 80_877_102;
const SSL_REQUEST: i32 = 80_877_103;
const GSS_REQUEST: i32 = 80_877_104;
const PROTOCOL_MAJOR: i32 = 3;
/// The answers to a request for encryption.
const ACCEPTED: &[u8] = b"S";
const DECLINED: &[u8] = b"N";
/// What an Authentication message says.
const AUTHENTICATION_OK: i32 = 0;
const CLEARTEXT_PASSWORD: i32 = 3;
/// A client that names this user sends no password, and has the rights of Kafka's `User:ANONYMOUS`.
const ANONYMOUS: &str = "ANONYMOUS";
/// How long a client has to take the last messages of its connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

struct Port {
    engine: Arc<Engine>,
    tls: Arc<Tls>,
}

struct Startup {
    /// The major version is in its upper 16 bits.
    version: i32,
    fields: MessageFields,
    has_tls: bool,
}

/// The first message has no kind. Nothing beyond it is read, because TLS may follow.
async fn first_message(stream: &mut Box<dyn Stream>) -> Result<(i32, MessageFields)> {
    let Some(length) = (stream.read_u32().await? as usize)
        .checked_sub(4)
        .filter(|length| (4..STARTUP_BYTES_MAX).contains(length))
    else {
        fail!(PROTOCOL, "this port speaks PostgreSQL's protocol, and this is no startup message");
    };

    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    let mut fields = MessageFields(bytes.into());
    Ok((fields.int()?, fields))
}

/// The names and values of a startup message. `options` has more, as `-c name=value` or `--name=value`.
fn settings_in(mut fields: MessageFields) -> Result<Vec<(String, String)>> {
    let mut settings = Vec::new();
    while let Some(name) = Some(fields.text()?).filter(|name| !name.is_empty()) {
        match fields.text()? {
            options if name == "options" => {
                // An escaped blank must not split a word, so it hides as a zero, which no text here has.
                let words = options.replace("\\ ", "\0");
                let pairs = words.split_whitespace().filter_map(|word| {
                    word.trim_start_matches("-c").trim_start_matches("--").split_once('=')
                });
                settings
                    .extend(pairs.map(|(name, value)| (name.replace('-', "_"), value.replace('\0', " "))));
            }
            value => settings.push((name, value)),
        }
    }
    Ok(settings)
}

impl Port {
    /// Agrees on encryption, and reads the startup message. `None` after a CancelRequest.
    async fn greet(&self, stream: &mut Box<dyn Stream>) -> Result<Option<Startup>> {
        let mut has_tls = false;

        // A client may ask for GSS and for TLS before it starts.
        for _ in 0..3 {
            match (first_message(stream).await?, self.tls.acceptor().filter(|_| !has_tls)) {
                ((SSL_REQUEST, _), Some(acceptor)) => {
                    stream.write_all(ACCEPTED).await?;
                    let plain = std::mem::replace(stream, Box::new(tokio::io::empty()));
                    *stream = Box::new(acceptor.accept(plain).await?);
                    has_tls = true;
                }
                ((SSL_REQUEST | GSS_REQUEST, _), _) => stream.write_all(DECLINED).await?,
                ((CANCEL_REQUEST, mut fields), _) => {
                    let pid = fields.int()?;
                    let key = fields.int()?;
                    if let Some(entry) = self.engine.sessions.find(pid.into())
                        && entry.key == key
                    {
                        entry.cancel();
                    }
                    return Ok(None);
                }
                ((version, fields), _) => return Ok(Some(Startup { version, fields, has_tls })),
            }
        }
        fail!(PROTOCOL, "no startup message has come")
    }

    /// Has the Kafka broker check the client's password, and opens a session that holds one of the port's places. If that
    /// broker has neither logins nor ACLs, any user gets in without a password.
    async fn log_in(
        &self,
        Startup { version, fields, has_tls }: Startup,
        peer: SocketAddr,
        input: &mut Input,
        out: &mut Output,
    ) -> Result<Session> {
        let major = version >> 16;
        let minor = version & 0xffff;
        if major != PROTOCOL_MAJOR {
            fail!(UNSUPPORTED, "unsupported frontend protocol {major}.{minor}: the server supports 3.0");
        }
        if !has_tls && !peer.ip().is_loopback() {
            fail!(NO_LOGIN, "connections from other machines need TLS: set sslmode=require");
        }

        let mut given = settings_in(fields)?;
        let mut take =
            |is_meant: fn(&str) -> bool| Vec::from_iter(given.extract_if(.., |(name, _)| is_meant(name)));
        let user = take(|name| name == "user").pop().map(|(_, user)| user).unwrap_or_default();
        // Options of newer protocols begin like this. The client is told that none is known, and that the version is 3.0.
        let extensions = take(|name| name.starts_with("_pq_."));
        // There is one database, whatever it is called.
        take(|name| name == "database");

        if minor != 0 || !extensions.is_empty() {
            out.send(backend::NEGOTIATE_PROTOCOL_VERSION, |out| {
                out.put_i32(PROTOCOL_MAJOR << 16);
                out.put_u32(extensions.len() as u32);
                extensions.iter().for_each(|(name, _)| put_text(out, name));
            });
        }

        let broker = &self.engine.lake.broker;
        let mut login = Login { user: user.into(), address: Some(peer), proof: Proof::None };
        if broker.has_logins().await? && &*login.user != ANONYMOUS {
            out.send(backend::AUTHENTICATION, |out| out.put_i32(CLEARTEXT_PASSWORD));
            out.flush().await?;
            // A message above the limit comes without its fields, and so fails here too.
            let (frontend::PASSWORD, Some(mut password)) = input.next(PASSWORD_BYTES_MAX).await? else {
                fail!(PROTOCOL, "a password was expected")
            };
            // `None` is the place for the token that the broker gives for the password.
            login.proof = Proof::Password(password.text()?.into(), None.into());
            broker.log_in(&login).await?;
        } else if &*login.user == ANONYMOUS {
            // Any call shows whether the broker lets anonymous users in.
            broker.call(&login, "/sql/v1/lake", &[], None).await?;
        }

        let mut session = Session::new(&self.engine, Arc::new(login), &given)?;
        let rights = session.check_login().await?;
        self.engine.sessions.admit(&session.entry, rights.as_ref())?;

        out.send(backend::AUTHENTICATION, |out| out.put_i32(AUTHENTICATION_OK));
        // What the client must send in a CancelRequest.
        out.send(backend::BACKEND_KEY_DATA, |out| {
            [session.entry.pid, session.entry.key].iter().for_each(|number| out.put_i32(*number))
        });
        Ok(session)
    }

    /// `pending_login` fires if the client must make room before it has logged in, and is fired once it has.
    async fn serve(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
        pending_login: CancellationToken,
    ) -> Result<()> {
        socket.set_nodelay(true)?;
        // Finds clients whose machines are gone.
        rustix::net::sockopt::set_socket_keepalive(&socket, true).map_err(std::io::Error::from)?;

        let mut stream: Box<dyn Stream> = Box::new(socket);
        let login_guard = pending_login.clone().drop_guard();
        let deadline = tokio::time::Instant::now() + Duration::from_millis(LOGIN_MS_MAX);
        let late = || Error::new(GONE, "the login has taken too long");
        let greeted = pending_login
            .run_until_cancelled(tokio::time::timeout_at(deadline, self.greet(&mut stream)))
            .await
            .and_then(Result::ok)
            .ok_or_else(late)?;

        let (mut input, mut out) = frames::split(stream);
        let logged_in = match greeted {
            Ok(None) => return Ok(()),
            Ok(Some(startup)) => pending_login
                .run_until_cancelled(tokio::time::timeout_at(
                    deadline,
                    self.log_in(startup, peer, &mut input, &mut out),
                ))
                .await
                .and_then(Result::ok)
                .ok_or_else(late)?,
            Err(error) => Err(error),
        };
        drop(login_guard);

        let (mut out, ended) = match logged_in {
            // Answers the client's messages until the session ends.
            Ok(session) => messages::converse(session, input, out).await,
            Err(error) => (out, Err(error)),
        };

        // `GONE` means that the connection is lost, so nobody would read it.
        if let Some(error) = ended.as_ref().err().filter(|error| error.code != GONE) {
            out.error("FATAL", error, "");
        }
        tokio::time::timeout(CLOSE_TIMEOUT, out.flush()).await.unwrap_or(Ok(())).and(ended)
    }
}

/// Serves until it is dropped.
pub async fn listen(engine: Arc<Engine>, listener: TcpListener, tls: Arc<Tls>) {
    let port = Arc::new(Port { engine, tls });
    let mut pending_logins = VecDeque::<CancellationToken>::new();

    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            // Most likely there are too many open files.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };

        // Of too many clients that have not logged in, the oldest go, so that silent ones cannot lock others
        // out.
        pending_logins.retain(|pending_login| !pending_login.is_cancelled());
        pending_logins
            .drain(..pending_logins.len().saturating_sub(CONNECTIONS_MAX))
            .for_each(|oldest| oldest.cancel());

        let port = port.clone();
        let pending_login = CancellationToken::new();
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        pending_logins.push_back(pending_login.clone());
        tokio::spawn(async move {
            match port.serve(socket, peer, pending_login).await {
                Err(error) if error.code == code::WRONG_PASSWORD => {
                    tracing::debug!("a login from {peer} has failed")
                }
                Err(error) => tracing::debug!("the connection of {peer} has ended: {error}"),
                Ok(()) => {}
            }
        });
    }
}
