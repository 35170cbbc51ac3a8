//! Conditions as ranges of an index or a materialized view, in the ordered encoding of values.

use super::conditions::{Comparison, IS_NOT_NULL, IS_NULL, alternatives};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, Operator};
use ebla_kernel::range::KeyRange;
use ebla_schema::{Column, Datum, Type};

/// What one alternative of the conditions says of the first columns.
#[derive(Clone, Default)]
pub(crate) struct Seek {
    pub(crate) equal: Vec<Vec<u8>>,
    /// The values of the column after those.
    pub(crate) next: KeyRange,
}

impl Seek {
    /// How much it narrows, roughly; 0 if hardly at all. NULL and booleans are common values.
    pub(crate) fn merit(&self, columns: &[&Column]) -> usize {
        let equal = self.equal.iter().zip(columns).map(|(value, column)| {
            if column.kind == Type::Boolean || nulls().contains(value) { 1 } else { 4 }
        });
        equal.sum::<usize>() + if self.has_range() { 2 } else { 0 }
    }

    /// Whether it narrows the column after its equalities.
    pub(super) fn has_range(&self) -> bool {
        self.next != KeyRange::all() && self.next != not_nulls()
    }
}

pub(crate) fn nulls() -> KeyRange {
    KeyRange::prefix(Bytes::from_static(&[0]))
}

pub(crate) fn not_nulls() -> KeyRange {
    KeyRange::prefix(Bytes::from_static(&[1]))
}

/// In SQL, all NaNs are equal and above all numbers. Their encodings differ, and those with a sign are below all numbers.
pub(crate) struct Nans {
    pub(crate) below: KeyRange,
    pub(crate) above: KeyRange,
}

impl Nans {
    /// None unless the type is a float.
    pub(crate) fn of(kind: &Type) -> Option<Self> {
        matches!(kind, Type::Real | Type::Double).then_some(())?;
        let beyond = |op, bound| Comparison { column: "", op, value: Datum::Double(bound) }.values(kind);
        Some(Self {
            below: beyond(Operator::Lt, f64::NEG_INFINITY)?,
            above: beyond(Operator::Gt, f64::INFINITY)?,
        })
    }
}

impl Comparison<'_> {
    fn has_nan(&self) -> bool {
        matches!(self.value, Datum::Double(number) if number.is_nan())
    }

    /// The encoded values that may meet it. None if there are none.
    fn values(&self, kind: &Type) -> Option<KeyRange> {
        if self.op == IS_NOT_NULL {
            return Some(not_nulls());
        }
        let mut value = self.value.ordered(kind);
        // A prefix lacks the end of its text.
        value.truncate(value.len().saturating_sub(if self.op == Operator::LikeMatch { 2 } else { 0 }));
        let equal = if self.has_nan() { Nans::of(kind)?.above } else { KeyRange::prefix(value.into()) };
        self.keys(equal)?.intersect(&not_nulls())
    }
}

/// Every row that meets the conditions lies in one of these.
pub(crate) fn seeks(columns: &[&Column], conditions: &[Expr], has_order: bool) -> Vec<Seek> {
    let seek = |comparisons: &Vec<Comparison<'_>>| {
        let mut seek = Seek::default();
        for Column { name, kind, .. } in columns {
            let own = || comparisons.iter().filter(|comparison| comparison.column == name);
            let Some(equal) = own().find(|it| matches!(it.op, Operator::Eq | IS_NULL) && !it.has_nan())
            else {
                seek.next = own()
                    .filter(|_| has_order)
                    .try_fold(KeyRange::all(), |all, comparison| all.intersect(&comparison.values(kind)?))?;
                break;
            };
            seek.equal.push(equal.value.ordered(kind));
        }
        Some(seek)
    };
    let other_nans = |Seek { equal, next }: &Seek| {
        let Nans { below, above } = Nans::of(&columns.get(equal.len())?.kind)?;
        (next.contains(above.start()) && !next.contains(below.start()))
            .then(|| Seek { equal: equal.clone(), next: below })
    };
    let all = alternatives(conditions, columns);
    all.iter().filter_map(seek).flat_map(|seek| other_nans(&seek).into_iter().chain([seek])).collect()
}
