//! `INSERT`, `UPDATE` and `DELETE` as the queries that they run.

use super::arbiters::Arbiters;
use super::insert::{Insert, OnConflict};
use super::interleaving::Uses;
use super::target::Target;
use crate::bind::Purpose;
use crate::catalog::layout::{KEY_BYTES, STORED};
use crate::catalog::rules::expressions;
use crate::catalog::table::{Content, Table};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::walk::visit_expressions;
use crate::parse::writes::{self, Action};
use crate::parse::{folded, is_default, own, references, select, table_factor, table_name, unqualified};
use crate::run::{Relation, Run};
use bytes::Bytes;
use datafusion::sql::sqlparser::ast::{
    self, Assignment, AssignmentTarget, BinaryOperator, Expr, Ident, ObjectName, Query, SelectItem, SetExpr,
    TableFactor, TableWithJoins, Value, With,
};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_client::v1;
use ebla_schema::{Column, Schema};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

pub(crate) struct Write {
    pub(super) kind: Kind,
    pub(super) target: Target,
    /// What the statement calls its table.
    alias: Ident,
    /// That table, and those that it joins.
    pub(super) from: Vec<TableWithJoins>,
    pub(super) condition: Option<Expr>,
    pub(super) with: Option<With>,
    /// Those of `RETURNING`.
    pub(super) items: Option<Vec<SelectItem>>,
    /// The columns of a `RETURNING` that reads joined tables. The query that finds the rows computes them.
    pub(super) joined_columns: Option<Vec<Column>>,
    /// Whether each row passes all steps before the next one begins.
    pub(super) is_interleaved: bool,
}

pub(super) enum Kind {
    Insert(Insert),
    Update(Assignments),
    Delete,
}

pub(super) struct Assignments {
    pub(super) columns: Vec<Column>,
    pub(super) values: Vec<SelectItem>,
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn and(a: Option<Expr>, b: Option<Expr>) -> Option<Expr> {
    a.into_iter().chain(b).reduce(|a, b| binary(a, BinaryOperator::And, b))
}

impl Write {
    pub(crate) async fn new(run: &mut Run, parsed: &writes::Write) -> Result<Self> {
        let mut write = Self::of_table(run, &parsed.table, parsed.alias.clone()).await?;
        (write.with, write.from) = (parsed.with.clone(), parsed.from.clone());
        (write.condition, write.items) = (parsed.condition.clone(), parsed.returning.clone());
        write.kind = match parsed.action.clone() {
            Action::Insert(insert) => Kind::Insert(write.insert(insert)?),
            Action::Update(assignments) => Kind::Update(write.assignments(assignments)?),
            Action::Delete => Kind::Delete,
        };
        if write.with.is_some()
            && let Some(TableFactor::Table { name, .. }) = write.from.first_mut().map(|it| &mut it.relation)
        {
            // A common table does not hide the target.
            *name = vec![Ident::new("public"), Ident::with_quote('"', write.target.0.title())].into();
        }
        write.joined_columns = write.describe_joined(run).await?;
        write.is_interleaved = write.order_calls(run).await?;
        write.check_common_tables().map(|()| write)
    }

    /// That of `COPY FROM`, which may give values to identity columns.
    pub(crate) async fn of_copy(run: &mut Run, table: &ObjectName, columns: &[String]) -> Result<Self> {
        let write = Self::of_table(run, table, None).await?;
        let mut insert = Insert { overrides: true, ..write.plain_insert(columns.to_vec(), None)? };
        let generated =
            insert.columns.extract_if(.., |it| write.table().rules.is_generated(&it.name)).count();
        if generated > 0 && insert.names_columns {
            return Err(bad_query("42P10", "COPY names a generated column: remove it"));
        }
        Ok(Self { kind: Kind::Insert(insert), ..write })
    }

    /// `ON CONFLICT` and `RETURNING` run as separate queries, which would evaluate a common table again.
    fn check_common_tables(&self) -> Result<()> {
        let (Some(with), None) = (&self.with, &self.joined_columns) else { return Ok(()) };
        let (mut items, mut condition) = (self.items.clone().unwrap_or_default(), None);
        if let (Kind::Insert(_), Some(set)) = (&self.kind, self.set()) {
            items.extend_from_slice(&set.values);
            condition.clone_from(&self.condition);
        }
        let is_common = |name: &str| with.cte_tables.iter().any(|table| folded(&table.alias.name) == name);
        let read = references::tables(&select(items, Vec::new(), condition))?;
        refuse_if(
            read.iter().any(|name| is_common(name.table())),
            "a common table in a subquery of ON CONFLICT or RETURNING",
        )
    }

    /// The columns of `RETURNING`, if the written rows alone do not give them.
    async fn describe_joined(&self, run: &mut Run) -> Result<Option<Vec<Column>>> {
        let (Some(items), 2..) = (&self.items, self.from.len()) else { return Ok(None) };
        let own = self.describe(run).await;
        let query = Query { with: self.with.clone(), ..*select(items.clone(), self.from.clone(), None) };
        let columns = run.describe(&query, Purpose::Returning).await?.columns;
        if own.is_ok_and(|own| own == columns) {
            return Ok(None);
        }
        // Only the written row has their new values.
        let (table, names) =
            (&self.target.0, references::identifiers(&select(items.clone(), Vec::new(), None)));
        let is_hidden = |column: &Column| table.visible().all(|visible| visible != column);
        refuse_if(
            table.columns.iter().any(|column| names.contains(&column.name) && is_hidden(column)),
            "RETURNING with both hidden columns and those of a joined table",
        )?;
        refuse_if(
            self.set().is_some() && table.rules.generations().next().is_some(),
            "RETURNING the columns of a joined table, if the updated one has generated columns,",
        )?;
        Ok(Some(columns))
    }

    pub(super) fn assigned(&self) -> &[Column] {
        self.set().map_or(&[], |set| &set.columns)
    }

    async fn of_table(run: &mut Run, name: &ObjectName, alias: Option<Ident>) -> Result<Self> {
        let Relation::Table(table) = run.relation(&table_name(name)?).await? else {
            return Err(unsupported("a write to a view"));
        };
        refuse_if(!table.has_rows(), "a write to a log, a series table or a wide table")?;
        if table.rules.sequence.is_some() {
            return Err(bad_query("42809", format!("{name} is a sequence: use setval or ALTER SEQUENCE")));
        }
        let alias = alias.unwrap_or_else(|| Ident::with_quote('"', table.title()));
        Ok(Self {
            kind: Kind::Delete,
            target: Target(table),
            alias,
            from: Vec::new(),
            condition: None,
            items: None,
            with: None,
            joined_columns: None,
            is_interleaved: false,
        })
    }

    fn plain_insert(&self, names: Vec<String>, source: Option<Box<Query>>) -> Result<Insert> {
        Ok(Insert {
            names_columns: !names.is_empty(),
            columns: if names.is_empty() { self.target.all_columns() } else { self.target.columns(names)? },
            source: source.unwrap_or_else(|| own("VALUES (DEFAULT)", Parser::parse_query)),
            on_conflict: OnConflict::Fail,
            arbiters: Arbiters::default(),
            defaulted: Vec::new(),
            inlined: Vec::new(),
            overrides: false,
        })
    }

    fn insert(&mut self, parsed: writes::Insert) -> Result<Insert> {
        let mut insert =
            Insert { overrides: parsed.overrides, ..self.plain_insert(parsed.columns, parsed.source)? };
        if let Some(clause) = parsed.on_conflict {
            insert.arbiters = Arbiters::of(self.table(), clause.target)?;
            (insert.on_conflict, self.condition) = match clause.update {
                Some(update) => (OnConflict::Update(self.assignments(update.assignments)?), update.selection),
                None => (OnConflict::Skip, None),
            };
        }
        insert.expand_defaults(self.table())?;
        if self.with.is_some() {
            let source = std::mem::replace(&mut insert.source, select(Vec::new(), Vec::new(), None));
            (insert.source.with, *insert.source.body) = (self.with.clone(), SetExpr::Query(source));
        }
        Ok(insert)
    }

    pub(crate) fn table(&self) -> &Arc<Table> {
        &self.target.0
    }

    /// Whether it writes several batches outside of `BEGIN`. No server knows the constraints of a temporary table.
    pub(crate) fn is_partial(&self, run: &Run) -> bool {
        run.reading.settings.is_on(crate::catalog::settings::PARTIAL) && !self.table().is_temporary()
    }

    /// Whether it may change a reference, or must read entries. Only locks keep those from changing meanwhile.
    /// A temporary table needs the checks that come with locks, because its commit has none.
    pub(crate) fn needs_locks(&self) -> bool {
        let rules = &self.target.0.rules;
        let mut linked = rules
            .foreign_keys()
            .flat_map(|(it, _)| &it.columns)
            .chain(rules.referrers.iter().flat_map(|it| &it.columns));
        linked.any(|name| self.assigned().iter().any(|column| column.name == *name))
            || self.table().is_temporary()
            || match &self.kind {
                Kind::Insert(insert) => {
                    rules.foreign_keys().next().is_some() || !insert.arbiters.uniques.is_empty()
                }
                Kind::Update(_) => false,
                Kind::Delete => !rules.referrers.is_empty(),
            }
    }

    /// Refuses a value for a column that is `GENERATED ALWAYS`.
    pub(super) fn check_not_generated(&self, column: &str) -> Result<()> {
        if self.table().rules.is_generated(column) {
            return Err(bad_query("428C9", format!("column {column:?} is generated: give DEFAULT")));
        }
        if self.target.0.rules.identities.get(column) != Some(&true) {
            return Ok(());
        }
        Err(bad_query(
            "428C9",
            format!(
                "column {column:?} is GENERATED ALWAYS: give DEFAULT, or insert with OVERRIDING SYSTEM VALUE"
            ),
        ))
    }

    /// Replaces each `DEFAULT` of an assignment by its expression.
    fn expand_defaults(&self, Assignment { target, value }: &mut Assignment) -> Result<()> {
        let (names, mut values) = match (&*target, value) {
            (AssignmentTarget::ColumnName(name), value) => (std::slice::from_ref(name), vec![value]),
            (AssignmentTarget::Tuple(names), Expr::Tuple(values)) => {
                (&names[..], values.iter_mut().collect())
            }
            (AssignmentTarget::Tuple(names), row) => {
                let finds = |expr: &Expr| {
                    if is_default(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                };
                refuse_if(
                    !self.target.0.rules.defaults.is_empty() && visit_expressions(row, finds).is_break(),
                    "DEFAULT within ROW",
                )?;
                (&names[..], Vec::new())
            }
        };
        for (place, name) in names.iter().map(unqualified).enumerate() {
            match values
                .get_mut(place)
                .filter(|value| is_default(value))
                .zip(self.target.0.rules.default_of(&name))
            {
                Some((value, default)) => **value = expressions::parse_default(default)?,
                None => self.check_not_generated(&name)?,
            }
        }
        Ok(())
    }

    fn assignments(&self, mut assignments: Vec<Assignment>) -> Result<Assignments> {
        assignments.iter_mut().try_for_each(|assignment| self.expand_defaults(assignment))?;
        if assignments.len() > 1 && !Uses::of(&assignments, self.table()).is_empty() {
            // PostgreSQL evaluates them in the order of the table's columns.
            assignments.sort_by_cached_key(|assignment| {
                let name = unqualified(match &assignment.target {
                    AssignmentTarget::ColumnName(name) => name,
                    AssignmentTarget::Tuple(names) => names.first()?,
                });
                self.table().columns.iter().position(|column| column.name == name)
            });
        }
        let (mut names, mut values) = (Vec::new(), Vec::new());
        for Assignment { target, value } in assignments {
            let (targets, item) = match target {
                AssignmentTarget::ColumnName(name) => (vec![name], SelectItem::UnnamedExpr(value)),
                AssignmentTarget::Tuple(targets) => {
                    let aliases = targets.iter().map(unqualified).map(Ident::new).collect();
                    (targets, SelectItem::ExprWithAliases { expr: value, aliases })
                }
            };
            refuse_if(targets.iter().any(|name| name.0.len() > 1), "an assignment to a part of a column")?;
            names.extend(targets.iter().map(unqualified));
            values.push(item);
        }
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            return Err(bad_query("42601", "SET assigns a column twice: remove one assignment"));
        }
        Ok(Assignments { columns: self.target.columns(names)?, values })
    }

    pub(super) fn command(&self) -> &'static str {
        match self.kind {
            Kind::Insert(_) => "INSERT",
            Kind::Update(_) => "UPDATE",
            Kind::Delete => "DELETE",
        }
    }

    pub(super) fn set(&self) -> Option<&Assignments> {
        if let Kind::Update(set) | Kind::Insert(Insert { on_conflict: OnConflict::Update(set), .. }) =
            &self.kind
        {
            Some(set)
        } else {
            None
        }
    }

    fn column(&self, name: &str) -> Expr {
        Expr::CompoundIdentifier(vec![self.alias.clone(), name.into()])
    }

    /// Selects the [`STORED`] columns, the new values, and a `RETURNING` that reads joined tables.
    fn select(&self, from: Vec<TableWithJoins>, also: Option<Expr>) -> Box<Query> {
        let is_needed = |name| {
            name != "_value"
                || self.set().is_some()
                || self.items.is_some()
                || self.target.0.rules.are_enforced()
        };
        let stored =
            STORED.map(|name| if is_needed(name) { self.column(name) } else { Expr::value(Value::Null) });
        let assigned = self.set().map_or(&[][..], |set| &set.values);
        let returned = self.items.as_deref().filter(|_| self.joined_columns.is_some()).unwrap_or_default();
        let items =
            stored.into_iter().map(SelectItem::UnnamedExpr).chain(assigned.iter().chain(returned).cloned());
        select(items.collect(), from, and(self.condition.clone(), also))
    }

    /// The rows that an `UPDATE` or `DELETE` changes, among all or among some `keys`.
    pub(super) fn matching(&self, keys: Option<&[Bytes]>) -> Box<Query> {
        let list = keys.map(|keys| {
            keys.iter().map(|key| Expr::value(Value::HexStringLiteral(hex::encode(key)))).collect()
        });
        let mut query = self.select(
            self.from.clone(),
            list.map(|list| Expr::InList { expr: Box::new(self.column(KEY_BYTES)), list, negated: false }),
        );
        query.with.clone_from(&self.with);
        query
    }

    /// The rows that `ON CONFLICT DO UPDATE` changes.
    pub(super) fn conflicting(
        &self,
        run: &mut Run,
        existing: Vec<v1::Row>,
        excluded: Vec<v1::Row>,
    ) -> Box<Query> {
        let from = vec![
            self.given(run, "existing rows", existing, self.alias.clone()),
            self.given(run, "excluded rows", excluded, "excluded".into()),
        ];
        // With a unique constraint, an excluded row comes under the key of the existing one. Its value has all columns.
        if let (Kind::Insert(insert), Some(Ok(Relation::Table(table)))) =
            (&self.kind, run.relations.get_mut("excluded rows"))
            && let Some(schema) =
                Arc::make_mut(table).schema.as_mut().filter(|_| !insert.arbiters.uniques.is_empty())
        {
            *schema = Arc::new(Schema::json(schema.fields().clone()));
        }
        let other = Expr::CompoundIdentifier(vec!["excluded".into(), KEY_BYTES.into()]);
        self.select(from, Some(binary(self.column(KEY_BYTES), BinaryOperator::Eq, other)))
    }

    pub(crate) fn returning(&self, run: &mut Run, rows: Vec<v1::Row>) -> Option<Box<Query>> {
        Some(select(
            self.items.clone()?,
            vec![self.given(run, "written rows", rows, self.alias.clone())],
            None,
        ))
    }

    /// Lets a query read `rows` as a table like the target. No stored table has a space in its name.
    fn given(&self, run: &mut Run, name: &str, rows: Vec<v1::Row>, alias: Ident) -> TableWithJoins {
        let table = Table {
            rows_estimate: Some(rows.len()),
            content: Content::Given(rows.into()),
            ..(*self.target.0).clone()
        };
        run.relations.insert(name.to_owned(), Ok(Relation::Table(Arc::new(table))));
        let alias = ast::TableAlias { explicit: true, name: alias, columns: Vec::new(), at: None };
        table_factor(vec![Ident::with_quote('"', name)].into(), Some(alias))
    }

    /// Binds its queries, which decides the types of parameters. Returns the columns of `RETURNING`.
    pub(crate) async fn describe(&self, run: &mut Run) -> Result<Vec<Column>> {
        if let Kind::Insert(insert) = &self.kind {
            insert.describe(run).await?;
            self.check_conflict_action(run).await?;
        } else {
            run.describe(&self.matching(None), Purpose::Change(self.assigned())).await?;
        }
        if let Some(columns) = &self.joined_columns {
            return Ok(columns.clone());
        }
        let Some(query) = self.returning(run, Vec::new()) else { return Ok(Vec::new()) };
        Ok(run.describe(&query, Purpose::Returning).await?.columns)
    }

    /// A wrong `DO UPDATE` is an error even if no row conflicts.
    pub(super) async fn check_conflict_action(&self, run: &mut Run) -> Result<()> {
        let Some(set) = self.set() else { return Ok(()) };
        let query = self.conflicting(run, Vec::new(), Vec::new());
        run.describe(&query, Purpose::Change(&set.columns)).await.map(drop)
    }
}
