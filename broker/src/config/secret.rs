//! A text that must not reach a log, a message or a response.
//!
//! Invariant: it prints as `[hidden]`; code that needs the text calls `reveal`, which is easy to search for.

use std::fmt;

/// What is shown in place of a secret.
pub const HIDDEN: &str = "[hidden]";
/// The minimum length, because anyone who reaches a peer port can record a hello and guess the secret offline.
const BYTES_MIN: usize = 16;
pub const BYTES_MAX: usize = 1024;

#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// A password or a key, exactly as it is given.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Secret {
        Secret(bytes.into())
    }

    /// A cluster's secret. Blanks around the text do not count, because files end with a line break.
    /// The error says what a secret must be.
    pub fn parse(text: &[u8]) -> Result<Secret, String> {
        let text = text.trim_ascii();
        match (BYTES_MIN..=BYTES_MAX).contains(&text.len()) {
            true => Ok(Secret(text.to_vec())),
            false => Err(format!(
                "a secret has {BYTES_MIN} to {BYTES_MAX} characters; `openssl rand -hex 32` makes one"
            )),
        }
    }

    /// 64 hexadecimal digits, of 244 bits from the operating system's random numbers.
    pub fn random() -> Secret {
        let half = || uuid::Uuid::new_v4().simple();
        Secret(format!("{}{}", half(), half()).into_bytes())
    }

    pub fn reveal(&self) -> &[u8] {
        &self.0
    }

    /// `None` if it is not UTF-8.
    pub fn reveal_text(&self) -> Option<&str> {
        str::from_utf8(&self.0).ok()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.fill(0);
        // The compiler would leave out a write that nobody reads.
        std::hint::black_box(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_long_and_never_shown() {
        let secret = Secret::parse(b" 0123456789abcdef\n").unwrap();
        assert_eq!(secret.reveal(), b"0123456789abcdef");
        assert_eq!(format!("{:?}", Some(secret)), "Some([hidden])");
        assert!(!Secret::parse(b"hunter2").unwrap_err().contains("hunter2"));
        assert!(Secret::parse(&[b'x'; BYTES_MAX + 1]).is_err());
        let random = Secret::random();
        assert_eq!(Secret::parse(random.reveal()), Ok(random.clone()));
        assert_ne!(random, Secret::random());
    }
}
