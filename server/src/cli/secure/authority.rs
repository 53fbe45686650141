//! The private certificate authority of `lipno secure`. Keys are P-256 in PKCS#8, which every client reads.
//!
//! Invariant: the authority's name follows from its key, so that issuing needs no parser of certificates.

use lipno_broker::clock::Clock;
use lipno_broker::config::source::providers::read_text;
use lipno_broker::security::{names, tls};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair};
use std::path::Path;
use std::time::Duration;

pub const CERTIFICATE: &str = "ca.pem";
pub const KEY: &str = "ca.key";
/// Apple's systems refuse a server's certificate that is valid for more than 825 days.
pub const DAYS: u32 = 820;
const AUTHORITY_DAYS: u32 = 20 * 365;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// X.509's bound.
pub const COMMON_NAME_MAX: usize = 64;

pub struct Authority {
    key: KeyPair,
    /// In PEM.
    pub certificate: String,
}

fn failed(e: rcgen::Error) -> String {
    format!("a certificate could not be made: {e}")
}

/// Valid from yesterday, because clocks differ.
fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, String> {
    let now =
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(Clock::new().now().wall_ms.unsigned_abs());
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    (params.not_before, params.not_after) = (now - DAY, now + DAY * days);
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, name.chars().take(COMMON_NAME_MAX).collect::<String>());
    Ok(params)
}

fn own_name(key: &KeyPair) -> String {
    let last_bytes = Vec::from_iter(key.public_key_raw().iter().rev().take(8).copied());
    format!("Lipno CA {}", hex::encode(last_bytes))
}

fn own_params(key: &KeyPair) -> Result<CertificateParams, String> {
    let mut params = params(&own_name(key), &[], AUTHORITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyCertSign, CrlSign];
    Ok(params)
}

impl Authority {
    pub fn new() -> Result<Authority, String> {
        let key = KeyPair::generate().map_err(failed)?;
        Ok(Authority { certificate: own_params(&key)?.self_signed(&key).map_err(failed)?.pem(), key })
    }

    /// Reads the authority that an earlier run left in this folder.
    pub fn read(dir: &Path) -> Result<Authority, String> {
        let read = |name| {
            read_text(&dir.join(name))
                .map_err(|why| format!("the authority of the first broker is needed: {why}"))
        };
        let certificate = read(CERTIFICATE)? + "\n";
        let all = tls::certificates(certificate.as_bytes()).map_err(|why| format!("{CERTIFICATE}: {why}"))?;
        let fits =
            |key: &KeyPair| all.iter().any(|der| names::subject(der) == Ok(format!("CN={}", own_name(key))));
        match KeyPair::from_pem(&read(KEY)?) {
            Ok(key) if fits(&key) => Ok(Authority { key, certificate }),
            _ => Err(format!(
                "{KEY} and {CERTIFICATE} in {} are not a pair that `lipno secure` made",
                dir.display()
            )),
        }
    }

    /// In PEM.
    pub fn key(&self) -> String {
        self.key.serialize_pem()
    }

    /// A new key and its certificate for `CN=name`, in one PEM text. Without hosts it is good only for a client.
    pub fn issue(&self, name: &str, hosts: &[String]) -> Result<String, String> {
        let mut params = params(name, hosts, DAYS)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![DigitalSignature];
        params.extended_key_usages =
            if hosts.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        // Python 3.13 refuses a certificate without it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(failed)?;
        let signed =
            params.signed_by(&key, &Issuer::new(own_params(&self.key)?, &self.key)).map_err(failed)?;
        Ok(key.serialize_pem() + &signed.pem())
    }
}
