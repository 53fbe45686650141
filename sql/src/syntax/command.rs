//! The statements that are served. Whatever is not listed here is refused before anything is planned.

use super::name;
use crate::error::{Error, Result, code, fail};
use sqlparser::ast::{DataType, Expr, ObjectName, Query};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;
use std::collections::BTreeMap;
use std::sync::Arc;

const WRITING: [&str; 17] = [
    "insert", "update", "delete", "merge", "truncate", "create", "alter", "drop", "grant", "revoke",
    "comment", "vacuum", "analyze", "reindex", "cluster", "lock", "import",
];
const OTHERS: [&str; 7] = ["call", "do", "listen", "notify", "load", "checkpoint", "security"];
const SERVED: [&str; 10] =
    ["SELECT", "WITH", "EXPLAIN", "SHOW", "BEGIN", "COMMIT", "ROLLBACK", "DECLARE", "FETCH", "CREATE"];

/// `COPY .. TO STDOUT`.
#[derive(Clone, Debug, Default)]
pub struct Copy {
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
    Copy(Arc<Query>, Copy),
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
fn takes(p: &mut Parser<'_>, words: &str) -> bool {
    let is_word = |(n, word): (usize, &str)| matches!(&p.peek_nth_token_ref(n).token, Token::Word(own) if own.quote_style.is_none() && own.value.eq_ignore_ascii_case(word));
    let is_next = words.split(' ').enumerate().all(is_word);
    words.split(' ').filter(|_| is_next).for_each(|_| p.advance_token());
    is_next
}

fn takes_one<'a>(p: &mut Parser<'_>, choices: &[&'a str]) -> Option<&'a str> {
    choices.iter().copied().find(|words| takes(p, words))
}

fn expect(p: &mut Parser<'_>, words: &str) -> Result<()> {
    if takes(p, words) { Ok(()) } else { Ok(p.expected(&words.to_uppercase(), p.peek_token())?) }
}

fn identifier(p: &mut Parser<'_>) -> Result<String> {
    Ok(name(&p.parse_identifier()?))
}

fn name_or_all(p: &mut Parser<'_>) -> Result<Option<String>> {
    if takes(p, "all") { Ok(None) } else { identifier(p).map(Some) }
}

fn list<T>(p: &mut Parser<'_>, one: impl Fn(&mut Parser<'_>) -> Result<T>) -> Result<Vec<T>> {
    let mut all = vec![one(p)?];
    while p.consume_token(&Token::Comma) {
        all.push(one(p)?);
    }
    Ok(all)
}

/// Empty if no bracket comes next.
fn in_brackets<T>(p: &mut Parser<'_>, one: impl Fn(&mut Parser<'_>) -> Result<T>) -> Result<Vec<T>> {
    if !p.consume_token(&Token::LParen) {
        return Ok(Vec::new());
    }
    let all = list(p, one)?;
    p.expect_token(&Token::RParen)?;
    Ok(all)
}

fn word(p: &mut Parser<'_>) -> Result<String> {
    let t = p.next_token();
    match t.token {
        Token::Word(word) => Ok(name(&word.into_ident(t.span))),
        Token::Number(text, _) | Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
            Ok(text)
        }
        Token::Minus if matches!(p.peek_token().token, Token::Number(..)) => Ok(format!("-{}", word(p)?)),
        _ => Ok(p.expected("a value", t)?),
    }
}

fn options(p: &mut Parser<'_>) -> Result<BTreeMap<String, String>> {
    let one = |p: &mut Parser<'_>| {
        let (name, _) = (identifier(p)?, p.consume_token(&Token::Eq));
        Ok((
            name,
            if matches!(p.peek_token().token, Token::Comma | Token::RParen) {
                "true".into()
            } else {
                word(p)?
            },
        ))
    };
    Ok(in_brackets(p, one)?.into_iter().collect())
}

fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(super::name).collect()
}

fn view_name(p: &mut Parser<'_>) -> Result<String> {
    match parts(&p.parse_object_name(false)?).as_slice() {
        [name] => Ok(name.clone()),
        [.., schema, name] if schema == "public" => Ok(name.clone()),
        _ => fail!(UNSUPPORTED, "views are in the schema public"),
    }
}

fn query(p: &mut Parser<'_>) -> Result<Arc<Query>> {
    if takes(p, "table") {
        return super::parse_query(&format!("SELECT * FROM {}", p.parse_object_name(false)?));
    }
    let starts_query =
        ["select", "with", "values", "("].contains(&p.peek_token().to_string().to_ascii_lowercase().as_str());
    if starts_query { Ok(p.parse_query()?.into()) } else { Err(refusal(p)) }
}

fn refusal(p: &Parser<'_>) -> Error {
    let t = p.peek_token();
    let error = match t.to_string().to_ascii_lowercase() {
        word if WRITING.contains(&word.as_str()) => Error::new(
            code::READ_ONLY,
            format!("cannot execute {}, because tables are read-only", word.to_uppercase()),
        )
        .with_hint("Kafka clients write to topics. CREATE and DROP work for VIEW and MATERIALIZED VIEW."),
        word if OTHERS.contains(&word.as_str()) => Error::unsupported(word.to_uppercase()),
        _ if t.token == Token::EOF => Error::new(code::SYNTAX, "syntax error at end of input"),
        word => Error::new(code::SYNTAX, format!("syntax error at or near \"{t}\"")).suggest(&word, SERVED),
    };
    error.at(t.span.start)
}

/// The isolation level among a transaction's modes.
fn modes(p: &mut Parser<'_>) -> Option<String> {
    let mut level = None;
    loop {
        if takes(p, "isolation level") {
            level = takes_one(p, &["serializable", "repeatable read", "read committed", "read uncommitted"])
                .map(String::from);
        } else if takes_one(p, &["read only", "read write", "not deferrable", "deferrable"]).is_none()
            && !p.consume_token(&Token::Comma)
        {
            return level;
        }
    }
}

fn setting(p: &mut Parser<'_>) -> Result<String> {
    Ok(match takes_one(p, &["time zone", "transaction isolation level", "session authorization"]) {
        Some("time zone") => "timezone".into(),
        Some("session authorization") => "session_authorization".into(),
        Some(_) => "transaction_isolation".into(),
        None => parts(&p.parse_object_name(false)?).join("."),
    })
}

fn set(p: &mut Parser<'_>) -> Result<Command> {
    let is_default = takes(p, "session characteristics as transaction");
    if is_default || takes(p, "transaction") {
        return Ok(Command::SetIsolation { level: modes(p), is_default });
    }
    let is_local = takes(p, "local");
    let name = match takes_one(p, &["session authorization", "names", "schema", "session"]) {
        Some("names") => "client_encoding".into(),
        Some("schema") => "search_path".into(),
        Some("session authorization") => "session_authorization".into(),
        _ => setting(p)?,
    };
    let _ = takes(p, "to") || p.consume_token(&Token::Eq);
    let value =
        if takes_one(p, &["default", "local"]).is_some() { None } else { Some(list(p, word)?.join(", ")) };
    Ok(Command::Set { name, value, is_local })
}

fn declare(p: &mut Parser<'_>) -> Result<Command> {
    let (name, is_binary) = (identifier(p)?, takes(p, "binary"));
    while takes_one(p, &["insensitive", "asensitive", "no scroll", "scroll"]).is_some() {}
    expect(p, "cursor")?;
    let is_held = takes_one(p, &["with hold", "without hold"]) == Some("with hold");
    expect(p, "for")?;
    Ok(Command::Declare { name, query: query(p)?, is_binary, is_held })
}

fn fetch(p: &mut Parser<'_>, is_move: bool) -> Result<Command> {
    if takes_one(p, &["prior", "first", "last", "absolute", "relative", "backward"]).is_some()
        || p.consume_token(&Token::Minus)
    {
        fail!(UNSUPPORTED, "a cursor can only go forward");
    }
    takes_one(p, &["forward", "next"]);
    let rows = match p.peek_token().token {
        Token::Number(..) => p.parse_literal_uint()? as usize,
        _ if takes(p, "all") => usize::MAX,
        _ => 1,
    };
    takes_one(p, &["from", "in"]);
    Ok(Command::Fetch { name: identifier(p)?, rows, is_move })
}

fn copy(p: &mut Parser<'_>) -> Result<Command> {
    let query = if p.consume_token(&Token::LParen) {
        (query(p)?, p.expect_token(&Token::RParen)?).0
    } else {
        let (table, columns) =
            (p.parse_object_name(false)?, in_brackets(p, |p| Ok(super::quoted(&identifier(p)?)))?);
        super::parse_query(&format!(
            "SELECT {} FROM {table}",
            if columns.is_empty() { "*".into() } else { columns.join(", ") }
        ))?
    };
    if !takes(p, "to stdout") {
        return Err(Error::new(code::READ_ONLY, "COPY can only write TO STDOUT")
            .with_hint("psql's \\copy writes a file on your machine."));
    }
    takes(p, "with");
    let mut all = options(p)?;
    while let Some(old) =
        takes_one(p, &["csv", "binary", "header", "delimiter as", "delimiter", "null as", "null"])
    {
        match old.trim_end_matches(" as") {
            "csv" | "binary" => all.insert("format".into(), old.into()),
            "header" => all.insert(old.into(), "true".into()),
            key => all.insert(key.into(), word(p)?),
        };
    }
    let copy = Copy {
        format: all.remove("format").unwrap_or("text".into()).to_lowercase(),
        has_header: all.remove("header").is_some_and(|text| crate::values::text::truth(&text) == Some(true)),
        delimiter: all.remove("delimiter").and_then(|text| text.chars().next()),
        null: all.remove("null").filter(|text| text.len() < 100),
    };
    match all
        .keys()
        .next()
        .or(Some(&copy.format).filter(|format| !["text", "csv", "binary"].contains(&format.as_str())))
    {
        Some(other) => Err(Error::unsupported(format!("COPY with {other}"))),
        None => Ok(Command::Copy(query, copy)),
    }
}

fn create_view(p: &mut Parser<'_>, start: &str, sql: &str) -> Result<Command> {
    let (if_not_exists, name, columns) =
        (takes(p, "if not exists"), view_name(p)?, in_brackets(p, identifier)?);
    let options = start
        .contains("materialized")
        .then(|| if takes(p, "with") { options(p) } else { Ok(BTreeMap::new()) })
        .transpose()?;
    expect(p, "as")?;
    let offset =
        |place: sqlparser::tokenizer::Location| Error::internal("").at(place).position(sql).unwrap_or(1) - 1;
    let (first, query) = (offset(p.peek_token().span.start), query(p)?);
    let sql = sql.chars().take(offset(p.get_current_token().span.end)).skip(first).collect();
    takes(p, "with data");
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

#[rustfmt::skip]
const STARTS: [&str; 32] = [
    "explain", "copy", "set", "reset", "show", "begin", "start transaction", "commit", "end", "rollback", "abort", "savepoint", "release savepoint", "release",
    "declare", "fetch", "move", "close", "prepare", "execute", "deallocate prepare", "deallocate", "discard all", "discard", "unlisten", "create view",
    "create or replace view", "create materialized view", "drop view", "drop materialized view", "refresh materialized view concurrently", "refresh materialized view",
];

/// `sql` is the text that the parser's tokens are from.
pub(super) fn parse(p: &mut Parser<'_>, sql: &str) -> Result<Command> {
    let Some(start) = takes_one(p, &STARTS) else { return query(p).map(Command::Query) };
    if ["begin", "commit", "end", "rollback", "abort"].contains(&start) {
        takes_one(p, &["work", "transaction"]);
    }
    Ok(match start.split(' ').next().unwrap_or_default() {
        "explain" => {
            let analyze =
                options(p)?.get("analyze").is_some_and(|on| crate::values::text::truth(on) == Some(true))
                    || takes(p, "analyze");
            takes(p, "verbose");
            Command::Explain { query: query(p)?, analyze }
        }
        "copy" => copy(p)?,
        "set" => set(p)?,
        "reset" => Command::Set { name: setting(p)?, value: None, is_local: false },
        "show" => Command::Show(setting(p)?),
        "begin" | "start" => Command::Begin(modes(p)),
        "commit" | "end" => Command::Commit,
        "rollback" if takes_one(p, &["to savepoint", "to"]).is_some() => {
            identifier(p).map(|_| Command::Savepoint("ROLLBACK"))?
        }
        "rollback" | "abort" => Command::Rollback,
        "savepoint" => identifier(p).map(|_| Command::Savepoint("SAVEPOINT"))?,
        "release" => identifier(p).map(|_| Command::Savepoint("RELEASE"))?,
        "declare" => declare(p)?,
        "fetch" | "move" => fetch(p, start == "move")?,
        "close" => Command::Close(name_or_all(p)?),
        "prepare" => {
            let (name, types) = (identifier(p)?, in_brackets(p, |p| Ok(p.parse_data_type()?))?);
            expect(p, "as")?;
            Command::Prepare { name, types, query: query(p)? }
        }
        "execute" => {
            Command::Execute { name: identifier(p)?, args: in_brackets(p, |p| Ok(p.parse_expr()?))?.into() }
        }
        "deallocate" => Command::Deallocate(name_or_all(p)?),
        "discard" if start == "discard all" => Command::DiscardAll,
        "discard" => identifier(p).map(|_| Command::Nothing("DISCARD"))?,
        "unlisten" => (p.next_token(), Command::Nothing("UNLISTEN")).1,
        "create" => create_view(p, start, sql)?,
        "drop" => {
            let (if_exists, names) = (takes(p, "if exists"), list(p, view_name)?);
            takes_one(p, &["cascade", "restrict"]);
            Command::DropView { names, is_materialized: start.contains("materialized"), if_exists }
        }
        _ => Command::Refresh(view_name(p)?),
    })
}
