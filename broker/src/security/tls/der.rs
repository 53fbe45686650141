//! The subset of DER that certificates, keys, key stores and revocation lists need here.
//!
//! Invariants:
//! - A value that is truncated or has another tag reads as `None`.
//! - Nothing recurses, and only `all` allocates while reading.

use chrono::NaiveDate;

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BITS: u8 = 0x03;
pub const OCTETS: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The tag `[0]`; `[n]` is this plus n.
pub const FIELD: u8 = 0xa0;
/// The same for a field that holds no other values.
pub const PLAIN_FIELD: u8 = 0x80;
const SHORT_TIME: u8 = 0x17;
const LONG_TIME: u8 = 0x18;

/// Values that follow each other.
#[derive(Clone, Copy, Default)]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    /// Takes the next value: its tag and its content.
    pub fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (len, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (len, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
                (len.iter().fold(0, |n, byte| n << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        Some((tag, content))
    }

    /// Takes the next value's content if it has this tag; otherwise nothing is taken.
    pub fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        if self.0.first() == Some(&tag) { Some(self.any()?.1) } else { None }
    }

    /// Like `take`, with tag and length.
    pub fn whole(&mut self, tag: u8) -> Option<&'a [u8]> {
        let before = self.0;
        self.take(tag)?;
        before.get(..before.len() - self.0.len())
    }

    /// Like `take`, for a value that is made of others.
    pub fn enter(&mut self, tag: u8) -> Option<Der<'a>> {
        self.take(tag).map(Der)
    }

    /// Reads all that is left as items of one kind; `None` if one of them is damaged. `item` must take at least one value.
    pub fn all<T>(mut self, mut item: impl FnMut(&mut Der<'a>) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.0.is_empty() {
            items.push(item(&mut self)?);
        }
        Some(items)
    }

    /// An integer below 2^32. `tag` is `INTEGER`, or the tag that a field has in its place.
    pub fn number(&mut self, tag: u8) -> Option<u32> {
        self.take(tag)?.iter().try_fold(0u32, |n, byte| Some(n.checked_mul(256)? + u32::from(*byte)))
    }

    /// The content of a bit string that fills its last byte.
    pub fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BITS)?.strip_prefix(&[0])
    }

    /// A time of either form, in seconds since 1970.
    pub fn time(&mut self) -> Option<i64> {
        let text = self.take(SHORT_TIME).or_else(|| self.take(LONG_TIME))?.strip_suffix(b"Z")?;
        let (year, rest) = text.split_last_chunk::<10>().filter(|_| text.iter().all(u8::is_ascii_digit))?;
        let number = |digits: &[u8]| digits.iter().fold(0, |n, digit| n * 10 + u32::from(digit - b'0'));
        let year = match year.len() {
            2 => 1950 + (number(year) + 50) % 100,
            4 => number(year),
            _ => return None,
        };
        let mut pairs = rest.chunks(2).map(number);
        let day = NaiveDate::from_ymd_opt(year as i32, pairs.next()?, pairs.next()?)?;
        Some(day.and_hms_opt(pairs.next()?, pairs.next()?, pairs.next()?)?.and_utc().timestamp())
    }
}

/// One value whose content is `parts`.
pub fn wrap(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(len + 10);
    out.push(tag);
    if len < 0x80 {
        out.push(len as u8);
    } else {
        let digits = len.to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
        out.push(0x80 + digits.clone().count() as u8);
        out.extend(digits);
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrapped_is_read_again_unless_it_is_cut_off() {
        for len in [0, 127, 128, 255, 256, 70_000] {
            let content = vec![7; len];
            let value = wrap(OCTETS, &[&content]);
            assert_eq!(Der(&value).take(OCTETS), Some(&content[..]));
            assert_eq!(Der(&value).take(BITS), None);
            assert_eq!(Der(&value[..value.len() - 1]).take(OCTETS), None);
        }
    }

    #[test]
    fn times_of_both_forms() {
        let time = |tag, text: &str| Der(&wrap(tag, &[text.as_bytes()])).time();
        assert_eq!(time(SHORT_TIME, "700101000000Z"), Some(0));
        assert_eq!(time(SHORT_TIME, "240229123456Z"), Some(1_709_210_096));
        assert_eq!(time(LONG_TIME, "99991231235959Z"), Some(253_402_300_799));
        assert_eq!(time(SHORT_TIME, "24022912345 Z"), None);
        assert_eq!(time(SHORT_TIME, "230229123456Z"), None);
    }
}
