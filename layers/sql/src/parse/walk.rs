//! Walks over a syntax tree.
//!
//! The parser compiles a walk of the whole grammar for each type of visitor, about 400 kB of code. These share two.

use datafusion::sql::sqlparser::ast::{
    Expr, Query, Select, TableFactor, Visit, VisitMut, Visitor, VisitorMut,
};
use std::convert::Infallible;
use std::ops::ControlFlow;

/// A node that [`walk`] enters or leaves.
#[derive(Clone, Copy)]
pub(crate) enum Step<'a> {
    Query(&'a Query),
    QueryEnd(&'a Query),
    Select(&'a Select),
    Expr(&'a Expr),
    ExprEnd(&'a Expr),
    Factor(&'a TableFactor),
}

/// A node that [`edit`] can change.
pub(crate) enum Node<'a> {
    Expr(&'a mut Expr),
    Factor(&'a mut TableFactor),
}

pub(crate) fn walk(tree: &impl Visit, mut visit: impl FnMut(Step<'_>)) {
    walk_until(tree, |step| {
        visit(step);
        false
    });
}

/// Tells whether `stops` has ended the walk.
pub(crate) fn walk_until(tree: &impl Visit, mut stops: impl FnMut(Step<'_>) -> bool) -> bool {
    let mut step =
        |step: Step<'_>| if stops(step) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    tree.visit(&mut Walker(&mut step)).is_break()
}

/// Calls `visit` on each expression, parents first.
pub(crate) fn visit_expressions(tree: &impl Visit, mut visit: impl FnMut(&Expr)) {
    walk(tree, |step| {
        if let Step::Expr(expr) = step {
            visit(expr);
        }
    });
}

pub(crate) fn has_expression(tree: &impl Visit, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    walk_until(tree, |step| matches!(step, Step::Expr(expr) if is_wanted(expr)))
}

/// Calls `change` on each node, children first.
pub(crate) fn edit(tree: &mut impl VisitMut, mut change: impl FnMut(Node<'_>)) {
    let ControlFlow::Continue(()) = tree.visit(&mut Editor(&mut change));
}

struct Walker<'a>(&'a mut dyn FnMut(Step<'_>) -> ControlFlow<()>);

impl Visitor for Walker<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.0(Step::Query(query))
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.0(Step::QueryEnd(query))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.0(Step::Select(select))
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0(Step::Expr(expr))
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0(Step::ExprEnd(expr))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.0(Step::Factor(factor))
    }
}

struct Editor<'a>(&'a mut dyn FnMut(Node<'_>));

impl VisitorMut for Editor<'_> {
    type Break = Infallible;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        self.0(Node::Expr(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        self.0(Node::Factor(factor));
        ControlFlow::Continue(())
    }
}
