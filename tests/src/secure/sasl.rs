//! The client's end of SASL, written from RFC 4616 (PLAIN) and RFC 5802 (SCRAM), and the calls that make users.

use crate::client::{CallError, Client, refusal};
use base64::prelude::{BASE64_STANDARD, Engine};
use protocol::message::k17_sasl_handshake::SaslHandshakeRequest;
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::message::k51_alter_user_scram_credentials::request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ring::{digest, hmac, pbkdf2, rand};

pub const PLAIN: &str = "PLAIN";
pub const SCRAM_256: &str = "SCRAM-SHA-256";
pub const SCRAM_512: &str = "SCRAM-SHA-512";
/// The fewest that Kafka takes.
const ITERATIONS: u32 = 4096;

/// The password that tests give to a user.
pub fn password_of(user: &str) -> String {
    format!("password-of-{user}")
}

/// A SCRAM mechanism's number in Kafka's protocol, and its functions.
fn algorithms(mechanism: &str) -> (i8, hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        SCRAM_256 => (1, hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        SCRAM_512 => (2, hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        other => panic!("{other} is not SCRAM"),
    }
}

fn salted(mechanism: &str, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let (_, mac, stretch) = algorithms(mechanism);
    let mut out = vec![0; mac.digest_algorithm().output_len()];
    pbkdf2::derive(stretch, iterations.try_into().expect("iterations"), salt, password.as_bytes(), &mut out);
    out
}

fn random_text() -> String {
    BASE64_STANDARD
        .encode(rand::generate::<[u8; 16]>(&rand::SystemRandom::new()).expect("random bytes").expose())
}

/// What sets a user's password for one SCRAM mechanism.
pub fn upsertion(mechanism: &str, name: &str, password: &str) -> ScramCredentialUpsertion {
    let salt = random_text();
    ScramCredentialUpsertion {
        name: name.into(),
        mechanism: algorithms(mechanism).0,
        iterations: ITERATIONS as i32,
        salted_password: salted(mechanism, password, salt.as_bytes(), ITERATIONS).into(),
        salt: salt.into(),
    }
}

/// The messages of one SCRAM login.
pub struct Scram {
    /// The GS2 header: `n,,`, or `n,a=NAME,` to act as NAME.
    pub header: String,
    pub nonce: String,
    mechanism: String,
    user: String,
    password: String,
}

impl Scram {
    pub fn new(mechanism: &str, user: &str, password: &str) -> Scram {
        Scram {
            header: "n,,".into(),
            nonce: random_text(),
            mechanism: mechanism.into(),
            user: user.replace('=', "=3D").replace(',', "=2C"),
            password: password.into(),
        }
    }

    pub fn first(&self) -> String {
        format!("{}n={},r={}", self.header, self.user, self.nonce)
    }

    /// The client's last message, and the one with which the server must answer it.
    pub fn last(&self, server_first: &str) -> (String, String) {
        self.last_with_nonce(server_first, field(server_first, "r="))
    }

    /// The same with any nonce. The proof is right for the message as it is.
    pub fn last_with_nonce(&self, server_first: &str, nonce: &str) -> (String, String) {
        let (_, mac, _) = algorithms(&self.mechanism);
        let sign =
            |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes()).as_ref().to_vec();
        let salt = BASE64_STANDARD.decode(field(server_first, "s=")).expect("a salt in base64");
        let iterations = field(server_first, "i=").parse().expect("a number of iterations");
        let salted = salted(&self.mechanism, &self.password, &salt, iterations);
        let last = format!("c={},r={nonce}", BASE64_STANDARD.encode(&self.header));
        let all = format!("n={},r={},{server_first},{last}", self.user, self.nonce);
        let key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(mac.digest_algorithm(), &key).as_ref(), &all);
        let proof: Vec<u8> = key.iter().zip(signature).map(|(k, s)| k ^ s).collect();
        let due = BASE64_STANDARD.encode(sign(&sign(&salted, "Server Key"), &all));
        (format!("{last},p={}", BASE64_STANDARD.encode(proof)), format!("v={due}"))
    }
}

fn field<'a>(message: &'a str, name: &str) -> &'a str {
    message.split(',').find_map(|f| f.strip_prefix(name)).unwrap_or_else(|| panic!("no {name} in {message}"))
}

impl Client {
    pub fn handshake(&mut self, mechanism: &str) -> Result<(), CallError> {
        refusal(self.ask(&SaslHandshakeRequest { mechanism: mechanism.into() })?.error_code, None)
    }

    /// Sends one SASL message. An answer with an error code is `Refused`.
    pub fn authenticate(&mut self, message: &[u8]) -> Result<SaslAuthenticateResponse, CallError> {
        let answer = self.ask(&SaslAuthenticateRequest { auth_bytes: message.to_vec().into() })?;
        refusal(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    }

    /// Logs in, or does so again. Gives the session's length in milliseconds, 0 if it has no end.
    pub fn login(&mut self, mechanism: &str, user: &str, password: &str) -> Result<i64, CallError> {
        self.handshake(mechanism)?;
        if mechanism == PLAIN {
            return Ok(self.authenticate(format!("\0{user}\0{password}").as_bytes())?.session_lifetime_ms);
        }
        self.prove(&Scram::new(mechanism, user, password))
    }

    /// What follows the handshake in a SCRAM login. Gives the same as `login`.
    pub fn prove(&mut self, scram: &Scram) -> Result<i64, CallError> {
        let challenge = self.authenticate(scram.first().as_bytes())?.auth_bytes;
        let (last, due) = scram.last(&String::from_utf8_lossy(&challenge));
        let answer = self.authenticate(last.as_bytes())?;
        if answer.auth_bytes != due {
            return Err(CallError::Broken("the server's SCRAM signature is wrong".into()));
        }
        Ok(answer.session_lifetime_ms)
    }

    /// Sets a password for both SCRAM mechanisms, one after the other: a request may name a user only once.
    pub fn set_user(&mut self, name: &str, password: &str) -> Result<(), CallError> {
        [SCRAM_256, SCRAM_512]
            .iter()
            .try_for_each(|m| self.alter_users(Vec::new(), vec![upsertion(m, name, password)]))
    }

    /// Deletes a user who has a password for both mechanisms.
    pub fn delete_user(&mut self, name: &str) -> Result<(), CallError> {
        [1, 2].into_iter().try_for_each(|mechanism| {
            self.alter_users(vec![ScramCredentialDeletion { name: name.into(), mechanism }], Vec::new())
        })
    }

    fn alter_users(
        &mut self,
        deletions: Vec<ScramCredentialDeletion>,
        upsertions: Vec<ScramCredentialUpsertion>,
    ) -> Result<(), CallError> {
        let answer = self.ask(&AlterUserScramCredentialsRequest { deletions, upsertions })?;
        let user = answer.results.first().ok_or_else(|| CallError::Broken("no user in the answer".into()))?;
        refusal(user.error_code, user.error_message.as_ref())
    }
}
