//! The flags of the functions, and the options at the start of a pattern.

use super::invalid;
use crate::{Error, Result};

#[derive(Clone, Copy, PartialEq, Default)]
pub(super) enum Flavor {
    #[default]
    Advanced,
    Extended,
    Basic,
    Literal,
}

#[derive(Clone, Copy, PartialEq, Default)]
pub(super) struct Options {
    pub(super) flavor: Flavor,
    pub(super) ignores_case: bool,
    /// White space and comments are skipped.
    pub(super) is_expanded: bool,
    /// `.` and `[^...]` do not match a newline.
    pub(super) stops_at_newline: bool,
    /// `^` and `$` also match at a newline.
    pub(super) anchors_at_newline: bool,
}

impl Options {
    /// Reads the `flags` argument of a function. The caller handles `g`.
    pub(super) fn from_flags(flags: &str) -> Result<Self> {
        flags.chars().filter(|flag| *flag != 'g').try_fold(Self::default(), |options, flag| {
            // PostgreSQL documents the flag `e` as ERE, but treats it as `b`.
            options.with(if flag == 'e' { 'b' } else { flag }).ok_or_else(|| {
                let message = format!("invalid regular expression option {flag:?}: use one of bcegimnpqstwx");
                Error::new("22023", message)
            })
        })
    }

    fn with(mut self, letter: char) -> Option<Self> {
        match letter {
            'b' => self.flavor = Flavor::Basic,
            'e' => self.flavor = Flavor::Extended,
            'q' => self.flavor = Flavor::Literal,
            'c' | 'i' => self.ignores_case = letter == 'i',
            't' | 'x' => self.is_expanded = letter == 'x',
            'm' | 'n' | 'p' | 's' | 'w' => {
                self.stops_at_newline = !matches!(letter, 's' | 'w');
                self.anchors_at_newline = !matches!(letter, 's' | 'p');
            }
            _ => return None,
        }
        Some(self)
    }

    /// Applies a leading `***=`, `***:` or `(?letters)`, and returns the rest of the pattern.
    pub(super) fn with_embedded(mut self, mut pattern: &str) -> Result<(Self, &str)> {
        if self.flavor == Flavor::Literal {
            if self.is_expanded || self.stops_at_newline || self.anchors_at_newline {
                return Err(invalid("the flag q excludes m, n, p, w and x"));
            }
        } else if let Some(director) = pattern.strip_prefix("***") {
            (self.flavor, pattern) = match director.split_at_checked(1) {
                Some(("=", rest)) => (Flavor::Literal, rest),
                Some((":", rest)) => (Flavor::Advanced, rest),
                _ => return Err(invalid("a quantifier has no operand")),
            };
        }
        match pattern.strip_prefix("(?") {
            Some(rest) if self.flavor == Flavor::Advanced && rest.starts_with(char::is_alphabetic) => rest
                .split_once(')')
                .and_then(|(letters, rest)| Some((letters.chars().try_fold(self, Self::with)?, rest)))
                .ok_or_else(|| invalid("an embedded option is unknown")),
            _ => Ok((self, pattern)),
        }
    }
}
