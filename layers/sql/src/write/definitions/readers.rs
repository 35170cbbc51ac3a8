//! Lets views follow a new name of what they read. Only the items of `FROM` change, and an alias keeps the old name for
//! the rest of the query: `FROM orders` becomes `FROM sales AS orders`, or `FROM orders AS orders (id, old_column)`.
//!
//! The columns of an alias count among the [inputs](View::inputs) of its view, so later changes of the table do not move them.

use super::read_by;
use crate::catalog::view::View;
use crate::error::Result;
use crate::parse::references::{other_names, table_names};
use crate::parse::walk::{Node, edit};
use crate::parse::{folded, table_name, unqualified};
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, ObjectName, ObjectNamePart, Spanned as _, TableAlias, TableAliasColumnDef, TableFactor,
};
use ebla_kernel::meta::{QualifiedName, local_name};
use ebla_pgtypes::strings::quote_ident;
use ebla_schema::Column;

fn quoted(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// Changes the name and the alias of a relation wherever a view reads it.
fn change_items(
    view: &mut View,
    relation: &str,
    change: impl Fn(&mut ObjectName, &mut TableAlias),
) -> Result<()> {
    let (mut query, place) = (view.query()?, QualifiedName::of(relation));
    let (read, is_meant) =
        (table_names(&query), |name: &ObjectName| table_name(name).is_ok_and(|it| it == relation));
    // A common table of the same name has another place.
    let places: Vec<_> = read.iter().filter(|name| is_meant(name)).map(ObjectName::span).collect();
    let (mut needs_alias, mut has_namesake) = (false, false);
    edit(&mut query, |node| match node {
        Node::Factor(TableFactor::Table { name, alias, args: None, .. }) if places.contains(&name.span()) => {
            needs_alias |= alias.is_none();
            let own =
                || TableAlias { explicit: true, name: quoted(&place.name), columns: Vec::new(), at: None };
            let mut kept = alias.take().unwrap_or_else(own);
            change(name, &mut kept);
            *alias = Some(kept)
                .filter(|it| !it.columns.is_empty() || folded(&it.name) != local_name(&unqualified(name)));
        }
        // The alias would clash with this table of another schema.
        Node::Factor(TableFactor::Table { name, alias: None, args: None, .. }) if read.contains(name) => {
            has_namesake |= table_name(name).is_ok_and(|it| it != relation && local_name(&it) == place.name);
        }
        // An alias has no schema.
        Node::Expr(Expr::CompoundIdentifier(parts)) if matches!(&parts[..], [schema, table, _] if folded(schema) == place.schema && folded(table) == place.name) =>
        {
            parts.remove(0);
        }
        Node::Factor(_) | Node::Expr(_) => {}
    });
    view.sql = query.to_string();
    // The new name may be that of a common table. A search or a cast has no alias.
    let is_kept = view.query().is_ok_and(|new| new == query && table_names(&new).len() == read.len())
        && !other_names(&query).iter().any(|name| name == relation)
        && !(needs_alias && has_namesake);
    if is_kept { Ok(()) } else { Err(read_by(&view.name, "this new name for something")) }
}

/// Lets a view read a table or another view under its new name.
pub(super) fn follow_relation(view: &mut View, (old, new): (&str, &str)) -> Result<()> {
    change_items(view, old, |name, _| {
        name.0.pop();
        name.0.push(ObjectNamePart::Identifier(quoted(new)));
    })?;
    super::literals::rename_in_view(view, |name| (name == old).then(|| new.to_owned()));
    let columns = view.inputs.remove(old);
    view.inputs.extend(columns.map(|columns| (new.to_owned(), columns)));
    if view.table == old {
        new.clone_into(&mut view.table);
    }
    Ok(())
}

/// Lets a view read a column under its new name. `columns` are those of its relation before that.
pub(super) async fn follow_column(
    run: &mut Run,
    mut view: View,
    (relation, columns): (&str, &[Column]),
    (old, new): (&str, &str),
) -> Result<()> {
    // Release 0.3.0 stored no inputs.
    let before =
        view.inputs.get(relation).cloned().ok_or_else(|| read_by(&view.name, "a change of a column"))?;
    let exists = |name: &&String| columns.iter().any(|column| column.name == **name);
    let renamed = |name: &String| if name == old { new.to_owned() } else { name.clone() };
    let after: Vec<_> = before.iter().filter(exists).map(renamed).collect();
    change_items(&mut view, relation, |_, alias| {
        let known_as = |(name, place): (&String, usize)| {
            alias
                .columns
                .get(place)
                .cloned()
                .unwrap_or_else(|| TableAliasColumnDef { name: quoted(name), data_type: None })
        };
        alias.columns = before.iter().zip(0..).filter(|(name, _)| exists(name)).map(known_as).collect();
        let differs = |(own, name): (&TableAliasColumnDef, &String)| folded(&own.name) != *name;
        alias
            .columns
            .truncate(alias.columns.iter().zip(&after).rposition(differs).map_or(0, |last| last + 1));
    })?;
    view.inputs.insert(relation.to_owned(), after);
    run.define(view.request(false)).await
}
