//! The client's side of SASL's PLAIN and SCRAM (RFC 5802), as messages. Pure.
//!
//! Invariant: a login by SCRAM counts only if the server has proved that it knows the password, too.

use crate::ClientError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::future::BoxFuture;
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Kafka's bounds. Fewer would make the password easy to guess for whoever poses as the server.
const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    ScramSha512,
    ScramSha256,
    Plain,
}

impl Mechanism {
    /// The safest first.
    pub const ALL: [Mechanism; 3] = [Mechanism::ScramSha512, Mechanism::ScramSha256, Mechanism::Plain];

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::Plain => "PLAIN",
        }
    }
}

#[derive(Clone)]
pub struct Login {
    pub mechanism: Mechanism,
    pub user: String,
    pub password: String,
}

/// Gives OAUTHBEARER a token for each new connection.
pub trait Tokens: Send + Sync {
    /// After the error `NoAnswer` it is asked again.
    fn token(&self) -> BoxFuture<'_, Result<String, ClientError>>;
}

#[derive(Clone)]
pub enum Sasl {
    Password(Login),
    Bearer(Arc<dyn Tokens>),
}

/// SCRAM's second message, and what the server must answer to it.
pub(crate) struct Proof {
    pub message: String,
    pub expected: String,
}

impl Login {
    fn bare_greeting(&self, nonce: &str) -> String {
        format!("n={},r={nonce}", self.user.replace('=', "=3D").replace(',', "=2C"))
    }

    /// The first message, which for PLAIN is the only one.
    pub(crate) fn greeting(&self, nonce: &str) -> String {
        match self.mechanism {
            Mechanism::Plain => format!("\0{}\0{}", self.user, self.password),
            _ => format!("n,,{}", self.bare_greeting(nonce)),
        }
    }

    /// `None` if the server's challenge is not a sound one.
    pub(crate) fn proof(&self, nonce: &str, challenge: &str) -> Option<Proof> {
        let attribute = |name: &str| challenge.split(',').find_map(|part| part.strip_prefix(name));
        let both_nonces = attribute("r=").filter(|both| both.starts_with(nonce))?;
        let salt = BASE64.decode(attribute("s=")?).ok()?;
        let iterations = attribute("i=")?.parse().ok().filter(|count| ITERATIONS.contains(count))?;

        let (derivation, signing) = match self.mechanism {
            Mechanism::ScramSha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            _ => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let hash = signing.digest_algorithm();
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(signing, key), text.as_bytes());
        let mut salted = vec![0; hash.output_len()];
        pbkdf2::derive(
            derivation,
            NonZeroU32::new(iterations)?,
            &salt,
            self.password.as_bytes(),
            &mut salted,
        );

        // "biws" is "n,," in Base64.
        let answer = format!("c=biws,r={both_nonces}");
        let signed = format!("{},{challenge},{answer}", self.bare_greeting(nonce));
        let client_key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(hash, client_key.as_ref()).as_ref(), &signed);
        let proof =
            Vec::from_iter(client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, mask)| key ^ mask));

        let server_signature = sign(sign(&salted, "Server Key").as_ref(), &signed);
        Some(Proof {
            message: format!("{answer},p={}", BASE64.encode(proof)),
            expected: format!("v={}", BASE64.encode(server_signature)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7677() {
        let login =
            Login { mechanism: Mechanism::ScramSha256, user: "user".into(), password: "pencil".into() };
        let nonce = "rOprNGfwEbeRWgbNEkqO";
        let challenge =
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

        let proof = login.proof(nonce, challenge).unwrap();
        assert!(proof.message.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(proof.expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert!(login.proof("another", challenge).is_none());
        assert!(login.proof(nonce, &challenge.replace("4096", "1")).is_none());
    }
}
