//! JKS and PKCS12 stores, and chains whose certificates have every extension that is read. `stores/make.sh` made the good inputs.

use crate::allocator::capped;
use crate::mutate::mutate;
use crate::security::damaged;
use crate::{Input, Target};
use lipno_broker::security::tls::{Tls, TlsConfig, Trust};
use lipno_sim::rng::Rng;
use ring::signature::{Ed25519KeyPair, KeyPair};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::io::Write;
use std::time::Duration;

/// In the year 2096, so within the hundred years of the certificates whenever they were made.
const NOW: Duration = Duration::from_secs(4_000_000_000);
const PASSWORD: &str = "hunter2";
/// Each store with the config that gets the password. The first two have no checksum over the whole store, because it would
/// reject all damage before parsing. The next two are read without the store's password.
const STORES: [(&str, &[u8]); 6] = [
    ("ssl.keystore.password", include_bytes!("stores/new.p12")),
    ("ssl.keystore.password", include_bytes!("stores/old.p12")),
    ("ssl.key.password", include_bytes!("stores/open.p12")),
    ("ssl.key.password", include_bytes!("stores/keys.jks")),
    ("ssl.keystore.password", include_bytes!("stores/open.p12")),
    ("ssl.keystore.password", include_bytes!("stores/keys.jks")),
];
const OWN: &[u8] = include_bytes!("stores/own.der");
const MIDDLE: &[u8] = include_bytes!("stores/middle.der");
const ROOT: &[u8] = include_bytes!("stores/root.der");
/// What stands before an Ed25519 key in a certificate, and before the signature at its end.
const BEFORE_KEY: &[u8] = &[0x2b, 0x65, 0x70, 3, 33, 0];
const BEFORE_SIGNATURE: &[u8] = &[0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 65, 0];

pub fn targets() -> Vec<Target> {
    vec![
        Target { name: "java_stores", executions: 6_000, make: make_store, run: run_store },
        Target { name: "chains", executions: 4_000, make: make_chain, run: run_chain },
    ]
}

fn make_store(rng: &mut Rng) -> Input {
    let (config, bytes) = STORES[rng.index(STORES.len())];
    match rng.one_in(50) {
        true => Input { label: config.into(), bytes: bytes.to_vec() },
        false => damaged(rng, config, bytes.to_vec()),
    }
}

/// A good store is read. A refusal names the config and shows no secret.
fn run_store(input: &Input) -> Result<(), String> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(&input.bytes).unwrap();
    let get = |key: &str| match key {
        "ssl.keystore.location" | "ssl.truststore.location" => Some(file.path().display().to_string()),
        "ssl.truststore.password" if input.label == "ssl.keystore.password" => Some(PASSWORD.into()),
        _ => (key == input.label).then(|| PASSWORD.into()),
    };
    let config = TlsConfig::read("L", &get).map_err(|e| e.to_string())?;
    let loaded = capped(1 << 20, || Tls::load("L", &config, NOW.as_millis() as i64))?;
    let is_good = STORES.iter().any(|(_, good)| *good == input.bytes);
    loaded.err().filter(|why| is_good || why.contains(PASSWORD) || !why.contains("ssl.")).map_or(Ok(()), Err)
}

/// The signed part of a certificate whose own length takes two bytes or one.
fn signed_part(der: &[u8]) -> &[u8] {
    &der[usize::from(der[1] - 0x80) + 2..der.len() - BEFORE_SIGNATURE.len() - 64]
}

/// Damages the signed part of one certificate. Most damage keeps the length, or it would not get as far as the extensions.
fn make_chain(rng: &mut Rng) -> Input {
    let (label, der) = [("own", OWN), ("middle", MIDDLE)][rng.index(2)];
    let mut bytes = signed_part(der).to_vec();
    match rng.index(20) {
        0 => {}
        1..4 => mutate(rng, &mut bytes),
        _ => (0..1 + rng.index(2)).for_each(|_| {
            let at = rng.index(bytes.len());
            bytes[at] =
                [rng.next() as u8, bytes[at].wrapping_add(1), bytes[at].wrapping_sub(1), 0][rng.index(4)];
        }),
    }
    Input { label: label.into(), bytes }
}

/// A certificate with this signed part, with `key` in place of its own key, and signed by it.
fn sealed(content: &[u8], key: &Ed25519KeyPair) -> CertificateDer<'static> {
    let mut content = content.to_vec();
    let at = content.windows(BEFORE_KEY.len()).position(|bytes| bytes == BEFORE_KEY);
    if let Some(own) = at.and_then(|at| content.get_mut(at + BEFORE_KEY.len()..)?.get_mut(..32)) {
        own.copy_from_slice(key.public_key().as_ref());
    }
    let all = [&content, BEFORE_SIGNATURE, key.sign(&content).as_ref()].concat();
    let head = u8::try_from(all.len())
        .map_or([&[0x82][..], &(all.len() as u16).to_be_bytes()].concat(), |n| vec![0x81, n]);
    [&[0x30], &head[..], &all].concat().into()
}

/// The damage is signed, as an authority below the trusted one could sign it. The good chain is accepted.
fn run_chain(input: &Input) -> Result<(), String> {
    let key = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
    let [own, middle, root] = [("own", OWN), ("middle", MIDDLE), ("root", ROOT)]
        .map(|(label, der)| sealed(if label == input.label { &input.bytes } else { signed_part(der) }, &key));
    let (verifier, host) =
        (Trust::new(vec![root])?.of_servers(true), ServerName::try_from("localhost").unwrap());
    let verify = || verifier.verify_server_cert(&own, &[middle], &host, &[], UnixTime::since_unix_epoch(NOW));
    let is_good = [OWN, MIDDLE].map(signed_part).contains(&&input.bytes[..]);
    capped(1 << 20, verify)?.err().filter(|_| is_good).map_or(Ok(()), |why| Err(why.to_string()))
}
