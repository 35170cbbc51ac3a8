//! The names that a query uses, before it is bound.

use super::walk::visit_expressions;
use super::{folded, string_of, unqualified};
use crate::error::Result;
use datafusion::common::TableReference;
use datafusion::sql::parser;
use datafusion::sql::resolve::resolve_table_references;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Statement, TableFactor,
    TableFunctionArgs, Visit as _, Visitor,
};
use std::collections::HashSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

/// The function in `FROM` that searches a table.
pub(crate) const SEARCH: &str = "search";

/// The names that stand for a column or a whole row in its expressions.
pub(crate) fn identifiers(query: &Query) -> HashSet<String> {
    let mut names = HashSet::new();
    let ControlFlow::Continue(()) = visit_expressions::<Infallible>(query, |expr| {
        match expr {
            Expr::Identifier(name) => names.extend([folded(name)]),
            Expr::CompoundIdentifier(parts) => names.extend(parts.last().map(folded)),
            Expr::QualifiedWildcard(name, _) => names.extend([unqualified(name)]),
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                names.extend(list.args.iter().filter_map(|argument| match argument {
                    FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => Some(unqualified(name)),
                    _ => None,
                }));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    names
}

/// The tables and views that it reads or searches.
pub(crate) fn tables(query: &Query) -> Result<Vec<TableReference>> {
    let (mut found, mut tables) = (Factors::default(), Vec::new());
    let ControlFlow::Continue(()) = query.visit(&mut found);
    if !found.named.is_empty() {
        // This leaves out common table expressions, but not functions.
        let statement = parser::Statement::Statement(Box::new(Statement::Query(Box::new(query.clone()))));
        tables = resolve_table_references(&statement, true)?.0;
        tables.retain(|table| found.named.contains(table.table()));
    }
    tables.extend(found.searched.into_iter().map(TableReference::bare));
    Ok(tables)
}

#[derive(Default)]
struct Factors {
    named: HashSet<String>,
    searched: Vec<String>,
}

impl Visitor for Factors {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.named.extend([unqualified(name)]),
            TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
            | TableFactor::Function { name, args, .. } => {
                if let (SEARCH, [FunctionArg::Unnamed(FunctionArgExpr::Expr(table)), ..]) =
                    (&*unqualified(name), &args[..])
                {
                    self.searched.extend(string_of(table));
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
