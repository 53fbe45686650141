//! The statements that are served. Whatever is not listed here is refused before anything is planned.

use super::change::{self, Change};
use super::name;
use crate::error::{Error, Result, code, fail};
use sqlparser::ast::{DataType, Expr, ObjectName, Query};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first words of statements that write, of those that are not supported, and of those to suggest for a
/// typo.
const WRITING: [&str; 17] = [
    "insert", "update", "delete", "merge", "truncate", "create", "alter", "drop", "grant", "revoke",
    "comment", "vacuum", "analyze", "reindex", "cluster", "lock", "import",
];
const UNSUPPORTED: [&str; 7] = ["call", "do", "listen", "notify", "load", "checkpoint", "security"];
const SERVED: [&str; 10] =
    ["SELECT", "WITH", "EXPLAIN", "SHOW", "BEGIN", "COMMIT", "ROLLBACK", "DECLARE", "FETCH", "CREATE"];

/// `COPY .. TO STDOUT`.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    /// `text`, `csv` or `binary`.
    pub format: String,
    pub has_header: bool,
    pub delimiter: Option<char>,
    pub null: Option<String>,
}

/// `None` for what a statement does not say.
#[derive(Clone, Debug, Default)]
pub struct TransactionModes {
    pub isolation: Option<&'static str>,
    pub is_read_only: Option<bool>,
}

#[derive(Clone, Copy, Debug)]
pub enum SavepointStep {
    Make,
    Release,
    Rollback,
}

#[derive(Clone, Debug)]
pub enum Command {
    Query(Arc<Query>),
    Explain {
        query: Arc<Query>,
        analyze: bool,
    },
    Copy(Arc<Query>, CopyOptions),
    /// Without a value, RESET.
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    SetModes {
        modes: TransactionModes,
        is_default: bool,
    },
    Show(String),
    Begin(TransactionModes),
    Commit,
    Rollback,
    Savepoint(SavepointStep, String),
    Declare {
        name: String,
        query: Arc<Query>,
        is_binary: bool,
        is_held: bool,
    },
    Fetch {
        name: String,
        rows: usize,
        is_move: bool,
    },
    /// `None` stands for ALL.
    Close(Option<String>),
    Prepare {
        name: String,
        types: Vec<DataType>,
        query: Arc<Query>,
    },
    Execute {
        name: String,
        args: Arc<[Expr]>,
    },
    Deallocate(Option<String>),
    DiscardAll,
    DiscardTemporary,
    /// Has no effect here. With its command tag.
    Nothing(&'static str),
    Change(Arc<Change>),
}

/// Takes these words if all of them come next.
pub(super) fn take_words(parser: &mut Parser<'_>, words: &str) -> bool {
    let is_word = |(index, word): (usize, &str)| match &parser.peek_nth_token_ref(index).token {
        Token::Word(next) => next.quote_style.is_none() && next.value.eq_ignore_ascii_case(word),
        _ => false,
    };

    let is_next = words.split(' ').enumerate().all(is_word);
    if is_next {
        words.split(' ').for_each(|_| parser.advance_token());
    }
    is_next
}

pub(super) fn take_one_of<'a>(parser: &mut Parser<'_>, choices: &[&'a str]) -> Option<&'a str> {
    choices.iter().copied().find(|words| take_words(parser, words))
}

pub(super) fn expect(parser: &mut Parser<'_>, words: &str) -> Result<()> {
    if take_words(parser, words) {
        Ok(())
    } else {
        Ok(parser.expected(&words.to_uppercase(), parser.peek_token())?)
    }
}

/// The next identifier, in lower case unless it has quotes.
pub(super) fn identifier(parser: &mut Parser<'_>) -> Result<String> {
    Ok(name(&parser.parse_identifier()?))
}

fn name_or_all(parser: &mut Parser<'_>) -> Result<Option<String>> {
    if take_words(parser, "all") { Ok(None) } else { identifier(parser).map(Some) }
}

pub(super) fn list<T>(
    parser: &mut Parser<'_>,
    read_item: impl Fn(&mut Parser<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    let mut items = vec![read_item(parser)?];
    while parser.consume_token(&Token::Comma) {
        items.push(read_item(parser)?);
    }
    Ok(items)
}

/// Empty if no bracket comes next.
pub(super) fn in_brackets<T>(
    parser: &mut Parser<'_>,
    read_item: impl Fn(&mut Parser<'_>) -> Result<T>,
) -> Result<Vec<T>> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(Vec::new());
    }

    let items = list(parser, read_item)?;
    parser.expect_token(&Token::RParen)?;
    Ok(items)
}

/// The value of a setting or an option: a word, a number or a string.
fn word(parser: &mut Parser<'_>) -> Result<String> {
    let next = parser.next_token();
    match next.token {
        Token::Word(word) => Ok(name(&word.into_ident(next.span))),
        Token::Number(text, _) | Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
            Ok(text)
        }
        Token::Minus if matches!(parser.peek_token().token, Token::Number(..)) => {
            Ok(format!("-{}", word(parser)?))
        }
        _ => Ok(parser.expected("a value", next)?),
    }
}

/// `(name [=] value, ..)`. A name alone is true.
pub(super) fn options(parser: &mut Parser<'_>) -> Result<BTreeMap<String, String>> {
    let read_item = |parser: &mut Parser<'_>| {
        let name = identifier(parser)?;
        let _ = parser.consume_token(&Token::Eq);
        let is_alone = matches!(parser.peek_token().token, Token::Comma | Token::RParen);
        let value = if is_alone { "true".into() } else { word(parser)? };
        Ok((name, value))
    };
    Ok(in_brackets(parser, read_item)?.into_iter().collect())
}

/// The parts of a dotted name, each in lower case unless it has quotes.
pub(super) fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(super::name).collect()
}

pub(super) fn query(parser: &mut Parser<'_>) -> Result<Arc<Query>> {
    if take_words(parser, "table") {
        return super::parse_query(&format!("SELECT * FROM {}", parser.parse_object_name(false)?));
    }

    let starts_query = ["select", "with", "values", "("]
        .contains(&parser.peek_token().to_string().to_ascii_lowercase().as_str());
    if starts_query { Ok(parser.parse_query()?.into()) } else { Err(refusal(parser)) }
}

/// The error for a statement that is not served, by its first word.
fn refusal(parser: &Parser<'_>) -> Error {
    let next = parser.peek_token();
    let error = match next.to_string().to_ascii_lowercase() {
        word if ["update", "delete", "merge"].contains(&word.as_str()) => {
            Error::new(code::READ_ONLY, format!("cannot execute {}, because rows that are written are read-only", word.to_uppercase()))
                .with_hint("Create the table anew, or only INSERT. In dbt, use materialized='table' or incremental_strategy='append'. `lipno erase` takes a person's records out of a topic.")
        }
        word if WRITING.contains(&word.as_str()) => {
            Error::new(code::READ_ONLY, format!("cannot execute {} {}", word.to_uppercase(), parser.peek_nth_token(1)))
                .with_hint("There are views, materialized views, tables and schemas, but no indexes or functions; give pandas index=False. Rights are Kafka's ACLs.")
        }
        word if UNSUPPORTED.contains(&word.as_str()) => Error::unsupported(word.to_uppercase()),
        _ if next.token == Token::EOF => Error::new(code::SYNTAX, "syntax error at end of input"),
        word => {
            Error::new(code::SYNTAX, format!("syntax error at or near \"{next}\"")).suggest(&word, SERVED)
        }
    };
    error.at(next.span.start)
}

fn modes(parser: &mut Parser<'_>) -> TransactionModes {
    let mut modes = TransactionModes::default();
    loop {
        match take_one_of(
            parser,
            &["isolation level", "read only", "read write", "not deferrable", "deferrable"],
        ) {
            Some("isolation level") => {
                modes.isolation = take_one_of(
                    parser,
                    &["serializable", "repeatable read", "read committed", "read uncommitted"],
                )
            }
            Some(access @ ("read only" | "read write")) => modes.is_read_only = Some(access == "read only"),
            None if !parser.consume_token(&Token::Comma) => return modes,
            _ => {}
        }
    }
}

/// A setting's name. SQL writes some with several words.
fn setting(parser: &mut Parser<'_>) -> Result<String> {
    Ok(match take_one_of(parser, &["time zone", "transaction isolation level", "session authorization"]) {
        Some("time zone") => "timezone".into(),
        Some("session authorization") => "session_authorization".into(),
        Some(_) => "transaction_isolation".into(),
        None => parts(&parser.parse_object_name(false)?).join("."),
    })
}

fn set(parser: &mut Parser<'_>) -> Result<Command> {
    let is_default = take_words(parser, "session characteristics as transaction");
    if is_default || take_words(parser, "transaction") {
        return Ok(Command::SetModes { modes: modes(parser), is_default });
    }

    let is_local = take_words(parser, "local");
    let name = match take_one_of(parser, &["session authorization", "names", "schema", "session"]) {
        Some("names") => "client_encoding".into(),
        Some("schema") => "search_path".into(),
        Some("session authorization") => "session_authorization".into(),
        _ => setting(parser)?,
    };

    let _ = take_words(parser, "to") || parser.consume_token(&Token::Eq);
    let value = if take_one_of(parser, &["default", "local"]).is_some() {
        None
    } else {
        Some(list(parser, word)?.join(", "))
    };
    Ok(Command::Set { name, value, is_local })
}

fn declare(parser: &mut Parser<'_>) -> Result<Command> {
    let name = identifier(parser)?;
    let is_binary = take_words(parser, "binary");
    while take_one_of(parser, &["insensitive", "asensitive", "no scroll", "scroll"]).is_some() {}
    expect(parser, "cursor")?;
    let is_held = take_one_of(parser, &["with hold", "without hold"]) == Some("with hold");
    expect(parser, "for")?;
    Ok(Command::Declare { name, query: query(parser)?, is_binary, is_held })
}

fn fetch(parser: &mut Parser<'_>, is_move: bool) -> Result<Command> {
    if take_one_of(parser, &["prior", "first", "last", "absolute", "relative", "backward"]).is_some()
        || parser.consume_token(&Token::Minus)
    {
        fail!(UNSUPPORTED, "a cursor can only go forward");
    }

    take_one_of(parser, &["forward", "next"]);
    let rows = match parser.peek_token().token {
        Token::Number(..) => parser.parse_literal_uint()? as usize,
        _ if take_words(parser, "all") => usize::MAX,
        _ => 1,
    };
    take_one_of(parser, &["from", "in"]);
    Ok(Command::Fetch { name: identifier(parser)?, rows, is_move })
}

/// Parses what follows COPY. Only a delimiter's first character counts, and a NULL text of 100 bytes or more is
/// ignored.
fn copy(parser: &mut Parser<'_>) -> Result<Command> {
    let query = if parser.consume_token(&Token::LParen) {
        let query = query(parser)?;
        parser.expect_token(&Token::RParen)?;
        query
    } else {
        let table = parser.parse_object_name(false)?;
        let columns = in_brackets(parser, |parser| Ok(super::quoted(&identifier(parser)?)))?;
        super::parse_query(&format!(
            "SELECT {} FROM {table}",
            if columns.is_empty() { "*".into() } else { columns.join(", ") }
        ))?
    };

    if !take_words(parser, "to stdout") {
        return Err(Error::new(code::READ_ONLY, "COPY can only write TO STDOUT")
            .with_hint("psql's \\copy writes a file on your machine."));
    }

    take_words(parser, "with");
    let mut given = options(parser)?;

    // The older syntax has its options without brackets.
    while let Some(keyword) =
        take_one_of(parser, &["csv", "binary", "header", "delimiter as", "delimiter", "null as", "null"])
    {
        match keyword.trim_end_matches(" as") {
            "csv" | "binary" => given.insert("format".into(), keyword.into()),
            "header" => given.insert(keyword.into(), "true".into()),
            key => given.insert(key.into(), word(parser)?),
        };
    }

    let copy = CopyOptions {
        format: given.remove("format").unwrap_or("text".into()).to_lowercase(),
        has_header: given
            .remove("header")
            .is_some_and(|text| crate::values::text::truth(&text) == Some(true)),
        delimiter: given.remove("delimiter").and_then(|text| text.chars().next()),
        null: given.remove("null").filter(|text| text.len() < 100),
    };

    let unknown_format =
        Some(&copy.format).filter(|format| !["text", "csv", "binary"].contains(&format.as_str()));
    match given.keys().next().or(unknown_format) {
        Some(other) => Err(Error::unsupported(format!("COPY with {other}"))),
        None => Ok(Command::Copy(query, copy)),
    }
}

/// How the statements other than queries and changes begin. One that begins another stands after it.
const STARTS: [&str; 25] = [
    "explain",
    "copy",
    "set",
    "reset",
    "show",
    "begin",
    "start transaction",
    "commit",
    "end",
    "rollback",
    "abort",
    "savepoint",
    "release savepoint",
    "release",
    "declare",
    "fetch",
    "move",
    "close",
    "prepare",
    "execute",
    "deallocate prepare",
    "deallocate",
    "discard all",
    "discard",
    "unlisten",
];

/// `sql` is the text that the parser's tokens are from.
pub(super) fn parse(parser: &mut Parser<'_>, sql: &str) -> Result<Command> {
    if let Some(start) = take_one_of(parser, &change::STARTS) {
        return Ok(Command::Change(change::parse(parser, start, sql)?.into()));
    }
    let Some(start) = take_one_of(parser, &STARTS) else { return query(parser).map(Command::Query) };
    if ["begin", "commit", "end", "rollback", "abort"].contains(&start) {
        take_one_of(parser, &["work", "transaction"]);
    }

    Ok(match start.split(' ').next().unwrap_or_default() {
        "explain" => {
            let analyze = options(parser)?
                .get("analyze")
                .is_some_and(|on| crate::values::text::truth(on) == Some(true))
                || take_words(parser, "analyze");
            take_words(parser, "verbose");
            Command::Explain { query: query(parser)?, analyze }
        }
        "copy" => copy(parser)?,
        "set" => set(parser)?,
        "reset" => Command::Set { name: setting(parser)?, value: None, is_local: false },
        "show" => Command::Show(setting(parser)?),
        "begin" | "start" => Command::Begin(modes(parser)),
        "commit" | "end" => Command::Commit,
        "rollback" if take_one_of(parser, &["to savepoint", "to"]).is_some() => {
            Command::Savepoint(SavepointStep::Rollback, identifier(parser)?)
        }
        "rollback" | "abort" => Command::Rollback,
        "savepoint" => Command::Savepoint(SavepointStep::Make, identifier(parser)?),
        "release" => Command::Savepoint(SavepointStep::Release, identifier(parser)?),
        "declare" => declare(parser)?,
        "fetch" | "move" => fetch(parser, start == "move")?,
        "close" => Command::Close(name_or_all(parser)?),
        "prepare" => {
            let name = identifier(parser)?;
            let types = in_brackets(parser, |parser| Ok(parser.parse_data_type()?))?;
            expect(parser, "as")?;
            Command::Prepare { name, types, query: query(parser)? }
        }
        "execute" => Command::Execute {
            name: identifier(parser)?,
            args: in_brackets(parser, |parser| Ok(parser.parse_expr()?))?.into(),
        },
        "deallocate" => Command::Deallocate(name_or_all(parser)?),
        "discard" if start == "discard all" => Command::DiscardAll,
        "discard" if take_one_of(parser, &["temporary", "temp"]).is_some() => Command::DiscardTemporary,
        "discard" => identifier(parser).map(|_| Command::Nothing("DISCARD"))?,
        "unlisten" => {
            parser.next_token();
            Command::Nothing("UNLISTEN")
        }
        other => return Err(Error::internal(format!("{other} has no parser"))),
    })
}
