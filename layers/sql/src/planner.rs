//! Makes the logical plan of a query. The engine gets its tables, functions and types from here, and from nowhere else.

use crate::arrays::{data_type, kind_of};
use crate::catalog;
use crate::derived::materialized::Materialized;
use crate::error::{Result, bad_query, too_complex, unsupported};
use crate::fragment::layout::HIDDEN;
use crate::functions::FUNCTIONS;
use crate::limits::{PLAN_NODES_MAX, RELATIONS_MAX};
use crate::read::Source;
use crate::run::{Relation, Run, no_relation};
use crate::syntax::names::shown;
use crate::syntax::{Options, SEARCH, mentions_hidden, rewrite, type_of};
use crate::view::View;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, SchemaRef, TimeUnit};
use datafusion::catalog::TableFunctionArgs;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DataFusionError, TableReference};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner, TypePlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    AggregateUDF, Expr, ExprSchemable as _, HigherOrderUDF, LogicalPlan, LogicalPlanBuilder, ScalarUDF,
    TableSource, WindowUDF, cast, ident, lit,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::planner::SqlToRel;
use datafusion::sql::sqlparser::ast::{self, Query, Statement};
use ebla_schema::{Column, Type};
use std::cell::Cell;
use std::sync::Arc;

/// The only function that can stand in `FROM`, beside `unnest` and `search`.
pub(crate) const SERIES: &str = "generate_series";

/// The columns of a result.
pub(crate) fn columns(plan: &LogicalPlan) -> Vec<Column> {
    // The engine names the field `address.city` as `t.address[city]`.
    let name = |field: &FieldRef| {
        shown(
            field
                .name()
                .strip_suffix(']')
                .filter(|name| name.contains('.'))
                .and_then(|name| name.rsplit('[').next())
                .unwrap_or(field.name()),
        )
        .to_owned()
    };
    plan.schema().fields().iter().map(|field| Column::new(name(field), kind_of(field.data_type()))).collect()
}

#[derive(Clone, Copy)]
pub(crate) struct Planner<'a> {
    run: &'a Run,
    state: &'a SessionState,
    options: Options,
    /// Uses of tables and views so far.
    relations: &'a Cell<usize>,
}

impl Planner<'_> {
    pub(crate) fn plan(run: &Run, query: Query) -> Result<LogicalPlan> {
        match Self::plan_with(run, query.clone(), Options::default()) {
            Err(failure) if failure.0.message().contains("must be aggregated") => {
                Self::plan_with(run, query, Options { aggregates_subqueries: true, ..Options::default() })
            }
            planned => planned,
        }
    }

    fn plan_with(run: &Run, query: Query, options: Options) -> Result<LogicalPlan> {
        let (state, mut nodes) = (&run.state(false), 0);
        let plan = Planner { run, state, options, relations: &Cell::new(0) }.query(query)?;
        plan.apply_with_subqueries(|_| {
            nodes += 1;
            if nodes > PLAN_NODES_MAX {
                Err(too_complex(format!("{PLAN_NODES_MAX} operators")).into())
            } else {
                Ok(TreeNodeRecursion::Continue)
            }
        })?;
        if !plan.get_parameter_names()?.is_empty() {
            return Ok(plan);
        }
        // Only now are the types of unions and of CASE final.
        Ok(state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?)
    }

    fn query(self, mut query: Query) -> Result<LogicalPlan> {
        let options = Options { shows_hidden: mentions_hidden(&query), ..self.options };
        let hidden_of = |name: &str| match self.run.relations.get(name) {
            Some(Ok(Relation::Table(table))) if options.shows_hidden => table
                .columns
                .iter()
                .map(|column| column.name.clone())
                .filter(|name| HIDDEN.contains(&name.as_str()))
                .collect(),
            _ => Vec::new(),
        };
        rewrite(&mut query, &self.run.reading.settings, options, &hidden_of)?;
        Ok(SqlToRel::new(&Self { options, ..self })
            .sql_statement_to_plan(Statement::Query(Box::new(query)))?)
    }

    fn search(self, args: &[Expr]) -> Result<Source> {
        let usage = || {
            bad_query(
                "42883",
                "search takes the name of a table in quotes, a query and an optional prefix: write search('products', $1)",
            )
        };
        let texts: Option<Vec<_>> = args
            .iter()
            .map(|arg| Some(arg.as_literal()?.try_as_str()?.unwrap_or_default().to_owned()))
            .collect();
        let Some([table, query, prefix @ ..]) = texts.as_deref().filter(|texts| texts.len() <= 3) else {
            return Err(usage());
        };
        let Relation::Table(table) = self.run.relations.get(table).cloned().ok_or_else(usage)?? else {
            return Err(usage());
        };
        // A NULL finds nothing, as a query without words does.
        let query =
            if args.iter().filter_map(Expr::as_literal).any(|arg| arg.is_null()) { "?" } else { query };
        Ok(Source::new(
            Arc::new(table.searched(query.to_owned(), prefix.concat())),
            Arc::clone(&self.run.reading),
            self.options.shows_hidden,
        ))
    }

    fn view(self, view: &View) -> Result<LogicalPlan> {
        let columns =
            view.sources.iter().zip(&view.columns).map(|(source, column)| ident(source).alias(&column.name));
        Ok(LogicalPlanBuilder::from(self.query(*view.query()?)?).project(columns)?.build()?)
    }
}

type Found = Result<Arc<dyn TableSource>, DataFusionError>;

impl ContextProvider for Planner<'_> {
    fn get_table_source(&self, name: TableReference) -> Found {
        if self.relations.replace(self.relations.get() + 1) >= RELATIONS_MAX {
            return Err(too_complex(format!("{RELATIONS_MAX} tables")).into());
        }
        let relation = match catalog::table(&name, self.run.listed.as_deref().unwrap_or_default()) {
            Some(table) => Relation::Table(Arc::new(table)),
            None => {
                let known = self
                    .run
                    .relations
                    .get(name.table())
                    .filter(|_| name.schema().is_none_or(|schema| schema == "public"));
                known.cloned().ok_or_else(|| no_relation(&name))??
            }
        };
        Ok(match relation {
            Relation::Table(table) => provider_as_source(Arc::new(Source::new(
                table,
                Arc::clone(&self.run.reading),
                self.options.shows_hidden,
            ))),
            Relation::View(view) => provider_as_source(Arc::new(ViewTable::new(self.view(&view)?, None))),
            Relation::Materialized(feed) => {
                provider_as_source(Arc::new(ViewTable::new(Materialized::plan(self.run, *feed)?, None)))
            }
        })
    }

    fn get_table_function_source(&self, name: &str, args: Vec<Expr>) -> Found {
        if name != SERIES && name != SEARCH {
            return Err(unsupported(format!("the function {name} in FROM")).into());
        }
        let context = SimplifyContext::builder().with_config_options(Arc::clone(self.state.config_options()));
        let simplifier = ExprSimplifier::new(
            context
                .with_query_execution_start_time(self.state.execution_props().query_execution_start_time)
                .build(),
        );
        let constant = |arg: Expr| {
            let arg = if matches!(arg, Expr::Placeholder(_)) {
                lit(1)
            } else {
                simplifier.coerce(arg, &DFSchema::empty())?
            };
            simplifier.simplify(match kind_of(&arg.get_type(&DFSchema::empty())?) {
                _ if name == SEARCH => cast(arg, DataType::Utf8),
                Type::Integer | Type::Bigint | Type::Text => cast(arg, DataType::Int64),
                Type::Date | Type::Timestamp | Type::Timestamptz => {
                    cast(arg, DataType::Timestamp(TimeUnit::Nanosecond, None))
                }
                _ => arg,
            })
        };
        let args = args.into_iter().map(constant).collect::<Result<Vec<_>, _>>()?;
        if name == SEARCH {
            return Ok(provider_as_source(Arc::new(self.search(&args)?)));
        }
        datafusion::functions_table::generate_series()
            .create_table_provider_with_args(TableFunctionArgs::new(&args, self.state))
            .map(provider_as_source)
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Found {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.state.expr_planners()
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        Some(Arc::new(Types))
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        let function = FUNCTIONS.get(name)?;
        Some(
            function
                .inner()
                .with_updated_config(self.options())
                .map_or_else(|| Arc::clone(function), Arc::new),
        )
    }

    fn get_higher_order_meta(&self, _: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(name).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        FUNCTIONS.keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.state.aggregate_functions().keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.state.window_functions().keys().cloned().collect()
    }
}

/// Casts have the types of columns.
#[derive(Debug)]
struct Types;

impl TypePlanner for Types {
    fn plan_type_field(&self, name: &ast::DataType) -> Result<Option<FieldRef>, DataFusionError> {
        let kind = type_of(name)?.0;
        Ok(Some(Arc::new(Field::new("", data_type(&kind), true))))
    }
}
