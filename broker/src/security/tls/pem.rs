//! Finds the PEM blocks in a file or a config's value, and names the format if it is not PEM.
//!
//! Invariants:
//! - Line breaks do not matter, because Kafka's configs have blanks in their place.
//! - A truncated block is an error, so a file that is still being written is not loaded.
//! - No error quotes the input.

use super::der::{Der, INTEGER, OID, SEQUENCE};
use super::x509::Certificate;
use base64::Engine;
use rustls::pki_types::CertificateDer;
use zeroize::Zeroizing;

const PKCS7: &str =
    "it is a PKCS#7 bundle. Convert it: `openssl pkcs7 -print_certs -in FILE -out certificates.pem`";
const OLD_ENCRYPTION: &str = "its key is encrypted in OpenSSL's traditional form. Convert it to PKCS#8: `openssl pkcs8 -topk8 -in FILE -out key.pem`";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The marks of OpenSSL's `TRUSTED CERTIFICATE` may follow it.
    Certificate,
    /// A certificate that a store has only as a part of a key's chain. Java does not trust those.
    Issuer,
    /// PKCS#8, PKCS#1 or SEC1.
    Key,
    EncryptedKey,
    Revocations,
}

pub struct Block {
    pub kind: Kind,
    pub der: Zeroizing<Vec<u8>>,
}

impl Block {
    pub fn new(kind: Kind, der: &[u8]) -> Block {
        Block { kind, der: der.to_vec().into() }
    }
}

/// The blocks that TLS has a use for. A file of DER counts as one block.
pub fn blocks(bytes: &[u8]) -> Result<Vec<Block>, String> {
    if let Some(kind) = binary(bytes)? {
        return Ok(vec![Block::new(kind, bytes)]);
    }
    // Keeping only non-zero ASCII bytes decodes UTF-16 and drops a byte order mark.
    let mut text = Zeroizing::new(String::with_capacity(bytes.len()));
    text.extend(bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)));
    if !text.contains("-----BEGIN ") {
        let why =
            if text.trim().is_empty() { "it is empty" } else { "it is not PEM: no line has -----BEGIN" };
        return Err(why.into());
    }
    let mut found = Vec::new();
    for block in text.split("-----BEGIN ").skip(1) {
        let inner = block.split_once("-----END ").and_then(|(inner, _)| inner.split_once("-----"));
        let (label, body) = inner.ok_or("it is cut off: a block has no -----END line")?;
        let kind = match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => Kind::Certificate,
            "ENCRYPTED PRIVATE KEY" => Kind::EncryptedKey,
            "X509 CRL" => Kind::Revocations,
            "PKCS7" => return Err(PKCS7.into()),
            "OPENSSH PRIVATE KEY" => return Err("it has a key for SSH, not for TLS".into()),
            _ if body.contains("DEK-Info:") => return Err(OLD_ENCRYPTION.into()),
            _ if label.ends_with("PRIVATE KEY") => Kind::Key,
            _ => continue,
        };
        found.push(Block { kind, der: decode(body).ok_or("it is damaged: a block is not Base64")?.into() });
    }
    Ok(found)
}

/// An environment variable often has the two characters `\n` for a line break.
fn decode(body: &str) -> Option<Vec<u8>> {
    let mut digits = Zeroizing::new(String::with_capacity(body.len()));
    let lines = body.split("\\n").flat_map(|line| line.split("\\r"));
    digits.extend(lines.flat_map(str::chars).filter(|c| !c.is_ascii_whitespace() && *c != '\\'));
    base64::engine::general_purpose::STANDARD.decode(digits.as_bytes()).ok()
}

/// What a binary file holds; `None` for text.
fn binary(bytes: &[u8]) -> Result<Option<Kind>, &'static str> {
    let content = match bytes {
        [SEQUENCE, 0x80, content @ ..] => content,
        _ => Der(bytes).take(SEQUENCE).unwrap_or_default(),
    };
    Ok(Some(match (content, Der(content).take(SEQUENCE)) {
        ([OID, ..], _) => return Err(PKCS7),
        ([INTEGER, ..], _) => Kind::Key,
        (_, Some([OID, ..])) => Kind::EncryptedKey,
        _ if Certificate::parse(bytes).is_some() => Kind::Certificate,
        (_, Some([INTEGER | SEQUENCE, ..])) => Kind::Revocations,
        _ => return Ok(None),
    }))
}

/// The certificates among `blocks`; an error if there is none, or one is damaged.
pub fn parsed(blocks: &[Block]) -> Result<Vec<Certificate<'_>>, String> {
    let all = blocks.iter().filter(|b| matches!(b.kind, Kind::Certificate | Kind::Issuer));
    let all = all.map(|b| Certificate::parse(&b.der));
    let all: Vec<_> = all.collect::<Option<_>>().ok_or("it has a damaged certificate")?;
    if all.is_empty() { Err("it has no certificate (-----BEGIN CERTIFICATE-----)".into()) } else { Ok(all) }
}

/// Like `parsed`, as rustls takes them.
pub fn owned(blocks: &[Block]) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(parsed(blocks)?.iter().map(|c| c.der.to_vec().into()).collect())
}

/// The certificates in the content of a file of PEM or DER, at least one. The error is a sentence about "it", the file.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    owned(&blocks(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_spelling_gives_the_same_certificate() {
        let made = rcgen::generate_simple_self_signed(["a".to_string()]).unwrap().cert;
        let pem = made.pem();
        let mut forms = ["\n", "\r\n", " ", "", "\\n", "\\r\\n", " \\\n  "]
            .map(|b| pem.replace('\n', b).into_bytes())
            .to_vec();
        forms.push(format!("\u{feff}Bag Attributes\n  friendlyName: ü\n{pem}more").into_bytes());
        forms.push(format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect());
        forms.push(made.der().to_vec());
        for (i, form) in forms.iter().enumerate() {
            assert_eq!(certificates(form), Ok(vec![made.der().clone()]), "form {i}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_named() {
        let cases: [(&[u8], &str); 6] = [
            (b"\n", "empty"),
            (b"hunter2", "not PEM"),
            (b"-----BEGIN PRIVATE KEY-----\nhunter2", "cut off"),
            (b"-----BEGIN PRIVATE KEY-----\nhunter2!\n-----END PRIVATE KEY-----", "not Base64"),
            (b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----", "damaged certificate"),
            (
                b"-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----",
                "no certificate",
            ),
        ];
        for (bytes, word) in cases {
            let why = certificates(bytes).unwrap_err();
            assert!(why.contains(word) && !why.contains("hunter2"), "{why}");
        }
    }
}
