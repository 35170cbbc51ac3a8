//! The edits that change rows. Mutations stay bytes until their edit runs, so a cell costs no allocation.

use super::Table;
use super::row::OpenRow;
use super::sieve::Sieve;
use super::walk::Walker;
use crate::bug::{Bug, is_seeded};
use crate::codec::encode;
use crate::family::{Aggregate, Family, no_family};
use crate::filter::Filter;
use crate::key::{Column, ColumnRef, HeadKey, row_from};
use crate::limits::{
    AT_ONCE_WORK_MAX, MUTATIONS_MAX, PREDICATE_WORK_MAX, QUALIFIER_BYTES_MAX, ROW_KEY_BYTES_MAX,
    TOKEN_KEPT_MS, VALUE_BYTES_MAX,
};
use crate::mutation::{Modify, Time};
use crate::mutations::{self, MutationRef};
use crate::page::PageWriter;
use crate::request::Tablet;
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::limits::EDIT_BYTES_MAX;
use ebla_kernel::edit::{Fault, RowEdit, Rows, Stop};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::sync::Arc;

const CELL_EXISTS: &str =
    "the row has another value in one of these cells: load with --replace to overwrite it";

/// A mutation that was checked. A time of none is that of the leader.
enum Change<'a> {
    Set(ColumnRef<'a>, Option<i64>, &'a [u8]),
    Aggregate(ColumnRef<'a>, Option<i64>, Aggregate, i64),
    /// The first and the last time.
    DeleteCells(ColumnRef<'a>, i64, i64),
    DeleteFamily(u32),
    DeleteRow,
}

/// What a set does to the cell of its time, or without a time to the newest of its column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Existing {
    Replace,
    /// The set is skipped if that cell has the same value. Otherwise the write fails.
    Keep,
}

enum What {
    Mutate { mutations: Bytes, existing: Existing, token: Option<Bytes> },
    Check { predicate: Box<Sieve>, then: Bytes, otherwise: Bytes },
    Modify(Vec<Modify>),
}

struct WriteEdit {
    table: Arc<Table>,
    row: Bytes,
    head: HeadKey,
    what: What,
}

type Decoded = Result<Box<dyn RowEdit>, Stop>;

pub(super) fn mutate(
    table: Arc<Table>,
    row: Bytes,
    (mutations, existing): (Bytes, Existing),
    token: Option<Bytes>,
) -> Decoded {
    check_request(&row, mutations.is_empty())?;
    Ok(edit(table, row, What::Mutate { mutations, existing, token }))
}

pub(super) fn check(
    table: Arc<Table>,
    row: Bytes,
    predicate: &Filter,
    [then, otherwise]: [Bytes; 2],
) -> Decoded {
    check_request(&row, then.is_empty() && otherwise.is_empty())?;
    let predicate = Box::new(Sieve::compile(predicate, &table.families)?);
    // A bad mutation is an error also in the branch that does not run.
    changes(&table, &then).chain(changes(&table, &otherwise)).try_for_each(|change| change.map(drop))?;
    Ok(edit(table, row, What::Check { predicate, then, otherwise }))
}

pub(super) fn modify(table: Arc<Table>, row: Bytes, rules: Vec<Modify>) -> Decoded {
    check_request(&row, rules.is_empty())?;
    check_count(rules.len())?;
    Ok(edit(table, row, What::Modify(rules)))
}

fn edit(table: Arc<Table>, row: Bytes, what: What) -> Box<dyn RowEdit> {
    Box::new(WriteEdit { table, head: HeadKey::of(&row), row, what })
}

/// The first two texts are those of Bigtable, because programs compare them.
fn check_request(row: &[u8], lacks_mutations: bool) -> Result<(), Stop> {
    let hint = match row.len() {
        0 => "Row keys must be non-empty".to_owned(),
        _ if lacks_mutations => "No mutations provided".to_owned(),
        bytes if bytes > ROW_KEY_BYTES_MAX => {
            format!("a row key of {bytes} bytes is above the limit of {ROW_KEY_BYTES_MAX}: shorten it")
        }
        _ => return Ok(()),
    };
    Err(Stop::bad_request(hint))
}

fn check_count(mutations: usize) -> Result<(), Stop> {
    if mutations <= MUTATIONS_MAX {
        return Ok(());
    }
    Err(Stop::bad_request(format!("a write has at most {MUTATIONS_MAX} mutations: split it")))
}

fn changes<'a>(table: &'a Table, list: &'a [u8]) -> impl Iterator<Item = Result<Change<'a>, Stop>> {
    (1..).zip(mutations::each(list)).map(|(count, mutation)| {
        check_count(count)?;
        change(
            table,
            mutation.ok_or_else(|| Stop::bad_request("a mutation is malformed: correct the client"))?,
        )
    })
}

fn change<'a>(table: &Table, mutation: MutationRef<'a>) -> Result<Change<'a>, Stop> {
    Ok(match mutation {
        MutationRef::Set(named, time, value) => {
            let (column, Family { name, aggregate, .. }) = column(table, named)?;
            if aggregate.is_some() && value.len() != size_of::<i64>() {
                return Err(Stop::bad_request(format!(
                    "family {name:?} has aggregates: give a number of eight bytes"
                )));
            }
            check_value(value.len())?;
            Change::Set(column, time_us(table, time)?, value)
        }
        MutationRef::Aggregate(named, time, input) => {
            let (column, Family { name, aggregate, .. }) = column(table, named)?;
            let hint =
                || format!("family {name:?} has no aggregates: increment the cell, or use another family");
            let aggregate = aggregate.ok_or_else(|| Stop::bad_request(hint()))?;
            Change::Aggregate(column, time_us(table, time)?, aggregate, input)
        }
        MutationRef::DeleteColumn(named, from_us, to_us) => {
            for bound in [from_us].into_iter().chain(to_us) {
                time_us(table, Time::Exact(bound))?;
            }
            if to_us.is_some_and(|to_us| to_us < from_us) {
                return Err(Stop::bad_request("the range of times ends before it starts: swap its bounds"));
            }
            Change::DeleteCells(column(table, named)?.0, from_us, to_us.map_or(i64::MAX, |to_us| to_us - 1))
        }
        MutationRef::DeleteFamily(family) => Change::DeleteFamily(column(table, (family, &[]))?.0.family),
        MutationRef::DeleteRow => Change::DeleteRow,
    })
}

fn column<'t, 'a>(
    table: &'t Table,
    (family, qualifier): (&str, &'a [u8]),
) -> Result<(ColumnRef<'a>, &'t Family), Stop> {
    let (id, family) =
        table.families.named(family).ok_or_else(|| Stop::Failed(Fault::NotFound, no_family(family)))?;
    if qualifier.len() > QUALIFIER_BYTES_MAX {
        let bytes = qualifier.len();
        let hint =
            format!("a qualifier of {bytes} bytes is above the limit of {QUALIFIER_BYTES_MAX}: shorten it");
        return Err(Stop::bad_request(hint));
    }
    Ok((Column { family: id, qualifier }, family))
}

fn check_value(bytes: usize) -> Result<(), Stop> {
    if bytes <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(Stop::bad_request(format!(
        "a value of {bytes} bytes is above the limit of {VALUE_BYTES_MAX}: split it"
    )))
}

fn time_us(table: &Table, time: Time) -> Result<Option<i64>, Stop> {
    let unit_us = table.families.unit_us();
    match time {
        Time::Server => Ok(None),
        Time::Exact(time_us @ ..0) | Time::About(time_us @ ..0) => {
            Err(Stop::bad_request(format!("the time {time_us} is negative: give microseconds since 1970")))
        }
        Time::Exact(time_us) if time_us % unit_us != 0 => Err(Stop::bad_request(format!(
            "Timestamp granularity mismatch: the table keeps milliseconds, so give a multiple of 1000, not {time_us}"
        ))),
        Time::Exact(time_us) | Time::About(time_us) => Ok(Some(time_us - time_us % unit_us)),
    }
}

impl RowEdit for WriteEdit {
    fn key(&self) -> &Bytes {
        &self.head.0
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        let reads =
            (!matches!(self.what, What::Mutate { existing: Existing::Replace, .. })).then_some(Action::Read);
        reads.into_iter().chain([Action::Write]).map(|action| (action, Keys::One(&self.row))).collect()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        match &self.what {
            What::Mutate { mutations, existing, token } => {
                if let Some(token) = token.as_ref().map(|token| self.head.token(token)) {
                    if rows.get(&token)?.is_some() {
                        return Ok(Bytes::new());
                    }
                    if !is_seeded(Bug::TokenNotStored) {
                        rows.put(token, Bytes::new(), Some(TOKEN_KEPT_MS))?;
                    }
                }
                self.apply(rows, mutations, *existing).map(|()| Bytes::new())
            }
            What::Check { predicate, then, otherwise } => {
                let holds = self.holds(rows, predicate)?;
                self.apply(rows, if holds { then } else { otherwise }, Existing::Replace)
                    .map(|()| encode(&holds))
            }
            What::Modify(rules) => self.modify(rows, rules),
        }
    }
}

impl WriteEdit {
    fn holds(&self, rows: &mut Rows<'_>, predicate: &Sieve) -> Result<bool, Stop> {
        let Some(value) = rows.get(&self.head.0)? else { return Ok(false) };
        let (mut walker, mut progress) =
            (Walker::new(&self.table, predicate, rows, rows.scope().now_ms), predicate.fresh());
        walker.work_left = if rows.may_wait() { PREDICATE_WORK_MAX } else { AT_ONCE_WORK_MAX };
        if walker.walk(rows, (&self.head, &self.row, &value), &mut progress)? {
            return Ok(progress.has_cells);
        }
        if !rows.may_wait() {
            return Err(Stop::WouldWait);
        }
        Err(Stop::bad_request(
            "the predicate needs too much work on this row: begin it with a filter on columns",
        ))
    }

    fn apply(&self, rows: &mut Rows<'_>, mutations: &[u8], existing: Existing) -> Result<(), Stop> {
        if mutations.is_empty() {
            return Ok(());
        }
        let before = rows.get(&self.head.0)?;
        let mut row = OpenRow::open(&self.table, rows, &self.head, before.as_ref())?;
        for change in changes(&self.table, mutations) {
            match change? {
                Change::Set(column, time_us, value) => {
                    let kept = match (existing, time_us) {
                        (Existing::Replace, _) => None,
                        (Existing::Keep, Some(time_us)) => row.get(column.at(time_us))?,
                        (Existing::Keep, None) => row.newest(column)?.map(|(_, value)| value),
                    };
                    match kept {
                        None => row.set(column.at(time_us.unwrap_or(row.now_us)), value.into())?,
                        Some(kept) if kept[..] == *value => {}
                        Some(_) => return Err(Stop::bad_request(CELL_EXISTS)),
                    }
                }
                Change::Aggregate(column, time_us, aggregate, input) => {
                    let name = column.at(time_us.unwrap_or(row.now_us));
                    let combined = match (row.get(name)?.map(|value| number(&value)).transpose()?, aggregate)
                    {
                        (None, _) => input,
                        (Some(present), Aggregate::Sum) => sum(present, input)?,
                        (Some(present), Aggregate::Min) => present.min(input),
                        (Some(present), Aggregate::Max) => present.max(input),
                    };
                    row.set(name, combined.to_be_bytes().to_vec().into())?;
                }
                Change::DeleteCells(column, from_us, last_us) => {
                    row.delete_cells(column, from_us, last_us)?
                }
                Change::DeleteFamily(family) => row.delete_family(family)?,
                Change::DeleteRow => row.delete_all()?,
            }
        }
        row.close()
    }

    fn modify(&self, rows: &mut Rows<'_>, rules: &[Modify]) -> Result<Bytes, Stop> {
        let before = rows.get(&self.head.0)?;
        let mut row = OpenRow::open(&self.table, rows, &self.head, before.as_ref())?;
        let (mut cells, mut bytes) = (BTreeMap::new(), 0);
        for rule in rules {
            let (Modify::Append { family, qualifier, .. } | Modify::Increment { family, qualifier, .. }) =
                rule;
            let (column, Family { aggregate: None, .. }) = column(&self.table, (family, qualifier))? else {
                let hint = format!("family {family:?} has aggregates: add to a cell with a time instead");
                return Err(Stop::bad_request(hint));
            };
            let (time_us, present) = row.newest(column)?.unzip();
            let value = match rule {
                Modify::Append { value, .. } => [&present.unwrap_or_default()[..], value].concat(),
                Modify::Increment { amount, .. } => {
                    sum(present.map_or(Ok(0), |value| number(&value))?, *amount)?.to_be_bytes().to_vec()
                }
            };
            // Many appends to one long value would copy it each time.
            bytes += value.len();
            if bytes > EDIT_BYTES_MAX {
                return Err(Stop::bad_request(format!(
                    "one write may change at most {EDIT_BYTES_MAX} bytes: split it"
                )));
            }
            check_value(value.len())?;
            let name = column.at(row.now_us.max(time_us.unwrap_or(0)));
            row.set(name, value.clone().into())?;
            cells.insert(name, (family, value));
        }
        row.close()?;
        let mut page = PageWriter::default();
        page.reserve(0);
        cells.iter().for_each(|(name, (family, value))| page.put((family, *name), value, None));
        Ok(page.into_cells())
    }
}

fn sum(present: i64, amount: i64) -> Result<i64, Stop> {
    let overflow =
        || Stop::bad_request("the sum does not fit 64 bits, and nothing was written: add a smaller amount");
    present.checked_add(amount).ok_or_else(overflow)
}

fn number(value: &[u8]) -> Result<i64, Stop> {
    let hint = || {
        format!(
            "the cell has {} bytes and is no number of eight: delete it, or use another column",
            value.len()
        )
    };
    value.try_into().map(i64::from_be_bytes).map_err(|_| Stop::Failed(Fault::NotANumber, hint()))
}

/// Deletes the rows of a range within one tablet.
pub(super) struct DropRows {
    rows: KeyRange,
    stored: KeyRange,
}

impl DropRows {
    pub(super) fn new(rows: KeyRange) -> Result<Self, Stop> {
        let is_short = |key: &Bytes| key.len() <= ROW_KEY_BYTES_MAX + 1;
        let stored = KeyRange::new(HeadKey::of(rows.start()).0, rows.end().map(|end| HeadKey::of(end).0));
        let stored = stored.ok().filter(|_| is_short(rows.start()) && rows.end().is_none_or(is_short));
        let hint =
            || format!("the range is empty, or a bound has more than {ROW_KEY_BYTES_MAX} bytes: correct it");
        Ok(Self { stored: stored.ok_or_else(|| Stop::bad_request(hint()))?, rows })
    }
}

impl RowEdit for DropRows {
    fn key(&self) -> &Bytes {
        self.stored.start()
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        vec![(Action::Write, Keys::Range(&self.rows))]
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        rows.delete_range(&self.stored)?;
        let end = rows.scope().tablet.end().filter(|end| self.stored.contains(end));
        Ok(encode(&Tablet { end: end.map(|end| row_from(end)), bytes: 0 }))
    }
}
