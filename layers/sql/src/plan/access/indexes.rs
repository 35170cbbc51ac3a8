//! The keys of an index that has entries. Its expressions count as columns, where a scan spells them alike.

use crate::bind::{Purpose, bind_stored};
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
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, ident};
use ebla_pgtypes::{Context, Style};
use ebla_schema::Column;
use std::cmp::Ordering::{Equal, Greater, Less};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct IndexKeys {
    /// That of its constraint.
    pub(super) id: u64,
    pub(super) columns: Vec<Column>,
    /// Each with the name of its column. They have no qualifiers.
    computed: Vec<(Expr, String)>,
    /// Only the rows that meet all of these have entries.
    pub(super) predicate: Vec<Expr>,
    /// The settings under which its expressions are computed, if they may depend on them.
    style: Option<Style>,
}

impl Table {
    /// Those of its indexes and constraints whose entries can serve reads. They are bound once.
    pub(super) fn index_keys(&self) -> &[IndexKeys] {
        let bound = self.index_keys.get_or_init(|| {
            let readable = self.rules.constraints.iter().filter(|it| it.is_ordered || it.has_entries());
            Arc::new(readable.filter_map(|it| IndexKeys::of(self, it)).collect::<Vec<_>>())
        });
        bound.downcast_ref::<Vec<IndexKeys>>().expect("only this function sets it")
    }
}

impl IndexKeys {
    fn of(table: &Table, constraint: &Constraint) -> Option<Self> {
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

    /// Whether an expression that is spelled like one of its own may have other values, as in another time zone.
    pub(super) fn may_differ(&self, expr: &Expr) -> bool {
        self.style.as_ref().is_some_and(|own| reads_style(expr, |style| style != own))
    }

    /// Whether a scan must be [spelled](Self::spelled) for it.
    pub(super) fn has_expressions(&self) -> bool {
        !self.computed.is_empty() || !self.predicate.is_empty()
    }

    /// An expression without qualifiers, and with the columns of the index for its keys.
    pub(super) fn spelled(&self, expr: &Expr) -> Expr {
        let replaced = unnormalize_col(expr.clone()).transform_down(|part| {
            Ok(match self.computed.iter().find(|(key, _)| *key == part) {
                Some((_, name)) => Transformed::new(ident(name), true, TreeNodeRecursion::Jump),
                None => Transformed::no(part),
            })
        });
        replaced.map_or_else(|_| expr.clone(), |it| it.data)
    }

    /// Whether each row that meets the conditions has an entry.
    pub(super) fn covers(&self, conditions: &[Expr]) -> bool {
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
