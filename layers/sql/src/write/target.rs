//! The table that a statement writes: the rows of its queries as keys and values.

use crate::catalog::layout::STORED;
use crate::catalog::table::Table;
use crate::error::{Result, SQLSTATE, bad_query, failed, failure, refuse_if, unsupported};
use crate::expr::arrays::{Row, bytes};
use crate::run::transaction::changes::{Change, Changes, Expected};
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Hlc, Reason};
use ebla_schema::{Column, Datum, Misfit, Schema, Type};
use std::sync::Arc;

/// What a statement does to one row.
#[derive(Clone)]
pub(super) struct Edit {
    pub(super) change: Change,
    /// The row before an update or a delete.
    pub(super) old: Option<v1::Row>,
    /// The deletion of its former key, if that changes.
    pub(super) leaves: Option<Change>,
    /// The values of a `RETURNING` that reads joined tables.
    pub(super) returned: Row,
    /// The lock that it has yet to take on the old row.
    pub(super) lock: Option<LockMode>,
    /// Those of its new keys and entries that are locked already, and free.
    pub(super) reserved: Vec<Bytes>,
}

impl Edit {
    fn new(change: Change) -> Self {
        Self { change, old: None, leaves: None, returned: Row::new(), lock: None, reserved: Vec::new() }
    }

    /// For an old row that was read under this lock.
    pub(super) fn holding(self, mode: LockMode) -> Self {
        Self { lock: self.lock.filter(|needed| *needed > mode), ..self }
    }

    pub(super) fn deleting(row: v1::Row) -> Self {
        Self { old: Some(row.clone()), lock: Some(LockMode::Update), ..Self::new(deletion(row)) }
    }

    /// The key that the row had, or that an `INSERT` proposes.
    pub(super) fn key(&self) -> &Bytes {
        &self.leaves.as_ref().unwrap_or(&self.change).row.key
    }

    /// The version that an `UPDATE` or `DELETE` has read.
    pub(super) fn version(&self) -> Hlc {
        self.old.as_ref().map_or(Hlc::MIN, |old| Hlc(old.ts))
    }
}

pub(super) struct Target(pub(crate) Arc<Table>);

/// Takes the [`STORED`] columns from the start of `row`.
fn take_stored(row: &mut Row) -> v1::Row {
    let own: Row = row.drain(..STORED.len()).collect();
    let number = |value: &Datum<'_>| {
        if let Datum::Integer(number) | Datum::Timestamp(number) = value { number.cast_unsigned() } else { 0 }
    };
    let (key, value) = (bytes(&own[0]).unwrap_or_default(), bytes(&own[1]).unwrap_or_default());
    v1::Row {
        key,
        value,
        counter: own[1].is_null(),
        ts: number(&own[2]),
        expires_ms: number(&own[3]) / 1_000,
        value_bytes: 0,
    }
}

/// As in PostgreSQL, only a change of a key waits for `FOR KEY SHARE`.
fn update_mode(changes_key: bool) -> LockMode {
    if changes_key { LockMode::Update } else { LockMode::NoKeyUpdate }
}

fn deletion(row: v1::Row) -> Change {
    Change { expected: Expected::Version(Hlc(row.ts)), row, deletes: true }
}

pub(super) fn deleted(mut row: Row) -> Edit {
    let stored = take_stored(&mut row);
    Edit { returned: row, ..Edit::deleting(stored) }
}

impl Target {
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

    /// The columns of an `INSERT` that names none.
    pub(super) fn all_columns(&self) -> Vec<Column> {
        self.0.visible().filter(|column| self.is_writable(&column.name)).cloned().collect()
    }

    pub(super) fn columns(&self, names: impl IntoIterator<Item = String>) -> Result<Vec<Column>> {
        let mut columns = Vec::new();
        for name in names {
            let column = self.0.columns.iter().find(|column| column.name == name && self.is_writable(&name));
            let column = column.ok_or_else(|| {
                bad_query(
                    "42703",
                    format!(
                        "table {:?} has no writable column {name:?}: see `ebla schema show`",
                        self.0.title()
                    ),
                )
            })?;
            if columns.contains(column) {
                return Err(bad_query("42701", format!("column {name:?} is named twice: remove one")));
            }
            columns.push(column.clone());
        }
        Ok(columns)
    }

    pub(super) fn inserted(&self, columns: &[Column], values: Row) -> Result<Edit> {
        let row = self.row(None, columns, values)?;
        Ok(Edit::new(Change { expected: Expected::Unique, row, deletes: false }))
    }

    /// The lock that suffices for any new values of these columns.
    pub(super) fn lock_mode(&self, columns: &[Column]) -> LockMode {
        let key = self.0.key_columns();
        update_mode(self.may_change_unique(columns) || columns.iter().any(|it| key.contains(&&*it.name)))
    }

    fn may_change_unique(&self, columns: &[Column]) -> bool {
        let mut names = self.0.unique_columns();
        names.any(|name| columns.iter().any(|it| it.name == *name || self.0.rules.is_generated(name)))
    }

    /// `row` has the [`STORED`] columns, the new values, and the returned ones.
    pub(super) fn updated(&self, columns: &[Column], mut row: Row) -> Result<Edit> {
        let (old, returned) = (take_stored(&mut row), row.split_off(columns.len()));
        Ok(Edit { returned, ..self.changing(old, columns, row)? })
    }

    pub(super) fn changes(&self, all: &[Edit]) -> Result<Changes> {
        let mut changes = Changes::default();
        changes.table_ids.extend(all.first().map(|_| (self.0.name.clone(), self.0.record().id)));
        // A row can take a key that another one leaves.
        for change in all.iter().flat_map(|edit| &edit.leaves).chain(all.iter().map(|edit| &edit.change)) {
            changes.add(&self.0.name, change.clone())?;
        }
        Ok(changes)
    }

    pub(super) fn changing(&self, stored: v1::Row, columns: &[Column], row: Row) -> Result<Edit> {
        let old = deletion(stored.clone());
        if old.row.counter {
            return Err(failed(
                "42809",
                "UPDATE cannot change a counter: use `ebla add`, or exclude it with `counter IS NULL`",
            ));
        }
        let row = self.row(Some(&old.row), columns, row)?;
        let (expected, leaves) =
            if row.key == old.row.key { (old.expected, None) } else { (Expected::Unique, Some(old)) };
        let changes_key =
            leaves.is_some() || self.may_change_unique(columns) && self.0.changes_unique(&stored, &row);
        let (lock, change) = (Some(update_mode(changes_key)), Change { expected, row, deletes: false });
        Ok(Edit { old: Some(stored), leaves, lock, ..Edit::new(change) })
    }

    /// A new row with all columns in order. None leaves it, and any error, to the general encoder.
    fn plain_row(&self, columns: &[Column], values: &Row) -> Option<v1::Row> {
        let schema = self.0.schema.as_ref().filter(|_| self.0.rules.generations().next().is_none())?;
        let (own, others) = values.split_at_checked(schema.fields().len())?;
        let is_in_order =
            schema.fields().iter().zip(columns).all(|(field, column)| field.name == column.name);
        let value =
            (is_in_order && others.iter().all(Datum::is_null)).then(|| schema.encode_plain(own))??.into();
        let key = schema
            .key()
            .map_or_else(|| Some(generated_key()), |pattern| pattern.format(own).ok().map(Bytes::from))?;
        ebla_kernel::op::check_key(&key).is_ok().then(|| v1::Row { key, value, ..v1::Row::default() })
    }

    fn row(&self, old: Option<&v1::Row>, columns: &[Column], values: Row) -> Result<v1::Row> {
        if old.is_none()
            && let Some(row) = self.plain_row(columns, &values)
        {
            return Ok(row);
        }
        let (mut key, mut value) = old.map(|old| (old.key.clone(), old.value.clone())).unzip();
        let (mut expires_ms, mut fields) = (old.map_or(0, |old| old.expires_ms), Vec::new());
        for (Column { name, .. }, new) in columns.iter().zip(values) {
            match (self.0.schema.as_ref().and_then(|schema| schema.fields().place(name)), name.as_str()) {
                (Some(place), _) => fields.push((place, new)),
                (None, "_expires") => {
                    expires_ms =
                        if let Datum::Timestamp(us) = new { (us / 1_000).max(1).cast_unsigned() } else { 0 }
                }
                (None, "value") => value = bytes(&new),
                (None, _) => key = bytes(&new),
            }
        }
        let (key, value) = match &self.0.schema {
            Some(schema) => typed((&self.0, schema), key, old, &fields)?,
            None => {
                let missing = |column| self.0.naming_null(failed("23502", "give both key and value"), column);
                (key.ok_or_else(|| missing("key"))?, value.ok_or_else(|| missing("value"))?)
            }
        };
        refuse_if(
            expires_ms > 0 && self.0.rules.are_enforced(),
            "a time to live in a table with constraints",
        )?;
        refuse_if(ebla_kernel::key::is_entry(&key), "a key that is reserved for constraints")?;
        ebla_kernel::op::check_key(&key).map_err(|bad| failure(Reason::BadRequest, "54000", bad))?;
        Ok(v1::Row { key, value, expires_ms, ..v1::Row::default() })
    }
}

pub(super) fn generated_key() -> Bytes {
    uuid::Uuid::now_v7().to_string().into()
}

/// The key and the value of a typed row after some fields have changed.
fn typed(
    (table, schema): (&Table, &Schema),
    key: Option<Bytes>,
    old: Option<&v1::Row>,
    fields: &[(usize, Datum<'static>)],
) -> Result<(Bytes, Bytes)> {
    let refusal = |misfit: Misfit, state| {
        let error = misfit.refusal(old.map(|old| &old.key[..]));
        if misfit.is_missing() {
            table.naming_null(error.with_fact(SQLSTATE, "23502").into(), &misfit.field)
        } else {
            error.with_fact(SQLSTATE, state).into()
        }
    };
    let encode = |base: Option<&v1::Row>, fields: &[_]| {
        schema.encode(base.map(|row| &row.value[..]), fields).map_err(|misfit| refusal(misfit, "23514"))
    };
    let mut value = encode(old, fields)?;
    let key: Bytes = match schema.key() {
        Some(pattern) => {
            let mut row = schema.row(key.as_deref(), &[]).0;
            fields.iter().for_each(|(place, value)| row[*place] = value.clone());
            pattern.format(&row).map_err(|misfit| refusal(misfit, "0A000"))?.into()
        }
        None => key.unwrap_or_else(generated_key),
    };
    if table.rules.generations().next().is_some() {
        let row = v1::Row { key: key.clone(), value: value.into(), ..v1::Row::default() };
        value = encode(Some(&row), &table.enforcer()?.generate(&row)?)?;
    }
    let (read, misfit) = schema.row(Some(&key), &value);
    if let Some(misfit) = misfit {
        let is_given = schema.message().is_none()
            && fields.iter().any(|(place, _)| schema.fields()[*place].name == misfit.field);
        // A value of the column's type can only be beyond a limit.
        return Err(refusal(misfit, if is_given { "54000" } else { "23514" }));
    }
    for (place, given) in fields {
        let column = &schema.fields()[*place];
        if is_altered(column, given, &read[*place]) {
            return Err(unsupported("JSON's null or surrounding white space in an element of an array")
                .in_column(&column.name));
        }
    }
    Ok((key, value.into()))
}

/// Whether JSON does not read back as it was given.
fn is_altered(column: &Column, given: &Datum<'_>, read: &Datum<'_>) -> bool {
    match (given, read) {
        _ if *column.kind.element() == Type::Json => column.is_verbatim && given != read,
        _ if *column.kind.element() != Type::Jsonb => false,
        (Datum::List(given), Datum::List(read)) => {
            given.iter().zip(read).any(|(given, read)| is_altered(column, given, read))
        }
        _ => given.is_null() != read.is_null(),
    }
}
