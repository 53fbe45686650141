//! Revocation lists of version 1 and 2, and which certificates they name.
//!
//! Invariants:
//! - A list signed by a root in the trust store applies only to certificates that this root's key has issued.
//! - Any other list applies to all issuers of its name, because the operator's file must not be ignored silently.
//! - A list's dates are ignored.

use super::der::{Der, FIELD, INTEGER, SEQUENCE};
use super::entries::Entry;
use super::signatures::{is_root, is_signed_by};
use super::x509::{Certificate, Extension, Signed, shown};
use std::collections::BTreeSet;

/// The extension of an entry that is about another issuer's certificate.
const OTHER_ISSUER: &[u8] = &[0x55, 0x1d, 29];

#[derive(Debug, Default)]
pub struct Revoked(Vec<List>);

#[derive(Debug)]
struct List {
    issuer: Vec<u8>,
    /// The SubjectPublicKeyInfo of the root that signed it.
    signer: Option<Vec<u8>>,
    serials: BTreeSet<Vec<u8>>,
}

impl Revoked {
    /// Adds a list, and returns a warning if its signer is not among `trusted`. `None` if the list is damaged, or names
    /// certificates of another issuer than its own.
    pub fn add(&mut self, der: &[u8], trusted: &[Entry<'_>]) -> Option<Option<String>> {
        let signed = Signed::parse(der)?;
        let (issuer, serials) = read(signed.content)?;
        let named = trusted.iter().map(|entry| entry.certificate).filter(|c| c.subject == issuer);
        let verdicts: Vec<_> = named.map(|c| (c, is_signed_by(signed, c.key))).collect();
        let signer = verdicts.iter().find(|(_, verdict)| *verdict == Some(true)).map(|(c, _)| *c);
        let warning = signer.is_none().then(|| {
            let why = match verdicts.as_slice() {
                [] => "that authority is not in the trust store",
                all if all.iter().any(|(_, verdict)| verdict.is_none()) => "its kind of signature is not supported",
                _ => "the trust store has that name only with another key; remove the list if it is a former authority's",
            };
            format!(
                "the revocation list of {} counts for every issuer of that name, because its signature cannot be checked: {why}",
                shown(issuer)
            )
        });
        // Below a root, the list of an authority's new key also covers what its old one has issued (RFC 5280, 6.3.3).
        let signer = signer.filter(|c| is_root(c)).map(|c| c.key.to_vec());
        self.0.push(List { issuer: issuer.to_vec(), signer, serials });
        Some(warning)
    }

    pub fn has(&self, certificate: &Certificate<'_>) -> bool {
        self.0.iter().any(|list| {
            list.issuer == certificate.issuer
                && list.serials.contains(certificate.serial)
                && list.signer.as_ref().is_none_or(|key| is_signed_by(certificate.signed, key) != Some(false))
        })
    }

    /// Like `has`, for an issuer. A root is never revoked: where its serial number is on its own list, that means a client.
    pub fn has_issuer(&self, certificate: &Certificate<'_>) -> bool {
        self.has(certificate) && !is_root(certificate)
    }
}

/// The issuer and the serial numbers in the signed part of a list.
fn read(content: &[u8]) -> Option<(&[u8], BTreeSet<Vec<u8>>)> {
    let mut fields = Der(content).enter(SEQUENCE)?;
    fields.take(INTEGER);
    fields.take(SEQUENCE)?;
    let issuer = fields.whole(SEQUENCE)?;
    fields.time()?;
    fields.time();
    let (mut entries, mut serials) = (fields.enter(SEQUENCE).unwrap_or_default(), BTreeSet::new());
    while !entries.0.is_empty() {
        let mut entry = entries.enter(SEQUENCE)?;
        serials.insert(entry.take(INTEGER)?.to_vec());
        // The date of the revocation.
        entry.any()?;
        let extensions = entry.enter(SEQUENCE).unwrap_or_default().all(Extension::take)?;
        if extensions.iter().any(|extension| extension.id == OTHER_ISSUER) {
            return None;
        }
    }
    fields.take(FIELD);
    fields.0.is_empty().then_some((issuer, serials))
}
