//! Computes expressions of stored rows, as a query would. A row on which one fails does not fail the others.

use super::access::indexes::IndexKeys;
use super::fragment::decoder::{Counts, Decoder, Records};
use super::optimizer::effects::lazy_value;
use crate::bind::materialized::Parts;
use crate::catalog::derived::index::Index;
use crate::catalog::derived::totals::contribution;
use crate::catalog::layout::HIDDEN;
use crate::catalog::system::load::context_at;
use crate::catalog::table::Table;
use crate::error::{Result, bad_query, panicked, refuse_if, unsupported};
use crate::expr::arrays::{Row, kind_of, rows};
use crate::expr::functions::{OPTIONS, physical};
use crate::expr::trees::{contains, has_subquery};
use crate::expr::typed::routine::{Action, Routine};
use crate::governor::memory::Account;
use crate::governor::threads::blocking_if;
use crate::governor::{Activity, Until};
use crate::limits::{BATCH_ROWS, FEED_STEPS_MAX};
use datafusion::arrow::array::AsArray as _;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;
use ebla_client::v1;
use ebla_feed::{Contribution, Derive, Layout, Mapped};
use ebla_pgtypes::Context;
use ebla_proto::clock::wall_ms;
use ebla_schema::Type;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Evaluator {
    decoder: Decoder,
    /// Each sees only the rows that have passed those before it.
    filters: Vec<Arc<dyn PhysicalExpr>>,
    computed: Vec<Arc<dyn PhysicalExpr>>,
    pub kinds: Vec<Type>,
    /// The declared columns that it reads.
    pub fields: Vec<String>,
}

impl Evaluator {
    pub(crate) fn new(table: &Table, filter: Option<Expr>, computed: Vec<Expr>) -> Result<Self> {
        let read = filter.iter().chain(&computed).flat_map(Expr::column_refs);
        let names: BTreeSet<_> = read.map(|column| column.name.clone()).collect();
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), |name| names.contains(name));
        let input = Arc::new(DFSchema::try_from(Arc::clone(&decoder.output))?);
        let context = SimplifyContext::builder().with_config_options(Arc::clone(&OPTIONS));
        let simplifier = ExprSimplifier::new(context.with_schema(Arc::clone(&input)).build());
        let compile = |expr: Expr| {
            check_repeatable(&expr)?;
            physical(&simplifier.simplify(unnormalize_col(expr))?, &input)
        };
        let computed: Vec<_> = computed.into_iter().map(compile).collect::<Result<_>>()?;
        let conditions = filter.into_iter().flat_map(split_conjunction_owned);
        let filters = conditions.map(Expr::is_true).map(compile).collect::<Result<_>>()?;
        let kinds = computed.iter().map(|expr| Ok(kind_of(&expr.data_type(&decoder.output)?)));
        let kinds = kinds.collect::<Result<_>>()?;
        let fields = names.into_iter().filter(|name| !HIDDEN.contains(&name.as_str())).collect();
        Ok(Self { decoder, filters, computed, kinds, fields })
    }

    /// Takes a key or a value that is not UTF-8 as NULL.
    fn skipping_binary(mut self) -> Self {
        self.decoder.skips_binary = true;
        self
    }

    /// The function of a sink. `finish` takes a row that passes the filter, with its values and their types.
    pub(crate) fn derive<T>(
        self,
        finish: impl Fn(&v1::Row, Row, &[Type]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Derive<T> {
        Box::new(move |stored| {
            let values = stored.chunks(BATCH_ROWS).flat_map(|some| blocking_if(true, || self.each(some)));
            stored
                .iter()
                .zip(values)
                .map(|(row, values)| values?.map(|values| finish(row, values, &self.kinds)).transpose())
                .collect()
        })
    }

    /// The values of the rows that pass the filter. It fails if one of them does.
    pub(crate) fn values(&self, stored: &[&v1::Row]) -> Result<Vec<Option<Row>>> {
        self.within(&Activity::new(Until::Steps(FEED_STEPS_MAX), Account::standalone()), stored)
    }

    fn within(&self, activity: &Arc<Activity>, stored: &[&v1::Row]) -> Result<Vec<Option<Row>>> {
        catch_unwind(AssertUnwindSafe(|| activity.enter(|| self.all(stored))))
            .unwrap_or_else(|_| Err(panicked()))
    }

    /// Finds the rows that fail by bisection.
    fn each(&self, stored: &[&v1::Row]) -> Vec<Result<Option<Row>, String>> {
        let activity = Activity::new(Until::Steps(FEED_STEPS_MAX), Account::standalone());
        match self.within(&activity, stored) {
            Ok(values) => values.into_iter().map(Ok).collect(),
            Err(_) if stored.len() == 1 && activity.is_stopped() => {
                vec![Err(format!("a row takes at most {FEED_STEPS_MAX} steps: simplify the expression"))]
            }
            Err(failure) if stored.len() == 1 => vec![Err(failure.error.message().to_owned())],
            Err(_) => stored.chunks(stored.len().div_ceil(2)).flat_map(|half| self.each(half)).collect(),
        }
    }

    fn all(&self, stored: &[&v1::Row]) -> Result<Vec<Option<Row>>> {
        let plain: Vec<_> = stored.iter().map(|row| (*row).into()).collect();
        let mut batch = self.decoder.batch(Records::Stored(&plain), &mut Counts::default())?;
        let mut places = Vec::from_iter(0..stored.len());
        for filter in &self.filters {
            let passes = filter.evaluate(&batch)?.into_array(batch.num_rows())?;
            let mut flags = passes.as_boolean().iter();
            places.retain(|_| flags.next() == Some(Some(true)));
            batch = filter_record_batch(&batch, passes.as_boolean())?;
        }
        let columns = evaluate_expressions_to_arrays(&self.computed, &batch)?;
        let mut values = vec![None; stored.len()];
        for (row, place) in rows(&columns, places.len())?.into_iter().zip(places) {
            values[place] = Some(row);
        }
        Ok(values)
    }
}

impl IndexKeys {
    pub(crate) fn evaluator(&self, table: &Table) -> Result<Evaluator> {
        let filter = conjunction(self.predicate.clone()).map(lazy_value).transpose()?;
        // One binary row must not disable an index. A query that reaches the row fails by itself.
        Evaluator::new(table, filter, self.expressions().map(lazy_value).collect::<Result<_, _>>()?)
            .map(Evaluator::skipping_binary)
    }
}

impl Index {
    pub(crate) fn keys(&self, table: &Table) -> Result<IndexKeys> {
        IndexKeys::of(table, &self.rule).ok_or_else(|| unsupported("an index with these keys"))
    }

    pub(crate) fn sink(&self, table: &Table, layout: Arc<Layout>) -> Result<Mapped> {
        let (keys, entries) = (self.keys(table)?, Arc::clone(&layout));
        let (evaluator, columns) = (keys.evaluator(table)?, keys.columns);
        let derive = evaluator.derive(move |row, values, _| {
            let values: Vec<_> =
                values.iter().zip(&columns).map(|(value, it)| value.ordered(&it.kind)).collect();
            Ok((entries.entry(&values, &row.key), row.key.clone()))
        });
        Ok(Mapped::index(&layout, derive))
    }
}

impl Parts {
    pub(crate) fn derive(self, table: &Table) -> Result<Derive<Contribution>> {
        let (evaluator, totals) = (self.evaluator(table)?, self.totals);
        Ok(evaluator.derive(move |_, values, kinds| {
            contribution(&totals, &values, kinds).map_err(|error| error.message)
        }))
    }

    pub(crate) fn evaluator(&self, table: &Table) -> Result<Evaluator> {
        let evaluator = Evaluator::new(table, self.filter.clone(), self.inputs.clone())?;
        let evaluator = if self.checks_text { evaluator } else { evaluator.skipping_binary() };
        let Some(kind) = evaluator.kinds.iter().find(|kind| !kind.is_ordered()) else { return Ok(evaluator) };
        Err(unsupported(format!("a group or total of type {} in a materialized view", kind.name())))
    }
}

/// The context in which a feed binds its query.
pub(crate) fn feed_context() -> Arc<Context> {
    Arc::new(context_at(wall_ms().cast_signed() * 1_000))
}

/// An old version must give what it gave when it was new.
fn check_repeatable(expr: &Expr) -> Result<()> {
    refuse_if(has_subquery(expr), "a subquery in a materialized view or a migration")?;
    let varies = |expr: &Expr| match (Routine::of(expr), expr) {
        (Some((Routine { action: Action::Call(function), .. }, _)), _) => {
            function.volatility != ebla_pgtypes::Volatility::Immutable
        }
        (_, Expr::ScalarFunction(call)) => call.func.signature().volatility != Volatility::Immutable,
        _ => false,
    };
    if contains(expr, varies) {
        let hint = "the result must depend on the row alone: leave out functions such as now() and random()";
        return Err(bad_query("42P17", hint));
    }
    Ok(())
}
