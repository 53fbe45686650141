//! Certificates that the other end shows, and the key stores, trust stores and revocation lists of operators.
//!
//! Keys are Ed25519 from fixed seeds. Its signatures have no randomness, so every run has the same inputs.

use crate::allocator::capped;
use crate::security::{damaged, damaged_text};
use crate::{Input, Target};
use base64::prelude::{BASE64_STANDARD, Engine};
use lipno_broker::security::names::Mapping;
use lipno_broker::security::tls::{Tls, TlsConfig, Trust};
use lipno_sim::rng::Rng;
use lipno_tests::wire::files::unhex;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevocationReason, RevokedCertParams, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::LazyLock;
use std::time::Duration;

const NOW_MS: i64 = 1_800_000_000_000;
const PASSWORD: &str = "hunter2";
/// `key_of(2)` after `openssl pkcs8 -topk8 -iter 2`, with `-v2 aes-256-cbc` and with `-v1 PBE-SHA1-3DES`.
const LOCKED: [&str; 2] = [
    "30819a305606092a864886f70d01050d3049302806092a864886f70d01050c301b0408ce1333c26416e21c020102300c\
     06082a864886f70d02090500301d060960864801650304012a04109a3894047a0feca9e9da4f264888dc3a0440b27519\
     5742ddee02b538413c342ee2d0e874dcaa27b3a273b5722c6229cd79a44d36d75d31be36c9a82ae264fda0a4781eab23\
     a2fae4a5cc7e27047b315e6e05",
    "3057301b060a2a864886f70d010c0103300d04085a1b3d865018e231020102043897290cb942fefa73f6bcb23a03dcef\
     e4445e6ce298b793f4d4c79038e99eaf819ee35bc4babc538794c59ba81fb031d78df5845ee1abbcdc",
];

pub fn targets() -> Vec<Target> {
    vec![
        Target { name: "certificates", executions: 5_000, make: make_certificate, run: run_certificate },
        Target { name: "stores", executions: 3_000, make: make_store, run: run_store },
    ]
}

/// A key in PKCS#8.
fn key_of(seed: u8) -> Vec<u8> {
    [unhex("302e020100300506032b657004220420"), vec![seed; 32]].concat()
}

/// In DER: a certificate for `key_of(2)`, that of its CA, and a revocation list.
static GOOD: LazyLock<[Vec<u8>; 3]> = LazyLock::new(|| {
    let [ca_key, key] = [1, 2].map(|seed| KeyPair::try_from(key_of(seed)).unwrap());
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = Issuer::from_params(&ca, &ca_key);
    let mut own = CertificateParams::new(["localhost", "::1"].map(String::from)).unwrap();
    own.distinguished_name.push(DnType::CommonName, "Žofie");
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2080, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: 7.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: Some(RevocationReason::KeyCompromise),
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let [own, ca] =
        [own.signed_by(&key, &issuer), ca.self_signed(&ca_key)].map(|c| c.unwrap().der().to_vec());
    [own, ca, list.signed_by(&issuer).unwrap().der().to_vec()]
});

fn make_certificate(rng: &mut Rng) -> Input {
    damaged(rng, "der", GOOD[0].clone())
}

/// The good certificate is trusted, and no other.
fn run_certificate(input: &Input) -> Result<(), String> {
    let [own, ca, _] = &*GOOD;
    let verifier = Trust::new(vec![ca.clone().into()])?.of_servers(true);
    let (shown, host) = (CertificateDer::from(&input.bytes[..]), ServerName::try_from("localhost").unwrap());
    let now = UnixTime::since_unix_epoch(Duration::from_millis(NOW_MS as u64));
    let read =
        || (verifier.verify_server_cert(&shown, &[], &host, &[], now), Mapping::default().principal(&shown));
    let (verified, name) = capped(1 << 20, read)?;
    assert_eq!(verified.is_ok(), input.bytes == *own);
    assert!(verified.is_err() || name? == "CN=Žofie");
    Ok(())
}

/// One text that is both key store and trust store, with damage inside a block, to the text, or now and then none.
fn make_store(rng: &mut Rng) -> Input {
    let [own, ca, list] = GOOD.clone();
    let key = LOCKED
        .get(rng.index(3))
        .map_or(("PRIVATE KEY", key_of(2)), |hex| ("ENCRYPTED PRIVATE KEY", unhex(hex)));
    let (mut text, chosen) = (String::new(), rng.index(26) / 5);
    for (at, (label, der)) in
        [key, ("CERTIFICATE", own), ("CERTIFICATE", ca), ("X509 CRL", list)].into_iter().enumerate()
    {
        let der = if at == chosen { damaged(rng, label, der).bytes } else { der };
        text += &format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der));
    }
    match chosen {
        4 => damaged_text(rng, "text", &text, "-= \n\\nAž"),
        5 => Input { label: "good".into(), bytes: text.into_bytes() },
        _ => Input { label: "block".into(), bytes: text.into_bytes() },
    }
}

/// A refusal names the config and shows no secret.
fn run_store(input: &Input) -> Result<(), String> {
    let get = |key: &str| match key {
        "ssl.keystore.key" | "ssl.keystore.certificate.chain" | "ssl.truststore.certificates" => {
            Some(String::from_utf8_lossy(&input.bytes).into_owned())
        }
        "ssl.key.password" => Some(PASSWORD.to_string()),
        _ => None,
    };
    let loaded =
        capped(4 << 20, || Tls::load("L", &TlsConfig::read("L", &get).map_err(|e| e.to_string())?, NOW_MS))?;
    let tells = |why: &str| why.contains(PASSWORD) || why.contains(&BASE64_STANDARD.encode([2; 9]));
    loaded
        .err()
        .filter(|why| input.label == "good" || tells(why) || !why.contains("ssl."))
        .map_or(Ok(()), Err)
}
