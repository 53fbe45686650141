//! The fields of a certificate, as slices of its bytes.
//!
//! Invariant: nothing here judges a certificate or checks a signature; `trust` does.

use super::der::{BITS, BOOLEAN, Der, FIELD, INTEGER, OCTETS, OID, SEQUENCE, SET};
use crate::log_text::logged;
use crate::security::names;
use std::iter::from_fn;
use std::net::IpAddr;

pub const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// Identifiers of extensions.
pub const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
pub const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
/// Tags of alternative names.
pub const DNS_NAME: u8 = 0x82;
pub const ADDRESS: u8 = 0x87;

/// The two halves of a certificate or a revocation list.
#[derive(Clone, Copy)]
pub struct Signed<'a> {
    /// What the issuer signed, with tag and length.
    pub content: &'a [u8],
    /// The algorithm and the signature, each with tag and length.
    pub signature: &'a [u8],
}

impl<'a> Signed<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Signed<'a>> {
        let mut outer = Der(der).enter(SEQUENCE)?;
        Some(Signed { content: outer.whole(SEQUENCE)?, signature: outer.0 })
    }
}

#[derive(Clone, Copy)]
pub struct Extension<'a> {
    pub id: &'a [u8],
    pub is_critical: bool,
    pub value: Der<'a>,
}

impl<'a> Extension<'a> {
    /// Takes the next one of a list.
    pub fn take(list: &mut Der<'a>) -> Option<Extension<'a>> {
        let mut fields = list.enter(SEQUENCE)?;
        let (id, flag) = (fields.take(OID)?, fields.take(BOOLEAN));
        Some(Extension {
            id,
            is_critical: flag.is_some_and(|flag| flag != [0]),
            value: fields.enter(OCTETS)?,
        })
    }
}

/// All slices but `serial` and `extensions` have their tag and length.
#[derive(Clone, Copy)]
pub struct Certificate<'a> {
    pub der: &'a [u8],
    pub signed: Signed<'a>,
    /// Counted from 1.
    pub version: u32,
    pub serial: &'a [u8],
    /// The fields from the signature's algorithm to the key.
    pub core: &'a [u8],
    pub issuer: &'a [u8],
    /// The first and the last second in which it is valid, since 1970.
    pub from: i64,
    pub until: i64,
    pub subject: &'a [u8],
    /// The SubjectPublicKeyInfo.
    pub key: &'a [u8],
    pub extensions: Der<'a>,
}

impl<'a> Certificate<'a> {
    /// Bytes behind the certificate are left out of `der`.
    pub fn parse(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        let der = Der(bytes).whole(SEQUENCE)?;
        let signed = Signed::parse(der)?;
        let mut fields = Der(signed.content).enter(SEQUENCE)?;
        let version = fields.enter(FIELD).map_or(Some(0), |mut v| v.number(INTEGER))?.checked_add(1)?;
        let serial = fields.take(INTEGER)?;
        let rest = fields.0;
        fields.take(SEQUENCE)?;
        let (issuer, mut times) = (fields.whole(SEQUENCE)?, fields.enter(SEQUENCE)?);
        let (from, until) = (times.time()?, times.time()?);
        let (subject, key) = (fields.whole(SEQUENCE)?, fields.whole(SEQUENCE)?);
        let core = rest.get(..rest.len() - fields.0.len())?;
        let mut extensions = Der::default();
        while !fields.0.is_empty() {
            match fields.enter(FIELD + 3) {
                Some(mut content) if extensions.0.is_empty() => extensions = content.enter(SEQUENCE)?,
                Some(_) => return None,
                None => _ = fields.any()?,
            }
        }
        Some(Certificate {
            der,
            signed,
            version,
            serial,
            core,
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
        shown(self.subject)
    }

    /// The first extension with this identifier. `chain` refuses a certificate whose list of extensions is damaged.
    pub fn extension(&self, id: &[u8]) -> Option<Extension<'a>> {
        let mut list = self.extensions;
        from_fn(|| Extension::take(&mut list)).find(|extension| extension.id == id)
    }

    /// The items of an extension whose value is a sequence: none if it is missing, and `None` if it is damaged.
    pub fn items(&self, id: &[u8]) -> Option<Der<'a>> {
        self.extension(id).map_or(Some(Der::default()), |mut extension| extension.value.enter(SEQUENCE))
    }

    pub fn is_self_issued(&self) -> bool {
        self.issuer == self.subject
    }

    /// True if it says that it may sign certificates. Version 1 cannot say so: there a root is known by being its own issuer.
    pub fn is_authority(&self) -> bool {
        let said = self.items(BASIC_CONSTRAINTS).and_then(|mut items| items.take(BOOLEAN));
        said.is_some_and(|flag| flag != [0])
            || (self.version == 1 && self.extensions.0.is_empty() && self.is_self_issued())
    }

    /// The public key without its algorithm, as a bit string with tag and length.
    pub fn key_bits(&self) -> Option<&'a [u8]> {
        let mut info = Der(self.key).enter(SEQUENCE)?;
        info.take(SEQUENCE)?;
        info.whole(BITS)
    }

    /// The hosts that it is for, in lower case: its alternative names, or its common name if there are none. As in Java, only
    /// an alternative name of the kind IP stands for an address.
    pub fn hosts(&self) -> Vec<String> {
        let name = |bytes: &[u8]| {
            Some(String::from_utf8_lossy(bytes).to_ascii_lowercase()).filter(|n| n.parse::<IpAddr>().is_err())
        };
        if self.extension(ALTERNATIVE_NAMES).is_none() {
            return self.attributes(COMMON_NAME).last().and_then(name).into_iter().collect();
        }
        let host = |(tag, bytes): (u8, &[u8])| match tag {
            DNS_NAME => name(bytes),
            ADDRESS => {
                let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                Some(short.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        };
        let mut all = self.items(ALTERNATIVE_NAMES).unwrap_or_default();
        from_fn(|| all.any()).filter_map(host).collect()
    }

    /// The values of the subject's attributes with this identifier, the most specific one last.
    pub fn attributes(&self, id: &'static [u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut parts = Der(self.subject).enter(SEQUENCE).unwrap_or_default();
        let pairs =
            from_fn(move || parts.enter(SET)).flat_map(|mut set| from_fn(move || set.enter(SEQUENCE)));
        pairs.filter_map(move |mut pair| if pair.take(OID)? == id { Some(pair.any()?.1) } else { None })
    }
}

/// A distinguished name in DER, for a message.
pub fn shown(name: &[u8]) -> String {
    names::printed(name).map_or_else(|| "an unreadable subject".into(), |text| logged(&text))
}

/// True if `host` is among `hosts`, where `*.` stands for one label of a DNS name.
pub fn covers(hosts: &[String], host: &str) -> bool {
    let domain = host.split_once('.').filter(|_| host.parse::<IpAddr>().is_err()).map(|(_, domain)| domain);
    let by_star =
        |own: &str| own.strip_prefix("*.").zip(domain).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b));
    hosts.iter().any(|own| own.eq_ignore_ascii_case(host) || by_star(own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::tls::revoked::Revoked;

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
        assert!(!read.is_authority() && read.from < read.until);
        for at in 0..der.len() {
            assert!(Certificate::parse(&der[..at]).is_none());
            for byte in [0, 0x30, 0x7f, 0x84, 0xff] {
                let mut damaged = der.clone();
                damaged[at] = byte;
                assert!(
                    Certificate::parse(&damaged).is_none_or(|c| !c.is_authority() && c.hosts().len() <= 2)
                );
                assert!(Revoked::default().add(&damaged, &[]).is_none());
            }
        }
    }
}
