//! Conditions as ranges of keys. A range may hold more rows than the conditions allow, and never fewer.

use super::conditions::{Comparison, IS_NOT_NULL, IS_NULL, alternatives};
use super::operands::sorted_column;
use crate::catalog::table::Table;
use crate::expr::arrays::bytes;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, Operator, SortExpr};
use ebla_kernel::range::KeyRange;
use ebla_schema::{KeyPattern, State};

impl Comparison<'_> {
    /// The keys that meet it, if `equal` are those that have its value. None if there are none.
    pub(crate) fn keys(&self, equal: KeyRange) -> Option<KeyRange> {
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

/// The ranges to read, in order and disjoint.
pub(crate) fn key_ranges(table: &Table, conditions: &[Expr]) -> Vec<KeyRange> {
    let parts = table.key_columns();
    let range = |mut comparisons: Vec<Comparison<'_>>| {
        // The columns of a key that does not fit are NULL, wherever it lies.
        comparisons.retain(|comparison| !matches!(comparison.op, IS_NULL | IS_NOT_NULL));
        let mut range = table
            .key_pattern()
            .map_or(Some(KeyRange::all()), |pattern| pattern_range(pattern, &comparisons))?;
        for comparison in comparisons.iter().filter(|comparison| table.is_key(comparison.column)) {
            range = range.intersect(&comparison.keys(KeyRange::only(&bytes(&comparison.value)?))?)?;
        }
        Some(range)
    };
    let is_part = |name: &str| table.is_key(name) || parts.contains(&name);
    let columns: Vec<_> = table.columns.iter().filter(|it| is_part(&it.name)).collect();
    let ranges = disjoint(alternatives(conditions, &columns).into_iter().filter_map(range).collect());
    let Some(allowed) = &table.confined_to else { return ranges };
    ranges.iter().flat_map(|range| allowed.iter().filter_map(|it| it.intersect(range))).collect()
}

pub(crate) fn disjoint(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by(|a, b| a.start().cmp(b.start()));
    ranges.dedup_by(|next, kept| kept.joined(next).map(|joined| *kept = joined).is_some());
    ranges
}

/// None if no key meets all comparisons.
pub(crate) fn pattern_range(pattern: &KeyPattern, comparisons: &[Comparison<'_>]) -> Option<KeyRange> {
    let (mut prefix, mut range) = (pattern.prefix.clone(), KeyRange::all());
    for (place, part) in pattern.columns.iter().enumerate() {
        let with = |text: &str| Bytes::from(format!("{prefix}{text}"));
        let is_last = place + 1 == pattern.columns.len();
        let equal = |key: Bytes| if is_last { KeyRange::only(&key) } else { KeyRange::prefix(key) };
        let mut fixed = None;
        for comparison in comparisons.iter().filter(|comparison| comparison.column == part.column.name) {
            let keys = match (comparison.op, part.format(&comparison.value)) {
                (Operator::LikeMatch, _) => {
                    KeyRange::prefix(with(&part.format_start(&comparison.value.text(&part.column.kind))))
                }
                (Operator::Eq, text) => equal(with(fixed.insert(text?).as_str())),
                (_, Some(text)) if part.is_ordered() => comparison.keys(equal(with(&text)))?,
                _ => KeyRange::all(),
            };
            range = range.intersect(&keys)?.intersect(&KeyRange::prefix(with("")))?;
        }
        let Some(fixed) = fixed else { break };
        prefix += &fixed;
    }
    Some(range)
}

/// Whether a column has one value in all rows that meet the conditions.
pub(super) fn is_fixed(table: &Table, conditions: &[Expr], name: &str) -> bool {
    let column = table.column(name);
    matches!(&alternatives(conditions, column.as_slice())[..], [only] if only.iter().any(|it| it.op == Operator::Eq))
}

/// If keys have this order among the rows that meet the conditions: whether they must be read in reverse.
pub(crate) fn key_order(table: &Table, conditions: &[Expr], order: &[SortExpr]) -> Option<bool> {
    table.has_keys().then_some(())?;
    let is_fixed = |name: &str| is_fixed(table, conditions, name);
    // The columns of a key that does not fit are NULL, wherever it lies.
    let pattern =
        table.schema.as_ref().filter(|schema| schema.state == State::Valid).and_then(|schema| schema.key());
    let mut parts =
        pattern.iter().flat_map(|pattern| &pattern.columns).filter(|part| !is_fixed(&part.column.name));
    let mut is_reverse = None;
    for sort in order {
        let name = sorted_column(&sort.expr)?;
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
