//! Checks the extensions in a certificate chain whose signatures are valid, at least as strictly as Java's trust manager.
//!
//! Invariants:
//! - A chain is refused if it has a critical extension that no rule here reads.
//! - A chain is refused if an extension that a rule needs is damaged.
//!
//! Pure; called by `trust` for each chain that webpki finds. tests/security/chains.rs compares the verdicts with Java's.

use super::der::{BITS, Der, FIELD, OCTETS, OID, PLAIN_FIELD, SEQUENCE};
use super::x509::{ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, Certificate, Extension};
use super::{constraints, policies};
use rustls::{CertificateError, OtherError};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Identifiers of extensions.
const KEY_ID: &[u8] = &[0x55, 0x1d, 14];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const ISSUERS_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
const EXTENDED_USAGE: &[u8] = &[0x55, 0x1d, 37];
const NETSCAPE_TYPE: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf8, 0x42, 1, 1];
const MAY_BE_CRITICAL: [&[u8]; 9] = [
    KEY_USAGE,
    EXTENDED_USAGE,
    ALTERNATIVE_NAMES,
    BASIC_CONSTRAINTS,
    constraints::NAME_CONSTRAINTS,
    policies::POLICIES,
    policies::MAPPINGS,
    policies::CONSTRAINTS,
    policies::INHIBIT_ANY,
];
/// Extended key usages.
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 37, 0];
/// Bits in the first byte of the key usage and of Netscape's type.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;
const SSL_CLIENT: u8 = 0x80;
const SSL_SERVER: u8 = 0x40;
const EMPTY_NAME: &[u8] = &[SEQUENCE, 0];

/// Which end of a handshake shows the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Client,
    Server,
}

impl Role {
    /// True if one of these extended key usages allows the role.
    pub fn is_among(self, usages: &[&[u8]]) -> bool {
        let own = if self == Role::Client { CLIENT_AUTH } else { SERVER_AUTH };
        usages.contains(&own) || usages.contains(&ANY_USAGE)
    }
}

/// A refusal with a sentence in which "it" is the other end's certificate.
pub fn refused(why: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other(why.into()))))
}

/// `chain` begins with the other end's own certificate and ends with the authority in the trust store.
pub fn check(chain: &[Certificate<'_>], role: Role) -> Result<(), CertificateError> {
    let ([own, issuers @ ..], [shown @ .., anchor], [.., top, _]) = (chain, chain, chain) else {
        return Err(CertificateError::UnknownIssuer);
    };
    for certificate in shown {
        check_form(certificate)
            .map_err(|what| refused(format!("the certificate of {} {what}", certificate.shown())))?;
        let usages = certificate.items(EXTENDED_USAGE).and_then(|list| list.all(|list| list.take(OID)));
        if certificate.extension(EXTENDED_USAGE).is_some() && !usages.is_some_and(|all| role.is_among(&all)) {
            return Err(CertificateError::InvalidPurpose);
        }
    }
    if !allows(own, KEY_USAGE, DIGITAL_SIGNATURE) {
        return Err(refused("its key usage lacks digitalSignature"));
    }
    if !allows(own, NETSCAPE_TYPE, if role == Role::Client { SSL_CLIENT } else { SSL_SERVER }) {
        return Err(refused("its Netscape type (nsCertType) is not for this use"));
    }
    if let Some(issuer) = issuers.iter().find(|issuer| !allows(issuer, KEY_USAGE, KEY_CERT_SIGN)) {
        return Err(refused(format!("the key usage of its authority {} lacks keyCertSign", issuer.shown())));
    }
    if names_another(top, anchor) {
        return Err(refused(format!(
            "the authority key identifier of {} has another key identifier or serial number than {} in the trust store",
            top.shown(),
            anchor.shown()
        )));
    }
    constraints::check(chain, role).and_then(|()| policies::check(shown)).map_err(refused)
}

/// The error continues a sentence about the certificate.
fn check_form(certificate: &Certificate<'_>) -> Result<(), &'static str> {
    let all = certificate.extensions.all(Extension::take).ok_or("has a damaged extension")?;
    if certificate.version > 3 || (certificate.version < 3 && !all.is_empty()) {
        return Err("has an unknown version, or extensions without being of version 3");
    }
    if all.iter().map(|extension| extension.id).collect::<BTreeSet<_>>().len() < all.len() {
        return Err("has an extension twice");
    }
    if all.iter().any(|extension| extension.is_critical && !MAY_BE_CRITICAL.contains(&extension.id)) {
        return Err("has a critical extension that is not supported");
    }
    let has_other_names = certificate.extension(ALTERNATIVE_NAMES).is_some_and(|names| names.is_critical);
    if certificate.issuer == EMPTY_NAME || (certificate.subject == EMPTY_NAME && !has_other_names) {
        return Err("has no issuer, or has neither a subject nor critical alternative names");
    }
    Ok(())
}

/// True if the extension is missing, or is a bit string with this bit in its first byte.
fn allows(certificate: &Certificate<'_>, id: &[u8], bit: u8) -> bool {
    certificate.extension(id).is_none_or(|mut extension| match extension.value.take(BITS) {
        // Bits that the string calls unused do not count.
        Some([unused @ 0..8, only]) => only & (0xff << unused) & bit != 0,
        Some([0..8, first, _, ..]) => first & bit != 0,
        _ => false,
    })
}

/// True if `top` says that its issuer is another certificate than `anchor`. Java then passes over the anchor, even if its key fits.
fn names_another(top: &Certificate<'_>, anchor: &Certificate<'_>) -> bool {
    let mut said: Der<'_> = top.items(ISSUERS_KEY_ID).unwrap_or_default();
    let (key_id, _, serial) = (said.take(PLAIN_FIELD), said.take(FIELD + 1), said.take(PLAIN_FIELD + 2));
    let anchors_id = anchor.extension(KEY_ID).and_then(|mut extension| extension.value.take(OCTETS));
    key_id.zip(anchors_id).is_some_and(|(said, real)| said != real)
        || serial.is_some_and(|said| anchor.version == 3 && said != anchor.serial)
}
