//! Runs an NFA in all its states at once. It checks for an interrupt at each character.

use super::automaton::{State, StateId};
use super::plan::Plan;
use super::tree::Lookaround;
use super::{Regex, Span, next_offset};
use crate::{Context, Result};

/// An expression and the text that it is matched against.
pub(super) struct Search<'a> {
    pub(super) regex: &'a Regex,
    pub(super) text: &'a str,
    pub(super) context: &'a Context,
}

/// The paths through the automaton that are still alive.
#[derive(Default)]
struct Threads {
    /// The state of each and the offset at which it started, earliest first.
    alive: Vec<(StateId, usize)>,
    spare: Vec<(StateId, usize)>,
    pending: Vec<StateId>,
}

impl Threads {
    fn new(entry: StateId, start: usize) -> Self {
        Self { alive: vec![(entry, start)], ..Self::default() }
    }
}

impl Search<'_> {
    /// Moves all threads over the character `c`. Returns the earliest start of those that accept before it.
    fn step(&self, threads: &mut Threads, offset: usize, c: Option<char>) -> Result<Option<usize>> {
        self.context.interrupt.check()?;
        let (automaton, Threads { alive, spare, pending }) = (&self.regex.automaton, threads);
        let (step, mut accepted) = (automaton.steps.get() + 1, None);
        automaton.steps.set(step);
        std::mem::swap(alive, spare);
        for (first, start) in spare.drain(..) {
            pending.push(first);
            while let Some(id) = pending.pop() {
                let (state, visited) = &automaton.states[id];
                match state {
                    _ if visited.replace(step) == step => {}
                    State::Accept => accepted = Some(start),
                    State::Fork(one, other) => pending.extend([*one, *other]),
                    State::Class(class, next) if c.is_some_and(|c| class.contains(c)) => {
                        alive.push((*next, start))
                    }
                    State::Anchor(anchor, next) if anchor.holds(self.text, offset) => pending.push(*next),
                    State::Lookaround { kind, entry, next } if self.looks(*kind, *entry, offset)? => {
                        pending.push(*next)
                    }
                    State::Class(..) | State::Anchor(..) | State::Lookaround { .. } => {}
                }
            }
        }
        Ok(accepted)
    }

    /// Whether a lookaround constraint holds.
    fn looks(&self, kind: Lookaround, entry: StateId, mut offset: usize) -> Result<bool> {
        let mut threads = Threads::new(entry, offset);
        while !threads.alive.is_empty() {
            let (before, after) = self.text.split_at(offset);
            let c = if kind.is_behind { before.chars().next_back() } else { after.chars().next() };
            if self.step(&mut threads, offset, c)?.is_some() {
                return Ok(!kind.is_negated);
            }
            let length = c.map_or(0, char::len_utf8);
            offset = if kind.is_behind { offset - length } else { offset + length };
        }
        Ok(kind.is_negated)
    }

    /// Each offset in a span, including its end, with the character there.
    fn positions(&self, Span { start, end }: Span) -> impl Iterator<Item = (usize, Option<char>)> {
        self.text[start..end]
            .char_indices()
            .map(move |(index, c)| (start + index, Some(c)))
            .chain([(end, None)])
    }

    /// The first offset at which any match ends.
    pub(super) fn earliest_end(&self, from: usize) -> Result<Option<usize>> {
        let mut threads = Threads::default();
        for (offset, c) in self.positions(from..self.text.len()) {
            threads.alive.push((self.regex.plan.entry, offset));
            if self.step(&mut threads, offset, c)?.is_some() {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// Whether a match with back references may start at the end of the text. PostgreSQL tries the starts in batches,
    /// each up to the earliest end of a candidate, and begins no further batch at the end of the text.
    pub(super) fn tries_end(&self, mut from: usize) -> Result<bool> {
        while let Some(next) = self.earliest_end(from)?.and_then(|end| next_offset(self.text, end)) {
            if next == self.text.len() {
                return Ok(false);
            }
            from = next;
        }
        Ok(true)
    }

    /// The longest or shortest of the matches that start first.
    pub(super) fn leftmost(&self, entry: StateId, from: usize, is_lazy: bool) -> Result<Option<Span>> {
        let (mut threads, mut best) = (Threads::default(), None);
        for (offset, c) in self.positions(from..self.text.len()) {
            if best.is_none() {
                threads.alive.push((entry, offset));
            } else if threads.alive.is_empty() {
                break;
            }
            if let Some(start) = self.step(&mut threads, offset, c)? {
                best = Some(start..offset);
                threads.alive.retain(|&(_, other)| other < start || (other == start && !is_lazy));
            }
        }
        Ok(best)
    }

    /// Visits the end of each match at the start of a span, shortest first, while `visit` returns true.
    pub(super) fn scan(
        &self,
        entry: StateId,
        span: Span,
        mut visit: impl FnMut(usize) -> Result<bool>,
    ) -> Result<()> {
        let mut threads = Threads::new(entry, span.start);
        for (offset, c) in self.positions(span) {
            if (self.step(&mut threads, offset, c)?.is_some() && !visit(offset)?) || threads.alive.is_empty()
            {
                break;
            }
        }
        Ok(())
    }

    /// The ends of the matches at the start of a span. The preferred one is last.
    pub(super) fn ends(&self, plan: &Plan, span: Span) -> Result<Vec<usize>> {
        let mut ends = Vec::new();
        self.scan(plan.entry, span, |end| {
            ends.push(end);
            self.context.check_size(size_of_val(ends.as_slice())).map(|()| true)
        })?;
        if plan.traits.is_lazy() {
            ends.reverse();
        }
        Ok(ends)
    }

    /// Whether exactly this span matches.
    pub(super) fn covers(&self, entry: StateId, span: Span) -> Result<bool> {
        let mut last = None;
        self.scan(entry, span.clone(), |end| {
            last = Some(end);
            Ok(true)
        })?;
        Ok(last == Some(span.end))
    }
}
