//! Rewrites JSON text that `scan` has accepted: unescapes and quotes strings, removes spaces, and repairs what is not JSON.

use super::scan::JsonScanner;

/// The character that an escape stands for, and the number of bytes that the escape takes.
struct Escape {
    character: char,
    len: usize,
}

/// Parses the `len` hexadecimal digits at `at`.
pub(super) fn parse_hex(bytes: &[u8], at: usize, len: usize) -> Option<u32> {
    let mut number = 0;
    for digit in bytes.get(at..at + len)? {
        number = (number << 4) | char::from(*digit).to_digit(16)?;
    }
    Some(number)
}

/// The second half of a surrogate pair, if its escape is at `at`.
pub(super) fn low_surrogate_at(bytes: &[u8], at: usize) -> Option<u32> {
    if bytes.get(at..at + 2)? != b"\\u" {
        return None;
    }
    parse_hex(bytes, at + 2, 4).filter(|unit| (0xdc00..=0xdfff).contains(unit))
}

/// The byte that an escape like `\xe9` at `at` stands for.
fn hex_byte_at(bytes: &[u8], at: usize) -> Option<u8> {
    if bytes.get(at..at + 2)? != b"\\x" {
        return None;
    }
    parse_hex(bytes, at + 2, 2).map(|byte| byte as u8)
}

/// Decodes a leading escape such as `\u00e9`, or a surrogate pair of two. Half a pair is U+FFFD.
fn decode_utf16_escape(raw: &[u8]) -> Option<Escape> {
    let unit = parse_hex(raw, 2, 4)?;
    let is_high_surrogate = (0xd800..0xdc00).contains(&unit);
    if is_high_surrogate && let Some(low) = low_surrogate_at(raw, 6) {
        let code_point = 0x1_0000 + ((unit - 0xd800) << 10) + (low & 0x3ff);
        return Some(Escape { character: char::from_u32(code_point)?, len: 12 });
    }
    Some(Escape { character: char::from_u32(unit).unwrap_or(char::REPLACEMENT_CHARACTER), len: 6 })
}

/// Decodes leading UTF-8 bytes like `\xc3\xa9`, or else one byte like `\xe9` as Latin-1. nginx escapes non-ASCII bytes so.
fn decode_byte_escapes(raw: &[u8]) -> Option<Escape> {
    let first = hex_byte_at(raw, 0)?;
    let utf8_len = match first {
        0xc2..=0xdf => 2,
        0xe0..=0xef => 3,
        0xf0..=0xf4 => 4,
        _ => 1,
    };

    let mut utf8 = [0; 4];
    for (index, byte) in utf8.iter_mut().take(utf8_len).enumerate() {
        // A missing escape leaves a 0, which continues no UTF-8 sequence.
        *byte = hex_byte_at(raw, 4 * index).unwrap_or(0);
    }

    match std::str::from_utf8(utf8.get(..utf8_len)?) {
        Ok(text) => Some(Escape { character: text.chars().next()?, len: 4 * utf8_len }),
        Err(_) => Some(Escape { character: char::from(first), len: 4 }),
    }
}

/// Decodes the escape whose backslash begins `raw`; `None` if it is no known escape.
#[inline]
fn decode_escape(raw: &[u8]) -> Option<Escape> {
    let character = match *raw.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'u' => return decode_utf16_escape(raw),
        b'x' => return decode_byte_escapes(raw),
        _ => return None,
    };
    Some(Escape { character, len: 2 })
}

/// Unescapes the text between a string's quotes and appends it. A backslash that begins no escape is kept.
pub fn unescape(mut raw: &[u8], out: &mut Vec<u8>) {
    while let Some(backslash) = raw.iter().position(|byte| *byte == b'\\') {
        let (literal, rest) = raw.split_at(backslash);
        out.extend_from_slice(literal);

        let escape = decode_escape(rest).unwrap_or(Escape { character: '\\', len: 1 });
        out.extend_from_slice(escape.character.encode_utf8(&mut [0; 4]).as_bytes());
        raw = rest.get(escape.len..).unwrap_or_default();
    }
    out.extend_from_slice(raw);
}

/// The position of the first white space outside strings, in JSON that does not begin inside one.
#[inline]
fn find_space_between_tokens(json: &[u8]) -> Option<usize> {
    let mut is_in_string = false;
    let mut follows_backslash = false;
    for (position, &byte) in json.iter().enumerate() {
        if is_in_string {
            is_in_string = follows_backslash || byte != b'"';
            follows_backslash = !follows_backslash && byte == b'\\';
        } else if matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
            return Some(position);
        } else {
            is_in_string = byte == b'"';
        }
    }
    None
}

/// Appends valid JSON text without the spaces between its tokens.
pub fn compact(mut raw: &[u8], out: &mut Vec<u8>) {
    while let Some(space) = find_space_between_tokens(raw) {
        let (tokens, rest) = raw.split_at(space);
        out.extend_from_slice(tokens);
        raw = rest.get(1..).unwrap_or_default();
    }
    out.extend_from_slice(raw);
}

/// Appends text that deviates from JSON as valid, compact JSON: bare words become strings, and strings are escaped correctly.
pub fn mend(raw: &str, out: &mut Vec<u8>) {
    let mut scanner = JsonScanner::new(raw);
    // `is_at_end` also skips white space, which is how the output becomes compact.
    while !scanner.is_at_end() {
        let first = scanner.peek();
        if matches!(first, b'{' | b'}' | b'[' | b']' | b',' | b':') {
            out.push(first);
            scanner.at += 1;
            continue;
        }

        let from = scanner.at;
        // The scanner counts what it accepts beyond JSON, such as `NaN` or an unknown escape.
        let deviations_before = scanner.deviations();
        if scanner.skip_scalar(first).is_err() {
            return;
        }

        let token = scanner.bytes_since(from);
        if scanner.deviations() == deviations_before {
            out.extend_from_slice(token);
        } else if let [b'"', inside @ .., b'"'] = token {
            let mut text = Vec::new();
            unescape(inside, &mut text);
            quote(&text, out);
        } else {
            quote(token, out);
        }
    }
}

fn hex_digit(nibble: u8) -> u8 {
    if nibble < 10 { b'0' + nibble } else { b'a' + nibble - 10 }
}

/// Appends text as a JSON string.
pub fn quote(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', byte]),
            // Use the short escapes, so that repaired text hardly grows.
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            0..0x20 => {
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', hex_digit(byte >> 4), hex_digit(byte & 15)])
            }
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}
