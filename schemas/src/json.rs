//! JSON that keeps the order of its keys and the digits of its numbers, and may have comments, as Avro's schemas do.
//! `serde_json` has none of these without features that would change every other use of it.

use std::borrow::Cow;
use std::fmt::{self, Write};

/// Each level of a schema takes up to three of JSON.
const LEVELS_MAX: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Json<'a> {
    #[default]
    Null,
    Bool(bool),
    /// As it was written.
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Vec<(Cow<'a, str>, Json<'a>)>),
}

/// Appends a JSON string.
pub fn quote(text: &str, out: &mut String) {
    match text.bytes().any(|b| b < 0x20 || b == b'"' || b == b'\\') {
        true => out.push_str(&serde_json::Value::from(text).to_string()),
        false => out.extend(["\"", text, "\""]),
    }
}

impl<'a> Json<'a> {
    pub fn parse(text: &'a str) -> Result<Json<'a>, String> {
        let mut p = Parser(text.strip_prefix('\u{feff}').unwrap_or(text));
        let whole =
            p.value(0).and_then(|json| if p.peek().is_none() { Ok(json) } else { Err("more text follows") });
        whole.map_err(|why| {
            let before = text.get(..text.len() - p.0.len()).unwrap_or_default();
            let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
            format!("it is not JSON: {why} at line {}, column {column}", before.matches('\n').count() + 1)
        })
    }

    /// Of equal keys the last counts.
    pub fn get(&self, key: &str) -> Option<&Json<'a>> {
        self.members().iter().rfind(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub fn members(&self) -> &[(Cow<'a, str>, Json<'a>)] {
        if let Json::Object(members) = self { members } else { &[] }
    }

    pub fn items(&self) -> &[Json<'a>] {
        if let Json::Array(items) = self { items } else { &[] }
    }

    pub fn text(&self) -> Option<&str> {
        if let Json::Text(text) = self { Some(text) } else { None }
    }

    pub fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    /// A number, also if it is in a string.
    pub fn number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Json::Number(text) | Json::Text(text) = self { text.parse().ok() } else { None }
    }

    /// A copy that borrows nothing; with `sorts`, the keys of its objects are sorted.
    pub fn copy(&self, sorts: bool) -> Json<'static> {
        let own = |text: &str| Cow::Owned(text.to_string());
        match self {
            Json::Null => Json::Null,
            Json::Bool(v) => Json::Bool(*v),
            Json::Number(text) => Json::Number(own(text)),
            Json::Text(text) => Json::Text(own(text)),
            Json::Array(items) => Json::Array(items.iter().map(|item| item.copy(sorts)).collect()),
            Json::Object(members) => {
                let mut members =
                    Vec::from_iter(members.iter().map(|(key, value)| (own(key), value.copy(sorts))));
                if sorts {
                    members.sort_by(|a, b| a.0.cmp(&b.0));
                }
                Json::Object(members)
            }
        }
    }

    /// With `indent`, each member has a line, at that level.
    fn write(&self, indent: Option<usize>, out: &mut String) {
        let line = |level: Option<usize>, out: &mut String| {
            out.extend(level.map(|n| format!("\n{}", "  ".repeat(n))))
        };
        let (ends, all): ([char; 2], Vec<_>) = match self {
            Json::Null => return out.push_str("null"),
            Json::Bool(v) => return out.push_str(if *v { "true" } else { "false" }),
            Json::Number(text) => return out.push_str(text),
            Json::Text(text) => return quote(text, out),
            Json::Array(items) => (['[', ']'], items.iter().map(|item| (None, item)).collect()),
            Json::Object(members) => {
                (['{', '}'], members.iter().map(|(key, value)| (Some(key), value)).collect())
            }
        };
        let has_lines = all.iter().any(|(_, value)| {
            !value.members().is_empty() || value.items().iter().any(|i| !i.members().is_empty())
        });
        let inner = indent.filter(|_| has_lines).map(|n| n + 1);
        out.push(ends[0]);
        for (n, (key, value)) in all.into_iter().enumerate() {
            out.extend((n > 0).then_some(if indent.is_some() && !has_lines { ", " } else { "," }));
            line(inner, out);
            if let Some(key) = key {
                quote(key, out);
                out.push_str(if indent.is_some() { ": " } else { ":" });
            }
            value.write(indent.map(|n| n + 1), out);
        }
        line(indent.filter(|_| has_lines), out);
        out.push(ends[1]);
    }
}

/// Without blanks. With `{:#}`, objects and arrays that have objects in them get a line for each member.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.write(f.alternate().then_some(0), &mut out);
        out.chars().try_for_each(|c| f.write_char(c))
    }
}

/// The text that is left.
pub(crate) struct Parser<'a>(pub &'a str);

impl<'a> Parser<'a> {
    /// The next byte after blanks and comments.
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            self.0 = self.0.trim_ascii_start();
            let end = match self.0.as_bytes() {
                [b'/', b'/', ..] => "\n",
                [b'/', b'*', ..] => "*/",
                bytes => return bytes.first().copied(),
            };
            self.0 = self.0.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    pub fn passes(&mut self, word: &str) -> bool {
        self.peek();
        self.0.strip_prefix(word).map(|rest| self.0 = rest).is_some()
    }

    fn take(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.0.split_at_checked(len).unwrap_or((self.0, ""));
        self.0 = rest;
        taken
    }

    pub fn string(&mut self) -> Result<Cow<'a, str>, &'static str> {
        if self.peek() != Some(b'"') {
            return Err("a string is missing");
        }
        let (mut at, mut is_escaped) = (1, false);
        loop {
            match self.0.as_bytes().get(at).ok_or("a string has no end")? {
                b'"' => break,
                b'\\' => (at, is_escaped) = (at + 2, true),
                _ => at += 1,
            }
        }
        let quoted = self.take(at + 1);
        match is_escaped {
            true => serde_json::from_str::<String>(quoted)
                .map(Cow::Owned)
                .map_err(|_| "a string has a wrong escape"),
            false => Ok(Cow::Borrowed(quoted.get(1..at).unwrap_or_default())),
        }
    }

    /// Calls `each` at every member or item, from just after the opening bracket.
    pub fn each(
        &mut self,
        end: &str,
        mut each: impl FnMut(&mut Self) -> Result<(), &'static str>,
    ) -> Result<(), &'static str> {
        let mut is_first = true;
        while !self.passes(end) {
            if !std::mem::take(&mut is_first) && !self.passes(",") {
                return Err("a comma is missing");
            }
            each(self)?;
        }
        Ok(())
    }

    pub fn key(&mut self) -> Result<Cow<'a, str>, &'static str> {
        let key = self.string()?;
        if self.passes(":") { Ok(key) } else { Err("a colon is missing") }
    }

    pub fn value(&mut self, level: usize) -> Result<Json<'a>, &'static str> {
        match self.peek() {
            _ if level > LEVELS_MAX => Err("it is nested too deeply"),
            Some(b'"') => self.string().map(Json::Text),
            Some(b'[') if self.passes("[") => {
                let mut items = Vec::new();
                self.each("]", |p| p.value(level + 1).map(|item| items.push(item)))?;
                Ok(Json::Array(items))
            }
            Some(b'{') if self.passes("{") => {
                let mut members = Vec::new();
                self.each("}", |p| Ok((p.key()?, p.value(level + 1)?)).map(|member| members.push(member)))?;
                Ok(Json::Object(members))
            }
            Some(b'-' | b'0'..=b'9') => {
                let len = self.0.bytes().take_while(|b| b.is_ascii_digit() || b"+-.eE".contains(b)).count();
                let digits = self.take(len);
                digits
                    .parse::<f64>()
                    .map(|_| Json::Number(digits.into()))
                    .map_err(|_| "a number is malformed")
            }
            _ if self.passes("null") => Ok(Json::Null),
            _ if self.passes("true") => Ok(Json::Bool(true)),
            _ if self.passes("false") => Ok(Json::Bool(false)),
            _ => Err("a value is missing"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_digits_stay() {
        let json = Json::parse(
            "\u{feff} { \"b\": 1.50, // why\n \"a\": [/* none */ null, \"\\u00e9\\n\", {\"z\":true}] }",
        )
        .unwrap();
        assert_eq!(json.to_string(), r#"{"b":1.50,"a":[null,"é\n",{"z":true}]}"#);
        assert_eq!(json.copy(true).to_string(), r#"{"a":[null,"é\n",{"z":true}],"b":1.50}"#);
        assert_eq!(Json::parse(&format!("{json:#}")).unwrap(), json);
        assert!(Json::parse("{\n\"a\" 1}").unwrap_err().ends_with("a colon is missing at line 2, column 5"));
        for wrong in ["", "[1,]", "[,1]", "{} x", "\"\\", "-", &"[".repeat(100_000)] {
            assert!(Json::parse(wrong).is_err(), "{wrong:.20}");
        }
    }
}
