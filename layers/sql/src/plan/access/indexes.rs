//! The keys of an index. Its expressions count as columns, where a scan spells them alike.

use crate::bind::{Purpose, bind_stored};
use crate::catalog::derived::index::Index;
use crate::catalog::rules::Constraint;
use crate::catalog::table::Table;
use crate::catalog::view::View;
use crate::expr::trees::contains;
use crate::expr::typed::routine::Routine;
use crate::traversal::Tree as _;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, SortExpr, ident};
use ebla_feed::Feed;
use ebla_pgtypes::{Context, Style};
use ebla_schema::Column;
use std::borrow::Cow;
use std::cmp::Ordering::{Equal, Greater, Less};
use std::sync::Arc;

/// What a predicate adds to [`Seek::merit`](super::seeks::Seek::merit).
const PREDICATE_MERIT: usize = 3;

#[derive(Debug)]
pub(crate) struct IndexKeys {
    /// That of its constraint.
    pub(super) id: u64,
    pub(crate) columns: Vec<Column>,
    /// Each with the name of its column. They have no qualifiers.
    computed: Vec<(Expr, String)>,
    /// Only the rows that meet all of these have entries.
    pub(crate) predicate: Vec<Expr>,
    /// The settings under which its expressions are computed, if they may depend on them.
    style: Option<Style>,
}

/// The indexes and constraints of a table that can serve reads.
pub(crate) struct Indexes {
    pub(super) entries: Vec<IndexKeys>,
    pub(crate) feeds: Vec<(Feed, IndexKeys)>,
}

/// The conditions and the order of a scan, with the columns of an index for its expressions.
pub(crate) struct Spelled<'a> {
    pub(crate) conditions: Cow<'a, [Expr]>,
    pub(crate) order: Cow<'a, [SortExpr]>,
}

impl Table {
    /// They are bound once.
    pub(crate) fn indexes(&self) -> &Indexes {
        let bound = self.index_keys.get_or_init(|| {
            let readable = self.rules.constraints.iter().filter(|it| it.has_entries());
            let feeds =
                Index::all(self).filter_map(|(feed, it)| Some((feed, IndexKeys::of(self, &it.rule)?)));
            Arc::new(Indexes {
                entries: readable.filter_map(|it| IndexKeys::of(self, it)).collect(),
                feeds: feeds.collect(),
            })
        });
        bound.downcast_ref().expect("only this function sets it")
    }
}

impl IndexKeys {
    pub(crate) fn of(table: &Table, constraint: &Constraint) -> Option<Self> {
        let mut keys = Self {
            id: constraint.id,
            columns: Vec::new(),
            computed: Vec::new(),
            predicate: Vec::new(),
            style: None,
        };
        let Some(index) = constraint.index().filter(|index| !index.expressions.is_empty()) else {
            let columns = constraint.columns.iter().map(|name| table.column(name).cloned());
            return Some(Self { columns: columns.collect::<Option<_>>()?, ..keys });
        };
        let predicate = index.predicate.as_deref().unwrap_or("true");
        let sql = format!(r#"SELECT ({predicate}), {} FROM "its table""#, index.expressions.join(", "));
        let context = Arc::new(Context { style: constraint.style.load().ok()?, ..Context::default() });
        let query = View { sql, ..View::default() }.query().ok()?;
        let planned = bind_stored(&Arc::new(table.clone()), &query, Purpose::Stored, &context).ok()?;
        let LogicalPlan::Projection(node) = planned.plan else { return None };
        let mut exprs = node.expr.into_iter().map(|expr| unnormalize_col(expr.unalias()));
        keys.predicate = split_conjunction_owned(exprs.next()?);
        keys.predicate.retain(|_| index.predicate.is_some());
        for (expr, column) in exprs.zip(planned.columns.into_iter().skip(1)) {
            if let Some(stored) = expr.try_as_col().and_then(|it| table.column(&it.name)) {
                keys.columns.push(stored.clone());
            } else {
                let name = format!("key#{}", keys.columns.len());
                keys.columns.push(Column::new(&name, column.kind));
                keys.computed.push((expr, name));
            }
        }
        let mut all = keys.computed.iter().map(|(expr, _)| expr).chain(&keys.predicate);
        keys.style = all.any(|expr| reads_style(expr, |_| true)).then(|| context.style.clone());
        Some(keys)
    }

    /// The expression of each column.
    pub(crate) fn expressions(&self) -> impl Iterator<Item = Expr> {
        self.columns.iter().map(|column| match self.computed.iter().find(|(_, name)| *name == column.name) {
            Some((expr, _)) => expr.clone(),
            None => ident(&column.name),
        })
    }

    /// How much its predicate narrows.
    pub(crate) fn merit(&self) -> usize {
        if self.predicate.is_empty() { 0 } else { PREDICATE_MERIT }
    }

    /// What narrows a path of the index with this name: the `sought` columns, and those of its predicate. An expression is its own.
    pub(super) fn narrowed_by(&self, index: &str, sought: impl Iterator<Item = String>) -> Vec<String> {
        let is_computed = |column: &String| self.computed.iter().any(|(_, name)| name == column);
        let columns = sought.map(|it| if is_computed(&it) { format!("{index}.{it}") } else { it });
        columns.chain(self.predicate.iter().flat_map(Expr::column_refs).map(|it| it.name.clone())).collect()
    }

    /// None if the index cannot serve the scan.
    pub(crate) fn spell<'a>(&self, conditions: &'a [Expr], order: &'a [SortExpr]) -> Option<Spelled<'a>> {
        if self.computed.is_empty() && self.predicate.is_empty() {
            return Some(Spelled { conditions: conditions.into(), order: order.into() });
        }
        let mut all = conditions.iter().chain(order.iter().map(|key| &key.expr));
        (self.covers(conditions) && !all.any(|it| self.may_differ(it))).then(|| Spelled {
            conditions: conditions.iter().map(|it| self.spelled(it)).collect(),
            order: order.iter().map(|key| key.with_expr(self.spelled(&key.expr))).collect(),
        })
    }

    /// Whether an expression that is spelled like one of its own may have other values, as in another time zone.
    fn may_differ(&self, expr: &Expr) -> bool {
        self.style.as_ref().is_some_and(|own| reads_style(expr, |style| style != own))
    }

    /// An expression without qualifiers, and with the columns of the index for its keys.
    fn spelled(&self, expr: &Expr) -> Expr {
        let replaced = unnormalize_col(expr.clone()).transform_down(|part| {
            Ok(match self.computed.iter().find(|(key, _)| *key == part) {
                Some((_, name)) => Transformed::new(ident(name), true, TreeNodeRecursion::Jump),
                None => Transformed::no(part),
            })
        });
        replaced.map_or_else(|_| expr.clone(), |it| it.data)
    }

    /// Whether each row that meets the conditions has an entry.
    fn covers(&self, conditions: &[Expr]) -> bool {
        let given: Vec<_> =
            conditions.iter().cloned().map(unnormalize_col).flat_map(split_conjunction_owned).collect();
        self.predicate.iter().all(|wanted| given.iter().any(|condition| implies(condition, wanted)))
    }
}

/// Whether some call depends on settings that pass a test.
fn reads_style(expr: &Expr, test: impl Fn(&Style) -> bool) -> bool {
    contains(expr, |part| {
        Routine::of(part).is_some_and(|(it, _)| it.may_read_style() && test(&it.context.style))
    })
}

fn implies(condition: &Expr, wanted: &Expr) -> bool {
    let is_comparison =
        |op| matches!(op, Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
    match (condition, wanted) {
        _ if condition == wanted => true,
        (_, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right })) => {
            implies(condition, left) || implies(condition, right)
        }
        (Expr::BinaryExpr(BinaryExpr { left, op, right }), Expr::IsNotNull(operand)) => {
            is_comparison(*op) && (left == operand || right == operand)
        }
        (Expr::InList(list), Expr::IsNotNull(operand)) => !list.negated && list.expr == *operand,
        _ => {
            comparisons(condition).zip(comparisons(wanted)).is_some_and(|(own, wanted)| own.implies(&wanted))
        }
    }
}

/// An operand that compares so with one of some constants.
struct Comparisons<'e> {
    operand: &'e Expr,
    op: Operator,
    values: Vec<&'e ScalarValue>,
}

fn comparisons(condition: &Expr) -> Option<Comparisons<'_>> {
    let (operand, op, values) = match condition {
        Expr::InList(list) if !list.negated => (&*list.expr, Operator::Eq, &list.list[..]),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => (&**left, *op, std::slice::from_ref(&**right)),
        _ => return None,
    };
    let values = values.iter().map(|value| value.as_literal().filter(|it| !it.is_null()));
    Some(Comparisons { operand, op, values: values.collect::<Option<_>>()? })
}

impl Comparisons<'_> {
    fn implies(&self, wanted: &Self) -> bool {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let follows = |own: &ScalarValue, other: &ScalarValue| {
            let order = own.partial_cmp(other).filter(|_| own.data_type() == other.data_type());
            match order {
                Some(Greater) => matches!((self.op, wanted.op), (Eq | Gt | GtEq, Gt | GtEq | NotEq)),
                Some(Less) => matches!((self.op, wanted.op), (Eq | Lt | LtEq, Lt | LtEq | NotEq)),
                Some(Equal) => {
                    matches!((self.op, wanted.op), (Eq, Eq | GtEq | LtEq) | (Gt, GtEq) | (Lt, LtEq))
                }
                None => false,
            }
        };
        self.operand == wanted.operand
            && self.values.iter().all(|own| wanted.values.iter().any(|other| follows(own, other)))
    }
}
