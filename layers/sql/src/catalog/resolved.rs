//! The relations that the names of a statement stand for.

use super::table::{Content, Table};
use super::view::View;
use crate::error::{Cause, Failure, Result, bad_query, unsupported};
use crate::parse::names::{schemas, shown};
use datafusion::common::TableReference;
use ebla_feed::Feed;
use ebla_pgtypes::objects::names::Namespace;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By name. Errors wait for the binder, which knows their place in the text.
pub(crate) type Resolved = BTreeMap<String, Result<Relation>>;

/// What a name in `FROM` stands for.
#[derive(Clone)]
pub(crate) enum Relation {
    Table(Arc<Table>),
    View(Box<View>),
    Materialized(Box<Feed>),
}

pub(crate) fn no_relation(name: impl std::fmt::Display) -> Failure {
    let name = shown(&name.to_string());
    bad_query("42P01", format!("there is no table or view \"{name}\": see `ebla table list`"))
}

/// What a name means that is no table of the catalog.
pub(crate) fn find(relations: &Resolved, name: &TableReference) -> Result<Relation> {
    let is_searched = schemas(name.schema()).contains(&Namespace::PUBLIC);
    let found = relations.get(name.table()).filter(|_| is_searched).cloned();
    match found.unwrap_or_else(|| Err(no_relation(name))) {
        Err(why) if why.is(Cause::UndefinedTable) && super::system::is_reserved(name) => {
            Err(unsupported(format!("the catalog table {name}")))
        }
        found => found,
    }
}

/// The stored tables among some relations.
pub(crate) fn tables(relations: &Resolved) -> impl Iterator<Item = &Arc<Table>> {
    relations
        .values()
        .flatten()
        .filter_map(|relation| if let Relation::Table(table) = relation { Some(table) } else { None })
        .filter(|table| !matches!(table.content, Content::Listed(_)))
}
