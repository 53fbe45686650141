//! Mends tokens where sqlparser reads less than PostgreSQL does.

use crate::error::{Error, Result};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// An operator without the signs at its end, as in `qty>-1`. PostgreSQL's can end with one only if they have a rare character.
fn without_signs(operator: &str) -> Option<Vec<Token>> {
    let bare = operator.trim_end_matches(['+', '-']);
    let first = match bare {
        "<" => Token::Lt,
        "<=" => Token::LtEq,
        ">" => Token::Gt,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "<<" => Token::ShiftLeft,
        ">>" => Token::ShiftRight,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        "" => return signs(operator),
        _ => return None,
    };
    Some([vec![first], signs(operator.strip_prefix(bare)?)?].concat())
}

/// `None` if they begin a comment.
fn signs(text: &str) -> Option<Vec<Token>> {
    (!text.contains("--"))
        .then(|| text.chars().map(|sign| if sign == '+' { Token::Plus } else { Token::Minus }).collect())
}

fn is_one_of(token: &TokenWithSpan, keywords: &[Keyword]) -> bool {
    matches!(&token.token, Token::Word(word) if keywords.contains(&word.keyword))
}

/// Whether TABLE after these tokens begins a query.
fn is_before_query(tokens: &[TokenWithSpan]) -> bool {
    use Keyword::{ALL, EXCEPT, INTERSECT, UNION};
    tokens.last().is_none_or(|last| {
        matches!(last.token, Token::LParen | Token::RParen | Token::SemiColon)
            || is_one_of(last, &[UNION, INTERSECT, EXCEPT, ALL])
    })
}

/// Names what PostgreSQL has, and sqlparser would misread or call a syntax error.
fn unsupported(before: &[TokenWithSpan], next: &TokenWithSpan) -> Option<&'static str> {
    use Keyword::*;
    let (last, earlier) = before.split_last()?;
    let is_pair = |first: &[Keyword], second| is_one_of(last, first) && is_one_of(next, &[second]);

    Some(match (earlier, &last.token, &next.token) {
        _ if is_pair(&[BETWEEN], SYMMETRIC) => "BETWEEN SYMMETRIC",
        _ if is_pair(&[PRECEDING, FOLLOWING, ROW], EXCLUDE) => "EXCLUDE in a window's frame",
        _ if is_pair(&[IS], JSON) => "IS JSON",
        _ if is_pair(&[BY], DISTINCT) => "GROUP BY DISTINCT",
        _ if is_pair(&[FIRST], BY) => "SEARCH in a recursive query",
        ([.., close, word], ..)
            if close.token == Token::RParen && is_one_of(word, &[CYCLE]) && is_one_of(next, &[SET]) =>
        {
            "CYCLE in a recursive query"
        }
        ([.., close], Token::Period, Token::Mul) if close.token == Token::RParen => "(..).*",
        ([.., word, _, _], Token::RParen, Token::SingleQuotedString(_)) if is_one_of(word, &[INTERVAL]) => {
            "an interval with a precision"
        }
        _ => return None,
    })
}

/// `tokens` have no white space.
pub(super) fn mended(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    use Keyword::{BOTH, FOLLOWING, FROM, LEADING, PRECEDING, TABLE, TRAILING, TRIM};
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());

    for next in tokens {
        let here = |token| TokenWithSpan::new(token, next.span);
        if let Token::CustomBinaryOperator(operator) = &next.token
            && let Some(parts) = without_signs(operator)
        {
            out.extend(parts.into_iter().map(here));
            continue;
        }

        match out.as_slice() {
            // `trim(BOTH FROM x)` and `trim(FROM x)` take blanks off.
            [.., trim, _, side]
                if is_one_of(&next, &[FROM])
                    && is_one_of(trim, &[TRIM])
                    && is_one_of(side, &[BOTH, LEADING, TRAILING]) =>
            {
                out.push(here(Token::SingleQuotedString(" ".into())))
            }
            [.., trim, open]
                if is_one_of(&next, &[FROM]) && is_one_of(trim, &[TRIM]) && open.token == Token::LParen =>
            {
                continue;
            }
            // A frame's bound that begins with a string is read as an interval, unless it has brackets.
            [.., string, cast, _]
                if is_one_of(&next, &[PRECEDING, FOLLOWING])
                    && cast.token == Token::DoubleColon
                    && matches!(string.token, Token::SingleQuotedString(_)) =>
            {
                out.insert(out.len() - 3, here(Token::LParen));
                out.push(here(Token::RParen));
            }
            before if is_one_of(&next, &[TABLE]) && is_before_query(before) => {
                out.extend(
                    [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")].map(here),
                );
                continue;
            }
            before if let Some(feature) = unsupported(before, &next) => {
                return Err(Error::unsupported(feature));
            }
            _ => {}
        }
        out.push(next);
    }
    Ok(out)
}
