//! The syntax tree of a regular expression, and the rules for its greediness.

use super::Size;
use crate::strings::classes::{Class, is_word};
use std::rc::Rc;

pub(super) struct Tree {
    pub(super) root: Node,
    /// The content of each capturing group. The first group has the index 0.
    pub(super) groups: Vec<Rc<Node>>,
    pub(super) size: Size,
}

pub(super) enum Node {
    Class(Rc<Class>),
    Anchor(Anchor),
    Lookaround(Lookaround, Box<Node>),
    Group(usize, Rc<Node>),
    Reference(usize),
    Repeat(Box<Node>, Quantifier),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
}

#[derive(Clone, Copy)]
pub(super) struct Lookaround {
    pub(super) is_behind: bool,
    pub(super) is_negated: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Anchor {
    Start,
    End,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    Boundary,
    NoBoundary,
}

impl Anchor {
    pub(super) fn holds(self, text: &str, offset: usize) -> bool {
        let (before, after) = text.split_at(offset);
        match self {
            Self::Start => before.is_empty(),
            Self::End => after.is_empty(),
            Self::LineStart => before.is_empty() || before.ends_with('\n'),
            Self::LineEnd => after.is_empty() || after.starts_with('\n'),
            Self::WordStart => !before.ends_with(is_word) && after.starts_with(is_word),
            Self::WordEnd => before.ends_with(is_word) && !after.starts_with(is_word),
            Self::Boundary => before.ends_with(is_word) != after.starts_with(is_word),
            Self::NoBoundary => before.ends_with(is_word) == after.starts_with(is_word),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

#[derive(Clone, Copy)]
pub(super) struct Quantifier {
    pub(super) min: usize,
    pub(super) max: Option<usize>,
    /// `{m}` has none of its own.
    pub(super) preference: Option<Preference>,
}

impl Quantifier {
    pub(super) const ONCE: Self = Self { min: 1, max: Some(1), preference: None };

    pub(super) fn allows(self, times: usize) -> bool {
        times >= self.min && self.max.is_none_or(|max| times <= max)
    }
}

/// What decides how the match of a node is chosen and divided.
#[derive(Clone, Copy, Default)]
pub(super) struct Traits {
    pub(super) preference: Option<Preference>,
    /// It has both greedy and non-greedy parts.
    is_mixed: bool,
    pub(super) has_groups: bool,
    pub(super) has_references: bool,
}

impl Traits {
    /// The traits of two parts in a row. The first preference wins.
    pub(super) fn then(self, next: Self) -> Self {
        let differs = self.preference.zip(next.preference).is_some_and(|(own, other)| own != other);
        Self {
            preference: self.preference.or(next.preference),
            is_mixed: self.is_mixed || next.is_mixed || differs,
            has_groups: self.has_groups || next.has_groups,
            has_references: self.has_references || next.has_references,
        }
    }

    pub(super) fn is_lazy(self) -> bool {
        self.preference == Some(Preference::Shortest)
    }

    /// Whether parts with these traits match as one unit.
    pub(super) fn is_uniform(self) -> bool {
        !(self.is_mixed || self.has_groups || self.has_references)
    }
}

impl Node {
    pub(super) fn traits(&self) -> Traits {
        let plain = Traits::default();
        let all = |preference, nodes: &[Self]| {
            nodes.iter().map(Self::traits).fold(Traits { preference, ..plain }, Traits::then)
        };
        match self {
            Self::Class(_) | Self::Anchor(_) | Self::Lookaround(..) => plain,
            Self::Group(_, inner) => Traits { has_groups: true, ..inner.traits() },
            Self::Reference(_) => Traits { has_references: true, ..plain },
            Self::Repeat(_, Quantifier { max: Some(0), .. }) => plain,
            Self::Repeat(inner, quantifier) => all(quantifier.preference, std::slice::from_ref(inner)),
            Self::Sequence(nodes) => all(None, nodes),
            Self::Alternatives(nodes) => all(Some(Preference::Longest), nodes),
        }
    }
}
