//! The server's side of SCRAM (RFC 5802), and the keys that it keeps of a password.
//!
//! Invariants:
//! - An unknown user gets the same messages as a known one, until the proof fails.
//! - Keys are compared in constant time.
//!
//! As in Kafka, passwords are not normalised and there is no channel binding.

use super::{Cause, Failure, NAME_BYTES_MAX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use metadata::machine::users::{Credential, Hash, Key, Users};
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;
use subtle::ConstantTimeEq;
use wrong::Rule;

/// Also what Kafka's tools choose, and so what unknown users are told.
pub const ITERATIONS_MIN: u32 = 4096;
pub const ITERATIONS_MAX: u32 = 16_384;
/// Most bytes of a client's message. The first message is kept until the second comes.
const MESSAGE_BYTES_MAX: usize = 4096;

fn algorithm(hash: Hash) -> hmac::Algorithm {
    match hash {
        Hash::Sha256 => hmac::HMAC_SHA256,
        Hash::Sha512 => hmac::HMAC_SHA512,
    }
}

fn sign(hash: Hash, key: &[u8], text: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm(hash), key), text).as_ref().to_vec()
}

fn digest_of(hash: Hash, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(hash).digest_algorithm(), bytes).as_ref().to_vec()
}

/// 130 bits of `random` (17 bytes or more) in base 36. Salts of Kafka's tools look like this, so ours and those of unknown
/// users do not stand out.
pub fn word_of(random: &[u8]) -> String {
    let mut number: Vec<u8> = random.iter().copied().take(17).collect();
    number.iter_mut().take(1).for_each(|first| *first &= 3);
    let mut digits = Vec::new();
    while digits.is_empty() || number.iter().any(|b| *b != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let part = rest * 256 + u32::from(*byte);
            (*byte, rest) = ((part / 36) as u8, part % 36);
        }
        digits.extend(char::from_digit(rest, 36));
    }
    digits.iter().rev().collect()
}

/// The credential for a password that a client has salted itself.
pub fn of_salted(hash: Hash, iterations: u32, salt: &[u8], salted: &[u8]) -> Credential {
    Credential {
        hash,
        iterations,
        salt: Key(salt.to_vec()),
        stored_key: Key(digest_of(hash, &sign(hash, salted, b"Client Key"))),
        server_key: Key(sign(hash, salted, b"Server Key")),
    }
}

/// The credential for a password. Takes milliseconds.
pub fn of_password(hash: Hash, iterations: u32, salt: &[u8], password: &[u8]) -> Credential {
    let function = match hash {
        Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; algorithm(hash).digest_algorithm().output_len()];
    let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(function, rounds, salt, password, &mut salted);
    of_salted(hash, iterations, salt, &salted)
}

/// Whether the credential was made of this password. Takes milliseconds.
pub fn fits(credential: &Credential, password: &[u8]) -> bool {
    let made = of_password(credential.hash, credential.iterations, &credential.salt.0, password);
    made.stored_key.0.ct_eq(&credential.stored_key.0).into()
}

/// Stands in for the credential of a user who has none. It is the same on every broker and after every start, like a real one,
/// and nothing fits it.
pub fn decoy(users: &Users, hash: Hash, name: &str) -> Credential {
    let salt = word_of(&sign(hash, users.key(), format!("salt of {name}").as_bytes()));
    let salt = Key(salt.into_bytes());
    Credential {
        hash,
        iterations: ITERATIONS_MIN,
        salt,
        stored_key: Key::default(),
        server_key: Key::default(),
    }
}

fn text_of(message: &[u8]) -> Option<&str> {
    str::from_utf8(message).ok().filter(|t| t.len() <= MESSAGE_BYTES_MAX && !t.contains('\0'))
}

/// In messages, a name has `=2C` for a comma and `=3D` for an equals sign.
fn name_of(escaped: &str) -> Option<String> {
    let is_sound = escaped.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    (is_sound && (1..=NAME_BYTES_MAX).contains(&name.len())).then_some(name)
}

/// A client's first message: `header` and `bare` are its two halves.
struct First<'a> {
    header: &'a str,
    bare: &'a str,
    acts_for: Option<String>,
    name: String,
    nonce: &'a str,
    is_delegation_token: bool,
}

fn first_of(text: &str) -> Option<First<'_>> {
    // "y" is a client that could bind to the channel and sees that the server does not offer it.
    let (acts_for, bare) = text.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let acts_for = match acts_for {
        "" => None,
        named => Some(name_of(named.strip_prefix("a=")?)?),
    };
    let mut fields = bare.split(',');
    let name = name_of(fields.next()?.strip_prefix("n=")?)?;
    let nonce = fields.next()?.strip_prefix("r=")?;
    let is_delegation_token = fields.any(|f| f.eq_ignore_ascii_case("tokenauth=true"));
    let first = First { header: text.strip_suffix(bare)?, bare, acts_for, name, nonce, is_delegation_token };
    (!nonce.is_empty() && nonce.bytes().all(|b| b.is_ascii_graphic())).then_some(first)
}

/// A client's last message: `signed` is all of it but the proof.
struct Last<'a> {
    signed: &'a str,
    header: Vec<u8>,
    nonce: &'a str,
    proof: Vec<u8>,
}

fn last_of(text: &str) -> Option<Last<'_>> {
    let (signed, proof) = text.rsplit_once(",p=")?;
    let mut fields = signed.split(',');
    let header = STANDARD.decode(fields.next()?.strip_prefix("c=")?).ok()?;
    let nonce = fields.next()?.strip_prefix("r=")?;
    Some(Last { signed, header, nonce, proof: STANDARD.decode(proof).ok()? })
}

/// An exchange that waits for the client's proof.
pub struct Challenge {
    pub name: String,
    /// The server's first message.
    pub message: String,
    /// `None` if `credential` is a decoy.
    stamp: Option<u64>,
    credential: Credential,
    header: String,
    bare: String,
    client_nonce: String,
    /// The client's part, then the server's.
    nonce: String,
}

impl Challenge {
    /// Answers a client's first message. `server_nonce` must be fresh, printable and without commas.
    pub fn new(hash: Hash, message: &[u8], users: &Users, server_nonce: &str) -> Result<Challenge, Failure> {
        let first = text_of(message).and_then(first_of).ok_or(Failure::MALFORMED)?;
        if first.is_delegation_token {
            return Err(Cause::DelegationToken.of(&first.name));
        }
        if first.acts_for.as_ref().is_some_and(|other| *other != first.name) {
            return Err(Cause::ActsForAnother.of(&first.name));
        }
        // Made for known users too, so that the answer takes as long.
        let decoy = decoy(users, hash, &first.name);
        let known = users.get(&first.name).and_then(|u| Some((Some(u.stamp), u.credential(hash)?.clone())));
        let (stamp, credential) = known.unwrap_or((None, decoy));
        let nonce = format!("{}{server_nonce}", first.nonce);
        Ok(Challenge {
            name: first.name,
            message: format!(
                "r={nonce},s={},i={}",
                STANDARD.encode(&credential.salt.0),
                credential.iterations
            ),
            stamp,
            credential,
            header: first.header.to_string(),
            bare: first.bare.to_string(),
            client_nonce: first.nonce.to_string(),
            nonce,
        })
    }

    /// Checks the client's last message. Returns the user's stamp and the server's last message.
    pub fn verify(&self, message: &[u8], users: &Users) -> Result<(u64, String), Cause> {
        let last = text_of(message).and_then(last_of).ok_or(Cause::Malformed)?;
        // librdkafka before 2.6.1 writes its own part once more in front. The server's fresh part is still there, and signed.
        let is_ours = last
            .nonce
            .strip_suffix(self.nonce.as_str())
            .is_some_and(|front| front.is_empty() || front == self.client_nonce);
        if last.header != self.header.as_bytes() || !(is_ours || wrong::is(Rule::NonceNotCompared)) {
            return Err(Cause::OtherExchange);
        }
        let Credential { hash, stored_key, server_key, .. } = &self.credential;
        let all = format!("{},{},{}", self.bare, self.message, last.signed);
        let signature = sign(*hash, &stored_key.0, all.as_bytes());
        let client_key: Vec<u8> = last.proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let is_proved = bool::from(digest_of(*hash, &client_key).ct_eq(&stored_key.0));
        let stamp = self.stamp.ok_or(Cause::NoCredential)?;
        if !is_proved || last.proof.len() != signature.len() || !users.holds(&self.name, stamp) {
            return Err(Cause::WrongPassword);
        }
        Ok((stamp, format!("v={}", STANDARD.encode(sign(*hash, &server_key.0, all.as_bytes())))))
    }
}
