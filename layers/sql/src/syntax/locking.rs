//! `FOR UPDATE` and its weaker forms.
//!
//! sqlparser knows two strengths, one table after `OF`, and no `LIMIT` after the clause. So each table gets its own
//! clause behind the limit, and the word `KEY` becomes an empty first part of the name, which no statement can have.

use super::keywords::is_among;
use super::parts;
use crate::error::{Result, bad_query};
use datafusion::sql::sqlparser::ast::{LockClause, LockType};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use ebla_client::v1::LockMode;

/// What happens at a row that another transaction holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    Block,
    Skip,
    Fail,
}

/// The mode of a clause, and the item of `FROM` that it names.
pub(crate) fn meaning(clause: &LockClause) -> Result<(LockMode, Option<String>)> {
    let mut name = clause.of.as_ref().map(parts).unwrap_or_default();
    let mode = match (clause.lock_type, name.first().is_some_and(String::is_empty)) {
        (LockType::Share, true) => LockMode::KeyShare,
        (LockType::Share, false) => LockMode::Share,
        (LockType::Update, true) => LockMode::NoKeyUpdate,
        (LockType::Update, false) => LockMode::Update,
    };
    name.retain(|part| !part.is_empty());
    if name.len() > 1 {
        return Err(bad_query("42601", "a name after OF has no schema: remove it"));
    }
    Ok((mode, name.pop()))
}

/// The tokens of a statement, with locking clauses as sqlparser needs them.
pub(super) fn respell(mut rest: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    // The clauses that wait for the end of their query, and those of the queries around it.
    let (mut result, mut waiting, mut outer) = (Vec::with_capacity(rest.len()), Vec::new(), Vec::new());
    while let Some(first) = rest.first() {
        if let Some((tokens, after)) = clause(rest) {
            waiting.extend(tokens.into_iter().map(|token| TokenWithSpan::new(token, first.span)));
            rest = after;
            if take(&mut &*rest, "for|limit|offset|fetch").is_none() {
                result.append(&mut waiting);
            }
            continue;
        }
        match &first.token {
            Token::LParen => outer.push(std::mem::take(&mut waiting)),
            Token::RParen => result.extend(std::mem::replace(&mut waiting, outer.pop().unwrap_or_default())),
            word if is_among(word, "on|returning") => result.append(&mut waiting),
            _ => {}
        }
        result.extend(rest.split_off_first().cloned());
    }
    result.extend(waiting);
    result
}

/// The replacement for a clause at the start of `rest`, and what follows it.
fn clause(mut rest: &[TokenWithSpan]) -> Option<(Vec<Token>, &[TokenWithSpan])> {
    let mut head = take(&mut rest, "for")?;
    let mut strength =
        ["update|share", "no key update", "key share"].iter().find_map(|it| take(&mut rest, it))?;
    head.extend(strength.pop());
    let mark = (!strength.is_empty()).then(|| Token::make_word("", Some('"')));
    let mut names = Vec::new();
    if take(&mut rest, "of").is_some() {
        names.push(Some(rest.split_off_first()?));
        while let [TokenWithSpan { token: Token::Comma, .. }, name, after @ ..] = rest {
            names.push(Some(name));
            rest = after;
        }
    } else {
        names.push(None);
    }
    let wait = take(&mut rest, "nowait").or_else(|| take(&mut rest, "skip locked")).unwrap_or_default();
    let one = |name: Option<&TokenWithSpan>| {
        let parts = mark.iter().chain(name.map(|name| &name.token)).cloned();
        let of = [Token::make_keyword("OF"), Token::Period].into_iter().zip(parts).flat_map(<[_; 2]>::from);
        [head.clone(), of.collect(), wait.clone()].concat()
    };
    Some((names.into_iter().flat_map(one).collect(), rest))
}

/// Takes these words from the start of `rest`.
fn take(rest: &mut &[TokenWithSpan], words: &str) -> Option<Vec<Token>> {
    let mut tokens = rest.iter();
    let word = |word| tokens.next().map(|next| &next.token).filter(|token| is_among(token, word)).cloned();
    let taken = words.split(' ').map(word).collect::<Option<_>>()?;
    *rest = tokens.as_slice();
    Some(taken)
}
