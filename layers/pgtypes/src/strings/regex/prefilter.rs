//! Finds out with `regex-automata` whether and where a match starts. That does not depend on greediness.

use super::tree::{Anchor, Node};
use crate::limits::{REGEX_PREFILTER_BYTES, REGEX_PREFILTER_STEPS};
use regex_automata::{Input, meta};
use regex_syntax::hir::{Class, Hir, Look, Repetition};

pub(super) struct Prefilter {
    regex: meta::Regex,
    states: usize,
}

impl Prefilter {
    /// None for a large expression, and for one with back references, lookaround or word constraints.
    pub(super) fn new(root: &Node, states: usize) -> Option<Self> {
        let config = meta::Config::new()
            .nfa_size_limit(Some(REGEX_PREFILTER_BYTES))
            .hybrid_cache_capacity(REGEX_PREFILTER_BYTES)
            .backtrack(false)
            .onepass(false);
        let regex = meta::Builder::new().configure(config).build_from_hir(&translate(root)?).ok()?;
        Some(Self { regex, states })
    }

    /// Whether a text is short enough for a search that cannot be interrupted.
    pub(super) fn accepts(&self, text: &str) -> bool {
        text.len().saturating_mul(self.states) <= REGEX_PREFILTER_STEPS
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    pub(super) fn start(&self, text: &str, from: usize) -> Option<usize> {
        self.regex.find(Input::new(text).range(from..)).map(|found| found.start())
    }
}

fn translate(node: &Node) -> Option<Hir> {
    Some(match node {
        Node::Class(class) => Hir::class(Class::Unicode(class.set.clone())),
        Node::Anchor(Anchor::Start) => Hir::look(Look::Start),
        Node::Anchor(Anchor::End) => Hir::look(Look::End),
        Node::Anchor(Anchor::LineStart) => Hir::look(Look::StartLF),
        Node::Anchor(Anchor::LineEnd) => Hir::look(Look::EndLF),
        Node::Anchor(_) | Node::Lookaround(..) | Node::Reference(_) => return None,
        Node::Group(_, inner) => translate(inner)?,
        Node::Repeat(inner, quantifier) => Hir::repetition(Repetition {
            min: quantifier.min as u32,
            max: quantifier.max.map(|max| max as u32),
            greedy: false,
            sub: Box::new(translate(inner)?),
        }),
        Node::Sequence(nodes) => Hir::concat(nodes.iter().map(translate).collect::<Option<_>>()?),
        Node::Alternatives(nodes) => Hir::alternation(nodes.iter().map(translate).collect::<Option<_>>()?),
    })
}
