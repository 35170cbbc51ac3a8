//! A target of `ON CONFLICT` with expressions or a predicate.
//!
//! sqlparser knows only columns there. So the target becomes `ON CONSTRAINT` with a name in parts: an empty one, which
//! no statement can have, the predicate, and the keys.

use super::commands::{eat, enclosed};
use super::dialect::Grammar;
use super::keywords::is_among;
use super::{RECURSION_MAX, parts};
use crate::error::Result;
use datafusion::sql::sqlparser::ast::ObjectName;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// Marks those parts, so that they are not truncated.
pub(crate) const QUOTE: char = '`';

/// The predicate and the keys.
pub(crate) fn meaning(name: &ObjectName) -> Option<(Option<String>, Vec<String>)> {
    let [mark, predicate, keys @ ..] = &parts(name)[..] else { return None };
    mark.is_empty().then(|| (Some(predicate.clone()).filter(|it| !it.is_empty()), keys.to_vec()))
}

/// The length of the target with which `rest` begins, and its replacement.
pub(super) fn respell(rest: &[TokenWithSpan]) -> Result<(usize, Vec<Token>)> {
    let (target, grammar) = (rest.iter().take_while(|it| !is_among(&it.token, "do")), Grammar::default());
    let parser = &mut Parser::new(&grammar)
        .with_recursion_limit(RECURSION_MAX)
        .with_tokens_with_locations(target.cloned().collect());
    let expression = |parser: &mut Parser<'_>| Ok(parser.parse_expr()?.to_string());
    let keys = enclosed(parser, expression)?;
    let predicate = if eat(parser, "where") { expression(parser)? } else { String::new() };
    let mut tokens =
        vec![Token::make_keyword("ON"), Token::make_keyword("CONSTRAINT"), Token::make_word("", Some(QUOTE))];
    tokens.extend(
        [predicate].iter().chain(&keys).flat_map(|text| [Token::Period, Token::make_word(text, Some(QUOTE))]),
    );
    Ok((parser.index(), tokens))
}
