//! The settings and the row of a sequence. As in PostgreSQL, it is a relation with one row.

use crate::error::{Result, bad_query};
use crate::parse::definitions::SequenceOption;
use crate::parse::type_of;
use bytes::Bytes;
use ebla_schema::{Schema, Type};
use serde::{Deserialize, Serialize};

/// The key of its row.
pub(crate) const KEY: Bytes = Bytes::from_static(b"state");

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Sequence {
    pub(crate) kind: Type,
    pub(crate) start: i64,
    pub(crate) increment: i64,
    pub(crate) min: i64,
    pub(crate) max: i64,
    /// Only the catalog reads it.
    pub(crate) cache: i64,
    pub(crate) cycles: bool,
    /// The table and the column with which it is dropped.
    pub(crate) owner: Option<(String, String)>,
}

/// Its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) last_value: i64,
    pub(crate) is_called: bool,
}

impl Position {
    pub(crate) fn schema() -> Schema {
        let columns = "last_value bigint not null, is_called boolean not null";
        Schema::json(columns.parse().expect("our own columns are valid"))
    }

    pub(crate) fn encode(self) -> Bytes {
        serde_json::json!(self).to_string().into()
    }
}

fn bounds(kind: &Type) -> Result<(i64, i64)> {
    match kind {
        Type::Smallint => Ok((i16::MIN.into(), i16::MAX.into())),
        Type::Integer => Ok((i32::MIN.into(), i32::MAX.into())),
        Type::Bigint => Ok((i64::MIN, i64::MAX)),
        _ => Err(bad_query("22023", "a sequence cannot have this type: use smallint, integer or bigint")),
    }
}

impl Sequence {
    /// A new one of this type, and where it begins.
    pub(crate) fn new(kind: Type, options: &[SequenceOption]) -> Result<(Self, Position)> {
        let mut sequence =
            Self { kind, start: 1, increment: 1, min: 1, max: 1, cache: 1, cycles: false, owner: None };
        let last_value = sequence.change(options, true)?.unwrap_or(sequence.start);
        Ok((sequence, Position { last_value, is_called: false }))
    }

    /// Applies options. Gives the value at which they restart it.
    pub(crate) fn change(&mut self, options: &[SequenceOption], is_new: bool) -> Result<Option<i64>> {
        let [mut min, mut max, mut start] =
            [self.min, self.max, self.start].map(|value| (!is_new).then_some(value));
        let ((old_least, old_most), mut restart) = (bounds(&self.kind)?, None);
        if let Some(SequenceOption::As(kind)) =
            options.iter().find(|option| matches!(option, SequenceOption::As(_)))
        {
            self.kind = type_of(kind)?.0;
        }
        // The bounds of the type follow the type.
        let (least, most) = bounds(&self.kind)?;
        min = min.map(|min| if min == old_least { least } else { min });
        max = max.map(|max| if max == old_most { most } else { max });
        for option in options {
            match option {
                SequenceOption::Increment(value) => self.increment = *value,
                SequenceOption::Min(value) => min = *value,
                SequenceOption::Max(value) => max = *value,
                SequenceOption::Start(value) => start = Some(*value),
                SequenceOption::Restart(value) => restart = Some(*value),
                SequenceOption::Cache(value) => self.cache = *value,
                SequenceOption::Cycle(cycles) => self.cycles = *cycles,
                SequenceOption::Owner(owner) => self.owner.clone_from(owner),
                SequenceOption::As(_) | SequenceOption::Name(_) => {}
            }
        }
        let rises = self.increment > 0;
        (self.min, self.max) =
            (min.unwrap_or(if rises { 1 } else { least }), max.unwrap_or(if rises { most } else { -1 }));
        self.start = start.unwrap_or(if rises { self.min } else { self.max });
        let has_range = least <= self.min && self.min < self.max && self.max <= most;
        if self.increment == 0 || self.cache < 1 || !has_range {
            let hint = "the options of the sequence are invalid: give a nonzero INCREMENT, a positive CACHE, and a MINVALUE below \
                        the MAXVALUE, both within its type";
            return Err(bad_query("22023", hint));
        }
        let restart = restart.map(|value| value.unwrap_or(self.start));
        self.check_bounds(restart.unwrap_or(self.start), "22023")?;
        self.check_bounds(self.start, "22023").map(|()| restart)
    }

    pub(crate) fn check_bounds(&self, value: i64, state: &str) -> Result<()> {
        if (self.min..=self.max).contains(&value) {
            return Ok(());
        }
        Err(bad_query(
            state,
            format!("{value} is out of bounds for the sequence: give {} to {}", self.min, self.max),
        ))
    }

    /// The values that follow a position.
    pub(crate) fn values(&self, Position { last_value, is_called }: Position) -> impl Iterator<Item = i64> {
        let next = |value: &i64| {
            let next = value.checked_add(self.increment).filter(|next| (self.min..=self.max).contains(next));
            next.or(self.cycles.then_some(if self.increment > 0 { self.min } else { self.max }))
        };
        std::iter::successors(Some(last_value), next).skip(is_called.into())
    }
}
