//! `EXCLUDE` in a window frame. The tree has no field for it, so it becomes the first key of `PARTITION BY`: an
//! unquoted name with spaces, which no statement can contain.

use super::keywords::is_among;
use super::spellings::open_parenthesis;
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// The rows that a frame leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exclusion {
    CurrentRow,
    Group,
    Ties,
}

pub(super) const CLAUSES: [(&str, Exclusion); 3] = [
    ("exclude current row", Exclusion::CurrentRow),
    ("exclude group", Exclusion::Group),
    ("exclude ties", Exclusion::Ties),
];

/// The words that begin a part of a window definition.
pub(super) const WINDOW_PARTS: &str = "partition|order|rows|range|groups";

impl Exclusion {
    /// Separates it from the real keys of `PARTITION BY`.
    pub(crate) fn split(keys: &[Expr]) -> (Option<Self>, &[Expr]) {
        if let [Expr::Identifier(Ident { value, quote_style: None, .. }), others @ ..] = keys
            && let Some((_, exclusion)) = CLAUSES.iter().find(|(clause, _)| clause == value)
        {
            return (Some(*exclusion), others);
        }
        (None, keys)
    }
}

/// Adds a clause to the window definition that is open at the end of `tokens`. None if there is no such definition.
pub(super) fn insert(tokens: &mut Vec<TokenWithSpan>, clause: &str) -> Option<()> {
    let open = open_parenthesis(tokens)?;
    let start = open + tokens[open..].iter().position(|token| is_among(&token.token, WINDOW_PARTS))?;
    if let [first, by, ..] = &tokens[start..]
        && is_among(&first.token, "partition")
        && is_among(&by.token, "by")
    {
        tokens.splice(start..start + 2, [TokenWithSpan::wrap(Token::Comma)]);
    }
    tokens
        .splice(start..start, ["PARTITION", "BY", clause].map(Token::make_keyword).map(TokenWithSpan::wrap));
    Some(())
}
