//! Walks over the expressions of a syntax tree.
//!
//! The parser's own functions compile a walk of the whole grammar for each closure, about 400 kB of code. These share one.

use datafusion::sql::sqlparser::ast::{self, Expr, Visit};
use std::ops::ControlFlow;

/// Calls `visit` on each expression, parents first.
pub(crate) fn visit_expressions<B>(
    tree: &impl Visit,
    mut visit: impl FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    let mut end = ControlFlow::Continue(());
    let erased: &mut dyn FnMut(&Expr) -> ControlFlow<()> =
        &mut |expr| visit(expr).map_break(|value| end = ControlFlow::Break(value));
    let _ = ast::visit_expressions(tree, erased);
    end
}
