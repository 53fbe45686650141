//! Mends tokens where sqlparser reads less than PostgreSQL does.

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

/// `tokens` have no white space.
pub(super) fn mended(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Keyword::{BOTH, FOLLOWING, FROM, LEADING, PRECEDING, TRAILING, TRIM};
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let is_one_of = |token: &TokenWithSpan, keywords: &[Keyword]| matches!(&token.token, Token::Word(word) if keywords.contains(&word.keyword));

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
            _ => {}
        }
        out.push(next);
    }
    out
}
