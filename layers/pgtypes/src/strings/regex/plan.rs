//! The parts among which a match is divided. Only nodes with groups or back references are taken apart.

use super::automaton::{Compiler, State, StateId};
use super::tree::{Node, Quantifier, Traits};
use crate::Result;

pub(super) struct Plan {
    /// The automaton of this part alone.
    pub(super) entry: StateId,
    pub(super) traits: Traits,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    Opaque,
    Group(usize, Box<Plan>),
    Reference(usize, Quantifier),
    /// Each part, with the automaton of all later ones.
    Sequence(Vec<(Plan, StateId)>),
    Alternatives(Vec<Plan>),
    Repeat(Box<Plan>, Quantifier),
}

impl Plan {
    pub(super) fn new(node: &Node, compiler: &mut Compiler<'_>) -> Result<Self> {
        let traits = node.traits();
        let shape = match node {
            _ if !traits.has_groups && !traits.has_references => Shape::Opaque,
            Node::Class(_) | Node::Anchor(_) | Node::Lookaround(..) => Shape::Opaque,
            Node::Group(index, inner) => {
                let inner = Self::new(inner, compiler)?;
                return Ok(Self { entry: inner.entry, traits, shape: Shape::Group(*index, Box::new(inner)) });
            }
            Node::Reference(index) => Shape::Reference(*index, Quantifier::ONCE),
            Node::Repeat(inner, quantifier) => repeat(inner, *quantifier, traits, compiler)?,
            Node::Sequence(nodes) => return Self::sequence(nodes, traits, compiler),
            Node::Alternatives(nodes) => Shape::Alternatives(
                nodes.iter().map(|node| Self::new(node, compiler)).collect::<Result<_>>()?,
            ),
        };
        Ok(Self { entry: compiler.alone(std::slice::from_ref(node))?, traits, shape })
    }

    fn sequence(nodes: &[Node], traits: Traits, compiler: &mut Compiler<'_>) -> Result<Self> {
        if let [node] = nodes {
            return Self::new(node, compiler);
        }
        let (mut parts, mut entry) = (Vec::new(), compiler.add(State::Accept));
        for (run, traits) in runs(nodes).into_iter().rev() {
            let part = match run {
                [node] => Self::new(node, compiler)?,
                _ => Self { entry: compiler.alone(run)?, traits, shape: Shape::Opaque },
            };
            parts.push((part, entry));
            entry = compiler.before(run, entry)?;
        }
        parts.reverse();
        Ok(Self { entry, traits, shape: Shape::Sequence(parts) })
    }
}

/// Splits a sequence into uniform runs. The node that ends a run stands alone.
fn runs(nodes: &[Node]) -> Vec<(&[Node], Traits)> {
    let (mut runs, mut start, mut traits) = (Vec::new(), 0, Traits::default());
    for (index, own) in nodes.iter().map(Node::traits).enumerate() {
        if traits.then(own).is_uniform() {
            traits = traits.then(own);
        } else {
            runs.extend([(&nodes[start..index], traits), (&nodes[index..=index], own)]);
            (start, traits) = (index + 1, Traits::default());
        }
    }
    runs.push((&nodes[start..], traits));
    runs.retain(|(run, _)| !run.is_empty());
    runs
}

fn repeat(node: &Node, quantifier: Quantifier, traits: Traits, compiler: &mut Compiler<'_>) -> Result<Shape> {
    if let Node::Reference(index) = node {
        return Ok(Shape::Reference(*index, quantifier));
    }
    let inner = Plan::new(node, compiler)?;
    if quantifier.min == 0 || traits.has_references {
        return Ok(Shape::Repeat(Box::new(inner), quantifier));
    }
    // Only the last repetition captures. All earlier ones are one part, which chooses its length first.
    let fewer = Quantifier { min: quantifier.min - 1, max: quantifier.max.map(|max| max - 1), ..quantifier };
    let earlier = Plan { entry: compiler.repeated(node, fewer)?, traits, shape: Shape::Opaque };
    Ok(Shape::Sequence(vec![(earlier, inner.entry), (inner, compiler.add(State::Accept))]))
}
