//! `DROP`, and the views that depend on what is dropped.

use super::alter::Alteration;
use super::constraints::link;
use super::{Object, alter, index_table, literals, object, sequences};
use crate::catalog::record::editing;
use crate::catalog::view::View;
use crate::error::{Result, bad_query};
use crate::parse::definitions::Step;
use crate::parse::names::shown;
use crate::run::{Run, no_relation, references};
use crate::write::draft::publish::edit_tables;
use crate::write::locking::is_denied;
use datafusion::sql::sqlparser::ast::DropBehavior;
use ebla_client::v1;
use ebla_feed::{Feed, Kind, control};
use ebla_kernel::definition::Definition;
use ebla_kernel::meta::local_name_beside;
use ebla_proto::definition::{definitions, to_wire};
use ebla_schema::RULES;
use std::collections::BTreeSet;

/// The views and feeds that go with a table, a view or a column.
#[derive(Default)]
pub(super) struct Dependents {
    /// Each comes after a view that it reads.
    pub(super) views: Vec<View>,
    pub(super) feeds: Vec<Feed>,
}

/// Whether a view reads one of these relations, or is stored with it.
pub(super) fn needs(view: &View, names: &BTreeSet<String>) -> bool {
    // A view that does not parse reads nothing.
    let read = view.query().and_then(|query| references(&query)).unwrap_or_default();
    names.contains(&view.table)
        || read.iter().any(|it| names.contains(it.table()) && !crate::catalog::system::has(it))
}

/// The views that need a relation.
pub(super) async fn readers(run: &mut Run, name: &str) -> Result<Vec<View>> {
    let names = BTreeSet::from([name.to_owned()]);
    Ok(View::all(run.listed().await?).filter(|view| needs(view, &names)).collect())
}

impl Dependents {
    /// Those that need `CASCADE`. An index does not.
    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        let materialized = self.feeds.iter().filter(|feed| feed.spec.sink == Kind::View).map(Feed::name);
        self.views.iter().map(|view| view.name.clone()).chain(materialized)
    }

    /// Adds the views that need its own or the `named` relations. Without `CASCADE`, all must be named.
    pub(super) async fn complete(
        &mut self,
        run: &mut Run,
        named: &BTreeSet<String>,
        cascade: bool,
    ) -> Result<()> {
        let mut gone: BTreeSet<_> = self.names().chain(named.iter().cloned()).collect();
        let mut others: Vec<_> =
            View::all(run.listed().await?).filter(|view| !gone.contains(&view.name)).collect();
        while !gone.is_empty() {
            let found: Vec<_> = others
                .extract_if(.., |view| needs(view, &gone) || literals::are_in_view(view, &gone))
                .collect();
            gone = found.iter().map(|view| view.name.clone()).collect();
            self.views.extend(found);
        }
        let Some(name) = self.names().find(|name| !cascade && !named.contains(name)) else { return Ok(()) };
        Err(bad_query(
            "2BP01",
            format!("view {name:?} depends on what would be dropped: drop it first, or add CASCADE"),
        ))
    }

    pub(super) async fn remove(self, run: &mut Run) -> Result<()> {
        for view in self.views.iter().rev() {
            run.define(view.request(true)).await?;
        }
        for feed in &self.feeds {
            if run.drafts {
                run.define(feed.request(true)).await?
            } else {
                control::remove(&run.reading.client, &feed.name()).await?
            }
        }
        Ok(())
    }
}

pub(super) async fn all(
    run: &mut Run,
    names: Vec<String>,
    kind: Object,
    if_exists: bool,
    behavior: Option<DropBehavior>,
) -> Result<()> {
    let (mut named, cascades) = (BTreeSet::new(), behavior == Some(DropBehavior::Cascade));
    // One edit drops several tables, but feeds and views go one by one.
    run.drafts |= names.len() > 1 && kind != Object::Table;
    for name in names {
        let found = match object(run, &name).await {
            // The rights to a feed are those to its table.
            Err(failure) if is_denied(&failure) && matches!(kind, Object::Index | Object::Materialized) => {
                None
            }
            found => found?,
        };
        match found {
            Some(found) if found == kind => _ = named.insert(name),
            Some(Object::Key) if kind == Object::Index => index(run, name, cascades).await?,
            Some(found) => {
                return Err(bad_query(
                    "42809",
                    format!("{name:?} is of another kind: use {}", found.drop_command()),
                ));
            }
            None if if_exists => {}
            None if kind == Object::Index => {
                return Err(bad_query(
                    "42704",
                    format!("there is no index {:?}: see pg_indexes", shown(&name)),
                ));
            }
            None => return Err(no_relation(name)),
        }
    }
    let listed = run.listed().await?;
    let is_concerned = |feed: &Feed| {
        named.contains(&feed.table.name)
            || (kind != Object::Table && named.iter().any(|name| feed.is_called(name)))
    };
    let mut dependents = Dependents {
        views: View::all(listed)
            .filter(|view| named.contains(if kind == Object::Table { &view.table } else { &view.name }))
            .collect(),
        feeds: Feed::listed(listed).into_iter().filter(is_concerned).collect(),
    };
    let implied = dependents.names().filter(|_| kind != Object::Table);
    let allowed = implied.chain(named.iter().cloned()).collect();
    dependents.complete(run, &allowed, cascades).await?;
    literals::release(run, &named, cascades).await?;
    // Tables go first, so that a protected one keeps its views. Each takes along what is stored with it.
    if matches!(kind, Object::Table | Object::Sequence) {
        // The masters drop a table only together with the views of other tables that read it.
        let is_read = dependents.views.iter().any(|view| !named.contains(&view.table));
        run.drafts |= is_read;
        tables(run, &named, cascades).await?;
        dependents.names().for_each(|name| run.reading.note(format!("the view {name} is dropped too")));
        dependents.views.retain(|view| !named.contains(&view.table));
        dependents.feeds.clear();
    }
    dependents.remove(run).await
}

/// Drops an index that is no feed.
async fn index(run: &mut Run, name: String, cascades: bool) -> Result<()> {
    let table = index_table(run, &name).await?.unwrap_or_default();
    let name = local_name_beside(&table, &name).into_owned();
    if run.table(&table).await?.rules.constraints.iter().all(|it| it.name != name || it.is_declared()) {
        return Err(bad_query(
            "2BP01",
            format!("{name:?} belongs to a constraint: use ALTER TABLE {table} DROP CONSTRAINT"),
        ));
    }
    alter::table(run, &table, vec![Step::Drop { is_constraint: true, if_exists: false, name, cascades }])
        .await
}

/// Drops tables or sequences. Those that others depend on need a draft.
async fn tables(run: &mut Run, names: &BTreeSet<String>, cascades: bool) -> Result<()> {
    let (mut tables, mut owned) = (Vec::new(), Vec::new());
    for name in names {
        owned.extend(sequences::owned(run, name, None).await?);
        let table = tables.push_mut(run.table(name).await?);
        run.drafts |= !table.rules.is_empty() || !owned.is_empty();
    }
    let mut edits = Vec::new();
    for table in &mut tables {
        match table.rules.sequence {
            Some(_) => owned.push(table.title().to_owned()),
            None if run.drafts => {
                // No write may be acknowledged that a copy of the table lacks (n5).
                if !ebla_schema::is_seeded("DropWithoutLease") {
                    run.freeze(table.title()).await?;
                }
                // It may have got a child during that wait.
                *table = run.table(table.title()).await?;
                run.discard(table.record(), false);
            }
            None => {
                // It conflicts if the table has got rules, and so perhaps a child.
                let has_rules = definitions(table.record()).get(RULES, RULES).is_some();
                let remove = (!has_rules).then(|| to_wire(&Definition::new(RULES, RULES, "")));
                edits.push(v1::TableEdit {
                    new_name: String::new(),
                    remove: Vec::from_iter(remove),
                    ..editing(table.record())
                });
            }
        }
    }
    if !edits.is_empty() {
        edit_tables(&run.reading.client, edits).await?;
    }
    tables.retain(|table| table.rules.are_enforced());
    for table in tables {
        let mut table = Alteration::of(table)?;
        table.drop_references(run, |referrer| !names.contains(&referrer.child), cascades).await?;
        link(run, &table.rules.links()).await?;
    }
    for sequence in owned {
        sequences::remove(run, &sequence, None, cascades).await?;
    }
    Ok(())
}
