//! An issuer's public keys (RFC 7517), and the check of a token's signature. Pure.
//!
//! Invariants:
//! - The key decides which algorithms count. So no token is unsigned, or signed with a public key as its secret.
//! - Keys that a token brings or points to (`jwk`, `jku`) are ignored.
//!
//! `jsonwebtoken` reads keys and tokens. `ring`, which TLS has anyway, does the arithmetic.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation};
use ring::signature as schemes;
use serde::Deserialize;
use serde_json::{Map, Value};
use wrong::Rule;

/// A token without a key id is tried with each, so they are few.
const KEYS_MAX: usize = 200;
const TRIED_MAX: usize = 8;
const OF_RSA: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl RingVerifier {
    fn holds(&self, message: &[u8], signed: &[u8]) -> Option<()> {
        match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let scheme = match self.algorithm {
                    Algorithm::RS256 => &schemes::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &schemes::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &schemes::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &schemes::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &schemes::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &schemes::RSA_PSS_2048_8192_SHA512,
                    _ => return None,
                };
                // Issuers in Java may write the modulus with a zero for its sign.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                schemes::RsaPublicKeyComponents { n, e: e.as_slice() }.verify(scheme, message, signed).ok()
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let scheme: &dyn schemes::VerificationAlgorithm = match self.algorithm {
                    Algorithm::ES256 => &schemes::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &schemes::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &schemes::ED25519,
                    _ => return None,
                };
                schemes::UnparsedPublicKey::new(scheme, point).verify(message, signed).ok()
            }
        }
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        self.holds(message, signed).ok_or_else(signature::Error::new)
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() })),
    // These make keys, which nothing here does.
    key_utils: KeyUtils::new_unimplemented(),
};

struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

/// Issuers in Java may write a coordinate without its leading zeros, or with one more for its sign.
fn to_width(coordinate: &mut String, width: usize) -> Option<()> {
    let written = BASE64.decode(coordinate.as_bytes()).ok()?;
    let digits = Vec::from_iter(written.into_iter().skip_while(|byte| *byte == 0));
    let zeros = vec![0; width.checked_sub(digits.len())?];
    *coordinate = BASE64.encode([zeros, digits].concat());
    Some(())
}

impl Key {
    /// `None` for a key that is for encryption, symmetric, or of an unknown kind.
    fn read(mut entry: Value) -> Option<Key> {
        // Some issuers write plain Base64.
        for name in ["n", "e", "x", "y"] {
            if let Some(Value::String(text)) = entry.get_mut(name) {
                *text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
            }
        }
        let named = entry.get("alg").and_then(Value::as_str).map(str::parse::<Algorithm>).transpose().ok()?;
        let mut jwk: Jwk = serde_json::from_value(entry).ok()?;
        if jwk.common.public_key_use.as_ref().is_some_and(|purpose| *purpose != PublicKeyUse::Signature) {
            return None;
        }

        let mut algorithms = match &mut jwk.algorithm {
            AlgorithmParameters::RSA(_) => OF_RSA.to_vec(),
            AlgorithmParameters::EllipticCurve(key) => {
                let (algorithm, width) = match key.curve {
                    EllipticCurve::P256 => (Algorithm::ES256, 32),
                    EllipticCurve::P384 => (Algorithm::ES384, 48),
                    _ => return None,
                };
                to_width(&mut key.x, width)?;
                to_width(&mut key.y, width)?;
                vec![algorithm]
            }
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                vec![Algorithm::EdDSA]
            }
            _ => return None,
        };
        algorithms.retain(|algorithm| named.is_none_or(|named| named == *algorithm));

        let key = DecodingKey::from_jwk(&jwk).ok().filter(|_| !algorithms.is_empty())?;
        Some(Key { id: jwk.common.key_id, algorithms, key })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureFault {
    /// No keys could change this.
    Malformed,
    /// Newer keys may fit.
    NoKeyFits,
}

#[derive(Default)]
pub struct KeySet(Vec<Key>);

#[derive(Deserialize)]
struct Listed {
    keys: Vec<Value>,
}

impl KeySet {
    /// Keys that cannot check a signature are left out, so the set may be empty.
    pub fn read(json: &[u8]) -> Result<KeySet, &'static str> {
        // It fails only if this was done before.
        let _ = RING.install_default();

        let listed: Listed = serde_json::from_slice(json).map_err(|_| "it is no JSON with a list of keys")?;
        Ok(KeySet(listed.keys.into_iter().filter_map(Key::read).take(KEYS_MAX).collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The claims of a token that one of the keys has signed. They are not checked yet.
    pub fn claims(&self, token: &str) -> Result<Map<String, Value>, SignatureFault> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| SignatureFault::Malformed)?;
        let is_symmetric = matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512);
        if is_symmetric || header.crit.is_some() {
            return Err(SignatureFault::Malformed);
        }

        let mut only_signature = Validation::new(header.alg);
        only_signature.required_spec_claims.clear();
        only_signature.validate_exp = false;
        only_signature.validate_aud = false;

        let fits = |key: &&Key| {
            (header.kid.is_none() || key.id == header.kid)
                && (key.algorithms.contains(&header.alg) || wrong::is(Rule::TokenChoosesAlgorithm))
        };
        let mut tried = self.0.iter().filter(fits).take(TRIED_MAX);
        let read = tried.find_map(|key| jsonwebtoken::decode(token, &key.key, &only_signature).ok());
        read.map(|token| token.claims).ok_or(SignatureFault::NoKeyFits)
    }
}
