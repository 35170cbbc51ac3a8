//! Divides a match among the groups. Earlier parts choose their length first. Only a back reference can reject a match.

use super::Span;
use super::automaton::StateId;
use super::plan::{Plan, Shape};
use super::search::Search;
use super::tree::Quantifier;
use crate::Result;
use crate::strings::classes::to_lower;
use std::collections::HashSet;

type Groups = [Option<Span>];

/// Forgets what the groups of a part have captured.
fn clear(plan: &Plan, groups: &mut Groups) {
    match &plan.shape {
        Shape::Opaque | Shape::Reference(..) => {}
        Shape::Group(index, inner) => {
            groups[*index] = None;
            clear(inner, groups);
        }
        Shape::Sequence(parts) => parts.iter().for_each(|(part, _)| clear(part, groups)),
        Shape::Alternatives(parts) => parts.iter().for_each(|part| clear(part, groups)),
        Shape::Repeat(inner, _) => clear(inner, groups),
    }
}

impl Search<'_> {
    /// Sets the groups of a part, given a span that its automaton matches. Clears them if the part does not match.
    pub(super) fn divide(&self, plan: &Plan, span: Span, groups: &mut Groups) -> Result<bool> {
        self.context.interrupt.check()?;
        clear(plan, groups);
        let matches = match &plan.shape {
            Shape::Opaque => true,
            Shape::Group(index, inner) => {
                groups[*index] = Some(span.clone());
                self.divide(inner, span, groups)?
            }
            Shape::Reference(index, quantifier) => {
                groups[*index].clone().is_some_and(|group| self.repeats(group, *quantifier, span))
            }
            Shape::Sequence(parts) => self.sequence(parts, span, groups)?,
            Shape::Alternatives(parts) => self.alternatives(parts, &span, groups)?,
            Shape::Repeat(inner, quantifier) if span.is_empty() && quantifier.min == 0 => {
                // A greedy part prefers one empty match to none.
                if !inner.traits.is_lazy() && self.covers(inner.entry, span.clone())? {
                    self.divide(inner, span, groups)?;
                }
                true
            }
            Shape::Repeat(inner, quantifier) => self.repetitions(inner, *quantifier, span, groups)?,
        };
        if !matches {
            clear(plan, groups);
        }
        Ok(matches)
    }

    /// Whether a span consists of copies of what a group captured.
    fn repeats(&self, group: Span, quantifier: Quantifier, span: Span) -> bool {
        let (group, copies) = (self.text[group].chars(), self.text[span].chars());
        let (period, length) = (group.clone().count(), copies.clone().count());
        let is_same =
            |(a, b): (char, char)| a == b || (self.regex.ignores_case && to_lower(a) == to_lower(b));
        length.is_multiple_of(period)
            && length.checked_div(period).is_none_or(|times| quantifier.allows(times))
            && copies.zip(group.cycle()).all(is_same)
    }

    fn alternatives(&self, parts: &[Plan], span: &Span, groups: &mut Groups) -> Result<bool> {
        for part in parts {
            if self.covers(part.entry, span.clone())? && self.divide(part, span.clone(), groups)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn sequence(&self, parts: &[(Plan, StateId)], span: Span, groups: &mut Groups) -> Result<bool> {
        // For each part that has its span: its start, and the ends that it has not tried.
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        let (mut start, mut untried) = (span.start, None);
        while let Some((part, rest)) = parts.get(chosen.len()) {
            let is_first_try = untried.is_none();
            let mut ends = match untried.take() {
                Some(ends) => ends,
                None if chosen.len() + 1 == parts.len() => vec![span.end],
                None => self.ends(part, start..span.end)?,
            };
            let is_forced = is_first_try && ends.len() == 1;
            let Some(end) = ends.pop() else {
                let Some(earlier) = chosen.pop() else { return Ok(false) };
                (start, untried, bytes) = earlier;
                continue;
            };
            if (is_forced || self.covers(*rest, end..span.end)?) && self.divide(part, start..end, groups)? {
                let held = bytes + ends.capacity() * size_of::<usize>();
                self.context.check_size(held)?;
                chosen.push((start, Some(ends), bytes));
                (start, bytes) = (end, held);
            } else {
                untried = Some(ends);
            }
        }
        Ok(true)
    }

    /// Searches depth first for one or more repetitions that fill a span. The last one sets the groups.
    fn repetitions(
        &self,
        part: &Plan,
        quantifier: Quantifier,
        span: Span,
        groups: &mut Groups,
    ) -> Result<bool> {
        // Without an upper bound, the number of a repetition does not matter beyond the lower bound.
        let key = |number: usize, start: usize| (number.min(quantifier.max.unwrap_or(quantifier.min)), start);
        let (mut starts, mut dead_ends, mut tried) = (vec![span.start], HashSet::new(), None);
        while let Some(&start) = starts.last() {
            let number = starts.len();
            self.context.check_size((number + dead_ends.len()) * size_of::<Span>())?;
            let missing = quantifier.min.saturating_sub(number);
            let may_be_empty = self.text[start..span.end].chars().nth(missing).is_none();
            let is_viable = |end| {
                if end == span.end {
                    return missing == 0;
                }
                quantifier.max != Some(number)
                    && (end > start || may_be_empty)
                    && !dead_ends.contains(&key(number + 1, end))
            };
            match self.next_end(part, start..span.end, tried, is_viable)? {
                None => {
                    dead_ends.insert(key(number, start));
                    tried = starts.pop();
                }
                Some(end) if !self.divide(part, start..end, groups)? => tried = Some(end),
                Some(end) if end == span.end => return Ok(true),
                Some(end) => {
                    starts.push(end);
                    tried = None;
                }
            }
        }
        Ok(false)
    }

    /// The viable end that a part prefers after the one that it has tried.
    fn next_end(
        &self,
        part: &Plan,
        span: Span,
        tried: Option<usize>,
        is_viable: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        let (is_lazy, mut best) = (part.traits.is_lazy(), None);
        self.scan(part.entry, span, |end| {
            if tried.is_none_or(|tried| if is_lazy { end > tried } else { end < tried }) && is_viable(end) {
                best = Some(end);
            }
            Ok(if is_lazy { best.is_none() } else { tried != Some(end) })
        })?;
        Ok(best)
    }
}
