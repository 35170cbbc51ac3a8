//! Regular expressions with the syntax and meaning of [RE2](https://github.com/google/re2/wiki/Syntax).
//!
//! Other systems send RE2 patterns, and the crate `regex` reads some of them differently:
//!
//! | Pattern | RE2 | `regex` |
//! |---|---|---|
//! | `/users/{id}`, `[\w-.]`, `\Qa.b\E`, `\101` | valid | errors |
//! | `\<` | the character `<` | the start of a word |
//! | `\w`, `\d`, `\s`, `\b` | ASCII | Unicode |
//! | `[a&&b]`, `[[a]]` | characters like any other | set operations |
//! | `a**`, `a{1001}`, `(?x)` | errors | valid |
//!
//! So this crate parses patterns itself, and `regex-automata` runs the result in linear time. A pattern always
//! matches the whole input. The crate knows nothing of the protocols that carry patterns.
//!
//! | File | What it holds |
//! |---|---|
//! | `parser.rs` | groups, alternations and repetitions |
//! | `class.rs` | character classes and case folding |
//! | `escape.rs` | escapes of single characters |
//! | `automaton.rs` | runs a pattern, and counts the work |
//! | `limits.rs` | bounds of a pattern |

mod automaton;
mod class;
mod escape;
mod limits;
mod parser;
#[cfg(test)]
mod tests;

use automaton::Automaton;
use regex_syntax::hir::{Hir, HirKind, Look};
use std::sync::Arc;
use std::thread;

/// How a pattern is compiled.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Whether `.` matches a line feed, as if the pattern began with `(?s)`.
    pub dot_matches_newline: bool,
    /// Memory for the compiled pattern. A short pattern can stand for a large automaton.
    pub memory_bytes_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { dot_matches_newline: false, memory_bytes_max: limits::MEMORY_BYTES_DEFAULT }
    }
}

/// Why a pattern is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// RE2 refuses it too.
    #[error("{what} at character {position}")]
    Syntax {
        /// The fault, in the terms of RE2.
        what: &'static str,
        /// Where the faulty part begins, counted from 1.
        position: usize,
    },
    /// It needs more than [`Options::memory_bytes_max`], which is the number here.
    #[error("it exceeds the size limit of {0} bytes when compiled: use fewer or smaller repetitions")]
    TooLarge(usize),
}

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    prefix: Box<[u8]>,
    /// None if the prefix is all that matches.
    automaton: Option<Arc<Automaton>>,
}

impl Pattern {
    /// Compiles a pattern for UTF-8 text, as Go's package `regexp` does. `.` matches one character.
    ///
    /// # Errors
    /// When the pattern is invalid or too large. As in Go, `\C` is invalid.
    pub fn text(pattern: &str, options: Options) -> Result<Self, Error> {
        Self::compile(pattern, Alphabet::Unicode, options)
    }

    /// Compiles a pattern for raw bytes, as RE2 does in its Latin-1 mode. Each byte of the pattern and of the
    /// input is one character, and `\C` matches any byte.
    ///
    /// # Errors
    /// When the pattern is invalid or too large.
    pub fn bytes(pattern: &[u8], options: Options) -> Result<Self, Error> {
        let pattern: String = pattern.iter().copied().map(char::from).collect();
        Self::compile(&pattern, Alphabet::Latin1, options)
    }

    /// Whether the pattern matches all of `input`.
    #[must_use]
    pub fn matches(&self, input: impl AsRef<[u8]>) -> bool {
        self.matches_within(input.as_ref(), &mut 0, usize::MAX) == Some(true)
    }

    /// The same with bounded work. It adds to `steps`, each of about 50 ns, and gives none once they pass `steps_max`.
    /// The whole input counts even if its first byte decides, because the caller had to read it.
    pub fn matches_within(&self, input: &[u8], steps: &mut usize, steps_max: usize) -> Option<bool> {
        *steps += input.len().div_ceil(limits::INPUT_BYTES_PER_STEP);
        match &self.automaton {
            _ if *steps > steps_max => None,
            Some(automaton) => automaton.matches(input, steps, steps_max),
            None => Some(*self.prefix == *input),
        }
    }

    /// Bytes with which every match begins.
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// Whether it matches only its prefix. Such a pattern needs no automaton.
    #[must_use]
    pub fn is_literal(&self) -> bool {
        self.automaton.is_none()
    }

    /// Bytes of its automaton.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.automaton.as_deref().map_or(0, Automaton::memory_bytes)
    }

    fn compile(pattern: &str, alphabet: Alphabet, options: Options) -> Result<Self, Error> {
        let (body, depth) = parser::parse(pattern, alphabet, options)?;
        let (prefix, is_literal) = prefix_of(&body);
        if is_literal {
            return Ok(Self { prefix, automaton: None });
        }
        // Only its size can keep a parsed pattern from compiling.
        let automaton = with_stack_for(depth, || Automaton::new(body, options.memory_bytes_max))
            .ok_or(Error::TooLarge(options.memory_bytes_max))?;
        Ok(Self { prefix, automaton: Some(Arc::new(automaton)) })
    }
}

/// Runs `compile` on a stack that is large enough for a pattern of this depth. None if there is no memory for it.
fn with_stack_for(depth: usize, compile: impl FnOnce() -> Option<Automaton> + Send) -> Option<Automaton> {
    if depth <= limits::SHALLOW_DEPTH_MAX {
        return compile();
    }
    let builder = thread::Builder::new().stack_size(limits::DEEP_STACK_BYTES);
    thread::scope(|scope| builder.spawn_scoped(scope, compile).ok()?.join().ok()?)
}

/// The literal with which a pattern begins, and whether that is all of it. Anchors at its ends change nothing.
fn prefix_of(body: &Hir) -> (Box<[u8]>, bool) {
    let parts = if let HirKind::Concat(parts) = body.kind() { parts } else { std::slice::from_ref(body) };
    let parts = parts.strip_prefix(&[Hir::look(Look::Start)]).unwrap_or(parts);
    let parts = parts.strip_suffix(&[Hir::look(Look::End)]).unwrap_or(parts);
    match parts.first().map(Hir::kind) {
        Some(HirKind::Literal(literal)) => (literal.0.clone(), parts.len() == 1),
        first => (Box::default(), first.is_none() || *parts == [Hir::empty()]),
    }
}

/// The characters of patterns and inputs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Alphabet {
    Unicode,
    Latin1,
}

impl Alphabet {
    fn last(self) -> char {
        match self {
            Self::Unicode => char::MAX,
            Self::Latin1 => '\u{FF}',
        }
    }
}

/// An error that does not know its position yet.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Syntax(&'static str),
    TooLarge,
}

/// Removes `prefix` from the start of `rest`, if it is there.
fn eat(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// Removes the first character of `rest`.
fn next_char(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next()?;
    *rest = characters.as_str();
    Some(first)
}
