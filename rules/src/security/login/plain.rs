//! The one message of SASL PLAIN (RFC 4616): whom the client acts for, its name and its password, with zero bytes between.

use super::{Cause, Failure, NAME_BYTES_MAX};

/// The name and the password. A client may act only for itself.
pub fn read(message: &[u8]) -> Result<(&str, &[u8]), Failure> {
    let mut parts = message.split(|b| *b == 0);
    let [Some(acts_for), Some(name), Some(password), None] = [(); 4].map(|()| parts.next()) else {
        return Err(Failure::MALFORMED);
    };
    let name = str::from_utf8(name).ok().filter(|n| (1..=NAME_BYTES_MAX).contains(&n.len()));
    let name = name.ok_or(Failure::MALFORMED)?;
    if !acts_for.is_empty() && acts_for != name.as_bytes() {
        return Err(Cause::ActsForAnother.of(name));
    }
    Ok((name, password))
}
