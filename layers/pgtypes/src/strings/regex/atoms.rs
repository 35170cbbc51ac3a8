//! Parses escapes and bracket expressions. A code in them need not be a character: then it matches nothing.

use super::invalid;
use super::parser::Parser;
use super::tree::{Anchor, Node};
use crate::strings::classes::{Class, cases, named, to_lower, to_upper};
use crate::{Error, Result};
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};
use std::ops::RangeInclusive;
use std::rc::Rc;

/// The largest code that an escape may give.
const CODE_MAX: u32 = 0x7FFF_FFFE;
/// The digits in an escape of no fixed length.
const ANY_DIGITS: RangeInclusive<usize> = 1..=255;
/// So many ranges of a class take about the memory of a state.
const RANGES_PER_STATE: usize = 4;

/// An escape, or a member of a bracket expression.
enum Item {
    Code(u32),
    Set(ClassUnicode),
    Anchor(Anchor),
    Reference(usize),
}

fn set_of(members: impl IntoIterator<Item = char>) -> ClassUnicode {
    ClassUnicode::new(members.into_iter().map(|c| ClassUnicodeRange::new(c, c)))
}

fn bad_escape() -> Error {
    invalid("an escape sequence is not valid")
}

impl Parser<'_> {
    fn class(&mut self, set: ClassUnicode) -> Result<Node> {
        self.size.grow(set.ranges().len() / RANGES_PER_STATE)?;
        Ok(Node::Class(Rc::new(Class::new(set))))
    }

    pub(super) fn literal(&mut self, code: u32) -> Result<Node> {
        self.class(self.single(code))
    }

    pub(super) fn complement(&mut self, mut set: ClassUnicode) -> Result<Node> {
        set.union(&set_of(self.options.stops_at_newline.then_some('\n')));
        set.negate();
        self.class(set)
    }

    fn single(&self, code: u32) -> ClassUnicode {
        match char::from_u32(code) {
            Some(c) if self.options.ignores_case => set_of([to_lower(c), to_upper(c)]),
            c => set_of(c),
        }
    }

    fn range(&self, first: u32, last: u32) -> ClassUnicode {
        let mut members = (first..=last.min(char::MAX.into())).filter_map(char::from_u32);
        let Some(first) = members.next() else { return ClassUnicode::empty() };
        let last = members.next_back().unwrap_or(first);
        let mut set = ClassUnicode::new([ClassUnicodeRange::new(first, last)]);
        if self.options.ignores_case {
            set.union(&set_of(cases(first, last).flatten().filter(|c| !(first..=last).contains(c))));
        }
        set
    }

    pub(super) fn escaped_atom(&mut self) -> Result<Node> {
        match self.escape()? {
            Item::Code(code) => self.literal(code),
            Item::Set(set) => self.class(set),
            Item::Anchor(anchor) => Ok(Node::Anchor(anchor)),
            Item::Reference(index) => self.reference(index),
        }
    }

    fn escape(&mut self) -> Result<Item> {
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            return self.numeric_escape().ok_or_else(bad_escape);
        }
        Ok(match self.take()? {
            'A' => Item::Anchor(Anchor::Start),
            'Z' => Item::Anchor(Anchor::End),
            'm' => Item::Anchor(Anchor::WordStart),
            'M' => Item::Anchor(Anchor::WordEnd),
            'y' => Item::Anchor(Anchor::Boundary),
            'Y' => Item::Anchor(Anchor::NoBoundary),
            c @ ('d' | 'D') => self.named("digit", c == 'D')?,
            c @ ('s' | 'S') => self.named("space", c == 'S')?,
            c @ ('w' | 'W') => self.named("word", c == 'W')?,
            'c' => Item::Code(u32::from(self.take()?) & 0x1F),
            'u' => self.hexadecimal(4..=4)?,
            'U' => self.hexadecimal(8..=8)?,
            'x' => self.hexadecimal(ANY_DIGITS)?,
            c => Item::Code(u32::from(match c {
                'a' => '\x07',
                'b' => '\x08',
                'B' => '\\',
                'e' => '\x1B',
                'f' => '\x0C',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0B',
                _ if c.is_ascii_alphabetic() => return Err(bad_escape()),
                _ => c,
            })),
        })
    }

    /// One digit, or the number of an earlier group, is a back reference. Other digits are a byte in octal.
    fn numeric_escape(&mut self) -> Option<Item> {
        let start = self.rest;
        let number = self.digits(10, ANY_DIGITS)? as usize;
        let is_single = start.len() - self.rest.len() == 1;
        if !start.starts_with('0') && (is_single || (1..=self.groups.len()).contains(&number)) {
            return Some(Item::Reference(number - 1));
        }
        self.rest = start;
        self.digits(8, if start.starts_with(['0', '1', '2', '3']) { 1..=3 } else { 1..=2 }).map(Item::Code)
    }

    fn hexadecimal(&mut self, lengths: RangeInclusive<usize>) -> Result<Item> {
        self.digits(16, lengths).filter(|code| *code <= CODE_MAX).map(Item::Code).ok_or_else(bad_escape)
    }

    pub(super) fn digits(&mut self, radix: u32, lengths: RangeInclusive<usize>) -> Option<u32> {
        let digits = self.rest.chars().take(*lengths.end()).map_while(|c| c.to_digit(radix));
        let length = digits.clone().count();
        self.rest = &self.rest[length..];
        digits
            .reduce(|number, digit| number.wrapping_mul(radix).wrapping_add(digit))
            .filter(|_| lengths.contains(&length))
    }

    fn named(&self, name: &str, is_negated: bool) -> Result<Item> {
        let name =
            if self.options.ignores_case && matches!(name, "lower" | "upper") { "alpha" } else { name };
        let mut set = named(name).ok_or_else(|| invalid("a character class is unknown"))?;
        if is_negated {
            set.negate();
        }
        Ok(Item::Set(set))
    }

    pub(super) fn brackets(&mut self) -> Result<Node> {
        let is_negated = self.eat("^");
        let mut set = self.members()?;
        while !self.eat("]") {
            if self.is_at_range() {
                return Err(invalid("a character range has no start"));
            }
            set.union(&self.members()?);
        }
        if is_negated { self.complement(set) } else { self.class(set) }
    }

    fn is_at_range(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn members(&mut self) -> Result<ClassUnicode> {
        self.interrupt.check()?;
        match self.item()? {
            Item::Code(first) if self.is_at_range() && self.eat("-") => match self.item()? {
                Item::Code(last) if first <= last => Ok(self.range(first, last)),
                _ => Err(invalid("a character range has no valid end")),
            },
            Item::Code(code) => Ok(self.single(code)),
            Item::Set(set) => Ok(set),
            Item::Anchor(_) | Item::Reference(_) => Err(bad_escape()),
        }
    }

    fn item(&mut self) -> Result<Item> {
        let end = match self.take()? {
            '\\' if self.is_advanced() => return self.escape(),
            '[' if self.eat(":") => ":]",
            '[' if self.eat(".") => ".]",
            '[' if self.eat("=") => "=]",
            c => return Ok(Item::Code(c.into())),
        };
        let name;
        (name, self.rest) = self.rest.split_once(end).ok_or_else(|| invalid("a bracket is not closed"))?;
        match (end, name.parse::<char>()) {
            (":]", _) => self.named(name, false),
            (".]", Ok(c)) => Ok(Item::Code(c.into())),
            (_, Ok(c)) => Ok(Item::Set(self.single(c.into()))),
            _ if name.starts_with(char::is_alphabetic) => {
                Err(Error::unsupported("a named collating element"))
            }
            _ => Err(invalid("a collating element is unknown")),
        }
    }
}
