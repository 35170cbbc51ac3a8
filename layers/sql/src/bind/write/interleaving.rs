//! Orders the calls of a write on its sequences as PostgreSQL does.
//!
//! The source, the defaults, `DO UPDATE` and `RETURNING` each take a batch of rows. That shows only if two of them use the
//! same sequence. Such a write is *interleaved*: its batches have one row.

use super::defaults::{self, Needed};
use super::{Statement, Write};
use crate::bind::Binder;
use crate::catalog::rules::expressions::{first_argument, named_relation, parse_default, sequence_of};
use crate::catalog::table::Table;
use crate::parse::walk::visit_expressions;
use crate::parse::{unqualified, writes};
use datafusion::sql::sqlparser::ast::{Expr, Visit};
use ebla_kernel::meta::local_name;
use ebla_pgtypes::Volatility;
use std::collections::BTreeSet;

/// The sequences that some expressions use.
pub(crate) struct Uses<'a> {
    target: &'a Table,
    /// None stands for any, as with `lastval`.
    pub(crate) sequences: BTreeSet<Option<String>>,
    draws: bool,
}

impl<'a> Uses<'a> {
    pub(super) fn new(target: &'a Table) -> Self {
        Self { target, sequences: BTreeSet::new(), draws: false }
    }

    /// Those of the source of an `INSERT` that has these defaults.
    pub(crate) fn of_source(target: &'a Table, insert: &writes::Insert, defaults: &[Needed<'_>]) -> Self {
        let given = Self::new(target).and(&insert.source);
        defaults.iter().filter(|it| it.is_inline).fold(given, Self::and_default)
    }

    pub(super) fn and(mut self, tree: &impl Visit) -> Self {
        visit_expressions(tree, |expr| {
            if let Expr::Function(call) = expr
                && matches!(&*unqualified(&call.name), "nextval" | "currval" | "setval" | "lastval")
            {
                self.draws |= unqualified(&call.name) == "nextval";
                self.sequences.insert(match first_argument(call) {
                    // Another table stands for its sequences.
                    Some(Expr::Function(inner)) if unqualified(&inner.name) == "pg_get_serial_sequence" => {
                        named_relation(inner).filter(|table| *table != local_name(self.target.title()))
                    }
                    _ => named_relation(call).map(|name| local_name(&name).into_owned()),
                });
            }
        });
        self
    }

    /// It parses only a text that may call one of those functions in another way than `serial` does.
    pub(super) fn and_default(mut self, default: &Needed<'_>) -> Self {
        match sequence_of(default.text) {
            Some(sequence) => {
                self.sequences.insert(Some(local_name(sequence).into_owned()));
                Self { draws: true, ..self }
            }
            None if default.text.contains("val") => self.and(&parse_default(default.text).ok()),
            None => self,
        }
    }

    fn overlaps(&self, other: &Self) -> bool {
        let (own, others) = (&self.sequences, &other.sequences);
        own.iter().any(|own| others.iter().any(|its| own == its || own.is_none() || its.is_none()))
    }

    /// `lastval` shows the order of any two draws.
    pub(super) fn must_precede(&self, later: &Self) -> bool {
        self.overlaps(later) || self.draws && later.draws
    }
}

impl Binder<'_> {
    pub(super) fn is_interleaved(&self, statement: &Statement<'_>, write: &Write) -> bool {
        if self.typer.volatility.get() != Volatility::Volatile {
            return false;
        }
        let (parsed, table) = (statement.parsed, &*statement.target.0);
        let (assignments, condition) = parsed.changes();
        let mut changing = defaults::of_set(table, parsed).iter().fold(Uses::new(table), Uses::and_default);
        changing = assignments.iter().map(|it| &it.value).chain(condition).fold(changing, Uses::and);
        let (source, changing) = match parsed.as_insert() {
            Some(insert) => (Uses::of_source(table, insert, &statement.defaults), changing),
            None if write.returning.is_some() => (changing.and(&parsed.from), Uses::new(table)),
            None => return false,
        };
        let steps = [
            self.common_tables.iter().filter_map(|it| it.definition.as_deref()).fold(source, Uses::and),
            statement.defaults.iter().filter(|it| !it.is_inline).fold(Uses::new(table), Uses::and_default),
            changing,
            Uses::new(table).and(&parsed.returning),
        ];
        steps.iter().enumerate().any(|(place, step)| steps[..place].iter().any(|it| it.overlaps(step)))
    }
}
