//! A JSON tokenizer that works in place, without a tree or allocation.
//!
//! Invariants:
//! - It accepts RFC 8259, up to a nesting of `NESTING_MAX`.
//! - It also accepts a bare word as a value (Python's `NaN`, `None`, `007`).
//! - In strings it also accepts half a surrogate pair (a truncated emoji), raw control characters, `\x22` for a character (web
//!   servers' logs) and backslashes that begin no escape (`C:\Users`).
//! - Each such deviation is counted in `odd`, so that a caller that copies the text can repair it.
//! - Skipping a value needs only 128 bits of stack.
//!
//! Called by `json`; `csv` uses the grammar of numbers.

use super::lead::Lead;

/// Maximum nesting of objects and arrays.
pub const NESTING_MAX: u32 = 128;

pub type Fault = &'static str;

pub const NO_VALUE: Fault = "a value was expected";
pub const NO_KEY: Fault = "a key was expected";
pub const NO_COLON: Fault = "':' was expected";
pub const NO_COMMA: Fault = "',' or '}' was expected";
pub const NO_COMMA_ARRAY: Fault = "',' or ']' was expected";
const TOO_DEEP: Fault = "it is nested too deep";
const OPEN_STRING: Fault = "a string has no closing quote";
const NUMBER: Fault = "an invalid number";

/// Integers up to here are exact as doubles.
pub const EXACT_MAX: u64 = 1 << 53;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    Int(i64),
    Float(f64),
    /// Out of range: an integer beyond 64 bits, or a number beyond all doubles.
    Huge,
}

/// A part of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from: usize,
    pub to: usize,
}

/// The inside of a string.
#[derive(Clone, Copy, Debug)]
pub struct Quoted {
    pub span: Span,
    pub is_escaped: bool,
}

/// How a skipped value is formatted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As short as it can be.
    Tight,
    /// With spaces between its tokens.
    Spaced,
    /// Not valid JSON; see `mend`.
    Odd,
}

#[derive(Clone)]
pub struct Scanner<'a> {
    text: &'a str,
    bytes: &'a [u8],
    pub at: usize,
    /// Deviations from JSON seen so far.
    odd: u32,
}

/// A bit for each byte below 128 of which bare words are made.
const WORD: u128 = {
    let (mut bits, mut b) = (0, 0u8);
    while b < 128 {
        if b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.' | b'_') {
            bits |= 1 << b;
        }
        b += 1;
    }
    bits
};

/// Whether the byte can be part of a bare word. Directly after a value, it makes that value a bare word.
#[inline]
fn is_word(b: u8) -> bool {
    b >= 128 || WORD >> b & 1 == 1
}

const POWERS: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18,
    1e19, 1e20, 1e21, 1e22,
];

/// Position of the first quote, backslash or control character from `at` on.
#[inline(always)]
fn run_end(bytes: &[u8], mut at: usize) -> usize {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGHS: u64 = 0x8080_8080_8080_8080;
    while let Some(chunk) = bytes.get(at..).and_then(|b| b.first_chunk::<8>()) {
        let v = u64::from_le_bytes(*chunk);
        let zero = |x: u64| x.wrapping_sub(ONES) & !x & HIGHS;
        let control = v.wrapping_sub(ONES * 0x20) & !v & HIGHS;
        // Only bits above the lowest may be wrong.
        let found = zero(v ^ (ONES * 0x22)) | zero(v ^ (ONES * 0x5c)) | control;
        if found != 0 {
            return at + (found.trailing_zeros() / 8) as usize;
        }
        at += 8;
    }
    while bytes.get(at).is_some_and(|b| *b >= 0x20 && *b != b'"' && *b != b'\\') {
        at += 1;
    }
    at
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, bytes: text.as_bytes(), at: 0, odd: 0 }
    }

    /// The byte here; 0, which no token has, at the end.
    #[inline]
    pub fn peek(&self) -> u8 {
        self.bytes.get(self.at).copied().unwrap_or(0)
    }

    /// The first byte of the next token; 0 at the end.
    #[inline]
    pub fn token(&mut self) -> u8 {
        loop {
            match self.peek() {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                b => return b,
            }
        }
    }

    /// Whether any deviation from JSON was seen.
    pub fn is_odd(&self) -> bool {
        self.odd > 0
    }

    pub fn is_at_end(&mut self) -> bool {
        self.token();
        self.at >= self.bytes.len()
    }

    #[inline(always)]
    pub fn get(&self, span: Span) -> &'a [u8] {
        self.bytes.get(span.from..span.to).unwrap_or_default()
    }

    #[inline(always)]
    pub fn text(&self, span: Span) -> &'a str {
        self.text.get(span.from..span.to).unwrap_or_default()
    }

    /// Goes past `key` and its closing quote, if they are here.
    #[inline]
    pub fn passes_key(&mut self, key: &[u8]) -> bool {
        let end = self.at + key.len();
        let is_key = self.bytes.get(end) == Some(&b'"') && self.bytes.get(self.at..end) == Some(key);
        if is_key {
            self.at = end + 1;
        }
        is_key
    }

    /// Goes past a key, its colon and a space after that, if they are here.
    #[inline(always)]
    pub fn passes_lead(&mut self, lead: &Lead) -> bool {
        let Some(len) = self.bytes.get(self.at..).and_then(|rest| lead.length_in(rest)) else { return false };
        self.at += len;
        self.at += usize::from(self.peek() == b' ');
        true
    }

    /// Goes past the string whose opening quote is here, if it has no escapes and no control characters. Returns the text after
    /// that quote, and the string's length.
    #[inline(always)]
    pub fn plain_string(&mut self) -> Option<(&'a [u8], usize)> {
        let rest = self.bytes.get(self.at + 1..)?;
        let len = run_end(rest, 0);
        self.at += len + 2;
        (rest.get(len) == Some(&b'"')).then_some((rest, len))
    }

    /// Reads a string from just after its opening quote.
    #[inline]
    pub fn string(&mut self) -> Result<Quoted, Fault> {
        let from = self.at;
        let mut is_escaped = false;
        loop {
            self.at = run_end(self.bytes, self.at);
            match self.bytes.get(self.at) {
                Some(b'"') => break,
                Some(b'\\') => {
                    is_escaped = true;
                    self.escape();
                }
                // A control character stands for itself.
                Some(_) => (self.at, self.odd) = (self.at + 1, self.odd + 1),
                None => return Err(OPEN_STRING),
            }
        }
        self.at += 1;
        Ok(Quoted { span: Span { from, to: self.at - 1 }, is_escaped })
    }

    /// Skips an escape sequence.
    #[inline(never)]
    fn escape(&mut self) {
        self.at += 2;
        match self.bytes.get(self.at - 1) {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => {}
            Some(b'u') => match hex(self.bytes, self.at, 4) {
                Some(0xd800..=0xdbff) if low_half(self.bytes, self.at + 4).is_some() => self.at += 10,
                Some(0xd800..=0xdfff) | None => self.odd += 1,
                Some(_) => self.at += 4,
            },
            _ => self.odd += 1,
        }
    }

    /// Goes past `word`, if it is here and ends here.
    #[inline(always)]
    pub fn passes(&mut self, word: &[u8]) -> bool {
        let end = self.at + word.len();
        let is_here =
            self.bytes.get(self.at..end) == Some(word) && !self.bytes.get(end).is_some_and(|b| is_word(*b));
        if is_here {
            self.at = end;
        }
        is_here
    }

    /// Goes past a bare word.
    pub fn word(&mut self) -> Result<Span, Fault> {
        let from = self.at;
        while self.bytes.get(self.at).is_some_and(|b| is_word(*b)) {
            self.at += 1;
        }
        self.odd += 1;
        if self.at > from { Ok(Span { from, to: self.at }) } else { Err(NO_VALUE) }
    }

    /// The number that starts here; `None` if it is a bare word that looks like one, which is not passed.
    #[inline(always)]
    pub fn number_or_word(&mut self) -> Option<Number> {
        let from = self.at;
        match self.number() {
            Ok(n) if !is_word(self.peek()) => Some(n),
            _ => {
                self.at = from;
                None
            }
        }
    }

    /// Appends the next digits to `n`, wrapping on overflow. Returns the result and the number of digits.
    #[inline(always)]
    fn digits(&mut self, mut n: u64) -> (u64, usize) {
        let from = self.at;
        while let d @ 0..=9 = self.peek().wrapping_sub(b'0') {
            n = n.wrapping_mul(10).wrapping_add(u64::from(d));
            self.at += 1;
        }
        (n, self.at - from)
    }

    /// The number that starts here.
    #[inline(always)]
    pub fn number(&mut self) -> Result<Number, Fault> {
        let from = self.at;
        let is_negative = self.peek() == b'-';
        self.at += usize::from(is_negative);
        let starts_with_0 = self.peek() == b'0';
        let (mut n, mut count) = self.digits(0);
        if count == 0 || (starts_with_0 && count > 1) {
            return Err(NUMBER);
        }
        if !matches!(self.peek(), b'.' | b'e' | b'E') {
            if count <= 18 {
                return Ok(Number::Int(if is_negative { -(n as i64) } else { n as i64 }));
            }
            return Ok(parse(self.text(Span { from, to: self.at })));
        }
        let mut power = 0i64;
        if self.peek() == b'.' {
            self.at += 1;
            let (with, more) = self.digits(n);
            if more == 0 {
                return Err(NUMBER);
            }
            (n, count, power) = (with, count + more, -(more as i64));
        }
        if matches!(self.peek(), b'e' | b'E') {
            power = power.saturating_add(self.exponent()?);
        }
        // Both operands are exact as doubles, so the result is correctly rounded.
        if count <= 19
            && n <= EXACT_MAX
            && let Some(by) = POWERS.get(power.unsigned_abs() as usize)
        {
            let v = if power < 0 { n as f64 / by } else { n as f64 * by };
            return Ok(Number::Float(if is_negative { -v } else { v }));
        }
        Ok(parse_float(self.text(Span { from, to: self.at })))
    }

    #[inline(always)]
    fn exponent(&mut self) -> Result<i64, Fault> {
        self.at += 1;
        let is_negative = self.peek() == b'-';
        self.at += usize::from(matches!(self.peek(), b'-' | b'+'));
        let (n, count) = self.digits(0);
        match count {
            0 => Err(NUMBER),
            1..=18 => Ok(if is_negative { -(n as i64) } else { n as i64 }),
            _ => Ok(i64::MAX),
        }
    }

    /// Goes past the value that starts here, which is inside `depth` others.
    pub fn skip(&mut self, depth: u32) -> Result<(Span, Form), Fault> {
        let (from, odd) = (self.at, self.odd);
        // One bit per open container, the innermost lowest: 1 is an object.
        let (mut open, mut n) = (0u128, 0u32);
        let mut spaces = 0;
        loop {
            spaces += self.space();
            let is_open = match self.peek() {
                b @ (b'{' | b'[') => {
                    if depth + n >= NESTING_MAX {
                        return Err(TOO_DEEP);
                    }
                    self.at += 1;
                    (open, n) = ((open << 1) | u128::from(b == b'{'), n + 1);
                    spaces += self.space();
                    // In ASCII the closing bracket is the opening one plus 2.
                    self.peek() != b + 2
                }
                b => {
                    self.scalar(b)?;
                    false
                }
            };
            if is_open {
                if open & 1 == 1 {
                    spaces += self.key()?;
                }
                continue;
            }
            loop {
                if n == 0 {
                    let form = match () {
                        () if self.odd > odd => Form::Odd,
                        () if spaces > 0 => Form::Spaced,
                        () => Form::Tight,
                    };
                    return Ok((Span { from, to: self.at }, form));
                }
                spaces += self.space();
                let is_object = open & 1 == 1;
                match self.peek() {
                    b',' => {
                        self.at += 1;
                        if is_object {
                            spaces += self.space() + self.key()?;
                        }
                        break;
                    }
                    b'}' if is_object => {}
                    b']' if !is_object => {}
                    _ => return Err(if is_object { NO_COMMA } else { NO_COMMA_ARRAY }),
                }
                self.at += 1;
                (open, n) = (open >> 1, n - 1);
            }
        }
    }

    #[inline]
    fn space(&mut self) -> usize {
        let from = self.at;
        self.token();
        self.at - from
    }

    fn scalar(&mut self, first: u8) -> Result<(), Fault> {
        match first {
            b'"' => {
                self.at += 1;
                self.string().map(|_| ())
            }
            b'-' | b'0'..=b'9' if self.number_or_word().is_some() => Ok(()),
            b't' if self.passes(b"true") => Ok(()),
            b'f' if self.passes(b"false") => Ok(()),
            b'n' if self.passes(b"null") => Ok(()),
            _ => self.word().map(|_| ()),
        }
    }

    /// Skips a key and its colon. Returns the number of spaces between them.
    fn key(&mut self) -> Result<usize, Fault> {
        if self.peek() != b'"' {
            return Err(NO_KEY);
        }
        self.at += 1;
        self.string()?;
        let spaces = self.space();
        if self.peek() != b':' {
            return Err(NO_COLON);
        }
        self.at += 1;
        Ok(spaces)
    }
}

/// Parses an integer of more than 18 digits. Beyond 64 bits it is `Huge`, because a double would round it.
fn parse(text: &str) -> Number {
    text.parse().map_or(Number::Huge, Number::Int)
}

fn parse_float(text: &str) -> Number {
    text.parse::<f64>().ok().filter(|v| v.is_finite()).map_or(Number::Huge, Number::Float)
}

fn hex(bytes: &[u8], at: usize, len: usize) -> Option<u32> {
    let digits = bytes.get(at..at + len)?;
    digits.iter().try_fold(0, |n, b| Some(n << 4 | char::from(*b).to_digit(16)?))
}

/// The second half of a surrogate pair, if its escape is at `at`.
fn low_half(bytes: &[u8], at: usize) -> Option<u32> {
    let unit = (bytes.get(at..at + 2) == Some(b"\\u")).then(|| hex(bytes, at + 2, 4))??;
    (0xdc00..=0xdfff).contains(&unit).then_some(unit)
}

/// Decodes a leading escape like `\u00e9` to its character and length. Half a surrogate pair is U+FFFD.
fn unit(raw: &[u8]) -> Option<(char, usize)> {
    let unit = hex(raw, 2, 4)?;
    if (0xd800..0xdc00).contains(&unit)
        && let Some(low) = low_half(raw, 6)
    {
        return Some((char::from_u32(0x1_0000 + ((unit - 0xd800) << 10) + (low & 0x3ff))?, 12));
    }
    Some((char::from_u32(unit).unwrap_or(char::REPLACEMENT_CHARACTER), 6))
}

/// Decodes a leading `\xe9`, or UTF-8 bytes like `\xc3\xa9`, to its character and length. nginx escapes non-ASCII bytes so.
fn bytes_in_hex(raw: &[u8]) -> Option<(char, usize)> {
    let byte = |at: usize| (raw.get(at..at + 2) == Some(b"\\x")).then(|| hex(raw, at + 2, 2))?;
    let first = byte(0)?;
    let len = match first {
        0xc2..=0xdf => 2,
        0xe0..=0xef => 3,
        0xf0..=0xf4 => 4,
        _ => 1,
    };
    let mut utf8 = [0; 4];
    for (i, b) in utf8.iter_mut().take(len).enumerate() {
        *b = byte(4 * i).unwrap_or(0) as u8;
    }
    let whole = std::str::from_utf8(utf8.get(..len)?).ok().and_then(|c| c.chars().next());
    Some(whole.map_or((char::from_u32(first)?, 4), |c| (c, 4 * len)))
}

/// Unescapes a string that `Scanner::string` accepted and appends it. A backslash that begins no escape is kept.
pub fn unescape(mut raw: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = raw.iter().position(|b| *b == b'\\') {
        let (plain, rest) = raw.split_at(at);
        out.extend_from_slice(plain);
        let known = match rest.get(1) {
            Some(b @ (b'"' | b'\\' | b'/')) => Some((char::from(*b), 2)),
            Some(b'b') => Some(('\u{8}', 2)),
            Some(b'f') => Some(('\u{c}', 2)),
            Some(b'n') => Some(('\n', 2)),
            Some(b'r') => Some(('\r', 2)),
            Some(b't') => Some(('\t', 2)),
            Some(b'u') => unit(rest),
            Some(b'x') => bytes_in_hex(rest),
            _ => None,
        };
        let (c, used) = known.unwrap_or(('\\', 1));
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        raw = rest.get(used..).unwrap_or_default();
    }
    out.extend_from_slice(raw);
}

/// Appends valid JSON text without the spaces between its tokens.
pub fn compact(mut raw: &[u8], out: &mut Vec<u8>) {
    let mut is_string = false;
    loop {
        let mut is_escape = false;
        let end = raw.iter().position(|b| {
            if is_string {
                is_string = is_escape || *b != b'"';
                is_escape = !is_escape && *b == b'\\';
                return false;
            }
            is_string = *b == b'"';
            matches!(b, b' ' | b'\n' | b'\r' | b'\t')
        });
        let Some(end) = end else { break };
        let (plain, rest) = raw.split_at(end);
        out.extend_from_slice(plain);
        raw = rest.get(1..).unwrap_or_default();
    }
    out.extend_from_slice(raw);
}

/// Appends `Form::Odd` text as valid, compact JSON: bare words become strings, and strings are escaped correctly.
pub fn mend(raw: &str, out: &mut Vec<u8>) {
    let mut s = Scanner::new(raw);
    loop {
        let from = s.token();
        let at = s.at;
        match from {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => {
                out.push(from);
                s.at += 1;
                continue;
            }
            b'"' => s.at += 1,
            _ if s.at >= raw.len() => return,
            _ => {}
        }
        let odd = s.odd;
        let is_string = from == b'"';
        let passed = if is_string { s.string().map(|_| ()) } else { s.scalar(from) };
        let token = s.get(Span { from: at, to: s.at });
        match (passed, is_string) {
            (Err(_), _) => return,
            (Ok(()), _) if s.odd == odd => out.extend_from_slice(token),
            (Ok(()), false) => quote(token, out),
            (Ok(()), true) => {
                let mut plain = Vec::new();
                unescape(token.get(1..token.len() - 1).unwrap_or_default(), &mut plain);
                quote(&plain, out);
            }
        }
    }
}

/// Appends a JSON string.
pub fn quote(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for b in text {
        match b {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *b]),
            // Use the short escapes, so that repaired text hardly grows.
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            8 => out.extend_from_slice(b"\\b"),
            12 => out.extend_from_slice(b"\\f"),
            0..0x20 => {
                let digit = |n: u8| if n < 10 { b'0' + n } else { b'a' + n - 10 };
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', digit(b >> 4), digit(b & 15)]);
            }
            _ => out.push(*b),
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Option<Number> {
        let mut s = Scanner::new(text);
        s.number().ok().filter(|_| s.at == text.len())
    }

    #[test]
    fn numbers_are_those_of_json() {
        assert_eq!(number("-0"), Some(Number::Int(0)));
        assert_eq!(number("9223372036854775807"), Some(Number::Int(i64::MAX)));
        assert_eq!(number("-9223372036854775808"), Some(Number::Int(i64::MIN)));
        assert_eq!(number("9223372036854775808"), Some(Number::Huge), "not rounded");
        assert_eq!(number("-18446744073709551615"), Some(Number::Huge));
        assert_eq!(number("1.0"), Some(Number::Float(1.0)));
        assert_eq!(number("-1.5E+2"), Some(Number::Float(-150.0)));
        assert_eq!(number("0.30000000000000004"), Some(Number::Float(0.300_000_000_000_000_04)));
        assert_eq!(number("1e-99999999999999999999"), Some(Number::Float(0.0)));
        assert_eq!(number("1e400"), Some(Number::Huge));
        for bad in ["", "-", "01", "1.", ".5", "1e", "1e+", "+1", "0x1", "NaN", "1.e5"] {
            assert_eq!(number(bad), None, "{bad}");
        }
    }

    #[test]
    fn skipping_is_strict() {
        let skips = |text: &str| {
            let mut s = Scanner::new(text);
            s.token();
            s.skip(0).is_ok() && s.is_at_end()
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
            let mut s = Scanner::new(text);
            assert_eq!(s.skip(0).map(|(_, form)| form), Ok(Form::Odd), "{text}");
            let mut out = Vec::new();
            mend(text, &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), want);
        }
        let mut s = Scanner::new("[1, 2]");
        assert_eq!(s.skip(0).map(|(_, form)| form), Ok(Form::Spaced));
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
