//! The statements that are served. Whatever is not listed here is refused before anything is planned.

use super::name;
use crate::error::{Error, Result, code, fail, position_in};
use sqlparser::ast::{DataType, Expr, ObjectName, Query};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Location, Token};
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

#[derive(Clone, Debug)]
pub struct NewView {
    pub name: String,
    pub columns: Vec<String>,
    pub sql: String,
    pub query: Arc<Query>,
    /// `Some` for a materialized view, with what stands in WITH.
    pub options: Option<BTreeMap<String, String>>,
    pub replaces: bool,
    pub if_not_exists: bool,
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
    SetIsolation {
        level: Option<String>,
        is_default: bool,
    },
    Show(String),
    Begin(Option<String>),
    Commit,
    Rollback,
    /// SAVEPOINT, RELEASE or ROLLBACK. There is nothing to undo, so their names do not matter.
    Savepoint(&'static str),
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
    /// Has no effect here. With its command tag.
    Nothing(&'static str),
    CreateView(Arc<NewView>),
    DropView {
        names: Vec<String>,
        is_materialized: bool,
        if_exists: bool,
    },
    Refresh(String),
}

/// Takes these words if all of them come next.
fn take_words(parser: &mut Parser<'_>, words: &str) -> bool {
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

fn take_one_of<'a>(parser: &mut Parser<'_>, choices: &[&'a str]) -> Option<&'a str> {
    choices.iter().copied().find(|words| take_words(parser, words))
}

fn expect(parser: &mut Parser<'_>, words: &str) -> Result<()> {
    if take_words(parser, words) {
        Ok(())
    } else {
        Ok(parser.expected(&words.to_uppercase(), parser.peek_token())?)
    }
}

/// The next identifier, in lower case unless it has quotes.
fn identifier(parser: &mut Parser<'_>) -> Result<String> {
    Ok(name(&parser.parse_identifier()?))
}

fn name_or_all(parser: &mut Parser<'_>) -> Result<Option<String>> {
    if take_words(parser, "all") { Ok(None) } else { identifier(parser).map(Some) }
}

fn list<T>(parser: &mut Parser<'_>, read_item: impl Fn(&mut Parser<'_>) -> Result<T>) -> Result<Vec<T>> {
    let mut items = vec![read_item(parser)?];
    while parser.consume_token(&Token::Comma) {
        items.push(read_item(parser)?);
    }
    Ok(items)
}

/// Empty if no bracket comes next.
fn in_brackets<T>(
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
fn options(parser: &mut Parser<'_>) -> Result<BTreeMap<String, String>> {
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
fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(super::name).collect()
}

fn view_name(parser: &mut Parser<'_>) -> Result<String> {
    match parts(&parser.parse_object_name(false)?).as_slice() {
        [name] => Ok(name.clone()),
        [.., schema, name] if schema == "public" => Ok(name.clone()),
        _ => fail!(UNSUPPORTED, "views are in the schema public"),
    }
}

fn query(parser: &mut Parser<'_>) -> Result<Arc<Query>> {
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
        word if WRITING.contains(&word.as_str()) => Error::new(
            code::READ_ONLY,
            format!("cannot execute {}, because tables are read-only", word.to_uppercase()),
        )
        .with_hint("Kafka clients write to topics. CREATE and DROP work for VIEW and MATERIALIZED VIEW."),
        word if UNSUPPORTED.contains(&word.as_str()) => Error::unsupported(word.to_uppercase()),
        _ if next.token == Token::EOF => Error::new(code::SYNTAX, "syntax error at end of input"),
        word => {
            Error::new(code::SYNTAX, format!("syntax error at or near \"{next}\"")).suggest(&word, SERVED)
        }
    };
    error.at(next.span.start)
}

/// The isolation level among a transaction's modes.
fn modes(parser: &mut Parser<'_>) -> Option<String> {
    let mut level = None;
    loop {
        if take_words(parser, "isolation level") {
            level = take_one_of(
                parser,
                &["serializable", "repeatable read", "read committed", "read uncommitted"],
            )
            .map(String::from);
        } else if take_one_of(parser, &["read only", "read write", "not deferrable", "deferrable"]).is_none()
            && !parser.consume_token(&Token::Comma)
        {
            return level;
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
        return Ok(Command::SetIsolation { level: modes(parser), is_default });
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

/// `start` are the words that were taken already, such as `create or replace view`.
fn create_view(parser: &mut Parser<'_>, start: &str, sql: &str) -> Result<Command> {
    let if_not_exists = take_words(parser, "if not exists");
    let name = view_name(parser)?;
    let columns = in_brackets(parser, identifier)?;
    let options = start
        .contains("materialized")
        .then(|| if take_words(parser, "with") { options(parser) } else { Ok(BTreeMap::new()) })
        .transpose()?;
    expect(parser, "as")?;

    // The query is stored as the user wrote it, so its text is cut out by the places of its tokens.
    // `position_in` counts characters from 1, and line 0 means that a token has no place.
    let offset = |place: Location| if place.line > 0 { position_in(sql, place) - 1 } else { 0 };
    let first = offset(parser.peek_token().span.start);
    let query = query(parser)?;
    let sql = sql.chars().take(offset(parser.get_current_token().span.end)).skip(first).collect();
    take_words(parser, "with data");

    Ok(Command::CreateView(Arc::new(NewView {
        name,
        columns,
        sql,
        query,
        options,
        replaces: start.contains("replace"),
        if_not_exists,
    })))
}

/// How the statements other than queries begin. One that begins another stands after it.
const STARTS: [&str; 32] = [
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
    "create view",
    "create or replace view",
    "create materialized view",
    "drop view",
    "drop materialized view",
    "refresh materialized view concurrently",
    "refresh materialized view",
];

/// `sql` is the text that the parser's tokens are from.
pub(super) fn parse(parser: &mut Parser<'_>, sql: &str) -> Result<Command> {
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
            identifier(parser).map(|_| Command::Savepoint("ROLLBACK"))?
        }
        "rollback" | "abort" => Command::Rollback,
        "savepoint" => identifier(parser).map(|_| Command::Savepoint("SAVEPOINT"))?,
        "release" => identifier(parser).map(|_| Command::Savepoint("RELEASE"))?,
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
        "discard" => identifier(parser).map(|_| Command::Nothing("DISCARD"))?,
        "unlisten" => {
            parser.next_token();
            Command::Nothing("UNLISTEN")
        }
        "create" => create_view(parser, start, sql)?,
        "drop" => {
            let if_exists = take_words(parser, "if exists");
            let names = list(parser, view_name)?;
            take_one_of(parser, &["cascade", "restrict"]);
            Command::DropView { names, is_materialized: start.contains("materialized"), if_exists }
        }
        _ => Command::Refresh(view_name(parser)?),
    })
}
