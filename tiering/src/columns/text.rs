//! Extracts the text of a record value from its framing and encoding.
//!
//! Invariants:
//! - A byte order mark is not part of the text.
//! - A schema registry's five-byte prefix before a JSON object is removed, and its schema id is kept.
//! - Invalid UTF-8 loses only the affected characters, and the row says where.
//! - Only text that is not valid UTF-8 is copied.
//!
//! Called by the decoders.

use crate::row_error;
use std::borrow::Cow;

/// Length of a schema registry's prefix: a zero byte and a four-byte id.
const REGISTRY_LEN: usize = 5;
const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// The text of a record's value, and what was found around it.
pub struct ValueText<'a> {
    pub text: Cow<'a, str>,
    /// Id of the schema in a registry.
    pub schema_id: Option<u32>,
    /// A warning for `kafka_error` about text that could still be read.
    pub note: Option<String>,
}

/// Splits a registry's prefix off `value`, if a JSON object follows it: gives the schema id and the rest.
fn unframed(value: &[u8]) -> (Option<u32>, &[u8]) {
    let framed = value.split_first_chunk::<REGISTRY_LEN>();
    if let Some(([0, id @ ..], rest)) = framed
        && rest.strip_prefix(UTF8_MARK).unwrap_or(rest).trim_ascii_start().starts_with(b"{")
    {
        return (Some(u32::from_be_bytes(*id)), rest);
    }
    (None, value)
}

/// Decodes UTF-16, whose byte order `unit` knows.
fn utf16(value: &[u8], unit: impl Fn([u8; 2]) -> u16) -> String {
    let units = value.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
    char::decode_utf16(units).map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Reads a value's text. `may_be_framed`: look for a schema registry's prefix.
#[inline]
pub fn read(value: &[u8], may_be_framed: bool) -> ValueText<'_> {
    // Nearly all values begin with a printable character, and so with no prefix or byte order mark.
    if let Some(b' '..=b'~') = value.first()
        && let Ok(text) = std::str::from_utf8(value)
    {
        return ValueText { text: Cow::Borrowed(text), schema_id: None, note: None };
    }
    read_unusual(value, may_be_framed)
}

/// Reads a value that may have a registry's prefix, a byte order mark or invalid UTF-8.
#[cold]
fn read_unusual(value: &[u8], may_be_framed: bool) -> ValueText<'_> {
    let (schema_id, value) = if may_be_framed { unframed(value) } else { (None, value) };

    let mut note = None;
    let text = match value {
        [0xff, 0xfe, rest @ ..] => Cow::Owned(utf16(rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => Cow::Owned(utf16(rest, u16::from_be_bytes)),
        _ => {
            let bytes = value.strip_prefix(UTF8_MARK).unwrap_or(value);
            if let Err(error) = std::str::from_utf8(bytes) {
                let mark_len = value.len() - bytes.len();
                let position = mark_len + error.valid_up_to();
                note = Some(row_error::of_invalid_utf8(position));
            }
            String::from_utf8_lossy(bytes)
        }
    };
    ValueText { text, schema_id, note }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_frames_are_no_text() {
        let parts = |value: &[u8]| {
            let found = read(value, true);
            (found.text.into_owned(), found.schema_id, found.note.is_some())
        };
        assert_eq!(parts(b"{\"a\":1}"), ("{\"a\":1}".into(), None, false));
        assert_eq!(parts(b"\xef\xbb\xbf{}"), ("{}".into(), None, false));
        assert_eq!(parts(b"\0\0\0\x01\x02{}"), ("{}".into(), Some(258), false));
        assert_eq!(parts(b"\0\0\0\0\x07\xef\xbb\xbf {}"), (" {}".into(), Some(7), false));
        assert_eq!(parts(b"\0\0\0\0\x07\x02ab"), ("\0\0\0\0\x07\x02ab".into(), None, false), "Avro");
        assert_eq!(parts(b"\xff\xfe{\0}\0"), ("{}".into(), None, false));
        assert_eq!(parts(b"\xfe\xff\0{\0}"), ("{}".into(), None, false));
        assert_eq!(parts(b"{\"a\":\"M\xfcnchen\"}"), ("{\"a\":\"M\u{fffd}nchen\"}".into(), None, true));
        assert_eq!(read(b"\xef\xbb\xbfx\xff", true).note.unwrap(), "value is not UTF-8 from byte 4 on");
        assert_eq!(parts(b""), (String::new(), None, false));
        assert_eq!(read(b"\0\0\0\0\x07{}", false).schema_id, None);
    }
}
