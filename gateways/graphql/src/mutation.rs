//! The mutations of a request, as one transaction. The response is complete before it commits.

use crate::document::Field;
use crate::input::Input;
use crate::limits::{VALUES_MAX, check};
use crate::model::Entity;
use crate::objects::Objects;
use crate::run::{Rows, Run, selected};
use crate::scalar::list;
use crate::statement::{Statement, joined, quoted, table};
use crate::{Result, bad_request};
use ebla_client::{Error, Reason};
use ebla_sql::{Receipt, SQLSTATE};
use std::collections::BTreeSet;

impl Run<'_> {
    pub(crate) async fn transaction(&mut self, root: &Field, receipt: Option<Receipt>) -> Result<String> {
        self.fetch("BEGIN", Statement::default()).await?;
        let mut data = Objects::new(root, 1);
        for field in &root.fields {
            match field.name.as_str() {
                "__typename" => data.add_type(field),
                _ => data.add(field, self.mutation(field).await?),
            }?;
        }
        let data = data.finish().concat();
        if let Some(mut receipt) = receipt {
            receipt.response = Some(data.clone());
            self.session.set_receipt(receipt);
        }
        self.fetch("COMMIT", Statement::default()).await.map(|_| data)
    }

    async fn mutation(&mut self, mutation: &Field) -> Result<Vec<String>> {
        let entity = self.entity(mutation)?;
        let returning = match mutation.named("records").count() {
            0 => String::new(),
            _ => format!("RETURNING {}0", selected(entity, mutation.named("records"), BTreeSet::new())),
        };
        let rows = match mutation.arguments.members().get("objects") {
            Some(objects) => self.insert(entity, objects.items(), &returning).await?,
            None => self.change(entity, &mutation.arguments, &returning).await?,
        };
        let mut response = Objects::new(mutation, 1);
        for field in &mutation.fields {
            match field.name.as_str() {
                "affectedCount" => response.add(field, [rows.changed.to_string()]),
                "records" => response.add(field, [list(self.nodes(field, &rows).await?)]),
                _ => response.add_type(field),
            }?;
        }
        Ok(response.finish())
    }

    async fn insert(&mut self, entity: &Entity, objects: &[Input], returning: &str) -> Result<Rows> {
        if objects.is_empty() {
            return Err(bad_request("`objects` is empty: give at least one"));
        }
        let given: BTreeSet<_> = objects.iter().flat_map(|it| it.members().keys()).collect();
        let mut columns: Vec<_> = entity.columns.iter().filter(|(name, _)| given.contains(name)).collect();
        columns.extend(entity.columns.first().filter(|_| given.is_empty()));
        check(objects.len() * columns.len(), VALUES_MAX, "values in an insert")?;
        let (mut statement, mut rows) = (Statement::default(), Vec::new());
        for object in objects {
            let values = columns.iter().map(|(name, column)| match object.members().get(name) {
                Some(value) => statement.parameter(value.parameter(&column.kind)),
                None => "DEFAULT".to_owned(),
            });
            rows.push(format!("({})", joined(values, ", ")));
        }
        let names = joined(columns.iter().map(|(_, column)| quoted(&column.name)), ", ");
        self.fetch(
            &format!("INSERT INTO {} ({names}) VALUES {} {returning}", table(entity), rows.join(", ")),
            statement,
        )
        .await
    }

    /// An update, or a delete if there is no `set`.
    async fn change(&mut self, entity: &Entity, arguments: &Input, returning: &str) -> Result<Rows> {
        let (mut statement, at_most) = (
            Statement::filtered(entity, arguments.get("filter"))?,
            arguments.unsigned("atMost")?.unwrap_or(1),
        );
        let (table, condition, set) = (table(entity), statement.condition(), arguments.members().get("set"));
        let too_many = || {
            let verb = if set.is_some() { "update" } else { "delete" };
            Error::new(
                Reason::ConditionFailed,
                format!("{verb} impacts too many records: narrow the filter, or raise `atMost`"),
            )
            .with_fact(SQLSTATE, "21000")
        };
        // A forgotten filter must not lock the whole table.
        let probe = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1 OFFSET {at_most}");
        if !self.fetch(&probe, statement.clone()).await?.rows.is_empty() {
            return Err(too_many());
        }
        let head = match set.map(Input::members) {
            None => format!("DELETE FROM {table}"),
            Some(set) if set.is_empty() => {
                return Err(bad_request("`set` is empty: give at least one column"));
            }
            Some(set) => {
                let assignments = entity.columns.iter().filter_map(|(name, it)| {
                    Some(format!(
                        "{} = {}",
                        quoted(&it.name),
                        statement.parameter(set.get(name)?.parameter(&it.kind))
                    ))
                });
                format!("UPDATE {table} SET {}", joined(assignments, ", "))
            }
        };
        let rows = self.fetch(&format!("{head} WHERE {condition} {returning}"), statement).await?;
        if rows.changed > at_most { Err(too_many()) } else { Ok(rows) }
    }
}
