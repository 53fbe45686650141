//! Extracts the text of a record value from its framing and encoding.
//!
//! Invariants:
//! - A byte order mark is not part of the text.
//! - A schema registry's five-byte prefix before a JSON object is removed, and its schema id is kept.
//! - Invalid UTF-8 loses only the affected characters, and the row says where.
//! - Only text that is not valid UTF-8 is copied.
//!
//! Called by the decoders.

use std::borrow::Cow;

/// Length of a schema registry's prefix: a zero byte and a four-byte id.
const REGISTRY_LEN: usize = 5;
const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

pub struct Text<'a> {
    pub text: Cow<'a, str>,
    /// Id of the schema in a registry.
    pub schema_id: Option<u32>,
    /// A warning for `kafka_error` about text that could still be read.
    pub note: Option<String>,
}

/// `value` without the registry's bytes, if a JSON object follows them.
fn unframed(value: &[u8]) -> (Option<u32>, &[u8]) {
    let framed = value.split_first_chunk::<REGISTRY_LEN>();
    if let Some(([0, id @ ..], rest)) = framed
        && rest.strip_prefix(UTF8_MARK).unwrap_or(rest).trim_ascii_start().starts_with(b"{")
    {
        return (Some(u32::from_be_bytes(*id)), rest);
    }
    (None, value)
}

fn utf16(value: &[u8], unit: impl Fn([u8; 2]) -> u16) -> String {
    let units = value.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
    char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Reads a value's text. `may_be_framed`: look for a schema registry's prefix.
#[inline]
pub fn read(value: &[u8], may_be_framed: bool) -> Text<'_> {
    let plain = match value.first() {
        // Nearly all values begin like this.
        Some(b' '..=b'~') => value,
        Some(0) if may_be_framed => return read_marked(value, true),
        _ => return read_marked(value, false),
    };
    match std::str::from_utf8(plain) {
        Ok(text) => Text { text: Cow::Borrowed(text), schema_id: None, note: None },
        Err(_) => read_marked(value, false),
    }
}

#[cold]
fn read_marked(value: &[u8], may_be_framed: bool) -> Text<'_> {
    let (schema_id, value) = if may_be_framed { unframed(value) } else { (None, value) };
    let (text, note) = match value {
        [0xff, 0xfe, rest @ ..] => (Cow::Owned(utf16(rest, u16::from_le_bytes)), None),
        [0xfe, 0xff, rest @ ..] => (Cow::Owned(utf16(rest, u16::from_be_bytes)), None),
        _ => {
            let bytes = value.strip_prefix(UTF8_MARK).unwrap_or(value);
            let at = |e: std::str::Utf8Error| e.valid_up_to() + value.len() - bytes.len();
            let broken = std::str::from_utf8(bytes).err().map(at);
            (String::from_utf8_lossy(bytes), broken.map(|at| format!("value is not UTF-8 from byte {at} on")))
        }
    };
    Text { text, schema_id, note }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_frames_are_no_text() {
        let of = |value: &[u8]| {
            let t = read(value, true);
            (t.text.into_owned(), t.schema_id, t.note.is_some())
        };
        assert_eq!(of(b"{\"a\":1}"), ("{\"a\":1}".into(), None, false));
        assert_eq!(of(b"\xef\xbb\xbf{}"), ("{}".into(), None, false));
        assert_eq!(of(b"\0\0\0\x01\x02{}"), ("{}".into(), Some(258), false));
        assert_eq!(of(b"\0\0\0\0\x07\xef\xbb\xbf {}"), (" {}".into(), Some(7), false));
        assert_eq!(of(b"\0\0\0\0\x07\x02ab"), ("\0\0\0\0\x07\x02ab".into(), None, false), "Avro");
        assert_eq!(of(b"\xff\xfe{\0}\0"), ("{}".into(), None, false));
        assert_eq!(of(b"\xfe\xff\0{\0}"), ("{}".into(), None, false));
        assert_eq!(of(b"{\"a\":\"M\xfcnchen\"}"), ("{\"a\":\"M\u{fffd}nchen\"}".into(), None, true));
        assert_eq!(read(b"\xef\xbb\xbfx\xff", true).note.unwrap(), "value is not UTF-8 from byte 4 on");
        assert_eq!(of(b""), (String::new(), None, false));
        assert_eq!(read(b"\0\0\0\0\x07{}", false).schema_id, None);
    }
}
