//! The items of `FROM`: tables, views and subqueries.

use super::scope::{Lockable, Range, Scope};
use super::source::{Slot, Source};
use super::table_functions::Expansion;
use super::{Binder, Environment, Item, Rows};
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::layout::HIDDEN;
use crate::catalog::resolved::{Relation, find};
use crate::catalog::settings::PUSHDOWN;
use crate::catalog::system;
use crate::catalog::table::{Content, Table};
use crate::catalog::view::View;
use crate::error::{Result, at_most, bad_query, refuse_if, unsupported};
use crate::expr::arrays::data_type;
use crate::expr::trees;
use crate::limits::RELATIONS_MAX;
use crate::parse::{NO_CLAUSES, folded, names, references};
use datafusion::common::TableReference;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{ObjectName, TableAlias, TableFactor, TableFunctionArgs};
use ebla_kernel::meta::QualifiedName;
use ebla_schema::{Column, Type};
use std::sync::Arc;

/// Some items of `FROM`.
pub(super) struct Input {
    pub(super) plan: LogicalPlan,
    pub(super) scope: Scope,
    /// The calls, if it is a function.
    pub(super) expansion: Option<Expansion>,
}

impl Input {
    pub(super) fn new(plan: LogicalPlan, scope: Scope) -> Self {
        Self { plan, scope, expansion: None }
    }

    pub(super) fn named(plan: LogicalPlan, mut range: Range, alias: Option<&TableAlias>) -> Result<Self> {
        if let Some(alias) = alias {
            if range.schema.is_some() && !alias.columns.is_empty() {
                range.fields.get_or_insert_with(|| range.items.clone());
            }
            (range.name, range.schema) = (folded(&alias.name), None);
            rename(&mut range.items, alias)?;
        }
        Ok(Self::new(plan, Scope::of(range)))
    }
}

/// Applies the column names of an alias.
pub(super) fn rename(items: &mut [Item], alias: &TableAlias) -> Result<()> {
    refuse_if(alias.at.is_some(), "AT after an alias")?;
    refuse_if(
        alias.columns.iter().any(|column| column.data_type.is_some()),
        "a column definition list here",
    )?;
    if alias.columns.len() > items.len() {
        return Err(bad_query(
            "42P10",
            format!("{} has only {} columns: give fewer names", alias.name, items.len()),
        ));
    }
    items.iter_mut().zip(&alias.columns).for_each(|(item, column)| item.name = folded(&column.name));
    Ok(())
}

impl Binder<'_> {
    /// `before` has the items that a lateral reference may name.
    pub(super) fn factor(&mut self, factor: &TableFactor, before: &Scope) -> Result<Input> {
        match factor {
            TableFactor::Table { sample: Some(_), .. } => Err(unsupported("TABLESAMPLE")),
            TableFactor::Table {
                name,
                alias,
                args,
                with_hints,
                version: None,
                with_ordinality,
                partitions,
                json_path: None,
                sample: None,
                index_hints,
            } if with_hints.is_empty() && partitions.is_empty() && index_hints.is_empty() => {
                let input = match args {
                    None if !with_ordinality => self.relation(name, alias.as_ref()),
                    Some(TableFunctionArgs { args, settings: None }) => {
                        self.table_function(name, args, *with_ordinality, alias.as_ref(), before)
                    }
                    _ => Err(unsupported("this form of FROM")),
                };
                input.map_err(|failure| {
                    failure.near(name.0.first().and_then(|part| Some(part.as_ident()?.span)))
                })
            }
            TableFactor::Function { lateral: _, name, args, with_ordinality, alias } => {
                self.table_function(name, args, *with_ordinality, alias.as_ref(), before)
            }
            TableFactor::UNNEST {
                alias,
                array_exprs,
                with_offset: false,
                with_offset_alias: None,
                with_ordinality,
            } => self.unnest(array_exprs, *with_ordinality, alias.as_ref(), before),
            TableFactor::Derived { lateral, subquery, alias, sample: None } => {
                let visible = if *lateral { before.clone() } else { Scope::default() };
                let rows = self.nested(visible, |binder| binder.query(subquery))?;
                let lockable = if trees::reads_table(&rows.plan) {
                    Lockable::Refused("a subquery")
                } else {
                    Lockable::Ignored
                };
                self.derived(rows, Range { lockable, ..Range::default() }, alias.as_ref())
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                self.joined(table_with_joins, before)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let Input { plan, scope, .. } = self.joined(table_with_joins, before)?;
                let lockable = Lockable::Refused("a join with an alias");
                Input::named(plan, Range { items: scope.items, lockable, ..Range::default() }, alias.as_ref())
            }
            _ => Err(unsupported("this form of FROM")),
        }
    }

    fn derived(&mut self, rows: Rows, range: Range, alias: Option<&TableAlias>) -> Result<Input> {
        let Rows { plan, items, .. } = self.project(rows)?;
        Input::named(plan, self.as_created(Range { items, ..range }), alias)
    }

    /// Within a view, a relation has the columns that it had when the view was created. Its whole row is current.
    fn as_created(&self, mut range: Range) -> Range {
        if let Some(names) = self.inputs.get(&range.stored) {
            let item = |name: &String| range.items.iter().find(|item| item.name == *name).cloned();
            let items = names.iter().map(|name| item(name).unwrap_or_else(|| Item::dropped(name))).collect();
            range.fields = Some(std::mem::replace(&mut range.items, items));
        }
        range
    }

    pub(super) fn relation(&mut self, name: &ObjectName, alias: Option<&TableAlias>) -> Result<Input> {
        let reference = names::reference(name)?;
        let mut range = Range { name: reference.table().to_owned(), ..Range::default() };
        if reference.schema().is_none()
            && let Some(rows) = self.common_table(&range.name)?
        {
            return self.derived(rows, range, alias);
        }
        self.counts.relations += 1;
        at_most(self.counts.relations, RELATIONS_MAX, "tables")?;
        let Environment { listed, session, settings, ref context, .. } = *self.env;
        if let Some(table) = system::table(&reference, system::Sources { listed, session, settings, context })
        {
            range.schema = Some(reference.schema().unwrap_or("pg_catalog").to_owned());
            let input = self.scan(Arc::new(table), None, range, alias)?;
            self.origins.add(system::oid(&reference).unwrap_or_default(), &input.scope.items);
            return Ok(input);
        }
        let QualifiedName { schema, name, .. } = QualifiedName::of(reference.table());
        (range.schema, range.name, range.stored) =
            (Some(schema.into()), name.into(), reference.table().to_owned());
        let view_oid = |name: &str| system::load::free_oid(name, |_| false);
        let (oid, rows) = match find(self.env.relations, &reference)? {
            Relation::Table(table) if table.is_temporary() && !self.inputs.is_empty() => {
                return Err(unsupported("a temporary table with a name that a view reads"));
            }
            Relation::Table(table) => return self.scan(table, None, range, alias),
            Relation::View(view) => (view_oid(&view.name), self.view(&view)?),
            Relation::Materialized(feed) => {
                let oid = view_oid(&feed.name());
                let (plan, columns) = Materialized::plan(*feed, context)?;
                let plan = LogicalPlanBuilder::from(plan).alias(self.qualifier(&range.name))?.build()?;
                (oid, Rows::of(plan, &columns))
            }
        };
        let input = self.derived(rows, Range { lockable: Lockable::Refused("a view"), ..range }, alias)?;
        self.origins.add(oid, &input.scope.items);
        Ok(input)
    }

    fn qualifier(&mut self, name: &str) -> TableReference {
        let mut unique = name.to_owned();
        while !self.qualifiers.insert(unique.clone()) {
            unique = self.fresh(name);
        }
        TableReference::bare(unique)
    }

    pub(super) fn scan(
        &mut self,
        table: Arc<Table>,
        slot: Option<Slot>,
        mut range: Range,
        alias: Option<&TableAlias>,
    ) -> Result<Input> {
        let shows_hidden = HIDDEN.iter().any(|name| self.mentioned.contains(*name));
        let source = Source {
            slot,
            table: Arc::clone(&table),
            schema: Source::schema_of(&table, shows_hidden),
            takes_filters: table.runs_fragments() && self.env.settings.is_on(PUSHDOWN),
        };
        let qualifier =
            self.qualifier(&alias.map_or_else(|| range.name.clone(), |alias| folded(&alias.name)));
        range.lockable = match table.has_rows() {
            true => Lockable::Rows(table.name.clone(), qualifier.clone()),
            false => Lockable::Refused("this kind of table"),
        };
        let plan = LogicalPlanBuilder::scan(qualifier, Arc::new(source), None)?.build()?;
        let columns =
            table.columns.iter().filter(|column| shows_hidden || !HIDDEN.contains(&column.name.as_str()));
        let (key, family) = (table.key_columns(), Type::Map(Box::new(Type::Text), Box::new(Type::Text)));
        for (column, output) in columns.zip(plan.schema().iter()) {
            let mut item = Item::of(column, Expr::from(output));
            item.value = item.value.with_declared_digits();
            if column.kind == Type::Json && *output.1.data_type() == data_type(&family) {
                item.value.kind = family.clone();
            }
            if !column.is_rectangular {
                self.typer.lists.note(&item.value);
            }
            self.collated.extend(table.rules.collations.contains_key(&column.name).then(|| output.into()));
            range.key.extend(key.contains(&column.name.as_str()).then(|| item.value.expr.clone()));
            if HIDDEN.contains(&column.name.as_str()) || system::is_system_column(&table, column) {
                range.hidden.push(item)
            } else {
                range.items.push(item)
            }
        }
        self.origins.add(table.stored.as_deref().map_or(0, system::load::oid_of), &range.items);
        Input::named(plan, self.as_created(range), alias)
    }

    /// Reads a slot that has these columns. Their names may repeat.
    pub(super) fn scan_slot(&mut self, slot: Slot, columns: &[Column]) -> Result<Rows> {
        let mut unique = columns.to_vec();
        unique.iter_mut().for_each(|column| column.name = self.fresh(&column.name));
        let range = Range { name: self.fresh("rows"), ..Range::default() };
        let table = Table::computed(range.name.clone(), unique, Content::Listed(Vec::new()));
        let Input { plan, mut scope, .. } = self.scan(Arc::new(table), Some(slot), range, None)?;
        for (item, column) in scope.items.iter_mut().zip(columns) {
            item.name.clone_from(&column.name);
            self.origins.set(&item.value, column.origin);
        }
        Ok(Rows::new(plan, scope.items))
    }

    /// A view sees no names of the statement. Its columns keep the types that it was stored with.
    fn view(&mut self, view: &View) -> Result<Rows> {
        let (query, wildcards) = (view.query()?, self.counts.wildcards);
        self.mentioned.extend(references::identifiers(&query));
        let outer =
            (std::mem::take(&mut self.levels), std::mem::take(&mut self.common_tables), self.is_stored);
        self.is_stored = true;
        let inputs = std::mem::replace(&mut self.inputs, view.inputs.clone());
        let clauses = std::mem::replace(&mut self.clauses, &NO_CLAUSES);
        let was_inherited = std::mem::replace(&mut self.is_inherited, view.inputs.is_empty());
        let fell_back = self.falls_back;
        self.falls_back |= self.is_inherited || view.is_lenient;
        let literal_context = self.typer.literal_context.replace(view.literal_context(&self.typer.context)?);
        let rows = self.typer.lists.hidden_from(|| self.query(&query));
        self.typer.literal_context.replace(literal_context);
        (self.inputs, self.clauses, self.is_inherited, self.falls_back) =
            (inputs, clauses, was_inherited, fell_back);
        (self.levels, self.common_tables, self.is_stored) = outer;
        let rows = rows?;
        let names: Vec<_> = rows.items.iter().map(|item| item.name.as_str()).collect();
        let items = view.columns.iter().enumerate().map(|(index, column)| {
            let place =
                if self.counts.wildcards == wildcards { Some(index) } else { view.place(index, &names) };
            let lost = || {
                bad_query(
                    "42703",
                    format!("view {:?} has lost its column {:?}: create it again", view.name, column.name),
                )
            };
            let item = place.and_then(|place| rows.items.get(place)).ok_or_else(lost)?;
            let value = match column.kind.element() {
                // A whole row follows the columns of its table, and an enum its labels.
                Type::Record(_) | Type::Enum(_) => item.value.clone(),
                _ => self.as_stored(item.value.clone(), &column.kind)?,
            };
            if view.inputs.is_empty() {
                self.typer.lists.note(&value);
            }
            Ok(Item { name: column.name.clone(), value })
        });
        Ok(Rows { items: items.collect::<Result<_>>()?, ..rows })
    }
}
