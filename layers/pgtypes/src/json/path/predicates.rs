//! The conditions of a path. None stands for unknown, which is also the result after an error in the data.

use super::items::{Found, Scope};
use super::suppressed;
use super::tree::{Expression, Predicate};
use crate::Result;
use crate::json::tree::Jsonb;
use crate::numbers::Numeric;
use crate::strings::regex_matches;
use std::cmp::Ordering;

type Truth = Result<Option<bool>>;

fn compare(left: &Jsonb<'_>, holds: fn(Ordering) -> bool, right: &Jsonb<'_>) -> Truth {
    Ok(Some(match (left, right) {
        (Jsonb::Null, Jsonb::Null) => holds(Ordering::Equal),
        // Only `!=` holds.
        (Jsonb::Null, _) | (_, Jsonb::Null) => holds(Ordering::Less) && holds(Ordering::Greater),
        (Jsonb::Boolean(left), Jsonb::Boolean(right)) => holds(left.cmp(right)),
        (Jsonb::String(left), Jsonb::String(right)) => holds(left.cmp(right)),
        (Jsonb::Number(left), Jsonb::Number(right)) => {
            holds(Numeric::parse(left)?.cmp(&Numeric::parse(right)?))
        }
        _ => return Ok(None),
    }))
}

fn string<'a>(item: &'a Jsonb<'_>) -> Option<&'a str> {
    if let Jsonb::String(text) = item { Some(text) } else { None }
}

impl<'a> Scope<'a> {
    pub(super) fn holds(&self, predicate: &'a Predicate) -> Truth {
        match predicate {
            Predicate::Connective { ends_at, operands } => match self.holds(&operands[0])? {
                Some(left) if left == *ends_at => Ok(Some(left)),
                left => Ok(self.holds(&operands[1])?.filter(|right| left.is_some() || right == ends_at)),
            },
            Predicate::Not(inner) => Ok(self.holds(inner)?.map(|holds| !holds)),
            Predicate::IsUnknown(inner) => Ok(Some(self.holds(inner)?.is_none())),
            Predicate::Exists(expression) => {
                let mut found = Found::new(self.is_lax);
                Ok(suppressed(self.evaluate(expression, &mut found))?.map(|()| !found.items.is_empty()))
            }
            Predicate::Compare(left, holds, right) => {
                self.any_pair(left, (right, true), |left, right| compare(left, *holds, right))
            }
            Predicate::StartsWith(text, start) => self.any_pair(text, (start, false), |text, start| {
                Ok(string(text).zip(string(start)).map(|(text, start)| text.starts_with(start)))
            }),
            Predicate::LikeRegex { text, pattern, flags } => {
                let Some(items) = suppressed(self.all(text, true))? else { return Ok(None) };
                let matches = |text| regex_matches(text, pattern, flags, self.context);
                self.any(items.iter().map(|item| string(item).map(matches).transpose()))
            }
        }
    }

    fn any_pair(
        &self,
        left: &'a Expression,
        (right, unwraps): (&'a Expression, bool),
        test: impl Fn(&Jsonb<'_>, &Jsonb<'_>) -> Truth,
    ) -> Truth {
        let both = self.all(left, true).and_then(|left| Ok((left, self.all(right, unwraps)?)));
        let Some((left, right)) = suppressed(both)? else { return Ok(None) };
        self.any(left.iter().flat_map(|left| right.iter().map(|right| test(left, right))))
    }

    /// True wins over unknown in lax mode, and loses in strict mode.
    fn any(&self, tests: impl Iterator<Item = Truth>) -> Truth {
        let (winner, mut result) = (self.is_lax.then_some(true), Some(false));
        for test in tests {
            self.context.interrupt.check()?;
            match test? {
                truth if truth == winner => return Ok(truth),
                Some(false) => {}
                truth => result = truth,
            }
        }
        Ok(result)
    }
}
