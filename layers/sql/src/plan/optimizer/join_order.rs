//! Orders inner joins greedily: it always joins the two connected plans whose result is smallest.

use super::estimates::{SELECTIVITY, base_rows, key_values, rows};
use super::filters::arranged;
use super::joins::equal_to;
use crate::expr::trees::{equality, is_on, join};
use crate::governor::checkpoint;
use datafusion::common::{JoinType, Result, internal_err};
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The share of their pairs that the conditions between two plans keep. The lower place comes first.
type Edges = BTreeMap<(usize, usize), f64>;

/// Joins all inputs. Each condition is on several of them.
pub(super) fn ordered(inputs: Vec<LogicalPlan>, mut conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let (mut edges, mut sizes) = (edges(&inputs, &conditions)?, inputs.iter().map(rows).collect::<Vec<_>>());
    let mut plans: BTreeMap<_, _> = inputs.into_iter().enumerate().collect();
    while plans.len() > 1 {
        checkpoint()?;
        let connected = edges.iter().map(|(&(a, b), share)| (a, b, sizes[a] * sizes[b] * share));
        let (a, b, size) = connected.min_by(|x, y| x.2.total_cmp(&y.2)).unwrap_or_else(|| {
            let mut places: Vec<_> = plans.keys().copied().collect();
            places.sort_by(|a, b| sizes[*a].total_cmp(&sizes[*b]));
            (places[0].min(places[1]), places[0].max(places[1]), sizes[places[0]] * sizes[places[1]])
        });
        let (left, right) = (plans.remove(&a).unwrap_or_default(), plans.remove(&b).unwrap_or_default());
        let schema = left.schema().join(right.schema())?;
        let on = conditions.extract_if(.., |condition| is_on(condition, &schema)).collect();
        plans.insert(a, joined(left, right, (sizes[a], sizes[b]), JoinType::Inner, on)?);
        sizes[a] = size.max(1.0);
        for ((x, y), share) in std::mem::take(&mut edges) {
            let [x, y] = [x, y].map(|place| if place == b { a } else { place });
            if x != y {
                *edges.entry((x.min(y), x.max(y))).or_insert(1.0) *= share;
            }
        }
    }
    match plans.pop_first() {
        Some((_, plan)) if conditions.is_empty() => Ok(plan),
        _ => internal_err!("a condition of a join has an unknown column"),
    }
}

/// A join holds its left input in memory, so that is the smaller one.
pub(super) fn joined(
    left: LogicalPlan,
    right: LogicalPlan,
    sizes: (f64, f64),
    kind: JoinType,
    on: Vec<Expr>,
) -> Result<LogicalPlan> {
    /// Rows that are too few to give up the order in which a product is written.
    const FEW_ROWS: f64 = 100.0;
    let on = arranged(on, &Arc::new(left.schema().join(right.schema())?))?;
    let swaps = sizes.1 < sizes.0 && (sizes.0 > FEW_ROWS || !on.is_empty());
    if swaps { join(right, left, kind.swap(), on) } else { join(left, right, kind, on) }
}

fn edges(inputs: &[LogicalPlan], conditions: &[Expr]) -> Result<Edges> {
    let owners: HashMap<_, _> = (inputs.iter().enumerate())
        .flat_map(|(place, input)| input.schema().columns().into_iter().map(move |column| (column, place)))
        .collect();
    let places = |expr: &Expr| {
        let mut places: Vec<_> =
            expr.column_refs().iter().filter_map(|it| owners.get(*it).copied()).collect();
        places.sort_unstable();
        places.dedup();
        places
    };
    let is_key = |expr: &Expr| places(expr).len() == 1;
    let pairs: Vec<_> = conditions.iter().filter_map(|it| equality(it, is_key, is_key)).collect();
    // Equal columns have the values of a primary key among them, or else as many as the smallest table has rows.
    let values = |key| {
        let class: Vec<_> =
            equal_to(key, &pairs).into_iter().map(|it| (&inputs[places(it)[0]], it)).collect();
        let of_key = class.iter().filter_map(|(input, it)| key_values(input, it)).reduce(f64::max);
        of_key.unwrap_or_else(|| class.iter().map(|(input, _)| base_rows(input)).fold(f64::MAX, f64::min))
    };
    let mut edges = Edges::new();
    for condition in conditions {
        checkpoint()?;
        let [a, b] = places(condition)[..] else { continue };
        let share = equality(condition, is_key, is_key).map_or(SELECTIVITY, |(key, _)| values(key).recip());
        // Several conditions mostly stand for one foreign key.
        let of_foreign_key = base_rows(&inputs[a]).min(base_rows(&inputs[b])).recip();
        let known = edges.entry((a, b)).or_insert(1.0);
        *known = (*known * share).max(known.min(share).min(of_foreign_key));
    }
    Ok(edges)
}
