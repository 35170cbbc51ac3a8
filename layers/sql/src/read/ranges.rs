//! Conditions as ranges of keys. A range may hold more rows than the conditions allow, and never fewer.

use crate::arrays::{bytes, datums};
use crate::limits::{COMPARED_BYTES_MAX, COMPARISONS_MAX, RANGES_MAX};
use crate::table::Table;
use bytes::Bytes;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator, SortExpr};
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_schema::{Column, Datum, KeyPattern, State, Type};

/// A column compared with a value. `LikeMatch` stands for a prefix.
#[derive(Clone, Debug)]
pub(super) struct Comparison<'a> {
    pub(super) column: &'a str,
    pub(super) op: Operator,
    pub(super) value: Datum<'static>,
}

/// Every row that meets the conditions meets all comparisons of some alternative.
pub(super) type Alternatives<'a> = Vec<Vec<Comparison<'a>>>;

/// What the conditions say about the columns that count.
pub(super) fn alternatives<'a>(
    conditions: impl IntoIterator<Item = &'a Expr>,
    counts: &dyn Fn(&str) -> bool,
) -> Alternatives<'a> {
    conditions.into_iter().filter_map(|condition| of(condition, counts)).fold(
        vec![Vec::new()],
        |all, more| {
            let size = |some: &Alternatives<'_>| some.iter().map(Vec::len).sum::<usize>();
            if all.len() * more.len() > RANGES_MAX
                || size(&all) * more.len() + size(&more) * all.len() > COMPARISONS_MAX
            {
                return all;
            }
            all.iter().flat_map(|a| more.iter().map(move |b| [&a[..], b].concat())).collect()
        },
    )
}

fn of<'a>(condition: &'a Expr, counts: &dyn Fn(&str) -> bool) -> Option<Alternatives<'a>> {
    let compare = |column: &'a Expr, op, value: &Expr| {
        let column = column.try_as_col().map(|column| column.name.as_str()).filter(|name| counts(name))?;
        Some(vec![Comparison {
            column,
            op,
            value: datums(
                &value.as_literal().filter(|value| value.size() <= COMPARED_BYTES_MAX)?.to_array().ok()?,
            )
            .ok()?
            .pop()?,
        }])
    };
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => Some(alternatives([&**left, right], counts)),
            Operator::Or => Some([of(left, counts)?, of(right, counts)?].concat()),
            Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                Some(vec![compare(left, *op, right).or_else(|| compare(right, op.swap()?, left))?])
            }
            _ => None,
        },
        Expr::InList(list) if !list.negated => {
            list.list.iter().map(|value| compare(&list.expr, Operator::Eq, value)).collect()
        }
        Expr::Like(Like {
            negated: false,
            expr,
            pattern,
            escape_char: None | Some('\\'),
            case_insensitive: false,
        }) => {
            let mut chars = pattern.as_literal()?.try_as_str()??.chars();
            let literal = || {
                chars
                    .next()
                    .filter(|c| !"%_".contains(*c))
                    .and_then(|c| if c == '\\' { chars.next() } else { Some(c) })
            };
            let prefix: String = std::iter::from_fn(literal).collect();
            Some(vec![compare(expr, Operator::LikeMatch, &datafusion::logical_expr::lit(prefix))?])
        }
        _ => None,
    }
}

impl Comparison<'_> {
    /// The encoded values that may meet it. None if there are none.
    fn values(&self, kind: &Type) -> Option<KeyRange> {
        let mut value = self.value.ordered(kind);
        // A prefix lacks the end of its text.
        value.truncate(value.len().saturating_sub(if self.op == Operator::LikeMatch { 2 } else { 0 }));
        let (equal, not_null) = (KeyRange::prefix(value.into()), KeyRange::prefix(Bytes::from_static(&[1])));
        let range = self.keys(equal.clone())?;
        // Both zeros have one encoding, and the engine may tell them apart.
        if *kind == Type::Double { range.joined(&equal)? } else { range }.intersect(&not_null)
    }

    /// The keys that meet it, if `equal` are those that have its value. None if there are none.
    fn keys(&self, equal: KeyRange) -> Option<KeyRange> {
        let (start, end) = (equal.start().clone(), equal.end().cloned());
        match self.op {
            Operator::Lt => KeyRange::new(Bytes::new(), Some(start)).ok(),
            Operator::LtEq => KeyRange::new(Bytes::new(), end).ok(),
            Operator::Gt => KeyRange::new(end?, None).ok(),
            Operator::GtEq => KeyRange::new(start, None).ok(),
            Operator::LikeMatch => Some(KeyRange::prefix(start)),
            _ => Some(equal),
        }
    }
}

fn only(key: Bytes) -> Option<KeyRange> {
    KeyRange::new(key.clone(), Some(successor(&key))).ok()
}

/// The ranges to read, in order and disjoint.
pub(super) fn key_ranges(table: &Table, conditions: &[Expr]) -> Vec<KeyRange> {
    let parts = table.key_columns();
    let range = |comparisons: &Vec<Comparison<'_>>| {
        let mut range = table
            .key_pattern()
            .map_or(Some(KeyRange::all()), |pattern| pattern_range(pattern, comparisons))?;
        for comparison in comparisons.iter().filter(|comparison| table.is_key(comparison.column)) {
            range = range.intersect(&comparison.keys(only(bytes(&comparison.value)?)?)?)?;
        }
        Some(range)
    };
    disjoint(
        alternatives(conditions, &|name| table.is_key(name) || parts.contains(&name))
            .iter()
            .filter_map(range)
            .collect(),
    )
}

pub(super) fn disjoint(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by(|a, b| a.start().cmp(b.start()));
    ranges.dedup_by(|next, kept| kept.joined(next).map(|joined| *kept = joined).is_some());
    ranges
}

/// What one alternative of the conditions says of the first columns of an index, in their ordered encoding.
#[derive(Default)]
pub(super) struct Seek {
    pub(super) equal: Vec<Vec<u8>>,
    /// The values of the column after those.
    pub(super) next: KeyRange,
}

impl Seek {
    /// How much it narrows, roughly; 0 if not at all.
    pub(super) fn merit(&self) -> usize {
        2 * self.equal.len() + usize::from(self.next != KeyRange::all())
    }
}

/// Every row that meets the conditions lies in one of these.
pub(super) fn seeks(columns: &[&Column], conditions: &[Expr], has_order: bool) -> Vec<Seek> {
    let seek = |comparisons: &Vec<Comparison<'_>>| {
        let mut seek = Seek::default();
        for Column { name, kind, .. } in columns {
            let own = || comparisons.iter().filter(|comparison| comparison.column == name);
            let Some(equal) = own().find(|comparison| comparison.op == Operator::Eq) else {
                seek.next = own()
                    .filter(|_| has_order)
                    .try_fold(KeyRange::all(), |all, comparison| all.intersect(&comparison.values(kind)?))?;
                break;
            };
            seek.equal.push(equal.value.ordered(kind));
        }
        Some(seek)
    };
    alternatives(conditions, &|name| columns.iter().any(|column| column.name == name))
        .iter()
        .filter_map(seek)
        .collect()
}

fn pattern_range(pattern: &KeyPattern, comparisons: &[Comparison<'_>]) -> Option<KeyRange> {
    let (mut prefix, mut range) = (pattern.prefix.clone(), KeyRange::all());
    for (place, part) in pattern.columns.iter().enumerate() {
        let with = |text: &str| Bytes::from(format!("{prefix}{text}"));
        let equal = |text: &str| {
            if place + 1 == pattern.columns.len() {
                only(with(text))
            } else {
                Some(KeyRange::prefix(with(text)))
            }
        };
        let mut fixed = None;
        for comparison in comparisons.iter().filter(|comparison| comparison.column == part.column.name) {
            let keys = match (comparison.op, part.format(&comparison.value)) {
                (Operator::LikeMatch, _) => {
                    KeyRange::prefix(with(&part.format_start(&comparison.value.text(&part.column.kind))))
                }
                (Operator::Eq, text) => equal(fixed.insert(text?).as_str())?,
                (_, Some(text)) if part.is_ordered() => comparison.keys(equal(&text)?)?,
                _ => KeyRange::all(),
            };
            range = range.intersect(&keys)?.intersect(&KeyRange::prefix(with("")))?;
        }
        let Some(fixed) = fixed else { break };
        prefix += &fixed;
    }
    Some(range)
}

/// If keys have this order among the rows that meet the conditions: whether they must be read in reverse.
pub(crate) fn key_order(table: &Table, conditions: &[Expr], order: &[SortExpr]) -> Option<bool> {
    table.has_keys().then_some(())?;
    let is_fixed = |name: &str| matches!(&alternatives(conditions, &|column| column == name)[..], [only] if only.iter().any(|it| it.op == Operator::Eq));
    // The columns of a key that does not fit are NULL, wherever it lies.
    let pattern =
        table.schema.as_ref().filter(|schema| schema.state == State::Valid).and_then(|schema| schema.key());
    let mut parts =
        pattern.iter().flat_map(|pattern| &pattern.columns).filter(|part| !is_fixed(&part.column.name));
    let mut is_reverse = None;
    for sort in order {
        let name = sort.expr.try_as_col()?.name.as_str();
        if is_fixed(name) {
            continue;
        }
        if *is_reverse.get_or_insert(!sort.asc) == sort.asc {
            return None;
        }
        if table.is_key(name) {
            break;
        }
        parts.next().filter(|part| part.column.name == name && part.is_ordered())?;
    }
    Some(is_reverse.unwrap_or(false))
}
