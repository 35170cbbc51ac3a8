//! What `pg_dump` needs of views: the relations that they read, and a text that depends on no `search_path`.

use super::constraints::{CLASSES, list};
use super::facts::{Facts, facts};
use crate::catalog::rules::expressions::qualify_call;
use crate::catalog::view::{Inputs, View};
use crate::error::Result;
use crate::parse::walk::{Node, edit};
use crate::parse::{folded, references, rename_type, select, table_factor, unqualified};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{Expr, Ident, Query, SelectItem, Spanned, TableAlias, TableFactor};
use datafusion::sql::sqlparser::tokenizer::Span;
use ebla_kernel::meta::{PUBLIC_SCHEMA, local_name};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Relation, Relations};
use ebla_pgtypes::strings::quote_ident;

/// The OID of `pg_rewrite`.
const RULES: u32 = 2_618;

/// The row of `pg_rewrite`. A rule has the OID of its view.
pub(super) fn rule(view: &Relation) -> Facts {
    facts! { oid: view.oid, rulename: "_RETURN", ev_class: view.oid, ev_type: '1', ev_enabled: 'O', is_instead: true }
}

/// The rows of `pg_depend` for that rule.
pub(super) fn dependencies(view: &Relation, all: &Relations) -> Vec<Facts> {
    let stored = View { sql: view.query().unwrap_or_default().to_owned(), ..View::default() };
    // A view that does not parse reads nothing.
    let read = stored.query().and_then(|query| references::tables(&query)).unwrap_or_default();
    let find = |name: &TableReference| match name.schema() {
        Some(PUBLIC_SCHEMA) => all.in_schema(Namespace::PUBLIC, name.table()),
        _ => all.candidates(name.table()).find_map(|stored| all.stored(&stored)),
    };
    let mut needed = super::namespaces::named_in_literals(&stored.sql, all);
    needed.extend(read.iter().filter_map(find).map(|relation| relation.oid));
    let row = |(oid, kind)| facts! { classid: RULES, objid: view.oid, refclassid: CLASSES, refobjid: oid, deptype: kind };
    needed.into_iter().map(|oid| (oid, 'n')).chain([(view.oid, 'i')]).map(row).collect()
}

/// A query with the columns of the view. It names the schema of each relation, and hides columns that came later.
pub(super) fn qualified_text(view: &View, current: &Inputs) -> Result<String> {
    let mut query = view.query()?;
    // The places of the names that are no common table.
    let places: Vec<_> = references::table_names(&query).iter().map(Spanned::span).collect();
    edit(&mut query, |node| match node {
        Node::Expr(expr) => {
            qualify_call(expr);
            rename_type(expr, |name| format!("public.{}", quote_ident(name)));
        }
        Node::Factor(factor) => qualify(factor, &places, view, current),
    });
    let names: Vec<_> = view.columns.iter().map(|column| column.name.clone()).collect();
    let has_sources = !view.inputs.is_empty() && names == view.sources;
    if has_sources || plain_names(&query).is_some_and(|own| own == names) {
        return Ok(query.to_string());
    }
    let list = list(&names);
    Ok(format!("SELECT {list} FROM ({query}) AS renamed ({list})"))
}

/// The names of a result, where the syntax shows them.
fn plain_names(query: &Query) -> Option<Vec<String>> {
    let name = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias: name, .. } | SelectItem::UnnamedExpr(Expr::Identifier(name)) => {
            Some(folded(name))
        }
        SelectItem::UnnamedExpr(Expr::Function(call)) => Some(unqualified(&call.name)),
        _ => None,
    };
    query.body.as_select()?.projection.iter().map(name).collect()
}

fn qualify(factor: &mut TableFactor, places: &[Span], view: &View, current: &Inputs) {
    let TableFactor::Table { name, alias, args: None, .. } = factor else { return };
    let found = current.get_key_value(&unqualified(name)).filter(|_| places.contains(&name.span()));
    let Some((table, columns)) = found else { return };
    let quoted = |name: &String| Ident::new(quote_ident(name));
    if name.0.len() == 1 {
        *name = vec![Ident::new("public"), quoted(table)].into();
    }
    // The columns of an alias count among the inputs, some of which may have been dropped since.
    if let (Some(alias), Some(earlier)) = (alias.as_mut(), view.inputs.get(table)) {
        let mut names = earlier.iter();
        alias.columns.retain(|_| names.next().is_some_and(|name| columns.contains(name)));
    }
    if let Some(earlier) = view.inputs.get(table).filter(|it| columns.iter().any(|name| !it.contains(name))) {
        let kept = earlier.iter().filter(|name| columns.contains(name));
        let items = kept.map(|name| SelectItem::UnnamedExpr(Expr::Identifier(quoted(name)))).collect();
        let own = TableAlias {
            explicit: true,
            name: quoted(&local_name(table).into_owned()),
            columns: Vec::new(),
            at: None,
        };
        let subquery = select(items, vec![table_factor(name.clone(), None)], None);
        let alias = alias.take().or(Some(own));
        *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
    }
}
