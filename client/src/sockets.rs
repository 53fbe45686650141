//! The transport to the brokers' listeners: TCP, TLS and SASL.
//!
//! Invariants:
//! - A connection carries one request at a time, and is used again only after its whole response. So a call may be cancelled.
//! - A response takes memory only as its bytes arrive.
//! - No request is sent on a connection whose login is about to expire.

use crate::calls::{self, Call};
use crate::error::check;
use crate::{Broker, ClientError, Destination, Login, Mechanism, Sasl, Tokens, Transport};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::ErrorCode;
use protocol::message::k17_sasl_handshake::SaslHandshakeRequest;
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

const CONNECT: Duration = Duration::from_secs(3);
/// For the handshake and the login, and for a request. It is above the timeout that requests carry.
const ANSWER: Duration = Duration::from_secs(20);
/// An older idle connection may have been dropped by a broker or a firewall.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The largest batch that a broker takes fits, but the first bytes of TLS or HTTP do not, read as a length.
const RESPONSE_BYTES_MAX: usize = 0x1500_0000;
const READ_BYTES: usize = 8 << 20;
const CLIENT_ID: &str = "lipno";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[derive(Clone, Default)]
pub struct Security {
    pub tls: Option<Arc<ClientConfig>>,
    pub login: Option<Sasl>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

struct Connection {
    stream: Box<dyn Stream>,
    /// It gets its memory back once the caller has dropped the last response.
    input: BytesMut,
    last_used: Instant,
    login_ends: Option<Instant>,
    response_bytes_max: usize,
}

impl Connection {
    async fn exchange(&mut self, frame: Bytes) -> io::Result<Bytes> {
        let len = u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
        self.stream.write_all_buf(&mut Buf::chain(&len[..], frame)).await?;
        self.stream.flush().await?;

        let len = self.stream.read_u32().await? as usize;
        if len > RESPONSE_BYTES_MAX {
            return Err(io::Error::other("what answers there does not speak Kafka's protocol in this way"));
        }
        if len > self.response_bytes_max {
            return Err(io::Error::other(format!("its answer of {len} bytes is too large")));
        }
        while self.input.len() < len {
            let missing = len - self.input.len();
            self.input.reserve(missing.min(READ_BYTES));
            if self.stream.read_buf(&mut (&mut self.input).limit(missing)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }

        self.last_used = Instant::now();
        Ok(self.input.split().freeze())
    }

    async fn call<C: Call>(&mut self, request: &C) -> Result<C::Response, ClientError> {
        let answer = self.exchange(calls::frame(request, C::VERSION, CLIENT_ID)?).await;
        calls::response::<C>(&answer.map_err(|error| ClientError::NoAnswer(error.to_string()))?, C::VERSION)
    }

    async fn authenticate(&mut self, message: String) -> Result<SaslAuthenticateResponse, ClientError> {
        let answer = self.call(&SaslAuthenticateRequest { auth_bytes: message.into() }).await?;
        check(answer.error_code, answer.error_message.as_ref()).map(|()| answer)
    }

    async fn log_in(&mut self, sasl: &Sasl) -> Result<(), ClientError> {
        let began = Instant::now();
        let answer = match sasl {
            Sasl::Password(login) => self.prove_password(login).await?,
            Sasl::Bearer(tokens) => self.show_token(&**tokens).await?,
        };

        let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        self.login_ends = lifetime.and_then(|ms| began.checked_add(Duration::from_millis(ms / 2)));
        Ok(())
    }

    async fn choose(&mut self, mechanism: &'static str) -> Result<(), ClientError> {
        let offered = self.call(&SaslHandshakeRequest { mechanism: mechanism.into() }).await?;
        let names = Vec::from_iter(offered.mechanisms.iter().map(|name| name.to_string())).join(", ");

        let message = match ErrorCode(offered.error_code) {
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => format!("the broker takes no {mechanism}, only {names}"),
            ErrorCode::ILLEGAL_SASL_STATE => "this port takes no login".into(),
            _ => String::new(),
        };
        check(offered.error_code, Some(&message.into()))
    }

    async fn show_token(&mut self, tokens: &dyn Tokens) -> Result<SaslAuthenticateResponse, ClientError> {
        let token = tokens.token().await?;
        self.choose("OAUTHBEARER").await?;

        // RFC 7628: a server that refuses the token says why in a challenge.
        let answer = self.authenticate(format!("n,,\x01auth=Bearer {token}\x01\x01")).await?;
        if answer.auth_bytes.is_empty() {
            return Ok(answer);
        }
        // Once that is acknowledged, its error may say more.
        if let Err(error @ ClientError::Code { .. }) = self.authenticate("\x01".into()).await {
            return Err(error);
        }
        let message = format!("the token is refused: {:.300}", String::from_utf8_lossy(&answer.auth_bytes));
        Err(ClientError::Code { code: ErrorCode::SASL_AUTHENTICATION_FAILED, message })
    }

    async fn prove_password(&mut self, login: &Login) -> Result<SaslAuthenticateResponse, ClientError> {
        self.choose(login.mechanism.name()).await?;

        let random = ring::rand::generate::<[u8; 16]>(&ring::rand::SystemRandom::new());
        let nonce = protocol::Uuid(random.map_err(|_| ClientError::refused("no random numbers"))?.expose())
            .to_base64();
        let mut answer = self.authenticate(login.greeting(&nonce)).await?;
        if login.mechanism != Mechanism::Plain {
            let proof = login.proof(&nonce, &String::from_utf8_lossy(&answer.auth_bytes));
            let proof =
                proof.ok_or_else(|| ClientError::refused("the server's SCRAM challenge is not sound"))?;
            answer = self.authenticate(proof.message).await?;
            if answer.auth_bytes != proof.expected {
                return Err(ClientError::refused("the server does not know the password"));
            }
        }
        Ok(answer)
    }

    fn is_fresh(&self) -> bool {
        self.last_used.elapsed() < IDLE_MAX && self.login_ends.is_none_or(|end| Instant::now() < end)
    }
}

#[derive(Default)]
struct Known {
    brokers: BTreeMap<i32, Address>,
    idle: BTreeMap<Address, Vec<Connection>>,
}

pub struct Sockets {
    /// Where requests go that any broker can answer.
    first: Mutex<Address>,
    security: Security,
    known: Mutex<Known>,
    response_bytes_max: usize,
}

impl Sockets {
    pub fn new(bootstrap: Address, security: Security) -> Sockets {
        Sockets {
            first: bootstrap.into(),
            security,
            known: Mutex::default(),
            response_bytes_max: RESPONSE_BYTES_MAX,
        }
    }

    /// Further addresses to begin with, should the first one not answer.
    pub(crate) fn with_others(mut self, others: &[Address]) -> Sockets {
        // They get ids that no broker has.
        let all = others.iter().cloned().chain([self.first.get_mut().clone()]);
        self.known.get_mut().brokers.extend((i32::MIN..).zip(all));
        self
    }

    pub(crate) fn with_limit(self, response_bytes_max: usize) -> Sockets {
        Sockets { response_bytes_max, ..self }
    }

    async fn connect(&self, address: &Address) -> Result<Connection, ClientError> {
        let unreached = |why: &dyn std::fmt::Display| ClientError::NoAnswer(why.to_string());
        let tcp = timeout(CONNECT, TcpStream::connect((address.host.as_str(), address.port))).await;
        let tcp = tcp.map_err(|_| unreached(&"connecting timed out"))?.map_err(|error| unreached(&error))?;
        tcp.set_nodelay(true).map_err(|error| unreached(&error))?;

        let stream: Box<dyn Stream> = match &self.security.tls {
            None => Box::new(tcp),
            Some(config) => {
                let name =
                    ServerName::try_from(address.host.clone()).map_err(|e| ClientError::Refused(e.into()))?;
                match TlsConnector::from(config.clone()).connect(name, tcp).await {
                    Ok(stream) => Box::new(stream),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                        return Err(ClientError::refused(format!("no TLS with {address}: {error}")));
                    }
                    Err(error) => return Err(unreached(&error)),
                }
            }
        };

        let mut connection = Connection {
            stream,
            input: BytesMut::new(),
            last_used: Instant::now(),
            login_ends: None,
            response_bytes_max: self.response_bytes_max,
        };
        if let Some(login) = &self.security.login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    async fn exchange_at(&self, address: &Address, frame: Bytes) -> Result<Bytes, ClientError> {
        let idle = self.known.lock().idle.get_mut(address).and_then(Vec::pop).filter(Connection::is_fresh);
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.connect(address).await?,
        };

        let answer =
            connection.exchange(frame).await.map_err(|error| ClientError::NoAnswer(error.to_string()))?;
        self.known.lock().idle.entry(address.clone()).or_default().push(connection);
        Ok(answer)
    }

    /// Forgets the connections to a broker that has not answered, and asks the next one for what any can answer.
    fn avoid(&self, address: &Address) {
        let mut known = self.known.lock();
        known.idle.remove(address);

        let mut first = self.first.lock();
        let later = known.brokers.values().filter(|other| *other > address).min();
        if let Some(next) = later.or(known.brokers.values().min()).filter(|_| *first == *address) {
            *first = next.clone();
        }
    }

    async fn send(&self, to: Destination<'_>, frame: Bytes) -> Result<Bytes, ClientError> {
        let address = match to {
            Destination::Broker(id) => {
                let known = self.known.lock().brokers.get(&id).cloned();
                known.ok_or_else(|| ClientError::refused(format!("there is no live broker {id}")))?
            }
            _ => self.first.lock().clone(),
        };

        let why = match timeout(ANSWER, self.exchange_at(&address, frame)).await {
            Ok(Err(ClientError::NoAnswer(why))) => why,
            Err(_) => "the time is up".into(),
            Ok(decided) => return decided,
        };
        self.avoid(&address);
        Err(ClientError::NoAnswer(format!("no answer from {address}: {why}")))
    }
}

impl Transport for Sockets {
    fn exchange<'a>(
        &'a self,
        to: Destination<'a>,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        self.send(to, frame).boxed()
    }

    fn learn(&self, brokers: &[Broker]) {
        self.known.lock().brokers.extend(brokers.iter().map(|broker| (broker.id, broker.address.clone())));
    }
}
