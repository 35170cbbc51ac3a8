//! Compares a history with the promises of the documentation.
//!
//! | File | Its rules are about |
//! |---|---|
//! | `registers.rs`, `counters.rs` | rows written above `leader`; counters and sums of money |
//! | `outcomes.rs`, `losses.rs` | answers about unknown writes; what a failover may drop |
//! | `copies.rs`, `past.rs`, `watches.rs` | reads from any copy; reads of the past; watches |
//! | `lists.rs`, `fences.rs` | transactions and snapshots; the holders of a lock |

mod copies;
mod counters;
mod fences;
mod lists;
mod losses;
mod outcomes;
mod past;
mod registers;
#[cfg(test)]
mod tests;
mod watches;

use crate::record::{Call, History};
use std::collections::{BTreeMap, HashSet};

/// A promise that was broken, and the calls that show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub rule: &'static str,
    pub text: String,
}

/// Kinds of rows, by the letter behind the slash of their keys: who writes them, and how.
pub mod rows {
    /// Written above the level `leader` only.
    pub const STRONG: char = 's';
    /// Written at `leader` only.
    pub const WEAK: char = 'l';
    /// Written at any level.
    pub const ANY: char = 'w';
    pub const COUNTER: char = 'c';
}

/// Accounts of a bank, and what they have together.
pub const ACCOUNTS: u64 = 8;
pub const MONEY: i64 = 800;

/// Which kind of row a key is.
fn kind(key: &str) -> char {
    key.chars().nth(2).unwrap_or(' ')
}

/// A history with what several rules look up in it.
struct Case<'a> {
    history: &'a History,
    /// Key and timestamp of every write that a loss ledger has.
    lost: HashSet<(&'a str, u64)>,
    violations: Vec<Violation>,
    /// How often what happened, so that a run in which nothing did cannot pass for a good one.
    facts: BTreeMap<String, u64>,
}

impl<'a> Case<'a> {
    fn new(history: &'a History) -> Self {
        let lost = history.lost.iter().map(|lost| (lost.key.as_str(), lost.ts)).collect();
        Self { history, lost, violations: Vec::new(), facts: BTreeMap::new() }
    }

    fn calls(&self) -> impl Iterator<Item = &'a Call> + use<'a> {
        self.history.calls.iter()
    }

    /// The calls that are wanted, by key.
    fn by_key(&self, is_wanted: impl Fn(&Call) -> bool) -> BTreeMap<&'a str, Vec<&'a Call>> {
        let mut keys: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
        for call in self.calls().filter(|call| is_wanted(call)) {
            keys.entry(&call.key).or_default().push(call);
        }
        keys
    }

    fn is_lost(&self, key: &str, ts: u64) -> bool {
        self.lost.contains(&(key, ts))
    }

    fn violates(&mut self, rule: &'static str, text: String) {
        self.violations.push(Violation { rule, text });
    }

    fn count(&mut self, fact: impl Into<String>, times: u64) {
        *self.facts.entry(fact.into()).or_default() += times;
    }
}

/// What was broken, and how often what happened.
pub fn judge(history: &History) -> (Vec<Violation>, BTreeMap<String, u64>) {
    let mut case = Case::new(history);
    for call in case.calls() {
        case.count(format!("{:?} {:?}", call.what, call.end), 1);
        if call.has_two_answers {
            case.violates("two answers to one token", short(call));
        }
    }
    registers::judge(&mut case);
    counters::judge(&mut case);
    lists::judge(&mut case);
    fences::judge(&mut case);
    copies::judge(&mut case);
    past::judge(&mut case);
    losses::judge(&mut case);
    outcomes::judge(&mut case);
    watches::judge(&mut case);
    (case.violations, case.facts)
}

/// A call on one line.
fn short(call: &Call) -> String {
    let Call { begun, ended, who, what, key, value, expected, end, why, ts, epoch, seq, tablet, .. } = call;
    let key = call.steps.iter().fold(key.clone(), |text, step| format!("{text}({step})"));
    let why: String = why.chars().take(90).collect();
    format!(
        "{begun}..{ended} {who} {what:?} {key} {value:?} expected {expected:?} -> {end:?} {why} ts {ts} at {epoch}.{seq} of {tablet}, later {:?}",
        call.later
    )
}
