//! Reads the arguments of a command, with Redis's errors.

use super::reply::{Refusal, err};
use std::borrow::Cow;
use std::ops::RangeInclusive;

/// A command and its arguments.
pub type Args<'a> = &'a [&'a [u8]];

/// Whether an argument is this word, in any case.
#[must_use]
pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// An argument as an error quotes it: up to its first NUL.
#[must_use]
pub fn text(argument: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(argument.split(|byte| *byte == 0).next().unwrap_or_default())
}

/// An integer in its shortest form.
///
/// # Errors
/// For anything else, such as `+1` or `01`.
pub fn integer(argument: &[u8]) -> Result<i64, Refusal> {
    let digits = matches!(argument, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]).then_some(argument);
    let number = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    number.ok_or(Refusal::of("ERR value is not an integer or out of range"))
}

pub(crate) fn at_least(argument: &[u8], least: i64, complaint: &str) -> Result<u64, Refusal> {
    integer(argument)
        .ok()
        .filter(|number| *number >= least)
        .map(i64::cast_unsigned)
        .ok_or_else(|| err(complaint))
}

pub(crate) fn positive(argument: &[u8]) -> Result<u64, Refusal> {
    at_least(argument, 0, "value is out of range, must be positive")
}

pub(crate) fn within(argument: &[u8], range: RangeInclusive<i64>) -> Result<i64, Refusal> {
    let outside =
        || err(format!("value is out of range, value must between {} and {}", range.start(), range.end()));
    Some(integer(argument)?).filter(|number| range.contains(number)).ok_or_else(outside)
}

/// The arguments that are left.
#[derive(Debug)]
pub struct Options<'a>(pub Args<'a>);

impl<'a> Options<'a> {
    /// Takes the next argument if it is this word.
    pub fn flag(&mut self, word: &str) -> bool {
        self.values(word, 0).is_some()
    }

    /// Takes these words in any order, and tells which came.
    pub fn flags<const N: usize>(&mut self, words: [&str; N]) -> [bool; N] {
        let mut found = [false; N];
        while let Some(at) = words.iter().position(|word| self.flag(word)) {
            found[at] = true;
        }
        found
    }

    /// Takes this word and its value.
    pub fn value(&mut self, word: &str) -> Option<&'a [u8]> {
        Some(self.values(word, 1)?[0])
    }

    /// Takes this word and so many values.
    pub fn values(&mut self, word: &str, count: usize) -> Option<Args<'a>> {
        self.0.first().filter(|next| is(next, word))?;
        Some(&self.0.split_off(..=count)?[1..])
    }

    /// Checks that none is left.
    ///
    /// # Errors
    /// A syntax error.
    pub fn end(&self) -> Result<(), Refusal> {
        if self.0.is_empty() { Ok(()) } else { Err(Refusal::SYNTAX) }
    }
}
