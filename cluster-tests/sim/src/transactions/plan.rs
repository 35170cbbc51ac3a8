//! What one transaction is going to read, lock and write.

use super::faults::Style;
use crate::env::Env;
use crate::workload::{counter_key, row_key};
use bytes::Bytes;
use ebla_kernel::op::{AckLevel, Action, Cause, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::PARTS_AT_ONCE;
use ebla_kernel::transaction::{Check, Mode, Part, Test};

/// The operations of a large transaction. Each row is a part.
pub(super) const LARGE_OPS: usize = 4 * PARTS_AT_ONCE;

/// A transaction that has not run.
#[derive(Debug)]
pub(super) struct Plan {
    /// The spans to read, last first, and the mode in which each is locked.
    pub reads: Vec<(KeyRange, Option<Mode>)>,
    /// Its operations and checks.
    pub part: Part,
    /// Whether it presents the grants of its locks.
    pub proves: bool,
}

impl Plan {
    pub(super) fn draw(env: &mut Env, style: Style) -> Self {
        let mut part = Part::new(if env.rng.chance(100) { AckLevel::InSync } else { Part::SAFE });
        let ops = match style {
            Style::ReadOnly => 0,
            Style::Large => LARGE_OPS,
            Style::Optimistic | Style::Locking | Style::Batch | Style::Guarded => 1 + env.rng.index(3),
        };
        for index in 0..ops {
            part.push(index, draw_op(env, style));
        }
        let reads = match style {
            Style::Batch | Style::Large => Vec::new(),
            Style::Optimistic | Style::ReadOnly => {
                (0..=env.rng.below(3)).map(|_| (draw_span(env), None)).collect()
            }
            Style::Guarded => draw_guards(env),
            Style::Locking => {
                let shared = env.rng.chance(300).then(|| (KeyRange::only(&draw_key(env)), Some(Mode::Share)));
                part.ops.iter().map(|op| (op.action.span(), Some(Mode::Update))).chain(shared).collect()
            }
        };
        if style == Style::Optimistic && env.rng.chance(200) {
            let span = draw_span(env);
            let test = if span.only_key().is_some() { Test::Exists } else { Test::Empty };
            part.checks.push(Check { span, test, index: Some(part.ops.len()) });
        }
        Self { reads, part, proves: style == Style::Guarded }
    }
}

/// A snapshot read before or after a lock, which may be taken twice. Last first.
fn draw_guards(env: &mut Env) -> Vec<(KeyRange, Option<Mode>)> {
    let guard = (KeyRange::only(&[&row_key(0)[..], b"guard"].concat()), Some(Mode::Update));
    let read = (KeyRange::only(&draw_key(env)), None);
    match env.rng.below(8) {
        0 => vec![(KeyRange::all(), Some(Mode::Update))],
        1..=2 => vec![guard, read],
        3..=5 => vec![guard.clone(), read, guard],
        _ => vec![read, guard],
    }
}

fn draw_key(env: &mut Env) -> Bytes {
    row_key(env.rng.below(env.profile.keys))
}

fn draw_span(env: &mut Env) -> KeyRange {
    if env.rng.chance(750) {
        return KeyRange::only(&draw_key(env));
    }
    let first = env.rng.below(env.profile.keys);
    KeyRange::new(row_key(first), Some(row_key(first + 1 + env.rng.below(3)))).expect("row keys rise")
}

fn draw_op(env: &mut Env, style: Style) -> Op {
    let n = env.rng.below(env.profile.keys);
    let (key, value) = (row_key(n), Bytes::from(format!("{:x}", env.rng.draw())));
    let ttl_ms = env.rng.chance(env.profile.transactions.ttl_pm).then(|| 1 + env.rng.below(200));
    let (condition, action) = match env.rng.below(if style == Style::Optimistic { 12 } else { 10 }) {
        0..=5 => (None, Action::Set { key, value, ttl_ms }),
        6..=7 => (None, Action::Delete { key, cause: Cause::Deleted }),
        8..=9 => (None, Action::Add { key: counter_key(n), delta: 1, ttl_ms: None }),
        10 => (Some(Condition::Absent), Action::Set { key, value, ttl_ms }),
        _ => (None, Action::DeleteRange { from: key, to: Some(row_key(n + 2)) }),
    };
    Op { condition, action }
}
