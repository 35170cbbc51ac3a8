//! Fetches what a statement names: from its transaction's draft, the servers and the masters.

use super::databases::record;
use super::read::Reading;
use super::transaction::draft::missing;
use super::{Relation, Run, no_relation};
use crate::catalog::enums;
use crate::catalog::record::is_committing;
use crate::catalog::system::{self, dump};
use crate::catalog::table::Table;
use crate::catalog::view::View;
use crate::error::{Cause, Result, at_most, incomplete_dump, refuse_if, unsupported};
use crate::expr::parameters::Parameters;
use crate::governor::lock;
use crate::limits::{PENDING_POLL, RELATIONS_MAX};
use crate::parse::references;
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{Query, Visit, With};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Reason, v1};
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::{
    QualifiedName, Rejection, draft_of, is_built_in_namespace, local_name, namespaces_of,
};
use ebla_kernel::range::KeyRange;
use ebla_proto::definition::definitions;
use ebla_proto::error::ApiError;
use ebla_schema::Type;
use std::sync::Arc;

impl Run {
    /// Finds everything that these names stand for, also through views.
    pub(super) async fn resolve(&mut self, mut open: Vec<TableReference>) -> Result<()> {
        let mut names = 0;
        let mut needs_relations = self.parameters.types.iter().any(system::load::names_relations);
        while let Some(reference) = open.pop() {
            names += 1;
            at_most(names, RELATIONS_MAX, "tables")?;
            let name = reference.table();
            if system::has(&reference) {
                needs_relations |= system::lists_relations(&reference);
                self.copy_session_objects(name);
                if name == "pg_sequences" {
                    Box::pin(self.read_last_values()).await?;
                } else if let ("pg_prepared_statements", Some(caller)) = (name, &self.caller) {
                    self.session.statements = caller.statements.facts();
                }
                Box::pin(self.copy_cluster_objects(name)).await?;
            } else if self.reading.fast_path.is_none() || enums::of_tables(&self.relations, name).is_none() {
                match self.relation(name).await {
                    Ok(Relation::View(view)) => open.extend(references(&*view.query()?)?),
                    Err(failure) if !self.relations.contains_key(name) => return Err(failure),
                    Ok(Relation::Table(_) | Relation::Materialized(_)) | Err(_) => {}
                }
            }
        }
        self.refresh_parameter_types().await?;
        needs_relations |=
            self.tables().flat_map(|table| &table.columns).any(|it| system::load::names_relations(&it.kind));
        if needs_relations && self.catalog.relations.is_none() {
            Box::pin(self.load_catalog()).await?;
        }
        Ok(())
    }

    async fn load_catalog(&mut self) -> Result<()> {
        let reading = Arc::clone(&self.reading);
        let rights =
            if reading.settings.is_dump() { Some(reading.client.internal().rights().await?) } else { None };
        let listed = self.listed().await?;
        let placeholders = rights
            .map(|rights| dump::placeholders(listed, &rights, reading.settings.database()))
            .unwrap_or_default();
        self.catalog = system::load::session_catalog(listed, &reading.settings, placeholders);
        Ok(())
    }

    /// A user's table or view.
    pub(crate) async fn relation(&mut self, name: &str) -> Result<Relation> {
        if let Some(known) = self.relations.get(name) {
            return known.clone();
        }
        if local_name(name) == dump::OTHER_TABLES && self.reading.settings.is_dump() {
            return Err(dump::limited_token());
        }
        let found = match self.reading.stored(name).await {
            Ok(table) => match self.reading.decode(table) {
                Ok(table) if table.is_temporary() => {
                    Box::pin(self.check_enums(&table)).await.map(|()| Relation::Table(table))
                }
                Ok(table) if table.rules.is_type && enums::of_tables(&self.relations, name).is_some() => {
                    Err(no_relation(name))
                }
                // The binder looks for other enums in the list.
                Ok(table) if table.rules.is_type => self.listed().await.map(|_| Err(no_relation(name)))?,
                Err(why)
                    if why.error.reason() == Reason::SqlUnsupported && self.reading.settings.is_dump() =>
                {
                    Err(incomplete_dump(name, "is a bucket or a Redis table, which SQL does not show"))
                }
                table => table.map(|table| Relation::Table(self.reading.confined(table))),
            },
            Err(failure) => match failure.error.reason() {
                Reason::PermissionDenied => self.plain_view(name).await?.ok_or(failure),
                Reason::TableNotFound | Reason::BadRequest => match self.plain_view(name).await? {
                    Some(view) => Ok(view),
                    None => self.materialized(name).await?.ok_or_else(|| no_relation(name)),
                },
                _ => return Err(failure),
            },
        };
        self.relations.insert(name.to_owned(), found.clone());
        found
    }

    pub(crate) async fn table(&self, name: &str) -> Result<Arc<Table>> {
        self.reading.decode(self.reading.stored(name).await?)
    }

    /// The same, unless it was dropped outside of SQL.
    pub(crate) async fn table_if_any(&self, name: &str) -> Result<Option<Arc<Table>>> {
        self.table(name)
            .await
            .map(Some)
            .or_else(|failure| if failure.is(Cause::UndefinedTable) { Ok(None) } else { Err(failure) })
    }

    pub(crate) async fn listed(&mut self) -> Result<&[v1::TableSummary]> {
        if self.listed.is_none() {
            let listed =
                self.listed.insert(self.reading.client.admin().list_tables(Default::default()).await?);
            self.reading.uncommitted.draft.show_in(listed);
        }
        Ok(self.listed.as_deref().unwrap_or_default())
    }

    /// At least those of them that have this name, or hold or refer to something of this name.
    pub(crate) async fn listed_about(&mut self, name: &str) -> Result<&[v1::TableSummary]> {
        if self.listed.is_some() {
            return self.listed().await;
        }
        // The name of a key may derive from that of its table.
        let name = local_name(name);
        let word = ebla_feed::control::longest_word(name.strip_suffix("_pkey").unwrap_or(&name));
        let known = match self.mentioning.take().filter(|(known, _)| word.contains(known)) {
            Some(known) => known,
            None => (
                word.to_owned(),
                self.reading.client.admin().list_tables(v1::ListTablesRequest::mentioning(word)).await?,
            ),
        };
        let (_, listed) = self.mentioning.insert(known);
        self.reading.uncommitted.draft.show_in(listed);
        Ok(listed)
    }

    /// The tables of the session's database.
    pub(crate) async fn tables_of_database(&mut self) -> Result<Vec<v1::Table>> {
        let reading = Arc::clone(&self.reading);
        let tables = self.listed().await?.iter().flat_map(|summary| &summary.table);
        Ok(tables
            .filter(|it| QualifiedName::of(&it.name).database == reading.settings.database())
            .cloned()
            .collect())
    }

    /// Whether the database or schema of this stored name exists. The worker asks, because its caller may lack the right.
    pub(crate) async fn has_namespace(&self, name: &str) -> Result<bool> {
        let draft = &self.reading.uncommitted.draft;
        if is_built_in_namespace(name) || draft.named(name).is_some() {
            return Ok(true);
        }
        Ok(!draft.has(name) && record(&self.engine.feeds, name).await?.is_some())
    }

    /// Refuses to delete stored values if the table, its schema or its database is protected.
    pub(crate) async fn check_unprotected(&self, table: &Arc<v1::Table>) -> Result<()> {
        let mut places = vec![Arc::clone(table)];
        let is_private = self.reading.uncommitted.draft.is_temporary(&table.name);
        for name in namespaces_of(&table.name).filter(|it| !is_private && !is_built_in_namespace(it)) {
            places.extend(record(&self.engine.feeds, name).await?);
        }
        let Some(protected) = places.iter().find(|it| definitions(it).is_protected()) else { return Ok(()) };
        Err(Error::from(ApiError::from(Rejection::TableProtected(protected.name.clone()))).into())
    }

    /// Whether a table of this name is among those.
    pub(crate) async fn is_listed(&mut self, name: &str) -> Result<bool> {
        Ok(self
            .listed_about(name)
            .await?
            .iter()
            .flat_map(|summary| &summary.table)
            .any(|table| table.name == name))
    }

    pub(crate) async fn view(&mut self, name: &str) -> Result<Option<View>> {
        Ok(View::all(self.listed().await?).find(|view| view.name == name))
    }

    /// A dashboard reads its materialized view without the masters.
    async fn plain_view(&mut self, name: &str) -> Result<Option<Relation>> {
        let is_known =
            self.reading.feeds.known().iter().any(|it| it.spec.sink == Kind::View && it.name() == name);
        if is_known && self.feed(name).await?.is_some() {
            return Ok(None);
        }
        Ok(self.view(name).await?.map(Box::new).map(Relation::View))
    }

    /// The feed of this name, also if the caller may not know its table.
    async fn feed(&self, name: &str) -> Result<Option<Feed>> {
        match self.engine.feeds.named(name).await {
            Err(error) if error.reason() == Reason::FeedNotFound => Ok(None),
            // The transaction may have dropped it.
            Ok(feed) if self.reading.uncommitted.draft.has(&feed.table.name) => {
                let mut kept = self.reading.uncommitted.draft.tables().flat_map(Feed::all);
                Ok(kept.any(|kept| kept.spec.id == feed.spec.id && kept.is_called(name)).then_some(feed))
            }
            feed => Ok(Some(feed?)),
        }
    }

    /// A materialized view has rights of its own, under its name.
    async fn materialized(&self, name: &str) -> Result<Option<Relation>> {
        let Some(feed) = self.feed(name).await?.filter(|feed| feed.spec.sink == Kind::View) else {
            let mut drafted = self.reading.uncommitted.draft.tables().flat_map(Feed::all);
            let is_unbuilt = drafted.any(|feed| feed.spec.sink == Kind::View && feed.is_called(name));
            return refuse_if(is_unbuilt, "before COMMIT, a read of a new materialized view").map(|()| None);
        };
        self.reading.client.internal().check_read(name, &KeyRange::all(), false).await?;
        Ok(Some(Relation::Materialized(Box::new(feed))))
    }

    /// Copies those that a table of the catalog shows.
    fn copy_session_objects(&mut self, table: &str) {
        self.session.has_temporary = self.reading.uncommitted.draft.has_temporary();
        if let ("pg_cursors", Some(caller)) = (table, &self.caller) {
            self.session.cursors = caller.cursors.facts();
        }
    }

    /// Another session cannot change the copies in a temporary table.
    async fn check_enums(&mut self, table: &Table) -> Result<()> {
        let copies: Vec<_> = table.columns.iter().filter_map(|column| column.kind.enumeration()).collect();
        if !copies.is_empty() {
            let current = enums::all(self.listed().await?);
            refuse_if(
                copies.into_iter().any(|copy| current.get(copy.name()) != Some(copy)),
                "DISCARD TEMP drops it, but a temporary table whose enum another session has changed",
            )?;
        }
        Ok(())
    }

    /// A label may have been added since the statement was prepared.
    async fn refresh_parameter_types(&mut self) -> Result<()> {
        for index in 0..self.parameters.types.len() {
            let Some(old) = self.parameters.types[index].enumeration().cloned() else { continue };
            let current = match enums::of_tables(&self.relations, old.name()).cloned() {
                None => enums::all(Box::pin(self.listed()).await?).remove(old.name()),
                found => found,
            };
            *self.parameters.types[index].element_mut() = Type::Enum(current.unwrap_or(old));
        }
        Ok(())
    }

    /// Reads the values of all parameters, also of those that the statement does not use.
    pub(crate) async fn check_parameters(mut self) -> Result<()> {
        if self.parameters.types.iter().any(system::load::names_relations) {
            Box::pin(self.load_catalog()).await?;
        }
        let context = self.context();
        let check = |all: &Parameters| {
            (0..all.values.len()).try_for_each(|index| all.value(index, &context).map(drop))
        };
        if self.parameters.types.iter().any(|kind| kind.enumeration().is_some())
            && check(&self.parameters).is_err()
        {
            self.refresh_parameter_types().await?;
        }
        check(&self.parameters)
    }
}

impl Reading {
    /// A table as the transaction sees it. It waits for a commit that is changing it.
    pub(crate) async fn stored(&self, name: &str) -> Result<Arc<v1::Table>> {
        let draft = &self.uncommitted.draft;
        match draft.tables().find(|table| table.name == name) {
            Some(wanted) if draft.is_temporary(name) => {
                self.check_hides_nothing(name).await.map(|()| Arc::clone(wanted))
            }
            Some(wanted) => Ok(Arc::clone(wanted)),
            None if draft.has(name) || draft_of(name).is_some() => Err(missing(name)),
            None => loop {
                let table = self.client.internal().current_table(name).await?;
                if !is_committing(&table) {
                    break self.confirm_database(Some(&table)).await.map(|()| table);
                }
                tokio::time::sleep(PENDING_POLL).await;
            },
        }
    }

    pub(crate) fn decode(&self, stored: Arc<v1::Table>) -> Result<Arc<Table>> {
        let name = self.uncommitted.draft.stored_name(&stored.name).to_owned();
        lock(&self.table_ids).entry(name.clone()).or_insert(stored.id);
        Ok(Arc::new(Table { name, ..Table::of(stored)? }))
    }

    /// Views and foreign keys find tables by name, so a temporary table must not hide one that another session has created.
    async fn check_hides_nothing(&self, name: &str) -> Result<()> {
        match self.client.internal().current_table(name).await {
            Ok(_) if !self.uncommitted.draft.has(name) => Err(unsupported(format!(
                "DISCARD TEMP drops {name:?}, but a temporary table with the name of a permanent one"
            ))),
            Err(error) if error.reason() != Reason::TableNotFound => Err(error.into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

pub(crate) fn references(query: &Query) -> Result<Vec<TableReference>> {
    references_after(&[], None, query)
}

/// As [`references::tables_after`], with the catalog if a function or a cast needs that.
pub(super) fn references_after(
    outer: &[String],
    with: Option<&With>,
    tree: &impl Visit,
) -> Result<Vec<TableReference>> {
    let mut references = references::tables_after(outer, with, tree)?;
    references.extend(system::load::is_implied(tree).then(|| TableReference::bare("pg_class")));
    Ok(references)
}
