//! The fields of certificates and revocation lists that webpki does not give out.
//!
//! Invariant: nothing here checks a signature; `trust` has webpki do that.

use super::der::{self, BITS, BOOLEAN, Der, FIELD, INTEGER, OCTETS, OID, SEQUENCE, SET};
use crate::limits::logged;
use crate::security::names;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::from_fn;
use std::net::IpAddr;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const OTHER_ISSUER: &[u8] = &[0x55, 0x1d, 0x1d];
const DNS_NAME: u8 = 0x82;
const ADDRESS: u8 = 0x87;
const VERSION_3: &[u8] = &[FIELD, 3, INTEGER, 1, 2];

#[derive(Clone, Copy)]
pub struct Certificate<'a> {
    pub der: &'a [u8],
    /// The part that the issuer signed, and what follows it.
    pub signed: &'a [u8],
    signature: &'a [u8],
    is_version_1: bool,
    serial: &'a [u8],
    pub issuer: &'a [u8],
    /// The first and the last second in which it is valid, since 1970.
    pub from: i64,
    pub until: i64,
    pub subject: &'a [u8],
    /// The whole SubjectPublicKeyInfo.
    pub key: &'a [u8],
    extensions: Der<'a>,
}

impl<'a> Certificate<'a> {
    /// Bytes behind the certificate are left out of `der`.
    pub fn parse(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        let der = Der(bytes).whole(SEQUENCE)?;
        let mut outer = Der(der).enter(SEQUENCE)?;
        let signed = outer.whole(SEQUENCE)?;
        let mut fields = Der(signed).enter(SEQUENCE)?;
        let has_version = fields.take(FIELD).is_some();
        let serial = fields.take(INTEGER)?;
        fields.take(SEQUENCE)?;
        let (issuer, mut times) = (fields.whole(SEQUENCE)?, fields.enter(SEQUENCE)?);
        let (from, until) = (times.time()?, times.time()?);
        let (subject, key) = (fields.whole(SEQUENCE)?, fields.whole(SEQUENCE)?);
        let is_version_1 = !has_version && fields.0.is_empty();
        let extensions = match from_fn(|| fields.any()).find(|(tag, _)| *tag == FIELD + 3) {
            Some((_, content)) => Der(content).enter(SEQUENCE)?,
            None => Der::default(),
        };
        let signature = outer.0;
        Some(Certificate {
            der,
            signed,
            signature,
            is_version_1,
            serial,
            issuer,
            from,
            until,
            subject,
            key,
            extensions,
        })
    }

    /// The subject, for a message.
    pub fn shown(&self) -> String {
        names::subject(self.der).map_or_else(|_| "an unreadable subject".into(), |subject| logged(&subject))
    }

    /// True if it may sign certificates. Version 1 cannot say so: there a root is known by being its own issuer.
    pub fn is_authority(&self) -> bool {
        let said = extension(self.extensions, BASIC_CONSTRAINTS).and_then(|mut c| c.take(BOOLEAN));
        said.is_some_and(|flag| flag != [0]) || (self.is_version_1 && self.issuer == self.subject)
    }

    /// The public key without its algorithm, as a bit string with tag and length.
    pub fn key_bits(&self) -> Option<&'a [u8]> {
        let mut info = Der(self.key).enter(SEQUENCE)?;
        info.take(SEQUENCE)?;
        info.whole(BITS)
    }

    /// The hosts that it is for, in lower case: its alternative names, or its common name if there are none.
    pub fn hosts(&self) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_ascii_lowercase();
        let Some(mut all) = extension(self.extensions, ALTERNATIVE_NAMES) else {
            return self.common_name().map(text).into_iter().collect();
        };
        let host = |(tag, name): (u8, &[u8])| match tag {
            DNS_NAME => Some(text(name)),
            ADDRESS => {
                let short = <[u8; 4]>::try_from(name).map(IpAddr::from);
                Some(short.or(<[u8; 16]>::try_from(name).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        };
        from_fn(|| all.any()).filter_map(host).collect()
    }

    fn common_name(&self) -> Option<&'a [u8]> {
        let mut parts = Der(self.subject).enter(SEQUENCE)?;
        let value =
            |mut part: Der<'a>| if part.take(OID)? == COMMON_NAME { Some(part.any()?.1) } else { None };
        from_fn(|| parts.enter(SET)?.enter(SEQUENCE)).filter_map(value).last()
    }

    /// For one of version 1, the same with the number of version 3 put in. The signature is still that of `signed`.
    pub fn as_version_3(&self) -> Option<Vec<u8>> {
        let fields = Der(self.signed).take(SEQUENCE).filter(|_| self.is_version_1)?;
        Some(der::wrap(SEQUENCE, &[&der::wrap(SEQUENCE, &[VERSION_3, fields]), self.signature]))
    }
}

/// The content of an extension whose value is a sequence.
fn extension<'a>(mut all: Der<'a>, id: &[u8]) -> Option<Der<'a>> {
    let mut found = from_fn(|| all.enter(SEQUENCE)).find_map(|mut e| (e.take(OID)? == id).then_some(e))?;
    found.take(BOOLEAN);
    found.enter(OCTETS)?.enter(SEQUENCE)
}

/// True if `host` is among `hosts`, where `*.` stands for one label of a DNS name.
pub fn covers(hosts: &[String], host: &str) -> bool {
    let domain = host.split_once('.').filter(|_| host.parse::<IpAddr>().is_err()).map(|(_, domain)| domain);
    let by_star =
        |own: &str| own.strip_prefix("*.").zip(domain).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b));
    hosts.iter().any(|own| own.eq_ignore_ascii_case(host) || by_star(own))
}

/// Serial numbers of revoked certificates, by issuer.
#[derive(Debug, Default)]
pub struct Revoked(BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>);

impl Revoked {
    /// Adds a list of version 1 or 2. `None` if it is damaged, or names certificates of another issuer than its own.
    pub fn add(&mut self, list: &[u8]) -> Option<()> {
        let mut fields = Der(list).enter(SEQUENCE)?.enter(SEQUENCE)?;
        fields.take(INTEGER);
        fields.take(SEQUENCE)?;
        let serials = self.0.entry(fields.whole(SEQUENCE)?.to_vec()).or_default();
        fields.time()?;
        fields.time();
        let mut entries = fields.enter(SEQUENCE).unwrap_or_default();
        while !entries.0.is_empty() {
            let mut entry = entries.enter(SEQUENCE)?;
            serials.insert(entry.take(INTEGER)?.to_vec());
            entry.time()?;
            if entry.enter(SEQUENCE).and_then(|all| extension(all, OTHER_ISSUER)).is_some() {
                return None;
            }
        }
        fields.take(FIELD);
        fields.0.is_empty().then_some(())
    }

    pub fn has(&self, certificate: &Certificate<'_>) -> bool {
        self.0.get(certificate.issuer).is_some_and(|serials| serials.contains(certificate.serial))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_one_label_of_a_name() {
        let hosts = ["*.example.com", "10.0.0.1", "*.0.0.2"].map(String::from);
        let asked = ["A.example.com", "10.0.0.1", "a.b.example.com", "example.com", "10.0.0.2"];
        assert_eq!(asked.map(|host| covers(&hosts, host)), [true, true, false, false, false]);
    }

    #[test]
    fn a_certificate_is_read_and_no_damage_makes_one_a_list() {
        let made = rcgen::generate_simple_self_signed(["Broker", "::1"].map(String::from)).unwrap();
        let der = made.cert.der().to_vec();
        let read = Certificate::parse(&der).unwrap();
        assert_eq!(read.hosts(), ["broker", "::1"]);
        assert!(!read.is_authority() && read.as_version_3().is_none() && read.from < read.until);
        for at in 0..der.len() {
            assert!(Certificate::parse(&der[..at]).is_none());
            for byte in [0, 0x30, 0x7f, 0x84, 0xff] {
                let mut damaged = der.clone();
                damaged[at] = byte;
                assert!(
                    Certificate::parse(&damaged).is_none_or(|c| !c.is_authority() && c.hosts().len() <= 2)
                );
                assert!(Revoked::default().add(&damaged).is_none());
            }
        }
    }
}
