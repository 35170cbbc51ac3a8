//! The relation and the column that a result column shows. Drivers look them up in the catalog.

use super::Item;
use crate::expr::typed::Typed;
use datafusion::common::Column;
use ebla_schema::{Origin, Type};
use std::collections::HashMap;

/// By the columns of the plan, which keep their names through subqueries and joins.
#[derive(Default)]
pub(super) struct Origins(HashMap<Column, (Origin, Type)>);

impl Origins {
    /// Notes the columns of a relation. Those of a view replace those of the tables that it reads.
    pub(super) fn add(&mut self, relation: u32, items: &[Item]) {
        for (index, Item { value, .. }) in items.iter().enumerate() {
            self.set(value, Origin::new(relation, index));
        }
    }

    pub(super) fn set(&mut self, value: &Typed, origin: Origin) {
        if let Some(column) = value.expr.try_as_col().filter(|_| origin.relation != 0) {
            self.0.insert(column.clone(), (origin, value.kind.clone()));
        }
    }

    /// A cast may have changed the type of a column, and left its expression.
    pub(super) fn of(&self, value: &Typed) -> Origin {
        let found = value.expr.try_as_col().and_then(|column| self.0.get(column));
        found.filter(|(_, kind)| *kind == value.kind).map(|(origin, _)| *origin).unwrap_or_default()
    }
}
