//! Rewrites a query for the engine. What the engine would ignore or get wrong is refused.

use super::expressions::{Expressions, expand};
use super::names::{name_columns, order_by_position};
use super::walk::visit_expressions;
use super::wildcards::expand_wildcards;
use super::{ended, flow, folded, select, unqualified};
use crate::catalog::tools;
use crate::error::{Failure, Result, refuse_if, too_complex, unsupported};
use crate::fragment::layout::HIDDEN;
use crate::functions::FUNCTIONS;
use crate::limits::COLUMNS_MAX;
use crate::settings::Settings;
use datafusion::sql::sqlparser::ast::{
    CteAsMaterialized, Expr, FunctionArg, FunctionArgExpr, Ident, LimitClause, Query, Select, SelectItem,
    SetExpr, SetOperator, SetQuantifier, TableAlias, TableAliasColumnDef, TableFactor, Value, Visit,
    VisitMut, Visitor, VisitorMut,
};
use std::ops::ControlFlow;

/// Whether the query names a hidden column. Only then do its tables have them.
pub(crate) fn mentions_hidden(query: &Query) -> bool {
    let found = visit_expressions(query, |expr| {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(names) => names.last(),
            _ => None,
        };
        if name.is_some_and(|name| HIDDEN.contains(&folded(name).as_str())) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    });
    found.is_break()
}

/// The function in `FROM` that searches a table.
pub(crate) const SEARCH: &str = "search";

/// The tables that a query searches, and whether it also reads one with the name of that function.
pub(crate) fn searched_tables(query: &Query) -> (Vec<String>, bool) {
    #[derive(Default)]
    struct Found(Vec<String>, bool);

    impl Visitor for Found {
        type Break = std::convert::Infallible;

        fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<Self::Break> {
            if let TableFactor::Table { name, args, .. } = table
                && unqualified(name) == SEARCH
            {
                match args.as_ref().and_then(|args| args.args.first()) {
                    Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(first))) => {
                        self.0.extend(super::string_of(first))
                    }
                    _ => self.1 = true,
                }
            }
            ControlFlow::Continue(())
        }
    }

    let mut found = Found::default();
    let ControlFlow::Continue(()) = query.visit(&mut found);
    (found.0, found.1)
}

/// `hidden_of` gives the columns of a table that `*` must leave out.
pub(crate) fn rewrite(
    query: &mut Query,
    settings: &Settings,
    options: Options,
    hidden_of: &dyn Fn(&str) -> Vec<String>,
) -> Result<()> {
    super::growth::check(query)?;
    ended(VisitMut::visit(
        query,
        &mut Rewriter {
            expressions: Expressions { settings, copies: 0 },
            options,
            hidden_of,
            scopes: Vec::new(),
        },
    ))
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    pub(crate) shows_hidden: bool,
    /// The engine decorrelates a scalar subquery only if it aggregates. This makes each of them do so.
    pub(crate) aggregates_subqueries: bool,
}

struct Rewriter<'a> {
    options: Options,
    expressions: Expressions<'a>,
    hidden_of: &'a dyn Fn(&str) -> Vec<String>,
    /// For each query around the visitor, the names of its common table expressions.
    scopes: Vec<Vec<String>>,
}

impl VisitorMut for Rewriter<'_> {
    type Break = Failure;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        self.scopes.push(
            query
                .with
                .iter()
                .flat_map(|with| &with.cte_tables)
                .map(|table| folded(&table.alias.name))
                .collect(),
        );
        tools::simplify_query(query);
        flow(clauses(query))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Failure> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Failure> {
        flow(self.select(select))
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Failure> {
        flow(factor(table))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        tools::simplify_expr(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        if self.options.aggregates_subqueries {
            flow(aggregate_subquery(expr))?;
        }
        flow(self.expressions.rewrite(expr))
    }
}

impl Rewriter<'_> {
    fn select(&self, select: &mut Select) -> Result<()> {
        refuse_if(select.into.is_some(), "SELECT INTO")?;
        refuse_if(select.prewhere.is_some() || !select.connect_by.is_empty(), "PREWHERE or CONNECT BY")?;
        if select.projection.len() > COLUMNS_MAX {
            return Err(too_complex(format!("{COLUMNS_MAX} columns in a result")));
        }
        name_columns(select, self.scopes.len() > 1);
        // It would join on the hidden columns, too.
        refuse_if(
            self.options.shows_hidden
                && select.from.iter().any(|from| from.to_string().contains(" NATURAL ")),
            "NATURAL in a write or beside hidden columns",
        )?;
        let is_stored = |table: &str| self.scopes.iter().flatten().all(|name| name != table);
        expand_wildcards(select, |table| if is_stored(table) { (self.hidden_of)(table) } else { Vec::new() })
    }
}

/// `(SELECT x ..)` becomes `only_element((SELECT array_agg(x) ..))`.
fn aggregate_subquery(expr: &mut Expr) -> Result<()> {
    let Expr::Subquery(query) = expr else { return Ok(()) };
    let Some(Select { projection, from, selection, .. }) = query.body.as_select().cloned() else {
        return Ok(());
    };
    let [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] = &projection[..]
    else {
        return Ok(());
    };
    let calls_aggregate = visit_expressions(value, |expr| match expr {
        Expr::Function(function) if !FUNCTIONS.contains_key(&unqualified(&function.name)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    if calls_aggregate.is_continue() && *query == select(projection.clone(), from.clone(), selection.clone())
    {
        let all = SelectItem::UnnamedExpr(expand("array_agg($1)", vec![value.clone()])?);
        *expr = expand("only_element($1)", vec![Expr::Subquery(select(vec![all], from, selection))])?;
    }
    Ok(())
}

fn clauses(query: &mut Query) -> Result<()> {
    refuse_if(!query.locks.is_empty() || query.for_clause.is_some(), "a FOR clause")?;
    if let Some(fetch) = query.fetch.take() {
        refuse_if(fetch.with_ties || fetch.percent, "FETCH with ties or percent")?;
        let offset = if let Some(LimitClause::LimitOffset { offset, .. }) = query.limit_clause.take() {
            offset
        } else {
            None
        };
        let limit = fetch.quantity.or_else(|| Some(Expr::value(Value::Number("1".to_owned(), false))));
        query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
    }
    for table in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
        // The engine would run it again for each use.
        if ["random(", "uuid("].iter().any(|call| table.query.to_string().to_lowercase().contains(call)) {
            table.materialized = Some(CteAsMaterialized::Materialized);
        }
    }
    order_by_position(query);
    set_operations(&query.body)
}

fn set_operations(body: &SetExpr) -> Result<()> {
    match body {
        SetExpr::Select(_) | SetExpr::Query(_) | SetExpr::Values(_) | SetExpr::Table(_) => Ok(()),
        SetExpr::SetOperation { left, op, set_quantifier, right } => {
            // The engine does not count the duplicates.
            refuse_if(
                *op != SetOperator::Union && *set_quantifier == SetQuantifier::All,
                "INTERSECT ALL or EXCEPT ALL",
            )?;
            set_operations(left).and(set_operations(right))
        }
        _ => Err(unsupported("a write within a query or after WITH")),
    }
}

fn factor(factor: &mut TableFactor) -> Result<()> {
    match factor {
        TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
            return Err(unsupported("TABLESAMPLE"));
        }
        TableFactor::Table { with_ordinality: true, .. } => return Err(unsupported("WITH ORDINALITY")),
        TableFactor::Table { name, alias, args: Some(_), .. } => {
            let function = unqualified(name);
            *name = vec![Ident::new(&function)].into();
            if function != SEARCH {
                name_column(alias, &function);
            }
        }
        TableFactor::UNNEST { alias, array_exprs, .. } if array_exprs.len() == 1 => {
            name_column(alias, "unnest")
        }
        _ => {}
    }
    Ok(())
}

/// The one column of a function in `FROM` has the name of its table.
fn name_column(alias: &mut Option<TableAlias>, function: &str) {
    let alias = alias.get_or_insert_with(|| TableAlias {
        explicit: true,
        name: function.into(),
        columns: Vec::new(),
        at: None,
    });
    if alias.columns.is_empty() {
        alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
    }
}
