//! `SELECT`: its list, and the order in which its clauses are computed.

use super::grouping::Grouping;
use super::locking::versions;
use super::names::column_name;
use super::order::{SortKey, Uniqueness};
use super::scope::{Allows, Level, Scope};
use super::subqueries::as_filter;
use super::windows::compute_keys;
use super::{Binder, Item, Rows, nodes};
use crate::error::{Result, at_most, bad_query, refuse_if, unsupported};
use crate::expr::trees;
use crate::expr::typed::Bound;
use crate::limits::COLUMNS_MAX;
use crate::parse::locking::Lock;
use crate::parse::{folded, parts};
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{
    self, OrderByExpr, Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind,
    WildcardAdditionalOptions,
};

/// The result columns, and after them the values that only `ORDER BY` or `DISTINCT ON` needs.
#[derive(Default)]
pub(super) struct Targets<'q> {
    pub(super) items: Vec<Item>,
    /// The number of result columns.
    pub(super) width: usize,
    /// The syntax of items, with their places.
    pub(super) sources: Vec<(&'q ast::Expr, usize)>,
    /// The clauses that refer to items by their places.
    pub(super) grouping: Grouping,
    pub(super) unique: Option<Uniqueness>,
    pub(super) keys: Vec<SortKey>,
}

impl Binder<'_> {
    /// The result is followed by the versions of the rows that `locks` name.
    pub(super) fn select(&mut self, select: &Select, order: &[OrderByExpr], locks: &[Lock]) -> Result<Rows> {
        refuse_if(select.into.is_some(), "SELECT INTO")?;
        refuse_if(!is_standard(select), "this form of SELECT")?;
        if select.projection.is_empty()
            && matches!(select.distinct, Some(ast::Distinct::Distinct | ast::Distinct::On(_)))
        {
            return Err(bad_query("42601", "SELECT DISTINCT has no columns: name some"));
        }
        let input = self.from(&select.from)?;
        self.nested(input.scope, |binder| {
            binder.level().allows = Allows::Sets;
            binder.declare_windows(&select.named_window)?;
            let mut targets = binder.targets(&select.projection)?;
            let condition = binder.clause(select.selection.as_ref(), Allows::Scalars)?;
            if binder.is_stored || select.qualify.is_some() {
                binder.level().outputs = targets.items.clone();
            }
            let mut having = binder.clause(select.having.as_ref(), Allows::Aggregates)?;
            let mut qualify = binder.clause(select.qualify.as_ref(), Allows::Windows)?;
            targets.items.extend(versions(&binder.level().scope, locks)?);
            let width = targets.items.len();
            binder.sort_keys(order, &mut targets)?;
            let has_group_by = binder.grouping(&select.group_by, &mut targets)?;
            binder.uniqueness(select, &mut targets)?;

            let Level {
                scope, mut sets, mut lifted, mut window_keys, aggregate_keys, has_aggregates, ..
            } = std::mem::take(binder.level());
            let mut plan = trees::filter(input.plan, condition)?;
            let is_grouped = has_group_by || has_aggregates || having.is_some();
            if !locks.is_empty() {
                let has_windows =
                    qualify.is_some() || targets.items.iter().any(|item| nodes::has_window(&item.value.expr));
                refuse_if(
                    is_grouped || has_windows || !sets.is_empty(),
                    "a FOR clause with groups, windows or sets",
                )?;
                targets.width = width;
            }
            if is_grouped {
                let grouping = std::mem::take(&mut targets.grouping);
                plan = binder.expand_sets(plan, grouping.take_sets(&mut sets))?;
                plan = nodes::extend(plan, aggregate_keys)?;
                let exprs = computed(&mut targets, &mut sets).chain(&mut having).chain(&mut qualify);
                let exprs = exprs.chain(&mut lifted).chain(&mut window_keys);
                plan = binder.aggregate(plan, grouping, &scope, exprs.collect())?;
                plan = trees::filter(nodes::extend(plan, lifted)?, having)?;
            }
            plan = compute_keys(plan, window_keys, computed(&mut targets, &mut sets))?;
            plan = binder
                .compute_windows(plan, computed(&mut targets, &mut sets).chain(&mut qualify).collect())?;
            plan = trees::filter(plan, qualify)?;
            Ok(Rows { scope, ..binder.expand_and_arrange(plan, sets, targets)? })
        })
    }

    /// A condition that selects rows.
    pub(super) fn clause(&mut self, condition: Option<&ast::Expr>, most: Allows) -> Result<Option<Expr>> {
        condition
            .map(|condition| self.restricted(most, |binder| binder.condition(condition).map(as_filter)))
            .transpose()
    }

    pub(super) fn targets<'q>(&mut self, list: &'q [SelectItem]) -> Result<Targets<'q>> {
        let mut targets = Targets::default();
        for item in list {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                && let Some(items) = self.starred(expr)?
            {
                self.counts.wildcards += 1;
                targets.items.extend(items);
            } else if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                match self.expr(expr) {
                    Ok(value) => {
                        let name = match item {
                            SelectItem::ExprWithAlias { alias, .. } => folded(alias),
                            _ => column_name(expr, &self.level().subquery_name),
                        };
                        targets.sources.push((expr, targets.items.len()));
                        targets.items.push(Item { name, value });
                    }
                    Err(failure) => targets.items.extend(self.unnested_fields(expr).ok_or(failure)?),
                }
            } else {
                targets.items.extend(self.wildcard(item)?);
            }
            targets.width = targets.items.len();
            at_most(targets.width, COLUMNS_MAX, "columns in a result")?;
        }
        Ok(targets)
    }

    fn wildcard(&mut self, item: &SelectItem) -> Result<Vec<Item>> {
        self.counts.wildcards += 1;
        let is_plain = |options: &WildcardAdditionalOptions| *options == WildcardAdditionalOptions::default();
        match item {
            SelectItem::Wildcard(options) if is_plain(options) => match &self.level().scope {
                Scope { ranges, .. } if ranges.is_empty() => {
                    Err(bad_query("42601", "SELECT * has no table: add FROM"))
                }
                scope => scope.items.iter().map(|item| item.present().cloned()).collect(),
            },
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options)
                if is_plain(options) =>
            {
                self.items_of(&parts(name))
            }
            _ => Err(unsupported("this form of select list")),
        }
    }
}

/// The expressions that are evaluated after aggregates and windows.
fn computed<'a>(
    targets: &'a mut Targets<'_>,
    sets: &'a mut [(String, Bound)],
) -> impl Iterator<Item = &'a mut Expr> {
    let arguments = sets.iter_mut().flat_map(|(_, call)| &mut call.arguments);
    targets.items.iter_mut().map(|item| &mut item.value).chain(arguments).map(|value| &mut value.expr)
}

/// Whether it has no clause of another dialect. Optimizer hints are comments.
fn is_standard(select: &Select) -> bool {
    matches!(
        select,
        Select {
            select_modifiers: None,
            top: None,
            exclude: None,
            prewhere: None,
            value_table_mode: None,
            ..
        }
    ) && select.flavor == SelectFlavor::Standard
        && select.lateral_views.is_empty()
        && select.connect_by.is_empty()
        && select.cluster_by.is_empty()
        && select.distribute_by.is_empty()
        && select.sort_by.is_empty()
}
