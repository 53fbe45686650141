//! Splits a CSV record into its fields.
//!
//! Invariant: a record that follows RFC 4180 has the same fields whether or not the reading is lenient.
//!
//! Called by `csv`.

use std::borrow::Cow;

type Field<'a> = Result<Cow<'a, str>, &'static str>;

/// How fields are written.
#[derive(Clone, Copy)]
pub struct Syntax {
    pub delimiter: char,
    /// `None`: no field is quoted.
    pub quote: Option<char>,
    /// Quotes that RFC 4180 forbids are text (`12" single`, `"Blue" album`) or escaped by a backslash.
    pub is_lenient: bool,
}

/// A record without its line end.
pub fn line(text: &str) -> &str {
    let text = text.strip_suffix('\n').unwrap_or(text);
    text.strip_suffix('\r').unwrap_or(text)
}

/// The fields of one record.
pub struct Fields<'a> {
    /// What is left, after the delimiter; none after the last field.
    rest: Option<&'a str>,
    syntax: Syntax,
}

impl<'a> Fields<'a> {
    pub fn new(record: &'a str, syntax: Syntax) -> Fields<'a> {
        Fields { rest: Some(line(record)), syntax }
    }

    fn bare(&mut self, text: &'a str) -> Field<'a> {
        let (field, rest) = match text.split_once(self.syntax.delimiter) {
            Some((field, rest)) => (field, Some(rest)),
            None => (text, None),
        };
        self.rest = rest;
        match field.bytes().find(|b| matches!(b, b'\n' | b'\r') || (*b == b'"' && !self.syntax.is_lenient)) {
            None => Ok(Cow::Borrowed(field)),
            Some(b'"') => Err("a quote inside a field that does not begin with one"),
            Some(_) => Err("it has more than one line"),
        }
    }

    /// Reads a field from just after its opening quote. `escape` stands before a quote that is text.
    fn quoted(&mut self, mut text: &'a str, quote: char, escape: char) -> Field<'a> {
        let mut field = Cow::Borrowed("");
        loop {
            let at = text.find([quote, escape]).ok_or(OPEN_QUOTE)?;
            let (part, rest) = text.split_at_checked(at).ok_or(OPEN_QUOTE)?;
            if field.is_empty() {
                field = Cow::Borrowed(part);
            } else {
                field.to_mut().push_str(part);
            }
            let mut rest = rest.chars();
            let (found, after) = (rest.next(), rest.as_str());
            match rest.next() {
                Some(c) if found == Some(escape) && (c == quote || c == escape) => field.to_mut().push(c),
                Some(c) if found != Some(quote) => field.to_mut().extend([escape, c]),
                None if found != Some(quote) => return Err(OPEN_QUOTE),
                Some(c) if c != self.syntax.delimiter => return Err("text after a closing quote"),
                _ => {
                    self.rest = (!after.is_empty()).then_some(rest.as_str());
                    return Ok(field);
                }
            }
            text = rest.as_str();
        }
    }
}

const OPEN_QUOTE: &str = "a quoted field has no closing quote";

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let text = self.rest.take()?;
        let Some((quote, inside)) = self.syntax.quote.and_then(|q| Some((q, text.strip_prefix(q)?))) else {
            return Some(self.bare(text));
        };
        Some(match self.quoted(inside, quote, quote) {
            // Without its closing quote a record was probably cut at a line break, unless it has tabs, which seldom have quoting.
            Err(why) if self.syntax.is_lenient => match self.quoted(inside, quote, '\\') {
                Err(_) if why == OPEN_QUOTE && self.syntax.delimiter != '\t' => Err(why),
                escaped => escaped.or_else(|_| self.bare(text)),
            },
            field => field,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_as_people_write_them() {
        let split = |record: &str, delimiter, quote| {
            let fields = Fields::new(record, Syntax { delimiter, quote, is_lenient: true });
            fields.collect::<Result<Vec<_>, _>>().map(|all| all.join("|"))
        };
        for (record, want) in [
            (r#""a,""b""",,"""#, r#"a,"b"||"#),
            (r#"12" single,2"#, r#"12" single|2"#),
            (r#""Blue" album,4"#, r#""Blue" album|4"#),
            (r#""say \"a,b\"",1"#, r#"say "a,b"|1"#),
            (r#""C:\","#, r"C:\|"),
        ] {
            assert_eq!(split(record, ',', Some('"')).as_deref(), Ok(want));
        }
        assert_eq!(split("\"cut,1", ',', Some('"')), Err(OPEN_QUOTE));
        assert_eq!(split("\"a\t1", '\t', Some('"')).as_deref(), Ok("\"a|1"));
        assert_eq!(split("\"a\",'b,c'", ',', Some('\'')).as_deref(), Ok("\"a\"|b,c"));
        assert_eq!(split("\"a,b\"", ',', None).as_deref(), Ok("\"a|b\""));
    }
}
