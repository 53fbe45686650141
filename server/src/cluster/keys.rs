//! The TLS keys of the peer port: a throwaway key in memory, or certificates from files.
//!
//! Invariants:
//! - Certificates are required in addition to the cluster's secret, never instead of it.
//! - No session is resumed, so each connection is checked against the current files.
//!
//! Created by `entry`.

use lipno_broker::security::tls::{self, Tls};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, ProtocolVersion, ServerConfig, SignatureScheme};
use std::error::Error;
use std::io;
use std::sync::{Arc, OnceLock};

/// The key is made when the first caller asks for TLS, so a broker without others never pays for it.
#[derive(Default)]
pub struct Throwaway(OnceLock<Arc<ServerConfig>>);

fn self_signed() -> Result<ServerConfig, Box<dyn Error + Send + Sync>> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "Lipno peer");
    let chain = vec![params.self_signed(&key)?.der().clone()];
    let mut config = ServerConfig::builder_with_provider(Arc::new(tls::provider()))
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn calling(verifier: Arc<dyn ServerCertVerifier>) -> io::Result<ClientConfig> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(tls::provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    // A port with certificates may be set to TLS 1.2. Without this, two such sessions could have one binding (RFC 7627).
    config.require_ems = true;
    Ok(config)
}

impl raft::Keys for Throwaway {
    fn server(&self) -> io::Result<Arc<ServerConfig>> {
        if let Some(config) = self.0.get() {
            return Ok(config.clone());
        }
        let config = self_signed().map_err(io::Error::other)?;
        Ok(self.0.get_or_init(|| Arc::new(config)).clone())
    }

    fn client(&self) -> io::Result<Arc<ClientConfig>> {
        calling(Arc::new(AnyKey)).map(Arc::new)
    }
}

/// A broker shows the same certificate when it calls and when it is called.
pub struct Certificates {
    pub files: Arc<Tls>,
    /// The other's certificate must name the host that was called.
    pub checks_names: bool,
}

impl raft::Keys for Certificates {
    fn server(&self) -> io::Result<Arc<ServerConfig>> {
        Ok(self.files.current().server.clone())
    }

    fn client(&self) -> io::Result<Arc<ClientConfig>> {
        let loaded = self.files.current();
        let mut config = match &loaded.trust {
            Some(trust) => calling(trust.of_servers(self.checks_names))?,
            None => calling(Arc::new(AnyKey))?,
        };
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(loaded.key()));
        Ok(Arc::new(config))
    }
}

/// Accepts any certificate whose key the other end holds. The hello then proves the peer's identity for this session.
#[derive(Debug)]
struct AnyKey;

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        tls::verify_signature(ProtocolVersion::TLSv1_2, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        tls::verify_signature(ProtocolVersion::TLSv1_3, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        tls::provider().signature_verification_algorithms.supported_schemes()
    }
}
