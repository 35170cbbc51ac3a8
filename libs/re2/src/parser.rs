//! From a pattern to a syntax tree, in one pass. Open groups are on a stack, so the parser does not recurse.
//!
//! Captures and greediness do not change whether a pattern matches. They are checked and then dropped.

use crate::class::Classes;
use crate::escape::code_point;
use crate::limits::{DEPTH_MAX, NODE_BYTES, REPEAT_MAX};
use crate::{Alphabet, Error, Fault, Options, eat, next_char};
use regex_syntax::hir::{Hir, HirKind, Look, Repetition};
use std::mem::{replace, take};

const BAD_COUNT: Fault = Fault::Syntax("invalid repeat count");
const BAD_GROUP: Fault = Fault::Syntax("invalid or unsupported Perl syntax");
const TOO_DEEP: Fault = Fault::Syntax("expression nests too deeply");

const ASSERTIONS: [(&str, Look); 4] =
    [(r"\A", Look::Start), (r"\z", Look::End), (r"\b", Look::WordAscii), (r"\B", Look::WordAsciiNegate)];

/// Parses a pattern. Returns its tree and the depth of that tree.
pub fn parse(pattern: &str, alphabet: Alphabet, options: Options) -> Result<(Hir, usize), Error> {
    let mut parser = Parser {
        rest: pattern,
        classes: Classes::new(pattern, alphabet, options.memory_bytes_max),
        flags: Flags { dot_matches_newline: options.dot_matches_newline, ..Flags::default() },
        group: Group::default(),
        outer: Vec::new(),
        follows_repetition: false,
    };
    let placed = |fault, rest: &str| match fault {
        Fault::TooLarge => Error::TooLarge(options.memory_bytes_max),
        Fault::Syntax(what) => {
            Error::Syntax { what, position: pattern.chars().count() - rest.chars().count() + 1 }
        }
    };
    while !parser.rest.is_empty() {
        let rest = parser.rest;
        parser.step().map_err(|fault| placed(fault, rest))?;
    }
    match parser.outer.last() {
        Some(outer) => Err(placed(Fault::Syntax("missing closing )"), outer.rest)),
        None => {
            let Operand { hir, depth, .. } = parser.group.close();
            Ok((hir, depth))
        }
    }
}

/// The flags `i`, `m` and `s`. They last until their group ends.
#[derive(Clone, Copy, Default)]
struct Flags {
    folds_case: bool,
    is_multiline: bool,
    dot_matches_newline: bool,
}

/// What a repetition operator applies to.
struct Operand {
    hir: Hir,
    /// Levels of operators in it.
    depth: usize,
    /// Greatest product of nested repeat counts in it.
    copies: u32,
}

/// A group that is being read.
#[derive(Default)]
struct Group {
    alternatives: Vec<Hir>,
    /// The present alternative is `sequence`, then `literal`, then `last`.
    sequence: Vec<Hir>,
    literal: Vec<u8>,
    last: Option<Operand>,
    /// The maxima of its operands.
    depth: usize,
    copies: u32,
}

/// A group around the one that is being read.
struct Outer<'a> {
    group: Group,
    flags: Flags,
    /// The pattern from the inner group's `(` on.
    rest: &'a str,
}

struct Parser<'a> {
    rest: &'a str,
    classes: Classes,
    flags: Flags,
    group: Group,
    outer: Vec<Outer<'a>>,
    follows_repetition: bool,
}

impl Parser<'_> {
    /// Reads one operator or operand.
    fn step(&mut self) -> Result<(), Fault> {
        let follows_repetition = take(&mut self.follows_repetition);
        self.classes.folds_case = self.flags.folds_case;
        if let Some((min, max)) = repetition(&mut self.rest) {
            if follows_repetition {
                return Err(Fault::Syntax("invalid nested repetition operator"));
            }
            return self.repeat(min, max);
        }
        if self.rest.starts_with('(') {
            self.open()
        } else if eat(&mut self.rest, ")") {
            let outer = self.outer.pop().ok_or(Fault::Syntax("unexpected )"))?;
            self.flags = outer.flags;
            let inner = replace(&mut self.group, outer.group).close();
            self.group.push(inner)
        } else if eat(&mut self.rest, "|") {
            self.group.end_alternative();
            self.classes.spend(NODE_BYTES)
        } else if eat(&mut self.rest, r"\Q") {
            let (quoted, after) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = after;
            quoted
                .chars()
                .try_for_each(|character| self.group.push_atom(self.classes.literal(character.into())?))
        } else {
            let atom = self.atom()?;
            self.group.push_atom(atom)
        }
    }

    /// Reads a character, a class or an assertion.
    fn atom(&mut self) -> Result<Hir, Fault> {
        let (start, end) =
            if self.flags.is_multiline { (Look::StartLF, Look::EndLF) } else { (Look::Start, Look::End) };
        let mut assertions = ASSERTIONS.into_iter().chain([("^", start), ("$", end)]);
        if let Some((_, look)) = assertions.find(|(text, _)| eat(&mut self.rest, text)) {
            self.classes.spend(NODE_BYTES)?;
            return Ok(Hir::look(look));
        }
        if let Some(class) = self.classes.read(&mut self.rest)? {
            return Ok(class);
        }
        let alphabet = self.classes.alphabet;
        match next_char(&mut self.rest).expect("a step begins with a character") {
            '.' if self.flags.dot_matches_newline => self.classes.any_but(b""),
            '.' => self.classes.any_but(b"\n\n"),
            '\\' if alphabet == Alphabet::Latin1 && eat(&mut self.rest, "C") => self.classes.any_but(b""),
            '\\' => self.classes.literal(code_point(&mut self.rest, alphabet)?),
            character => self.classes.literal(character.into()),
        }
    }

    fn repeat(&mut self, min: u32, max: Option<u32>) -> Result<(), Fault> {
        eat(&mut self.rest, "?");
        self.follows_repetition = true;
        let operand =
            self.group.last.take().ok_or(Fault::Syntax("missing argument to repetition operator"))?;
        let copies =
            if max == Some(0) { 1 } else { max.unwrap_or(min).max(1).saturating_mul(operand.copies) };
        if copies > REPEAT_MAX || max.is_some_and(|max| max < min) {
            return Err(BAD_COUNT);
        }
        self.classes.spend(NODE_BYTES)?;
        let hir = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(operand.hir) });
        self.group.push(Operand { hir, depth: operand.depth + 1, copies })
    }

    /// Reads `(`, `(?P<name>`, `(?<name>`, `(?flags:` or `(?flags)`.
    fn open(&mut self) -> Result<(), Fault> {
        let (rest, flags) = (self.rest, self.flags);
        self.rest = &rest[1..];
        if eat(&mut self.rest, "?P<") || eat(&mut self.rest, "?<") {
            let after =
                self.rest.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || letter == '_');
            let after = after.strip_prefix('>').filter(|_| after.len() < self.rest.len());
            self.rest = after.ok_or(Fault::Syntax("invalid named capture"))?;
        } else if eat(&mut self.rest, "?") {
            self.read_flags()?;
            match next_char(&mut self.rest) {
                Some(':') => {}
                Some(')') => return Ok(()),
                Some(_) | None => return Err(BAD_GROUP),
            }
        }
        if self.outer.len() == DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        self.outer.push(Outer { group: take(&mut self.group), flags, rest });
        self.classes.spend(NODE_BYTES)
    }

    /// Reads flags to set, and after a `-` flags to clear.
    fn read_flags(&mut self) -> Result<(), Fault> {
        self.set_flags(true);
        if eat(&mut self.rest, "-") && self.set_flags(false) == 0 { Err(BAD_GROUP) } else { Ok(()) }
    }

    /// Gives `value` to the flags that come next, and counts them.
    fn set_flags(&mut self, value: bool) -> usize {
        let after = self.rest.trim_start_matches(['i', 'm', 's', 'U']);
        let letters = &self.rest[..self.rest.len() - after.len()];
        self.rest = after;
        let Flags { folds_case, is_multiline, dot_matches_newline } = &mut self.flags;
        for (letter, flag) in [('i', folds_case), ('m', is_multiline), ('s', dot_matches_newline)] {
            if letters.contains(letter) {
                *flag = value;
            }
        }
        letters.len()
    }
}

impl Group {
    fn push_atom(&mut self, hir: Hir) -> Result<(), Fault> {
        self.push(Operand { hir, depth: 0, copies: 1 })
    }

    fn push(&mut self, operand: Operand) -> Result<(), Fault> {
        if operand.depth > DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        self.settle_last();
        self.last = Some(operand);
        Ok(())
    }

    /// No operator can apply to the last operand any more. Characters join the literal before them.
    fn settle_last(&mut self) {
        let Some(Operand { hir, depth, copies }) = self.last.take() else { return };
        (self.depth, self.copies) = (self.depth.max(depth), self.copies.max(copies));
        if let HirKind::Literal(literal) = hir.kind() {
            self.literal.extend_from_slice(&literal.0);
        } else {
            self.settle_literal();
            self.sequence.push(hir);
        }
    }

    fn settle_literal(&mut self) {
        if !self.literal.is_empty() {
            self.sequence.push(Hir::literal(take(&mut self.literal)));
        }
    }

    fn end_alternative(&mut self) {
        self.settle_last();
        self.settle_literal();
        self.alternatives.push(Hir::concat(take(&mut self.sequence)));
    }

    fn close(mut self) -> Operand {
        self.end_alternative();
        let depth = self.depth + 1 + usize::from(self.alternatives.len() > 1);
        Operand { hir: Hir::alternation(self.alternatives), depth, copies: self.copies.max(1) }
    }
}

/// Reads the least and greatest count of a repetition operator, if `rest` begins with one. A `{` that begins no
/// `{n}`, `{n,}` or `{n,m}` is a character.
fn repetition(rest: &mut &str) -> Option<(u32, Option<u32>)> {
    let mut after = *rest;
    let counts = match next_char(&mut after)? {
        '*' => (0, None),
        '+' => (1, None),
        '?' => (0, Some(1)),
        '{' => {
            let min = count(&mut after)?;
            let max = if eat(&mut after, ",") { count(&mut after) } else { Some(min) };
            eat(&mut after, "}").then_some((min, max))?
        }
        _ => return None,
    };
    *rest = after;
    Some(counts)
}

/// Reads a decimal number without leading zeros, if `rest` begins with one.
fn count(rest: &mut &str) -> Option<u32> {
    let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    if digits.is_empty() || (digits.len() > 1 && digits.starts_with('0')) {
        return None;
    }
    *rest = after;
    Some(digits.parse().unwrap_or(u32::MAX))
}
