//! Prints the subject of a certificate as `X500Principal.getName()` of Java 25 does, which is a dialect of RFC 2253.
//!
//! Invariant: text that is not valid in its encoding is refused. Java prints a replacement character, which would give
//! different subjects one name.

use crate::security::tls::der::{Der, FIELD, INTEGER, OID, SEQUENCE, SET};

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const BMP_STRING: u8 = 0x1e;

/// All other attributes, the e-mail address too, are printed as their number and the hexadecimal bytes of their value.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject of a certificate in DER. Nothing else of it is checked.
pub fn subject(certificate: &[u8]) -> Result<String, String> {
    let name = find_subject(certificate).and_then(printed);
    name.ok_or_else(|| "the certificate's subject is malformed, or its text is not valid Unicode".to_string())
}

fn find_subject(certificate: &[u8]) -> Option<&[u8]> {
    let mut fields = Der(certificate).enter(SEQUENCE)?.enter(SEQUENCE)?;
    // Before it come the version, unless that is 1, then serial number, algorithm, issuer and validity.
    fields.take(FIELD);
    for tag in [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE] {
        fields.take(tag)?;
    }
    fields.whole(SEQUENCE)
}

/// A distinguished name in DER as text, its last part first; `None` if it is malformed.
pub fn printed(name: &[u8]) -> Option<String> {
    let (mut sets, mut parts) = (Der(name).enter(SEQUENCE)?, Vec::new());
    while !sets.0.is_empty() {
        let (mut set, mut attributes) = (sets.enter(SET)?, Vec::new());
        while attributes.is_empty() || !set.0.is_empty() {
            attributes.push(attribute(set.enter(SEQUENCE)?)?);
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(mut pair: Der<'_>) -> Option<String> {
    let number = dotted(pair.take(OID)?)?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number).map(|(_, keyword)| *keyword);
    let whole = pair.0;
    let (tag, content) = pair.any()?;
    let text: Option<String> = match tag {
        UTF8_STRING if keyword.is_some() => Some(str::from_utf8(content).ok()?.into()),
        PRINTABLE_STRING | T61_STRING | IA5_STRING | GENERAL_STRING => {
            Some(content.iter().copied().map(char::from).collect())
        }
        // Java refuses a bad one even where it would print only the bytes.
        BMP_STRING => {
            let (units, []) = content.as_chunks::<2>() else { return None };
            Some(
                units
                    .iter()
                    .map(|unit| char::from_u32(u16::from_be_bytes(*unit).into()))
                    .collect::<Option<_>>()?,
            )
        }
        _ => None,
    };
    let value = match keyword.and(text) {
        Some(text) => escaped(&text),
        None => format!("#{}", hex::encode(whole)),
    };
    pair.0.is_empty().then(|| format!("{}={value}", keyword.unwrap_or(&number)))
}

fn dotted(identifier: &[u8]) -> Option<String> {
    let mut arcs = identifier.split_inclusive(|byte| *byte < 0x80).map(|digits| {
        let arc =
            digits.iter().try_fold(0u128, |arc, d| Some(arc.checked_mul(128)? | u128::from(d & 0x7f)))?;
        (*digits.first()? != 0x80 && *digits.last()? < 0x80).then_some(arc)
    });
    // The first number holds two arcs.
    let both = arcs.next()??;
    let root = (both / 40).min(2);
    arcs.try_fold(format!("{root}.{}", both - root * 40), |text, arc| Some(text + &format!(".{}", arc?)))
}

fn escaped(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut out = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => out.push_str("\\00"),
            _ if "\"#+,;<=>\\".contains(c) || !inner.contains(&at) => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}
