//! The templates of `to_char` and `to_number` for numbers, such as `FM$9,999.00`, in the locale C.

use super::numeric;
use crate::error::{Error, Result, fail};
use bigdecimal::{BigDecimal, Signed};

const TEMPLATE_BYTES_MAX: usize = 1_000;
/// PostgreSQL's other keys, which would otherwise be taken for text.
const REFUSED: [&str; 7] = ["EEEE", "RN", "TH", "SP", "V", "B", "C"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Piece {
    Nine,
    Zero,
    Point,
    Comma,
    Currency,
    /// `S`: a sign right beside the digits.
    Anchored,
    /// `PR`: a negative number in angle brackets.
    Brackets,
    /// `MI`, `PL` and `SG`: what a negative number has at this place, and what another has.
    Sign(char, char),
    /// `FM`: no padding.
    Fill,
    Text(char),
}
use Piece::*;

/// A key that begins another one stands after it.
const KEYS: [(&str, Piece); 13] = [
    ("9", Nine),
    ("0", Zero),
    (".", Point),
    ("D", Point),
    (",", Comma),
    ("G", Comma),
    ("L", Currency),
    ("FM", Fill),
    ("PR", Brackets),
    ("MI", Sign('-', ' ')),
    ("PL", Sign(' ', '+')),
    ("SG", Sign('-', '+')),
    ("S", Anchored),
];

struct Template {
    pieces: Vec<Piece>,
    /// Only the places of digits and of the point.
    places: Vec<Piece>,
    /// How many digits stand before the point, and after it.
    whole: usize,
    decimals: usize,
}

/// What stands right before the first digit, and right after the last.
#[derive(Default)]
struct Affixes {
    before: Option<char>,
    after: Option<char>,
}

impl Template {
    fn parse(text: &str) -> Result<Template> {
        if text.len() > TEMPLATE_BYTES_MAX {
            fail!(TOO_LARGE, "a template has at most {TEMPLATE_BYTES_MAX} bytes");
        }

        let mut pieces = Vec::new();
        let mut rest = text;
        let mut is_quoted = false;
        while let Some(character) = rest.chars().next() {
            let is_next =
                |key: &str| !is_quoted && (rest.starts_with(key) || rest.starts_with(&key.to_lowercase()));
            if let Some(key) = REFUSED.into_iter().find(|key| is_next(key)) {
                return Err(Error::unsupported(format!("{key} in a template for numbers")));
            }

            let found = KEYS.into_iter().find(|(key, _)| is_next(key));
            match found {
                Some((_, piece)) => pieces.push(piece),
                None if character == '"' => is_quoted = !is_quoted,
                None => pieces.push(Text(character)),
            }
            rest = rest.split_at(found.map_or(character.len_utf8(), |(key, _)| key.len())).1;
        }

        let places =
            Vec::from_iter(pieces.iter().copied().filter(|piece| matches!(piece, Nine | Zero | Point)));
        if places.iter().filter(|place| **place == Point).count() > 1 {
            fail!(SYNTAX, "multiple decimal points");
        }
        let whole = places.iter().take_while(|place| **place != Point).count();
        Ok(Template { decimals: places.len().saturating_sub(whole + 1), whole, pieces, places })
    }

    /// A blank, unless the template has `FM`.
    fn padding(&self) -> Option<char> {
        (!self.pieces.contains(&Fill)).then_some(' ')
    }

    fn affixes(&self, is_negative: bool) -> Affixes {
        let sign = Some(if is_negative { '-' } else { '+' });
        let if_negative = |mark| if is_negative { Some(mark) } else { self.padding() };
        let mut from_anchor = self.pieces.iter().skip_while(|piece| !matches!(piece, Anchored | Point));

        if self.pieces.iter().any(|piece| matches!(piece, Sign('-', _))) {
            Affixes::default()
        } else if self.pieces.contains(&Brackets) {
            Affixes { before: if_negative('<'), after: if_negative('>') }
        } else if !self.pieces.contains(&Anchored) {
            Affixes { before: if_negative('-'), after: None }
        } else if from_anchor.next() == Some(&Anchored)
            && from_anchor.take_while(|piece| **piece != Point).any(|piece| matches!(piece, Nine | Zero))
        {
            Affixes { before: sign, after: None }
        } else {
            Affixes { before: None, after: sign }
        }
    }

    /// What each of the `places` shows of a number without a sign. `None` is padding.
    fn cells(&self, number: &str) -> Vec<Option<char>> {
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        let count = self.whole + if decimals.is_empty() { 0 } else { 1 + decimals.len() };
        if whole.len() > self.whole {
            return self
                .places
                .iter()
                .take(count)
                .map(|place| Some(if *place == Point { '.' } else { '#' }))
                .collect();
        }

        // `FM` drops the last zeros, up to the template's last `0`.
        let forced = self.places.iter().skip(self.whole).rposition(|place| *place == Zero).unwrap_or(0);
        let kept = if self.padding().is_some() {
            decimals.len()
        } else {
            decimals.trim_end_matches('0').len().max(forced)
        };

        // A zero before the point is shown only from the template's first `0` on, or if it is the only digit.
        let digits = if whole == "0" && kept > 0 { 0 } else { whole.len() };
        let padded = self.places.iter().take(self.whole - digits).take_while(|place| **place != Zero).count();

        let filled = std::iter::repeat_n('0', self.whole - whole.len()).chain(number.chars());
        filled
            .take(self.whole + 1 + kept)
            .enumerate()
            .map(|(index, digit)| (index >= padded).then_some(digit))
            .collect()
    }
}

/// `to_char`. Of a float, only `digits_max` digits are shown.
pub fn print(number: &BigDecimal, template: &str, digits_max: Option<usize>) -> Result<String> {
    let template = Template::parse(template)?;
    let room = digits_max.map_or(i64::MAX, |digits| digits as i64 - numeric::whole_digits(number).max(1));
    let scale = room.clamp(0, template.decimals as i64);

    // As in C's `printf`, a float is rounded to even, and keeps its sign if it becomes zero.
    let rounded = match digits_max {
        Some(_) => number.with_scale_round(scale, bigdecimal::RoundingMode::HalfEven),
        None => numeric::rounded(number, scale),
    };
    let is_negative = if digits_max.is_some() { number.is_negative() } else { rounded.is_negative() };
    let Affixes { mut before, after } = template.affixes(is_negative);
    let mut cells = template.cells(&rounded.abs().to_plain_string()).into_iter();

    let mut out = String::new();
    let mut follows_digit = false;
    for piece in &template.pieces {
        match piece {
            Nine | Zero | Point => {
                let Some(cell) = cells.next() else { continue };
                out.extend(before.take_if(|_| cell.is_some()));
                out.extend(cell.or(template.padding()));
                out.extend(after.filter(|_| cells.len() == 0));
                follows_digit = cell.is_some_and(|shown| shown != '.');
            }
            Comma => out.extend(if follows_digit { Some(',') } else { template.padding() }),
            Sign(negative, other) => {
                let mark = if is_negative { *negative } else { *other };
                out.extend(if mark == ' ' { template.padding() } else { Some(mark) });
            }
            Currency => out.push(' '),
            Text(character) => out.push(*character),
            Anchored | Brackets | Fill => {}
        }
    }
    Ok(out)
}

/// `to_number`. As in PostgreSQL, each place takes one character, and what is no digit there is skipped.
pub fn read(text: &str, template: &str) -> Result<BigDecimal> {
    let template = Template::parse(template)?;
    let has_point = template.places.contains(&Point);
    let has_late_sign = template.pieces.iter().any(|piece| matches!(piece, Sign(..)));
    let is_filler = |character: &char| !"0123456789.,+-".contains(*character);

    let mut chars = text.chars().peekable();
    let mut digits = String::new();
    let mut sign = None;
    for piece in &template.pieces {
        match piece {
            Nine | Zero | Point => {
                chars.next_if_eq(&' ');
                if digits.is_empty() && sign.is_none() && *piece != Point {
                    sign = chars.next_if(|next| {
                        "+-".contains(*next) || (*next == '<' && template.pieces.contains(&Brackets))
                    });
                }

                let decimals = digits.split_once('.').map(|(_, decimals)| decimals.len());
                match chars.next() {
                    Some(digit @ '0'..='9') if decimals != Some(template.decimals) => digits.push(digit),
                    Some('.') if has_point && decimals.is_none() => digits.push('.'),
                    Some(late @ ('+' | '-')) if has_late_sign => sign = sign.or(Some(late)),
                    _ => continue,
                }
                if sign.is_none() && template.pieces.contains(&Anchored) {
                    sign = chars.next_if(|next| "+-".contains(*next));
                }
            }
            Comma => drop(chars.next_if_eq(&',')),
            Sign(negative, other) => {
                match chars.next_if(|next| *next != ' ' && [negative, other].contains(&next)) {
                    None => drop(chars.next_if(is_filler)),
                    found => sign = found,
                }
            }
            Currency => drop(chars.next_if(is_filler)),
            Text(_) => drop(chars.next()),
            Anchored | Brackets | Fill => {}
        }
    }

    let number = numeric::parse(digits.trim_end_matches('.'))?;
    if numeric::whole_digits(&number) > template.whole as i64 {
        fail!(OUT_OF_RANGE, "numeric field overflow");
    }
    Ok(if matches!(sign, Some('-' | '<')) { -number } else { number })
}
