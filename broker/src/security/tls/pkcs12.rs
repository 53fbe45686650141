//! Reads a PKCS12 store (RFC 7292): a list of safes, some of them encrypted, each with bags that hold a key or a certificate.
//!
//! Invariants:
//! - With a password, the MAC is checked before anything is decrypted; without one it is not checked, as in Java.
//! - Keys stay encrypted, because they may have another password, and a trust store has no use for them.

use super::der::{Der, FIELD, INTEGER, OCTETS, OID, PLAIN_FIELD, SEQUENCE, SET};
use super::locked::{self, Budget, Failure, PKCS, Password, Purpose, Wiped};
use super::pem::{Block, Kind};
use super::store::{CONVERT, add_entry};
use ring::hmac;
use std::iter::from_fn;

/// Identifiers, each behind `PKCS`.
const DATA: &[u8] = &[7, 1];
const ENCRYPTED_DATA: &[u8] = &[7, 6];
const KEY_BAG: &[u8] = &[12, 10, 1, 1];
const ENCRYPTED_KEY_BAG: &[u8] = &[12, 10, 1, 2];
const CERTIFICATE_BAG: &[u8] = &[12, 10, 1, 3];
/// The attribute that ties a certificate to its key.
const KEY_ID: &[u8] = &[9, 21];
/// 2.16.840.1.113894.746875.1.1: the attribute of a certificate that `keytool -importcert` has added.
const TRUSTED_BY_JAVA: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];
const SHA1: &[u8] = &[0x2b, 14, 3, 2, 26];
/// How the identifiers of SHA-2 begin.
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 3, 4, 2];
const VERSION: &[u8] = &[INTEGER, 1, 3];

/// Looks only at the first bytes, so that a truncated store is still recognized.
pub fn is_store(bytes: &[u8]) -> bool {
    let [SEQUENCE, first, rest @ ..] = bytes else { return false };
    rest.get(usize::from(first.saturating_sub(0x80))..).is_some_and(|content| content.starts_with(VERSION))
}

fn damaged() -> String {
    format!("it is a PKCS12 store that is damaged, cut off, or written in BER instead of DER. {CONVERT}")
}

/// The error is a sentence about "it", the store.
pub fn blocks(bytes: &[u8], password: &Password) -> Result<Vec<Block>, String> {
    let (content, mac) = outline(bytes).ok_or_else(damaged)?;
    let mut budget = Budget::default();
    if let Some(mac) = mac.filter(|_| password.is_set()) {
        check_mac(mac, content, password, &mut budget).map_err(|failure| match failure {
            Failure::WrongPassword => format!("{} is not its password, or it is damaged", password.name),
            other => other.told("the store", password, CONVERT),
        })?;
    }
    let (mut safes, mut found) = (Der(content).enter(SEQUENCE).ok_or_else(damaged)?, Vec::new());
    while !safes.0.is_empty() {
        let safe = open_safe(&mut safes, password, &mut budget)?;
        let mut bags = Der(&safe).enter(SEQUENCE).ok_or_else(damaged)?;
        while !bags.0.is_empty() {
            if let Some((kind, der)) = bag(&mut bags).ok_or_else(damaged)? {
                add_entry(&mut found, kind, der)?;
            }
        }
    }
    // `openssl pkcs12 -export -nokeys` marks nothing, and such a store can only be meant as a list of trusted certificates.
    if found.iter().all(|block| block.kind == Kind::Issuer) {
        found.iter_mut().for_each(|block| block.kind = Kind::Certificate);
    }
    Ok(found)
}

/// The bytes that the MAC covers, and the MAC's fields if there is one.
fn outline(bytes: &[u8]) -> Option<(&[u8], Option<Der<'_>>)> {
    let mut store = Der(bytes).enter(SEQUENCE)?;
    store.take(INTEGER)?;
    let (DATA, mut content, _) = typed(&mut store)? else { return None };
    let mac = store.enter(SEQUENCE);
    store.0.is_empty().then_some((content.take(OCTETS)?, mac))
}

/// Takes a safe, a bag or a certificate's wrapping: its type (empty if it is none of PKCS), its value, and what follows that.
fn typed<'a>(list: &mut Der<'a>) -> Option<(&'a [u8], Der<'a>, Der<'a>)> {
    let mut fields = list.enter(SEQUENCE)?;
    Some((fields.take(OID)?.strip_prefix(PKCS).unwrap_or_default(), fields.enter(FIELD)?, fields))
}

fn check_mac(
    mut mac: Der<'_>,
    content: &[u8],
    password: &Password,
    budget: &mut Budget,
) -> Result<(), Failure> {
    let mut fields = || {
        let mut sum = mac.enter(SEQUENCE)?;
        let id = sum.enter(SEQUENCE)?.take(OID)?;
        let algorithm = match id.strip_prefix(SHA2) {
            Some([1]) => hmac::HMAC_SHA256,
            Some([2]) => hmac::HMAC_SHA384,
            Some([3]) => hmac::HMAC_SHA512,
            _ if id == SHA1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            _ => return None,
        };
        let (sum, salt) = (sum.take(OCTETS)?, mac.take(OCTETS)?);
        Some((algorithm, sum, salt, if mac.0.is_empty() { 1 } else { mac.number(INTEGER)? }))
    };
    let (algorithm, sum, salt, rounds) = fields().ok_or(Failure::OtherCipher)?;
    budget.spend(rounds.into())?;
    let hash = algorithm.digest_algorithm();
    let key = locked::derive(hash, password, salt, rounds, Purpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), content, sum).map_err(|_| Failure::WrongPassword)
}

/// Takes the next safe, and returns its list of bags.
fn open_safe(safes: &mut Der<'_>, password: &Password, budget: &mut Budget) -> Result<Wiped, String> {
    let opened = match typed(safes).ok_or_else(damaged)? {
        (DATA, mut value, _) => Ok(value.take(OCTETS).ok_or_else(damaged)?.to_vec().into()),
        (ENCRYPTED_DATA, value, _) => {
            let (scheme, sealed) = encrypted(value).ok_or_else(damaged)?;
            locked::open(scheme, sealed, password, budget)
        }
        _ => Err(Failure::OtherCipher),
    };
    opened.map_err(|failure| failure.told("the store", password, CONVERT))
}

/// The scheme and the bytes of an encrypted safe.
fn encrypted(mut value: Der<'_>) -> Option<(Der<'_>, &[u8])> {
    let mut outer = value.enter(SEQUENCE)?;
    outer.take(INTEGER)?;
    let mut inner = outer.enter(SEQUENCE)?;
    inner.take(OID)?;
    inner.enter(SEQUENCE).zip(inner.take(PLAIN_FIELD))
}

/// Takes the next bag. The inner `None` is a bag that TLS has no use for, such as one with a secret.
fn bag<'a>(bags: &mut Der<'a>) -> Option<Option<(Kind, &'a [u8])>> {
    let (id, mut value, mut rest) = typed(bags)?;
    Some(match id {
        KEY_BAG => Some((Kind::Key, value.0)),
        ENCRYPTED_KEY_BAG => Some((Kind::EncryptedKey, value.0)),
        CERTIFICATE_BAG => {
            let mut attributes = rest.enter(SET).unwrap_or_default();
            let is_marked = from_fn(|| attributes.enter(SEQUENCE)?.take(OID))
                .any(|id| id == TRUSTED_BY_JAVA || id.strip_prefix(PKCS) == Some(KEY_ID));
            Some((
                if is_marked { Kind::Certificate } else { Kind::Issuer },
                typed(&mut value)?.1.take(OCTETS)?,
            ))
        }
        _ => None,
    })
}
