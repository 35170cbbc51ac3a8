//! Generated columns. Workers compute them, and tablet servers check them like any constraint.

use super::plan;
use crate::catalog::rules::{Constraint, Rules};
use crate::catalog::table::{Table, no_column};
use crate::error::{Result, bad_query, failure, refuse_if};
use crate::expr::text::DEFAULTS;
use crate::plan::evaluator::Evaluator;
use ebla_client::{Reason, v1};
use ebla_pgtypes::types::sql_name;
use ebla_pgtypes::{Coercion, Value, assign, coercion};
use ebla_schema::{Column, Datum, Schema, Type};

#[derive(Debug)]
pub(super) struct Generator {
    pub(super) place: usize,
    column: Column,
    evaluator: Evaluator,
    /// That of the expression.
    kind: Type,
}

impl Generator {
    pub(super) fn new(table: &Table, schema: &Schema, constraint: &Constraint) -> Result<Self> {
        let name = constraint.generation().map_or("", |(name, _)| name);
        let planned =
            plan(table, constraint)?.and_then(|(evaluator, mut kinds)| Some((evaluator, kinds.pop()?)));
        let (place, (evaluator, kind)) =
            schema.fields().place(name).zip(planned).ok_or_else(|| no_column(name))?;
        let column = schema.fields()[place].clone();
        if coercion(&kind, &column.kind).is_none_or(|needed| needed > Coercion::Assignment) {
            return Err(bad_query(
                "42804",
                format!("the expression of column {name:?} has the type {}: add a cast", sql_name(&kind)),
            ));
        }
        Ok(Self { place, column, evaluator, kind })
    }

    pub(super) fn values(&self, rows: &[&v1::Row]) -> Result<Vec<Value>> {
        let assigned = |value| Ok(assign(&value, &self.kind, &self.column, &DEFAULTS)?);
        self.evaluator.values(rows)?.into_iter().flatten().flatten().map(assigned).collect()
    }

    pub(super) fn check(&self, rows: &[&v1::Row], decoded: &[Vec<Datum<'_>>]) -> Result<()> {
        let Column { name, kind, .. } = &self.column;
        let mut expected = self.values(rows)?.into_iter().map(|value| value.json(kind)).zip(decoded);
        let Some((json, _)) = expected.find(|(json, row)| *json != row[self.place].json(kind)) else {
            return Ok(());
        };
        let hint = format!("column {name:?} is generated: give it the value {json:.100}, or write with SQL");
        Err(failure(Reason::ConstraintViolated, "428C9", hint))
    }
}

impl Rules {
    /// Checks how its generated columns relate to the others, and to its primary `key`.
    pub(crate) fn check_generations(&self, key: &[String]) -> Result<()> {
        for constraint in &self.constraints {
            let Some((name, _)) = constraint.generation() else { continue };
            refuse_if(key.contains(name), "a generated column in a primary key")?;
            if self.defaults.contains_key(name)
                || self.generations().filter(|(other, _)| *other == name).count() > 1
            {
                return Err(bad_query(
                    "42601",
                    format!("column {name:?} is generated, and has another default: remove one"),
                ));
            }
            if let Some(other) = constraint.columns[1..].iter().find(|input| self.is_generated(input)) {
                return Err(bad_query(
                    "42P17",
                    format!("column {name:?} reads the generated column {other:?}: repeat its expression"),
                ));
            }
        }
        Ok(())
    }

    /// Refuses a change of a column from which another one is generated.
    pub(crate) fn check_no_input(&self, column: &String) -> Result<()> {
        let mut generated = self.constraints.iter().filter(|it| it.generation().is_some());
        refuse_if(
            generated.any(|it| it.columns[1..].contains(column)),
            "unless the generated column is dropped first, a change of a column that it reads",
        )
    }
}
