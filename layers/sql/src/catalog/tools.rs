//! Finds the queries that read the catalog without naming one of its tables.

use crate::syntax::unqualified;
use crate::syntax::walk::visit_expressions;
use datafusion::sql::sqlparser::ast::{Expr, Query};
use std::ops::ControlFlow;

/// Whether a function or a cast of the query reads the catalog.
pub(crate) fn is_implied(query: &Query) -> bool {
    let found = visit_expressions(query, |expr| {
        let reads = match expr {
            Expr::Function(function) => {
                ["pg_", "to_reg"].iter().any(|start| unqualified(&function.name).starts_with(start))
            }
            Expr::Cast { data_type, .. } => data_type.to_string().to_lowercase().ends_with("regclass"),
            _ => false,
        };
        if reads { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found.is_break()
}
