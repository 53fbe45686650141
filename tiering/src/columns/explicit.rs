//! Parses the columns that a user names in `lake.columns`: `id long, "a.b" double as ab, user.name string, *`.
//!
//! A key is a word, or anything in double quotes (a quote inside is doubled). `*` as the last key is the whole object as JSON
//! text. `*` alone stands for all other columns, which are inferred. A type is Iceberg's, such as `decimal(12,2)` or
//! `list<struct<sku: string, at: timestamptz seconds>>`.
//!
//! Invariants:
//! - An error quotes the words that are wrong.
//! - There are at most `COLUMNS_MAX` columns of at most `DEPTH_MAX` keys.
//!
//! Called where a topic's configs are validated and used.

use super::kind::{Kind, PRECISION_MAX, Unit};
use super::list::{COLUMNS_MAX, Column, Columns, DEPTH_MAX, EVERY_KEY, NewColumn, Role};
use super::names::{NAME_MAX, Names, is_reserved};
use super::path::{ELEMENT, KEY, LEVELS_MAX, VALUE};

const TEXT_BYTES_MAX: usize = 64 << 10;
/// What ends a word in a type.
const SIGNS: &str = ",<>()";

/// A parsed `lake.columns`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pinned {
    pub columns: Vec<NewColumn>,
    /// Columns for other keys are inferred, as if none were named.
    pub others: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExplicitError {
    #[error("no columns are named")]
    Empty,
    #[error("more than {TEXT_BYTES_MAX} bytes")]
    TooLong,
    #[error("more than {COLUMNS_MAX} columns")]
    TooMany,
    #[error("column {0} is empty")]
    EmptyColumn(usize),
    #[error("column {0}: a quote is not closed")]
    OpenQuote(usize),
    #[error("column {0}: '{1}' is not a field's name, or several with '.' between them")]
    Path(usize, String),
    #[error("column {0}: more than {DEPTH_MAX} names with '.' between them")]
    TooDeep(usize),
    #[error("column {0}: a type is missing")]
    NoKind(usize),
    #[error(
        "column {0}: unknown type '{1}'; use boolean, int, long, float, double, decimal(p,s), string, binary, date, timestamp, \
         timestamptz, list<..>, map<string, ..> or struct<..>"
    )]
    UnknownKind(usize, String),
    #[error("column {0}: a whole object is a string, not a {1}")]
    WholeKind(usize, Kind),
    #[error("column {0}: '{1}' is missing in the type")]
    Missing(usize, char),
    #[error(
        "column {0}: write decimal(p,s), with 1 to {PRECISION_MAX} digits p, of which s are after the point"
    )]
    Decimal(usize),
    #[error("column {0}: unknown unit '{1}'; use seconds, millis, micros or nanos")]
    Unit(usize, String),
    #[error("column {0}: the keys of a map are of type string")]
    MapKey(usize),
    #[error("column {0}: more than {LEVELS_MAX} structs, lists and maps inside each other")]
    Levels(usize),
    #[error("column {0}: '{1}' is not expected after the type; only `as <name>` is")]
    Trailing(usize, String),
    #[error(
        "column {0}: '{1}' cannot be a name: letters, digits and '_', no digit first, at most {NAME_MAX}"
    )]
    Name(usize, String),
    #[error("column {0}: the name '{1}' is reserved")]
    Reserved(usize, String),
    #[error("column {0}: the name '{1}' is used twice")]
    Duplicate(usize, String),
}

use ExplicitError as E;

/// Splits outside of quotes.
fn split(text: &str, at: impl Fn(char) -> bool) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |c| {
        is_quoted ^= c == '"';
        !is_quoted && at(c)
    })
}

/// The columns that `text` names, in its order.
pub fn parse(text: &str) -> Result<Pinned, ExplicitError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(E::TooLong);
    }
    if text.trim().is_empty() {
        return Err(E::Empty);
    }
    let (mut parser, mut out) = (Parser { rest: text, n: 0, count: 0 }, Pinned::default());
    let mut names = Names::new(std::iter::empty());
    loop {
        parser.n += 1;
        match parser.column(&mut names)? {
            Some(column) => out.columns.push(column),
            None => out.others = true,
        }
        if !parser.takes(',') {
            return Ok(out);
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
    /// The number of the current column.
    n: usize,
    /// Columns so far, with those in containers.
    count: usize,
}

impl<'a> Parser<'a> {
    fn takes(&mut self, c: char) -> bool {
        let rest = self.rest.trim_start().strip_prefix(c);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expects(&mut self, c: char) -> Result<(), ExplicitError> {
        if self.takes(c) { Ok(()) } else { Err(E::Missing(self.n, c)) }
    }

    /// The text up to a blank or one of `ends`, outside of quotes.
    fn word(&mut self, ends: &str) -> Result<&'a str, ExplicitError> {
        let text = self.rest.trim_start();
        let word = split(text, |c| c.is_whitespace() || ends.contains(c)).next().unwrap_or_default();
        self.rest = text.get(word.len()..).unwrap_or_default();
        if word.matches('"').count() % 2 == 1 { Err(E::OpenQuote(self.n)) } else { Ok(word) }
    }

    fn is_at_end(&self) -> bool {
        self.rest.trim_start().chars().next().is_none_or(|c| c == ',')
    }

    /// `None` for `*` alone.
    fn column(&mut self, names: &mut Names) -> Result<Option<NewColumn>, ExplicitError> {
        let n = self.n;
        let path = match self.word(",")? {
            "" => return Err(E::EmptyColumn(n)),
            EVERY_KEY if self.is_at_end() => return Ok(None),
            path => keys(path, n)?,
        };
        let new = self.of_type(0)?;
        if path.last().is_some_and(|k| k == EVERY_KEY) && new.kind != Kind::String {
            return Err(E::WholeKind(n, new.kind));
        }
        let name = match (self.word(",")?, self.word(",")?) {
            ("", _) => super::sanitise(&path),
            (word, name) if word.eq_ignore_ascii_case("as") && !name.is_empty() && self.is_at_end() => {
                check(name, n)?
            }
            (word, _) => return Err(E::Trailing(n, word.into())),
        };
        if !names.take(&name) {
            return Err(E::Duplicate(n, name));
        }
        let role = if name == super::sanitise(&path) { Role::Plain } else { Role::Extra };
        Ok(Some(NewColumn { name, path, role, ..new }))
    }

    /// A column of the type that follows, without name and path. `level`: how many containers are around it.
    fn of_type(&mut self, level: usize) -> Result<NewColumn, ExplicitError> {
        let (n, word) = (self.n, self.word(SIGNS)?);
        self.count += 1;
        match () {
            () if word.is_empty() => return Err(E::NoKind(n)),
            () if self.count > COLUMNS_MAX => return Err(E::TooMany),
            () if level > LEVELS_MAX => return Err(E::Levels(n)),
            () => {}
        }
        let kind = match word.to_ascii_lowercase().as_str() {
            "decimal" => self.decimal()?,
            name => Kind::from_name(name).ok_or_else(|| E::UnknownKind(n, word.into()))?,
        };
        let mut new = NewColumn { kind, ..NewColumn::default() };
        if kind.is_timestamp() {
            new.reading.unit = self.unit()?;
        }
        if kind.is_container() {
            self.expects('<')?;
            new.children = self.children(kind, level + 1)?;
            self.expects('>')?;
        }
        Ok(new)
    }

    fn decimal(&mut self) -> Result<Kind, ExplicitError> {
        let wrong = E::Decimal(self.n);
        self.expects('(').map_err(|_| wrong.clone())?;
        let precision = self.word(SIGNS)?;
        let scale = if self.takes(',') { self.word(SIGNS)? } else { "0" };
        self.expects(')')?;
        precision.parse().ok().zip(scale.parse().ok()).and_then(|(p, s)| Kind::decimal(p, s)).ok_or(wrong)
    }

    /// `seconds` or `(seconds)`, if it follows.
    fn unit(&mut self) -> Result<Option<Unit>, ExplicitError> {
        let (before, has_bracket) = (self.rest, self.takes('('));
        let word = self.word(SIGNS)?;
        let unit = Unit::from_name(&word.to_ascii_lowercase());
        match unit {
            Some(_) if has_bracket => self.expects(')')?,
            Some(_) => {}
            None if word.is_empty() || word.eq_ignore_ascii_case("as") => self.rest = before,
            None => return Err(E::Unit(self.n, word.into())),
        }
        Ok(unit)
    }

    fn children(&mut self, kind: Kind, level: usize) -> Result<Vec<NewColumn>, ExplicitError> {
        let named = |key: &str, new| NewColumn { name: key.into(), path: vec![key.into()], ..new };
        if kind == Kind::List {
            return Ok(vec![named(ELEMENT, self.of_type(level)?)]);
        }
        if kind == Kind::Map {
            let key =
                Some(self.of_type(level)?).filter(|key| key.kind == Kind::String).ok_or(E::MapKey(self.n))?;
            self.expects(',')?;
            return Ok(vec![named(KEY, key), named(VALUE, self.of_type(level)?)]);
        }
        let (mut names, mut fields) = (Names::new(std::iter::empty()), Vec::new());
        loop {
            // A field has one key, so a dot is part of it.
            let path = vec![keys(self.word(":,<>")?, self.n)?.join(".")];
            let name = super::sanitise(&path);
            if !names.take(&name) {
                return Err(E::Duplicate(self.n, name));
            }
            self.takes(':');
            fields.push(NewColumn { name, path, ..self.of_type(level)? });
            if !self.takes(',') {
                return Ok(fields);
            }
        }
    }
}

/// A type as `lake.columns` has it. The column `id` in it gets the type `other`.
pub(super) fn type_text(all: &Columns, c: &Column, (id, other): (i32, &str)) -> String {
    let children =
        all.children(c.id).filter(|c| c.role != Role::Text && !c.is_retired && !all.is_replaced(c));
    let child = |child: &Column| match (c.kind, child.path.last()) {
        (Kind::Struct, Some(key)) => format!("{}: {}", key_text(key), type_text(all, child, (id, other))),
        _ => type_text(all, child, (id, other)),
    };
    match c.reading.unit {
        _ if c.id == id => other.to_string(),
        _ if c.kind.is_container() => {
            format!("{}<{}>", c.kind, children.map(child).collect::<Vec<_>>().join(", "))
        }
        Some(unit) => format!("{} {}", c.kind, unit.name()),
        None => c.kind.to_string(),
    }
}

/// A key as `lake.columns` has it.
pub(super) fn key_text(key: &str) -> String {
    let is_word = !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '*'));
    if is_word { key.to_string() } else { format!("\"{}\"", key.replace('"', "\"\"")) }
}

fn keys(path: &str, n: usize) -> Result<Vec<String>, ExplicitError> {
    let key = |key: &str| match key.strip_prefix('"').and_then(|k| k.strip_suffix('"')) {
        Some(inside) => Some(inside.replace("\"\"", "\"")),
        None => (!key.is_empty() && !key.contains('"')).then(|| key.to_string()),
    };
    let keys: Option<Vec<String>> = split(path, |c| c == '.').map(key).collect();
    let keys = keys.ok_or_else(|| E::Path(n, path.into()))?;
    if keys.len() > DEPTH_MAX { Err(E::TooDeep(n)) } else { Ok(keys) }
}

fn check(name: &str, n: usize) -> Result<String, ExplicitError> {
    let is_name = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.len() <= NAME_MAX;
    match is_name {
        false => Err(E::Name(n, name.into())),
        true if is_reserved(name) => Err(E::Reserved(n, name.into())),
        true => Ok(name.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_as_people_write_them() {
        let columns =
            parse("id long, \"a.b\".c DOUBLE as ab ,ts\ttimestamptz, \"say \"\"x\"\"\" string, m.* string")
                .unwrap();
        assert!(!columns.others);
        let short: Vec<_> =
            columns.columns.iter().map(|c| format!("{}={}:{}", c.name, c.path.join("/"), c.kind)).collect();
        assert_eq!(
            short,
            [
                "id=id:long",
                "ab=a.b/c:double",
                "ts=ts:timestamptz",
                "say__x_=say \"x\":string",
                "m__=m/*:string"
            ]
        );
    }

    #[test]
    fn a_type_is_written_as_it_is_read() {
        for (text, want) in [
            ("DECIMAL( 12 , 2 )", "decimal(12,2)"),
            ("timestamptz(micros) as b", "timestamptz micros"),
            ("map < string,list<timestamp seconds> >", "map<string, list<timestamp seconds>>"),
            (
                "struct<a:int, \"b c\" struct<d.e: binary>>",
                "struct<a: int, \"b c\": struct<\"d.e\": binary>>",
            ),
        ] {
            let named = parse(&format!("price(<usd {text}, *")).unwrap();
            let all = Columns::default().with(&named.columns, 100);
            assert_eq!((type_text(&all, &all.list()[0], (0, "")).as_str(), named.others), (want, true));
        }
    }

    #[test]
    fn others_may_be_found_out() {
        let p = parse("price double, *").unwrap();
        assert_eq!((p.columns.len(), p.others), (1, true));
        let p = parse("*").unwrap();
        assert_eq!((p.columns.len(), p.others), (0, true));
        let p = parse("* string as everything").unwrap();
        assert_eq!((p.columns.len(), p.others), (1, false));
    }

    #[test]
    fn what_is_wrong_is_told() {
        let err = |text: &str| parse(text).unwrap_err();
        assert_eq!(err("  "), E::Empty);
        assert_eq!(err("a long,,b long"), E::EmptyColumn(2));
        assert_eq!(err("a"), E::NoKind(1));
        assert_eq!(err("a time"), E::UnknownKind(1, "time".into()));
        assert_eq!(err("a long b"), E::Trailing(1, "b".into()));
        assert_eq!(err("a long as 1b"), E::Name(1, "1b".into()));
        assert_eq!(err("a long as kafka_a"), E::Reserved(1, "kafka_a".into()));
        assert_eq!(err("a long, A string"), E::Duplicate(2, "a".into()));
        assert_eq!(err("\"a long"), E::OpenQuote(1));
        assert_eq!(err("a..b long"), E::Path(1, "a..b".into()));
        assert_eq!(err("a.b.c.d.e.f long"), E::TooDeep(1));
        assert_eq!(err("a.* long"), E::WholeKind(1, Kind::Long));
        assert_eq!(err(&(0..3_000).map(|n| format!("a{n} long")).collect::<Vec<_>>().join(",")), E::TooMany);
        assert!(err("a time").to_string().contains("unknown type 'time'"));
        for text in ["a decimal", "a decimal(39,0)", "a decimal(2,3)", "a decimal(x)"] {
            assert_eq!(err(text), E::Decimal(1), "{text}");
        }
        assert_eq!(err("a list<long"), E::Missing(1, '>'));
        assert_eq!(err("a map<long, long>"), E::MapKey(1));
        assert_eq!(err("a struct<b: long, B: long>"), E::Duplicate(1, "b".into()));
        assert_eq!(err("a timestamp ms"), E::Unit(1, "ms".into()));
        assert_eq!(err(&format!("a {}", "list<".repeat(9_000))), E::Levels(1));
    }
}
