//! The tests' Kafka client: one blocking connection that can say anything, from well-formed requests to bytes that mean
//! nothing.
//!
//! Here are the socket, the frames, the headers, and plain calls, which panic with the API's name when the broker does not
//! answer as it must. `checked` has calls for tests that kill brokers: pipelined, and with an outcome. Real client libraries
//! are tested elsewhere; benchmarks have a faster one.

mod apis;
mod checked;
pub mod requests;

pub use apis::Request;
pub use checked::*;

use bytes::{Bytes, BytesMut};
use protocol::message::header::{RequestHeader, ResponseHeader};
use protocol::primitive::{Reader, Writer};
use protocol::{Message, Str, api};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

/// No answer takes so long unless the broker hangs, however busy the machine is.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// A larger response means that the broker is broken.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A caller with one request in flight at a time needs no other correlation id.
const CORRELATION: i32 = 7;

/// A whole request without its length, of any API that Kafka has.
pub fn encode<Q: Message>(key: i16, version: i16, correlation: i32, client_id: Option<&str>, q: &Q) -> Bytes {
    let (mut out, mut gaps) = (BytesMut::new(), Vec::new());
    let mut w = Writer::new(&mut out, &mut gaps);
    let header = RequestHeader {
        request_api_key: key,
        request_api_version: version,
        correlation_id: correlation,
        client_id: client_id.map(Into::into),
    };
    header.encode(&mut w, 1 + i16::from(is_flexible(key, version)));
    q.encode(&mut w, version);
    out.freeze()
}

fn is_flexible(key: i16, version: i16) -> bool {
    version >= api::facts(key).unwrap_or_else(|| panic!("Kafka has no API {key}")).flexible_from
}

/// Puts the length before a request.
pub fn framed(body: &[u8]) -> Vec<u8> {
    let mut out = (body.len() as i32).to_be_bytes().to_vec();
    out.extend_from_slice(body);
    out
}

/// Correlation id and message of an answer. Nothing may follow them.
pub fn decode<A: Message>(frame: &Bytes, key: i16, version: i16) -> Result<(i32, A), String> {
    let mut r = Reader::new(frame);
    let broken = |e: protocol::DecodeError| format!("API {key} v{version}: {e}");
    // ApiVersions answers so that any client can read it.
    let header_version = i16::from(key != 18 && is_flexible(key, version));
    let header = ResponseHeader::decode(&mut r, header_version).map_err(broken)?;
    let answer = A::decode(&mut r, version).map_err(broken)?;
    match r.remaining() {
        0 => Ok((header.correlation_id, answer)),
        n => Err(format!("API {key} v{version}: {n} bytes after the answer")),
    }
}

fn is_closed(e: &io::Error) -> bool {
    let is_alert =
        matches!(e.get_ref().and_then(|e| e.downcast_ref()), Some(rustls::Error::AlertReceived(_)));
    is_alert
        || matches!(
            e.kind(),
            ErrorKind::UnexpectedEof
                | ErrorKind::ConnectionReset
                | ErrorKind::BrokenPipe
                | ErrorKind::ConnectionAborted
        )
}

pub struct Client {
    /// The socket. What is written to it directly is not encrypted.
    pub stream: TcpStream,
    /// Set by `encrypt`.
    pub tls: Option<Box<rustls::ClientConnection>>,
    name: Str,
    pipeline: Pipeline,
}

impl Read for Client {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(tls) => rustls::Stream::new(&mut **tls, &mut self.stream).read(into),
            None => self.stream.read(into),
        }
    }
}

impl Write for Client {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.stream.write(bytes) };
        let taken = tls.writer().write(bytes)?;
        self.flush()?;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
            tls.write_tls(&mut self.stream)?;
        }
        Ok(())
    }
}

impl Client {
    pub fn connect(address: impl ToSocketAddrs) -> Client {
        let stream = TcpStream::connect(address).expect("the broker accepts connections");
        Client::over(stream, PATIENCE).expect("a socket with time-outs")
    }

    /// `timeout` bounds connecting and each answer.
    pub fn open(address: SocketAddr, timeout: Duration) -> io::Result<Client> {
        Client::over(TcpStream::connect_timeout(&address, timeout)?, timeout)
    }

    fn over(stream: TcpStream, timeout: Duration) -> io::Result<Client> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Client { stream, tls: None, name: Str::from_static("test"), pipeline: Pipeline::default() })
    }

    /// Sends bytes; that the other end is gone already is no failure.
    pub fn send(&mut self, bytes: &[u8]) {
        if let Err(e) = self.write_all(bytes) {
            assert!(is_closed(&e), "sending: {e}");
        }
    }

    pub fn send_frame(&mut self, body: &[u8]) {
        self.send(&framed(body));
    }

    pub fn send_request<Q: Message>(&mut self, key: i16, version: i16, q: &Q) {
        let body = encode(key, version, CORRELATION, Some(&self.name), q);
        self.send_frame(&body);
    }

    /// The next answer without its length.
    pub fn frame(&mut self) -> io::Result<Bytes> {
        let mut len = [0; 4];
        self.read_exact(&mut len)?;
        let len = usize::try_from(i32::from_be_bytes(len)).ok().filter(|n| *n <= ANSWER_BYTES_MAX);
        let absurd = || io::Error::new(ErrorKind::InvalidData, "absurd length of an answer");
        let mut body = vec![0; len.ok_or_else(absurd)?];
        self.read_exact(&mut body)?;
        Ok(body.into())
    }

    /// The same; `None` when the connection ends instead.
    pub fn read_frame(&mut self) -> Option<Bytes> {
        match self.frame() {
            Ok(frame) => Some(frame),
            Err(e) if is_closed(&e) => None,
            Err(e) => panic!("neither an answer nor the end of the connection: {e}"),
        }
    }

    pub fn read_answer<A: Message>(&mut self, key: i16, version: i16) -> Option<A> {
        let (correlation, answer) =
            decode(&self.read_frame()?, key, version).unwrap_or_else(|e| panic!("{e}"));
        assert_eq!(correlation, CORRELATION, "an answer to something else");
        Some(answer)
    }

    pub fn try_call<Q: Message, A: Message>(&mut self, key: i16, version: i16, q: &Q) -> Option<A> {
        self.send_request(key, version, q);
        self.read_answer(key, version)
    }

    pub fn call<Q: Message, A: Message>(&mut self, key: i16, version: i16, q: &Q) -> A {
        self.try_call(key, version, q).unwrap_or_else(|| panic!("API {key} v{version}: closed"))
    }

    /// The broker ends the connection without another byte.
    pub fn assert_closed(&mut self, why: &str) {
        let rest = self.drain();
        assert!(rest.is_empty(), "{why}: answered with {rest:?}");
    }

    /// Reads whatever arrives until the connection ends.
    pub fn drain(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        match self.read_to_end(&mut rest) {
            Ok(_) => {}
            Err(e) if is_closed(&e) => {}
            Err(e) => panic!("the connection stays open: {e}"),
        }
        rest
    }

    /// Reads whatever arrives after the client has stopped sending.
    pub fn drain_after_end(&mut self) -> Vec<u8> {
        self.finish_sending();
        self.drain()
    }

    pub fn finish_sending(&self) {
        // Fails only if the other end is gone.
        drop(self.stream.shutdown(Shutdown::Write));
    }
}
