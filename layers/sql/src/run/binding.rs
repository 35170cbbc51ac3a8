//! Gives the binder its relations and its time, and fills the slots of its plans.

use super::Run;
use super::fast_path::plans;
use super::names::{references, references_after};
use crate::bind::locking::LockingQuery;
use crate::bind::source::fill;
use crate::bind::write::defaults::{self, Assigned, Needed};
use crate::bind::write::interleaving::Uses;
use crate::bind::write::with::{self, Part};
use crate::bind::write::{self, Target, Write};
use crate::bind::{Analysis, Planned, Purpose, bind};
use crate::catalog::rules::expressions::first_argument;
use crate::catalog::table::Content;
use crate::error::Result;
use crate::parse::walk::has_expression;
use crate::parse::writes::{self, Compound};
use crate::parse::{Command, folded, table_name};
use datafusion::common::TableReference;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Expr, Query};
use ebla_client::Hlc;
use ebla_pgtypes::Volatility;
use ebla_schema::Column;
use futures::future::BoxFuture;

/// When a statement chooses its timestamp. The binder folds `now()`, so that needs one first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Timing {
    /// It is only described.
    Never,
    First,
    /// At its first read, which saves a call. If it depends on the time after all, its analysis is discarded.
    Deferred,
}

/// Nearly every write that depends on the time has a call without arguments.
fn suggests_time(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if first_argument(call).is_none())
}

/// Only a query for a result takes the fast path, so the key of a generic plan has no purpose.
fn bind_query(run: &Run, query: &Query, purpose: Purpose<'_>) -> Result<Analysis<Planned>> {
    plans::bind(run, query, |env| bind(env, query, purpose))
}

impl Run {
    /// The plan of a query that is only described.
    pub(crate) async fn describe(&mut self, query: &Query, purpose: Purpose<'_>) -> Result<Planned> {
        self.analyze(references(query)?, Timing::Never, move |run| bind_query(run, query, purpose)).await
    }

    /// The plan of a query that will run. Its locking queries run now.
    pub(crate) async fn plan(&mut self, query: &Query, purpose: Purpose<'_>) -> Result<Planned> {
        let timing = if self.may_defer_time() { Timing::Deferred } else { Timing::First };
        let mut planned =
            self.analyze(references(query)?, timing, move |run| bind_query(run, query, purpose)).await?;
        if !planned.locking.is_empty() {
            planned.plan = self.ready(&planned).await?;
        }
        Ok(planned)
    }

    /// As [`write::bind`]. Without a locker, the write is only described.
    pub(crate) async fn bind_write(&mut self, parsed: &writes::Write, locks: bool) -> Result<Write> {
        let (names, defaults) = Box::pin(self.names_of_write(&[], parsed)).await?;
        let reads_time = has_expression(parsed, suggests_time) || has_expression(&defaults, suggests_time);
        let timing = match &self.locker {
            None => Timing::Never,
            _ if reads_time && !self.knows_now() => Timing::First,
            _ if self.may_defer_time() => Timing::Deferred,
            _ if parsed.as_insert().is_some() && parsed.table_names().is_empty() => Timing::Deferred,
            _ => Timing::First,
        };
        let bind = move |run: &Self| plans::bind(run, parsed, |env| write::bind(env, parsed, locks));
        self.analyze(names, timing, bind).await
    }

    /// The same for a statement with writes in `WITH`. Its timestamp suits all parts, and precedes their waits for locks.
    pub(crate) async fn bind_parts(&mut self, compound: &Compound) -> Result<Vec<Part>> {
        let outer: Vec<_> = compound.tables.iter().map(|it| folded(&it.0.alias.name)).collect();
        for place in 0..=outer.len() {
            let names = match compound.tables.get(place).map_or(&compound.main, |it| &it.1) {
                Command::Query(query) => references_after(&outer[..place], None, &**query)?,
                Command::Write(parsed) => Box::pin(self.names_of_write(&outer[..place], parsed)).await?.0,
                // The binder refuses it.
                _ => continue,
            };
            Box::pin(self.resolve(names)).await?;
        }
        let timing = if self.locker.is_some() { Timing::First } else { Timing::Never };
        self.analyze(Vec::new(), timing, move |run| with::bind(&run.environment(), compound)).await
    }

    /// As [`defaults::bind`].
    pub(crate) async fn bind_defaults(
        &mut self,
        given: &[Column],
        needed: &[Needed<'_>],
    ) -> Result<Assigned> {
        let names = references_after(&[], None, &defaults::expressions(needed)?)?;
        self.analyze(names, Timing::Deferred, move |run| defaults::bind(&run.environment(), given, needed))
            .await
    }

    /// Fetches the target of a write. Gives the names that remain to be resolved, and the expressions of its defaults.
    async fn names_of_write(
        &mut self,
        outer: &[String],
        parsed: &writes::Write,
    ) -> Result<(Vec<TableReference>, Vec<Expr>)> {
        let target = Target::of(self.relation(&table_name(&parsed.table)?).await?, &parsed.table)?;
        let mut names = references_after(outer, parsed.with.as_ref(), parsed)?;
        let mut needed = defaults::of_insert(&target, parsed)?;
        if parsed.as_insert().is_some_and(|it| !Uses::of_source(&target.0, it, &needed).sequences.is_empty())
        {
            Box::pin(self.lend_sequences(&target.0)).await?;
            // The catalog is loaded again with them.
            names.push(TableReference::bare("pg_class"));
        }
        needed.extend(defaults::of_set(&target.0, parsed));
        let defaults = defaults::expressions(&needed)?;
        names.extend(references_after(&[], None, &defaults)?);
        Ok((names, defaults))
    }

    /// Resolves names, and then binds.
    fn analyze<'a, T: Send + 'a>(
        &'a mut self,
        names: Vec<TableReference>,
        timing: Timing,
        bind: impl Fn(&Self) -> Result<Analysis<T>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            self.resolve(names).await?;
            if timing == Timing::Never {
                let analysis = bind(&*self)?;
                self.parameters.types = analysis.parameters;
                return Ok(analysis.bound);
            }
            if timing == Timing::Deferred && self.reading.at() == Hlc::MIN {
                let analysis = bind(&*self)?;
                if analysis.volatility == Volatility::Immutable || self.knows_now() {
                    return Ok(analysis.bound);
                }
            }
            let may_join = self.tables().chain(&self.reading.table_parameter).count() > 1;
            if may_join
                && self.reading.fast_path.is_none()
                && self.tables().all(|table| table.rows_estimate.is_none())
            {
                self.estimate_sizes().await;
            }
            Box::pin(self.choose_time()).await?;
            Ok(bind(&*self)?.bound)
        })
    }

    /// A plan with the rows of its slots. Each of its locking queries runs now, unless it has run before.
    pub(crate) fn ready<'a>(&'a mut self, planned: &'a Planned) -> BoxFuture<'a, Result<LogicalPlan>> {
        Box::pin(async move {
            if !self.may_defer_time() {
                Box::pin(self.choose_time()).await?;
            }
            for query in &planned.locking {
                if !self.slots.contains_key(&query.slot) {
                    self.check_writable()?;
                    let query = LockingQuery { plan: self.filled(&query.plan)?, ..query.clone() };
                    let rows = Box::pin(self.locked_rows(&query)).await?;
                    self.slots.insert(query.slot, Content::Listed(rows));
                }
            }
            self.filled(&planned.plan)
        })
    }

    fn filled(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        if self.slots.is_empty() {
            return Ok(plan.clone());
        }
        fill(plan.clone(), |_, slot| self.slots.get(&slot?).cloned())
    }
}
