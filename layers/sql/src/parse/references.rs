//! The names that a query uses, before it is bound.

use super::names::reference;
use super::walk::{Step, visit_expressions, walk};
use super::{cast_type, folded, string_of, unqualified, user_type};
use crate::error::Result;
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Query, TableFactor,
    TableFunctionArgs, Visit, With,
};
use std::collections::{BTreeSet, HashMap, HashSet};

/// The function in `FROM` that searches a table.
pub(crate) const SEARCH: &str = "search";

/// The names that stand for a column or a whole row in its expressions.
pub(crate) fn identifiers(tree: &impl Visit) -> HashSet<String> {
    let mut names = HashSet::new();
    visit_expressions(tree, |expr| match expr {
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
    });
    names
}

/// The tables and views that it reads, searches or uses as types, and the enums that it names.
pub(crate) fn tables(query: &Query) -> Result<Vec<TableReference>> {
    tables_after(&[], None, query)
}

/// The same for a tree that sees the `outer` common tables, and begins with this `WITH`.
pub(crate) fn tables_after(
    outer: &[String],
    with: Option<&With>,
    tree: &impl Visit,
) -> Result<Vec<TableReference>> {
    let mut found = Factors::of(with, tree);
    found.named.retain(|name| name.0.len() > 1 || !outer.contains(&unqualified(name)));
    let named: BTreeSet<_> = found.named.iter().map(reference).collect::<Result<_>>()?;
    Ok(named.into_iter().chain(found.others.into_iter().map(TableReference::bare)).collect())
}

/// Each name in a `FROM` that is no common table.
pub(crate) fn table_names(query: &Query) -> Vec<ObjectName> {
    table_names_after(None, query)
}

/// The tables that it searches or uses as types, and the enums that it names.
pub(crate) fn other_names(query: &Query) -> Vec<String> {
    Factors::of(None, query).others
}

/// As [`table_names`] for a tree that is no query, and begins with this `WITH`.
pub(super) fn table_names_after(with: Option<&With>, tree: &impl Visit) -> Vec<ObjectName> {
    Factors::of(with, tree).named
}

/// The address of each query in a `WITH`, and its name.
pub(super) fn common_tables(with: Option<&With>) -> impl Iterator<Item = (*const Query, String)> {
    let tables = with.into_iter().flat_map(|with| &with.cte_tables);
    tables.map(|table| (&raw const *table.query, folded(&table.alias.name)))
}

/// DataFusion's own search visits nested common table expressions in exponential time.
#[derive(Default)]
struct Factors {
    named: Vec<ObjectName>,
    /// Those that are searched or used as types.
    others: Vec<String>,
    /// The common table expressions in scope, for each query around the visitor.
    scopes: Vec<HashSet<String>>,
    /// The name that comes into scope after a query, by the address of that query.
    pending: HashMap<*const Query, String>,
}

impl Factors {
    fn of(with: Option<&With>, tree: &impl Visit) -> Self {
        let mut found = Self::default();
        found.enter(with);
        walk(tree, |step| match step {
            Step::Query(query) => found.enter(query.with.as_ref()),
            Step::QueryEnd(query) => found.leave(query),
            Step::Expr(expr) => found.others.extend(cast_type(expr).and_then(user_type)),
            Step::Factor(factor) => found.add(factor),
            Step::Select(_) | Step::ExprEnd(_) => {}
        });
        found
    }

    fn is_common(&self, name: &ObjectName) -> bool {
        name.0.len() == 1 && self.scopes.iter().any(|scope| scope.contains(&unqualified(name)))
    }

    fn enter(&mut self, with: Option<&With>) {
        let recursive = with.iter().filter(|with| with.recursive).flat_map(|with| &with.cte_tables);
        self.scopes.push(recursive.map(|table| folded(&table.alias.name)).collect());
        self.pending.extend(common_tables(with));
    }

    fn leave(&mut self, query: &Query) {
        self.scopes.pop();
        if let Some(scope) = self.scopes.last_mut() {
            scope.extend(self.pending.remove(&std::ptr::from_ref(query)));
        }
    }

    fn add(&mut self, factor: &TableFactor) {
        match factor {
            TableFactor::Table { name, args: None, .. } if !self.is_common(name) => {
                self.named.push(name.clone())
            }
            TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
            | TableFactor::Function { name, args, .. } => {
                if let (SEARCH, [FunctionArg::Unnamed(FunctionArgExpr::Expr(table)), ..]) =
                    (&*unqualified(name), &args[..])
                {
                    self.others.extend(string_of(table));
                }
            }
            _ => {}
        }
    }
}
