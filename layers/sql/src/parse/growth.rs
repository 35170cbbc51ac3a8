//! Refuses a query that planning would expand exponentially.

use super::references::common_tables;
use super::unqualified;
use super::walk::{Step, walk_until};
use crate::error::{Result, at_most};
use crate::limits::{DOUBLINGS_MAX, RELATIONS_MAX};
use datafusion::sql::sqlparser::ast::{Expr, Query, TableFactor, Visit, With};
use std::collections::HashMap;

#[derive(Default)]
pub(crate) struct Growth {
    /// The name of each common table expression, by the address of its query.
    names: HashMap<*const Query, String>,
    /// The tables that each of them stands for.
    sizes: HashMap<String, usize>,
    /// The tables so far of each query around the visitor.
    open: Vec<usize>,
    doublings: usize,
}

impl Growth {
    /// Checks the next tree of a statement. One that is no query begins with this `WITH`.
    pub(crate) fn check(&mut self, with: Option<&With>, tree: &impl Visit) -> Result<()> {
        self.names.extend(common_tables(with));
        self.open = vec![0];
        let mut result = Ok(());
        walk_until(tree, |step| {
            result = self.take(step);
            result.is_err()
        });
        result
    }

    fn take(&mut self, step: Step<'_>) -> Result<()> {
        match step {
            Step::Query(query) => {
                self.names.extend(common_tables(query.with.as_ref()));
                self.open.push(0);
            }
            Step::QueryEnd(query) => self.leave(query)?,
            Step::Factor(TableFactor::Table { name, .. }) => {
                self.add(self.sizes.get(&unqualified(name)).copied().unwrap_or(1))?
            }
            Step::Expr(expr) => self.doublings += usize::from(doubles(expr)),
            Step::ExprEnd(expr) => self.doublings -= usize::from(doubles(expr)),
            Step::Select(_) | Step::Factor(_) => {}
        }
        at_most(self.doublings, DOUBLINGS_MAX, "levels of coalesce, BETWEEN and IN")
    }

    fn leave(&mut self, query: &Query) -> Result<()> {
        let tables = self.open.pop().unwrap_or(0).max(1);
        let Some(name) = self.names.remove(&std::ptr::from_ref(query)) else { return self.add(tables) };
        // Of equal names in several scopes, the largest counts.
        self.sizes.entry(name).and_modify(|size| *size = tables.max(*size)).or_insert(tables);
        self.add(1)
    }

    fn add(&mut self, tables: usize) -> Result<()> {
        let Some(count) = self.open.last_mut() else { return Ok(()) };
        *count += tables;
        at_most(*count, RELATIONS_MAX, "tables")
    }
}

/// Whether the engine copies an operand of it.
fn doubles(expr: &Expr) -> bool {
    match expr {
        Expr::Function(call) => matches!(&*unqualified(&call.name), "coalesce" | "nvl" | "ifnull"),
        Expr::Between { .. } | Expr::InList { .. } | Expr::AnyOp { .. } | Expr::AllOp { .. } => true,
        _ => false,
    }
}
