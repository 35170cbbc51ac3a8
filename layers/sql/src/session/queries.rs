//! Queries.

use super::Session;
use super::prepared::{Prepared, plan_column};
use crate::bind::write::Kind;
use crate::bind::{Planned, Purpose};
use crate::error::Result;
use crate::expr::trees::runs_effects;
use crate::limits::FAST_ROWS_MAX;
use crate::parse::{Command, writes};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::transaction::locks::Locker;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast::Query;
use ebla_pgtypes::Volatility;
use ebla_schema::Datum;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;

impl Session {
    /// A query that chooses its own timestamp starts again if a table is rewritten before its first row.
    pub(super) fn may_restart(&self, command: &Command) -> bool {
        let has_time =
            self.state.snapshot().is_some() || self.state.settings().at().max(self.current.ago_ms) > 0;
        command.query().is_some() && !has_time && self.current.page.is_none()
    }

    pub(super) async fn select(&self, prepared: &Prepared, query: &Query, locker: &Locker) -> Result<Answer> {
        let command = prepared.statement.command();
        let mut run = self.begin_with(locker);
        let planned = run.plan(query, Purpose::Result).await?;
        run.ensure_snapshot().await?;
        let answer = match self.current.page.clone() {
            Some(page) => return page.read(&run, planned).await,
            None if let Some(path) = &self.current.fast_path => {
                let rows = run.collect(planned.plan).await?;
                path.confirm(&self.client, 0).await?;
                if path.reports_timestamp {
                    Box::pin(run.choose_time()).await?;
                }
                Answer::of("SELECT", planned.columns, rows)
            }
            // Constants need no optimizer.
            None if let Some(rows) = planned.constant_rows() => Answer::of("SELECT", planned.columns, rows),
            None if planned.volatility == Volatility::Volatile && runs_effects(&planned.plan) => {
                return prepared.check_columns(Box::pin(with_effects(run, planned, command)).await?);
            }
            None => {
                let mut batches = run.stream(planned.plan).await?;
                let is_repeatable = planned.volatility != Volatility::Volatile && self.may_restart(command);
                if is_repeatable && run.tables().next().is_some() {
                    batches = held_back(batches).await?;
                }
                Answer::streaming(planned.columns, batches)
            }
        };
        prepared.check_columns(answer.with_context(run.context()).with_statistics(&run.reading))
    }

    pub(super) async fn explain(&self, query: &Query, analyzes: bool, locker: &Locker) -> Result<Answer> {
        let mut run = Run { locker: analyzes.then(|| locker.clone()), ..self.begin() };
        let plan = run.plan(query, Purpose::Result).await?.plan;
        run.ensure_snapshot().await?;
        Ok(explained(&run, &run.explain(plan, analyzes, usize::MAX).await?))
    }

    /// Shows how a write finds its rows. It takes no lock.
    pub(super) async fn explain_write(&self, parsed: &writes::Write) -> Result<Answer> {
        let mut run = Run { locker: None, ..self.begin() };
        let write = run.bind_write(parsed, self.state.transaction.is_some()).await?;
        let plan = run.ready(&write.source).await?;
        run.ensure_snapshot().await?;
        let mut text = format!(
            "{}: table={}",
            if matches!(write.kind, Kind::Delete { .. }) { "Delete" } else { "Update" },
            write.target.0.title()
        );
        text.extend(run.explain(plan, false, FAST_ROWS_MAX).await?.lines().flat_map(|line| ["\n  ", line]));
        Ok(explained(&run, &text))
    }
}

fn explained(run: &Run, text: &str) -> Answer {
    let lines = text.lines().map(|line| vec![Datum::Text(line.to_owned().into())]).collect();
    Answer::of("EXPLAIN", [plan_column()], lines).with_statistics(&run.reading)
}

/// Reads the first batch. After an error in it, the query can still run again.
async fn held_back(batches: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
    let (schema, mut rest) = (batches.schema(), batches.fuse());
    let first = stream::iter(rest.try_next().await?.map(Ok));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, first.chain(rest))))
}

/// A query with effects computes a row when its caller asks for it. A cursor `WITH HOLD` has all of them within its transaction.
async fn with_effects(run: Run, planned: Planned, command: &Command) -> Result<Answer> {
    let (Planned { plan, columns, .. }, context, reading) =
        (planned, run.context(), Arc::clone(&run.reading));
    let answer = match command {
        Command::Declare(cursor, _) if cursor.is_holdable => {
            Answer::of("SELECT", columns, run.collect(plan).await?)
        }
        Command::Declare(..) => {
            let schema = Arc::clone(plan.schema().inner());
            let batches = stream::once(async move { run.stream(plan).await }).try_flatten();
            Answer::streaming(columns, Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
        }
        _ => Answer::streaming(columns, run.stream(plan).await?),
    };
    Ok(answer.on_demand().with_context(context).with_statistics(&reading))
}
