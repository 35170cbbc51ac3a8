//! The generic plans of a worker. They save binding a query again for other values of its parameters.
//!
//! The binder treats a parameter without a value like any expression that is not constant. So that plan is valid for
//! all values. It is kept if its first instance equals the custom plan, because a value can permit a better one.

use super::{FastPath, gives_up, require};
use crate::bind::source::Source;
use crate::bind::{self, Environment, Planned, Purpose};
use crate::catalog::settings::LENIENT;
use crate::catalog::table::{Content, Table};
use crate::error::Result;
use crate::expr::parameters::{Parameters, index_of};
use crate::expr::typed::routine::Routine;
use crate::expr::typed::{Typed, Typer};
use crate::governor::sizes;
use crate::limits::{PLAN_CACHE_BYTES, PLAN_NODE_BYTES};
use crate::parse::walk::visit_expressions;
use crate::run::{Relation, Run};
use crate::traversal::{Tree as _, map_expressions};
use datafusion::common::TableReference;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, Query, Value};
use ebla_pgtypes::{Style, Volatility};
use ebla_schema::{Column, Type};
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::mem::discriminant;
use std::ops::ControlFlow;
use std::sync::{Arc, PoisonError, RwLock};

#[derive(Debug, Default)]
pub(crate) struct Plans(RwLock<Entries>);

#[derive(Debug, Default)]
struct Entries {
    by_hash: HashMap<u64, Arc<Entry>>,
    bytes: usize,
}

/// All that binding depends on, and its result.
#[derive(Debug)]
struct Entry {
    query: Query,
    table: Arc<Table>,
    assigned: Vec<Column>,
    types: Vec<Type>,
    hints: Vec<Type>,
    style: Style,
    /// None if the query needs a custom plan.
    generic: Option<Generic>,
}

/// It holds no rows, no client and no value of a parameter.
#[derive(Debug)]
struct Generic {
    plan: LogicalPlan,
    columns: Vec<Column>,
    parameters: Vec<Type>,
    target: Option<TableReference>,
}

/// As [`crate::bind::bind`]. On the fast path, it uses a generic plan if there is one.
pub(crate) fn bind(run: &Run, query: &Query, purpose: Purpose<'_>) -> Result<Planned> {
    let Run { engine, reading, .. } = run;
    let Some(FastPath { table, .. }) = reading.fast_path.as_deref().filter(|_| is_reusable(run, query))
    else {
        return bind::bind(&run.environment(), query, purpose);
    };
    let assigned =
        if let Purpose::Insert(columns) | Purpose::Change(columns) = purpose { columns } else { &[] };
    let (types, hints, style) = (&run.parameters.types, &run.parameters.hints, reading.settings.style());
    let (hash, known) = {
        let all = &engine.plans.0.read().unwrap_or_else(PoisonError::into_inner).by_hash;
        let names: Vec<_> = assigned.iter().map(|column| &column.name).collect();
        let kinds: Vec<_> = types.iter().chain(hints).map(discriminant).collect();
        let usage = (discriminant(&purpose), run.parameters.values.is_empty());
        let hash = all.hasher().hash_one((query, &table.name, names, kinds, usage));
        (hash, all.get(&hash).cloned())
    };
    if let Some(entry) = known
        && Arc::ptr_eq(&entry.table, table)
        && (&entry.query, &*entry.assigned, &entry.types, &entry.hints) == (query, assigned, types, hints)
    {
        let generic = entry.generic.as_ref().filter(|_| entry.style == *style);
        // The binder decides what the failure of a constant means.
        let instance = generic.and_then(|generic| generic.instance(run).ok());
        return instance.map_or_else(|| bind::bind(&run.environment(), query, purpose), Ok);
    }
    let custom = bind::bind(&run.environment(), query, purpose)?;
    let entry = Entry {
        query: query.clone(),
        table: Arc::clone(table),
        assigned: assigned.to_vec(),
        types: types.clone(),
        hints: hints.clone(),
        style: style.clone(),
        generic: Generic::new(run, query, purpose, &custom).ok(),
    };
    // An interrupt is no reason against a generic plan.
    crate::governor::checkpoint()?;
    engine.plans.insert(hash, entry);
    Ok(custom)
}

/// The literals of a statement without parameters seldom repeat. The value of an array decides its dimensions.
/// The key of an entry lacks the clauses beside the tree.
fn is_reusable(run: &Run, query: &Query) -> bool {
    let (settings, given) = (&run.reading.settings, &run.parameters);
    let find_literal = |expr: &ast::Expr| match expr {
        ast::Expr::Value(literal) if literal.value != Value::Null => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    (!given.types.is_empty() || visit_expressions(query, find_literal).is_continue())
        && !given.types.iter().any(|kind| matches!(kind, Type::Array(_)))
        && given.literal_style.as_ref().is_none_or(|style| style == settings.style())
        && query.locks.is_empty()
        && given.clauses.is_empty()
        && run.listed.is_none()
        && !settings.is_on(LENIENT)
}

impl Plans {
    fn insert(&self, hash: u64, entry: Entry) {
        let bytes = entry.bytes();
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.bytes + bytes > PLAN_CACHE_BYTES {
            all.by_hash.clear();
            all.bytes = 0;
        }
        all.bytes += bytes;
        all.by_hash.insert(hash, Arc::new(entry));
    }
}

impl Entry {
    /// An estimate.
    fn bytes(&self) -> usize {
        let exprs: Vec<_> = self.generic.iter().flat_map(|generic| expressions(&generic.plan)).collect();
        let mut nodes = self.table.columns.len() + self.types.len() + exprs.len();
        _ = visit_expressions(&self.query, |_| {
            nodes += 1;
            ControlFlow::<()>::Continue(())
        });
        nodes * PLAN_NODE_BYTES + exprs.iter().map(sizes::of_expr).sum::<usize>()
    }
}

impl Generic {
    /// Binds a query without the values of its parameters, and without the rows that its statement is writing.
    fn new(run: &Run, query: &Query, purpose: Purpose<'_>, custom: &Planned) -> Result<Self> {
        let parameters = &Parameters { values: Arc::default(), ..run.parameters.clone() };
        let mut relations = run.relations.clone();
        for relation in relations.values_mut() {
            if let Ok(Relation::Table(table)) = relation
                && !matches!(table.content, Content::Tablets)
            {
                Arc::make_mut(table).content = Content::Given(Arc::default());
            }
        }
        let env = Environment { relations: &relations, parameters, ..run.environment() };
        let Planned { plan, columns, volatility, parameters, locking, target } =
            bind::bind(&env, query, purpose)?;
        require(volatility == Volatility::Immutable && locking.is_none())?;
        let generic = Self { plan, columns, parameters, target };
        let first = generic.instance(run)?;
        require(first.columns == custom.columns && expressions(&first.plan) == expressions(&custom.plan))?;
        Ok(generic)
    }

    /// The plan with the written rows, the parameters and the context of a statement.
    fn instance(&self, run: &Run) -> Result<Planned> {
        let typer = Typer::new(run.context(), Vec::new());
        let plan = self.plan.clone().transform_up(|mut node| {
            if let LogicalPlan::TableScan(scan) = &mut node
                && let Some(source) = Source::of(scan)
            {
                let Some(Ok(Relation::Table(table))) = run.relations.get(&source.name) else {
                    return Err(gives_up().into());
                };
                if !Arc::ptr_eq(table, &source.table) {
                    scan.source = Arc::new(Source { table: Arc::clone(table), ..source.clone() });
                }
                return Ok(Transformed::yes(node));
            }
            map_expressions(node, |expr| {
                expr.transform_up(|part| Ok(Transformed::yes(filled(part, run, &typer)?)))
            })
        });
        Ok(Planned {
            plan: plan?.data,
            columns: self.columns.clone(),
            volatility: typer.highest_volatility(),
            parameters: self.parameters.clone(),
            locking: None,
            target: self.target.clone(),
        })
    }
}

/// Replaces a parameter by its value, and folds a node whose operands have become constants.
fn filled(node: Expr, run: &Run, typer: &Typer) -> Result<Expr> {
    if let Some((routine, operands)) = Routine::of(&node) {
        let typed =
            operands.iter().zip(&routine.types).map(|(expr, kind)| Typed::new(expr.clone(), kind.clone()));
        return Ok(typer.apply(routine.action, typed.collect(), routine.result.clone())?.expr);
    }
    match &node {
        Expr::Placeholder(parameter) => {
            match run.parameters.value(index_of(&parameter.id).ok_or_else(gives_up)?, &typer.context)? {
                Some((value, kind)) => Ok(Typed::constant(value, kind)?.expr),
                None => Ok(node),
            }
        }
        Expr::Cast(cast) if let Some(value) = cast.expr.as_literal() => {
            Ok(Expr::Literal(value.cast_to(cast.field.data_type())?, None))
        }
        _ => Ok(node),
    }
}

fn expressions(plan: &LogicalPlan) -> Vec<Expr> {
    plan.expressions().into_iter().chain(plan.inputs().into_iter().flat_map(expressions)).collect()
}
