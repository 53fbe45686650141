//! A JSON tokenizer that works in place, without a tree or allocation.
//!
//! Invariants:
//! - It accepts RFC 8259, up to a nesting of `NESTING_MAX`.
//! - It also accepts a bare word as a value (Python's `NaN`, `None`, `007`).
//! - In strings it also accepts half a surrogate pair (a truncated emoji), raw control characters, `\x22` for a character (web
//!   servers' logs) and backslashes that begin no escape (`C:\Users`).
//! - Each such deviation is counted, so that a caller that copies the text can repair it.
//! - Skipping a value needs only 128 bits of stack.
//!
//! Called by `object`, `usual` and `nested`; `csv` uses the grammar of numbers.

use super::escapes::{low_surrogate_at, parse_hex};
use super::lead::MemberPrefix;

pub use super::escapes::{compact, mend, unescape};

/// Maximum nesting of objects and arrays.
pub const NESTING_MAX: u32 = 128;

pub type SyntaxError = &'static str;

pub const NO_VALUE: SyntaxError = "a value was expected";
pub const NO_KEY: SyntaxError = "a key was expected";
pub const NO_COLON: SyntaxError = "':' was expected";
pub const NO_COMMA: SyntaxError = "',' or '}' was expected";
pub const NO_COMMA_ARRAY: SyntaxError = "',' or ']' was expected";
const TOO_DEEP: SyntaxError = "it is nested too deep";
const OPEN_STRING: SyntaxError = "a string has no closing quote";
const INVALID_NUMBER: SyntaxError = "an invalid number";

/// Integers up to here are exact as doubles.
pub const EXACT_MAX: u64 = 1 << 53;
/// Any number with this many digits fits an `i64`.
const I64_DIGITS: usize = 18;
/// Any number with this many digits fits a `u64`.
const U64_DIGITS: usize = 19;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum JsonNumber {
    Int(i64),
    Float(f64),
    /// Out of range: an integer beyond 64 bits, or a number beyond all doubles.
    Huge,
}

/// The bytes [from, to) of the scanned text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextSpan {
    pub from: usize,
    pub to: usize,
}

/// The text between the quotes of a string.
#[derive(Clone, Copy, Debug)]
pub struct RawString {
    pub span: TextSpan,
    pub is_escaped: bool,
}

/// How a skipped value is formatted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonFormatting {
    /// It has no spaces between its tokens.
    Tight,
    /// It has spaces between its tokens.
    Spaced,
    /// It is not valid JSON, and must be repaired when it is copied.
    Odd,
}

/// A cursor in JSON text.
#[derive(Clone)]
pub struct JsonScanner<'a> {
    text: &'a str,
    bytes: &'a [u8],
    /// The position of the next byte. Callers set it back to read a value again.
    pub at: usize,
    deviations: u32,
}

/// The objects and arrays that are open while a value is skipped.
#[derive(Default)]
struct BracketStack {
    /// One bit for each, the innermost lowest: 1 is an object.
    bits: u128,
    len: u32,
}

impl BracketStack {
    #[inline(always)]
    fn push(&mut self, opening: u8) {
        self.bits = (self.bits << 1) | u128::from(opening == b'{');
        self.len += 1;
    }

    #[inline(always)]
    fn pop(&mut self) {
        self.bits >>= 1;
        self.len -= 1;
    }

    #[inline(always)]
    fn is_in_object(&self) -> bool {
        self.bits & 1 == 1
    }
}

/// A bit for each byte below 128 of which bare words are made.
const WORD_BYTES: u128 = {
    let mut bits = 0;
    let mut byte = 0u8;
    while byte < 128 {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.' | b'_') {
            bits |= 1 << byte;
        }
        byte += 1;
    }
    bits
};

/// Whether the byte can be part of a bare word. Directly after a value, it makes that value a bare word.
#[inline]
fn is_word_byte(byte: u8) -> bool {
    byte >= 128 || (WORD_BYTES >> byte) & 1 == 1
}

/// The powers of ten that are exact as doubles.
const POWERS_OF_TEN: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18,
    1e19, 1e20, 1e21, 1e22,
];

/// A word that has this byte eight times.
#[inline(always)]
fn repeated(byte: u8) -> u64 {
    0x0101_0101_0101_0101 * u64::from(byte)
}

/// Sets the high bit of each byte of `word` that is below `limit`. Only the lowest such bit is reliable, because the
/// subtraction borrows from the bytes above it.
#[inline(always)]
fn bytes_below(word: u64, limit: u8) -> u64 {
    word.wrapping_sub(repeated(limit)) & !word & repeated(0x80)
}

/// The position of the first quote, backslash or control character from `at` on. It tests eight bytes at a time.
#[inline(always)]
fn find_special_byte(bytes: &[u8], mut at: usize) -> usize {
    while let Some(chunk) = bytes.get(at..).and_then(|rest| rest.first_chunk::<8>()) {
        let word = u64::from_le_bytes(*chunk);
        let quotes = bytes_below(word ^ repeated(b'"'), 1);
        let backslashes = bytes_below(word ^ repeated(b'\\'), 1);
        let controls = bytes_below(word, b' ');

        let found = quotes | backslashes | controls;
        if found != 0 {
            return at + (found.trailing_zeros() / 8) as usize;
        }
        at += 8;
    }

    while bytes.get(at).is_some_and(|&byte| byte >= b' ' && byte != b'"' && byte != b'\\') {
        at += 1;
    }
    at
}

impl<'a> JsonScanner<'a> {
    pub fn new(text: &'a str) -> JsonScanner<'a> {
        JsonScanner { text, bytes: text.as_bytes(), at: 0, deviations: 0 }
    }

    /// The next byte; 0, which no token has, at the end.
    #[inline]
    pub fn peek(&self) -> u8 {
        self.bytes.get(self.at).copied().unwrap_or(0)
    }

    /// Skips white space and returns the first byte of the next token; 0 at the end.
    #[inline]
    pub fn peek_token(&mut self) -> u8 {
        loop {
            match self.peek() {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return byte,
            }
        }
    }

    /// Skips white space and returns its length.
    #[inline]
    pub fn skip_spaces(&mut self) -> usize {
        let from = self.at;
        self.peek_token();
        self.at - from
    }

    /// Goes past white space and then the byte `expected`, or fails with `error`.
    #[inline]
    pub fn expect_token(&mut self, expected: u8, error: SyntaxError) -> Result<(), SyntaxError> {
        if self.peek_token() != expected {
            return Err(error);
        }
        self.at += 1;
        Ok(())
    }

    /// The number of deviations from JSON that were accepted so far.
    pub fn deviations(&self) -> u32 {
        self.deviations
    }

    /// Skips white space, and tells whether nothing follows it.
    pub fn is_at_end(&mut self) -> bool {
        self.skip_spaces();
        self.at >= self.bytes.len()
    }

    #[inline(always)]
    pub fn bytes_of(&self, span: TextSpan) -> &'a [u8] {
        self.bytes.get(span.from..span.to).unwrap_or_default()
    }

    #[inline(always)]
    pub fn text_of(&self, span: TextSpan) -> &'a str {
        self.text.get(span.from..span.to).unwrap_or_default()
    }

    #[inline(always)]
    pub fn bytes_since(&self, from: usize) -> &'a [u8] {
        self.bytes_of(TextSpan { from, to: self.at })
    }

    #[inline(always)]
    pub fn text_since(&self, from: usize) -> &'a str {
        self.text_of(TextSpan { from, to: self.at })
    }

    /// Goes past `key` and its closing quote, if they are here.
    #[inline]
    pub fn consume_key(&mut self, key: &[u8]) -> bool {
        let end = self.at + key.len();
        let is_here = self.bytes.get(end) == Some(&b'"') && self.bytes.get(self.at..end) == Some(key);
        if is_here {
            self.at = end + 1;
        }
        is_here
    }

    /// Goes past `prefix`, the text `"key":`, and one optional space, if it is here. A key that needs escapes never
    /// matches.
    #[inline(always)]
    pub fn consume_member_prefix(&mut self, prefix: &MemberPrefix) -> bool {
        let Some(len) = self.bytes.get(self.at..).and_then(|rest| prefix.length_in(rest)) else {
            return false;
        };
        self.at += len;
        self.at += usize::from(self.peek() == b' ');
        true
    }

    /// Goes past `word`, if it is here and is not the start of a longer one.
    #[inline(always)]
    pub fn consume_word(&mut self, word: &[u8]) -> bool {
        let end = self.at + word.len();
        let is_here = self.bytes.get(self.at..end) == Some(word)
            && !self.bytes.get(end).is_some_and(|byte| is_word_byte(*byte));
        if is_here {
            self.at = end;
        }
        is_here
    }

    /// Goes past the string whose opening quote is here. Returns all the text after that quote, and the string's length.
    /// `None` if it has escapes or control characters; the position is then meaningless.
    #[inline(always)]
    pub fn read_plain_string(&mut self) -> Option<(&'a [u8], usize)> {
        let rest = self.bytes.get(self.at + 1..)?;
        let len = find_special_byte(rest, 0);
        self.at += len + 2;
        (rest.get(len) == Some(&b'"')).then_some((rest, len))
    }

    /// Reads a string from just after its opening quote.
    #[inline]
    pub fn read_string(&mut self) -> Result<RawString, SyntaxError> {
        let from = self.at;
        let mut is_escaped = false;
        loop {
            self.at = find_special_byte(self.bytes, self.at);
            match self.bytes.get(self.at) {
                Some(b'"') => break,
                Some(b'\\') => {
                    is_escaped = true;
                    self.skip_escape();
                }
                // A control character stands for itself.
                Some(_) => {
                    self.at += 1;
                    self.deviations += 1;
                }
                None => return Err(OPEN_STRING),
            }
        }

        let span = TextSpan { from, to: self.at };
        self.at += 1;
        Ok(RawString { span, is_escaped })
    }

    /// Skips the escape whose backslash is here. Of an invalid one it skips two bytes, and counts a deviation.
    #[inline(never)]
    fn skip_escape(&mut self) {
        self.at += 2;
        match self.bytes.get(self.at - 1) {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => {}
            Some(b'u') => match parse_hex(self.bytes, self.at, 4) {
                // A whole surrogate pair: these four digits, and the six bytes of the second escape.
                Some(0xd800..=0xdbff) if low_surrogate_at(self.bytes, self.at + 4).is_some() => self.at += 10,
                Some(0xd800..=0xdfff) | None => self.deviations += 1,
                Some(_) => self.at += 4,
            },
            _ => self.deviations += 1,
        }
    }

    /// Reads a word without quotes, such as `NaN`, and counts it as a deviation.
    pub fn read_bare_word(&mut self) -> Result<&'a str, SyntaxError> {
        let from = self.at;
        while self.bytes.get(self.at).is_some_and(|byte| is_word_byte(*byte)) {
            self.at += 1;
        }
        self.deviations += 1;
        if self.at > from { Ok(self.text_since(from)) } else { Err(NO_VALUE) }
    }

    /// Reads the number that starts here. At a bare word that only begins like one, such as `2013-02-29`, it does not move.
    #[inline(always)]
    pub fn try_number(&mut self) -> Option<JsonNumber> {
        let from = self.at;
        match self.read_number() {
            Ok(number) if !is_word_byte(self.peek()) => Some(number),
            _ => {
                self.at = from;
                None
            }
        }
    }

    /// Appends the next digits to `number`, wrapping on overflow. Returns how many they were.
    #[inline(always)]
    fn append_digits(&mut self, number: &mut u64) -> usize {
        let from = self.at;
        while let digit @ 0..=9 = self.peek().wrapping_sub(b'0') {
            *number = number.wrapping_mul(10).wrapping_add(u64::from(digit));
            self.at += 1;
        }
        self.at - from
    }

    /// Reads the number that starts here, whatever follows it.
    #[inline(always)]
    pub fn read_number(&mut self) -> Result<JsonNumber, SyntaxError> {
        let from = self.at;
        let is_negative = self.peek() == b'-';
        self.at += usize::from(is_negative);

        let starts_with_zero = self.peek() == b'0';
        let mut mantissa = 0;
        let mut digit_count = self.append_digits(&mut mantissa);
        if digit_count == 0 || (starts_with_zero && digit_count > 1) {
            return Err(INVALID_NUMBER);
        }

        let is_integer = !matches!(self.peek(), b'.' | b'e' | b'E');
        if is_integer {
            if digit_count <= I64_DIGITS {
                return Ok(JsonNumber::Int(if is_negative { -(mantissa as i64) } else { mantissa as i64 }));
            }
            return Ok(parse_long_integer(self.text_since(from)));
        }

        let mut exponent = 0i64;
        if self.peek() == b'.' {
            self.at += 1;
            let fraction_digits = self.append_digits(&mut mantissa);
            if fraction_digits == 0 {
                return Err(INVALID_NUMBER);
            }
            digit_count += fraction_digits;
            exponent = -(fraction_digits as i64);
        }
        if matches!(self.peek(), b'e' | b'E') {
            exponent = exponent.saturating_add(self.read_exponent()?);
        }

        // Clinger's fast path: both operands are exact as doubles, so the result is correctly rounded.
        if digit_count <= U64_DIGITS
            && mantissa <= EXACT_MAX
            && let Some(scale) = POWERS_OF_TEN.get(exponent.unsigned_abs() as usize)
        {
            let magnitude = if exponent < 0 { mantissa as f64 / scale } else { mantissa as f64 * scale };
            return Ok(JsonNumber::Float(if is_negative { -magnitude } else { magnitude }));
        }
        Ok(parse_float(self.text_since(from)))
    }

    /// Reads an exponent from its `e` on. One with too many digits is `i64::MAX`, which keeps its number off the fast path.
    #[inline(always)]
    fn read_exponent(&mut self) -> Result<i64, SyntaxError> {
        self.at += 1;
        let is_negative = self.peek() == b'-';
        self.at += usize::from(matches!(self.peek(), b'-' | b'+'));

        let mut magnitude = 0;
        match self.append_digits(&mut magnitude) {
            0 => Err(INVALID_NUMBER),
            1..=I64_DIGITS => Ok(if is_negative { -(magnitude as i64) } else { magnitude as i64 }),
            _ => Ok(i64::MAX),
        }
    }

    /// Goes past the value that starts here, which is inside `depth` others, and checks its syntax without recursion.
    pub fn skip_value(&mut self, depth: u32) -> Result<(TextSpan, JsonFormatting), SyntaxError> {
        let from = self.at;
        let deviations_before = self.deviations;
        let mut open = BracketStack::default();
        let mut spaces = 0;

        // Each round begins at a value, and ends at the next one inside the open brackets.
        loop {
            spaces += self.skip_spaces();
            let first = self.peek();
            let expects_item = if matches!(first, b'{' | b'[') {
                if depth + open.len >= NESTING_MAX {
                    return Err(TOO_DEEP);
                }
                self.at += 1;
                open.push(first);
                spaces += self.skip_spaces();
                // In ASCII the closing bracket is the opening one plus 2.
                self.peek() != first + 2
            } else {
                self.skip_scalar(first)?;
                false
            };

            if !expects_item {
                spaces += self.close_brackets(&mut open)?;
                if open.len == 0 {
                    break;
                }
            }
            if open.is_in_object() {
                spaces += self.skip_key()?;
            }
        }

        let form = if self.deviations > deviations_before {
            JsonFormatting::Odd
        } else if spaces > 0 {
            JsonFormatting::Spaced
        } else {
            JsonFormatting::Tight
        };
        Ok((TextSpan { from, to: self.at }, form))
    }

    /// Goes past closing brackets until none is open or it has passed a comma. Returns the number of spaces on the way.
    #[inline(always)]
    fn close_brackets(&mut self, open: &mut BracketStack) -> Result<usize, SyntaxError> {
        let mut spaces = 0;
        while open.len > 0 {
            spaces += self.skip_spaces();
            let is_object = open.is_in_object();
            match self.peek() {
                b',' => {
                    self.at += 1;
                    break;
                }
                b'}' if is_object => {}
                b']' if !is_object => {}
                _ => return Err(if is_object { NO_COMMA } else { NO_COMMA_ARRAY }),
            }
            self.at += 1;
            open.pop();
        }
        Ok(spaces)
    }

    /// Skips the string, number or word here, which begins with the byte `first`.
    pub(super) fn skip_scalar(&mut self, first: u8) -> Result<(), SyntaxError> {
        match first {
            b'"' => {
                self.at += 1;
                self.read_string().map(|_| ())
            }
            b'-' | b'0'..=b'9' if self.try_number().is_some() => Ok(()),
            b't' if self.consume_word(b"true") => Ok(()),
            b'f' if self.consume_word(b"false") => Ok(()),
            b'n' if self.consume_word(b"null") => Ok(()),
            _ => self.read_bare_word().map(|_| ()),
        }
    }

    /// Skips a key and its colon. Returns the number of spaces around the key.
    fn skip_key(&mut self) -> Result<usize, SyntaxError> {
        let spaces_before = self.skip_spaces();
        if self.peek() != b'"' {
            return Err(NO_KEY);
        }
        self.at += 1;
        self.read_string()?;

        let spaces_after = self.skip_spaces();
        if self.peek() != b':' {
            return Err(NO_COLON);
        }
        self.at += 1;
        Ok(spaces_before + spaces_after)
    }
}

/// Parses an integer of more than 18 digits. Beyond 64 bits it is `Huge`, because a double would round it.
fn parse_long_integer(text: &str) -> JsonNumber {
    text.parse().map_or(JsonNumber::Huge, JsonNumber::Int)
}

fn parse_float(text: &str) -> JsonNumber {
    match text.parse::<f64>() {
        Ok(float) if float.is_finite() => JsonNumber::Float(float),
        _ => JsonNumber::Huge,
    }
}

#[cfg(test)]
mod tests {
    use super::super::escapes::quote;
    use super::*;

    fn number(text: &str) -> Option<JsonNumber> {
        let mut scanner = JsonScanner::new(text);
        scanner.read_number().ok().filter(|_| scanner.at == text.len())
    }

    #[test]
    fn numbers_are_those_of_json() {
        assert_eq!(number("-0"), Some(JsonNumber::Int(0)));
        assert_eq!(number("9223372036854775807"), Some(JsonNumber::Int(i64::MAX)));
        assert_eq!(number("-9223372036854775808"), Some(JsonNumber::Int(i64::MIN)));
        assert_eq!(number("9223372036854775808"), Some(JsonNumber::Huge), "not rounded");
        assert_eq!(number("-18446744073709551615"), Some(JsonNumber::Huge));
        assert_eq!(number("1.0"), Some(JsonNumber::Float(1.0)));
        assert_eq!(number("-1.5E+2"), Some(JsonNumber::Float(-150.0)));
        assert_eq!(number("0.30000000000000004"), Some(JsonNumber::Float(0.300_000_000_000_000_04)));
        assert_eq!(number("1e-99999999999999999999"), Some(JsonNumber::Float(0.0)));
        assert_eq!(number("1e400"), Some(JsonNumber::Huge));
        for bad in ["", "-", "01", "1.", ".5", "1e", "1e+", "+1", "0x1", "NaN", "1.e5"] {
            assert_eq!(number(bad), None, "{bad}");
        }
    }

    #[test]
    fn skipping_is_strict() {
        let skips = |text: &str| {
            let mut scanner = JsonScanner::new(text);
            scanner.skip_spaces();
            scanner.skip_value(0).is_ok() && scanner.is_at_end()
        };
        for good in
            ["[]", "{}", " [1, {\"a\" : [ ] } ,\"\\u00e9\\ud83d\\ude00\"] ", "null", "{\"a\":{},\"a\":[[]]}"]
        {
            assert!(skips(good), "{good}");
        }
        for bad in [
            "[1,]",
            "{\"a\"}",
            "{\"a\":1,}",
            "{,}",
            "[}",
            "{]",
            "\"\\",
            "\"\\\"",
            "\"\n",
            "[1 2]",
            "{\"a\":}",
            "\"a\\u00",
        ] {
            assert!(!skips(bad), "{bad}");
        }
        assert!(skips(&format!("{}{}", "[".repeat(128), "]".repeat(128))));
        assert!(!skips(&format!("{}{}", "[".repeat(129), "]".repeat(129))));
    }

    #[test]
    fn what_programs_write_all_the_same_is_mended() {
        for (text, want) in [
            ("[NaN, -Infinity,1 ]", r#"["NaN","-Infinity",1]"#),
            ("{\"a\" :007,\"b\":None,\"c\":1e5}", r#"{"a":"007","b":"None","c":1e5}"#),
            (
                r#"["\ud83d","\udE00x\n","\ud83d\ud83d\ude00","\ud83d\u0041"]"#,
                "[\"\u{fffd}\",\"\u{fffd}x\\n\",\"\u{fffd}\u{1f600}\",\"\u{fffd}A\"]",
            ),
            ("[nullx,2013-02-29,1.,+1]", r#"["nullx","2013-02-29","1.","+1"]"#),
            ("{\"a\tb\" :\"x\ny\u{1}\"}", r#"{"a\tb":"x\ny\u0001"}"#),
            (
                r#"["C:\Users","\user \u12","\x4","\x","\é"]"#,
                r#"["C:\\Users","\\user \\u12","\\x4","\\x","\\é"]"#,
            ),
            (
                r#"["say \x22x\x22\x5C\x0a","\xD0\x9f\xe9\xF0\x9F\x98\x80","\xe9t\xe9"]"#,
                r#"["say \"x\"\\\n","Пé😀","été"]"#,
            ),
        ] {
            let mut scanner = JsonScanner::new(text);
            assert_eq!(scanner.skip_value(0).map(|(_, form)| form), Ok(JsonFormatting::Odd), "{text}");
            let mut out = Vec::new();
            mend(text, &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), want);
        }
        let mut scanner = JsonScanner::new("[1, 2]");
        assert_eq!(scanner.skip_value(0).map(|(_, form)| form), Ok(JsonFormatting::Spaced));
    }

    #[test]
    fn text_is_taken_apart_and_put_together() {
        let mut out = Vec::new();
        compact(b"{ \"a b\\\" \" : [ 1 ,\t2 ] }", &mut out);
        assert_eq!(out, b"{\"a b\\\" \":[1,2]}");
        out.clear();
        unescape(b"x\\n\\u00e9\\ud83d\\ude00\\/", &mut out);
        assert_eq!(out, "x\n\u{e9}\u{1f600}/".as_bytes());
        out.clear();
        quote(b"a\"\\\x01\x1f", &mut out);
        assert_eq!(out, b"\"a\\\"\\\\\\u0001\\u001f\"");
    }
}
