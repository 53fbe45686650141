//! The client's message of SASL OAUTHBEARER (RFC 7628): `n,[a=name],^Aauth=Bearer TOKEN^A[key=value^A]^A`.

use super::Failure;

const SEPARATOR: char = '\x01';
/// What the server says of a token that it refuses. The client acknowledges it, and only then gets the error.
pub const REFUSAL: &str = r#"{"status":"invalid_token"}"#;

pub struct Greeting<'a> {
    /// Whom the client says that it is, if it does.
    pub acts_for: Option<String>,
    pub token: &'a str,
}

/// Other keys, which Kafka calls extensions, are ignored.
pub fn read(message: &[u8]) -> Result<Greeting<'_>, Failure> {
    parse(message).ok_or(Failure::MALFORMED)
}

fn parse(message: &[u8]) -> Option<Greeting<'_>> {
    let (header, pairs) = str::from_utf8(message).ok()?.strip_suffix("\x01\x01")?.split_once(SEPARATOR)?;
    let acts_for = match header.strip_prefix(['n', 'y'])?.strip_prefix(',')?.strip_suffix(',')? {
        "" => None,
        name => Some(name.strip_prefix("a=")?.replace("=2C", ",").replace("=3D", "=")),
    };

    let (scheme, token) =
        pairs.split(SEPARATOR).find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("Bearer").then(|| Greeting { acts_for, token: token.trim() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7628_and_broken_ones() {
        let example = b"n,a=user@example.com,\x01host=server.example.com\x01port=143\x01auth=Bearer vF9dft4qmTc2Nvb3\x01\x01";
        let greeting = read(example).ok().unwrap();
        assert_eq!(
            (greeting.acts_for.as_deref(), greeting.token),
            (Some("user@example.com"), "vF9dft4qmTc2Nvb3")
        );

        for broken in [
            "",
            "\x01",
            "n,,\x01auth=Basic x\x01\x01",
            "n,,\x01auth=Bearer x\x01",
            "p=x,,\x01auth=Bearer x\x01\x01",
        ] {
            assert!(read(broken.as_bytes()).is_err(), "{broken:?}");
        }
    }
}
