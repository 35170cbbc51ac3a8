//! One run of a statement: finds its tables, chooses its timestamp, and executes its plans.

use crate::arrays::{Row, rows};
use crate::catalog;
use crate::engine::Engine;
use crate::error::{Failure, Result, bad_query, too_complex};
use crate::limits::{ESTIMATE_TIMEOUT, RELATIONS_MAX};
use crate::planner::Planner;
use crate::pushdown::{push_down, sees_order};
use crate::read::{AnyOrder, Reading, guard_limits};
use crate::settings::Settings;
use crate::table::Table;
use crate::view::View;
use chrono::DateTime;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::sql::resolve::resolve_table_references;
use datafusion::sql::sqlparser::ast::{Query, Statement};
use ebla_client::{Hlc, Reason, v1};
use ebla_proto::clock::wall_ms;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, try_join_all};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a name in `FROM` stands for.
#[derive(Clone)]
pub(crate) enum Relation {
    Table(Arc<Table>),
    View(View),
}

/// A physical plan, and its memory and temporary files.
type Executable = (Arc<dyn ExecutionPlan>, Arc<TaskContext>);

pub(crate) struct Run {
    pub(crate) engine: Arc<Engine>,
    pub(crate) reading: Arc<Reading>,
    pub(crate) settings: Settings,
    /// How far in the past it reads, unless it has a timestamp.
    pub(crate) ago_ms: u64,
    /// Errors wait for the planner, which knows their place in the text.
    pub(crate) relations: BTreeMap<String, Result<Relation>>,
    /// All tables that the caller may know, once a view or the catalog has needed them.
    pub(crate) listed: Option<Vec<v1::TableSummary>>,
}

pub(crate) fn no_relation(name: impl std::fmt::Display) -> Failure {
    bad_query("42P01", format!("there is no table or view \"{name}\": see `ebla table list`"))
}

impl Run {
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
                self.view(name).await?.map(Relation::View).ok_or(missing)
            }
            Err(error) => return Err(Failure(error)),
        };
        self.relations.insert(name.to_owned(), found.clone());
        found
    }

    /// Finds everything that a query reads, also through views.
    async fn resolve(&mut self, query: &Query) -> Result<()> {
        let (mut open, mut names) = (references(query)?, 0);
        while let Some(reference) = open.pop() {
            names += 1;
            if names > RELATIONS_MAX {
                return Err(too_complex(format!("{RELATIONS_MAX} tables")));
            }
            let name = reference.table();
            if catalog::has(&reference) {
                self.listed().await?;
            } else if name != crate::planner::SERIES {
                match self.relation(name).await {
                    Ok(Relation::View(view)) => open.extend(references(&*view.query()?)?),
                    Err(failure) if !self.relations.contains_key(name) => return Err(failure),
                    Ok(Relation::Table(_)) | Err(_) => {}
                }
            }
        }
        Ok(())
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
        for relation in self.relations.values_mut().flatten() {
            let Relation::Table(table) = relation else { continue };
            let Ok(described) = admin.describe_table(&table.name).await else { return };
            Arc::make_mut(table).rows_estimate =
                described.table.and_then(|summary| summary.rows_estimate.try_into().ok());
        }
    }

    /// Chooses a timestamp that is above every acknowledged write of its tables, unless it has one.
    async fn choose_time(&self) -> Result<()> {
        if self.reading.at() == Hlc::MIN {
            let times: Vec<_> = self.tables().map(|table| self.reading.client.now(&table.name)).collect();
            let past = |now: Hlc| {
                if self.ago_ms == 0 { now } else { Hlc::new(now.ms().saturating_sub(self.ago_ms), u16::MAX) }
            };
            let latest = try_join_all(times).await?.into_iter().max();
            self.reading.summary().ts = latest.map_or(0, |now| past(now).0);
        }
        Ok(())
    }

    /// The plan of a query that is only described.
    pub(crate) fn describe(&mut self, query: Box<Query>) -> BoxFuture<'_, Result<LogicalPlan>> {
        Box::pin(async move {
            self.resolve(&query).await?;
            Planner::plan(self, *query)
        })
    }

    /// The plan of a query that will run.
    pub(crate) fn plan(&mut self, query: Box<Query>) -> BoxFuture<'_, Result<LogicalPlan>> {
        Box::pin(async move {
            self.resolve(&query).await?;
            if self.tables().count() > 1 && self.tables().all(|table| table.rows_estimate.is_none()) {
                self.estimate_sizes().await;
            }
            self.choose_time().await?;
            Planner::plan(self, *query)
        })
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
        Ok(self.state(false).optimize(plan)?)
    }

    fn physical(&self, plan: LogicalPlan) -> BoxFuture<'_, Result<Executable>> {
        Box::pin(async move {
            let plan = self.optimize(&plan)?;
            let plan = if self.reading.pushes_down { push_down(plan)? } else { plan };
            // A serial plan keeps the order of the keys.
            let is_parallel = plan.exists(|node| {
                Ok(matches!(node, LogicalPlan::Join(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)))
            })?;
            let holds_rows = is_parallel
                || plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(sort) if sort.fetch.is_none())))?;
            let mut state = self.state(is_parallel);
            if is_parallel && !plan.exists(|node| Ok(sees_order(node)))? {
                state.config_mut().set_extension(Arc::new(AnyOrder));
            }
            let task =
                self.engine.task(&state, holds_rows && !self.tables().any(|table| table.is_encrypted()))?;
            Ok((guard_limits(state.query_planner().create_physical_plan(&plan, &state).await?)?, task))
        })
    }

    pub(crate) async fn stream(&self, plan: LogicalPlan) -> Result<SendableRecordBatchStream> {
        let (plan, task) = self.physical(plan).await?;
        Ok(execute_stream(plan, task)?)
    }

    /// All rows of a plan. They count against the statement's memory.
    pub(crate) async fn collect(&self, plan: LogicalPlan) -> Result<Vec<Row>> {
        let (plan, task) = self.physical(plan).await?;
        let (memory, mut all) = (MemoryConsumer::new("result").register(task.memory_pool()), Vec::new());
        let mut batches = execute_stream(plan, task)?;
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
        let (plan, task) = self.physical(plan).await?;
        if !analyzes {
            return Ok(DisplayableExecutionPlan::new(&*plan).indent(false).to_string());
        }
        let mut batches = execute_stream(Arc::clone(&plan), task)?;
        while batches.try_next().await?.is_some() {}
        let v1::QuerySummary { rows_read, rows_sent, .. } = *self.reading.summary();
        Ok(format!(
            "{}Tablets: rows_read={rows_read}, rows_sent={rows_sent}",
            DisplayableExecutionPlan::with_metrics(&*plan).indent(false)
        ))
    }
}

fn references(query: &Query) -> Result<Vec<TableReference>> {
    let statement =
        datafusion::sql::parser::Statement::Statement(Box::new(Statement::Query(Box::new(query.clone()))));
    let mut references = resolve_table_references(&statement, true)?.0;
    references.extend(catalog::tools::is_implied(query).then(|| TableReference::bare("pg_class")));
    Ok(references)
}
