//! Functions in `FROM`, and set-returning functions in the select list.

use super::calls::{Called, function_name};
use super::from::Input;
use super::scope::{Allows, Range, Scope};
use super::{Binder, Item, nodes};
use crate::catalog::resolved::Relation;
use crate::error::{Result, bad_query, refuse_if};
use crate::expr::sets;
use crate::expr::trees::{self, localized};
use crate::expr::typed::{Bound, Typed};
use crate::parse::references::SEARCH;
use crate::parse::{bare, folded, type_of};
use datafusion::logical_expr::{Expr, LogicalPlan, ident};
use datafusion::sql::sqlparser::ast::{
    self, DataType, FunctionArg, FunctionArgExpr, Ident, ObjectName, TableAlias,
};
use ebla_pgtypes::{Coercion, Pattern, constructs, overloads};
use ebla_schema::{Column, Datum, Type};
use std::collections::HashSet;
use std::sync::Arc;

/// Calls that advance together.
#[derive(Clone, Default)]
pub(super) struct Expansion {
    /// With the names of their columns.
    calls: Vec<(String, Bound)>,
    ordinality: Option<String>,
    /// The definitions of the columns that records are split into.
    fields: Vec<Expr>,
}

/// The record that an alias such as `t(a int, b text)` defines. Only the names stay in the alias.
fn take_definitions(alias: Option<&mut TableAlias>) -> Result<Type> {
    let missing = || {
        bad_query("42601", "this function needs column definitions: write AS t(a int, b text) right after it")
    };
    let (mut columns, mut names) = (Vec::new(), HashSet::new());
    for definition in &mut alias.filter(|alias| !alias.columns.is_empty()).ok_or_else(missing)?.columns {
        let data_type = definition.data_type.take().ok_or_else(missing)?;
        refuse_if(
            crate::parse::user_type(&data_type).is_some(),
            "in a column definition list, a type that is not built in",
        )?;
        let (kind, modifier) = type_of(&data_type)?;
        let mut column = Column::new(folded(&definition.name), kind);
        if !names.insert(column.name.clone()) {
            return Err(bad_query("42701", format!("column {:?} is defined twice: rename one", column.name)));
        }
        column.modifier = modifier;
        columns.push(column);
    }
    Ok(Type::Record(Box::new(columns.into_iter().collect())))
}

impl Binder<'_> {
    /// Binds the arguments of a function in `FROM`. Earlier items are outer references.
    fn lateral<T>(&mut self, before: &Scope, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.nested(before.clone(), |binder| binder.nested(Scope::default(), bind))
    }

    pub(super) fn table_function(
        &mut self,
        name: &ObjectName,
        arguments: &[FunctionArg],
        is_numbered: bool,
        alias: Option<&TableAlias>,
        before: &Scope,
    ) -> Result<Input> {
        let name = function_name(name)?;
        if let Some((json @ ("json" | "jsonb"), rows @ ("record" | "recordset"))) =
            name.split_once("_populate_")
            && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(base)), source @ ..] = arguments
            && let Some(result) = self.type_of_null_row(base)?
        {
            let (values, names) = self.lateral(before, |binder| binder.arguments(source))?;
            refuse_if(values.len() > 1 || !names.is_empty(), "this form of call")?;
            let call = self.typer.bind(&format!("{json}_to_{rows}"), values, &[])?;
            return self.function_rows(name, vec![Bound { result, ..call }], is_numbered, alias);
        }
        let (values, names) = self.lateral(before, |binder| binder.arguments(arguments))?;
        if matches!(overloads(&name), [only] if only.signature.result == Pattern::Record) {
            let call = self.typer.bind(&name, values, &names)?;
            let mut alias = alias.filter(|_| !is_numbered).cloned();
            let call = Bound { result: take_definitions(alias.as_mut())?, ..call };
            return self.function_rows(name, vec![call], false, alias.as_ref());
        }
        let calls = match name.as_str() {
            SEARCH => {
                refuse_if(is_numbered || !names.is_empty(), "search() with ordinality or named arguments")?;
                return self.search(values, alias);
            }
            "unnest" if values.len() > 1 && names.is_empty() => self.unnest_each(values)?,
            _ => match self.call(&name, values, &names)? {
                Called::Set(call) => vec![call],
                Called::Value(value) => {
                    vec![Bound {
                        gives_numbers: false,
                        function: &constructs::IDENTITY,
                        result: value.kind.clone(),
                        arguments: vec![value],
                    }]
                }
            },
        };
        self.function_rows(name, calls, is_numbered, alias)
    }

    /// The record that `NULL::t` stands for, if `t` is a table or a view.
    fn type_of_null_row(&mut self, row: &ast::Expr) -> Result<Option<Type>> {
        if let ast::Expr::Cast { expr, data_type: kind @ DataType::Custom(..), .. } = bare(row)
            && *bare(expr) == ast::Expr::value(ast::Value::Null)
            && let Some(table) = self.table_of_type(kind)
        {
            let table =
                self.relation(&vec![Ident::new("public"), Ident::with_quote('"', table)].into(), None)?;
            let columns = table.scope.items.iter().map(|item| item.present().map(Item::column));
            return Ok(Some(Type::Record(Box::new(columns.collect::<Result<_>>()?))));
        }
        Ok(None)
    }

    pub(super) fn unnest(
        &mut self,
        arrays: &[ast::Expr],
        is_numbered: bool,
        alias: Option<&TableAlias>,
        before: &Scope,
    ) -> Result<Input> {
        let arrays = self.lateral(before, |binder| binder.exprs(arrays))?;
        self.function_rows("unnest".to_owned(), self.unnest_each(arrays)?, is_numbered, alias)
    }

    fn unnest_each(&self, arrays: Vec<Typed>) -> Result<Vec<Bound>> {
        arrays.into_iter().map(|array| self.unnest_call(array)).collect()
    }

    fn function_rows(
        &mut self,
        name: String,
        calls: Vec<Bound>,
        is_numbered: bool,
        alias: Option<&TableAlias>,
    ) -> Result<Input> {
        let usual =
            alias.filter(|_| calls.len() == 1).map_or_else(|| name.clone(), |alias| folded(&alias.name));
        let (mut expansion, mut items) = (Expansion::default(), Vec::new());
        for call in calls {
            let column = self.fresh(&name);
            let value = Typed::new(ident(&column), call.result.clone());
            if let Type::Record(_) = value.kind {
                for mut item in self.all_fields(&value)? {
                    expansion.fields.push(self.define(&item.name, &mut item.value.expr));
                    items.push(item);
                }
            } else {
                items.push(Item {
                    name: call.function.signature.result_name.as_ref().unwrap_or(&usual).clone(),
                    value,
                });
            }
            expansion.calls.push((column, call));
        }
        if is_numbered {
            let column = ident(&*expansion.ordinality.insert(self.fresh("ordinality")));
            items.push(Item { name: "ordinality".to_owned(), value: Typed::new(column, Type::Bigint) });
        }
        let range = Range { name, items, is_scalar: expansion.fields.is_empty(), ..Range::default() };
        let input = Input::named(self.expand(trees::one_row(), expansion.clone())?, range, alias)?;
        Ok(Input { expansion: Some(expansion), ..input })
    }

    /// Runs the calls for each row of a plan. Outer references to that plan become its columns.
    pub(super) fn expand(&mut self, plan: LogicalPlan, mut expansion: Expansion) -> Result<LogicalPlan> {
        let mut subqueries = Vec::new();
        for Typed { expr, .. } in expansion.calls.iter_mut().flat_map(|(_, call)| &mut call.arguments) {
            *expr = localized(std::mem::take(expr), plan.schema())?;
            if trees::has_subquery(expr) {
                subqueries.push(self.define("argument", expr));
            }
        }
        let plan = sets::expand(
            self.typer,
            nodes::extend(plan, subqueries)?,
            expansion.calls,
            expansion.ordinality,
        )?;
        nodes::extend(plan, expansion.fields)
    }

    /// The column that will hold the results of a call in the select list.
    pub(super) fn set_column(&mut self, call: Bound) -> Result<Typed> {
        refuse_if(self.level().allows < Allows::Sets, "a set-returning function in this place")?;
        let is_repeatable = !call.arguments.iter().any(|argument| argument.expr.is_volatile());
        let is_same =
            |known: &Bound| std::ptr::eq(known.function, call.function) && known.arguments == call.arguments;
        if let Some((name, _)) = self.level().sets.iter().find(|(_, known)| is_repeatable && is_same(known)) {
            return Ok(Typed::new(ident(name), call.result));
        }
        let name = self.fresh(&call.function.signature.name);
        let column = Typed::new(ident(&name), call.result.clone());
        self.level().sets.push((name, call));
        Ok(column)
    }

    /// Runs the calls of a select list. Those at the same depth of nesting advance together.
    pub(super) fn expand_sets(
        &mut self,
        mut plan: LogicalPlan,
        mut waiting: Vec<(String, Bound)>,
    ) -> Result<LogicalPlan> {
        while !waiting.is_empty() {
            let missing: Vec<_> = waiting.iter().map(|(name, _)| ident(name)).collect();
            let waits = |argument: &Typed| trees::contains(&argument.expr, |node| missing.contains(node));
            let calls = waiting.extract_if(.., |(_, call)| !call.arguments.iter().any(waits)).collect();
            plan = self.expand(plan, Expansion { calls, ..Expansion::default() })?;
        }
        Ok(plan)
    }

    fn search(&mut self, arguments: Vec<Typed>, alias: Option<&TableAlias>) -> Result<Input> {
        let usage = || {
            let takes = "search takes the name of a table in quotes, a query and an optional prefix";
            bad_query("42883", format!("{takes}: write search('products', $1)"))
        };
        let text = |value| {
            self.evaluate(self.typer.cast(value, &Type::Text, Coercion::Explicit)?, "an argument of search()")
        };
        let values: Vec<_> = arguments.into_iter().map(text).collect::<Result<_>>()?;
        let (table, query, prefix) = match &values[..] {
            [Datum::Text(table), Datum::Text(query)] => (table, &**query, ""),
            [Datum::Text(table), Datum::Text(query), Datum::Text(prefix)] => (table, &**query, &**prefix),
            // A NULL finds nothing, as a query without words does.
            [Datum::Text(table), _] | [Datum::Text(table), _, _] => (table, "?", ""),
            _ => return Err(usage()),
        };
        let Relation::Table(table) = self.env.relations.get(&**table).cloned().ok_or_else(usage)?? else {
            return Err(usage());
        };
        let range = Range { name: SEARCH.to_owned(), ..Range::default() };
        self.scan(Arc::new(table.searched(query.to_owned(), prefix.to_owned())), None, range, alias)
    }
}
