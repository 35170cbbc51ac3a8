//! The relations that the names of a statement stand for.

use crate::error::{Failure, Result, bad_query};
use crate::table::{Content, Table};
use crate::view::View;
use ebla_feed::Feed;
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
    bad_query("42P01", format!("there is no table or view \"{name}\": see `ebla table list`"))
}

/// The stored tables among some relations.
pub(crate) fn tables(relations: &Resolved) -> impl Iterator<Item = &Arc<Table>> {
    relations
        .values()
        .flatten()
        .filter_map(|relation| if let Relation::Table(table) = relation { Some(table) } else { None })
        .filter(|table| !matches!(table.content, Content::Listed(_)))
}
