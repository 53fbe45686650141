//! Reads Java's own format of key stores, JKS.
//!
//! ```text
//! store       = FEEDFEED, version u32 (1 or 2), count u32, entry * count, SHA-1 of password, "Mighty Aphrodite" and all before
//! entry       = 1 u32, alias, time u64, length u32, encrypted PKCS#8 key, count u32, certificate * count
//!             | 2 u32, alias, time u64, certificate
//! certificate = type (in version 2 only), length u32, DER
//! ```
//! Numbers and the password's UTF-16 have their high byte first; alias and type have their length as a u16 before them.
//! Invariant: as in Java, the checksum at the end is verified if there is a password; the store is also read without one.

use super::locked::{Password, Wiped};
use super::pem::{Block, Kind};
use super::store::add_entry;
use ring::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY};

/// 1.3.6.1.4.1.42.2.17.1.1, under which a key names the cipher of JKS.
pub const KEY_SCHEME: &[u8] = &[0x2b, 6, 1, 4, 1, 42, 2, 17, 1, 1];
const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const SUM_BYTES: usize = 20;
const KEY_ENTRY: u32 = 1;
const TRUSTED_ENTRY: u32 = 2;
const DAMAGED: &str = "it is a JKS store that is damaged or cut off";

pub fn is_store(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// The error is a sentence about "it", the store.
pub fn blocks(bytes: &[u8], password: &Password) -> Result<Vec<Block>, String> {
    let (body, sum) = bytes.split_last_chunk::<SUM_BYTES>().ok_or(DAMAGED)?;
    // A store that is still being written must not be blamed on the password, so its form is looked at first.
    let found = entries(Reader(body))?;
    if password.is_set() && sha1(&[&password.wide(), b"Mighty Aphrodite", body]).as_ref() != sum {
        return Err(format!("{} is not its password, or it is damaged", password.name));
    }
    Ok(found)
}

fn entries(mut rest: Reader<'_>) -> Result<Vec<Block>, String> {
    rest.take(MAGIC.len())?;
    let has_types = match rest.number()? {
        1 => false,
        2 => true,
        _ => return Err(DAMAGED.into()),
    };
    let mut found = Vec::new();
    for _ in 0..rest.number()? {
        let tag = rest.number()?;
        rest.text()?;
        rest.take(size_of::<u64>())?;
        let certificates = match tag {
            KEY_ENTRY => {
                add_entry(&mut found, Kind::EncryptedKey, rest.bytes()?)?;
                rest.number()?
            }
            TRUSTED_ENTRY => 1,
            _ => return Err(DAMAGED.into()),
        };
        for at in 0..certificates {
            if has_types {
                rest.text()?;
            }
            add_entry(&mut found, if at == 0 { Kind::Certificate } else { Kind::Issuer }, rest.bytes()?)?;
        }
    }
    if rest.0.is_empty() { Ok(found) } else { Err(DAMAGED.into()) }
}

/// `sealed` is a salt, the key under a stream of hashes, and a hash of the key. `None` for a wrong password.
pub fn open_key(sealed: &[u8], password: &Password) -> Option<Wiped> {
    let (salt, rest) = sealed.split_first_chunk::<SUM_BYTES>()?;
    let (hidden, sum) = rest.split_last_chunk::<SUM_BYTES>()?;
    let (wide, mut key) = (password.wide(), Wiped::new(hidden.to_vec()));
    let mut stream = sha1(&[&wide, salt]);
    for piece in key.chunks_mut(SUM_BYTES) {
        piece.iter_mut().zip(stream.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        stream = sha1(&[&wide, stream.as_ref()]);
    }
    (sha1(&[&wide, &key]).as_ref() == sum).then_some(key)
}

fn sha1(parts: &[&[u8]]) -> Digest {
    let mut sum = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| sum.update(part));
    sum.finish()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..len).ok_or(DAMAGED)
    }

    fn number_of(&mut self, len: usize) -> Result<u32, &'static str> {
        Ok(self.take(len)?.iter().fold(0, |n, byte| n << 8 | u32::from(*byte)))
    }

    fn number(&mut self) -> Result<u32, &'static str> {
        self.number_of(4)
    }

    fn text(&mut self) -> Result<&'a [u8], &'static str> {
        self.number_of(2).and_then(|len| self.take(len as usize))
    }

    fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        self.number().and_then(|len| self.take(len as usize))
    }
}
