//! One run of a statement: finds its tables, and binds its queries.
//!
//! | File | What it holds |
//! |---|---|
//! | `timestamp.rs` | chooses the timestamp at which it reads |
//! | `execution.rs` | optimizes and executes its plans |
//! | `locking.rs` | locks the rows that it has found |
//! | `caller.rs` | what it knows of its session |
//! | `system_tables.rs` | the tables that a worker writes with its own rights |

pub(crate) mod caller;
mod execution;
mod locking;
pub(crate) mod system_tables;
mod timestamp;

pub(crate) use crate::catalog::resolved::{Relation, no_relation};

use crate::arrays::Row;
use crate::binder::locking::Place;
use crate::binder::{Environment, Planned, Purpose};
use crate::catalog::resolved::{self, Resolved};
use crate::catalog::{self, SessionObjects, enums};
use crate::effects::Actor;
use crate::engine::Engine;
use crate::error::{Failure, Result, read_only, refuse_if, too_complex};
use crate::fast_path::plans;
use crate::limits::{ESTIMATE_TIMEOUT, RELATIONS_MAX};
use crate::locks::Locker;
use crate::parameters::Parameters;
use crate::read::Reading;
use crate::settings::Settings;
use crate::syntax::references;
use crate::table::Table;
use crate::view::View;
use caller::Caller;
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::Query;
use ebla_client::{Client, Hlc, Reason, v1};
use ebla_feed::{Feed, Kind};
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::Volatility;
use ebla_schema::Type;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

pub(crate) struct Run {
    pub(crate) engine: Arc<Engine>,
    pub(crate) reading: Arc<Reading>,
    /// How far in the past it reads, unless it has a timestamp.
    pub(crate) ago_ms: u64,
    pub(crate) relations: Resolved,
    /// All tables that the caller may know, once a view or the catalog has needed them.
    pub(crate) listed: Option<Vec<v1::TableSummary>>,
    /// It has relations once a query has needed them.
    pub(crate) catalog: Arc<ebla_pgtypes::objects::Catalog>,
    /// Those that its queries of the catalog need.
    pub(crate) session: SessionObjects,
    pub(crate) parameters: Parameters,
    /// None outside of a session.
    pub(crate) caller: Option<Caller>,
    /// None for a statement that does not run.
    pub(crate) locker: Option<Locker>,
    /// The results of its locking queries.
    pub(crate) locked: BTreeMap<Place, Vec<Row>>,
    /// Whether it is an `UPDATE` or `DELETE` that evaluates changed rows again.
    pub(crate) rechecks: bool,
    /// Whether its definitions go into a draft, and not to the masters at once.
    pub(crate) drafts: bool,
    /// That of its transaction, if all reads of that have one timestamp.
    pub(crate) snapshot: Option<Arc<OnceLock<Hlc>>>,
}

impl Run {
    pub(crate) fn new(engine: &Arc<Engine>, client: Client, settings: Settings) -> Self {
        Self::of(engine, Arc::new(Reading::new(client, &engine.feeds, settings)))
    }

    pub(crate) fn of(engine: &Arc<Engine>, reading: Arc<Reading>) -> Self {
        let cached = reading
            .fast_path
            .iter()
            .map(|path| Arc::clone(&path.table))
            .chain(reading.table_parameter.clone());
        let relations = cached.map(|table| (table.name.clone(), Ok(Relation::Table(table)))).collect();
        Self {
            engine: Arc::clone(engine),
            reading,
            ago_ms: 0,
            relations,
            listed: None,
            catalog: catalog::load::catalog(None),
            session: SessionObjects::default(),
            parameters: Parameters::default(),
            caller: None,
            locker: None,
            locked: BTreeMap::new(),
            rechecks: false,
            drafts: false,
            snapshot: None,
        }
    }

    /// What the binder may know of it now.
    pub(crate) fn environment(&self) -> Environment<'_> {
        Environment {
            relations: &self.relations,
            listed: self.listed.as_deref().unwrap_or_default(),
            session: &self.session,
            parameters: &self.parameters,
            settings: &self.reading.settings,
            context: self.context(),
            locked: &self.locked,
            rechecks: self.rechecks,
        }
    }

    /// The feed of this name, also if the caller may not know its table.
    async fn feed(&self, name: &str) -> Result<Option<Feed>> {
        match self.engine.feeds.named(name).await {
            Err(error) if error.reason() == Reason::FeedNotFound => Ok(None),
            // The transaction may have dropped it.
            Ok(feed) if self.reading.uncommitted.draft.has(&feed.table.name) => {
                let mut kept = self
                    .reading
                    .uncommitted
                    .draft
                    .outcomes()
                    .filter_map(|(_, table)| table)
                    .flat_map(Feed::all);
                Ok(kept.any(|kept| kept.spec.id == feed.spec.id && kept.is_called(name)).then_some(feed))
            }
            feed => Ok(Some(feed?)),
        }
    }

    /// A materialized view has rights of its own, under its name.
    async fn materialized(&self, name: &str) -> Result<Option<Relation>> {
        let Some(feed) = self.feed(name).await?.filter(|feed| feed.spec.sink == Kind::View) else {
            let mut drafted =
                self.reading.uncommitted.draft.outcomes().filter_map(|(_, table)| table).flat_map(Feed::all);
            let is_unbuilt = drafted.any(|feed| feed.spec.sink == Kind::View && feed.is_called(name));
            return refuse_if(is_unbuilt, "before COMMIT, a read of a new materialized view").map(|()| None);
        };
        self.reading.client.check_read(name, &KeyRange::all(), false).await?;
        Ok(Some(Relation::Materialized(Box::new(feed))))
    }

    /// The materialized views that it has found.
    pub(crate) fn views(&self) -> Vec<&Feed> {
        self.relations
            .values()
            .flatten()
            .filter_map(
                |relation| if let Relation::Materialized(feed) = relation { Some(&**feed) } else { None },
            )
            .collect()
    }

    pub(crate) async fn listed(&mut self) -> Result<&[v1::TableSummary]> {
        if self.listed.is_none() {
            let listed = self.listed.insert(self.reading.client.admin().list_tables().await?);
            self.reading.uncommitted.draft.show_in(listed);
        }
        Ok(self.listed.as_deref().unwrap_or_default())
    }

    pub(crate) async fn view(&mut self, name: &str) -> Result<Option<View>> {
        Ok(View::all(self.listed().await?).find(|view| view.name == name))
    }

    /// A user's table or view.
    pub(crate) async fn relation(&mut self, name: &str) -> Result<Relation> {
        if let Some(known) = self.relations.get(name) {
            return known.clone();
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
                table => table.map(|table| Relation::Table(self.reading.confined(table))),
            },
            Err(Failure(error))
                if matches!(
                    error.reason(),
                    Reason::TableNotFound | Reason::BadRequest | Reason::PermissionDenied
                ) =>
            {
                let missing = if error.reason() == Reason::PermissionDenied {
                    Failure(error)
                } else {
                    no_relation(name)
                };
                // A dashboard reads its view without the masters.
                let is_materialized = self
                    .reading
                    .feeds
                    .known()
                    .iter()
                    .any(|feed| feed.spec.sink == Kind::View && feed.name() == name)
                    && self.feed(name).await?.is_some();
                match if is_materialized { None } else { self.view(name).await? } {
                    None if missing.0.reason() != Reason::PermissionDenied => {
                        self.materialized(name).await?.ok_or(missing)
                    }
                    view => view.map(Box::new).map(Relation::View).ok_or(missing),
                }
            }
            Err(failure) => return Err(failure),
        };
        self.relations.insert(name.to_owned(), found.clone());
        found
    }

    /// Finds everything that a query reads, also through views.
    async fn resolve(&mut self, query: &Query) -> Result<()> {
        let (mut open, mut names) = (references(query)?, 0);
        let mut needs_relations = self.parameters.types.iter().any(catalog::load::names_relations);
        while let Some(reference) = open.pop() {
            names += 1;
            if names > RELATIONS_MAX {
                return Err(too_complex(format!("{RELATIONS_MAX} tables")));
            }
            let name = reference.table();
            if catalog::has(&reference) {
                needs_relations |= catalog::lists_relations(&reference);
                self.copy_session_objects(name);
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
            self.tables().flat_map(|table| &table.columns).any(|it| catalog::load::names_relations(&it.kind));
        if needs_relations && self.catalog.relations.is_none() {
            self.catalog = match self.reading.settings.searches_public() {
                true => catalog::load::catalog(Some(self.listed().await?)),
                false => catalog::load::qualified_catalog(self.listed().await?),
            };
        }
        Ok(())
    }

    /// Copies those that a table of the catalog shows.
    fn copy_session_objects(&mut self, table: &str) {
        self.session.has_temporary = self.reading.uncommitted.draft.has_temporary();
        match (table, &self.caller) {
            ("pg_cursors", Some(caller)) => self.session.cursors = caller.cursors.facts(),
            ("pg_stat_activity", Some(caller)) => {
                let seen = self.engine.activities.seen_by(&caller.backend);
                self.session.activities = seen.iter().map(|it| it.facts()).collect();
            }
            _ => {}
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
        if self.parameters.types.iter().any(catalog::load::names_relations) {
            self.catalog = catalog::load::catalog(Some(self.listed().await?));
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

    /// The stored tables that it has found.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        resolved::tables(&self.relations)
    }

    /// Sizes only improve the plan of a join, so a failure is no error.
    async fn estimate_sizes(&mut self) {
        let admin = self.reading.client.with_timeout(ESTIMATE_TIMEOUT).admin();
        let admin = &admin;
        let estimates = self.relations.values_mut().flatten().map(|relation| async move {
            let Relation::Table(table) = relation else { return };
            if table.rows_estimate.is_some() {
                return;
            }
            let Ok(described) = admin.describe_table(&table.name).await else { return };
            Arc::make_mut(table).rows_estimate = described
                .table
                .and_then(|summary| table.rules.rows_among(summary.rows_estimate).try_into().ok());
        });
        futures::future::join_all(estimates.collect::<Vec<_>>()).await;
    }

    /// The plan of a query that is only described.
    pub(crate) fn describe<'a>(
        &'a mut self,
        query: &'a Query,
        purpose: Purpose<'a>,
    ) -> BoxFuture<'a, Result<Planned>> {
        Box::pin(async move {
            self.resolve(query).await?;
            let planned = plans::bind(self, query, purpose)?;
            self.parameters.types.clone_from(&planned.parameters);
            Ok(planned)
        })
    }

    /// The plan of a query that will run. Its locking queries run now.
    pub(crate) fn plan<'a>(
        &'a mut self,
        query: &'a Query,
        purpose: Purpose<'a>,
    ) -> BoxFuture<'a, Result<Planned>> {
        Box::pin(async move {
            self.resolve(query).await?;
            let may_join = self.tables().chain(&self.reading.table_parameter).count() > 1;
            if may_join && self.tables().all(|table| table.rows_estimate.is_none()) {
                self.estimate_sizes().await;
            }
            let mut defers_time = self.may_defer_time(purpose);
            loop {
                if !defers_time {
                    Box::pin(self.choose_time()).await?;
                }
                let planned = plans::bind(self, query, purpose)?;
                if defers_time && planned.volatility != Volatility::Immutable {
                    defers_time = false;
                    continue;
                }
                let (Some(locking), Some(_)) = (&planned.locking, &self.locker) else { return Ok(planned) };
                self.check_writable()?;
                let rows = self.locked_rows(locking).await?;
                self.locked.insert(locking.place, rows);
            }
        })
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.ago_ms > 0 { Err(read_only()) } else { self.reading.check_writable() }
    }

    /// What runs the effects of its functions.
    pub(crate) fn actor(&self) -> Option<Actor> {
        let (backend, idle) =
            (Arc::clone(&self.caller.as_ref()?.backend), self.locker.as_ref().map(|it| it.idle.clone()));
        Some(Actor {
            engine: Arc::clone(&self.engine),
            reading: Arc::clone(&self.reading),
            backend,
            idle,
            snapshot: self.snapshot.clone(),
        })
    }

    /// What functions know of the session and the statement. The time is provisional until its tables have a timestamp.
    pub(crate) fn context(&self) -> Arc<ebla_pgtypes::Context> {
        let at = self.reading.at();
        let us = self.time_ms() * 1_000;
        let context = match &self.caller {
            Some(caller) if at == Hlc::MIN && self.tables().next().is_some() => {
                caller.describing().context(&self.reading.settings, us)
            }
            Some(caller) => caller.context(&self.reading.settings, us),
            None => ebla_pgtypes::Context {
                transaction_us: Some(us),
                statement_us: Some(us),
                interrupt: crate::governor::interrupt(),
                ..Default::default()
            },
        };
        let effects = self
            .reading
            .fast_path
            .is_none()
            .then(|| self.actor())
            .flatten()
            .map(|actor| Arc::new(actor) as _);
        Arc::new(ebla_pgtypes::Context { effects, catalog: Arc::clone(&self.catalog), ..context })
    }
}

pub(crate) fn references(query: &Query) -> Result<Vec<TableReference>> {
    let mut references = references::tables(query)?;
    references.extend(catalog::load::is_implied(query).then(|| TableReference::bare("pg_class")));
    Ok(references)
}
