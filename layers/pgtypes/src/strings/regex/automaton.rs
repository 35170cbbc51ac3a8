//! Compiles nodes to a Thompson NFA over characters. Each node is compiled after the states that follow it.

use super::tree::{Anchor, Lookaround, Node, Quantifier, Tree};
use super::{Size, too_complex};
use crate::Result;
use crate::limits::REGEX_DEPTH_MAX;
use crate::strings::classes::Class;
use std::cell::Cell;
use std::rc::Rc;

/// A pair of parentheses adds at most a repetition, a group, alternatives and a sequence to the depth of the tree.
const NODES_PER_LEVEL: usize = 4;

pub(super) type StateId = usize;

pub(super) enum State {
    Accept,
    Class(Rc<Class>, StateId),
    Anchor(Anchor, StateId),
    Lookaround { kind: Lookaround, entry: StateId, next: StateId },
    Fork(StateId, StateId),
}

/// The states of an expression and of those of its parts that run alone.
#[derive(Default)]
pub(super) struct Automaton {
    /// Each with the step in which a search last visited it.
    pub(super) states: Vec<(State, Cell<u64>)>,
    /// Counts the steps of all searches, so that no mark needs to be cleared.
    pub(super) steps: Cell<u64>,
}

#[derive(Clone, Copy, Default)]
struct Mode {
    is_backward: bool,
    /// A back reference is approximated by a copy of its group without the constraints.
    is_copy: bool,
    depth: usize,
}

pub(super) struct Compiler<'a> {
    groups: &'a [Rc<Node>],
    pub(super) automaton: Automaton,
    pub(super) size: Size,
}

impl<'a> Compiler<'a> {
    pub(super) fn new(tree: &'a Tree) -> Self {
        Self { groups: &tree.groups, automaton: Automaton::default(), size: tree.size }
    }

    pub(super) fn add(&mut self, state: State) -> StateId {
        self.automaton.states.push((state, Cell::new(0)));
        self.automaton.states.len() - 1
    }

    /// The entry of states that match `nodes` and go on to `next`.
    pub(super) fn before(&mut self, nodes: &[Node], next: StateId) -> Result<StateId> {
        nodes.iter().try_rfold(next, |next, node| self.node(node, next, Mode::default()))
    }

    /// The entry of states that match `nodes` and accept.
    pub(super) fn alone(&mut self, nodes: &[Node]) -> Result<StateId> {
        let accept = self.add(State::Accept);
        self.before(nodes, accept)
    }

    /// The entry of states that match a repetition and accept.
    pub(super) fn repeated(&mut self, node: &Node, quantifier: Quantifier) -> Result<StateId> {
        let accept = self.add(State::Accept);
        self.repeat(node, quantifier, accept, Mode::default())
    }

    fn node(&mut self, node: &Node, next: StateId, mut mode: Mode) -> Result<StateId> {
        self.size.grow(1)?;
        mode.depth += 1;
        if mode.depth > (REGEX_DEPTH_MAX + 1) * NODES_PER_LEVEL {
            return Err(too_complex());
        }
        match node {
            Node::Class(class) => Ok(self.add(State::Class(Rc::clone(class), next))),
            Node::Anchor(_) | Node::Lookaround(..) if mode.is_copy => Ok(next),
            Node::Anchor(anchor) => Ok(self.add(State::Anchor(*anchor, next))),
            Node::Lookaround(kind, inner) => {
                let accept = self.add(State::Accept);
                let entry = self.node(inner, accept, Mode { is_backward: kind.is_behind, ..mode })?;
                Ok(self.add(State::Lookaround { kind: *kind, entry, next }))
            }
            Node::Group(_, inner) => self.node(inner, next, mode),
            Node::Reference(index) => self.node(&self.groups[*index], next, Mode { is_copy: true, ..mode }),
            Node::Repeat(inner, quantifier) => self.repeat(inner, *quantifier, next, mode),
            Node::Sequence(nodes) if mode.is_backward => {
                nodes.iter().try_fold(next, |next, node| self.node(node, next, mode))
            }
            Node::Sequence(nodes) => nodes.iter().try_rfold(next, |next, node| self.node(node, next, mode)),
            Node::Alternatives(nodes) => {
                let entries: Vec<_> =
                    nodes.iter().map(|node| self.node(node, next, mode)).collect::<Result<_>>()?;
                Ok(entries.into_iter().reduce(|one, other| self.add(State::Fork(one, other))).unwrap_or(next))
            }
        }
    }

    fn repeat(&mut self, node: &Node, quantifier: Quantifier, next: StateId, mode: Mode) -> Result<StateId> {
        let (mut entry, mut required) = (next, quantifier.min);
        if let Some(max) = quantifier.max {
            for _ in required..max {
                let body = self.node(node, entry, mode)?;
                entry = self.add(State::Fork(body, next));
            }
        } else {
            let fork = self.add(State::Fork(next, next));
            let body = self.node(node, fork, mode)?;
            self.automaton.states[fork].0 = State::Fork(body, next);
            (entry, required) = if required == 0 { (fork, 0) } else { (body, required - 1) };
        }
        (0..required).try_fold(entry, |next, _| self.node(node, next, mode))
    }
}
