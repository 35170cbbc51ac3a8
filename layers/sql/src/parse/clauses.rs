//! The clauses for which sqlparser's tree has no field: `EXCLUDE`, `FOR KEY SHARE` and `FOR NO KEY UPDATE`.
//!
//! They are kept beside the tree, by the location of their node in the text. A copy of a node keeps its clauses.
//! A node prints, hashes and compares without them.

use super::exclusions::{self, Exclusion};
use super::keywords::is_among;
use super::locking::{self, Lock};
use super::walk::{Step, walk};
use crate::error::Result;
use datafusion::sql::sqlparser::ast::{Expr, Function, Ident, Query, Visit};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Word};
use ebla_client::v1::LockMode;
use std::collections::BTreeMap;

/// Those of one statement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clauses {
    /// By the name of the function, or the name after `WINDOW`.
    exclusions: BTreeMap<Location, Exclusion>,
    /// By the word `SELECT`, and the index among the locks of its query.
    key_modes: BTreeMap<(Location, usize), LockMode>,
}

/// Those of a view, whose text was printed from a tree.
pub(crate) static NO_CLAUSES: Clauses = Clauses { exclusions: BTreeMap::new(), key_modes: BTreeMap::new() };

impl Clauses {
    pub(crate) fn is_empty(&self) -> bool {
        self.exclusions.is_empty() && self.key_modes.is_empty()
    }

    pub(super) fn has_exclusion(&self) -> bool {
        !self.exclusions.is_empty()
    }

    pub(crate) fn exclusion_of_window(&self, name: &Ident) -> Option<Exclusion> {
        self.exclusions.get(&name.span.start).copied()
    }

    pub(crate) fn exclusion_of_call(&self, call: &Function) -> Option<Exclusion> {
        self.exclusion_of_window(call.name.0.last()?.as_ident()?)
    }

    pub(crate) fn locks(&self, query: &Query) -> Vec<Lock> {
        let mode = |index| self.key_modes.get(&(query.body.as_select()?.select_token.0.span.start, index));
        query.locks.iter().enumerate().map(|(index, it)| Lock::new(it, mode(index).copied())).collect()
    }

    /// Compares two nodes of its statement, with their clauses.
    pub(crate) fn are_equal<T: Visit + PartialEq>(&self, a: &T, b: &T) -> bool {
        a == b && (self.is_empty() || self.within(a) == self.within(b))
    }

    fn within(&self, node: &impl Visit) -> (Vec<Option<Exclusion>>, Vec<Lock>) {
        let (mut exclusions, mut locks) = (Vec::new(), Vec::new());
        walk(node, |step| match step {
            Step::Expr(Expr::Function(call)) => exclusions.push(self.exclusion_of_call(call)),
            Step::Select(select) => {
                exclusions.extend(select.named_window.iter().map(|it| self.exclusion_of_window(&it.0)));
            }
            Step::Query(query) => locks.extend(self.locks(query)),
            Step::Expr(_) | Step::ExprEnd(_) | Step::QueryEnd(_) | Step::Factor(_) => {}
        });
        (exclusions, locks)
    }

    /// Takes the clauses out of a statement, and returns the tokens for sqlparser.
    pub(super) fn extract(&mut self, mut rest: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
        let (mut result, mut level, mut outer) =
            (Vec::<TokenWithSpan>::with_capacity(rest.len()), Level::default(), Vec::new());
        while let Some(first) = rest.first() {
            if let Some((owner, exclusion)) = exclusions::take(&result, &mut rest)? {
                self.exclusions.insert(owner, exclusion);
                continue;
            }
            if let Some((key_mode, locks)) = locking::take(&mut rest) {
                for lock in locks {
                    self.key_modes.extend(level.select.map(|select| (select, level.locks)).zip(key_mode));
                    level.waiting.extend(lock.into_iter().map(|token| TokenWithSpan::new(token, first.span)));
                    level.locks += 1;
                }
                if rest.first().is_none_or(|next| !is_among(&next.token, "for|limit|offset|fetch")) {
                    result.append(&mut level.waiting);
                }
                continue;
            }
            match &first.token {
                Token::LParen => outer.push(std::mem::take(&mut level)),
                Token::RParen => {
                    result.extend(std::mem::replace(&mut level, outer.pop().unwrap_or_default()).waiting)
                }
                Token::Word(Word { keyword: Keyword::SELECT, .. })
                    if result.last().is_none_or(|last| last.token != Token::Period) =>
                {
                    level.select.get_or_insert(first.span.start);
                }
                word if is_among(word, "on|returning") => result.append(&mut level.waiting),
                _ => {}
            }
            result.extend(rest.split_off_first().cloned());
        }
        result.extend(level.waiting);
        Ok(result)
    }
}

/// The query within one pair of parentheses.
#[derive(Default)]
struct Level {
    select: Option<Location>,
    locks: usize,
    /// Locking clauses wait for its end, because sqlparser takes no `FETCH` after them.
    waiting: Vec<TokenWithSpan>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lock_has_its_mode() {
        let sql = "SELECT (TABLE t FOR KEY SHARE) AS select FROM a, b FOR SHARE FOR NO KEY UPDATE OF a, b";
        let modes = |clauses: &Clauses, sql: &str| -> Vec<_> {
            let query = crate::parse::parse_stored(sql).unwrap().unwrap();
            clauses.within(&query).1.into_iter().map(|lock| (lock.mode, lock.name.len())).collect()
        };
        let (clauses, weak) = (&crate::parse::parse(sql).unwrap()[0].clauses, (LockMode::NoKeyUpdate, 1));
        assert_eq!(modes(clauses, sql), [(LockMode::Share, 0), weak, weak, (LockMode::KeyShare, 0)]);
        assert_eq!(modes(&NO_CLAUSES, r#"SELECT 1 FROM t FOR SHARE OF "".t"#), [(LockMode::Share, 1)]);
    }
}
