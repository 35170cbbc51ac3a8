//! One run of a statement: finds its tables, chooses its timestamp, and executes its plans.

use crate::arrays::{Row, rows};
use crate::binder::{Planned, Purpose, bind};
use crate::catalog;
use crate::derived::index::Index;
use crate::derived::materialized::Materialized;
use crate::engine::Engine;
use crate::error::{Failure, Result, bad_query, too_complex};
use crate::governor::batching::Batching;
use crate::governor::guard::guarded;
use crate::limits::{ESTIMATE_TIMEOUT, GETS_AT_ONCE, INDEX_LAG_MS, RELATIONS_MAX, SNAPSHOT_TIMEOUT};
use crate::parameters::Parameters;
use crate::pushdown::{push_down, sees_order};
use crate::read::{AnyOrder, Reading, guard_limits};
use crate::settings::{BOUNDED, FRESH, Settings};
use crate::syntax::references;
use crate::table::Table;
use crate::transaction::Caller;
use crate::view::View;
use chrono::DateTime;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::sql::sqlparser::ast::Query;
use ebla_client::{Client, Hlc, Reason, v1};
use ebla_feed::{Feed, Generation, Kind};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::wall_ms;
use futures::future::{BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a name in `FROM` stands for.
#[derive(Clone)]
pub(crate) enum Relation {
    Table(Arc<Table>),
    View(Box<View>),
    Materialized(Box<Feed>),
}

/// A physical plan, with its memory and temporary files.
struct Executable {
    plan: Arc<dyn ExecutionPlan>,
    task: Arc<TaskContext>,
    batching: Arc<Batching>,
}

pub(crate) struct Run {
    pub(crate) engine: Arc<Engine>,
    pub(crate) reading: Arc<Reading>,
    /// How far in the past it reads, unless it has a timestamp.
    pub(crate) ago_ms: u64,
    /// Errors wait for the binder, which knows their place in the text.
    pub(crate) relations: BTreeMap<String, Result<Relation>>,
    /// All tables that the caller may know, once a view or the catalog has needed them.
    pub(crate) listed: Option<Vec<v1::TableSummary>>,
    /// It has relations once a query has needed them.
    pub(crate) catalog: Arc<ebla_pgtypes::objects::Catalog>,
    pub(crate) parameters: Parameters,
    /// None for a stored query, which must not depend on a session.
    pub(crate) caller: Option<Caller>,
}

pub(crate) fn no_relation(name: impl std::fmt::Display) -> Failure {
    bad_query("42P01", format!("there is no table or view \"{name}\": see `ebla table list`"))
}

impl Run {
    pub(crate) fn new(engine: &Arc<Engine>, client: Client, settings: Settings) -> Self {
        Self::of(engine, Arc::new(Reading::new(client, &engine.feeds, settings)))
    }

    pub(crate) fn of(engine: &Arc<Engine>, reading: Arc<Reading>) -> Self {
        Self {
            engine: Arc::clone(engine),
            reading,
            ago_ms: 0,
            relations: BTreeMap::new(),
            listed: None,
            catalog: catalog::load::catalog(None),
            parameters: Parameters::default(),
            caller: None,
        }
    }

    /// Plans the stored query of a feed. Its table may have been restored under another name.
    pub(crate) fn plan_on(&self, table: &Arc<Table>, query: Query, purpose: Purpose<'_>) -> Result<Planned> {
        let relations = references(&query)?
            .iter()
            .map(|name| (name.table().to_owned(), Ok(Relation::Table(Arc::clone(table)))))
            .collect();
        bind(&Self { relations, ..Self::of(&self.engine, Arc::clone(&self.reading)) }, &query, purpose)
    }

    /// The feed of this name, also if the caller may not know its table.
    async fn feed(&self, name: &str) -> Result<Option<Feed>> {
        match self.engine.feeds.named(name).await {
            Err(error) if error.reason() == Reason::FeedNotFound => Ok(None),
            feed => Ok(Some(feed?)),
        }
    }

    /// Whether a view or a feed has this name.
    pub(crate) async fn is_taken(&mut self, name: &str) -> Result<bool> {
        Ok(self.view(name).await?.is_some() || self.feed(name).await?.is_some())
    }

    /// A materialized view has rights of its own, under its name.
    async fn materialized(&self, name: &str) -> Result<Option<Relation>> {
        let Some(feed) = self.feed(name).await?.filter(|feed| feed.spec.sink == Kind::View) else {
            return Ok(None);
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
            self.listed = Some(self.reading.client.admin().list_tables().await?);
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
        let found = match self.reading.client.current_table(name).await {
            Ok(table) => Table::of(table).map(|table| Relation::Table(Arc::new(table))),
            Err(error)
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
            Err(error) => return Err(Failure(error)),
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
            } else {
                match self.relation(name).await {
                    Ok(Relation::View(view)) => open.extend(references(&*view.query()?)?),
                    Err(failure) if !self.relations.contains_key(name) => return Err(failure),
                    Ok(Relation::Table(_) | Relation::Materialized(_)) | Err(_) => {}
                }
            }
        }
        needs_relations |=
            self.tables().flat_map(|table| &table.columns).any(|it| catalog::load::names_relations(&it.kind));
        if needs_relations && self.catalog.relations.is_none() {
            self.catalog = catalog::load::catalog(Some(self.listed().await?));
        }
        Ok(())
    }

    /// Reads the values of all parameters, also of those that the statement does not use.
    pub(crate) async fn check_parameters(mut self) -> Result<()> {
        if self.parameters.types.iter().any(catalog::load::names_relations) {
            self.catalog = catalog::load::catalog(Some(self.listed().await?));
        }
        let context = self.context();
        (0..self.parameters.values.len())
            .try_for_each(|index| self.parameters.value(index, &context).map(drop))
    }

    /// The stored tables that it has found.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.relations
            .values()
            .flatten()
            .filter_map(|relation| if let Relation::Table(table) = relation { Some(table) } else { None })
    }

    /// Sizes only improve the plan of a join, so a failure is no error.
    async fn estimate_sizes(&mut self) {
        let admin = self.reading.client.with_timeout(ESTIMATE_TIMEOUT).admin();
        let admin = &admin;
        let estimates = self.relations.values_mut().flatten().map(|relation| async move {
            let Relation::Table(table) = relation else { return };
            let Ok(described) = admin.describe_table(&table.name).await else { return };
            Arc::make_mut(table).rows_estimate =
                described.table.and_then(|summary| summary.rows_estimate.try_into().ok());
        });
        futures::future::join_all(estimates.collect::<Vec<_>>()).await;
    }

    /// Chooses a timestamp that is above every acknowledged write of its tables, unless it has one.
    async fn choose_time(&self) -> Result<()> {
        if self.reading.at() == Hlc::MIN {
            let of_views = self.time_of_views().await?;
            let times: Vec<_> = self.tables().map(|table| self.reading.client.now(&table.name)).collect();
            let past = |now: Hlc| {
                if self.ago_ms == 0 { now } else { Hlc::new(now.ms().saturating_sub(self.ago_ms), u16::MAX) }
            };
            let latest = try_join_all(times).await?.into_iter().chain(of_views).max();
            self.reading.summary().ts = latest.map_or(0, |now| past(now).min(self.bounded(now)).0);
        }
        Ok(())
    }

    /// The timestamp for a transaction that begins with this statement. If that has no table, any may follow.
    pub(crate) async fn snapshot_time(&self) -> Result<Hlc> {
        self.choose_time().await?;
        if self.reading.at() > Hlc::MIN || self.reading.settings.is_on(BOUNDED) {
            return Ok(self.reading.at());
        }
        // The transaction may never read a table that is unavailable. Its next statement chooses then.
        let latest = tokio::time::timeout(SNAPSHOT_TIMEOUT, self.time_of_all_tables()).await;
        Ok(latest.ok().and_then(Result::ok).unwrap_or(Hlc::MIN))
    }

    async fn time_of_all_tables(&self) -> Result<Hlc> {
        let client = &self.reading.client;
        let listed = client.admin().list_tables().await?;
        let times: Vec<_> =
            listed.iter().flat_map(|it| &it.table).map(|table| client.now(&table.name)).collect();
        let times: Vec<_> = stream::iter(times).buffer_unordered(GETS_AT_ONCE).try_collect().await?;
        Ok(times.into_iter().max().unwrap_or(Hlc::MIN))
    }

    /// A timestamp above the last steps of its materialized views.
    async fn time_of_views(&self) -> Result<Option<Hlc>> {
        let (Reading { client, feeds, settings, .. }, mut latest) = (&*self.reading, None);
        for view in self.views() {
            if Materialized::is_deferred(self, view) {
                latest = latest.max(Some(feeds.client().await?.now(&view.table.name).await?));
                continue;
            }
            let (_, read_at) = if settings.is_on(FRESH) {
                // It ends before the statement does, and says why.
                feeds
                    .reach(
                        client,
                        view,
                        feeds.client().await?.now(&view.table.name).await?,
                        settings.timeout().mul_f64(0.8),
                    )
                    .await?
            } else {
                feeds.parts_or_last(view, None).await?
            };
            latest = latest.max(Some(read_at));
        }
        Ok(latest)
    }

    /// The lowest checkpoint of its tables' indexes, if it is to read there.
    fn bounded(&self, now: Hlc) -> Hlc {
        let (parts, _) = self.engine.feeds.recent_parts();
        let indexes = self
            .tables()
            .filter(|_| self.reading.settings.is_on(BOUNDED))
            .flat_map(|table| Index::all(table));
        let checkpoints =
            indexes.filter_map(|(feed, _)| Some(Generation::serving(&feed, &parts)?.checkpoint()));
        checkpoints.filter(|checkpoint| now.ms() < checkpoint.ms() + INDEX_LAG_MS).min().unwrap_or(Hlc::MAX)
    }

    /// The plan of a query that is only described.
    pub(crate) fn describe<'a>(
        &'a mut self,
        query: &'a Query,
        purpose: Purpose<'a>,
    ) -> BoxFuture<'a, Result<Planned>> {
        Box::pin(async move {
            self.resolve(query).await?;
            let planned = bind(self, query, purpose)?;
            self.parameters.types.clone_from(&planned.parameters);
            Ok(planned)
        })
    }

    /// The plan of a query that will run.
    pub(crate) fn plan<'a>(
        &'a mut self,
        query: &'a Query,
        purpose: Purpose<'a>,
    ) -> BoxFuture<'a, Result<Planned>> {
        Box::pin(async move {
            self.resolve(query).await?;
            if self.tables().count() > 1 && self.tables().all(|table| table.rows_estimate.is_none()) {
                self.estimate_sizes().await;
            }
            self.choose_time().await?;
            bind(self, query, purpose)
        })
    }

    /// What functions know of the session and the statement. The time is provisional until its tables have a timestamp.
    pub(crate) fn context(&self) -> Arc<ebla_pgtypes::Context> {
        let at = self.reading.at();
        let ms = if at == Hlc::MIN { wall_ms().saturating_sub(self.ago_ms) } else { at.ms() };
        let us = ms.cast_signed() * 1_000;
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
        Arc::new(ebla_pgtypes::Context { catalog: Arc::clone(&self.catalog), ..context })
    }

    /// The engine's state, in which `now()` is the timestamp.
    pub(crate) fn state(&self, is_parallel: bool) -> SessionState {
        let (mut state, at) = (self.engine.state(is_parallel).clone(), self.reading.at());
        state.mark_start_execution();
        let ms = if at == Hlc::MIN { wall_ms().saturating_sub(self.ago_ms) } else { at.ms() };
        state.execution_props_mut().query_execution_start_time =
            DateTime::from_timestamp_millis(ms.cast_signed());
        state
    }

    pub(crate) fn optimize(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        Ok(self.state(false).optimize(&crate::subqueries::plan(plan.clone())?)?)
    }

    fn physical<'a>(
        &'a self,
        plan: &'a LogicalPlan,
        batching: Option<Arc<Batching>>,
    ) -> BoxFuture<'a, Result<Executable>> {
        Box::pin(async move {
            let plan = self.optimize(plan)?;
            let plan = if self.reading.pushes_down { push_down(plan)? } else { plan };
            let plan = crate::optimizer::finish(plan)?;
            // A serial plan keeps the order of the keys.
            let is_parallel = plan.exists(|node| {
                Ok(matches!(node, LogicalPlan::Join(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)))
            })?;
            let holds_rows = is_parallel
                || plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(sort) if sort.fetch.is_none())))?;
            let is_parallel = is_parallel && !crate::optimizer::must_be_serial(&plan);
            let mut state = self.state(is_parallel);
            let batching = batching.map_or_else(|| Batching::of(&plan, self.engine.query_bytes), Ok)?;
            if batching.rows != state.config().batch_size() {
                *state.config_mut() = state.config().clone().with_batch_size(batching.rows);
            }
            if is_parallel && !plan.exists(|node| Ok(sees_order(node)))? {
                state.config_mut().set_extension(Arc::new(AnyOrder));
            }
            let is_encrypted = self.tables().any(|table| table.is_encrypted())
                || self.views().iter().any(|view| view.table.spec.is_some_and(|spec| spec.encrypted));
            let task = self.engine.task(&state, holds_rows && !is_encrypted)?;
            let plan = guard_limits(state.query_planner().create_physical_plan(&plan, &state).await?)?;
            Ok(Executable { plan: guarded(plan, &batching)?, task, batching })
        })
    }

    /// Runs a plan up to its first batch. It starts again if it needs shorter batches.
    async fn start(&self, plan: LogicalPlan) -> Result<(Executable, SendableRecordBatchStream)> {
        let mut batching = None;
        loop {
            let attempt = self.physical(&plan, batching).await?;
            let batches = execute_stream(Arc::clone(&attempt.plan), Arc::clone(&attempt.task))?;
            let (schema, mut batches) = (
                batches.schema(),
                batches.try_filter(|batch| std::future::ready(batch.num_rows() > 0)).fuse(),
            );
            let first = batches.next().await;
            batching = attempt.batching.retry();
            if batching.is_none() {
                let batches = RecordBatchStreamAdapter::new(schema, stream::iter(first).chain(batches));
                return Ok((attempt, Box::pin(batches)));
            }
        }
    }

    pub(crate) async fn stream(&self, plan: LogicalPlan) -> Result<SendableRecordBatchStream> {
        Ok(self.start(plan).await?.1)
    }

    /// All rows of a plan. They count against the statement's memory.
    pub(crate) async fn collect(&self, plan: LogicalPlan) -> Result<Vec<Row>> {
        let (Executable { task, .. }, mut batches) = self.start(plan).await?;
        let (memory, mut all) = (MemoryConsumer::new("result").register(task.memory_pool()), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            for column in batch.columns() {
                memory.try_grow(column.to_data().get_slice_memory_size()?)?;
            }
            all.extend(rows(batch.columns(), batch.num_rows())?);
        }
        Ok(all)
    }

    /// The text of `EXPLAIN`.
    pub(crate) async fn explain(&self, plan: LogicalPlan, analyzes: bool) -> Result<String> {
        if !analyzes {
            let plan = self.physical(&plan, None).await?.plan;
            return Ok(DisplayableExecutionPlan::new(&*plan).indent(false).to_string());
        }
        let (Executable { plan, .. }, mut batches) = self.start(plan).await?;
        while batches.try_next().await?.is_some() {}
        let v1::QuerySummary { rows_read, rows_sent, notes, .. } = self.reading.summary().clone();
        let notes: String = notes.iter().flat_map(|note| ["\nNote: ", note]).collect();
        Ok(format!(
            "{}Tablets: rows_read={rows_read}, rows_sent={rows_sent}{notes}",
            DisplayableExecutionPlan::with_metrics(&*plan).indent(false)
        ))
    }
}

pub(crate) fn references(query: &Query) -> Result<Vec<TableReference>> {
    let mut references = references::tables(query)?;
    references.extend(catalog::load::is_implied(query).then(|| TableReference::bare("pg_class")));
    Ok(references)
}
