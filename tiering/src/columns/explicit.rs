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

use super::kind::{ColumnKind, EpochUnit, PRECISION_MAX};
use super::list::{COLUMNS_MAX, Column, ColumnRole, Columns, DEPTH_MAX, EVERY_KEY, NewColumn};
use super::names::{ColumnNames, NAME_MAX, is_reserved};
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

/// Why a `lake.columns` is invalid. The number in a variant is the column's position, from 1.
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
    WholeKind(usize, ColumnKind),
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

/// Splits at the separators that are outside of quotes.
fn split_unquoted(text: &str, is_separator: impl Fn(char) -> bool) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |character| {
        if character == '"' {
            is_quoted = !is_quoted;
        }
        !is_quoted && is_separator(character)
    })
}

/// The columns that `text` names, in its order.
pub fn parse(text: &str) -> Result<Pinned, ExplicitError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(ExplicitError::TooLong);
    }
    if text.trim().is_empty() {
        return Err(ExplicitError::Empty);
    }

    let mut parser = Parser { rest: text, position: 0, count: 0 };
    let mut pinned = Pinned::default();
    let mut names = ColumnNames::default();
    loop {
        parser.position += 1;
        match parser.column(&mut names)? {
            Some(column) => pinned.columns.push(column),
            None => pinned.others = true,
        }
        if !parser.takes(',') {
            return Ok(pinned);
        }
    }
}

struct Parser<'a> {
    /// The text that is not read yet.
    rest: &'a str,
    /// The position of the current column, from 1, for errors.
    position: usize,
    /// Columns so far, with those in containers.
    count: usize,
}

impl<'a> Parser<'a> {
    /// Consumes `sign` if it comes next, after any blanks.
    fn takes(&mut self, sign: char) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(sign) else { return false };
        self.rest = rest;
        true
    }

    fn expects(&mut self, sign: char) -> Result<(), ExplicitError> {
        if self.takes(sign) { Ok(()) } else { Err(ExplicitError::Missing(self.position, sign)) }
    }

    /// Consumes the text up to a blank or one of `ends`, outside of quotes.
    fn word(&mut self, ends: &str) -> Result<&'a str, ExplicitError> {
        let text = self.rest.trim_start();
        let word = split_unquoted(text, |sign| sign.is_whitespace() || ends.contains(sign))
            .next()
            .unwrap_or_default();
        self.rest = text.get(word.len()..).unwrap_or_default();

        if word.matches('"').count() % 2 == 1 {
            Err(ExplicitError::OpenQuote(self.position))
        } else {
            Ok(word)
        }
    }

    /// Whether the current column has no more text.
    fn is_at_end(&self) -> bool {
        self.rest.trim_start().chars().next().is_none_or(|sign| sign == ',')
    }

    /// Parses `PATH TYPE [as NAME]`, or gives `None` for `*` alone.
    fn column(&mut self, names: &mut ColumnNames) -> Result<Option<NewColumn>, ExplicitError> {
        let position = self.position;
        let path = match self.word(",")? {
            "" => return Err(ExplicitError::EmptyColumn(position)),
            EVERY_KEY if self.is_at_end() => return Ok(None),
            path => parse_path(path, position)?,
        };

        let new = self.column_type(0)?;
        if path.last().is_some_and(|key| key == EVERY_KEY) && new.kind != ColumnKind::String {
            return Err(ExplicitError::WholeKind(position, new.kind));
        }

        let keyword = self.word(",")?;
        let alias = self.word(",")?;
        let name = if keyword.is_empty() {
            super::sanitise(&path)
        } else if keyword.eq_ignore_ascii_case("as") && !alias.is_empty() && self.is_at_end() {
            checked_name(alias, position)?
        } else {
            return Err(ExplicitError::Trailing(position, keyword.into()));
        };

        if !names.take(&name) {
            return Err(ExplicitError::Duplicate(position, name));
        }

        // Only a column with the name that its path gives (`sanitise`) is the path's main one. Another name makes a further one.
        let role = if name == super::sanitise(&path) { ColumnRole::Plain } else { ColumnRole::Extra };
        Ok(Some(NewColumn { name, path, role, ..new }))
    }

    /// A column of the type that follows, without name and path. `level`: how many containers are around it.
    fn column_type(&mut self, level: usize) -> Result<NewColumn, ExplicitError> {
        let position = self.position;
        let word = self.word(SIGNS)?;
        self.count += 1;

        if word.is_empty() {
            return Err(ExplicitError::NoKind(position));
        }
        if self.count > COLUMNS_MAX {
            return Err(ExplicitError::TooMany);
        }
        if level > LEVELS_MAX {
            return Err(ExplicitError::Levels(position));
        }

        let kind = match word.to_ascii_lowercase().as_str() {
            "decimal" => self.decimal()?,
            name => ColumnKind::from_name(name)
                .ok_or_else(|| ExplicitError::UnknownKind(position, word.into()))?,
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

    /// Parses the `(precision)` or `(precision, scale)` of a decimal.
    fn decimal(&mut self) -> Result<ColumnKind, ExplicitError> {
        let invalid = ExplicitError::Decimal(self.position);
        if !self.takes('(') {
            return Err(invalid);
        }

        let precision = self.word(SIGNS)?;
        let scale = if self.takes(',') { self.word(SIGNS)? } else { "0" };
        self.expects(')')?;

        match (precision.parse(), scale.parse()) {
            (Ok(precision), Ok(scale)) => ColumnKind::decimal(precision, scale).ok_or(invalid),
            _ => Err(invalid),
        }
    }

    /// Parses a timestamp's unit, such as `seconds` or `(seconds)`, if one follows.
    fn unit(&mut self) -> Result<Option<EpochUnit>, ExplicitError> {
        let before = self.rest;
        let has_bracket = self.takes('(');
        let word = self.word(SIGNS)?;

        let unit = EpochUnit::from_name(&word.to_ascii_lowercase());
        match unit {
            Some(_) if has_bracket => self.expects(')')?,
            Some(_) => {}
            None if word.is_empty() || word.eq_ignore_ascii_case("as") => self.rest = before,
            None => return Err(ExplicitError::Unit(self.position, word.into())),
        }
        Ok(unit)
    }

    /// Parses what is between the `<` and `>` of a container.
    fn children(&mut self, kind: ColumnKind, level: usize) -> Result<Vec<NewColumn>, ExplicitError> {
        match kind {
            ColumnKind::List => Ok(vec![self.column_type(level)?.into_child(ELEMENT)]),
            ColumnKind::Map => self.map_entry(level),
            _ => self.struct_fields(level),
        }
    }

    /// Parses `string, TYPE`.
    fn map_entry(&mut self, level: usize) -> Result<Vec<NewColumn>, ExplicitError> {
        let key = self.column_type(level)?;
        if key.kind != ColumnKind::String {
            return Err(ExplicitError::MapKey(self.position));
        }

        self.expects(',')?;
        let value = self.column_type(level)?;
        Ok(vec![key.into_child(KEY), value.into_child(VALUE)])
    }

    /// Parses `KEY: TYPE, ...`, in which the colons are optional.
    fn struct_fields(&mut self, level: usize) -> Result<Vec<NewColumn>, ExplicitError> {
        let mut names = ColumnNames::default();
        let mut fields = Vec::new();
        loop {
            // A field has one key, so a dot is part of it.
            let parts = parse_path(self.word(":,<>")?, self.position)?;
            let path = vec![parts.join(".")];
            let name = super::sanitise(&path);
            if !names.take(&name) {
                return Err(ExplicitError::Duplicate(self.position, name));
            }

            self.takes(':');
            fields.push(NewColumn { name, path, ..self.column_type(level)? });
            if !self.takes(',') {
                return Ok(fields);
            }
        }
    }
}

/// The type to write for one column in place of its own.
#[derive(Clone, Copy)]
pub(super) struct TypeOverride<'a> {
    pub column_id: i32,
    pub type_text: &'a str,
}

/// Writes a column's type as `lake.columns` has it. `changed` may apply to the column or to one in it.
pub(super) fn type_text(all: &Columns, column: &Column, changed: Option<TypeOverride<'_>>) -> String {
    if let Some(changed) = changed
        && changed.column_id == column.id
    {
        return changed.type_text.to_string();
    }
    if !column.kind.is_container() {
        return match column.reading.unit {
            Some(unit) => format!("{} {}", column.kind, unit.name()),
            None => column.kind.to_string(),
        };
    }

    let mut children = Vec::new();
    // A `Text` column was added beside a field for the values that do not fit it, so the user does not name it.
    for child in all.current_children(column.id).filter(|child| child.role != ColumnRole::Text) {
        let child_type = type_text(all, child, changed);
        children.push(match child.path.last() {
            Some(key) if column.kind == ColumnKind::Struct => format!("{}: {child_type}", key_text(key)),
            _ => child_type,
        });
    }
    format!("{}<{}>", column.kind, children.join(", "))
}

/// Writes a key as `lake.columns` has it: in quotes, unless it is a word.
pub(super) fn key_text(key: &str) -> String {
    let is_word = !key.is_empty()
        && key.chars().all(|character| character.is_alphanumeric() || matches!(character, '_' | '-' | '*'));
    if is_word { key.to_string() } else { format!("\"{}\"", key.replace('"', "\"\"")) }
}

/// Splits a path such as `a."b.c"` into its keys, without their quotes.
fn parse_path(path: &str, position: usize) -> Result<Vec<String>, ExplicitError> {
    let mut keys = Vec::new();
    for key in split_unquoted(path, |character| character == '.') {
        if let Some(quoted) = key.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            keys.push(quoted.replace("\"\"", "\""));
        } else if key.is_empty() || key.contains('"') {
            return Err(ExplicitError::Path(position, path.into()));
        } else {
            keys.push(key.to_string());
        }
    }

    if keys.len() > DEPTH_MAX { Err(ExplicitError::TooDeep(position)) } else { Ok(keys) }
}

/// The name after `as`, if a column may have it.
fn checked_name(name: &str, position: usize) -> Result<String, ExplicitError> {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name.len() <= NAME_MAX;
    if !is_name {
        return Err(ExplicitError::Name(position, name.into()));
    }
    if is_reserved(name) {
        return Err(ExplicitError::Reserved(position, name.into()));
    }
    Ok(name.into())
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
            assert_eq!((type_text(&all, &all.list()[0], None).as_str(), named.others), (want, true));
        }
    }

    #[test]
    fn others_may_be_found_out() {
        let pinned = parse("price double, *").unwrap();
        assert_eq!((pinned.columns.len(), pinned.others), (1, true));
        let pinned = parse("*").unwrap();
        assert_eq!((pinned.columns.len(), pinned.others), (0, true));
        let pinned = parse("* string as everything").unwrap();
        assert_eq!((pinned.columns.len(), pinned.others), (1, false));
    }

    #[test]
    fn what_is_wrong_is_told() {
        let err = |text: &str| parse(text).unwrap_err();
        assert_eq!(err("  "), ExplicitError::Empty);
        assert_eq!(err("a long,,b long"), ExplicitError::EmptyColumn(2));
        assert_eq!(err("a"), ExplicitError::NoKind(1));
        assert_eq!(err("a time"), ExplicitError::UnknownKind(1, "time".into()));
        assert_eq!(err("a long b"), ExplicitError::Trailing(1, "b".into()));
        assert_eq!(err("a long as 1b"), ExplicitError::Name(1, "1b".into()));
        assert_eq!(err("a long as kafka_a"), ExplicitError::Reserved(1, "kafka_a".into()));
        assert_eq!(err("a long, A string"), ExplicitError::Duplicate(2, "a".into()));
        assert_eq!(err("\"a long"), ExplicitError::OpenQuote(1));
        assert_eq!(err("a..b long"), ExplicitError::Path(1, "a..b".into()));
        assert_eq!(err("a.b.c.d.e.f long"), ExplicitError::TooDeep(1));
        assert_eq!(err("a.* long"), ExplicitError::WholeKind(1, ColumnKind::Long));
        assert_eq!(
            err(&(0..3_000).map(|n| format!("a{n} long")).collect::<Vec<_>>().join(",")),
            ExplicitError::TooMany
        );
        assert!(err("a time").to_string().contains("unknown type 'time'"));
        for text in ["a decimal", "a decimal(39,0)", "a decimal(2,3)", "a decimal(x)"] {
            assert_eq!(err(text), ExplicitError::Decimal(1), "{text}");
        }
        assert_eq!(err("a list<long"), ExplicitError::Missing(1, '>'));
        assert_eq!(err("a map<long, long>"), ExplicitError::MapKey(1));
        assert_eq!(err("a struct<b: long, B: long>"), ExplicitError::Duplicate(1, "b".into()));
        assert_eq!(err("a timestamp ms"), ExplicitError::Unit(1, "ms".into()));
        assert_eq!(err(&format!("a {}", "list<".repeat(9_000))), ExplicitError::Levels(1));
    }
}
