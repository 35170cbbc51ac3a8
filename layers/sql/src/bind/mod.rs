//! Parse analysis: turns the syntax tree of a query or a write into logical plans, by PostgreSQL's rules for names and types.
//! [`bind`] knows only its [`Environment`]. It asks no server, takes no lock and runs no effect.
//!
//! A table keeps the names of its columns, under a qualifier that is unique in the statement. Every computed column
//! gets a unique name such as `total#3`. So a reference means one column, at any depth of subqueries.
//!
//! | File | What it holds |
//! |---|---|
//! | `query.rs`, `with.rs`, `sharing.rs` | set operations, `VALUES` and `LIMIT`; common table expressions; those that run once |
//! | `select.rs`, `order.rs`, `grouping.rs` | the select list; `ORDER BY` and `DISTINCT`; `GROUP BY` |
//! | `write/`, `locking.rs` | `INSERT`, `UPDATE` and `DELETE`; `FOR UPDATE` |
//! | `from.rs`, `joins.rs`, `table_functions.rs` | tables and views; joins; set-returning functions |
//! | `materialized.rs` | the query of a materialized view |
//! | `scope.rs`, `names.rs`, `origins.rs` | what a name refers to; the names of result columns; their tables |
//! | `expressions.rs`, `literals.rs` | operators and special syntax; constants, parameters, casts and assignments |
//! | `predicates.rs`, `subqueries.rs` | `IN`, `ANY`, `ALL` and comparisons of rows; subqueries in expressions |
//! | `conditionals.rs`, `containers.rs` | `CASE` and its relatives; arrays, rows, fields and subscripts |
//! | `calls.rs`, `windows.rs` | calls of functions; aggregate and window calls |
//! | `extensions.rs`, `extension_clauses.rs`, `pg_proc.txt` | functions and clauses that only DataFusion has; the names of PostgreSQL's functions |
//! | `stored_types.rs`, `stored_calls.rs`, `stored_engine.rs` | what the stored definitions of earlier releases may use beyond PostgreSQL |
//! | `nodes.rs`, `source.rs` | builds and inspects DataFusion's nodes; the table or the slot of a scan |
//! | `portable.rs` | the materialized views whose stamp has revision 1 |

mod calls;
mod conditionals;
mod containers;
mod expressions;
mod extension_clauses;
mod extensions;
mod from;
mod grouping;
mod joins;
mod literals;
pub(crate) mod locking;
pub(crate) mod materialized;
mod names;
mod nodes;
mod order;
mod origins;
mod portable;
mod predicates;
mod query;
mod scope;
mod select;
mod sharing;
pub(crate) mod source;
mod stored_calls;
mod stored_engine;
mod stored_types;
mod subqueries;
mod table_functions;
mod windows;
mod with;
pub(crate) mod write;

use crate::catalog::resolved::{Relation, Resolved};
use crate::catalog::settings::Settings;
use crate::catalog::system::SessionObjects;
use crate::catalog::table::Table;
use crate::catalog::view::Inputs;
use crate::error::{Result, at_most, bad_query, refuse_if};
use crate::expr::aggregates::Order;
use crate::expr::arrays::Row;
use crate::expr::parameters::{Parameters, Sender};
use crate::expr::trees;
use crate::expr::typed::{Typed, Typer};
use crate::governor::{scratch, sizes};
use crate::limits::{COPIES_MAX, PLAN_NODES_MAX};
use crate::parse::growth::Growth;
use crate::parse::{Clauses, references};
use crate::traversal::apply_with_subqueries;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan, ident};
use datafusion::sql::sqlparser::ast::{self, Query, Visit, With};
use ebla_client::v1;
use ebla_pgtypes::{Context, Volatility};
use ebla_schema::{Column, Type};
use locking::LockingQuery;
use scope::{Level, Scope};
use source::Slot;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock};

/// All that the meaning of a query depends on.
pub(crate) struct Environment<'a> {
    /// Those that the query names, also through views.
    pub(crate) relations: &'a Resolved,
    /// All tables that the caller may know. Empty unless a view, an enum or the catalog needs them.
    pub(crate) listed: &'a [v1::TableSummary],
    pub(crate) session: &'a SessionObjects,
    pub(crate) parameters: &'a Parameters,
    pub(crate) settings: &'a Settings,
    /// Constants are folded with it. Other calls keep it until they run.
    pub(crate) context: Arc<Context>,
    /// Otherwise the statement does not run, and its plan reads the rows of a locking query without locks.
    pub(crate) takes_locks: bool,
}

impl<'a> Environment<'a> {
    /// Without parameters or a session.
    fn new(relations: &'a Resolved, context: Arc<Context>) -> Self {
        static DEFAULTS: LazyLock<(SessionObjects, Parameters, Settings)> = LazyLock::new(Default::default);
        let (session, parameters, settings) = &*DEFAULTS;
        Self { relations, listed: &[], session, parameters, settings, context, takes_locks: true }
    }
}

/// What is bound, and what binding has found out about it.
#[derive(Clone)]
pub(crate) struct Analysis<T> {
    pub(crate) bound: T,
    /// The types of the parameters, including those that it has decided.
    pub(crate) parameters: Vec<Type>,
    /// The highest of all its calls and inputs.
    pub(crate) volatility: Volatility,
}

/// A bound query, or a step of a write. It has not been through DataFusion's analyzer.
#[derive(Clone)]
pub(crate) struct Planned {
    pub(crate) plan: LogicalPlan,
    /// The columns of the result. Their names may repeat.
    pub(crate) columns: Vec<Column>,
    /// The highest of all its calls and inputs.
    pub(crate) volatility: Volatility,
    /// Those whose rows it needs. Each comes after the ones that it reads.
    pub(crate) locking: Vec<LockingQuery>,
}

/// What the rows of a query are for.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    Result,
    /// The query of a feed or a constraint, which an earlier release may have accepted.
    Stored,
    /// The same for a view that release 0.3.0 created.
    Inherited,
    /// The same for a view that release 0.5.0 created with `ebla.lenient`.
    Lenient,
    /// They fill the first of these columns.
    Insert(&'a [Column]),
}

pub(crate) fn bind(env: &Environment<'_>, query: &Query, purpose: Purpose<'_>) -> Result<Analysis<Planned>> {
    analyze(env, &|binder| {
        binder.admit(None, query)?;
        binder.is_stored = matches!(purpose, Purpose::Stored | Purpose::Inherited | Purpose::Lenient);
        binder.is_inherited = matches!(purpose, Purpose::Inherited);
        binder.falls_back = matches!(purpose, Purpose::Inherited | Purpose::Lenient);
        let into = if let Purpose::Insert(columns) = purpose { Some(columns) } else { None };
        let rows = binder.query_into(query, into)?;
        let mut planned = binder.finish(rows)?;
        planned.columns.iter_mut().for_each(|it| it.is_rectangular &= matches!(purpose, Purpose::Result));
        Ok(planned)
    })
}

/// Binds the query of a feed or a constraint. Its table may have been restored under another name.
pub(crate) fn bind_stored(
    table: &Arc<Table>,
    query: &Query,
    purpose: Purpose<'_>,
    context: &Arc<Context>,
) -> Result<Planned> {
    let entry = |name: &TableReference| (name.table().to_owned(), Ok(Relation::Table(Arc::clone(table))));
    let relations: Resolved = references::tables(query)?.iter().map(entry).collect();
    Ok(bind(&Environment::new(&relations, Arc::clone(context)), query, purpose)?.bound)
}

type Bind<'a, T> = &'a dyn Fn(&mut Binder<'_>) -> Result<T>;

/// Binds a whole statement with one binder.
fn analyze<T>(env: &Environment<'_>, bind: Bind<'_, T>) -> Result<Analysis<T>> {
    let analysis = bind_hinted(env, bind);
    // An interrupt may have failed an overload or a whole attempt. It must not decide a type.
    env.context.interrupt.check()?;
    analysis
}

/// A hint can suit the first use of its parameter and fail further out, as a float does in `round(n * $1, 2)`.
/// Then floats count as `numeric`, and next all hints are dropped. At last the strings of a request count as `text`,
/// for a use that implies no type, such as `to_json($1)`.
fn bind_hinted<T>(env: &Environment<'_>, bind: Bind<'_, T>) -> Result<Analysis<T>> {
    let Parameters { types, hints, sender, .. } = env.parameters;
    bind_as(env, bind, hints.clone()).or_else(|failure| {
        let replaced = |hints: &[Type], from: Type, to: Type| {
            let replace = |kind: &Type| if *kind == from { to.clone() } else { kind.clone() };
            hints.contains(&from).then(|| hints.iter().map(replace).collect::<Vec<_>>())
        };
        let exact = replaced(hints, Type::Double, Type::Numeric);
        let dropped = (!hints.is_empty()).then(Vec::new);
        let texts = replaced(if hints.is_empty() { types } else { hints }, Type::Unknown, Type::Text);
        let others = [exact, dropped, texts.filter(|_| *sender != Sender::Driver)];
        others.into_iter().flatten().find_map(|hints| bind_as(env, bind, hints).ok()).ok_or(failure)
    })
}

fn bind_as<T>(env: &Environment<'_>, bind: Bind<'_, T>, hints: Vec<Type>) -> Result<Analysis<T>> {
    let typer = Typer { hints, ..Typer::new(Arc::clone(&env.context), env.parameters.types.clone()) };
    if let Some(style) = &env.parameters.literal_style {
        typer.literal_context.borrow_mut().style.clone_from(style);
    }
    let mut binder = Binder {
        env,
        typer: &typer,
        clauses: &env.parameters.clauses,
        levels: Vec::new(),
        common_tables: Vec::new(),
        shared_tables: Vec::new(),
        mentioned: HashSet::new(),
        qualifiers: HashSet::new(),
        collated: HashSet::new(),
        is_stored: false,
        is_inherited: false,
        falls_back: false,
        inputs: Inputs::new(),
        counts: Counts::default(),
        growth: Growth::default(),
        locking: Vec::new(),
        rechecks: false,
        defaults: HashMap::new(),
        origins: origins::Origins::default(),
    };
    let bound = bind(&mut binder)?;
    Ok(Analysis { bound, volatility: typer.highest_volatility(), parameters: typer.parameters.take() })
}

fn check_size(plan: &LogicalPlan) -> Result<()> {
    let mut nodes = 0;
    apply_with_subqueries(plan, |_| {
        nodes += 1;
        at_most(nodes, PLAN_NODES_MAX, "operators")?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

impl Planned {
    /// Whether a node of it or of its locking queries passes a test.
    fn has_node(&self, test: impl Fn(&LogicalPlan) -> bool) -> bool {
        let mut plans = self.locking.iter().map(|query| &query.plan).chain([&self.plan]);
        plans.any(|plan| sharing::count_nodes(plan, &test) > 0)
    }

    /// Whether two runs at one timestamp can get other rows from a subquery in an expression.
    pub(crate) fn has_unstable_subquery(&self) -> bool {
        self.has_node(|node| trees::has_expr(node, trees::has_subquery))
            && (self.volatility == Volatility::Volatile || sharing::depends_on_order(&self.plan))
    }

    /// A feed must compute the same at any time and in any session.
    pub(crate) fn check_immutable(&self) -> Result<()> {
        refuse_if(!self.locking.is_empty(), "a FOR clause in a stored query")?;
        if self.volatility == Volatility::Immutable {
            return Ok(());
        }
        Err(bad_query(
            "42P17",
            "the result must depend on the row alone: leave out functions such as now() and random()",
        ))
    }

    /// Its rows, if they are constants that depend on no timestamp.
    pub(crate) fn constant_rows(&self) -> Option<Vec<Row>> {
        (self.volatility == Volatility::Immutable).then(|| self.folded_rows())?
    }

    /// The same for the timestamp with which it was bound.
    pub(crate) fn folded_rows(&self) -> Option<Vec<Row>> {
        let rows = match &self.plan {
            LogicalPlan::Values(node) => &node.values[..],
            LogicalPlan::Projection(node) if *node.input == trees::one_row() => {
                std::slice::from_ref(&node.expr)
            }
            _ => return None,
        };
        let value = |(cell, column): (&Expr, &Column)| {
            Typed::new(cell.clone().unalias(), column.kind.clone()).value()
        };
        rows.iter().map(|row| row.iter().zip(&self.columns).map(value).collect()).collect()
    }
}

/// A value with the name that SQL knows it by.
#[derive(Clone)]
struct Item {
    name: String,
    value: Typed,
}

impl Item {
    fn of(column: &Column, expr: Expr) -> Self {
        Self {
            name: column.name.clone(),
            value: Typed { expr, kind: column.kind.clone(), modifier: column.modifier },
        }
    }

    /// A column that was dropped after a view was created. It keeps its name and its place, and has no value.
    fn dropped(name: &str) -> Self {
        Self::of(&Column::new(name, Type::Unknown), ident(""))
    }

    /// Fails if it was dropped.
    fn present(&self) -> Result<&Self> {
        match &self.value.expr {
            Expr::Column(column) if column.name.is_empty() => Err(scope::no_column(&self.name)),
            _ => Ok(self),
        }
    }

    fn column(&self) -> Column {
        let mut column = Column::new(&self.name, self.value.kind.clone());
        column.modifier = self.value.modifier;
        column
    }
}

/// The result of a query, as expressions over a plan. A literal stays `Unknown` until its use decides its type.
#[derive(Clone)]
struct Rows {
    plan: LogicalPlan,
    items: Vec<Item>,
    /// The order of the plan's rows, if the query has one.
    order: Vec<Order>,
    /// The items of its `FROM`.
    scope: Scope,
}

impl Rows {
    fn new(plan: LogicalPlan, items: Vec<Item>) -> Self {
        Self { plan, items, order: Vec::new(), scope: Scope::default() }
    }

    /// All outputs of a plan, with the names and types of these columns.
    fn of(plan: LogicalPlan, columns: &[Column]) -> Self {
        let outputs = columns.iter().zip(trees::columns(plan.schema()));
        Self::new(plan, outputs.map(|(column, expr)| Item::of(column, expr)).collect())
    }

    fn values(&self) -> Vec<Typed> {
        self.items.iter().map(|item| item.value.clone()).collect()
    }
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Binder<'a> {
    env: &'a Environment<'a>,
    typer: &'a Typer,
    /// Those of the text that is being bound.
    clauses: &'a Clauses,
    /// The queries around the current expression, outermost first.
    levels: Vec<Level>,
    /// Those in scope, outermost first.
    common_tables: Vec<with::CommonTable>,
    /// Those of the whole statement. Each may read the earlier ones.
    shared_tables: Vec<sharing::SharedTable>,
    /// The names in the expressions of the statement. Hidden columns and whole rows are provided only on demand.
    mentioned: HashSet<String>,
    /// Those that scans have taken.
    qualifiers: HashSet<String>,
    /// The columns of plans that have the collation "C" or "POSIX".
    collated: HashSet<datafusion::common::Column>,
    /// Whether the text is that of a view, a feed, a constraint or a default. An earlier release may have stored it,
    /// so it may use what release 0.3.0 accepted and PostgreSQL does not.
    is_stored: bool,
    /// Whether that release created the view.
    is_inherited: bool,
    /// Whether the view is inherited or lenient. What all other rules refuse may then have DataFusion's meaning.
    falls_back: bool,
    /// Those of the view whose query is being bound.
    inputs: Inputs,
    counts: Counts,
    growth: Growth,
    /// Those of the whole statement. Each comes after the ones that it reads.
    locking: Vec<LockingQuery>,
    /// Whether it binds an `UPDATE` or `DELETE` that evaluates changed rows again, outside of its subqueries.
    rechecks: bool,
    /// What `DEFAULT` stands for in the current `VALUES` or `SET`, by column.
    defaults: HashMap<String, ast::Expr>,
    origins: origins::Origins,
}

/// What the statement has used so far.
#[derive(Default)]
struct Counts {
    names: usize,
    relations: usize,
    expressions: usize,
    copies: usize,
    wildcards: usize,
}

impl Binder<'_> {
    /// Prepares for the next tree of the statement. One that is no query begins with this `WITH`.
    fn admit(&mut self, with: Option<&With>, tree: &impl Visit) -> Result<()> {
        self.counts.relations = 0;
        self.mentioned.extend(references::identifiers(tree));
        self.growth.check(with, tree)
    }

    /// Completes a plan with the shared tables and the locking queries that it reads.
    fn finish(&mut self, rows: Rows) -> Result<Planned> {
        let (Rows { plan, items, .. }, typer) = (self.project(rows)?, self.typer);
        let plan = self.shared_tables.iter().try_rfold(plan, |plan, table| {
            typer.context.interrupt.check()?;
            table.provide(plan)
        })?;
        check_size(&plan)?;
        let mut columns: Vec<_> = items.iter().map(Item::column).collect();
        columns
            .iter_mut()
            .zip(&items)
            .for_each(|(column, item)| column.origin = self.origins.of(&item.value));
        let is_one_row = matches!(&plan, LogicalPlan::Projection(node) if *node.input == trees::one_row());
        typer.settings.check(&columns, is_one_row)?;
        columns.iter_mut().for_each(|it| it.is_rectangular = typer.is_rectangular(&it.kind));
        let mut planned =
            Planned { plan, columns, volatility: typer.highest_volatility(), locking: Vec::new() };
        // A common table that nothing refers to locks nothing.
        for query in self.locking.iter().rev() {
            if planned.has_node(|node| Slot::of(node) == Some(query.slot)) {
                check_size(&query.plan)?;
                planned.locking.insert(0, query.clone());
            }
        }
        Ok(planned)
    }

    /// A name that nothing else in the statement has.
    fn fresh(&mut self, name: &str) -> String {
        self.counts.names += 1;
        format!("{name}#{}", self.counts.names)
    }

    /// Replaces an expression by a new column, and returns the definition of that column.
    fn define(&mut self, name: &str, expr: &mut Expr) -> Expr {
        let name = self.fresh(name);
        std::mem::replace(expr, ident(&name)).alias(name)
    }

    /// Computes the items. They become the columns of the plan.
    fn project(&mut self, Rows { plan, mut items, .. }: Rows) -> Result<Rows> {
        if matches!(plan, LogicalPlan::Values(_) | LogicalPlan::Projection(_) | LogicalPlan::Union(_))
            && items.iter().map(|item| &item.value.expr).eq(&trees::columns(plan.schema()))
        {
            return Ok(Rows::new(plan, items));
        }
        let (mut exprs, mut passed) = (Vec::new(), HashSet::new());
        for Item { name, value } in &mut items {
            *value = self.typer.known(value.clone())?;
            let (is_list, is_collated) = (self.typer.lists.are_source_of(value), self.is_collated(value));
            exprs.push(match &value.expr {
                Expr::Column(column) if passed.insert(column.clone()) => value.expr.clone(),
                _ => {
                    let (origin, definition) = (self.origins.of(value), self.define(name, &mut value.expr));
                    self.origins.set(value, origin);
                    definition
                }
            });
            if is_list {
                self.typer.lists.note(value);
            }
            self.collated.extend(value.expr.try_as_col().filter(|_| is_collated).cloned());
        }
        Ok(Rows::new(nodes::project(plan, exprs)?, items))
    }

    /// Another use of an operand. Nested copies would grow exponentially, so they are counted.
    fn copy(&mut self, value: &Typed) -> Result<Typed> {
        let mut size = 0;
        nodes::reaches(&value.expr, &mut |_| {
            size += 1;
            size > COPIES_MAX + 1
        });
        self.counts.copies += size - 1;
        at_most(self.counts.copies, COPIES_MAX, "repeated expressions")?;
        refuse_if(
            nodes::is_volatile(&value.expr),
            "a volatile function in an operand that is used several times",
        )?;
        scratch::add_constant(sizes::of_expr(&value.expr))?;
        Ok(value.clone())
    }
}

/// The columns that so many values of an `INSERT` fill.
fn filled(columns: &[Column], values: usize) -> Result<&[Column]> {
    columns.get(..values).ok_or_else(|| miscounted(columns, values))
}

/// The error of an `INSERT` with too many or too few values.
fn miscounted(columns: &[Column], values: usize) -> crate::error::Failure {
    bad_query("42601", format!("INSERT has {values} values for {} columns: give one for each", columns.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::table::Content;
    use crate::catalog::view::View;

    #[test]
    fn a_query_binds_from_plain_data() {
        let table = Table::computed("t".into(), vec![Column::new("id", Type::Bigint)], Content::Tablets);
        let relations = Resolved::from([("t".to_owned(), Ok(Relation::Table(Arc::new(table))))]);
        let parameters = Parameters { types: vec![Type::Unknown], ..Parameters::default() };
        let env = Environment { parameters: &parameters, ..Environment::new(&relations, Arc::default()) };
        let types = |sql: &str| {
            let query = View { sql: sql.to_owned(), ..View::default() }.query().unwrap();
            bind(&env, &query, Purpose::Result).map(|planned| planned.parameters)
        };
        assert_eq!(types("SELECT FROM public.t, pg_am WHERE id = $1").unwrap(), [Type::Bigint]);
        assert!(types("SELECT FROM other.t").unwrap_err().is(crate::error::Cause::UndefinedTable));
        env.context.interrupt.raise();
        assert_eq!(types("SELECT FROM other.t").unwrap_err().error.reason(), ebla_client::Reason::TimedOut);
    }
}
