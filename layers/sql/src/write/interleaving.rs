//! Orders the calls of a write on its sequences as PostgreSQL does.
//!
//! The source, the defaults, `DO UPDATE` and `RETURNING` each take a batch of rows. That shows only if two of them use the
//! same sequence. Such a write is *interleaved*: its batches have one row.

use super::insert::{Insert, values_of};
use super::statement::{Kind, Write};
use crate::catalog::rules::expressions::{first_argument, named_relation, parse_default};
use crate::catalog::table::Table;
use crate::error::Result;
use crate::parse::unqualified;
use crate::parse::walk::visit_expressions;
use crate::run::Run;
use datafusion::sql::sqlparser::ast::{Expr, Value, Visit};
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

/// The sequences that some expressions use. None stands for any, as with `lastval`. The flag tells whether they draw.
#[derive(Default)]
pub(super) struct Uses(BTreeSet<Option<String>>, bool);

impl Uses {
    pub(super) fn of(tree: &impl Visit, target: &Table) -> Self {
        Self::default().and(tree, target)
    }

    fn and(mut self, tree: &impl Visit, target: &Table) -> Self {
        _ = visit_expressions(tree, |expr| {
            if let Expr::Function(call) = expr
                && matches!(&*unqualified(&call.name), "nextval" | "currval" | "setval" | "lastval")
            {
                self.1 |= unqualified(&call.name) == "nextval";
                self.0.insert(match first_argument(call) {
                    // Another table stands for its sequences.
                    Some(Expr::Function(inner)) if unqualified(&inner.name) == "pg_get_serial_sequence" => {
                        named_relation(inner).filter(|table| table != target.title())
                    }
                    _ => named_relation(call),
                });
            }
            ControlFlow::<()>::Continue(())
        });
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.0.iter().any(|own| other.0.iter().any(|its| own == its || own.is_none() || its.is_none()))
    }
}

impl Write {
    /// Tells whether it is interleaved.
    pub(super) async fn order_calls(&mut self, run: &mut Run) -> Result<bool> {
        let table = &*self.target.0;
        let (returning, mut changing) = (Uses::of(&self.items, table), Uses::of(&self.condition, table));
        if let Some(set) = self.set() {
            changing = changing.and(&set.values, table);
        }
        let Kind::Insert(insert) = &mut self.kind else {
            let changing = changing.and(&self.from, table).and(&self.with, table);
            return Ok(self.joined_columns.is_none() && changing.overlaps(&returning));
        };
        let mut source = Uses::of(&insert.source, table);
        if !source.is_empty() {
            insert.sort_cells(table);
            insert.inline_defaults(table)?;
            Box::pin(run.lend_sequences(&self.target.0)).await?;
            source = source.and(&insert.source, table);
        } else if changing.is_empty() && returning.is_empty() {
            return Ok(false);
        }
        let mut defaults = Uses::default();
        for (name, default) in &table.rules.defaults {
            let is_given = insert.names_columns && insert.columns.iter().any(|it| it.name == *name);
            if !is_given || insert.defaulted.contains(name) {
                defaults = defaults.and(&parse_default(default)?, table);
            }
        }
        let steps = [source, defaults, changing, returning];
        Ok(steps.iter().enumerate().any(|(place, step)| steps[..place].iter().any(|it| it.overlaps(step))))
    }
}

impl Insert {
    /// A single row of `VALUES` is evaluated in the order of the table's columns, with a cell for each default.
    fn sort_cells(&mut self, table: &Table) {
        let Some([row]) = values_of(&mut self.source).map(|values| &mut values.rows[..]) else { return };
        // The binder reports a wrong number of cells.
        if !self.names_columns || row.content.len() != self.columns.len() {
            return;
        }
        let mut cells: HashMap<_, _> =
            self.columns.drain(..).map(|it| it.name).zip(row.content.drain(..)).collect();
        for column in &table.columns {
            if let Some(cell) = cells.remove(&column.name) {
                row.content.push(cell);
            } else if table.rules.defaults.contains_key(&column.name) {
                row.content.push(Expr::value(Value::Null));
                self.defaulted.push(column.name.clone());
            } else {
                continue;
            }
            self.columns.push(column.clone());
        }
    }

    /// Moves a default into its cells of `VALUES` if it must precede a later cell. `lastval` shows the order of any two draws.
    fn inline_defaults(&mut self, table: &Table) -> Result<()> {
        let Some(values) = values_of(&mut self.source) else { return Ok(()) };
        let mut later = Uses::default();
        for (place, column) in self.columns.iter().enumerate().rev() {
            let default =
                table.rules.defaults.get(&column.name).filter(|_| self.defaulted.contains(&column.name));
            let default = default.map(|text| parse_default(text)).transpose()?.filter(|default| {
                let own = Uses::of(default, table);
                own.overlaps(&later) || own.1 && later.1
            });
            self.inlined.extend(default.is_some().then(|| column.name.clone()));
            for cell in values.rows.iter_mut().filter_map(|row| row.content.get_mut(place)) {
                if let Some(default) = &default {
                    cell.clone_from(default);
                }
                later = later.and(&*cell, table);
            }
        }
        Ok(())
    }
}
