//! Lookup joins. The side with the better path is read first, and its values become conditions of the other.

use super::demand::{Demand, Side, sides};
use super::pipeline::Executor;
use super::rows::{Rows, Tuple, grouped};
use super::{gives_up, require};
use crate::error::Result;
use crate::expr::trees::{conditions, connect, equality, is_on};
use crate::governor::give_way;
use crate::limits::{FAST_READ_ROWS_MAX, FAST_TRIED_ROWS};
use datafusion::arrow::array::UInt32Array;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Subquery, lit};
use std::collections::{HashMap, HashSet};

/// The rows of the side that was read second, and the places of the possible partners of each row of the first.
pub(super) struct Partners {
    pub(super) rows: Rows,
    pub(super) places: Vec<Vec<u32>>,
}

/// `key IN (values)`, without repetitions. `nothing` is the NULL of their type.
pub(super) fn among(key: Expr, values: impl IntoIterator<Item = ScalarValue>, nothing: ScalarValue) -> Expr {
    let mut seen = HashSet::new();
    let mut list: Vec<_> =
        values.into_iter().filter(|it| !it.is_null() && seen.insert(it.clone())).map(lit).collect();
    if list.is_empty() {
        list.push(lit(nothing));
    }
    key.in_list(list, false)
}

/// Conditions that hold where some keys equal one of the tuples. There is at least one, and none has a NULL.
fn lookups(keys: &[&Expr], tuples: &[&Tuple]) -> Vec<Expr> {
    let tables: HashSet<_> =
        keys.iter().flat_map(|key| key.column_refs()).map(|column| &column.relation).collect();
    if keys.len() > 1 && tables.len() == 1 {
        let is = |tuple: &&Tuple| {
            connect(
                keys.iter().zip(*tuple).map(|(key, value)| (*key).clone().eq(lit(value.clone()))).collect(),
                true,
            )
        };
        return vec![connect(tuples.iter().map(is).collect(), false)];
    }
    let list = |(place, key): (usize, &&Expr)| {
        among((*key).clone(), tuples.iter().map(|it| it[place].clone()), ScalarValue::Null)
    };
    keys.iter().enumerate().map(list).collect()
}

impl Executor<'_> {
    pub(super) async fn join(&self, node: &Join, demand: Demand) -> Result<Rows> {
        let (([left, right], is_outer), on) = (sides(node, &demand), conditions(node));
        let (rows, other) = match right.plan {
            LogicalPlan::Subquery(_) => (self.driving(&left, &demand).await?, right),
            _ if is_outer => (self.driving(&left, &demand).await?, right),
            _ => self.better_side([left, right], &demand).await?,
        };
        let partners = match other.plan {
            LogicalPlan::Subquery(lateral) => self.lateral(&rows, lateral).await?,
            _ => {
                let equalities = on.iter().chain(demand.conditions.iter().filter(|_| !is_outer));
                // If every row has found its partners, those alone decide the order.
                let stops_early =
                    !is_outer && rows.is_complete && other.demand.order.len() == demand.order.len();
                let demand = if stops_early { other.demand } else { other.demand.whole() };
                self.look_up(&rows, equalities.collect(), Side { plan: other.plan, demand }).await?
            }
        };
        give_way().await;
        paired(&rows, partners, &on, is_outer)
    }

    /// The rows of the side that is read first.
    async fn driving(&self, side: &Side<'_>, of_join: &Demand) -> Result<Rows> {
        let needs_ties = side.demand.count.is_some() && side.demand.order.len() < of_join.order.len();
        let rows = self.meeting(side.plan, &side.demand, needs_ties).await?;
        // If no condition is left for the other side, only the first rows need their partners.
        let is_decided = !of_join.is_per_value && side.demand.conditions.len() >= of_join.conditions.len();
        let count = side.demand.count.filter(|count| (1..rows.len() / 2).contains(count));
        let Some(count) = count.filter(|_| is_decided && !side.demand.order.is_empty()) else {
            return Ok(rows);
        };
        let keys = rows.sort_keys(&side.demand.order)?;
        let mut sorted: Vec<_> = keys.iter().collect();
        let last = *sorted.select_nth_unstable(count - 1).1;
        Ok(Rows { is_complete: false, ..rows.keep(keys.iter().map(|key| key <= last))? })
    }

    /// The rows of one side of an inner join, and the other side.
    async fn better_side<'s>(&self, sides: [Side<'s>; 2], of_join: &Demand) -> Result<(Rows, Side<'s>)> {
        let [left, right] = sides.map(|side| (self.rank(side.plan, &side.demand), side));
        let ((rank, best), (others_rank, other)) =
            if right.0 > left.0 { (right, left) } else { (left, right) };
        let rank = rank.ok_or_else(gives_up)?;
        if rank.is_unique || rank.stops_early || !others_rank.is_some_and(|it| it.stops_early) {
            return Ok((self.driving(&best, of_join).await?, other));
        }
        match self.few(best.plan, &best.demand, FAST_TRIED_ROWS).await? {
            Some(rows) => Ok((rows.filter(&best.demand.conditions)?, other)),
            None => Ok((self.driving(&other, of_join).await?, best)),
        }
    }

    /// Reads the other side once, for the values that the equalities compare with it.
    pub(super) async fn look_up(
        &self,
        rows: &Rows,
        equalities: Vec<&Expr>,
        other: Side<'_>,
    ) -> Result<Partners> {
        let is_of = |expr: &Expr, schema: &DFSchema| {
            expr.any_column_refs() && !expr.is_volatile() && is_on(expr, schema)
        };
        let pairs = equalities.into_iter().filter_map(|it| {
            equality(it, |own| is_of(own, &rows.schema), |key| is_of(key, other.plan.schema()))
        });
        let (values, keys): (Vec<_>, Vec<_>) = pairs.unzip();
        let mut wanted = grouped(rows.tuples(values)?);
        wanted.retain(|(tuple, _)| !tuple.iter().any(ScalarValue::is_null));
        let mut places = vec![Vec::new(); rows.len()];
        let Some((sample, _)) = wanted.first() else {
            return Ok(Partners { rows: self.empty(other.plan)?, places });
        };
        let lookups = lookups(&keys, &wanted.iter().map(|(tuple, _)| tuple).collect::<Vec<_>>());
        let found = self.rows(other.plan, other.demand.and(&lookups)).await?;
        give_way().await;
        let by_key: HashMap<_, _> = grouped(found.tuples(keys)?).into_iter().collect();
        let is_alike = |tuple: &Tuple| {
            tuple.iter().map(ScalarValue::data_type).eq(sample.iter().map(ScalarValue::data_type))
        };
        require(by_key.keys().next().is_none_or(is_alike))?;
        let pairs = wanted.iter().map(|(tuple, own)| own.len() * by_key.get(tuple).map_or(0, Vec::len));
        require(pairs.sum::<usize>() <= FAST_READ_ROWS_MAX)?;
        for (tuple, own) in &wanted {
            own.iter()
                .for_each(|place| places[*place as usize].extend(by_key.get(tuple).into_iter().flatten()));
        }
        Ok(Partners { rows: found, places })
    }

    async fn lateral(&self, rows: &Rows, lateral: &Subquery) -> Result<Partners> {
        let (mut parts, mut places, mut count) =
            (vec![self.empty(&lateral.subquery)?], vec![Vec::new(); rows.len()], 0);
        for (found, own) in self.instances(lateral, rows, None).await? {
            let columns = parts[0]
                .schema
                .columns()
                .into_iter()
                .map(|column| Ok((column.clone(), found.column(&column)?)));
            parts.push(Rows::named(columns.collect::<Result<Vec<_>>>()?, found.len())?);
            let end = count + found.len() as u32;
            own.into_iter().for_each(|place| places[place as usize].extend(count..end));
            count = end;
        }
        require(places.iter().map(Vec::len).sum::<usize>() <= FAST_READ_ROWS_MAX)?;
        Ok(Partners { rows: Rows::concat(&parts)?, places })
    }
}

/// The pairs that meet the conditions, in the order of `rows`.
fn paired(
    rows: &Rows,
    Partners { rows: other, places }: Partners,
    on: &[Expr],
    is_outer: bool,
) -> Result<Rows> {
    let joined = |pairs: &[(u32, Option<u32>)]| {
        let own = UInt32Array::from_iter_values(pairs.iter().map(|pair| pair.0));
        let partners: UInt32Array = pairs.iter().map(|pair| pair.1).collect();
        let all = Rows::named([rows.take(&own)?, other.take(&partners)?].concat(), pairs.len())?;
        Ok(Rows { is_complete: rows.is_complete && other.is_complete, ..all })
    };
    let pairs =
        (0..).zip(&places).flat_map(|(own, partners)| partners.iter().map(move |it| (own, Some(*it))));
    let mut pairs: Vec<_> = pairs.collect();
    let candidates: Result<Rows> = joined(&pairs);
    if !is_outer {
        return candidates?.filter(on);
    }
    let mut meet = candidates?.meet(on)?.into_iter();
    pairs.retain(|_| meet.next() == Some(true));
    let matched: HashSet<_> = pairs.iter().map(|pair| pair.0).collect();
    pairs.extend((0..).take(rows.len()).filter(|own| !matched.contains(own)).map(|own| (own, None)));
    pairs.sort_unstable();
    joined(&pairs)
}
