//! The defaults that a write needs. Its syntax and its table tell them, so their names are resolved with its own.

use super::insert::cells;
use super::interleaving::Uses;
use super::target::{Target, names_of};
use crate::bind::scope::Scope;
use crate::bind::source::Slot;
use crate::bind::{Analysis, Binder, Environment, Item, Planned, Rows, analyze};
use crate::catalog::rules::expressions::{parse_default, sequence_of};
use crate::catalog::table::Table;
use crate::error::Result;
use crate::expr::typed::Typed;
use crate::parse::walk::has_expression;
use crate::parse::{is_default, unqualified, writes};
use datafusion::sql::sqlparser::ast::Expr;
use ebla_pgtypes::Value;
use ebla_schema::{Column, Type};

/// The columns that get new values.
#[derive(Clone)]
pub(crate) struct Assigned {
    pub(crate) columns: Vec<Column>,
    /// Those that each row has yet to get, in this order, with their places among the columns.
    pub(crate) defaults: Vec<(usize, ColumnDefault)>,
}

#[derive(Clone)]
pub(crate) enum ColumnDefault {
    Constant(Value),
    /// The next value of this sequence.
    Drawn(String),
    /// It reads [`Slot::Defaulted`].
    Computed(Box<Planned>),
}

/// A default before it is bound.
pub(crate) struct Needed<'a> {
    pub(crate) column: &'a Column,
    pub(crate) text: &'a str,
    /// Whether `VALUES` or `SET` computes it among the given values.
    pub(crate) is_inline: bool,
}

impl Assigned {
    pub(crate) fn of(columns: Vec<Column>) -> Self {
        Self { columns, defaults: Vec::new() }
    }
}

impl<'a> Needed<'a> {
    pub(crate) fn of(table: &'a Table, column: &'a Column) -> Option<Self> {
        Some(Self { column, text: table.rules.defaults.get(&column.name)?, is_inline: false })
    }

    /// The sequence, if it draws from that without an expression.
    fn sequence(&self) -> Option<&str> {
        let is_integer = matches!(self.column.kind, Type::Smallint | Type::Integer | Type::Bigint);
        sequence_of(self.text).filter(|_| is_integer && !self.is_inline)
    }
}

/// Those that the binder will meet.
pub(crate) fn expressions(needed: &[Needed<'_>]) -> Result<Vec<Expr>> {
    needed.iter().filter(|it| it.sequence().is_none()).map(|it| parse_default(it.text)).collect()
}

pub(crate) fn of_set<'a>(table: &'a Table, parsed: &writes::Write) -> Vec<Needed<'a>> {
    let names = parsed.changes().0.iter().filter(|it| has_expression(*it, is_default)).flat_map(names_of);
    let needed = names.filter_map(|name| Needed::of(table, table.column(&unqualified(name))?));
    needed.map(|it| Needed { is_inline: true, ..it }).collect()
}

/// In the order of the table's columns. A query without a list of columns may need any.
///
/// One is inline if other rows give its column a value, or if it must precede a later cell. A single row of `VALUES`
/// is evaluated with its defaults, in the order of the table's columns. Several rows precede the columns that they omit.
pub(crate) fn of_insert<'a>(target: &'a Target, parsed: &writes::Write) -> Result<Vec<Needed<'a>>> {
    let (table, mut needed) = (&*target.0, Vec::new());
    let Some(insert) = parsed.as_insert().filter(|_| !table.rules.defaults.is_empty()) else {
        return Ok(needed);
    };
    let (listed, height) = (target.inserted(&insert.columns)?, cells(insert, 0).count());
    let place = |column: &Column| listed.iter().position(|it| it == column).unwrap_or(usize::MAX);
    let mut columns: Vec<_> = table.columns.iter().map(|column| (column, place(column))).collect();
    if height > 1 {
        columns.sort_by_key(|(_, place)| *place);
    }
    let mut later = Uses::new(table);
    for (column, place) in columns.into_iter().rev() {
        let given = cells(insert, place).filter(|cell| !is_default(cell)).count();
        let is_given = if height == 0 { insert.columns.contains(&column.name) } else { given == height };
        if let (false, Some(mut default)) = (is_given, Needed::of(table, column)) {
            default.is_inline = given > 0 || Uses::new(table).and_default(&default).must_precede(&later);
            if default.is_inline {
                later = later.and_default(&default);
            }
            needed.push(default);
        }
        later = cells(insert, place).fold(later, Uses::and);
    }
    needed.sort_by_cached_key(|it: &Needed<'_>| table.columns.iter().position(|column| column == it.column));
    Ok(needed)
}

/// For rows that come from no statement's text, and have values for the `given` columns.
pub(crate) fn bind(
    env: &Environment<'_>,
    given: &[Column],
    needed: &[Needed<'_>],
) -> Result<Analysis<Assigned>> {
    analyze(env, &|binder| binder.with_defaults(given.to_vec(), needed))
}

impl Binder<'_> {
    /// Decides what `DEFAULT` stands for from here on.
    pub(super) fn inline_defaults(&mut self, needed: &[Needed<'_>]) -> Result<()> {
        let entry = |it: &Needed<'_>| parse_default(it.text).map(|expr| (it.column.name.clone(), expr));
        self.defaults = needed.iter().filter(|it| it.is_inline).map(entry).collect::<Result<_>>()?;
        Ok(())
    }

    pub(super) fn default_value(&mut self, default: &Needed<'_>) -> Result<Item> {
        let expr = parse_default(default.text)?;
        let value = self.nested(Scope::default(), |binder| binder.stored_default(&expr, default.column))?;
        Ok(Item { name: default.column.name.clone(), value })
    }

    /// The value of a default for its column. An earlier release may have accepted its text.
    pub(in crate::bind) fn stored_default(&mut self, expr: &Expr, column: &Column) -> Result<Typed> {
        let was_stored = std::mem::replace(&mut self.is_stored, true);
        let value = self.expr(expr).and_then(|value| self.assign(value, column));
        self.is_stored = was_stored;
        value
    }

    /// Binds the defaults that are not inline.
    pub(super) fn with_defaults(
        &mut self,
        mut columns: Vec<Column>,
        needed: &[Needed<'_>],
    ) -> Result<Assigned> {
        let mut defaults = Vec::new();
        for default in needed.iter().filter(|it| !it.is_inline) {
            let place = columns.iter().position(|it| it == default.column).unwrap_or(columns.len());
            if place == columns.len() {
                columns.push(default.column.clone());
            }
            defaults.push((place, self.column_default(default)?));
        }
        Ok(Assigned { columns, defaults })
    }

    fn column_default(&mut self, default: &Needed<'_>) -> Result<ColumnDefault> {
        if let Some(sequence) = default.sequence() {
            return Ok(ColumnDefault::Drawn(sequence.to_owned()));
        }
        let item = self.default_value(default)?;
        if let Some(value) = item.value.value() {
            return Ok(ColumnDefault::Constant(value));
        }
        let rows = Rows::new(self.scan_slot(Slot::Defaulted, &[])?.plan, vec![item]);
        self.finish(rows).map(Box::new).map(ColumnDefault::Computed)
    }
}
