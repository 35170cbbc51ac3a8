//! Chooses how a scan finds its rows. It needs no statistics, and prefers in this order:
//!
//! 1. a whole primary or unique key, unless its values are a product of lists;
//! 2. the equalities and ranges that narrow most, and among those the ones that give the order;
//! 3. the order alone, under a limit.
//!
//! Values can be skewed, so that order is only a guess. Readers let the [`Rivals`] race: each gets a budget of rows, which
//! grows until one of them finishes. So a scan reads a few times as much as its cheapest path needs.
//!
//! A path may bring rows that do not meet the conditions, so its reader applies them again.

use super::conditions::alternatives;
use super::indexes::{IndexKeys, Spelled};
use super::operands::sorted_column;
use super::ranges::{disjoint, is_fixed, key_order, key_ranges};
use super::seeks::{Seek, not_nulls, nulls, seeks};
use crate::catalog::layout::KEY_BYTES;
use crate::catalog::record::has_stale_entries;
use crate::catalog::rules::Constraint;
use crate::catalog::table::Table;
use crate::limits::{FAST_KEYS_MAX, INDEX_KEY_RANGES_MAX};
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{Expr, Operator, SortExpr};
use ebla_client::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_schema::Column;
use std::cmp::Reverse;

/// What a range of keys adds to [`Seek::merit`].
const RANGE_MERIT: usize = 2;

/// What a scan wants of its table. All expressions are on the columns of that.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) conditions: &'a [Expr],
    pub(crate) order: &'a [SortExpr],
    /// Whether only the first rows of that order are needed.
    pub(crate) is_limited: bool,
    /// Its timestamp, if it has one yet. An index that was built later does not serve it.
    pub(crate) at: Hlc,
    pub(crate) uses_indexes: bool,
}

pub(crate) enum Via<'t> {
    Keys,
    Entries(&'t Constraint),
    /// Of this name. Its reader finds out whether it is built and up to date.
    Feed(String),
}

/// Higher is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Rank {
    /// Whether each span has at most one row.
    pub(crate) is_unique: bool,
    /// 0 if it reads the whole table.
    pub(crate) merit: usize,
    /// Whether the scan has a limit, and needs only the first rows of each span.
    pub(crate) stops_early: bool,
}

impl Rank {
    /// That of a few known rows.
    pub(crate) const BEST: Self = Self { is_unique: true, merit: usize::MAX, stops_early: true };

    /// That of a path which narrows by an unknown amount.
    pub(crate) const UNKNOWN: Self = Self { is_unique: false, merit: 1, stops_early: false };

    pub(crate) fn narrows(self) -> bool {
        self.is_unique || self.merit > 0
    }
}

pub(crate) struct Path<'t> {
    pub(crate) via: Via<'t>,
    pub(crate) rank: Rank,
    /// Disjoint and sorted ranges of keys or entries.
    pub(crate) spans: Vec<KeyRange>,
    pub(crate) order: SpanOrder,
    /// The columns whose conditions narrow it.
    narrowed_by: Vec<String>,
}

/// The paths of which any may be the cheapest.
pub(crate) struct Rivals<'p, 't> {
    /// The best one that [stops early](Rank::stops_early). It is cheap if many rows match.
    pub(crate) ordered: Option<&'p Path<'t>>,
    /// Those that are cheap if few rows match. Each narrows by a column that no better path uses.
    pub(crate) narrow: Vec<&'p Path<'t>>,
    /// Whether the ordered one ranks highest, and so goes first.
    pub(crate) is_ordered_best: bool,
}

impl<'p, 't> Rivals<'p, 't> {
    /// Those among the result of [`paths`]. A unique key has none.
    pub(crate) fn of(all: &'p [Path<'t>]) -> Self {
        let mut rivals = Self { ordered: None, narrow: Vec::new(), is_ordered_best: false };
        let mut used = Vec::new();
        for path in all {
            if path.rank.stops_early && rivals.ordered.is_none() {
                (rivals.ordered, rivals.is_ordered_best) = (Some(path), rivals.narrow.is_empty());
            } else if path.rank.narrows()
                && (rivals.is_empty() || path.narrowed_by.iter().any(|it| !used.contains(&it)))
            {
                rivals.narrow.push(path);
            } else {
                continue;
            }
            used.extend(&path.narrowed_by);
            if path.rank.is_unique {
                break;
            }
        }
        rivals
    }

    fn is_empty(&self) -> bool {
        self.ordered.is_none() && self.narrow.is_empty()
    }

    /// Whether there is more than one.
    pub(crate) fn compete(&self) -> bool {
        self.narrow.len() + usize::from(self.ordered.is_some()) > 1
    }
}

/// The order of the rows within each span of a path.
#[derive(Clone, Default)]
pub(crate) struct SpanOrder {
    /// The first of the scan's sort keys that the conditions leave open.
    pub(crate) keys: Vec<SortExpr>,
    /// Whether these are all of them.
    pub(crate) is_total: bool,
    pub(crate) is_reverse: bool,
}

impl SpanOrder {
    fn of(open: &[SortExpr], served: usize, is_reverse: bool) -> Self {
        Self { keys: open[..served].to_vec(), is_total: served == open.len(), is_reverse }
    }

    fn is_useful(&self) -> bool {
        self.is_total || !self.keys.is_empty()
    }
}

/// The paths that need not read the whole table, best first.
pub(crate) fn paths<'t>(table: &'t Table, wanted: Wanted<'_>) -> Vec<Path<'t>> {
    let is_open = |key: &&SortExpr| {
        sorted_column(&key.expr).is_none_or(|name| !is_fixed(table, wanted.conditions, name))
    };
    let open: Vec<_> = wanted.order.iter().filter(|_| wanted.is_limited).filter(is_open).cloned().collect();
    let chooser = Chooser { table, wanted: Wanted { order: &open, ..wanted } };
    let mut all = vec![chooser.keys()];
    if !all[0].rank.is_unique && wanted.uses_indexes && (!wanted.conditions.is_empty() || !open.is_empty()) {
        if !table.stored.as_deref().is_some_and(has_stale_entries) {
            all.extend(table.indexes().entries.iter().filter_map(|keys| chooser.entries(keys)));
        }
        let running = table.indexes().feeds.iter().filter(|(feed, _)| !feed.spec.paused);
        all.extend(running.filter_map(|(feed, keys)| chooser.feed(feed.name(), keys)));
    }
    let serves_order = |path: &Path<'_>| matches!(path.via, Via::Keys) || !open.is_empty();
    all.retain(|path| path.rank.narrows() || path.rank.stops_early && serves_order(path));
    all.sort_by_key(|path| Reverse((path.rank, path.rank.stops_early && path.order.is_total)));
    all
}

/// The arms of an `OR` among the conditions, if each has a path that narrows.
pub(crate) fn union<'a>(table: &Table, wanted: Wanted<'a>) -> Option<Vec<&'a Expr>> {
    let narrows = |arm: &&Expr| {
        let wanted = Wanted { conditions: std::slice::from_ref(*arm), is_limited: false, ..wanted };
        !paths(table, wanted).is_empty()
    };
    let mut splits = wanted.conditions.iter().map(|condition| split_binary(condition, Operator::Or));
    splits.find(|arms| (2..=INDEX_KEY_RANGES_MAX).contains(&arms.len()) && arms.iter().all(narrows))
}

struct Chooser<'t, 'a> {
    table: &'t Table,
    /// Its order has only the open keys.
    wanted: Wanted<'a>,
}

impl<'t> Chooser<'t, '_> {
    /// `columns` are those that the spans depend on.
    fn path(
        &self,
        via: Via<'t>,
        mut rank: Rank,
        (spans, columns): (Vec<KeyRange>, &[&Column]),
        order: SpanOrder,
    ) -> Path<'t> {
        let longest_list = || self.wanted.conditions.iter().map(|it| alternatives([it], columns).len()).max();
        if spans.len() > FAST_KEYS_MAX
            && columns.len() > 1
            && longest_list().is_some_and(|longest| spans.len() > 2 * longest)
        {
            (rank.is_unique, rank.merit) = (false, 1);
        }
        let rank = Rank { stops_early: self.wanted.is_limited && order.is_useful(), ..rank };
        Path { via, rank, spans, order, narrowed_by: Vec::new() }
    }

    fn keys(&self) -> Path<'t> {
        let (table, Wanted { conditions, order, .. }) = (self.table, self.wanted);
        let spans = key_ranges(table, conditions);
        let is_unique = spans.iter().all(|range| range.only_key().is_some());
        let columns: Vec<_> = table.key_columns().into_iter().filter_map(|name| table.column(name)).collect();
        let (merit, narrowed_by) = if is_unique || spans == key_ranges(table, &[]) {
            (0, Vec::new())
        } else {
            let seeks = seeks(&columns, conditions, true);
            let whole_key = columns.is_empty().then(|| KEY_BYTES.to_owned());
            (
                least_merit(&seeks, &columns).max(RANGE_MERIT),
                sought(&seeks, &columns).chain(whole_key).collect(),
            )
        };
        let direction = |served: usize| {
            Some(SpanOrder::of(order, served, key_order(table, conditions, &order[..served])?))
        };
        let order = (0..=order.len()).rev().find_map(direction).unwrap_or_default();
        let rank = Rank { is_unique, merit, stops_early: false };
        Path { narrowed_by, ..self.path(Via::Keys, rank, (spans, &columns), order) }
    }

    fn feed(&self, name: String, keys: &IndexKeys) -> Option<Path<'t>> {
        let Spelled { conditions, order } = keys.spell(self.wanted.conditions, self.wanted.order)?;
        let (table, columns) = (self.table, Vec::from_iter(&keys.columns));
        let seeks = seeks(&columns, &conditions, !table.is_encrypted());
        let is_next = |seek: &Seek, key: &SortExpr| {
            columns.get(seek.equal.len()).is_some_and(|next| sorted_column(&key.expr) == Some(&next.name))
        };
        let has_order = order.first().is_none_or(|key| {
            !table.is_encrypted()
                && seeks.len() <= INDEX_KEY_RANGES_MAX
                && seeks.iter().all(|seek| is_next(seek, key))
        });
        let (rank, order) = (
            Rank { merit: least_merit(&seeks, &columns) + keys.merit(), ..Rank::default() },
            SpanOrder::of(self.wanted.order, if has_order { order.len() } else { 0 }, false),
        );
        let narrowed_by = keys.narrowed_by(&name, sought(&seeks, &columns));
        Some(Path { narrowed_by, ..self.path(Via::Feed(name), rank, (Vec::new(), &columns), order) })
    }

    fn entries(&self, keys: &IndexKeys) -> Option<Path<'t>> {
        let Wanted { conditions, order, at, .. } = self.wanted;
        let index =
            self.table.rules.constraint(keys.id).filter(|it| at == Hlc::MIN || it.built_at <= at.0)?;
        let Spelled { conditions, order } = &keys.spell(conditions, order)?;
        let columns: Vec<_> = keys.columns.iter().collect();
        let seeks = seeks(&columns, conditions, index.is_ordered);
        let is_unique = seeks.iter().all(|seek| names_one_row(index, &columns, seek));
        // The older form finds only whole values, and has no order.
        (index.is_ordered || seeks.iter().all(|seek| is_whole(&columns, seek))).then_some(())?;
        let merit = least_merit(&seeks, &columns) + keys.merit();
        let orders: Vec<_> = seeks.iter().map(|seek| self.served(order, (index, &columns), seek)).collect();
        let (served, is_reverse) = orders.iter().copied().min().unwrap_or((order.len(), false));
        let mut spans: Vec<_> =
            seeks.iter().flat_map(|seek| spans_of(index, &columns, seek, order)).collect();
        spans.sort();
        spans.dedup();
        let is_sound = (index.is_ordered || is_unique)
            && orders.iter().all(|it| it.1 == is_reverse)
            && !spans.windows(2).any(|pair| pair[0].overlaps(&pair[1]));
        let (spans, served) = if is_sound { (spans, served) } else { (disjoint(spans), 0) };
        let order = SpanOrder::of(self.wanted.order, served, is_reverse);
        let rank = Rank { is_unique, merit, stops_early: false };
        let narrowed_by = keys.narrowed_by(&index.name, sought(&seeks, &columns));
        Some(Path { narrowed_by, ..self.path(Via::Entries(index), rank, (spans, &columns), order) })
    }

    /// How many of the first sort keys the entries of a seek follow, and whether they must be read in reverse.
    fn served(
        &self,
        order: &[SortExpr],
        (index, columns): (&Constraint, &[&Column]),
        seek: &Seek,
    ) -> (usize, bool) {
        let (fixed, mut rest) = columns.split_at(seek.equal.len());
        let mut is_reverse = None;
        for (place, key) in order.iter().enumerate() {
            let is = |column: &&Column| sorted_column(&key.expr) == Some(&column.name);
            if fixed.iter().any(is) {
                continue;
            }
            let (is_first, descends) = (is_reverse.is_none(), *is_reverse.get_or_insert(!key.asc));
            let Some((next, later)) = rest.split_first() else {
                // The row key follows, unless no two rows have these values.
                let has_ties = index.index().is_none_or(|it| !it.is_unique || it.nulls_are_equal)
                    || columns.iter().any(|column| !column.not_null) && !names_one_row(index, columns, seek);
                let has_row_keys = index.index().is_none_or(|it| !it.is_unique);
                let follows = !has_ties
                    || has_row_keys && key_order(self.table, &[], &order[place..]) == Some(descends);
                return if follows {
                    (order.len(), descends)
                } else {
                    (if is_first { 0 } else { place }, descends)
                };
            };
            // NULL is the least value. The NULLs of the first open column get a span of their own.
            if !is(next) || key.asc == descends || !(is_first || next.not_null || key.asc == key.nulls_first)
            {
                return (if is_first { 0 } else { place }, descends);
            }
            rest = later;
        }
        (order.len(), is_reverse.unwrap_or(false))
    }
}

fn least_merit(seeks: &[Seek], columns: &[&Column]) -> usize {
    seeks.iter().map(|seek| seek.merit(columns)).min().unwrap_or(RANGE_MERIT)
}

/// The names of the first columns, as far as all seeks narrow them.
fn sought<'a>(seeks: &[Seek], columns: &'a [&Column]) -> impl Iterator<Item = String> + use<'a> {
    let width = seeks.iter().map(|seek| seek.equal.len() + usize::from(seek.has_range())).min();
    columns.iter().take(width.unwrap_or(columns.len())).map(|column| column.name.clone())
}

fn is_whole(columns: &[&Column], Seek { equal, .. }: &Seek) -> bool {
    equal.len() == columns.len() && !equal.iter().any(|value| nulls().contains(value))
}

fn names_one_row(index: &Constraint, columns: &[&Column], seek: &Seek) -> bool {
    index.index().is_some_and(|it| it.is_unique) && is_whole(columns, seek)
}

fn spans_of(index: &Constraint, columns: &[&Column], seek: &Seek, order: &[SortExpr]) -> Vec<KeyRange> {
    let entries = index.entries();
    let Some(next) = columns.get(seek.equal.len()) else {
        return vec![match names_one_row(index, columns, seek) {
            true => KeyRange::only(&entries.unique(&seek.equal)),
            false => KeyRange::prefix(entries.prefix(&seek.equal).into()),
        }];
    };
    let moves_nulls =
        |key: &SortExpr| sorted_column(&key.expr) == Some(&next.name) && key.asc != key.nulls_first;
    let parts = if !next.not_null && order.iter().any(moves_nulls) {
        vec![nulls(), not_nulls()]
    } else {
        vec![KeyRange::all()]
    };
    parts.iter().filter_map(|part| entries.span(&seek.equal, &part.intersect(&seek.next)?)).collect()
}
