//! Opens an encrypted PKCS#8 key with its password.
//!
//! Served are what openssl writes by default (RFC 8018: PBKDF2 with AES or 3DES) and what older Java needs (RFC 7292: SHA-1 with 3DES).

use super::der::{Der, INTEGER, OCTETS, OID, SEQUENCE};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipher, BlockDecryptMut, KeyInit, KeyIvInit};
use ring::{digest, pbkdf2};
use std::num::NonZeroU32;
use zeroize::Zeroizing;

type Wiped = Zeroizing<Vec<u8>>;
/// Key, initial vector, and bytes that are decrypted in place; returns their length without the padding.
type Decrypt = fn(&[u8], &[u8], &mut [u8]) -> Option<usize>;

/// 1.2.840.113549 and 2.16.840.1.101.3.4.1: how the identifiers below begin.
const RSA_LABS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d];
const AES: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x01];
const PBES2: &[u8] = &[1, 5, 13];
const PBKDF2: &[u8] = &[1, 5, 12];
const SHA1_WITH_3DES: &[u8] = &[1, 12, 1, 3];
const TRIPLE_DES: &[u8] = &[3, 7];
/// More would hold a start up for many seconds.
const ROUNDS_MAX: u32 = 10_000_000;
const SHA1_BLOCK: usize = 64;

const OTHER_CIPHER: &str = "its key is encrypted in a way that is not supported. Encrypt it anew: \
    `openssl pkcs8 -topk8 -v2 aes-256-cbc -in FILE -out key.pem`";

struct Cipher {
    decrypt: Decrypt,
    key: Wiped,
    vector: Vec<u8>,
}

/// The PKCS#8 key inside. The error tells a wrong password from a cipher that is not served.
pub fn open(der: &[u8], password: &str) -> Result<Wiped, &'static str> {
    let mut parts = Der(der).enter(SEQUENCE).unwrap_or_default();
    let (scheme, sealed) = parts.enter(SEQUENCE).zip(parts.take(OCTETS)).ok_or("its key is damaged")?;
    let Cipher { decrypt, key, vector } = cipher(scheme, password).ok_or(OTHER_CIPHER)?;
    let mut bytes = Zeroizing::new(sealed.to_vec());
    let len = decrypt(&key, &vector, &mut bytes).unwrap_or(0);
    bytes.truncate(len);
    // One wrong password in 256 gives a good padding.
    if Der(&bytes).whole(SEQUENCE).is_none_or(|key| key.len() != len) {
        return Err("ssl.key.password is not the password of its key");
    }
    Ok(bytes)
}

fn decrypt<C: BlockCipher + BlockDecryptMut + KeyInit>(
    key: &[u8],
    vector: &[u8],
    bytes: &mut [u8],
) -> Option<usize> {
    Some(
        cbc::Decryptor::<C>::new_from_slices(key, vector)
            .ok()?
            .decrypt_padded_mut::<Pkcs7>(bytes)
            .ok()?
            .len(),
    )
}

fn salt_and_rounds<'a>(settings: &mut Der<'a>) -> Option<(&'a [u8], NonZeroU32)> {
    Some((settings.take(OCTETS)?, NonZeroU32::new(settings.number().filter(|n| *n <= ROUNDS_MAX)?)?))
}

fn cipher(mut scheme: Der<'_>, password: &str) -> Option<Cipher> {
    let (id, mut settings) = (scheme.take(OID)?.strip_prefix(RSA_LABS)?, scheme.enter(SEQUENCE)?);
    match id {
        PBES2 => by_pbkdf2(settings.enter(SEQUENCE)?, settings.enter(SEQUENCE)?, password),
        SHA1_WITH_3DES => {
            let (salt, rounds) = salt_and_rounds(&mut settings)?;
            let derive = |purpose, len| by_sha1(password, salt, rounds, purpose, len);
            Some(Cipher {
                decrypt: decrypt::<des::TdesEde3>,
                key: derive(1, 24),
                vector: derive(2, 8).to_vec(),
            })
        }
        _ => None,
    }
}

fn by_pbkdf2(mut derivation: Der<'_>, mut encryption: Der<'_>, password: &str) -> Option<Cipher> {
    let id = encryption.take(OID)?;
    let (decrypt, len): (Decrypt, usize) = match (id.strip_prefix(AES), id.strip_prefix(RSA_LABS)) {
        (Some([2]), _) => (decrypt::<aes::Aes128Dec>, 16),
        (Some([22]), _) => (decrypt::<aes::Aes192Dec>, 24),
        (Some([42]), _) => (decrypt::<aes::Aes256Dec>, 32),
        (_, Some(TRIPLE_DES)) => (decrypt::<des::TdesEde3>, 24),
        _ => return None,
    };
    if derivation.take(OID)?.strip_prefix(RSA_LABS)? != PBKDF2 {
        return None;
    }
    let mut settings = derivation.enter(SEQUENCE)?;
    let (salt, rounds) = salt_and_rounds(&mut settings)?;
    // The key's length, which the cipher has told already.
    settings.take(INTEGER);
    let hash = match settings.enter(SEQUENCE).map(|mut hash| hash.take(OID)?.strip_prefix(RSA_LABS)) {
        None | Some(Some([2, 7])) => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(Some([2, 9])) => pbkdf2::PBKDF2_HMAC_SHA256,
        Some(Some([2, 10])) => pbkdf2::PBKDF2_HMAC_SHA384,
        Some(Some([2, 11])) => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return None,
    };
    let mut key = Zeroizing::new(vec![0; len]);
    pbkdf2::derive(hash, rounds, salt, password.as_bytes(), &mut key);
    Some(Cipher { decrypt, key, vector: encryption.take(OCTETS)?.to_vec() })
}

/// RFC 7292, appendix B.2. `purpose` is 1 for a key and 2 for an initial vector.
fn by_sha1(password: &str, salt: &[u8], rounds: NonZeroU32, purpose: u8, len: usize) -> Wiped {
    let sha1 = |bytes: &[u8]| digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, bytes);
    let filled = |bytes: &[u8]| {
        Wiped::new(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(SHA1_BLOCK)).collect())
    };
    let wide = Wiped::new(password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect());
    let mut input = Wiped::new([[purpose; SHA1_BLOCK].as_slice(), &filled(salt), &filled(&wide)].concat());
    let mut out = Wiped::default();
    while out.len() < len {
        let hash = (1..rounds.get()).fold(sha1(&input), |hash, _| sha1(hash.as_ref()));
        out.extend_from_slice(hash.as_ref());
        for block in input.chunks_mut(SHA1_BLOCK).skip(1) {
            let mut carry = 1u8;
            for (byte, added) in block.iter_mut().zip(filled(hash.as_ref()).iter()).rev() {
                [carry, *byte] = (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
            }
        }
    }
    out.truncate(len);
    out
}
