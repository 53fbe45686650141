//! Splits a CSV record into its fields.
//!
//! Invariant: a record that follows RFC 4180 has the same fields whether or not the reading is lenient.
//!
//! Called by `csv`.

use std::borrow::Cow;

/// Why a record cannot be split into fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsvFieldError {
    #[error("it has more than one line")]
    SeveralLines,
    #[error("a quote inside a field that does not begin with one")]
    StrayQuote,
    #[error("text after a closing quote")]
    TextAfterQuote,
    #[error("a quoted field has no closing quote")]
    OpenQuote,
}

/// A field's text without quoting, or why the record is malformed.
type FieldResult<'a> = Result<Cow<'a, str>, CsvFieldError>;

/// How fields are separated and quoted.
#[derive(Clone, Copy)]
pub struct CsvSyntax {
    pub delimiter: char,
    /// `None`: no field is quoted.
    pub quote: Option<char>,
    /// Quotes that RFC 4180 forbids are text (`12" single`, `"Blue" album`) or escaped by a backslash.
    pub is_lenient: bool,
}

pub fn without_line_end(text: &str) -> &str {
    let text = text.strip_suffix('\n').unwrap_or(text);
    text.strip_suffix('\r').unwrap_or(text)
}

/// An iterator over the fields of one record.
pub struct CsvFields<'a> {
    /// The text from the next field on; `None` after the last field.
    rest: Option<&'a str>,
    syntax: CsvSyntax,
}

impl<'a> CsvFields<'a> {
    pub fn new(record: &'a str, syntax: CsvSyntax) -> CsvFields<'a> {
        CsvFields { rest: Some(without_line_end(record)), syntax }
    }

    /// Reads the start of `text`, up to the first delimiter, as a field.
    fn read_unquoted(&mut self, text: &'a str) -> FieldResult<'a> {
        let split = text.split_once(self.syntax.delimiter);
        let field = split.map_or(text, |(field, _)| field);
        self.rest = split.map(|(_, rest)| rest);

        for byte in field.bytes() {
            if matches!(byte, b'\n' | b'\r') {
                return Err(CsvFieldError::SeveralLines);
            }
            if byte == b'"' && !self.syntax.is_lenient {
                return Err(CsvFieldError::StrayQuote);
            }
        }
        Ok(Cow::Borrowed(field))
    }

    /// Reads a field from just after its opening quote. `escape` stands before a quote that is text; in RFC 4180 it is the
    /// quote itself.
    fn read_quoted(&mut self, mut text: &'a str, quote: char, escape: char) -> FieldResult<'a> {
        let mut field = Cow::Borrowed("");
        loop {
            let special_at = text.find([quote, escape]).ok_or(CsvFieldError::OpenQuote)?;
            let (literal, rest) = text.split_at_checked(special_at).ok_or(CsvFieldError::OpenQuote)?;
            if field.is_empty() {
                field = Cow::Borrowed(literal);
            } else {
                field.to_mut().push_str(literal);
            }

            let mut characters = rest.chars();
            let special = characters.next();
            let following = characters.next();
            text = characters.as_str();

            if special == Some(escape)
                && let Some(escaped) = following
                && (escaped == quote || escaped == escape)
            {
                field.to_mut().push(escaped);
            } else if special == Some(quote) {
                self.rest = match following {
                    None => None,
                    Some(next) if next == self.syntax.delimiter => Some(text),
                    Some(_) => return Err(CsvFieldError::TextAfterQuote),
                };
                return Ok(field);
            } else {
                // An escape before any other character is text.
                let next = following.ok_or(CsvFieldError::OpenQuote)?;
                field.to_mut().extend([escape, next]);
            }
        }
    }

    /// Reads the field at the start of `text`: by RFC 4180, and if lenient then with backslashes, and at last as unquoted.
    fn read_field(&mut self, text: &'a str) -> FieldResult<'a> {
        let Some(quote) = self.syntax.quote else { return self.read_unquoted(text) };
        let Some(inside) = text.strip_prefix(quote) else { return self.read_unquoted(text) };

        let strict_error = match self.read_quoted(inside, quote, quote) {
            Err(error) if self.syntax.is_lenient => error,
            result => return result,
        };
        if let Ok(field) = self.read_quoted(inside, quote, '\\') {
            return Ok(field);
        }

        // Without its closing quote a record was probably cut at a line break, unless it has tabs, which seldom have quoting.
        if strict_error == CsvFieldError::OpenQuote && self.syntax.delimiter != '\t' {
            return Err(strict_error);
        }
        self.read_unquoted(text)
    }
}

impl<'a> Iterator for CsvFields<'a> {
    type Item = FieldResult<'a>;

    fn next(&mut self) -> Option<FieldResult<'a>> {
        let text = self.rest.take()?;
        Some(self.read_field(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_as_people_write_them() {
        let split = |record: &str, delimiter, quote| {
            let fields = CsvFields::new(record, CsvSyntax { delimiter, quote, is_lenient: true });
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
        assert_eq!(split("\"cut,1", ',', Some('"')), Err(CsvFieldError::OpenQuote));
        assert_eq!(split("\"a\t1", '\t', Some('"')).as_deref(), Ok("\"a|1"));
        assert_eq!(split("\"a\",'b,c'", ',', Some('\'')).as_deref(), Ok("\"a\"|b,c"));
        assert_eq!(split("\"a,b\"", ',', None).as_deref(), Ok("\"a|b\""));
    }
}
