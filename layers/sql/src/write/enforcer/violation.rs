//! The errors of violated constraints. Frameworks parse their message and their detail.

use super::CONSTRAINT;
use crate::catalog::table::Table;
use crate::error::{Cause, Failure, failure};
use crate::run::transaction::changes::DUPLICATE;
use ebla_client::Reason;
use ebla_kernel::meta::local_name;
use ebla_pgtypes::strings::quote_ident;
use ebla_schema::{Datum, Schema, Type};

pub(super) const EXISTS: &str = "already exists";

pub(super) enum Violation<'a> {
    Unique,
    Check,
    /// A child has no parent.
    Orphan,
    /// A row of this parent table still has children.
    Referenced(&'a str),
}

/// A constraint does not hold.
pub(super) fn violated(violation: &Violation<'_>, (stored, name): (&str, &str)) -> Failure {
    let table = local_name(stored);
    let (state, hint) = match violation {
        Violation::Unique => ("23505", "give another value, or use ON CONFLICT"),
        Violation::Check => ("23514", "correct its values"),
        Violation::Orphan => ("23503", "insert the parent first"),
        Violation::Referenced(_) => ("23503", "delete the children first"),
    };
    let foreign = format!("violates foreign key constraint \"{name}\"");
    let message = match violation {
        Violation::Unique => not_unique(name),
        Violation::Check => format!("new row for relation \"{table}\" violates check constraint \"{name}\""),
        Violation::Orphan => format!("insert or update on table \"{table}\" {foreign}"),
        Violation::Referenced(parent) => {
            format!("update or delete on table \"{}\" {foreign} on table \"{table}\"", local_name(parent))
        }
    };
    let named = failure(Reason::ConstraintViolated, state, hint).with_primary(message);
    named.with_fact(CONSTRAINT, name).with_fact("table", stored)
}

fn not_unique(constraint: &str) -> String {
    format!("duplicate key value violates unique constraint \"{constraint}\"")
}

/// Names and their values, as in `(a, b)=(1, 2)`.
pub(super) struct Key(String);

impl Key {
    pub(super) fn new<'a>(names: &[String], values: impl Iterator<Item = (&'a Datum<'a>, &'a Type)>) -> Self {
        let values: Vec<_> = values
            .map(|(value, kind)| {
                crate::expr::text::output(value, kind)
                    .ok()
                    .filter(|_| !value.is_null())
                    .unwrap_or("null".into())
            })
            .collect();
        Self(format!("({})=({:.1000})", names.join(", "), values.join(", ")))
    }

    pub(super) fn of_columns(
        schema: &Schema,
        columns: &[impl AsRef<str>],
        (key, value): (&[u8], &[u8]),
    ) -> Self {
        let (fields, row) = (schema.fields(), schema.row(Some(key), value).0);
        let names: Vec<_> = columns.iter().map(|name| quote_ident(name.as_ref()).into_owned()).collect();
        let places = columns.iter().filter_map(|name| fields.place(name.as_ref()));
        Self::new(&names, places.map(|place| (&row[place], &fields[place].kind)))
    }

    pub(super) fn explain(&self, failure: Failure, verdict: &str) -> Failure {
        failure.with_fact("detail", format!("Key {} {verdict}.", self.0))
    }
}

impl Table {
    /// Adds its primary key to the error of a duplicate.
    pub(crate) fn naming_key(&self, mut failure: Failure) -> Failure {
        if failure.error.fact(CONSTRAINT).is_some() || !failure.is(Cause::UniqueViolation) {
            return failure;
        }
        if let (Some(schema), Some(_), Some(key)) =
            (&self.schema, self.key_pattern(), failure.error.fact(DUPLICATE))
        {
            failure =
                Key::of_columns(schema, &self.key_columns(), (key.as_bytes(), &[])).explain(failure, EXISTS);
        }
        let named = failure.with_primary(not_unique(&self.key_name()));
        named.with_fact(CONSTRAINT, self.key_name()).with_fact("table", self.title())
    }

    /// Adds the column to the error of a missing value.
    pub(crate) fn naming_null(&self, failure: Failure, column: &str) -> Failure {
        let table = local_name(self.title());
        let message =
            format!("null value in column \"{column}\" of relation \"{table}\" violates not-null constraint");
        failure.with_primary(message).with_fact("table", self.title()).with_fact("field", column)
    }
}
