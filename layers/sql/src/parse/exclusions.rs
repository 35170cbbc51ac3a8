//! `EXCLUDE` in a window frame.

use super::keywords::is_among;
use super::lexer::malformed;
use super::spellings::{ends_with, open_parenthesis, starts_with};
use crate::error::Result;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};

/// The rows that a frame leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exclusion {
    CurrentRow,
    Group,
    Ties,
}

const CLAUSES: [(&str, Exclusion); 3] = [
    ("exclude current row )", Exclusion::CurrentRow),
    ("exclude group )", Exclusion::Group),
    ("exclude ties )", Exclusion::Ties),
];

/// The words that begin a part of a window definition.
pub(super) const WINDOW_PARTS: &str = "partition|order|rows|range|groups";

/// Takes the clause with which `rest` begins, if any. The location is that of its [`owner`].
pub(super) fn take(
    passed: &[TokenWithSpan],
    rest: &mut &[TokenWithSpan],
) -> Result<Option<(Location, Exclusion)>> {
    if rest.first().is_some_and(|first| is_among(&first.token, "exclude"))
        && ends_with(passed, "row|preceding|following")
        && let Some((words, exclusion)) = CLAUSES.into_iter().find(|(words, _)| starts_with(rest, words))
    {
        let name = owner(passed).ok_or_else(|| malformed("EXCLUDE follows no window frame: remove it"))?;
        *rest = &rest[words.matches(' ').count()..];
        return Ok(Some((name.span.start, exclusion)));
    }
    Ok(None)
}

/// The name of the window whose definition is open at the end of `tokens`, or else that of its function.
fn owner(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    let (before, definition) = tokens.split_at(open_parenthesis(tokens)?);
    let parts = definition.get(if starts_with(definition, "( NAME") { 1..3 } else { 1..2 })?;
    let (word, mut head) = before.split_last()?;
    if !is_among(&word.token, "over|as") || !parts.iter().any(|part| is_among(&part.token, WINDOW_PARTS)) {
        return None;
    }
    let mut is_within_call = is_among(&word.token, "over");
    while is_within_call {
        let close = head.iter().rposition(|token| token.token == Token::RParen)?;
        head = &head[..open_parenthesis(&head[..close])?];
        is_within_call = ends_with(head, "filter|group");
    }
    // sqlparser takes a string for a name too, but gives it no location.
    head.last().filter(|name| matches!(name.token, Token::Word(_)))
}
