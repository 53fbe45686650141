//! Whose certificates count: the trust store and the revocation lists, as rustls asks about them.
//!
//! Invariants: chains and signatures are checked by webpki. Beyond its rules, as in Java, the other end's own certificate may be of
//! version 1, or stand in the trust store itself. An entry of the store that is no authority vouches for nobody else.

use super::x509::{Certificate, Revoked, covers};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, ProtocolVersion,
    SignatureScheme,
};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use webpki::{EndEntityCert, KeyUsage};

/// Clients are told the trusted names if these are no longer together; Java takes no message above 32 KiB.
const HINT_BYTES_MAX: usize = 24 * 1024;

static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| crypto::ring::default_provider().signature_verification_algorithms);

#[derive(Debug)]
pub struct Trust {
    entries: Vec<CertificateDer<'static>>,
    authorities: Vec<TrustAnchor<'static>>,
    hints: Vec<DistinguishedName>,
    revoked: Revoked,
}

impl Trust {
    /// Trusts these certificates, and those that the authorities among them have signed.
    pub fn new(entries: Vec<CertificateDer<'static>>) -> Result<Arc<Trust>, String> {
        Trust::without(entries, Revoked::default())
    }

    pub(super) fn without(
        entries: Vec<CertificateDer<'static>>,
        revoked: Revoked,
    ) -> Result<Arc<Trust>, String> {
        let (mut authorities, mut names) = (Vec::new(), BTreeSet::new());
        for der in &entries {
            let entry = Certificate::parse(der).ok_or("it has a damaged certificate")?;
            names.insert(if entry.is_authority() { entry.subject } else { entry.issuer });
            if entry.is_authority() && !revoked.has(&entry) {
                let unusable = |e| format!("the certificate of {} cannot be used: {e}", entry.shown());
                authorities.push(webpki::anchor_from_trusted_cert(der).map_err(unusable)?.to_owned());
            }
        }
        if names.iter().map(|name| 2 + name.len()).sum::<usize>() > HINT_BYTES_MAX {
            names.clear();
        }
        let hints = names.into_iter().map(|name| name.to_vec().into()).collect();
        Ok(Arc::new(Trust { entries, authorities, hints, revoked }))
    }

    /// For the end that dials. With `checks_name` the certificate must be for the host that was dialled.
    pub fn of_servers(self: &Arc<Self>, checks_name: bool) -> Arc<dyn ServerCertVerifier> {
        Arc::new(OfServers { trust: self.clone(), checks_name })
    }

    pub(super) fn of_clients(self: &Arc<Self>, is_required: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(OfClients { trust: self.clone(), is_required })
    }

    pub(super) fn verify<'a>(
        &self,
        own: &'a [u8],
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<Certificate<'a>, CertificateError> {
        let own = whole(own)?;
        for certificate in issuers.iter().map(|der| whole(der)).chain([Ok(own)]) {
            if self.revoked.has(&certificate?) {
                return Err(CertificateError::Revoked);
            }
        }
        match now.as_secs() as i64 {
            now if now < own.from => return Err(CertificateError::NotValidYet),
            now if now > own.until => return Err(CertificateError::Expired),
            _ if self.entries.iter().any(|entry| entry.as_ref() == own.der) => return Ok(own),
            _ => {}
        }
        let shown = for_webpki(&own);
        let (asked, signed) = (whole(&shown)?.signed, own.signed);
        let algorithms: Vec<_> =
            ALGORITHMS.all.iter().map(|inner| AsSigned { inner: *inner, asked, signed }).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|a| a as &dyn SignatureVerificationAlgorithm).collect();
        let entity = EndEntityCert::try_from(&shown).map_err(refusal)?;
        entity
            .verify_for_usage(&algorithms, &self.authorities, issuers, now, usage, None, None)
            .map_err(refusal)?;
        Ok(own)
    }
}

fn whole(der: &[u8]) -> Result<Certificate<'_>, CertificateError> {
    Certificate::parse(der).filter(|c| c.der.len() == der.len()).ok_or(CertificateError::BadEncoding)
}

/// webpki reads only version 3, and `openssl x509 -req` before 3.2 writes version 1, which says the same as 3 without extensions.
fn for_webpki<'a>(certificate: &Certificate<'a>) -> CertificateDer<'a> {
    certificate.as_version_3().map_or(certificate.der.into(), CertificateDer::from)
}

/// Checks the signature of the certificate as it came where webpki asks for that of `for_webpki`.
#[derive(Debug)]
struct AsSigned<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    asked: &'a [u8],
    signed: &'a [u8],
}

impl SignatureVerificationAlgorithm for AsSigned<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        self.inner.verify_signature(key, if message == self.asked { self.signed } else { message }, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// The kind decides which alert the other end gets.
fn refusal(e: webpki::Error) -> CertificateError {
    use webpki::Error::*;
    let other = |why: String| CertificateError::Other(OtherError(Arc::new(std::io::Error::other(why))));
    match e {
        UnknownIssuer => CertificateError::UnknownIssuer,
        CertExpired { .. } => CertificateError::Expired,
        CertNotValidYet { .. } => CertificateError::NotValidYet,
        InvalidSignatureForPublicKey => CertificateError::BadSignature,
        RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        CaUsedAsEndEntity => other("it is an authority's (CA:TRUE), and not itself in the trust store".into()),
        UnsupportedSignatureAlgorithmContext(_) | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            other("it is signed in a way that is not supported, such as with SHA-1, or ECDSA with SHA-512 or P-521".into())
        }
        e => other(e.to_string()),
    }
}

/// Checks that the other end of a handshake has the key of `certificate`, which may be of version 1.
pub fn verify_signature(
    version: ProtocolVersion,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = for_webpki(&whole(certificate)?);
    match version {
        ProtocolVersion::TLSv1_2 => {
            crypto::verify_tls12_signature(message, &certificate, signature, &ALGORITHMS)
        }
        _ => crypto::verify_tls13_signature(message, &certificate, signature, &ALGORITHMS),
    }
}

/// The methods that rustls wants from verifiers of either end.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_signature(ProtocolVersion::TLSv1_2, message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_signature(ProtocolVersion::TLSv1_3, message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
}

#[derive(Debug)]
struct OfClients {
    trust: Arc<Trust>,
    is_required: bool,
}

impl ClientCertVerifier for OfClients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(own, issuers, now, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}

#[derive(Debug)]
struct OfServers {
    trust: Arc<Trust>,
    checks_name: bool,
}

impl ServerCertVerifier for OfServers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let presented = self.trust.verify(own, issuers, now, KeyUsage::server_auth())?.hosts();
        if self.checks_name && !covers(&presented, host.to_str().trim_end_matches('.')) {
            return Err(
                CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into()
            );
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}
