//! Renames tables, views, sequences and indexes. Foreign keys, defaults, feeds and [views](super::readers) follow.

use super::alter::Alteration;
use super::build::{Links, check_no_migration, validate};
use super::constraints::link;
use super::drop::{needs, readers};
use super::readers::{follow_column, follow_relation};
use super::returned::Neighbours;
use super::{Object, alter, check_distinct, check_name, exists, feed, index_table, is_taken, literals};
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::record::{editing, has_rows_on_disk};
use crate::catalog::rules::expressions::next_value;
use crate::catalog::rules::{Constraint, Rules};
use crate::catalog::table::{Table, feed_settings, no_column};
use crate::catalog::view::View;
use crate::error::{Result, refuse_if};
use crate::parse::definitions::Step;
use crate::run::engine::Engine;
use crate::run::read::Reading;
use crate::run::transaction::lease::delete_entries;
use crate::run::{Run, no_relation};
use crate::write::draft::publish::edit_tables;
use ebla_client::{Client, Error, v1};
use ebla_feed::{Feed, Feeds, Kind};
use ebla_kernel::meta::{QualifiedName, check_table_name, is_namespace, local_name, local_name_beside};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Gives a table another name. It needs no worker.
///
/// # Errors
/// `TABLE_NOT_FOUND`, `TABLE_EXISTS`, or `SQL_UNSUPPORTED` while a migration runs.
pub async fn rename_table(client: &Client, old: &str, new: &str) -> Result<(), Error> {
    check_table_name(new).map_err(ebla_proto::error::ApiError::from)?;
    let mut run = Run::without_worker(client);
    let done = Box::pin(table(&mut run, old, new, false)).await;
    run.end(done).await.map(drop)
}

impl Run {
    /// For a change of definitions outside of a session. It executes no plan, so its engine needs no memory.
    pub(super) fn without_worker(client: &Client) -> Self {
        let engine =
            Engine::new(0, 0, Default::default(), Feeds::new(String::new(), Client::builder(), None));
        Self::of(&engine, Arc::new(Reading::new(client.clone(), &engine.feeds, Default::default())))
    }

    /// Commits the draft of such a run, and gives its notes. After a failure it waits for the release of its leases,
    /// because the process may exit.
    pub(super) async fn end(self, done: Result<()>) -> Result<Vec<String>, Error> {
        let (client, draft) = (&self.reading.client, &self.reading.uncommitted.draft);
        if let Err(failure) = done {
            for (stored, lease) in draft.0.values().filter_map(|it| Some((&it.stored, it.lease.as_ref()?))) {
                let release = v1::TableEdit { remove: vec![lease.definition.clone()], ..editing(stored) };
                if client.admin().edit_tables(vec![release]).await.is_ok() {
                    let built = lease.built.send_replace(None).unwrap_or_default();
                    delete_entries(client, &stored.name, built).await;
                }
            }
            return Err(failure.into());
        }
        if !draft.is_empty() {
            edit_tables(client, draft.edits(client).await?).await?;
            draft.complete(&self.reading).await;
        }
        Ok(std::mem::take(&mut self.reading.summary().notes))
    }
}

pub(super) async fn relation(run: &mut Run, kind: Object, old: String, new: String) -> Result<()> {
    if is_taken(run, &new).await? {
        return Err(exists(&new));
    }
    run.drafts = true;
    match kind {
        Object::Table | Object::Sequence => {
            check_name(&new)?;
            run.lock_table(&old).await?;
            table(run, &old, &new, true).await
        }
        Object::Key => {
            let table = index_table(run, &old).await?.unwrap_or_default();
            let [old, new] = [old, new].map(|name| local_name_beside(&table, &name).into_owned());
            alter::table(run, &table, vec![Step::RenameConstraint(old, new)]).await
        }
        Object::Index | Object::Materialized => {
            check_name(&new)?;
            let Some(feed) = feed(run, &old).await? else {
                return Ok(());
            };
            let followers = followers(run, (&old, &new)).await?;
            run.define(feed.request(true)).await?;
            let mut request = feed.request(false);
            request.definition.iter_mut().for_each(|definition| definition.name.clone_from(&new));
            define_all(run, followers.into_iter().chain([request]).collect()).await
        }
        Object::View => {
            let view = run.view(&old).await?.ok_or_else(|| no_relation(&old))?;
            let mut requests = followers(run, (&old, &new)).await?;
            requests.extend([
                view.request(true),
                View { name: new, version: 0, replaces: None, ..view }.request(false),
            ]);
            define_all(run, requests).await
        }
    }
}

/// What redefines the views that read a relation, once that has its new name. The literals in tables follow at once.
async fn followers(run: &mut Run, names @ (old, _): (&str, &str)) -> Result<Vec<v1::DefineRequest>> {
    let follow = |mut view: View| follow_relation(&mut view, names).map(|()| view.request(false));
    // The inputs of a view include those of the views that it reads.
    let read = BTreeSet::from([old.to_owned()]);
    literals::follow(run, names).await?;
    let follows = |view: &View| {
        view.inputs.contains_key(old) || needs(view, &read) || literals::are_in_view(view, &read)
    };
    let all = View::all(run.listed().await?).filter(follows);
    all.map(follow).collect()
}

async fn define_all(run: &mut Run, requests: Vec<v1::DefineRequest>) -> Result<()> {
    for request in requests {
        run.define(request).await?;
    }
    Ok(())
}

/// A materialized view reads its table under any name, but the catalog shows its text.
async fn reword_materialized(run: &mut Run, names @ (_, new): (&str, &str)) -> Result<()> {
    let table = run.reading.stored(new).await?;
    for mut feed in Feed::all(&table).filter(|feed| feed.spec.sink == Kind::View) {
        let stored: Materialized = feed_settings(&feed.spec.settings)?;
        let mut view = stored.as_view();
        if stored.stamp.is_some() && follow_relation(&mut view, names).is_ok() {
            feed.spec.settings = serde_json::json!(Materialized { sql: view.sql, ..stored }).to_string();
            run.define(feed.request(false)).await?;
        }
    }
    Ok(())
}

pub(super) async fn column_of_view(
    run: &mut Run,
    name: &str,
    names @ (old, new): (&str, &str),
) -> Result<()> {
    let mut view = run.view(name).await?.ok_or_else(|| no_relation(name))?;
    let before = view.columns.clone();
    new.clone_into(
        &mut view.columns.iter_mut().find(|it| it.name == old).ok_or_else(|| no_column(old))?.name,
    );
    check_distinct(&view.columns)?;
    run.drafts = true;
    for reader in readers(run, name).await? {
        follow_column(run, reader, (name, &before), names).await?;
    }
    run.define(view.request(false)).await
}

/// With `keeps_key`, the primary key keeps its name, as in PostgreSQL.
async fn table(run: &mut Run, old: &str, new: &str, keeps_key: bool) -> Result<()> {
    refuse_if(is_namespace(old) || is_namespace(new), "a new name for a database or a schema")?;
    let moves = QualifiedName::of(old).database != QualifiedName::of(new).database;
    refuse_if(moves, "pg_dump copies a table into another database, but a move")?;
    let stored = run.reading.stored(old).await?;
    if run.is_listed(new).await? {
        return Err(exists(new));
    }
    check_no_migration(&stored)?;
    refuse_if(crate::catalog::enums::is_type(&stored), "without ALTER TYPE, a new name for an enum")?;
    let listed = run.listed().await?;
    let mut links = Rules::links_of(listed, new);
    // A parent may still list a dropped child of that name.
    links.retain(|(_, parent)| parent == new || has_rows_on_disk(&stored));
    let is_filled = Feed::listed(listed).iter().any(|feed| crate::write::migration::fills(feed, old));
    refuse_if(is_filled, "before `ebla schema migrate --finish`, a new name for its target")?;
    let followers = followers(run, (old, new)).await?;
    for (other, mut rules) in Rules::mentioning(run.listed().await?, old) {
        let before = rules.clone();
        // A restored copy waits for the name that it had.
        if rules.table == other.name {
            follow(&mut rules, old, new);
        }
        if rules != before {
            run.edit(&other, |table| rules.store(table));
        }
    }
    let (mut rules, returns) =
        (Rules::of(&*run.reading.stored(old).await?)?, Rules::of(&stored)?.table == new);
    follow(&mut rules, old, new);
    if let Ok(decoded) = Table::of(Arc::clone(&stored))
        && keeps_key
        && decoded.key_pattern().is_some()
        && !returns
    {
        rules.key_name = Some(decoded.key_name());
    }
    for index in rules.constraints.iter_mut().filter(|it| it.index().is_some()) {
        // An index that has had to give way takes its own name again, if that is free by now.
        let own = index.name.strip_prefix(&format!("{}.", local_name(old))).map(str::to_owned);
        index.name = own.unwrap_or_else(|| index.name.clone());
    }
    let has_key = Table::of(Arc::clone(&stored)).is_ok_and(|it| it.key_pattern().is_some());
    let mut neighbours = Neighbours::new(run.listed().await?, new, stored.id);
    neighbours.name_indexes(new, has_key, &mut rules);
    run.edit(&stored, |table| {
        rules.store(table);
        ebla_feed::rename_table(table, new);
    });
    define_all(run, followers).await?;
    reword_materialized(run, (old, new)).await?;
    // The foreign keys of a copy count again, and so do those to a dropped table of this name.
    if returns {
        links.extend(rules.links());
    }
    if rules.inactive.iter().any(|(name, _)| name == new) {
        links.extend(activate(run, new).await?);
    }
    link(run, &links).await?;
    validate(run, links).await
}

/// Builds the inactive foreign keys that have waited for the name of their table, and gives their links.
async fn activate(run: &mut Run, name: &str) -> Result<Links> {
    let mut table = Alteration::of(run.table(name).await?)?;
    let keys = table.rules.inactive.extract_if(.., |(original, _)| original == name);
    table.rules.constraints.extend(keys.map(|(_, key)| Constraint { id: rand::random(), ..key }));
    table.change_table(run).await
}

pub(super) fn follow(rules: &mut Rules, old: &str, new: &str) {
    rules.references(old).for_each(|key| new.clone_into(&mut key.parent));
    rules
        .defaults
        .values_mut()
        .for_each(|default| *default = default.replace(&next_value(old), &next_value(new)));
    let owner = rules.sequence.iter_mut().flat_map(|sequence| &mut sequence.owner).map(|(table, _)| table);
    let names =
        rules.referrers.iter_mut().map(|referrer| &mut referrer.child).chain(owner).chain([&mut rules.table]);
    names.filter(|name| *name == old).for_each(|name| new.clone_into(name));
}
