//! PostgreSQL's protocol: the listener, TLS and the login. `messages` has what follows.
//!
//! Invariants:
//! - A password is asked for only inside TLS or on loopback.
//! - Until it has logged in, a client gets little memory and little time, and takes no place of those that have.

mod frames;
mod messages;
mod rows;
pub mod tls;

pub use rows::csv_field;

use crate::engine::Engine;
use crate::error::{Error, Result, code, fail};
use crate::lake::broker::{Login, Proof};
use crate::limits::{CONNECTIONS_MAX, LOGIN_MS_MAX, STARTUP_BYTES_MAX};
use crate::session::Session;
use bytes::BufMut;
use frames::{Fields, GONE, Input, Output, Stream, put_text};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::Tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

const CANCEL_REQUEST: i32 = 80_877_102;
const SSL_REQUEST: i32 = 80_877_103;
const GSS_REQUEST: i32 = 80_877_104;
/// A client that names this user sends no password, and has the rights of Kafka's `User:ANONYMOUS`.
const ANONYMOUS: &str = "ANONYMOUS";
const LAST_WORD: Duration = Duration::from_secs(2);

struct Port {
    engine: Arc<Engine>,
    tls: Arc<Tls>,
    places: Arc<Semaphore>,
}

/// The first message has no kind. Nothing beyond it is read, because TLS may follow.
async fn first_message(stream: &mut Box<dyn Stream>) -> Result<(i32, Fields)> {
    let Some(length) = (stream.read_u32().await? as usize)
        .checked_sub(4)
        .filter(|length| (4..STARTUP_BYTES_MAX).contains(length))
    else {
        fail!(PROTOCOL, "this port speaks PostgreSQL's protocol, and this is no startup message");
    };
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    let mut fields = Fields(bytes.into());
    Ok((fields.int()?, fields))
}

/// `options` has settings as `-c name=value` or `--name=value`.
fn settings_in(mut fields: Fields) -> Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    while let Some(name) = Some(fields.text()?).filter(|name| !name.is_empty()) {
        match fields.text()? {
            options if name == "options" => {
                let words = options.replace("\\ ", "\0");
                let pairs = words.split_whitespace().filter_map(|word| {
                    word.trim_start_matches("-c").trim_start_matches("--").split_once('=')
                });
                all.extend(pairs.map(|(name, value)| (name.replace('-', "_"), value.replace('\0', " "))));
            }
            value => all.push((name, value)),
        }
    }
    Ok(all)
}

impl Port {
    /// The startup message with its version, and whether TLS is on. `None` after a CancelRequest.
    async fn greet(&self, stream: &mut Box<dyn Stream>) -> Result<Option<(i32, Fields, bool)>> {
        let mut has_tls = false;
        for _ in 0..3 {
            match (first_message(stream).await?, self.tls.acceptor().filter(|_| !has_tls)) {
                ((SSL_REQUEST, _), Some(acceptor)) => {
                    stream.write_all(b"S").await?;
                    let plain = std::mem::replace(stream, Box::new(tokio::io::empty()));
                    (*stream, has_tls) = (Box::new(acceptor.accept(plain).await?), true);
                }
                ((SSL_REQUEST | GSS_REQUEST, _), _) => stream.write_all(b"N").await?,
                ((CANCEL_REQUEST, mut fields), _) => {
                    let (pid, key) = (fields.int()?, fields.int()?);
                    self.engine
                        .sessions
                        .find(pid.into())
                        .iter()
                        .filter(|entry| entry.key == key)
                        .for_each(|entry| entry.cancel());
                    return Ok(None);
                }
                ((version, fields), _) => return Ok(Some((version, fields, has_tls))),
            }
        }
        fail!(PROTOCOL, "no startup message has come")
    }

    async fn log_in(
        &self,
        (version, fields, has_tls): (i32, Fields, bool),
        from: SocketAddr,
        input: &mut Input,
        out: &mut Output,
    ) -> Result<(Session, OwnedSemaphorePermit)> {
        if version >> 16 != 3 {
            fail!(
                UNSUPPORTED,
                "unsupported frontend protocol {}.{}: the server supports 3.0",
                version >> 16,
                version & 0xffff
            );
        }
        if !has_tls && !from.ip().is_loopback() {
            fail!(NO_LOGIN, "connections from other machines need TLS: set sslmode=require");
        }
        let mut given = settings_in(fields)?;
        let mut take =
            |is_meant: fn(&str) -> bool| Vec::from_iter(given.extract_if(.., |(name, _)| is_meant(name)));
        let (user, extensions) = (
            take(|name| name == "user").pop().map(|(_, user)| user).unwrap_or_default(),
            take(|name| name.starts_with("_pq_.")),
        );
        // There is one database, whatever it is called.
        take(|name| name == "database");
        if version & 0xffff != 0 || !extensions.is_empty() {
            out.send(b'v', |out| {
                out.put_i32(3 << 16);
                out.put_u32(extensions.len() as u32);
                extensions.iter().for_each(|(name, _)| put_text(out, name));
            });
        }
        let (broker, mut login) =
            (&self.engine.lake.broker, Login { user: user.into(), address: Some(from), proof: Proof::None });
        if broker.has_logins().await? && &*login.user != ANONYMOUS {
            out.send(b'R', |out| out.put_i32(3));
            out.flush().await?;
            let (b'p', Some(mut password)) = input.next(STARTUP_BYTES_MAX).await? else {
                fail!(PROTOCOL, "a password was expected")
            };
            login.proof = Proof::Password(password.text()?, None.into());
            broker.log_in(&login).await?;
        } else if &*login.user == ANONYMOUS {
            broker.call(&login, "/sql/v1/lake", &[], None).await?;
        }
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            fail!(TOO_MANY_CONNECTIONS, "sorry, too many clients already: the most is {CONNECTIONS_MAX}")
        };
        let session = Session::new(&self.engine, Arc::new(login), &given)?;
        out.send(b'R', |out| out.put_i32(0));
        out.send(b'K', |out| [session.entry.pid, session.entry.key].iter().for_each(|n| out.put_i32(*n)));
        Ok((session, place))
    }

    /// `stranger` fires if the client must make room before it has logged in, and is fired once it has.
    async fn serve(&self, socket: TcpStream, from: SocketAddr, stranger: CancellationToken) -> Result<()> {
        socket.set_nodelay(true)?;
        // Finds clients whose machines are gone.
        rustix::net::sockopt::set_socket_keepalive(&socket, true).map_err(std::io::Error::from)?;
        let (mut stream, known): (Box<dyn Stream>, _) = (Box::new(socket), stranger.clone().drop_guard());
        let until = tokio::time::Instant::now() + Duration::from_millis(LOGIN_MS_MAX);
        let late = || Error::new(GONE, "the login has taken too long");
        let greeted = stranger
            .run_until_cancelled(tokio::time::timeout_at(until, self.greet(&mut stream)))
            .await
            .and_then(Result::ok)
            .ok_or_else(late)?;
        let (mut input, mut out) = frames::split(stream);
        let logged_in = match greeted {
            Ok(None) => return Ok(()),
            Ok(Some(start)) => stranger
                .run_until_cancelled(tokio::time::timeout_at(
                    until,
                    self.log_in(start, from, &mut input, &mut out),
                ))
                .await
                .and_then(Result::ok)
                .ok_or_else(late)?,
            Err(e) => Err(e),
        };
        drop(known);
        let (mut out, ended) = match logged_in {
            Ok((session, _place)) => messages::converse(session, input, out).await,
            Err(e) => (out, Err(e)),
        };
        if let Some(e) = ended.as_ref().err().filter(|e| e.code != GONE) {
            out.error("FATAL", e, "");
        }
        tokio::time::timeout(LAST_WORD, out.flush()).await.unwrap_or(Ok(())).and(ended)
    }
}

/// Serves until it is dropped.
pub async fn listen(engine: Arc<Engine>, listener: TcpListener, tls: Arc<Tls>) {
    let (port, mut strangers) = (
        Arc::new(Port { engine, tls, places: Arc::new(Semaphore::new(CONNECTIONS_MAX)) }),
        VecDeque::<CancellationToken>::new(),
    );
    loop {
        let Ok((socket, from)) = listener.accept().await else {
            // Most likely there are too many open files.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        strangers.retain(|stranger| !stranger.is_cancelled());
        strangers.drain(..strangers.len().saturating_sub(CONNECTIONS_MAX)).for_each(|oldest| oldest.cancel());
        let (port, stranger, from) =
            (port.clone(), CancellationToken::new(), SocketAddr::new(from.ip().to_canonical(), from.port()));
        strangers.push_back(stranger.clone());
        tokio::spawn(async move {
            match port.serve(socket, from, stranger).await {
                Err(e) if e.code == code::WRONG_PASSWORD => tracing::debug!("a login from {from} has failed"),
                Err(e) => tracing::debug!("the connection of {from} has ended: {e}"),
                Ok(()) => {}
            }
        });
    }
}
