//! `FOR UPDATE` and its weaker forms.
//!
//! sqlparser knows two strengths, and one table after `OF`. So each table gets its own clause in the tree, and
//! `clauses.rs` keeps a mode with the word `KEY`.

use super::keywords::is_among;
use super::parts;
use datafusion::sql::sqlparser::ast::{LockClause, LockType, NonBlock};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use ebla_client::v1::LockMode;

/// What happens at a row that another transaction holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    Block,
    Skip,
    Fail,
}

/// A locking clause.
#[derive(PartialEq)]
pub(crate) struct Lock {
    pub(crate) mode: LockMode,
    /// The parts of the name after `OF`.
    pub(crate) name: Vec<String>,
    pub(crate) wait: Wait,
}

impl Lock {
    pub(super) fn new(clause: &LockClause, key_mode: Option<LockMode>) -> Self {
        let mode = key_mode.unwrap_or(match clause.lock_type {
            LockType::Share => LockMode::Share,
            LockType::Update => LockMode::Update,
        });
        // A view of release 0.4.0 can have an empty part, in a clause that locks nothing.
        let name = clause.of.iter().flat_map(parts).filter(|part| !part.is_empty()).collect();
        let wait = clause.nonblock.map_or(Wait::Block, |option| match option {
            NonBlock::SkipLocked => Wait::Skip,
            NonBlock::Nowait => Wait::Fail,
        });
        Self { mode, name, wait }
    }
}

/// The words after `FOR`, with the mode if sqlparser lacks it.
const STRENGTHS: [(&str, Option<LockMode>); 3] = [
    ("update|share", None),
    ("no key update", Some(LockMode::NoKeyUpdate)),
    ("key share", Some(LockMode::KeyShare)),
];

/// Takes the clause with which `tokens` begin, if any. Returns such a mode, and the clauses for the tree.
pub(super) fn take(tokens: &mut &[TokenWithSpan]) -> Option<(Option<LockMode>, Vec<Vec<Token>>)> {
    let mut rest = *tokens;
    let mut head = take_words(&mut rest, "for")?;
    let (mut strength, key_mode) =
        STRENGTHS.iter().find_map(|(words, mode)| Some((take_words(&mut rest, words)?, *mode)))?;
    head.extend(strength.pop());
    let mut names = Vec::new();
    if take_words(&mut rest, "of").is_some() {
        names.push(Some(rest.split_off_first()?));
        while let [TokenWithSpan { token: Token::Comma, .. }, name, after @ ..] = rest {
            names.push(Some(name));
            rest = after;
        }
    } else {
        names.push(None);
    }
    let wait =
        take_words(&mut rest, "nowait").or_else(|| take_words(&mut rest, "skip locked")).unwrap_or_default();
    let one = |name: Option<&TokenWithSpan>| {
        let of = name.into_iter().flat_map(|name| [Token::make_keyword("OF"), name.token.clone()]);
        [head.clone(), of.collect(), wait.clone()].concat()
    };
    *tokens = rest;
    Some((key_mode, names.into_iter().map(one).collect()))
}

/// Takes these words from the start of `rest`.
fn take_words(rest: &mut &[TokenWithSpan], words: &str) -> Option<Vec<Token>> {
    let mut tokens = rest.iter();
    let word = |word| tokens.next().map(|next| &next.token).filter(|token| is_among(token, word)).cloned();
    let taken = words.split(' ').map(word).collect::<Option<_>>()?;
    *rest = tokens.as_slice();
    Some(taken)
}
