//! Turns text into commands. sqlparser reads queries, and `command` the few other statements. Pure.
//!
//! Invariant: the size and depth of a statement are checked on its tokens, before anything recurses.

pub mod change;
mod command;
mod dialect;
mod tokens;

pub use command::{Command, CopyOptions, SavepointStep, TransactionModes};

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
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    let is_reserved = match Token::make_keyword(name) {
        Token::Word(word) => RESERVED_FOR_COLUMN_ALIAS.contains(&word.keyword),
        _ => false,
    };
    if is_plain && !is_reserved { name.into() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// The parts of a name such as `public."Orders"`.
pub fn name_parts(text: &str) -> Result<Vec<String>> {
    let invalid = |_| Error::new(code::BAD_ARGUMENT, format!("string is not a valid identifier: \"{text}\""));
    let dialect = sqlparser::dialect::PostgreSqlDialect {};
    let parts = Parser::new(&dialect)
        .try_with_sql(Some(text).filter(|text| text.len() < 1_000).unwrap_or_default())
        .and_then(|mut parser| parser.parse_multipart_identifier());
    Ok(parts.map_err(invalid)?.iter().map(name).collect())
}

const FEWER_ROWS: &str =
    "Send fewer rows at once. For dbt's seeds, define a macro get_batch_size() that returns 1000.";

pub fn too_long() -> Error {
    Error::new(
        code::TOO_LARGE,
        format!("a statement, or the parameters of one, have at most {STATEMENT_BYTES_MAX} bytes"),
    )
    .with_hint(FEWER_ROWS)
}

pub fn too_complex() -> Error {
    Error::new(code::TOO_COMPLEX, "the statement is too long or too deeply nested")
}

impl From<ParserError> for Error {
    fn from(error: ParserError) -> Error {
        let (ParserError::ParserError(text) | ParserError::TokenizerError(text)) = error else {
            return too_complex();
        };

        // sqlparser gives the place, and what it has expected, only in its message.
        let (message, place) = text.rsplit_once(" at Line: ").unwrap_or((&text, ""));
        let place = place
            .split_once(", Column: ")
            .and_then(|(line, column)| Some(Location::new(line.parse().ok()?, column.parse().ok()?)));

        let error = match message
            .strip_prefix("Expected: ")
            .and_then(|message| message.rsplit_once(", found: "))
        {
            Some((wanted, "EOF")) => Error::new(code::SYNTAX, "syntax error at end of input")
                .with_hint(format!("Expected {wanted}.")),
            Some((wanted, found)) => Error::new(code::SYNTAX, format!("syntax error at or near \"{found}\""))
                .with_hint(format!("Expected {wanted}.")),
            None => Error::new(code::SYNTAX, format!("syntax error: {message}")),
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
    let mut outer_chains = Vec::new();
    let mut chain = 0;
    let mut set_operations = 0;
    let mut copies = tokens
        .windows(4)
        .filter(|four| dialect::begins_double_subquery(four.iter().map(|next| &next.token)))
        .count();

    for token in tokens {
        match &token.token {
            Token::LParen | Token::LBracket => outer_chains.push(std::mem::take(&mut chain)),
            Token::RParen | Token::RBracket => chain = outer_chains.pop().unwrap_or(chain),
            Token::Comma => chain = 0,
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::Period => {}
            Token::Word(word) => {
                chain += usize::from(OPERATORS.contains(&word.keyword));
                set_operations += usize::from([UNION, EXCEPT, MINUS, INTERSECT].contains(&word.keyword));
                // The dialect copies what stands before these, which takes far more stack than dropping it.
                copies += usize::from([DISTINCT, COLLATE].contains(&word.keyword));
            }
            _ => chain += 1,
        }

        let chain_max = if copies > 0 { CHAIN_MAX / 10 } else { CHAIN_MAX };
        if outer_chains.len() > NESTING_MAX
            || outer_chains.iter().sum::<usize>() + chain > chain_max
            || set_operations > RELATIONS_MAX
            || copies > 1_000
        {
            return Err(too_complex());
        }
    }
    Ok(())
}

fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>> {
    if sql.len() > STATEMENT_BYTES_MAX {
        return Err(too_long());
    }

    // Steps bound the parser's work, and the tokenizer takes none.
    let mut tokens =
        Tokenizer::new(&Postgres::with_steps(0), sql).tokenize_with_location().map_err(ParserError::from)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    if tokens.len() > TOKENS_MAX { Err(too_complex().with_hint(FEWER_ROWS)) } else { tokens::mended(tokens) }
}

/// The statements of a text, which may be none.
pub fn parse(sql: &str) -> Result<Vec<Command>> {
    let parse_statement = |tokens: &[TokenWithSpan]| {
        check_depth(tokens)?;

        // Each expression or query that the parser begins is a step. They are bounded, because its backtracking
        // can take exponential time.
        let dialect = Postgres::with_steps(10_000 + 4 * tokens.len());
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(2 * NESTING_MAX)
            .with_tokens_with_locations(tokens.to_vec());

        // The dialect unwinds when it is out of steps.
        let command = catch_unwind(AssertUnwindSafe(|| command::parse(&mut parser, sql)))
            .map_err(|_| too_complex())??;
        match parser.peek_token() {
            end if end.token == Token::EOF => Ok(command),
            more => Ok(parser.expected("the end of the statement", more)?),
        }
    };

    tokens(sql)?
        .split(|token| token.token == Token::SemiColon)
        .filter(|tokens| !tokens.is_empty())
        .map(parse_statement)
        .collect()
}

/// The highest `$n` in a text.
pub fn parameters(sql: &str) -> usize {
    let tokens = if sql.contains('$') { tokens(sql).unwrap_or_default() } else { Vec::new() };
    let number = |token: &TokenWithSpan| {
        if let Token::Placeholder(text) = &token.token { text.get(1..)?.parse::<u16>().ok() } else { None }
    };
    tokens.iter().filter_map(number).max().unwrap_or(0).into()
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
    tokens(sql).is_ok_and(|tokens| tokens.last().is_none_or(|last| last.token == Token::SemiColon))
}
