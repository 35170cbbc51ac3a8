//! Views and feeds take no locks on the tables that they read. So a commit looks again, and conflicts if another session has
//! added one on what the draft removes, or has removed what a new one of the draft reads.

use super::publish::overtaken;
use crate::catalog::view::{VIEW, View};
use crate::error::Result;
use crate::run::transaction::draft::{Draft, Drafted};
use datafusion::common::TableReference;
use ebla_client::{Client, v1};
use ebla_feed::Feed;
use ebla_kernel::definition::FEED;
use ebla_kernel::meta::draft_of;
use ebla_schema::Schema;

/// The definitions of the views and feeds that `new` has and `old` lacks.
fn added<'a>(old: &'a v1::Table, new: &'a v1::Table) -> impl Iterator<Item = &'a v1::Definition> {
    let dependents = new.definitions.iter().filter(|it| [VIEW, FEED].contains(&&*it.kind));
    dependents.filter(|it| old.definitions.iter().all(|old| (&old.kind, &old.name) != (&it.kind, &it.name)))
}

/// None without a schema.
fn columns(table: &v1::Table) -> Option<Vec<String>> {
    Some(Schema::of(table).ok()??.fields().iter().map(|column| column.name.clone()).collect())
}

fn lacks_column(table: &v1::Table, wanted: &[String]) -> bool {
    columns(table).is_some_and(|columns| wanted.iter().any(|name| !columns.contains(name)))
}

fn tables(listed: &[v1::TableSummary]) -> impl Iterator<Item = &v1::Table> {
    listed.iter().flat_map(|summary| &summary.table)
}

impl Drafted {
    fn adds_dependent(&self) -> bool {
        self.wanted.as_ref().is_some_and(|wanted| added(&self.stored, wanted).next().is_some())
    }
}

impl Draft {
    pub(super) async fn check_dependents(&self, client: &Client) -> Result<()> {
        let existing = || self.0.values().filter(|it| draft_of(&it.stored.name).is_none());
        let narrowed: Vec<_> = existing().filter(|it| self.narrows(it)).collect();
        if narrowed.is_empty() && !self.0.values().any(Drafted::adds_dependent) {
            return Ok(());
        }
        let mut listed = client.admin().list_tables(Default::default()).await?;
        for drafted @ Drafted { stored, .. } in existing() {
            let Some(now) = tables(&listed).find(|table| table.id == stored.id) else { continue };
            if self.narrows(drafted) && added(stored, now).next().is_some()
                || drafted.adds_dependent() && columns(stored).is_some_and(|old| lacks_column(now, &old))
            {
                return Err(overtaken());
            }
        }
        // A view that only gets a new name may have outlived some of its inputs.
        let older: Vec<_> = View::all(&listed).map(|view| (view.created_us, view.sources)).collect();
        self.show_in(&mut listed);
        let is_own = |view: &View| {
            let is_new = older.iter().all(|(us, sources)| (*us, sources) != (view.created_us, &view.sources));
            let holder = self.named(&view.table).filter(|_| is_new);
            holder.is_some_and(|(it, wanted)| added(&it.stored, wanted).any(|new| new.name == view.name))
        };
        let is_broken = |view: View| {
            let is_own = is_own(&view);
            view.inputs.iter().any(|(name, read)| match tables(&listed).find(|table| table.name == *name) {
                Some(table) => is_own && !self.0.contains_key(&table.id) && lacks_column(table, read),
                None if narrowed.iter().any(|it| it.stored.name == *name) => !is_view(&listed, name),
                None => {
                    is_own
                        && !is_view(&listed, name)
                        && !crate::catalog::system::has(&TableReference::bare(&**name))
                }
            })
        };
        if View::all(&listed).any(is_broken) { Err(overtaken()) } else { Ok(()) }
    }

    /// Whether a table loses its name or a column.
    fn narrows(&self, Drafted { stored, .. }: &Drafted) -> bool {
        self.named(&stored.name)
            .is_none_or(|(_, wanted)| columns(stored).is_some_and(|old| lacks_column(wanted, &old)))
    }
}

fn is_view(listed: &[v1::TableSummary], name: &str) -> bool {
    View::all(listed).any(|view| view.name == name)
        || Feed::listed(listed).iter().any(|feed| feed.is_called(name))
}
