//! PostgreSQL's regular expressions.
//!
//! Libraries follow Perl and take the first alternative that matches. PostgreSQL first finds the longest or shortest
//! match of the whole expression, and then divides it among the groups. Both agree on whether and where a match
//! starts, so `regex-automata` answers that where it can.
//!
//! | File | What it holds |
//! |---|---|
//! | `options.rs` | flags and embedded options |
//! | `tree.rs`, `parser.rs`, `atoms.rs` | the syntax tree; its parser; escapes and bracket expressions |
//! | `automaton.rs`, `search.rs` | compiles a tree to an NFA; runs it |
//! | `plan.rs`, `captures.rs` | how a match is divided among groups; divides it and checks back references |
//! | `prefilter.rs` | the translation to `regex-automata` |
//! | `functions.rs` | the operators and functions of SQL |

mod atoms;
mod automaton;
mod captures;
mod functions;
mod options;
mod parser;
mod plan;
mod prefilter;
mod search;
mod tree;

use crate::limits::{REGEX_CACHE_ENTRIES, REGEX_COMPILE_STEPS, REGEX_SIZE_MAX};
use crate::{Context, Error, Result};
use automaton::{Automaton, Compiler};
pub(super) use functions::functions;
use options::Options;
use plan::Plan;
use prefilter::Prefilter;
use regex_syntax::hir::{Hir, HirKind};
use search::Search;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

thread_local! {
    /// The most recently used comes first.
    static CACHE: RefCell<Vec<Rc<Regex>>> = const { RefCell::new(Vec::new()) };
}

/// As `regexp_like`.
pub(crate) fn regex_matches(text: &str, pattern: &str, flags: &str, context: &Context) -> Result<bool> {
    Regex::cached(pattern, Options::from_flags(flags)?, context)?.is_match(text, context)
}

/// About the most steps of one search by the `regex` crate, whose syntax release 0.3.0 had. It cannot be interrupted.
#[must_use]
pub fn perl_regex_steps(pattern: &str, text: &str) -> usize {
    fn states(node: &Hir) -> usize {
        let times =
            if let HirKind::Repetition(it) = node.kind() { it.max.unwrap_or(it.min).max(1) } else { 1 };
        let own = if let HirKind::Literal(it) = node.kind() { it.0.len() } else { 1 };
        node.kind().subs().iter().map(states).fold(own, usize::saturating_add).saturating_mul(times as usize)
    }
    // Only a counted repetition has more states than characters.
    let may_count = pattern.split('{').skip(1).any(|rest| !rest.starts_with(char::is_alphabetic));
    let tree = (pattern.len() <= REGEX_SIZE_MAX && may_count).then(|| regex_syntax::parse(pattern).ok());
    tree.flatten().as_ref().map_or(pattern.len(), states).saturating_mul(text.len() + REGEX_COMPILE_STEPS)
}

/// A range of bytes in the text.
type Span = Range<usize>;

struct Match {
    span: Span,
    /// What each group matched, if the caller asked for it.
    groups: Vec<Option<Span>>,
}

/// A compiled expression.
struct Regex {
    source: (String, Options),
    automaton: Automaton,
    plan: Plan,
    prefilter: Option<Prefilter>,
    groups: usize,
    ignores_case: bool,
    /// In the unit of [`REGEX_SIZE_MAX`].
    size: usize,
}

impl Regex {
    fn cached(pattern: &str, options: Options, context: &Context) -> Result<Rc<Self>> {
        CACHE.with_borrow_mut(|cache| {
            match cache.iter().position(|regex| regex.source.0 == pattern && regex.source.1 == options) {
                Some(index) => cache[..=index].rotate_right(1),
                None => {
                    cache.insert(0, Rc::new(Self::compile(pattern, options, context)?));
                    cache.truncate(REGEX_CACHE_ENTRIES);
                    while cache.len() > 1
                        && cache.iter().map(|regex| regex.size).sum::<usize>() > REGEX_SIZE_MAX
                    {
                        cache.pop();
                    }
                }
            }
            Ok(Rc::clone(&cache[0]))
        })
    }

    fn compile(pattern: &str, given: Options, context: &Context) -> Result<Self> {
        let (options, body) = given.with_embedded(pattern)?;
        let tree = parser::parse(body, options, Size(pattern.len()), &context.interrupt)?;
        let mut compiler = Compiler::new(&tree);
        let plan = Plan::new(&tree.root, &mut compiler)?;
        Ok(Self {
            source: (pattern.to_owned(), given),
            prefilter: Prefilter::new(&tree.root, compiler.automaton.states.len()),
            size: compiler.size.0,
            automaton: compiler.automaton,
            plan,
            groups: tree.groups.len(),
            ignores_case: options.ignores_case,
        })
    }

    fn is_match(&self, text: &str, context: &Context) -> Result<bool> {
        context.interrupt.check()?;
        let search = Search { regex: self, text, context };
        Ok(match self.prefilter_for(text) {
            Some(prefilter) => prefilter.is_match(text),
            None if self.plan.traits.has_references => self.find(text, 0, false, context)?.is_some(),
            None => search.earliest_end(0)?.is_some(),
        })
    }

    /// The first match that starts at the offset `from` or later.
    fn find(
        &self,
        text: &str,
        mut from: usize,
        wants_groups: bool,
        context: &Context,
    ) -> Result<Option<Match>> {
        context.interrupt.check()?;
        let (search, plan, origin) = (Search { regex: self, text, context }, &self.plan, from);
        if let Some(prefilter) = self.prefilter_for(&text[from..]) {
            let Some(start) = prefilter.start(text, from) else { return Ok(None) };
            from = start;
        }
        while let Some(span) = search.leftmost(plan.entry, from, plan.traits.is_lazy())? {
            if !wants_groups && !plan.traits.has_references {
                return Ok(Some(Match { span, groups: Vec::new() }));
            }
            if plan.traits.has_references && span.start == text.len() && !search.tries_end(origin)? {
                break;
            }
            // The automaton only approximates a back reference, so each of its matches is a candidate.
            let ends = if plan.traits.has_references {
                search.ends(plan, span.start..text.len())?
            } else {
                vec![span.end]
            };
            let mut groups = vec![None; self.groups];
            for end in ends.into_iter().rev() {
                if search.divide(plan, span.start..end, &mut groups)? {
                    return Ok(Some(Match { span: span.start..end, groups }));
                }
            }
            let Some(next) = next_offset(text, span.start) else { break };
            from = next;
        }
        Ok(None)
    }

    fn prefilter_for(&self, text: &str) -> Option<&Prefilter> {
        self.prefilter.as_ref().filter(|prefilter| prefilter.accepts(text))
    }
}

/// The offset one character later. None at the end of the text.
fn next_offset(text: &str, offset: usize) -> Option<usize> {
    text[offset..].chars().next().map(|c| offset + c.len_utf8())
}

/// How large an expression has become while it is parsed and compiled.
#[derive(Clone, Copy)]
struct Size(usize);

impl Size {
    fn grow(&mut self, amount: usize) -> Result<()> {
        self.0 += amount;
        if self.0 > REGEX_SIZE_MAX { Err(too_complex()) } else { Ok(()) }
    }
}

fn too_complex() -> Error {
    Error::new("54000", "the regular expression is too complex: use fewer repetitions or nested groups")
}

fn invalid(cause: &str) -> Error {
    Error::new("2201B", format!("invalid regular expression: {cause}: correct the pattern"))
}
