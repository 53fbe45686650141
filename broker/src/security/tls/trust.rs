//! Verifies certificates for rustls against the trust store and the revocation lists.
//!
//! Invariants:
//! - webpki finds the chain and checks its signatures, times and length; `chain` checks the extensions.
//! - As in Java, the other end's own certificate may itself be in the trust store.
//! - An entry of the store that is not an authority vouches for no other certificate.

use super::chain::{self, Role, refused};
use super::entries::{self, Entry};
use super::revoked::Revoked;
use super::signatures::{self, ALGORITHMS, AsSigned, verify_signature, whole};
use super::x509::{Certificate, covers};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion, SignatureScheme,
};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

/// Clients are sent the trusted names only if they total at most this, because Java takes no message above 32 KiB.
const HINT_BYTES_MAX: usize = 24 * 1024;
/// Certificates that the other end may show, as in Java.
const CHAIN_MAX: usize = 10;

#[derive(Debug)]
pub struct Trust {
    entries: Vec<CertificateDer<'static>>,
    /// The authorities among the entries, and at the same index what webpki needs of each.
    authorities: Vec<CertificateDer<'static>>,
    anchors: Vec<TrustAnchor<'static>>,
    /// Entries that are revoked or rejected, or below one that is. Each is known by its signed part, because anybody can turn
    /// an ECDSA signature into a second good one.
    barred: Vec<(Vec<u8>, Bar)>,
    hints: Vec<DistinguishedName>,
    revoked: Revoked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bar {
    Revoked,
    Rejected(Role),
}

impl Trust {
    /// Trusts these certificates, and those that the authorities among them have signed.
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Arc<Trust>, String> {
        let entries: Option<Vec<_>> = certificates.iter().map(|der| Entry::parse(der)).collect();
        Trust::without(&entries.ok_or("it has a damaged certificate")?, Revoked::default())
    }

    pub(super) fn without(all: &[Entry<'_>], revoked: Revoked) -> Result<Arc<Trust>, String> {
        let (mut entries, mut authorities, mut anchors) = (Vec::new(), Vec::new(), Vec::new());
        let mut names = BTreeSet::new();
        for Entry { certificate: entry, .. } in all {
            let der = CertificateDer::from(entry.der.to_vec());
            names.insert(if entry.is_authority() { entry.subject } else { entry.issuer });
            if entry.is_authority() {
                let unusable = |e| format!("the certificate of {} cannot be used: {e}", entry.shown());
                let anchor = webpki::anchor_from_trusted_cert(&der).map_err(unusable)?.to_owned();
                anchors.push(TrustAnchor { name_constraints: None, ..anchor });
                authorities.push(der.clone());
            }
            entries.push(der);
        }
        let mut barred = Vec::new();
        for bar in [Bar::Revoked, Bar::Rejected(Role::Client), Bar::Rejected(Role::Server)] {
            let hit = entries::with_those_below(all, |entry| match bar {
                Bar::Revoked => revoked.has_issuer(&entry.certificate),
                Bar::Rejected(role) => entry.is_rejected(role),
            });
            barred.extend(hit.iter().map(|certificate| (certificate.signed.content.to_vec(), bar)));
        }
        if names.iter().map(|name| 2 + name.len()).sum::<usize>() > HINT_BYTES_MAX {
            names.clear();
        }
        let hints = names.into_iter().map(|name| name.to_vec().into()).collect();
        Ok(Arc::new(Trust { entries, authorities, anchors, barred, hints, revoked }))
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
        role: Role,
    ) -> Result<Certificate<'a>, CertificateError> {
        if issuers.len() >= CHAIN_MAX {
            return Err(refused(format!("it comes in a chain of more than {CHAIN_MAX} certificates")));
        }
        let own = whole(own)?;
        let issuers = issuers.iter().map(|der| whole(der)).collect::<Result<Vec<_>, _>>()?;
        if self.revoked.has(&own) || issuers.iter().any(|issuer| self.revoked.has_issuer(issuer)) {
            return Err(CertificateError::Revoked);
        }
        match now.as_secs() as i64 {
            now if now < own.from => return Err(CertificateError::NotValidYet),
            now if now > own.until => return Err(CertificateError::Expired),
            _ if self.entries.iter().any(|entry| entry.as_ref() == own.der) => {
                self.check_bars(&[own], role)?
            }
            _ => self.find_chain(own, &issuers, now, role)?,
        }
        Ok(own)
    }

    /// Succeeds if one of the chains that lead from `own` to an authority of the store keeps all rules.
    fn find_chain(
        &self,
        own: Certificate<'_>,
        issuers: &[Certificate<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<(), CertificateError> {
        let own_view = signatures::view(&own, 0);
        let views: Vec<_> =
            issuers.iter().zip(1..).map(|(issuer, at)| signatures::view(issuer, at)).collect();
        let pairs: Vec<_> = views.iter().zip(issuers.iter().copied()).chain([(&own_view, own)]).collect();
        let algorithms: Vec<_> = ALGORITHMS.all.iter().map(|inner| AsSigned::new(*inner, &pairs)).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|a| a as &dyn SignatureVerificationAlgorithm).collect();
        // The callback can return only webpki's errors. `CertRevoked` stands in for ours, because webpki gets no revocation list.
        let ours = Cell::new(None);
        let judge = |path: &VerifiedPath<'_>| {
            let between = path.intermediate_certificates().map(|view| {
                pairs.iter().find(|(known, _)| known.as_ref() == view.der().as_ref()).map(|(_, real)| *real)
            });
            let last =
                self.anchors.iter().zip(&self.authorities).find(|(a, _)| std::ptr::eq(*a, path.anchor()));
            let last = last.and_then(|(_, der)| Certificate::parse(der));
            let found: Option<Vec<_>> = [Some(own)].into_iter().chain(between).chain([last]).collect();
            let found = found.ok_or(webpki::Error::UnknownIssuer)?;
            self.check_bars(&found, role).and_then(|()| chain::check(&found, role)).map_err(|why| {
                ours.set(Some(why));
                webpki::Error::CertRevoked
            })
        };
        let entity = EndEntityCert::try_from(&own_view).map_err(refusal)?;
        // The views have no extended key usage, so this one fits both roles.
        let usage = KeyUsage::client_auth();
        let path =
            entity.verify_for_usage(&algorithms, &self.anchors, &views, now, usage, None, Some(&judge));
        path.map(drop).map_err(|e| match ours.take() {
            Some(why) if e == webpki::Error::CertRevoked => why,
            _ => refusal(e),
        })
    }

    fn check_bars(&self, chain: &[Certificate<'_>], role: Role) -> Result<(), CertificateError> {
        for (signed, bar) in &self.barred {
            match chain.iter().find(|certificate| certificate.signed.content == signed.as_slice()) {
                Some(_) if *bar == Bar::Revoked => return Err(CertificateError::Revoked),
                Some(hit) if *bar == Bar::Rejected(role) => {
                    let subject = hit.shown();
                    return Err(refused(format!(
                        "the trust store marks {subject}, or an authority above it, as not trusted for this use"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The kind decides which alert the other end gets.
fn refusal(e: webpki::Error) -> CertificateError {
    use webpki::Error::*;
    match e {
        UnknownIssuer => CertificateError::UnknownIssuer,
        CertExpired { .. } => CertificateError::Expired,
        CertNotValidYet { .. } => CertificateError::NotValidYet,
        InvalidSignatureForPublicKey => CertificateError::BadSignature,
        EndEntityUsedAsCa => refused("one of its issuers is no authority (CA:TRUE)"),
        PathLenConstraintViolated => {
            refused("its chain has more authorities than one of them allows (pathlen)")
        }
        MaximumPathDepthExceeded => refused("more than 6 authorities stand between it and the trust store"),
        UnsupportedSignatureAlgorithmContext(_) | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            refused(
                "it is signed in a way that is not supported, such as with SHA-1, SHA-224, SHA-3, DSA or Ed448",
            )
        }
        e => refused(format!("it is malformed, or its chain is too tangled to search ({e})")),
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
        self.trust.verify(own, issuers, now, Role::Client)?;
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
        let presented = self.trust.verify(own, issuers, now, Role::Server)?.hosts();
        if self.checks_name && !covers(&presented, host.to_str().trim_end_matches('.')) {
            return Err(
                CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into()
            );
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}
