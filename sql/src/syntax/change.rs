//! The statements that change views, tables and schemas.
//!
//! Invariant: all that can change something is a `Change`, so that a session refuses and checks them in one place.

use super::command::{expect, identifier, in_brackets, list, options, parts, query, take_one_of, take_words};
use crate::error::{Error, Result, code, fail, position_in};
use sqlparser::ast::{DataType, Query};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Token};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Table,
    View,
    Materialized,
    Schema,
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Kind::Table => "table",
            Kind::View => "view",
            Kind::Materialized => "materialized view",
            Kind::Schema => "schema",
        }
    }
}

#[derive(Clone, Debug)]
pub struct WrittenName {
    pub schema: Option<String>,
    pub name: String,
}

#[derive(Clone, Debug)]
pub struct NewColumn {
    pub name: String,
    /// `None` if a query gives it.
    pub ty: Option<DataType>,
    pub is_required: bool,
}

/// What stands in WITH or SET. RESET gives `None`.
pub type Options = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug)]
pub struct NewRelation {
    pub name: WrittenName,
    pub columns: Vec<NewColumn>,
    /// Only a table can be without.
    pub query: Option<Arc<Query>>,
    /// The query as it was written.
    pub sql: String,
    pub options: Options,
    pub has_data: bool,
    pub replaces: bool,
    pub if_not_exists: bool,
}

#[derive(Clone, Debug)]
pub struct Insert {
    pub table: WrittenName,
    pub columns: Vec<String>,
    pub query: Arc<Query>,
}

#[derive(Clone, Debug)]
pub enum Alteration {
    Name(String),
    Schema(String),
    Options(Options),
}

#[derive(Clone, Debug)]
pub enum Action {
    Create(NewRelation),
    CreateSchema { name: String, if_not_exists: bool },
    Insert(Insert),
    Truncate(Vec<WrittenName>),
    Refresh(WrittenName),
    Alter { name: WrittenName, if_exists: bool, alteration: Alteration },
    Comment { name: WrittenName, column: Option<String>, text: Option<String> },
    Drop { names: Vec<WrittenName>, if_exists: bool, cascades: bool },
}

#[derive(Clone, Debug)]
pub struct Change {
    pub kind: Kind,
    pub action: Action,
    /// Such as `DROP VIEW`.
    pub tag: String,
}

/// How they begin. One that begins another stands after it. The client suite tries each in a read-only session, without rights,
/// and in the audit log.
pub(super) const STARTS: [&str; 28] = [
    "create view",
    "create or replace view",
    "create materialized view",
    "create or replace materialized view",
    "create table",
    "create unlogged table",
    "create temporary table",
    "create temp table",
    "create temporary view",
    "create temp view",
    "create schema",
    "insert into",
    "truncate",
    "refresh materialized view",
    "alter table",
    "alter view",
    "alter materialized view",
    "comment on table",
    "comment on view",
    "comment on materialized view",
    "comment on schema",
    "comment on column",
    "drop table",
    "drop view",
    "drop materialized view",
    "drop schema",
    "create or replace temporary view",
    "create or replace temp view",
];

fn name_from(mut parts: Vec<String>) -> WrittenName {
    WrittenName { name: parts.pop().unwrap_or_default(), schema: parts.pop() }
}

fn written_name(parser: &mut Parser<'_>) -> Result<WrittenName> {
    Ok(name_from(parts(&parser.parse_object_name(false)?)))
}

fn given_options(parser: &mut Parser<'_>) -> Result<Options> {
    Ok(options(parser)?.into_iter().map(|(name, value)| (name, Some(value))).collect())
}

fn is_end_of_item(parser: &Parser<'_>) -> bool {
    matches!(parser.peek_token_ref().token, Token::Comma | Token::RParen | Token::EOF)
}

fn column(parser: &mut Parser<'_>) -> Result<NewColumn> {
    let refusal = |word: String| {
        Error::unsupported(format!("{} in a table", word.to_uppercase()))
            .with_hint("A column can have a type and NOT NULL.")
    };
    if let Some(words) =
        take_one_of(parser, &["constraint", "primary key", "unique", "foreign key", "check", "like"])
    {
        return Err(refusal(words.into()));
    }

    let name = identifier(parser)?;
    let ty = if is_end_of_item(parser) { None } else { Some(parser.parse_data_type()?) };
    let is_required = take_one_of(parser, &["not null", "null"]) == Some("not null");
    if !is_end_of_item(parser) {
        return Err(refusal(parser.peek_token().to_string()));
    }
    Ok(NewColumn { name, ty, is_required })
}

fn create(parser: &mut Parser<'_>, start: &str, kind: Kind, sql: &str) -> Result<Action> {
    let if_not_exists = take_words(parser, "if not exists");
    let mut name = written_name(parser)?;
    if kind == Kind::Schema {
        return Ok(Action::CreateSchema { name: name.name, if_not_exists });
    }
    if start.contains(" temp")
        && name
            .schema
            .replace(crate::names::TEMPORARY.into())
            .is_some_and(|schema| schema != crate::names::TEMPORARY)
    {
        fail!(SYNTAX, "a temporary {} has no schema", kind.word());
    }

    let columns = in_brackets(parser, column)?;
    let options = if kind == Kind::Materialized && take_words(parser, "with") {
        given_options(parser)?
    } else {
        Options::new()
    };
    if take_words(parser, "on commit") && !take_words(parser, "preserve rows") {
        return Err(Error::unsupported("ON COMMIT, other than PRESERVE ROWS,"));
    }
    let has_types = columns.iter().any(|column| column.ty.is_some());
    let mut new = NewRelation {
        name,
        columns,
        query: None,
        sql: String::new(),
        options,
        has_data: true,
        replaces: start.contains("replace"),
        if_not_exists,
    };
    match kind {
        Kind::Table if has_types => return Ok(Action::Create(new)),
        _ if has_types => fail!(SYNTAX, "the columns of a view have the types of its query"),
        _ => expect(parser, "as")?,
    }

    // The query is stored as the user wrote it, so its text is cut out by the places of its tokens.
    // `position_in` counts characters from 1, and line 0 means that a token has no place.
    let offset = |place: Location| if place.line > 0 { position_in(sql, place) - 1 } else { 0 };
    let first = offset(parser.peek_token().span.start);
    new.query = Some(query(parser)?);
    new.sql = sql.chars().take(offset(parser.get_current_token().span.end)).skip(first).collect();
    new.has_data = take_one_of(parser, &["with data", "with no data"]) != Some("with no data");
    Ok(Action::Create(new))
}

fn insert(parser: &mut Parser<'_>) -> Result<Action> {
    let table = written_name(parser)?;
    // A bracket begins either the columns or the query.
    let has_columns = matches!(parser.peek_nth_token_ref(2).token, Token::Comma | Token::RParen);
    let columns = if has_columns { in_brackets(parser, identifier)? } else { Vec::new() };
    let query = query(parser)?;

    match take_one_of(parser, &["on conflict", "returning"]) {
        Some(clause) => Err(Error::unsupported(format!("INSERT with {}", clause.to_uppercase()))),
        None => Ok(Action::Insert(Insert { table, columns, query })),
    }
}

fn alter(parser: &mut Parser<'_>, kind: Kind) -> Result<Action> {
    let if_exists = take_words(parser, "if exists");
    let name = written_name(parser)?;

    let alteration = match (take_one_of(parser, &["rename to", "set schema", "set", "reset"]), kind) {
        (Some("rename to"), _) => Alteration::Name(identifier(parser)?),
        (Some("set schema"), _) => Alteration::Schema(identifier(parser)?),
        (Some("set"), Kind::Materialized) => Alteration::Options(given_options(parser)?),
        (Some("reset"), Kind::Materialized) => Alteration::Options(
            in_brackets(parser, identifier)?.into_iter().map(|name| (name, None)).collect(),
        ),
        _ => {
            return Err(Error::new(
                code::READ_ONLY,
                "ALTER can only rename, and change the options of a materialized view",
            )
            .with_hint("For other columns, create the table anew. dbt does so with --full-refresh."));
        }
    };
    Ok(Action::Alter { name, if_exists, alteration })
}

fn comment(parser: &mut Parser<'_>, is_of_column: bool) -> Result<Action> {
    let mut parts = parts(&parser.parse_object_name(false)?);
    let column = parts.pop_if(|_| is_of_column);
    expect(parser, "is")?;

    let text = if take_words(parser, "null") {
        None
    } else {
        let next = parser.next_token();
        match next.token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Some(text),
            Token::DollarQuotedString(quoted) => Some(quoted.value),
            _ => parser.expected("a string", next)?,
        }
    };
    Ok(Action::Comment { name: name_from(parts), column, text: text.filter(|text| !text.is_empty()) })
}

/// `start` is one of `STARTS`, which was taken already. `sql` is the text that the parser's tokens are from.
pub(super) fn parse(parser: &mut Parser<'_>, start: &str, sql: &str) -> Result<Change> {
    let kind = [Kind::Materialized, Kind::View, Kind::Schema]
        .into_iter()
        .find(|kind| start.ends_with(kind.word()))
        .unwrap_or(Kind::Table);
    let verb = start.split(' ').next().unwrap_or_default();

    let action = match verb {
        "create" => create(parser, start, kind, sql)?,
        "insert" => insert(parser)?,
        "alter" => alter(parser, kind)?,
        "comment" => comment(parser, start.ends_with("column"))?,
        "truncate" => {
            take_words(parser, "table");
            let names = list(parser, written_name)?;
            // There are no sequences and no foreign keys.
            while take_one_of(parser, &["restart identity", "continue identity", "cascade", "restrict"])
                .is_some()
            {}
            Action::Truncate(names)
        }
        "refresh" => {
            take_words(parser, "concurrently");
            let name = written_name(parser)?;
            take_words(parser, "with data");
            Action::Refresh(name)
        }
        _ => {
            let if_exists = take_words(parser, "if exists");
            let names = list(parser, written_name)?;
            Action::Drop {
                names,
                if_exists,
                cascades: take_one_of(parser, &["cascade", "restrict"]) == Some("cascade"),
            }
        }
    };

    let tag =
        if ["insert", "comment"].contains(&verb) { verb.into() } else { format!("{verb} {}", kind.word()) };
    Ok(Change { kind, action, tag: tag.to_uppercase() })
}
