//! The certificates of a trust store: what each is trusted for, and which depend on which.
//!
//! Invariant: as in Java, the issuers in the chain of a key are no entries, so a key store that also serves as trust store trusts
//! only what was added to it as trusted, and the key's own certificate.

use super::chain::Role;
use super::der::{Der, FIELD, OID, SEQUENCE};
use super::pem::{self, Block, Kind};
use super::signatures::{is_root, is_signed_by};
use super::x509::Certificate;
use rustls::pki_types::CertificateDer;

pub struct Entry<'a> {
    pub certificate: Certificate<'a>,
    /// The uses that OpenSSL's `TRUSTED CERTIFICATE` allows, if it names any, and those that it rejects.
    allowed: Option<Der<'a>>,
    rejected: Der<'a>,
}

impl<'a> Entry<'a> {
    /// `bytes` is a certificate, which OpenSSL's marks may follow.
    pub fn parse(bytes: &'a [u8]) -> Option<Entry<'a>> {
        let certificate = Certificate::parse(bytes)?;
        let mut marks = Der(bytes.get(certificate.der.len()..)?).enter(SEQUENCE).unwrap_or_default();
        Some(Entry {
            certificate,
            allowed: marks.enter(SEQUENCE),
            rejected: marks.enter(FIELD).unwrap_or_default(),
        })
    }

    /// True if its marks forbid this use, or are damaged.
    pub fn is_rejected(&self, role: Role) -> bool {
        let has = |list: Der<'_>| list.all(|list| list.take(OID)).map(|uses| role.is_among(&uses));
        has(self.rejected) != Some(false) || self.allowed.is_some_and(|list| has(list) != Some(true))
    }
}

/// The entries among a store's blocks, at least one. The error is a sentence about "it", the store.
pub fn read(blocks: &[Block]) -> Result<Vec<Entry<'_>>, String> {
    pem::parsed(blocks)?;
    let all = blocks.iter().filter(|block| block.kind == Kind::Certificate);
    let all: Vec<_> = all.filter_map(|block| Entry::parse(&block.der)).collect();
    match all.is_empty() {
        true => Err("it marks no certificate as trusted; `keytool -importcert` adds one".into()),
        false => Ok(all),
    }
}

/// Like `read`, for a client: without the entries that must not vouch for a server.
pub fn for_servers(blocks: &[Block]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = read(blocks)?;
    let rejected = with_those_below(&all, |entry| entry.is_rejected(Role::Server));
    let good =
        all.iter().map(|entry| entry.certificate.der).filter(|der| rejected.iter().all(|r| r.der != *der));
    Ok(good.map(|der| der.to_vec().into()).collect())
}

/// The entries that `is_hit` selects, plus, transitively, those whose issuers in the store are all selected.
pub fn with_those_below<'a>(all: &[Entry<'a>], is_hit: impl Fn(&Entry<'a>) -> bool) -> Vec<Certificate<'a>> {
    let mut hit: Vec<_> = all.iter().filter(|entry| is_hit(entry)).map(|entry| entry.certificate).collect();
    let mut rest: Vec<_> = all.iter().map(|entry| entry.certificate).collect();
    rest.retain(|certificate| hit.iter().all(|other| other.der != certificate.der));
    let has_issuer_in = |list: &[Certificate<'_>], below: &Certificate<'_>| {
        list.iter().any(|issuer| {
            issuer.subject == below.issuer
                && issuer.der != below.der
                && is_signed_by(below.signed, issuer.key) != Some(false)
        })
    };
    while let Some(at) =
        rest.iter().position(|c| has_issuer_in(&hit, c) && !has_issuer_in(&rest, c) && !is_root(c))
    {
        hit.push(rest.swap_remove(at));
    }
    hit
}
