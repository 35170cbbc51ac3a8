//! Spellings that PostgreSQL accepts, and that the parser or the engine would refuse or misread.

use super::walk::visit_expressions_mut;
use super::{string, string_of};
use crate::text::canonical_uuids;
use datafusion::sql::sqlparser::ast::{Expr, Statement};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::ControlFlow;

/// The tokenizer takes `>-` in `a>-1` for one operator.
pub(super) fn split_sign(whole: TokenWithSpan) -> impl Iterator<Item = TokenWithSpan> {
    let split = || {
        let Token::CustomBinaryOperator(text) = &whole.token else { return None };
        let comparison = match text.strip_suffix(['-', '+'])? {
            ">" => Token::Gt,
            ">=" => Token::GtEq,
            "<>" => Token::Neq,
            _ => return None,
        };
        let sign = if text.ends_with('-') { Token::Minus } else { Token::Plus };
        Some((TokenWithSpan::new(comparison, whole.span), Some(TokenWithSpan::new(sign, whole.span))))
    };
    let (first, sign) = split().unwrap_or((whole, None));
    std::iter::once(first).chain(sign)
}

/// A UUID is text, so literals of that type must have one spelling.
pub(super) fn unify_uuids(statement: &mut Statement) {
    let _ = visit_expressions_mut(statement, |expr| {
        if let Expr::Cast { expr: inner, data_type, .. } = expr
            && data_type.to_string().trim_end_matches("[]") == "UUID"
            && let Some(text) = string_of(inner)
        {
            **inner = string(canonical_uuids(&text));
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Writes the `02:30:00` of an interval with units.
pub(super) fn with_units(interval: &str) -> String {
    let clock = |word: &str| {
        let (sign, digits) = word.split_at(usize::from(word.starts_with('-')));
        let (hours, rest) = digits.split_once(':')?;
        let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "0"));
        let (hours, minutes) =
            (hours.parse::<u32>().ok()?, minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?);
        Some(format!("{sign}{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds"))
    };
    interval
        .split(' ')
        .map(|word| clock(word).unwrap_or_else(|| word.to_owned()))
        .collect::<Vec<_>>()
        .join(" ")
}

/// `WITH (reveal_equal)` becomes `WITH (reveal_equal = true)`: for a view, the parser wants a value.
pub(super) fn complete_option(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let is = |token: &Token, wanted: &str| matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted));
    let words: Vec<_> = tokens
        .iter()
        .map(|token| &token.token)
        .enumerate()
        .filter(|(_, token)| !matches!(token, Token::Whitespace(_)))
        .collect();
    let end = words.windows(4).find_map(|four| match four {
        [(_, with), (_, Token::LParen), (_, option), (end, Token::RParen)]
            if is(with, "with") && is(option, "reveal_equal") =>
        {
            Some(*end)
        }
        _ => None,
    });
    let value = [Token::Eq, Token::make_keyword("TRUE")].map(TokenWithSpan::wrap);
    end.map_or_else(|| tokens.to_vec(), |end| [&tokens[..end], &value, &tokens[end..]].concat())
}
