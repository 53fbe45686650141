//! sqlparser's dialect for PostgreSQL, with PostgreSQL's precedence where the two differ, and with a bound on its work.
//!
//! sqlparser takes all that follows `IS DISTINCT FROM` for its right side, and lets `~` bind as loosely as `=`. It also tries
//! again after errors, which takes exponential time in some nested statements.

use sqlparser::ast::Expr;
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;
use std::any::TypeId;
use std::cell::Cell;

const BASE_DIALECT: PostgreSqlDialect = PostgreSqlDialect {};

#[derive(Debug)]
pub struct Postgres {
    /// The expressions and queries that the parser may still begin.
    steps: Cell<usize>,
}

impl Postgres {
    pub fn with_steps(steps: usize) -> Postgres {
        Postgres { steps: steps.into() }
    }

    /// Takes a step, and says whether there was none left.
    fn is_out_of_steps(&self) -> bool {
        self.steps.replace(self.steps.get().saturating_sub(1)) == 0
    }
}

pub(super) fn begins_double_subquery<'t>(mut tokens: impl Iterator<Item = &'t Token>) -> bool {
    match [(); 4].map(|()| tokens.next()) {
        [Some(Token::Word(first)), Some(Token::LParen), Some(Token::LParen), Some(Token::Word(last))] => {
            first.keyword == Keyword::IN && last.keyword == Keyword::SELECT
        }
        _ => false,
    }
}

/// Whether `IN ((SELECT ..)` begins at this token, and no query goes on after it. sqlparser takes `IN ((SELECT 1), 2)` for a subquery.
fn is_list_with_brackets(parser: &Parser<'_>, skipped: usize) -> bool {
    use Keyword::{EXCEPT, FETCH, INTERSECT, LIMIT, OFFSET, ORDER, UNION};
    let mut tokens = (parser.index() + skipped..)
        .map(|index| &parser.token_at(index).token)
        .take_while(|token| **token != Token::EOF);
    if !begins_double_subquery(&mut tokens) {
        return false;
    }

    let mut depth = 1;
    while depth > 0
        && let Some(token) = tokens.next()
    {
        depth += i32::from(*token == Token::LParen) - i32::from(*token == Token::RParen);
    }
    match tokens.next() {
        Some(Token::Word(word)) => {
            ![UNION, INTERSECT, EXCEPT, ORDER, LIMIT, OFFSET, FETCH].contains(&word.keyword)
        }
        other => other != Some(&Token::RParen),
    }
}

macro_rules! delegate {
    ($($name:ident($($arg:ident: $ty:ty),*) -> $result:ty;)* $(+ $flag:ident)*) => {
        $(fn $name(&self, $($arg: $ty),*) -> $result { BASE_DIALECT.$name($($arg),*) })*
        $(fn $flag(&self) -> bool { BASE_DIALECT.$flag() })*
    };
}

impl Dialect for Postgres {
    delegate! {
        dialect() -> TypeId;
        is_delimited_identifier_start(character: char) -> bool;
        is_identifier_start(character: char) -> bool;
        is_identifier_part(character: char) -> bool;
        is_custom_operator_part(character: char) -> bool;
        prec_value(precedence: Precedence) -> u8;
        + supports_unicode_string_literal + supports_filter_during_aggregation + supports_group_by_expr + allow_extract_custom
        + allow_extract_single_quotes + supports_bitwise_shift_operators + supports_named_fn_args_with_rarrow_operator
        + supports_empty_projections + supports_nested_comments + supports_string_escape_constant
        + supports_array_typedef_with_brackets + supports_notnull_operator + supports_interval_options
        + supports_geometric_types + supports_comma_separated_trim
    }

    /// Asked at the start of each query. `FROM ((SELECT * FROM ((..` is tried again and again without reaching an expression, and
    /// no hook on that way can fail, so this one unwinds. The parser's caller catches that, and reports the statement
    /// as too complex.
    fn supports_from_first_select(&self) -> bool {
        if self.is_out_of_steps() {
            std::panic::resume_unwind(Box::new(()));
        }
        false
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        matches!(keyword, Keyword::CASE | Keyword::CAST | Keyword::NOT | Keyword::EXISTS)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        use Token::*;
        match &parser.peek_token_ref().token {
            Tilde | TildeAsterisk | ExclamationMarkTilde | ExclamationMarkTildeAsterisk => {}
            DoubleTilde
            | DoubleTildeAsterisk
            | ExclamationMarkDoubleTilde
            | ExclamationMarkDoubleTildeAsterisk => {}
            Word(word)
                if word.keyword == Keyword::OPERATOR && parser.peek_nth_token_ref(1).token == LParen => {}
            // These are no operators in PostgreSQL, and so may be aliases.
            Word(word)
                if matches!(
                    word.keyword,
                    Keyword::OPERATOR | Keyword::MEMBER | Keyword::DIV | Keyword::XOR | Keyword::MATCH
                ) =>
            {
                return Some(Ok(0));
            }
            _ => return BASE_DIALECT.get_next_precedence(parser),
        }
        Some(Ok(self.prec_value(Precedence::PgOther)))
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if self.is_out_of_steps() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }

        // Else `SELECT a, FROM t` would select a column named `from`, and its error would point elsewhere.
        let is_clause = parser
            .peek_one_of_keywords(&[
                Keyword::FROM,
                Keyword::WHERE,
                Keyword::SELECT,
                Keyword::AND,
                Keyword::OR,
            ])
            .is_some();
        let is_qualified = parser.get_current_token().token == Token::Period;
        (is_clause && !is_qualified).then(|| parser.expected("an expression", parser.peek_token()))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        use Keyword::{COLLATE, DISTINCT, FROM, IS, NOT};
        let left = || Box::new(left.clone());
        if parser.parse_keyword(COLLATE) {
            return Some(
                parser.parse_object_name(false).map(|collation| Expr::Collate { expr: left(), collation }),
            );
        }

        let is_negated = parser.peek_keyword(NOT);
        if is_list_with_brackets(parser, usize::from(is_negated)) {
            (0..2 + usize::from(is_negated)).for_each(|_| parser.advance_token());
            return Some(parser.parse_comma_separated(Parser::parse_expr).and_then(|list| {
                parser.expect_token(&Token::RParen)?;
                Ok(Expr::InList { expr: left(), list, negated: is_negated })
            }));
        }

        let make = match parser.parse_keywords(&[IS, DISTINCT, FROM]) {
            true => Expr::IsDistinctFrom,
            false => parser.parse_keywords(&[IS, NOT, DISTINCT, FROM]).then_some(Expr::IsNotDistinctFrom)?,
        };
        Some(parser.parse_subexpr(precedence).map(|right| make(left(), Box::new(right))))
    }
}
