//! The generic plans of a worker. They save binding a query or a write again for other values of its parameters.
//!
//! The binder treats a parameter without a value like any expression that is not constant. So that plan is valid for
//! all values. It is kept if its first instance equals the custom plan, because a value can permit a better one.

use super::{FastPath, gives_up, require};
use crate::bind::write::defaults::ColumnDefault;
use crate::bind::write::{Kind, Write};
use crate::bind::{Analysis, Environment, Planned};
use crate::catalog::table::Table;
use crate::error::Result;
use crate::expr::parameters::{Parameters, Sender, index_of};
use crate::expr::typed::routine::Routine;
use crate::expr::typed::{Typed, Typer};
use crate::governor::sizes;
use crate::limits::{PLAN_CACHE_BYTES, PLAN_NODE_BYTES};
use crate::parse::is_subquery;
use crate::parse::walk::{has_expression, visit_expressions};
use crate::run::Run;
use crate::traversal::{Tree as _, map_expressions};
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{self, Value, Visit};
use ebla_pgtypes::{Style, Volatility};
use ebla_schema::Type;
use std::any::Any;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::mem::discriminant;
use std::sync::{Arc, PoisonError, RwLock};

#[derive(Debug, Default)]
pub(crate) struct Plans(RwLock<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// Each is an [`Entry`].
    by_hash: HashMap<u64, Arc<dyn Any + Send + Sync>>,
    bytes: usize,
}

/// All that binding depends on, and its result.
struct Entry<T, B> {
    tree: T,
    tables: Vec<Arc<Table>>,
    types: Vec<Type>,
    hints: Vec<Type>,
    sender: Sender,
    style: Style,
    /// It holds no rows, no client and no value of a parameter. None if the statement needs a custom plan.
    generic: Option<Analysis<B>>,
}

/// A bound query or write.
pub(crate) trait Steps: Clone + Send + Sync + 'static {
    fn steps(&mut self) -> Vec<&mut Planned>;
}

impl Steps for Planned {
    fn steps(&mut self) -> Vec<&mut Planned> {
        vec![self]
    }
}

impl Steps for Write {
    fn steps(&mut self) -> Vec<&mut Planned> {
        let defaults = self.assigned.defaults.iter_mut().filter_map(|(_, default)| match default {
            ColumnDefault::Computed(planned) => Some(&mut **planned),
            ColumnDefault::Constant(_) | ColumnDefault::Drawn(_) => None,
        });
        let update = if let Kind::Insert(Some(it)) = &mut self.kind { it.update.as_mut() } else { None };
        defaults.chain([&mut self.source]).chain(update).chain(&mut self.returning).collect()
    }
}

/// Binds a tree. On the fast path, it uses a generic plan if there is one.
pub(crate) fn bind<T: Visit + Hash + PartialEq + Clone + Send + Sync + 'static, B: Steps>(
    run: &Run,
    tree: &T,
    bind: impl Fn(&Environment<'_>) -> Result<Analysis<B>>,
) -> Result<Analysis<B>> {
    let Run { engine, reading, .. } = run;
    let Some(FastPath { tables, .. }) = reading.fast_path.as_deref().filter(|_| is_reusable(run, tree))
    else {
        return bind(&run.environment());
    };
    let (types, hints, style) = (&run.parameters.types, &run.parameters.hints, reading.settings.style());
    let sender = run.parameters.sender;
    let (hash, known) = {
        let all = &engine.plans.0.read().unwrap_or_else(PoisonError::into_inner).by_hash;
        let kinds: Vec<_> = types.iter().chain(hints).map(discriminant).collect();
        // A statement that is only described has no values, and takes no locks.
        let hash = all.hasher().hash_one((tree, kinds, sender, run.locker.is_some()));
        (hash, all.get(&hash).cloned())
    };
    if let Some(entry) = known.and_then(|it| it.downcast::<Entry<T, B>>().ok())
        && entry.tables.iter().map(Arc::as_ptr).eq(tables.iter().map(|it| Arc::as_ptr(&it.table)))
        && (&entry.tree, &entry.types, &entry.hints, entry.sender) == (tree, types, hints, sender)
    {
        let generic = entry.generic.as_ref().filter(|_| entry.style == *style);
        // The binder decides what the failure of a constant means.
        let instance = generic.and_then(|generic| generic.instance(run).ok());
        if instance.is_some() && !run.only_describes {
            metrics::counter!("ebla_sql_plan_cache_hits_total").increment(1);
        }
        return instance.map_or_else(|| bind(&run.environment()), Ok);
    }
    let mut custom = bind(&run.environment())?;
    let parameters = &Parameters { values: Arc::default(), ..run.parameters.clone() };
    let generic = bind(&Environment { parameters, ..run.environment() }).ok();
    let generic = generic.filter(|it| it.compare(run, &mut custom.bound).is_ok());
    // An interrupt is no reason against a generic plan.
    crate::governor::checkpoint()?;
    let (types, hints, style) = (types.clone(), hints.clone(), style.clone());
    let tables = tables.iter().map(|it| Arc::clone(&it.table)).collect();
    let mut entry = Entry { tree: tree.clone(), tables, types, hints, sender, style, generic };
    engine.plans.insert(hash, entry.bytes(), Arc::new(entry));
    Ok(custom)
}

/// The literals of a statement without parameters seldom repeat. The value of an array decides its dimensions.
/// The key of an entry lacks the clauses beside the tree. An instance fills no subquery.
fn is_reusable(run: &Run, tree: &impl Visit) -> bool {
    let (settings, given) = (&run.reading.settings, &run.parameters);
    let is_literal = |expr: &ast::Expr| matches!(expr, ast::Expr::Value(it) if it.value != Value::Null);
    (!given.types.is_empty() || !has_expression(tree, is_literal))
        && !given.types.iter().any(|kind| matches!(kind, Type::Array(_)))
        && given.literal_style.as_ref().is_none_or(|style| style == settings.style())
        && given.clauses.is_empty()
        && run.listed.is_none()
        && run.reading.fast_path.as_ref().is_some_and(|path| path.views.is_empty())
        && !has_expression(tree, is_subquery)
}

impl Plans {
    fn insert(&self, hash: u64, bytes: usize, entry: Arc<dyn Any + Send + Sync>) {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if all.bytes + bytes > PLAN_CACHE_BYTES {
            all.by_hash.clear();
            all.bytes = 0;
        }
        all.bytes += bytes;
        all.by_hash.insert(hash, entry);
    }
}

impl<T: Visit, B: Steps> Entry<T, B> {
    /// An estimate.
    fn bytes(&mut self) -> usize {
        let steps = self.generic.iter_mut().flat_map(|generic| generic.bound.steps());
        let exprs: Vec<_> = steps.flat_map(|step| expressions(&step.plan)).collect();
        let mut nodes =
            self.tables.iter().map(|it| it.columns.len()).sum::<usize>() + self.types.len() + exprs.len();
        visit_expressions(&self.tree, |_| nodes += 1);
        nodes * PLAN_NODE_BYTES + exprs.iter().map(sizes::of_expr).sum::<usize>()
    }
}

impl<B: Steps> Analysis<B> {
    /// Fails unless this generic plan is valid at any time, and as good as the custom one.
    fn compare(&self, run: &Run, custom: &mut B) -> Result<()> {
        require(self.volatility == Volatility::Immutable)?;
        let mut first = self.instance(run)?.bound;
        for (own, its) in first.steps().into_iter().zip(custom.steps()) {
            require(own.locking.is_empty() && own.columns == its.columns)?;
            require(expressions(&own.plan) == expressions(&its.plan))?;
        }
        Ok(())
    }

    /// This generic plan with the parameters and the context of a statement.
    fn instance(&self, run: &Run) -> Result<Self> {
        let (typer, mut instance) = (Typer::new(run.context(), Vec::new()), self.clone());
        for step in instance.bound.steps() {
            let plan = std::mem::take(&mut step.plan).transform_up(|node| {
                map_expressions(node, |expr| {
                    expr.transform_up(|part| Ok(Transformed::yes(filled(part, run, &typer)?)))
                })
            });
            (step.plan, step.volatility) = (plan?.data, typer.highest_volatility());
        }
        Ok(Self { volatility: typer.highest_volatility(), ..instance })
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
