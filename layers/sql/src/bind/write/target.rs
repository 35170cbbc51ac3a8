//! The table that a statement writes, and the columns to which it may give values.

use crate::catalog::resolved::Relation;
use crate::catalog::table::Table;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::unqualified;
use crate::parse::writes::Action;
use datafusion::sql::sqlparser::ast::{Assignment, AssignmentTarget, ObjectName};
use ebla_schema::Column;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct Target(pub(crate) Arc<Table>);

pub(super) fn names_of(assignment: &Assignment) -> &[ObjectName] {
    match &assignment.target {
        AssignmentTarget::ColumnName(name) => std::slice::from_ref(name),
        AssignmentTarget::Tuple(names) => names,
    }
}

impl Target {
    pub(crate) fn of(relation: Relation, name: &ObjectName) -> Result<Self> {
        let Relation::Table(table) = relation else { return Err(unsupported("a write to a view")) };
        refuse_if(!table.has_rows(), "a write to a log, a series table or a wide table")?;
        if table.rules.sequence.is_some() {
            return Err(bad_query("42809", format!("{name} is a sequence: use setval or ALTER SEQUENCE")));
        }
        Ok(Self(table))
    }

    fn is_writable(&self, name: &str) -> bool {
        match &self.0.schema {
            Some(schema) => {
                schema.fields().place(name).is_some()
                    || name == "_expires"
                    || (name == "_key" && schema.key().is_none())
            }
            None => ["key", "value", "_expires"].contains(&name),
        }
    }

    /// The columns of an `INSERT` or a `COPY`. No names stand for all.
    pub(crate) fn inserted(&self, names: &[String]) -> Result<Vec<Column>> {
        let all = self.0.visible().filter(|column| self.is_writable(&column.name));
        if names.is_empty() { Ok(all.cloned().collect()) } else { self.columns(names) }
    }

    pub(super) fn assigned(&self, assignments: &[Assignment]) -> Result<Vec<Column>> {
        let names = assignments.iter().flat_map(names_of);
        refuse_if(names.clone().any(|name| name.0.len() > 1), "an assignment to a part of a column")?;
        let names: Vec<_> = names.map(unqualified).collect();
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            return Err(bad_query("42601", "SET assigns a column twice: remove one assignment"));
        }
        self.columns(&names)
    }

    pub(crate) fn columns(&self, names: &[String]) -> Result<Vec<Column>> {
        let (table, mut columns) = (self.0.title(), Vec::new());
        for name in names {
            let Some(column) = self.0.column(name).filter(|_| self.is_writable(name)) else {
                let hint = format!("table {table:?} has no writable column {name:?}: see `ebla schema show`");
                return Err(bad_query("42703", hint));
            };
            if columns.contains(column) {
                return Err(bad_query("42701", format!("column {name:?} is named twice: remove one")));
            }
            columns.push(column.clone());
        }
        Ok(columns)
    }

    /// Refuses a value for a column that is `GENERATED ALWAYS`.
    pub(super) fn check_not_generated(&self, column: &str) -> Result<()> {
        let hint = match self.0.rules.identities.get(column) {
            _ if self.0.rules.is_generated(column) => "generated: give DEFAULT",
            Some(true) => "GENERATED ALWAYS: give DEFAULT, or insert with OVERRIDING SYSTEM VALUE",
            Some(false) | None => return Ok(()),
        };
        Err(bad_query("428C9", format!("column {column:?} is {hint}")))
    }

    /// Whether a write may change a reference. Only locks keep its other end from changing meanwhile.
    /// A temporary table needs the checks that come with locks, because its commit has none.
    pub(super) fn needs_locks(&self, action: &Action, assigned: &[Column]) -> bool {
        let rules = &self.0.rules;
        let own = rules.foreign_keys().flat_map(|(it, _)| &it.columns);
        let mut linked = own.chain(rules.referrers.iter().flat_map(|it| &it.columns));
        linked.any(|name| assigned.iter().any(|column| column.name == *name))
            || match action {
                Action::Insert(_) => self.insert_needs_locks(),
                Action::Update(_) => self.0.is_temporary(),
                Action::Delete => self.0.is_temporary() || !rules.referrers.is_empty(),
            }
    }

    pub(crate) fn insert_needs_locks(&self) -> bool {
        self.0.is_temporary() || self.0.rules.foreign_keys().next().is_some()
    }
}
