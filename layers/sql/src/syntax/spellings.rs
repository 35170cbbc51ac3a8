//! Spellings that PostgreSQL accepts, and that the parser would refuse or misread.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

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
