//! The tables that a transaction has created, altered or dropped. Only it sees them, until one command commits them all.
//!
//! A new or rewritten table is *private*: it is stored under a hidden name. Its stored rows do not change while a
//! savepoint needs them, so that is only a copy of the draft. The stored rows of all tables always keep the
//! drafted constraints, and the transaction's buffered writes lie on top of them.

use super::lease::Lease;
use crate::catalog::resolved::no_relation;
use crate::error::{Failure, failure};
use ebla_client::{Reason, v1};
use ebla_kernel::meta::draft_of;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the id of each table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft(pub(crate) BTreeMap<u32, Drafted>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Drafted {
    /// As the masters have it.
    pub(crate) stored: Arc<v1::Table>,
    /// As the transaction sees it; none once it is dropped.
    pub(crate) wanted: Option<Arc<v1::Table>>,
    /// Whether a private table has taken its place.
    pub(crate) is_replaced: bool,
    pub(crate) is_temporary: bool,
    /// Whether an earlier transaction has made this temporary table. A rollback needs its stored rows.
    pub(crate) is_committed: bool,
    pub(crate) lease: Option<Arc<Lease>>,
}

pub(crate) fn missing(name: &str) -> Failure {
    failure(Reason::TableNotFound, "42P01", no_relation(name))
}

impl Draft {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn named(&self, name: &str) -> Option<(&Drafted, &Arc<v1::Table>)> {
        self.0.values().find_map(|it| Some((it, it.wanted.as_ref().filter(|wanted| wanted.name == name)?)))
    }

    /// Whether it has changed the table that is stored under this name.
    pub(crate) fn has(&self, stored: &str) -> bool {
        self.0.values().any(|it| it.stored.name == stored)
    }

    /// The name under which a table is stored.
    pub(crate) fn stored_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.named(name).map_or(name, |(drafted, _)| &drafted.stored.name)
    }

    /// Whether the transaction has made a table, or it is temporary.
    pub(crate) fn is_private(&self, name: &str) -> bool {
        draft_of(self.stored_name(name)).is_some()
    }

    /// Those that are not dropped, as the transaction sees them.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<v1::Table>> {
        self.0.values().filter_map(|it| it.wanted.as_ref())
    }

    pub(crate) fn is_temporary(&self, name: &str) -> bool {
        self.named(name).is_some_and(|(it, _)| it.is_temporary)
    }

    /// Dropped ones count too.
    pub(crate) fn has_temporary(&self) -> bool {
        self.0.values().any(|it| it.is_temporary)
    }

    /// The stored name of each table, and what becomes of it.
    pub(crate) fn outcomes(&self) -> impl Iterator<Item = (&str, Option<&Arc<v1::Table>>)> {
        self.0.values().map(|it| (&*it.stored.name, it.wanted.as_ref()))
    }

    /// Puts its tables into a master's list.
    pub(crate) fn show_in(&self, listed: &mut Vec<v1::TableSummary>) {
        let id_of = |it: &v1::TableSummary| it.table.as_ref().map_or(0, |table| table.id);
        let drafted = listed.extract_if(.., |it| self.0.contains_key(&id_of(it)));
        let mut old: BTreeMap<_, _> = drafted.map(|it| (id_of(&it), it)).collect();
        for wanted in self.0.values().filter_map(|it| it.wanted.as_deref()) {
            let summary = listed.push_mut(old.remove(&wanted.id).unwrap_or_default());
            if summary.table.as_ref() != Some(wanted) {
                summary.table = Some(wanted.clone());
            }
        }
    }

    /// `table` is as the transaction sees it.
    pub(crate) fn entry(&mut self, table: &v1::Table) -> &mut Drafted {
        self.0.entry(table.id).or_insert_with(|| {
            let stored = Arc::new(table.clone());
            Drafted { wanted: Some(Arc::clone(&stored)), stored, ..Drafted::default() }
        })
    }
}
