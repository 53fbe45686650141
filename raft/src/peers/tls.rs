//! TLS on the peer port: when it is needed, and the handshakes of both ends.
//!
//! Invariants:
//! - Every broker answers TLS, so a connection is encrypted if either end demands it.
//! - The hello's proof covers a value that only the two ends of one session have, so no certificate is needed to keep a third
//!   party out.

use super::hello::{Demand, Hello};
use super::wire::{Socket, Stream, Wire};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// The first byte of a TLS handshake. That of a hello in clear is 0.
const HANDSHAKE: u8 = 0x16;
/// RFC 9266.
const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The same at both ends of one TLS session and of no other; `None` in clear.
pub type Binding = Option<[u8; 32]>;

/// Asked for each new connection, because certificates change.
pub trait Keys: Send + Sync {
    fn server(&self) -> io::Result<Arc<ServerConfig>>;
    fn client(&self) -> io::Result<Arc<ClientConfig>>;
}

/// The default has no keys and speaks in clear only, as the simulation does.
#[derive(Clone, Default)]
pub struct Encryption {
    pub demand: Demand,
    pub keys: Option<Arc<dyn Keys>>,
}

impl Stream for client::TlsStream<TcpStream> {
    fn into_socket(self: Box<Self>) -> io::Result<Socket> {
        let (tcp, session) = self.into_inner();
        Ok(Socket { tcp, tls: Some(Box::new(session.into())) })
    }
}

impl Stream for server::TlsStream<TcpStream> {
    fn into_socket(self: Box<Self>) -> io::Result<Socket> {
        let (tcp, session) = self.into_inner();
        Ok(Socket { tcp, tls: Some(Box::new(session.into())) })
    }
}

impl Encryption {
    /// A hello that says what this end demands.
    pub fn stamp(&self, hello: Hello) -> Hello {
        Hello { tls: self.demand, ..hello }
    }

    /// The caller's handshake with the broker at `host:port`.
    pub async fn connect(&self, wire: Wire, address: &str) -> io::Result<(Wire, Binding)> {
        let config = self.keys.as_ref().ok_or(io::ErrorKind::Unsupported)?.client()?;
        let tcp = wire.into_socket()?.tcp;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        // A resolver takes names that no certificate can have.
        let name =
            ServerName::try_from(host.to_string()).or_else(|_| tcp.peer_addr().map(|a| a.ip().into()))?;
        let stream = TlsConnector::from(config).connect(name, tcp).await?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), Some(binding.map_err(io::Error::other)?)))
    }

    /// The other end's handshake, if the caller begins one.
    pub async fn accept(&self, wire: Wire) -> io::Result<(Wire, Binding)> {
        let Some(keys) = &self.keys else { return Ok((wire, None)) };
        let (tcp, mut first) = (wire.into_socket()?.tcp, [0]);
        tcp.peek(&mut first).await?;
        if first != [HANDSHAKE] {
            return Ok((Box::new(tcp), None));
        }
        let stream = TlsAcceptor::from(keys.server()?).accept(tcp).await?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None);
        Ok((Box::new(stream), Some(binding.map_err(io::Error::other)?)))
    }
}

/// Why TLS itself refused a call, for the caller's operator; `None` for an error of the socket.
pub fn refusal(e: &io::Error) -> Option<String> {
    use rustls::CertificateError::{Expired, NotValidYet, Other, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate};
    Some(match e.get_ref()?.downcast_ref()? {
        InvalidCertificate(UnknownIssuer) => {
            "its certificate is not from a CA of this broker's trust store".into()
        }
        InvalidCertificate(Expired) => "its certificate has expired".into(),
        InvalidCertificate(NotValidYet) => "its certificate is not valid yet".into(),
        InvalidCertificate(Other(why)) => format!("its certificate is refused: {why}"),
        InvalidCertificate(why) => format!("its certificate is refused: {why}"),
        AlertReceived(alert) => {
            format!("it does not accept this broker's certificate or TLS settings ({alert:?})")
        }
        other => format!("it does not speak TLS as a peer port does: {other}"),
    })
}
