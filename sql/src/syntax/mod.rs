//! Turns text into commands. sqlparser reads queries, and `command` the few other statements. Pure.
//!
//! Invariant: the size and depth of a statement are checked on its tokens, before anything recurses.

mod command;
mod dialect;

pub use command::{Command, Copy, NewView};

use crate::error::{Error, Result, code, fail};
use crate::limits::{CHAIN_MAX, NESTING_MAX, RELATIONS_MAX, STATEMENT_BYTES_MAX, TOKENS_MAX};
use dialect::Postgres;
use sqlparser::ast::{Ident, Query};
use sqlparser::keywords::{Keyword, RESERVED_FOR_COLUMN_ALIAS};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A name as SQL means it: in lower case unless it has quotes.
pub fn name(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

/// A name as SQL must write it.
pub fn quoted(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    let is_reserved = matches!(Token::make_keyword(name), Token::Word(word) if RESERVED_FOR_COLUMN_ALIAS.contains(&word.keyword));
    if is_plain && !is_reserved { name.into() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// The parts of a name such as `public."Orders"`.
pub fn name_parts(text: &str) -> Result<Vec<String>> {
    let wrong = |_| Error::new(code::BAD_ARGUMENT, format!("string is not a valid identifier: \"{text}\""));
    let dialect = sqlparser::dialect::PostgreSqlDialect {};
    let parts = Parser::new(&dialect)
        .try_with_sql(Some(text).filter(|text| text.len() < 1_000).unwrap_or_default())
        .and_then(|mut p| p.parse_multipart_identifier());
    Ok(parts.map_err(wrong)?.iter().map(name).collect())
}

pub fn too_complex() -> Error {
    Error::new(code::TOO_COMPLEX, "the statement is too long or too deeply nested")
}

impl From<ParserError> for Error {
    fn from(e: ParserError) -> Error {
        let (ParserError::ParserError(text) | ParserError::TokenizerError(text)) = e else {
            return too_complex();
        };
        let (said, place) = text.rsplit_once(" at Line: ").unwrap_or((&text, ""));
        let place = place
            .split_once(", Column: ")
            .and_then(|(line, column)| Some(Location::new(line.parse().ok()?, column.parse().ok()?)));
        let error = match said.strip_prefix("Expected: ").and_then(|said| said.rsplit_once(", found: ")) {
            Some((wanted, "EOF")) => Error::new(code::SYNTAX, "syntax error at end of input")
                .with_hint(format!("Expected {wanted}.")),
            Some((wanted, found)) => Error::new(code::SYNTAX, format!("syntax error at or near \"{found}\""))
                .with_hint(format!("Expected {wanted}.")),
            None => Error::new(code::SYNTAX, format!("syntax error: {said}")),
        };
        Error { place, ..error }
    }
}

/// Refuses what would make a tree that is too deep.
fn check_depth(tokens: &[TokenWithSpan]) -> Result<()> {
    use Keyword::*;
    const OPERATORS: [Keyword; 21] = [
        AND, OR, IS, IN, LIKE, ILIKE, SIMILAR, RLIKE, REGEXP, AT, NOT, NOTNULL, COLLATE, OPERATOR, OVERLAPS,
        BETWEEN, UNION, EXCEPT, MINUS, INTERSECT, JOIN,
    ];
    // The operators since the last comma, for each open bracket around this one.
    let (mut outer, mut chain, mut sets, mut copies) = (Vec::new(), 0, 0, 0);
    for t in tokens {
        match &t.token {
            Token::LParen | Token::LBracket => outer.push(std::mem::take(&mut chain)),
            Token::RParen | Token::RBracket => chain = outer.pop().unwrap_or(chain),
            Token::Comma => chain = 0,
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::Period => {}
            Token::Word(word) => {
                chain += usize::from(OPERATORS.contains(&word.keyword));
                sets += usize::from([UNION, EXCEPT, MINUS, INTERSECT].contains(&word.keyword));
                // The dialect copies what stands before these, which takes far more stack than dropping it.
                copies += usize::from([DISTINCT, COLLATE].contains(&word.keyword));
            }
            _ => chain += 1,
        }
        let most = if copies > 0 { CHAIN_MAX / 10 } else { CHAIN_MAX };
        if outer.len() > NESTING_MAX
            || outer.iter().sum::<usize>() + chain > most
            || sets > RELATIONS_MAX
            || copies > 1_000
        {
            return Err(too_complex());
        }
    }
    Ok(())
}

fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>> {
    if sql.len() > STATEMENT_BYTES_MAX {
        fail!(TOO_LARGE, "a statement has at most {STATEMENT_BYTES_MAX} bytes");
    }
    let mut all =
        Tokenizer::new(&Postgres::with_steps(0), sql).tokenize_with_location().map_err(ParserError::from)?;
    all.retain(|t| !matches!(t.token, Token::Whitespace(_)));
    if all.len() > TOKENS_MAX { Err(too_complex()) } else { Ok(all) }
}

/// The statements of a text, which may be none.
pub fn parse(sql: &str) -> Result<Vec<Command>> {
    let one = |tokens: &[TokenWithSpan]| {
        check_depth(tokens)?;
        let dialect = Postgres::with_steps(10_000 + 4 * tokens.len());
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(2 * NESTING_MAX)
            .with_tokens_with_locations(tokens.to_vec());
        let command = catch_unwind(AssertUnwindSafe(|| command::parse(&mut parser, sql)))
            .map_err(|_| too_complex())??;
        match parser.peek_token() {
            end if end.token == Token::EOF => Ok(command),
            more => Ok(parser.expected("the end of the statement", more)?),
        }
    };
    tokens(sql)?.split(|t| t.token == Token::SemiColon).filter(|tokens| !tokens.is_empty()).map(one).collect()
}

/// The highest `$n` in a text.
pub fn parameters(sql: &str) -> usize {
    let all = if sql.contains('$') { tokens(sql).unwrap_or_default() } else { Vec::new() };
    let number = |t: &TokenWithSpan| {
        if let Token::Placeholder(text) = &t.token { text.get(1..)?.parse::<u16>().ok() } else { None }
    };
    all.iter().filter_map(number).max().unwrap_or(0).into()
}

/// A view's query.
pub fn parse_query(sql: &str) -> Result<Arc<Query>> {
    match parse(sql)?.as_slice() {
        [Command::Query(query)] => Ok(query.clone()),
        _ => fail!(SYNTAX, "a view is one query"),
    }
}

/// Whether text that somebody types ends with a semicolon outside of quotes and comments.
pub fn is_complete(sql: &str) -> bool {
    tokens(sql).is_ok_and(|all| all.last().is_none_or(|last| last.token == Token::SemiColon))
}
