//! Common table expressions. Each use is bound separately, so that it has its own columns.
//! If two evaluations could differ, the uses share one.

use super::from::rename;
use super::query::{keeps_duplicates, renamed};
use super::sharing::{SharedTable, depends_on_order, fenced};
use super::source::Slot;
use super::{Binder, Item, Rows, nodes};
use crate::error::{Cause, Failure, Result, bad_query, refuse_if};
use crate::expr::arrays::field;
use crate::expr::subplans::recursion::unique_terms;
use crate::parse::folded;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::TableReference;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{JoinType, LogicalPlan, LogicalPlanBuilder, RecursiveQuery};
use datafusion::sql::sqlparser::ast::{
    Cte, CteAsMaterialized, Query, SetExpr, SetOperator, TableAlias, With,
};
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Coercion, Volatility, has_forms};
use ebla_schema::Column;
use std::rc::Rc;
use std::sync::Arc;

pub(super) struct CommonTable {
    name: String,
    /// None for a part of its statement.
    pub(super) definition: Option<Rc<Cte>>,
    /// How many levels and common tables its query sees. A recursive one sees itself.
    levels: usize,
    tables: usize,
    is_volatile: bool,
    state: State,
}

impl CommonTable {
    fn syntax(&self) -> Rc<Cte> {
        self.definition.clone().expect("a part is never bound again")
    }
}

enum State {
    /// The next use binds it.
    Idle,
    /// The next use takes these rows.
    Ready(Box<Rows>),
    /// All uses read these rows.
    Shared(Box<Rows>),
    /// It has run as a part of its statement, with these columns.
    Part(Slot, Arc<[Column]>, Rc<TableAlias>),
    /// It is being bound, and may not refer to itself here.
    Open,
    /// Its recursive term is being bound, and may read this work table once.
    Recursing(Box<Rows>),
}

fn invalid_recursion(name: &str) -> Failure {
    let hint = "refer to it once, after UNION, and outside of subqueries, aggregates and outer joins";
    bad_query("42P19", format!("the recursion of {name:?} is invalid: {hint}"))
}

impl Binder<'_> {
    /// Brings the tables of a `WITH` into scope. Each is checked, even if nothing uses it.
    pub(super) fn declare(&mut self, with: &With) -> Result<()> {
        let (first, end) = (self.common_tables.len(), self.common_tables.len() + with.cte_tables.len());
        for (index, definition) in (first..).zip(&with.cte_tables) {
            refuse_if(definition.from.is_some(), "FROM after a common table expression")?;
            self.common_tables.push(CommonTable {
                name: self.new_name(first, &definition.alias)?,
                definition: Some(Rc::new(definition.clone())),
                levels: self.levels.len(),
                tables: if with.recursive { end } else { index },
                is_volatile: false,
                state: State::Idle,
            });
        }
        for index in first..end {
            let rows = self.instance(index)?;
            let rows = self.project(rows)?;
            self.common_tables[index].state = self.first_state(index, rows)?;
        }
        Ok(())
    }

    /// Brings the result of a part into scope.
    pub(super) fn declare_part(&mut self, slot: Slot, columns: Arc<[Column]>, alias: &TableAlias) {
        let (name, state) = (folded(&alias.name), State::Part(slot, columns, Rc::new(alias.clone())));
        let table = CommonTable { name, definition: None, levels: 0, tables: 0, is_volatile: false, state };
        self.common_tables.push(table);
    }

    /// It must differ from those of the common tables from `first` on.
    pub(super) fn new_name(&self, first: usize, alias: &TableAlias) -> Result<String> {
        let name = folded(&alias.name);
        if self.common_tables[first..].iter().any(|table| table.name == name) {
            return Err(bad_query("42712", format!("WITH defines {name:?} twice: rename one")));
        }
        Ok(name)
    }

    /// Decides whether the uses of a common table share its rows.
    fn first_state(&mut self, index: usize, rows: Rows) -> Result<State> {
        let CommonTable { name, is_volatile, .. } = &self.common_tables[index];
        let may_share =
            self.common_tables[index].syntax().materialized != Some(CteAsMaterialized::NotMaterialized);
        let is_shared =
            (*is_volatile || (may_share && depends_on_order(&rows.plan))) && nodes::stands_alone(&rows.plan)?;
        if !is_shared {
            return Ok(State::Ready(Box::new(rows)));
        }
        let table = SharedTable::new(name.clone(), rows.plan, *is_volatile);
        let scan = Rows::new(table.scan(), rows.items);
        self.shared_tables.push(table);
        Ok(State::Shared(Box::new(scan)))
    }

    /// One use of the common table that has this name.
    pub(super) fn common_table(&mut self, name: &str) -> Result<Option<Rows>> {
        let Some(index) = self.common_tables.iter().rposition(|table| table.name == name) else {
            return Ok(None);
        };
        let table = &mut self.common_tables[index];
        match std::mem::replace(&mut table.state, State::Idle) {
            State::Idle => self.further_instance(index).map(Some),
            State::Ready(rows) => Ok(Some(*rows)),
            State::Recursing(rows) => {
                table.state = State::Open;
                Ok(Some(*rows))
            }
            State::Shared(scan) => {
                table.state = State::Shared(scan.clone());
                let items = self.new_columns(&scan.items);
                for (old, new) in scan.items.iter().zip(&items) {
                    self.origins.set(&new.value, self.origins.of(&old.value));
                    if self.typer.lists.are_source_of(&old.value) {
                        self.typer.lists.note(&new.value);
                    }
                }
                Ok(Some(Rows::new(renamed(*scan, &items)?, items)))
            }
            State::Part(slot, columns, alias) => {
                table.state = State::Part(slot, Arc::clone(&columns), Rc::clone(&alias));
                refuse_if(columns.is_empty(), "a read of a write without RETURNING")?;
                let mut rows = self.scan_slot(slot, &columns)?;
                rename(&mut rows.items, &alias).map(|()| Some(rows))
            }
            State::Open => Err(invalid_recursion(name)),
        }
    }

    /// A use before the definition, or a second one. It cannot read the work table of another query.
    fn further_instance(&mut self, index: usize) -> Result<Rows> {
        let unread = |tables: &[CommonTable]| {
            tables.iter().filter(|table| matches!(table.state, State::Recursing(_))).count()
        };
        let (before, rows) = (unread(&self.common_tables), self.instance(index));
        let is_indirect = unread(&self.common_tables) != before
            || rows.as_ref().is_err_and(|failure| failure.is(Cause::InvalidRecursion));
        refuse_if(is_indirect, "this recursion through another common table expression").and(rows)
    }

    /// Binds a common table in the scope of its definition.
    fn instance(&mut self, index: usize) -> Result<Rows> {
        let table = &mut self.common_tables[index];
        refuse_if(
            table.is_volatile,
            "a second use of a correlated common table expression that calls a volatile function",
        )?;
        table.state = State::Open;
        let (definition, visible) = (table.syntax(), table.tables);
        let (levels, tables) = (self.levels.split_off(table.levels), self.common_tables.split_off(visible));
        let before = self.typer.volatility.take();
        let rows = if index < visible {
            self.once(|binder| binder.recursive(index, &definition.query))
        } else {
            self.query(&definition.query)
        };
        self.levels.extend(levels);
        self.common_tables.extend(tables);
        let (mut rows, table) = (rows?, &mut self.common_tables[index]);
        (table.state, table.is_volatile) = (State::Idle, self.typer.volatility.get() == Volatility::Volatile);
        self.typer.volatility.update(|own| own.max(before));
        rename(&mut rows.items, &definition.alias)?;
        if definition.materialized == Some(CteAsMaterialized::Materialized) {
            rows.plan = fenced(rows.plan)?;
        }
        Ok(rows)
    }

    /// A query of `WITH RECURSIVE`. It need not refer to itself.
    fn recursive(&mut self, index: usize, query: &Query) -> Result<Rows> {
        let is_plain = query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
        match &*query.body {
            SetExpr::Query(inner) if is_plain => self.within(query, |binder| binder.recursive(index, inner)),
            SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier, right } if is_plain => self
                .within(query, |binder| {
                    let first = binder.body(left)?;
                    binder.recursive_union(index, first, right, keeps_duplicates(*set_quantifier)?)
                }),
            SetExpr::SetOperation { op: SetOperator::Union, .. } => self.query(query).or_else(|failure| {
                refuse_if(failure.is(Cause::InvalidRecursion), "ORDER BY or LIMIT in a recursive query")
                    .and(Err(failure))
            }),
            _ => self.query(query),
        }
    }

    fn recursive_union(&mut self, index: usize, first: Rows, term: &SetExpr, is_all: bool) -> Result<Rows> {
        let definition = self.common_tables[index].syntax();
        let (shown, mut start) = (folded(&definition.alias.name), first.clone());
        rename(&mut start.items, &definition.alias)?;
        for Item { value, .. } in &mut start.items {
            // The scale of a decimal can change with each step.
            *value = self.typer.known(self.typer.cast(
                value.clone(),
                &base(&value.kind),
                Coercion::Implicit,
            )?)?;
        }
        let (name, items) = (self.fresh(&shown), self.new_columns(&start.items));
        self.common_tables[index].state = State::Recursing(Box::new(self.work_table(&name, &items)?));
        let step = self.body(term)?;
        if let State::Recursing(_) = self.common_tables[index].state {
            return self.set_operation([first, step], SetOperator::Union, is_all);
        }
        if !reads(&step.plan, &name) {
            return Err(invalid_recursion(&shown));
        }
        let is_declared =
            |item: &Item| item.value.modifier.is_some_and(|modifier| modifier >= 0) && !self.is_stored;
        let changes_modifier = first
            .items
            .iter()
            .zip(&step.items)
            .any(|(a, b)| is_declared(a) && a.value.modifier != b.value.modifier);
        let mut sides = [start, step];
        self.match_columns(&mut sides, "UNION")?;
        let [start, step] = sides;
        if start
            .items
            .iter()
            .zip(&items)
            .any(|(overall, first)| overall.value.kind != first.value.kind || changes_modifier)
        {
            // Release 0.3.0 had wider types for the literals of the first term. Only the type of
            // a number may change: dimensions could grow without end.
            let widens = |(new, old): (&Item, &Item)| {
                let (new, old) = (&new.value.kind, &old.value.kind);
                new == old || (old.element().is_number() && base(new.element()) != base(old.element()))
            };
            if self.is_stored && start.items.iter().zip(&items).all(widens) {
                return self.recursive_union(index, start, term, is_all);
            }
            return Err(bad_query(
                "42804",
                format!("a column of {shown:?} changes its type: cast it in the first term"),
            ));
        }
        let mut terms = [renamed(start, &items)?, renamed(step, &items)?];
        let needs_keys = !is_all && items.iter().any(|item| has_forms(&item.value.kind));
        if needs_keys {
            terms = unique_terms(terms, &self.typer.key(self.record(items.clone())?)?)?;
        }
        let [start, step] = terms.map(Arc::new);
        let query = RecursiveQuery::try_new(name, start, step, !is_all && !needs_keys)?;
        Ok(Rows::new(LogicalPlan::RecursiveQuery(query), items))
    }

    /// The rows of the previous step.
    fn work_table(&mut self, name: &str, items: &[Item]) -> Result<Rows> {
        let fields =
            items.iter().map(|item| field(&Column::new(self.fresh(&item.name), item.value.kind.clone())));
        let table = CteWorkTable::new(name, Arc::new(Schema::new(fields.collect::<Vec<_>>())));
        let plan =
            LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(Arc::new(table)), None)?
                .build()?;
        // Its batches have the schema of the whole query. A projection gives them the one that joins expect.
        let rows = Rows::of(plan, &Vec::from_iter(items.iter().map(Item::column)));
        let items = self.new_columns(&rows.items);
        Ok(Rows::new(renamed(rows, &items)?, items))
    }
}

/// Whether a plan reads a work table in a place where recursion is valid.
fn reads(plan: &LogicalPlan, name: &str) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.table_name.table() == name,
        LogicalPlan::Aggregate(node) if node.group_expr.is_empty() => false,
        LogicalPlan::Join(join) if join.join_type == JoinType::Full => false,
        LogicalPlan::Join(join) if join.join_type == JoinType::Left => reads(&join.left, name),
        LogicalPlan::Join(join) if join.join_type == JoinType::Right => reads(&join.right, name),
        _ => plan.inputs().into_iter().any(|input| reads(input, name)),
    }
}
