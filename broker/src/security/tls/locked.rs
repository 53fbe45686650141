//! Decrypts what a password protects: a PKCS#8 key, or a part of a PKCS12 store.
//!
//! Supports PBES2 (RFC 8018, by the crate `pkcs5`), the older schemes of PKCS12 (RFC 7292: SHA-1 with 3DES or RC2), and that of
//! JKS.
//!
//! Invariant: the work and the memory that a file demands are checked against limits before any of the work is done.

use super::der::{self, Der, INTEGER, OCTETS, OID, SEQUENCE};
use super::jks;
use crate::config::Secret;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipher, BlockDecryptMut, KeyInit, KeyIvInit};
use pkcs5::der::Decode;
use pkcs5::pbes2::{Kdf, Parameters};
use ring::digest;
use zeroize::Zeroizing;

pub type Wiped = Zeroizing<Vec<u8>>;

/// 1.2.840.113549.1: how the identifiers of the PKCS standards begin.
pub const PKCS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1];
const PBES2: &[u8] = &[5, 13];
const SHA1_WITH_3DES: &[u8] = &[12, 1, 3];
const SHA1_WITH_RC2_128: &[u8] = &[12, 1, 5];
const SHA1_WITH_RC2_40: &[u8] = &[12, 1, 6];
const NULL: &[u8] = &[5, 0];
/// More would hold a start up for many seconds.
const ROUNDS_MAX: u64 = 10_000_000;
/// Four times what `openssl pkcs8 -scrypt` asks for.
const SCRYPT_BYTES_MAX: u64 = 64 << 20;

/// A password that may be missing, with the name of its config or flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Password {
    pub(super) name: &'static str,
    secret: Option<Secret>,
}

impl Password {
    /// Errors name `name`. Without a secret, the empty password is tried.
    pub fn new(name: &'static str, secret: Option<Secret>) -> Password {
        Password { name, secret }
    }

    pub(super) fn is_set(&self) -> bool {
        self.secret.is_some()
    }

    fn text(&self) -> &str {
        self.secret.as_ref().and_then(Secret::reveal_text).unwrap_or_default()
    }

    /// In UTF-16, the high byte first.
    pub(super) fn wide(&self) -> Wiped {
        Wiped::new(self.text().encode_utf16().flat_map(u16::to_be_bytes).collect())
    }
}

/// The iterations that key derivations have taken so far.
#[derive(Default)]
pub struct Budget(u64);

impl Budget {
    pub fn spend(&mut self, rounds: u64) -> Result<(), Failure> {
        self.0 = self.0.saturating_add(rounds);
        if self.0 <= ROUNDS_MAX { Ok(()) } else { Err(Failure::TooCostly) }
    }
}

#[derive(Clone, Copy)]
pub enum Failure {
    WrongPassword,
    OtherCipher,
    TooCostly,
}

impl Failure {
    /// A sentence about `what`, such as "its key". `remedy` says how to get rid of a cipher that is not served.
    pub fn told(self, what: &str, password: &Password, remedy: &str) -> String {
        let name = password.name;
        match self {
            Failure::WrongPassword if password.is_set() => format!("{name} is not the password of {what}"),
            Failure::WrongPassword => format!("{what} is encrypted: set {name}"),
            Failure::OtherCipher => format!("{what} is protected in a way that is not supported. {remedy}"),
            Failure::TooCostly => format!(
                "opening {what} takes more than {ROUNDS_MAX} iterations or {} MiB. {remedy}",
                SCRYPT_BYTES_MAX >> 20
            ),
        }
    }
}

/// The PKCS#8 key inside an encrypted one. The error is a sentence about "its key".
pub fn open_key(der: &[u8], password: &Password, budget: &mut Budget) -> Result<Wiped, String> {
    const REMEDY: &str = "Encrypt it anew: `openssl pkcs8 -topk8 -v2 aes-256-cbc` for PEM, `keytool -importkeystore` for a store";
    let mut parts = Der(der).enter(SEQUENCE).unwrap_or_default();
    let (scheme, sealed) = parts.enter(SEQUENCE).zip(parts.take(OCTETS)).ok_or("its key is damaged")?;
    open(scheme, sealed, password, budget).map_err(|failure| failure.told("its key", password, REMEDY))
}

/// Decrypts one DER sequence. `scheme` is the content of the algorithm's identifier.
pub fn open(
    mut scheme: Der<'_>,
    sealed: &[u8],
    password: &Password,
    budget: &mut Budget,
) -> Result<Wiped, Failure> {
    let id = scheme.take(OID).ok_or(Failure::OtherCipher)?;
    let settings = scheme.enter(SEQUENCE).unwrap_or_default();
    let mut bytes = Wiped::new(sealed.to_vec());
    let len = match id.strip_prefix(PKCS) {
        Some(PBES2) => by_pbes2(settings, &mut bytes, password, budget)?,
        Some(SHA1_WITH_3DES) => by_sha1::<des::TdesEde3>(24, settings, &mut bytes, password, budget)?,
        Some(SHA1_WITH_RC2_128) => by_sha1::<rc2::Rc2>(16, settings, &mut bytes, password, budget)?,
        Some(SHA1_WITH_RC2_40) => by_sha1::<rc2::Rc2>(5, settings, &mut bytes, password, budget)?,
        _ if id == jks::KEY_SCHEME => return jks::open_key(sealed, password).ok_or(Failure::WrongPassword),
        _ => return Err(Failure::OtherCipher),
    };
    bytes.truncate(len);
    // One wrong password in 256 gives a good padding.
    match Der(&bytes).whole(SEQUENCE).is_some_and(|value| value.len() == len) {
        true => Ok(bytes),
        false => Err(Failure::WrongPassword),
    }
}

/// Decrypts in place, and returns the length without the padding.
fn by_pbes2(
    settings: Der<'_>,
    bytes: &mut [u8],
    password: &Password,
    budget: &mut Budget,
) -> Result<usize, Failure> {
    let settings = with_null(settings).ok_or(Failure::OtherCipher)?;
    let parameters = Parameters::from_der(&settings).map_err(|_| Failure::OtherCipher)?;
    match &parameters.kdf {
        Kdf::Pbkdf2(kdf) => budget.spend(kdf.iteration_count.into())?,
        // `pkcs5` computes with the cost before it checks it.
        Kdf::Scrypt(kdf) if kdf.cost_parameter.is_power_of_two() => {
            let blocks = kdf.cost_parameter.saturating_mul(kdf.block_size.into());
            let blocks = blocks.saturating_mul(kdf.parallelization.into());
            if blocks > SCRYPT_BYTES_MAX / 128 {
                return Err(Failure::TooCostly);
            }
            budget.spend(blocks)?;
        }
        _ => return Err(Failure::OtherCipher),
    }
    match parameters.decrypt_in_place(password.text(), bytes) {
        Ok(plain) => Ok(plain.len()),
        Err(pkcs5::Error::AlgorithmParametersInvalid { .. }) => Err(Failure::OtherCipher),
        Err(_) => Err(Failure::WrongPassword),
    }
}

/// The parameters of PBES2 with a NULL behind the name of their hash. `pkcs5` insists on it, and Go's libraries leave it out.
fn with_null(mut settings: Der<'_>) -> Option<Vec<u8>> {
    let mut derivation = settings.enter(SEQUENCE)?;
    let (id, mut fields) = (derivation.whole(OID)?, derivation.enter(SEQUENCE)?);
    let all = fields.0;
    fields.take(OCTETS)?;
    while fields.take(INTEGER).is_some() {}
    let before = all.get(..all.len() - fields.0.len())?;
    let hash = match fields.enter(SEQUENCE) {
        Some(mut hash) => der::wrap(SEQUENCE, &[hash.whole(OID)?, NULL]),
        None => Vec::new(),
    };
    let derivation = der::wrap(SEQUENCE, &[id, &der::wrap(SEQUENCE, &[before, &hash])]);
    Some(der::wrap(SEQUENCE, &[&derivation, settings.0]))
}

/// Like `by_pbes2`, for a cipher with blocks of 8 bytes and a key of `key_len` bytes.
fn by_sha1<C: BlockCipher + BlockDecryptMut + KeyInit>(
    key_len: usize,
    mut settings: Der<'_>,
    bytes: &mut [u8],
    password: &Password,
    budget: &mut Budget,
) -> Result<usize, Failure> {
    let (salt, rounds) = settings.take(OCTETS).zip(settings.number(INTEGER)).ok_or(Failure::OtherCipher)?;
    budget.spend(rounds.into())?;
    let made = |purpose, len| derive(&digest::SHA1_FOR_LEGACY_USE_ONLY, password, salt, rounds, purpose, len);
    let cipher =
        cbc::Decryptor::<C>::new_from_slices(&made(Purpose::Key, key_len), &made(Purpose::Vector, 8));
    let plain = cipher.map_err(|_| Failure::OtherCipher)?.decrypt_padded_mut::<Pkcs7>(bytes);
    plain.map(<[u8]>::len).map_err(|_| Failure::WrongPassword)
}

#[derive(Clone, Copy)]
pub enum Purpose {
    Key = 1,
    Vector = 2,
    Mac = 3,
}

/// `len` bytes by the key derivation of PKCS12 (RFC 7292, appendix B.2). The caller has spent `rounds`.
pub fn derive(
    hash: &'static digest::Algorithm,
    password: &Password,
    salt: &[u8],
    rounds: u32,
    purpose: Purpose,
    len: usize,
) -> Wiped {
    let block_len = hash.block_len();
    let filled = |bytes: &[u8]| {
        Wiped::new(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block_len)).collect())
    };
    let ended = Wiped::new([password.wide().as_slice(), &[0, 0]].concat());
    let mut input =
        Wiped::new([filled(&[purpose as u8]).as_slice(), &filled(salt), &filled(&ended)].concat());
    let mut out = Wiped::default();
    while out.len() < len {
        let sum = (1..rounds).fold(digest::digest(hash, &input), |sum, _| digest::digest(hash, sum.as_ref()));
        out.extend_from_slice(sum.as_ref());
        let added = filled(sum.as_ref());
        for block in input.chunks_mut(block_len).skip(1) {
            let mut carry = 1u8;
            for (byte, added) in block.iter_mut().zip(added.iter()).rev() {
                [carry, *byte] = (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
            }
        }
    }
    out.truncate(len);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &[u8] = &[SEQUENCE, 1, 7];
    const VECTOR: [u8; 16] = [9; 16];
    /// Longer than the newest `pkcs5` reads.
    const SALT: [u8; 64] = [8; 64];
    const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
    const SCRYPT: &[u8] = &[0x2b, 6, 1, 4, 1, 0xda, 0x47, 4, 11];

    /// Opens `PLAIN`, sealed with two rounds of SHA-256 and AES-256, as if the derivation had these fields behind its salt.
    fn opened(derivation: &[u8], fields: &[u8], budget: &mut Budget) -> Result<Vec<u8>, String> {
        let mut buffer = [PLAIN, &[0; 13]].concat();
        let parameters = Parameters::pbkdf2_sha256_aes256cbc(2, &SALT, &VECTOR).unwrap();
        let sealed = parameters.encrypt_in_place("sesame", &mut buffer, PLAIN.len()).unwrap();
        let named = |id: &[u8], value: &[u8]| der::wrap(SEQUENCE, &[&der::wrap(OID, &[id]), value]);
        let derivation = named(derivation, &der::wrap(SEQUENCE, &[&der::wrap(OCTETS, &[&SALT]), fields]));
        let cipher = named(&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 42], &der::wrap(OCTETS, &[&VECTOR]));
        let scheme = named(&[PKCS, PBES2].concat(), &der::wrap(SEQUENCE, &[&derivation, &cipher]));
        let key = der::wrap(SEQUENCE, &[&scheme, &der::wrap(OCTETS, &[sealed])]);
        open_key(&key, &Password::new("it", Some(Secret::new("sesame"))), budget).map(|key| key.to_vec())
    }

    #[test]
    fn a_long_salt_and_a_hash_without_null_are_read_within_the_budget_of_all_keys() {
        let fields = [INTEGER, 1, 2, SEQUENCE, 10, OID, 8, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 9];
        let mut budget = Budget(ROUNDS_MAX - 2);
        assert_eq!(opened(PBKDF2, &fields, &mut budget), Ok(PLAIN.to_vec()));
        assert!(opened(PBKDF2, &fields, &mut budget).unwrap_err().contains("10000000 iterations"));
    }

    #[test]
    fn scrypt_is_bounded_before_it_begins() {
        let with = |cost: &[u8], block_size: u8| {
            let fields =
                [&der::wrap(INTEGER, &[cost])[..], &[INTEGER, 1, block_size, INTEGER, 1, 1]].concat();
            opened(SCRYPT, &fields, &mut Budget::default()).unwrap_err()
        };
        assert!(with(&[2], 1).contains("not the password"));
        assert!(with(&[1, 0, 0], 9).contains("64 MiB"));
        assert!(with(&[0], 1).contains("not supported") && with(&[2], 0).contains("not supported"));
    }
}
