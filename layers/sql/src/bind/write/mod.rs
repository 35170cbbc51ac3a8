//! Binds `INSERT`, `UPDATE` and `DELETE` as a whole, before any row is read or locked.
//!
//! A write has a plan for each of its *steps*: the source, the defaults, `DO UPDATE` and `RETURNING`. The later steps
//! read their rows from a [`Slot`].
//!
//! | File | What it holds |
//! |---|---|
//! | `target.rs`, `arbiters.rs` | the table and its writable columns; the target of `ON CONFLICT` |
//! | `insert.rs`, `changes.rs` | the source of an `INSERT`; `SET` and `WHERE` |
//! | `defaults.rs`, `interleaving.rs` | the defaults that it needs; the order of the calls on sequences |
//! | `with.rs` | writes within `WITH` |

mod arbiters;
mod changes;
pub(crate) mod defaults;
mod insert;
pub(crate) mod interleaving;
mod target;
pub(crate) mod with;

pub(crate) use arbiters::Arbiters;
pub(crate) use target::Target;

use super::from::Input;
use super::scope::Range;
use super::source::Slot;
use super::{Analysis, Binder, Environment, Item, Planned, Rows, analyze};
use crate::catalog::layout::{HIDDEN, STORED};
use crate::catalog::resolved::find;
use crate::catalog::table::Table;
use crate::error::{Result, refuse_if};
use crate::parse::{folded, references, table_name, writes};
use datafusion::common::TableReference;
use defaults::{Assigned, Needed};
use ebla_kernel::meta::{QualifiedName, local_name};
use ebla_pgtypes::Volatility;
use ebla_schema::Column;
use std::sync::Arc;

/// A bound write.
#[derive(Clone)]
pub(crate) struct Write {
    pub(crate) target: Target,
    pub(crate) kind: Kind,
    /// The new values of each row. In an `UPDATE` or `DELETE`, the [`STORED`] columns precede them, and a `RETURNING`
    /// that reads joined tables follows them.
    pub(crate) source: Planned,
    pub(crate) assigned: Assigned,
    /// Any other `RETURNING`. It reads [`Slot::Written`].
    pub(crate) returning: Option<Planned>,
    /// Those of its result.
    pub(crate) columns: Arc<[Column]>,
    /// Whether it cannot try without locks.
    pub(crate) needs_locks: bool,
    /// Whether each row passes all steps before the next one begins.
    pub(crate) is_interleaved: bool,
}

/// `scan` is the qualifier of the target in the source.
#[derive(Clone)]
pub(crate) enum Kind {
    Insert(Option<Box<OnConflict>>),
    Update { scan: TableReference, joins: bool },
    Delete { scan: TableReference },
}

#[derive(Clone)]
pub(crate) struct OnConflict {
    pub(crate) arbiters: Arbiters,
    /// As the source of an `UPDATE`, from [`Slot::Existing`] and [`Slot::Excluded`]. None for `DO NOTHING`.
    pub(crate) update: Option<Planned>,
    pub(crate) assigned: Assigned,
}

/// A parsed write with its table.
struct Statement<'a> {
    parsed: &'a writes::Write,
    target: &'a Target,
    /// What it calls that table.
    alias: String,
    /// The columns of `SET`, as they are written.
    set: Vec<Column>,
    /// Those that the rows of an `INSERT` may need.
    defaults: Vec<Needed<'a>>,
}

/// `locks` tells whether it takes row locks even if it could try without.
pub(crate) fn bind(env: &Environment<'_>, parsed: &writes::Write, locks: bool) -> Result<Analysis<Write>> {
    analyze(env, &|binder| binder.write(parsed, locks))
}

impl Binder<'_> {
    fn write(&mut self, parsed: &writes::Write, locks: bool) -> Result<Write> {
        self.admit(parsed.with.as_ref(), parsed)?;
        let name = TableReference::bare(table_name(&parsed.table)?);
        let target = &Target::of(find(self.env.relations, &name)?, &parsed.table)?;
        let clause = parsed.as_insert().and_then(|insert| insert.on_conflict.as_ref());
        let arbiters = clause.map(|it| Arbiters::of(&target.0, it.target.clone())).transpose()?;
        let alias = parsed.alias.as_ref().map_or_else(|| local_name(name.table()).into_owned(), folded);
        let (set, defaults) = (target.assigned(parsed.changes().0)?, defaults::of_insert(target, parsed)?);
        let needs_locks =
            target.needs_locks(&parsed.action, &set) || arbiters.iter().any(|it| !it.uniques.is_empty());
        let mut statement = Statement { parsed, target, alias, set, defaults };

        let outer = self.common_tables.len();
        self.rechecks = (locks || needs_locks) && parsed.as_insert().is_none();
        parsed.with.iter().try_for_each(|with| self.declare(with))?;
        let (mut write, joined) = match parsed.as_insert() {
            Some(insert) => (self.insert(&mut statement, insert)?, None),
            None => self.update_or_delete(&statement)?,
        };
        self.rechecks = false;
        if let Some(arbiters) = arbiters {
            write.kind = Kind::Insert(Some(Box::new(self.on_conflict(&statement, arbiters)?)));
        }
        self.returning(&statement, &mut write, joined)?;
        let is_interleaved = self.is_interleaved(&statement, &write);
        self.common_tables.truncate(outer);
        Ok(Write { needs_locks, is_interleaved, ..write })
    }

    /// Adds `RETURNING`. If the written rows alone do not give it, `joined` is a source that does.
    fn returning(
        &mut self,
        statement: &Statement<'_>,
        write: &mut Write,
        joined: Option<Planned>,
    ) -> Result<()> {
        let (table, Some(list)) = (&statement.target.0, &statement.parsed.returning) else { return Ok(()) };
        let own = self.later_step(|binder| {
            let input = binder.scan_as(Arc::clone(table), Slot::Written, &statement.alias)?;
            Ok(Rows::new(input.plan, binder.nested(input.scope, |binder| binder.targets(list))?.items))
        });
        let first = STORED.len() + statement.set.len();
        let differs = |it: &Planned| !own.as_ref().is_ok_and(|own| own.columns[..] == it.columns[first..]);
        let Some(joined) = joined.filter(differs) else {
            write.columns = write.returning.insert(own?).columns.as_slice().into();
            return Ok(());
        };
        // Only the written row has their new values.
        refuse_if(
            references::identifiers(list).iter().any(|name| HIDDEN.contains(&name.as_str())),
            "RETURNING with both hidden columns and those of a joined table",
        )?;
        refuse_if(
            !statement.set.is_empty() && table.rules.generations().next().is_some(),
            "RETURNING the columns of a joined table, if the updated one has generated columns,",
        )?;
        write.columns = joined.columns[first..].into();
        write.source = joined;
        Ok(())
    }

    /// A step after the source runs as a separate plan, which would evaluate a shared table again.
    fn later_step(&mut self, bind: impl FnOnce(&mut Self) -> Result<Rows>) -> Result<Planned> {
        let (typer, shared) = (self.typer, std::mem::take(&mut self.shared_tables));
        let planned = typer.lists.hidden_from(|| bind(self).and_then(|rows| self.finish(rows)));
        self.shared_tables = shared;
        let planned = planned?;
        let repeats = self.shared_tables.iter().any(|table| planned.has_node(|node| table.is_scan(node)));
        refuse_if(repeats, "a common table in a subquery of ON CONFLICT or RETURNING").map(|()| planned)
    }

    /// Reads a slot of stored rows.
    fn scan_as(&mut self, table: Arc<Table>, slot: Slot, name: &str) -> Result<Input> {
        let own = QualifiedName::of(table.title());
        let schema = (own.name == name).then(|| own.schema.into_owned());
        self.scan(table, Some(slot), Range { name: name.to_owned(), schema, ..Range::default() }, None)
    }

    /// PostgreSQL evaluates the values of a row in the order of the table's columns. Only volatile ones show that.
    fn sort_values(&self, table: &Table, columns: &mut Vec<Column>, values: &mut Vec<Item>) {
        if self.typer.volatility.get() == Volatility::Volatile {
            let mut pairs: Vec<_> = columns.drain(..).zip(values.drain(..)).collect();
            pairs.sort_by_cached_key(|(column, _)| table.columns.iter().position(|it| it == column));
            (*columns, *values) = pairs.into_iter().unzip();
        }
    }
}

impl Write {
    fn new(target: Target, kind: Kind, source: Planned, assigned: Assigned) -> Self {
        let (returning, columns, needs_locks, is_interleaved) = Default::default();
        Self { target, kind, source, assigned, returning, columns, needs_locks, is_interleaved }
    }
}
