//! A listener's own keys, each with its certificate chain, and the choice of which to present to a client.
//!
//! Invariant: every key is paired with its matching certificate, in whatever order the store has them.

use super::config::TlsConfig;
use super::der::{self, Der, FIELD, INTEGER, OCTETS, SEQUENCE};
use super::locked::{self, Budget, Password};
use super::pem::{self, Block, Kind};
use super::x509::{Certificate, covers};
use crate::config::Secret;
use crate::log_text::logged;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use std::sync::Arc;
use zeroize::Zeroizing;

const P_521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];
const SERVED: &str = "RSA with 2048, 3072 or 4096 bits, ECDSA with P-256 or P-384, and Ed25519 are supported";
const NO_KEY: &str =
    "it has no private key: is it a trust store, or a PEM file whose key is in another file?";
const MISMATCH: &str = "the private key does not match any certificate";

#[derive(Debug)]
pub struct Pair {
    pub key: Arc<CertifiedKey>,
    /// The key as DER.
    pub private: Secret,
    pub subject: String,
    pub hosts: Vec<String>,
    /// When the certificate is valid, in seconds since 1970.
    from: i64,
    pub until: i64,
}

#[derive(Debug)]
pub struct Keys {
    pub first: Pair,
    others: Vec<Pair>,
}

impl Keys {
    /// The error is a sentence about "it", the store.
    pub fn read(blocks: &[Block], password: &Password) -> Result<Keys, String> {
        let mut budget = Budget::default();
        let certificates = pem::parsed(blocks)?;
        let mut pairs = blocks.iter().filter(|b| matches!(b.kind, Kind::Key | Kind::EncryptedKey)).map(|b| {
            if b.kind == Kind::Key {
                return pair(&b.der, &certificates);
            }
            pair(&locked::open_key(&b.der, password, &mut budget)?, &certificates)
        });
        let first = pairs.next().ok_or(NO_KEY)??;
        Ok(Keys { first, others: pairs.collect::<Result<_, _>>()? })
    }

    pub fn all(&self) -> impl Iterator<Item = &Pair> + Clone {
        std::iter::once(&self.first).chain(&self.others)
    }

    pub fn hosts(&self) -> Vec<String> {
        self.all().flat_map(|pair| pair.hosts.clone()).collect()
    }

    /// Fails if clients refuse one of the certificates at `now`, in seconds since 1970.
    pub fn check_time(&self, now: i64) -> Result<(), String> {
        match self.all().find(|pair| !(pair.from..=pair.until).contains(&now)) {
            Some(p) if now < p.from => Err(format!("the certificate of {} is not valid yet", p.subject)),
            Some(p) => Err(format!("the certificate of {} has expired", p.subject)),
            None => Ok(()),
        }
    }

    /// Fails if a subject or host name of `old` is gone, unless the config allows that, because clients may depend on it.
    pub fn check_names(&self, old: &Keys, config: &TlsConfig) -> Result<(), String> {
        let gone = old.all().find(|old| self.all().all(|new| new.subject != old.subject));
        if let Some(gone) = gone.filter(|_| !config.allows_dn_changes) {
            let (old, new) = (&gone.subject, &self.first.subject);
            return Err(format!(
                "the subject changed from {old} to {new}; that needs ssl.allow.dn.changes=true or a restart"
            ));
        }
        let hosts = self.hosts();
        match old.hosts().iter().find(|host| !config.allows_san_changes && !covers(&hosts, host)) {
            Some(host) => Err(format!(
                "the new certificate is not for {}; that needs ssl.allow.san.changes=true or a restart",
                logged(host)
            )),
            None => Ok(()),
        }
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut usable = self.all().filter(|p| p.key.key.choose_scheme(hello.signature_schemes()).is_some());
        let named = hello.server_name().and_then(|host| usable.clone().find(|p| covers(&p.hosts, host)));
        Some(named.or_else(|| usable.next()).unwrap_or(&self.first).key.clone())
    }
}

fn pair(der: &[u8], certificates: &[Certificate<'_>]) -> Result<Pair, String> {
    let usable = |der: &[u8]| Some((signer(der)?, Secret::new(der)));
    let key = usable(der).or_else(|| certificates.iter().find_map(|c| usable(&completed(der, c)?)));
    let (key, private) = key.ok_or_else(|| unusable(der))?;
    let is_own = |c: &&Certificate<'_>| key.public_key().is_some_and(|public| public.as_ref() == c.key);
    let own = certificates.iter().filter(is_own).max_by_key(|c| c.until).ok_or(MISMATCH)?;
    let mut chain = vec![own];
    while let Some(issuer) = certificates.iter().find(|c| {
        c.is_authority()
            && chain.iter().all(|had| had.der != c.der)
            && chain.iter().any(|had| had.issuer == c.subject)
    }) {
        chain.push(issuer);
    }
    let key = Arc::new(CertifiedKey::new(chain.iter().map(|c| c.der.to_vec().into()).collect(), key));
    Ok(Pair { key, private, subject: own.shown(), hosts: own.hosts(), from: own.from, until: own.until })
}

fn signer(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    any_supported_type(&PrivateKeyDer::try_from(der).ok()?).ok()
}

/// The fields of a key behind its version, out of their PKCS#8 wrapping if they have one.
fn fields(der: &[u8]) -> Option<Der<'_>> {
    let mut fields = Der(der).enter(SEQUENCE)?;
    fields.take(INTEGER)?;
    if fields.take(SEQUENCE).is_some() {
        fields = fields.enter(OCTETS)?.enter(SEQUENCE)?;
        fields.take(INTEGER)?;
    }
    Some(fields)
}

/// Java writes elliptic keys without their public half. ring needs it, and checks that the halves belong together.
fn completed(key: &[u8], certificate: &Certificate<'_>) -> Option<Zeroizing<Vec<u8>>> {
    let public = der::wrap(FIELD + 1, &[certificate.key_bits()?]);
    Some(der::wrap(SEQUENCE, &[&[INTEGER, 1, 1], fields(key)?.whole(OCTETS)?, &public]).into())
}

fn unusable(der: &[u8]) -> String {
    let what = match fields(der).and_then(|mut fields| fields.take(INTEGER)) {
        Some([0, modulus @ ..]) if ![256, 384, 512].contains(&modulus.len()) => {
            format!("has {} bits", modulus.len() * 8)
        }
        _ if der.windows(P_521.len()).any(|bytes| bytes == P_521) => "is on the curve P-521".into(),
        _ => "is damaged, of another kind, or not that of the certificate".into(),
    };
    format!("its key {what}; {SERVED}")
}
