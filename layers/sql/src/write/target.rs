//! The rows of a write as keys and values.

use crate::bind::write::Target;
use crate::catalog::layout::STORED;
use crate::error::{Failure, Result, SQLSTATE, failed, failure, refuse_if, unsupported};
use crate::expr::arrays::{Row, bytes};
use crate::run::transaction::changes::{Change, Changes, Expected};
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Hlc, Reason};
use ebla_kernel::meta::local_name;
use ebla_schema::{Column, Datum, Misfit, Schema, Type};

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

/// The values that a row is to get.
#[derive(Default)]
pub(super) struct NewRow {
    /// None for an insert.
    pub(super) old: Option<v1::Row>,
    pub(super) values: Row,
    pub(super) returned: Row,
    /// Its line in the data of `COPY`.
    pub(super) line: Option<u64>,
}

impl NewRow {
    pub(super) fn inserted(rows: Vec<Row>) -> Vec<Self> {
        rows.into_iter().map(|values| Self { values, ..Self::default() }).collect()
    }

    /// Each row has the [`STORED`] columns, the values for `columns`, and the returned ones.
    pub(super) fn updated(rows: Vec<Row>, columns: &[Column]) -> Vec<Self> {
        let split = |mut values: Row| {
            let (old, returned) = (Some(take_stored(&mut values)), values.split_off(columns.len()));
            Self { old, values, returned, line: None }
        };
        rows.into_iter().map(split).collect()
    }
}

/// Values by their places in a schema.
pub(super) type Fields = Vec<(usize, Datum<'static>)>;

/// A row that lacks its generated columns.
pub(super) struct Encoded {
    pub(super) row: v1::Row,
    /// Those that it must read back. None if it needs no further check.
    given: Option<Fields>,
}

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
        expires_ms: expiry_ms(&own[3]),
        value_bytes: 0,
    }
}

/// The expiry that a value of `_expires` stands for; 0 for none.
fn expiry_ms(expires: &Datum<'_>) -> u64 {
    match expires {
        Datum::Timestamp(i64::MAX) => ebla_client::WITH_LEASE,
        Datum::Timestamp(us) => (us / 1_000).max(1).cast_unsigned(),
        _ => 0,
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
    /// The lock that suffices for any new values of these columns.
    pub(super) fn lock_mode(&self, columns: &[Column]) -> LockMode {
        let key = self.0.key_columns();
        update_mode(self.may_change_unique(columns) || columns.iter().any(|it| key.contains(&&*it.name)))
    }

    fn may_change_unique(&self, columns: &[Column]) -> bool {
        let mut names = self.0.unique_columns();
        names.any(|name| columns.iter().any(|it| it.name == *name || self.0.rules.is_generated(name)))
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

    /// Adds the generated columns to a row, and checks that it fits its table.
    pub(super) fn edit(
        &self,
        columns: &[Column],
        (new, Encoded { mut row, given }): (NewRow, Encoded),
        generated: &Fields,
    ) -> Result<Edit> {
        if let (Some(schema), false) = (&self.0.schema, generated.is_empty()) {
            let value = schema.encode(Some(&row.value[..]), generated);
            row.value = value.map_err(|misfit| self.refusal(&new, &misfit, "23514"))?.into();
        }
        given.iter().try_for_each(|given| self.check_fit(&new, &row, given))?;
        let Some(stored) = new.old else {
            return Ok(Edit::new(Change { expected: Expected::Unique, row, deletes: false }));
        };
        let old = deletion(stored.clone());
        let (expected, leaves) =
            if row.key == old.row.key { (old.expected, None) } else { (Expected::Unique, Some(old)) };
        let changes_key =
            leaves.is_some() || self.may_change_unique(columns) && self.0.changes_unique(&stored, &row);
        let (lock, change) = (Some(update_mode(changes_key)), Change { expected, row, deletes: false });
        Ok(Edit { old: Some(stored), leaves, lock, returned: new.returned, ..Edit::new(change) })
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

    /// Takes the values out of a row.
    pub(super) fn encode(&self, columns: &[Column], row: &mut NewRow) -> Result<Encoded> {
        let (values, old) = (std::mem::take(&mut row.values), row.old.as_ref());
        if old.is_none()
            && let Some(row) = self.plain_row(columns, &values)
        {
            return Ok(Encoded { row, given: None });
        }
        if old.is_some_and(|old| old.counter) {
            let hint = "UPDATE cannot change a counter: use `ebla add`, or exclude it with `counter IS NULL`";
            return Err(failed("42809", hint));
        }
        let (mut key, mut value) = old.map(|old| (old.key.clone(), old.value.clone())).unzip();
        let (mut expires_ms, mut fields) = (old.map_or(0, |old| old.expires_ms), Vec::new());
        for (Column { name, .. }, new) in columns.iter().zip(values) {
            match (self.0.schema.as_ref().and_then(|schema| schema.fields().place(name)), name.as_str()) {
                (Some(place), _) => fields.push((place, new)),
                (None, "_expires") => expires_ms = expiry_ms(&new),
                (None, "value") => value = bytes(&new),
                (None, _) => key = bytes(&new),
            }
        }
        if expires_ms == ebla_client::WITH_LEASE {
            let hint = "a row whose `_expires` is infinity belongs to a lease, and SQL cannot write it with that: \
                        set `_expires` to NULL or to a time, or revoke the lease first";
            return Err(failed("55000", hint));
        }
        let (key, value) = match &self.0.schema {
            Some(schema) => self.typed(schema, key, row, &fields)?,
            None => {
                let missing = |column| self.0.naming_null(failed("23502", "give both key and value"), column);
                (key.ok_or_else(|| missing("key"))?, value.ok_or_else(|| missing("value"))?)
            }
        };
        Ok(Encoded { row: v1::Row { key, value, expires_ms, ..v1::Row::default() }, given: Some(fields) })
    }

    /// The key and the value of a typed row after some fields have changed.
    fn typed(
        &self,
        schema: &Schema,
        key: Option<Bytes>,
        new: &NewRow,
        fields: &Fields,
    ) -> Result<(Bytes, Bytes)> {
        let value = schema.encode(new.old.as_ref().map(|old| &old.value[..]), fields);
        let value = Bytes::from(value.map_err(|misfit| self.refusal(new, &misfit, "23514"))?);
        let Some(pattern) = schema.key() else { return Ok((key.unwrap_or_else(generated_key), value)) };
        let mut row = schema.row(key.as_deref(), &[]).0;
        fields.iter().for_each(|(place, value)| row[*place] = value.clone());
        Ok((pattern.format(&row).map_err(|misfit| self.refusal(new, &misfit, "0A000"))?.into(), value))
    }

    /// The generated columns of each row. Empty if the table has none.
    pub(super) fn generate(&self, rows: &[&v1::Row]) -> Result<Vec<Fields>> {
        self.0.rules.generations().next().map_or(Ok(Vec::new()), |_| self.0.enforcer()?.generate(rows))
    }

    fn check_fit(&self, new: &NewRow, row: &v1::Row, given: &Fields) -> Result<()> {
        if let Some(schema) = &self.0.schema {
            let (read, misfit) = schema.row(Some(&row.key), &row.value);
            if let Some(misfit) = misfit {
                let is_given = schema.message().is_none()
                    && given.iter().any(|(place, _)| schema.fields()[*place].name == misfit.field);
                // A value of the column's type can only be beyond a limit.
                return Err(self.refusal(new, &misfit, if is_given { "54000" } else { "23514" }));
            }
            for (place, value) in given {
                let column = &schema.fields()[*place];
                if is_altered(column, value, &read[*place]) {
                    let refused = "JSON's null or surrounding white space in an element of an array";
                    return Err(unsupported(refused).in_column(&column.name));
                }
            }
        }
        let expires = row.expires_ms > 0;
        refuse_if(expires && self.0.rules.are_enforced(), "a time to live in a table with constraints")?;
        refuse_if(ebla_kernel::key::is_entry(&row.key), "a key that is reserved for constraints")?;
        ebla_kernel::op::check_key(&row.key).map_err(|bad| failure(Reason::BadRequest, "54000", bad))
    }

    fn refusal(&self, new: &NewRow, misfit: &Misfit, state: &str) -> Failure {
        let error = misfit.refusal(new.old.as_ref().map(|old| &old.key[..]));
        if misfit.is_missing() {
            self.0.naming_null(error.with_fact(SQLSTATE, "23502").into(), &misfit.field)
        } else {
            error.with_fact(SQLSTATE, state).into()
        }
    }

    /// Names the place of an error in the data of `COPY`.
    pub(super) fn placed(&self, failure: Failure, line: u64, column: Option<&Column>) -> Failure {
        let column = column.map(|column| format!(", column {}", column.name)).unwrap_or_default();
        failure.context(format!("COPY {}, line {line}{column}", local_name(self.0.title())))
    }
}

pub(super) fn generated_key() -> Bytes {
    uuid::Uuid::now_v7().to_string().into()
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
