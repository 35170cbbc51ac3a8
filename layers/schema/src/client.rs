//! Sets and drops the schema of a table.
//!
//! A table in the state `valid` has no misfit. A change that could break that takes four steps:
//!
//! 1. All rows are checked at one timestamp. A misfit stops the change.
//! 2. The schema is stored in the state `checking`.
//! 3. Every leader confirms that it has the schema, and that no write which it checked without it is left.
//! 4. The rows that were written since step 1 are checked, and the state is stored.

use crate::evolve::evolve;
use crate::limits::MISFITS_NAMED;
use crate::misfit::Misfit;
use crate::schema::{Schema, State};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Offset, ReadLog, Reason, Scan, Shape, Value, v1};
use ebla_proto::definition::{definitions, from_wire, shape_name, to_wire};
use ebla_proto::hooks::schema_of;
use futures::TryStreamExt as _;

/// How a schema is set.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SetOptions {
    /// Sets it even if existing rows do not fit.
    pub allows_misfits: bool,
    /// Only checks.
    pub is_dry_run: bool,
    /// The revision that the table must still have, if the new schema was derived from it.
    pub replaces: Option<u64>,
}

/// How a change ended.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The new schema, with its version and state.
    pub schema: Schema,
    /// Whether the table has it now.
    pub is_set: bool,
    /// Rows that were checked.
    pub checked: u64,
    /// Those that did not fit.
    pub misfits: u64,
    /// The first of them, by key, or by topic and offset.
    pub examples: Vec<(Bytes, Misfit)>,
    /// The columns that have another type than the declared one, and why.
    pub notes: Vec<String>,
}

/// Sets or changes the schema of a table. If the call is interrupted, repeating it finishes the check.
///
/// # Errors
/// `SCHEMA_CONFLICT` for an incompatible change, `CONDITION_FAILED` if another change came first, and what scans report.
pub async fn set_schema(
    client: &Client,
    name: &str,
    mut schema: Schema,
    options: SetOptions,
) -> Result<Report, Error> {
    let table = client.admin().table(name).await?;
    match client.shape(name).await? {
        Shape::Log { .. } if schema.key().is_some() => {
            return Err(Error::new(
                Reason::BadRequest,
                "messages of a log have no row keys: leave out the key pattern",
            ));
        }
        Shape::Rows | Shape::Log { .. } => {}
        Shape::Series { .. } | Shape::Crdt { .. } | Shape::Dialect => {
            let hint =
                format!("table {name:?} has the shape {}: use a table of rows or a log", shape_name(&table));
            return Err(Error::new(Reason::WrongShape, hint));
        }
    }
    let conflict = |why| {
        Error::new(
            Reason::SchemaConflict,
            format!("{why}: add a new field, or copy the rows into a new table"),
        )
    };
    let old = Schema::of(&table)?;
    if options.replaces.is_some() && options.replaces != old.as_ref().map(Schema::revision) {
        return Err(overtaken());
    }
    let notes = schema.keep_types(old.as_ref());
    let needs_check = old.as_ref().map_or(Ok(true), |old| evolve(old, &mut schema)).map_err(conflict)?;
    crate::used::check(&table, old.as_ref(), Some(&schema))?;
    let too_deep =
        |_| Error::new(Reason::BadRequest, "the schema has too many levels: declare the inner ones as json");
    let mut report = Report {
        schema: Schema::decode(&from_wire(&schema.definition())).map_err(too_deep)?,
        notes,
        ..Report::default()
    };
    let checked_at = if needs_check { Some(report.check(client, name, Hlc::MIN).await?) } else { None };
    if options.is_dry_run || (report.misfits > 0 && !options.allows_misfits) {
        return Ok(report);
    }
    if needs_check {
        // A feed may have been created during the scan.
        crate::used::check(&client.admin().table(name).await?, old.as_ref(), Some(&schema))?;
    }
    if let Some(checked_at) = checked_at.filter(|_| !crate::is_seeded("CheckedByOldSchema")) {
        report.schema.state = State::Checking;
        report.store(client, name).await?;
        client.internal().confirm_definition(name, report.schema.revision).await?;
        report.check(client, name, checked_at).await?;
    }
    report.store(client, name).await?;
    confirm(client, name).await?;
    Ok(report)
}

/// Removes the schema of a table, and tells whether it had one. The rows stay.
///
/// # Errors
/// `TABLE_NOT_FOUND`, and what a master reports.
pub async fn drop_schema(client: &Client, name: &str) -> Result<bool, Error> {
    let table = client.admin().table(name).await?;
    let definition = schema_of(&definitions(&table)).map(to_wire);
    if definition.is_none() {
        return Ok(false);
    }
    crate::used::check(&table, None, None)?;
    client.admin().define(v1::DefineRequest { table: name.to_owned(), definition, remove: true }).await?;
    confirm(client, name).await.map(|()| true)
}

/// SQL uses a cached schema until a leader reports another one. So a change succeeds only once all leaders have it.
async fn confirm(client: &Client, name: &str) -> Result<(), Error> {
    match Box::pin(client.internal().confirm_current(name)).await {
        Err(error) if error.reason() != Reason::TableNotFound => {
            let hint = format!(
                "the change is stored, but a tablet of {name:?} may still be read with the old schema ({}): see `ebla status`",
                error.message()
            );
            Err(Error::new(error.reason(), hint).indefinite())
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn overtaken() -> Error {
    Error::new(Reason::ConditionFailed, "the schema was changed meanwhile: see `ebla schema show`")
}

impl Report {
    async fn store(&mut self, client: &Client, name: &str) -> Result<(), Error> {
        let definition = self.schema.definition();
        let request =
            v1::DefineRequest { table: name.to_owned(), definition: Some(definition.clone()), remove: false };
        let stored = definitions(&client.admin().define(request).await?);
        let stored = schema_of(&stored).filter(|stored| stored.bytes == definition.content);
        (self.schema.revision, self.is_set) = (stored.ok_or_else(overtaken)?.version, true);
        Ok(())
    }

    /// Checks what was written after `since`, and gives the timestamp up to which it has.
    async fn check(&mut self, client: &Client, table: &str, since: Hlc) -> Result<Hlc, Error> {
        let mut now = client.now(table).await?;
        if matches!(client.shape(table).await?, Shape::Log { .. }) {
            for topic in client.log_topics(table, usize::MAX).await? {
                let read =
                    ReadLog { after: Some(Offset::end_of(since)), at: Some(now), ..ReadLog::default() };
                let mut messages = client.read_log(table, topic.clone(), read);
                while let Some(message) = messages.try_next().await? {
                    let name = || format!("{}@{}", topic.escape_ascii(), message.offset).into();
                    self.count(self.schema.check(None, &message.value), name);
                }
            }
        } else {
            // One scan for each tablet, so that a large table does not outlast the retention.
            for range in client.internal().tablet_ranges(table, &ebla_kernel::range::KeyRange::all()).await? {
                let mut rows = client.scan(
                    table,
                    Scan::range(range.start().clone(), range.end().cloned().unwrap_or_default()),
                )?;
                while let Some(row) = rows.try_next().await? {
                    let verdict = match &row.value {
                        _ if row.ts <= since => continue,
                        // The second pass counts it.
                        _ if since == Hlc::MIN && row.ts > now => continue,
                        Value::Bytes(value) => self.schema.check(Some(&row.key), value),
                        Value::Counter(_) => {
                            Err(Misfit::new("", "the row is a counter: move it to another table"))
                        }
                    };
                    self.count(verdict, || Bytes::copy_from_slice(&row.key));
                }
                // A leader whose clock lags may give later writes timestamps below `now`.
                now = now.min(rows.ts().unwrap_or(now));
            }
        }
        self.schema.state = if self.misfits == 0 { State::Valid } else { State::Misfits };
        Ok(now)
    }

    fn count(&mut self, verdict: Result<(), Misfit>, name: impl FnOnce() -> Bytes) {
        self.checked += 1;
        let Err(misfit) = verdict else { return };
        self.misfits += 1;
        if self.examples.len() < MISFITS_NAMED {
            self.examples.push((name(), misfit));
        }
    }
}
