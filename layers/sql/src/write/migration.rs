//! Migrations. A feed fills a new table with converted rows, while the old table serves.
//!
//! The new table is read-only until [`finish`]. Its definitions name the source and the conversion, and no other feed may
//! fill it. Each function can be repeated after an interruption. Those that race are ordered by the versions of the two
//! *guards*, the definitions that make the tables read-only.

use super::enforcer::bind_items;
use crate::catalog::derived::materialized::REVISION;
use crate::catalog::rules::Rules;
use crate::catalog::table::{Table, feed_settings};
use crate::error::{Result, bad_query, panicked, refuse_if, unsupported};
use crate::expr::text::DEFAULTS;
use crate::limits::{LEFT_OUT_SAMPLE_ROWS, STACK_BYTES};
use crate::plan::evaluator::{Evaluator, feed_context};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::{Feed, Kind, Layout, Mapped, Spec, control};
use ebla_kernel::definition::{DECLARED, Definition, GROUPS, GROWS, READ_ONLY, TABLE};
use ebla_kernel::limits::PRE_SPLIT_TABLETS_MAX;
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::strings::quote_ident;
use ebla_pgtypes::{cast, coercion, input, modify};
use ebla_proto::definition::{definitions, to_wire};
use ebla_schema::{Casts, Column, Computed, Conversion, Datum, Rekey, Schema, Type};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The feed of a table's migration is `TABLE.migration`.
const SUFFIX: &str = ".migration";

/// The guard of a target that is about to be dropped.
const CANCELLED: &str = "its migration was cancelled: drop this table";

const CASTS: Casts = Casts {
    cast: |value, from, to| cast(value, from, to, &DEFAULTS).ok(),
    input: |text, kind| input(text, kind, &DEFAULTS).ok(),
    assign: |value, from, column| assigned(value, from, column).map_err(|why| why.to_string()),
};

/// The settings of its feed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Migration {
    target: String,
    /// The items of a `SELECT`, named after columns of the target.
    select: String,
    /// Whether rows get new keys. Then the feed has one part.
    #[serde(default)]
    pub(super) rekeys: bool,
    /// The [`REVISION`] with which all rows are converted; 0 if workers of release 0.3 may have taken part.
    #[serde(default)]
    revision: u32,
}

/// A migration that has started or finished.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// The name of its feed.
    pub feed: String,
    /// The name of the new table.
    pub target: String,
    /// The fields of the old table that the new one lacks. The start finds undeclared ones only in the first rows.
    pub left_out: Vec<String>,
}

/// Creates the table `target` with the settings of `source` and a new schema, and begins to fill it. `select` computes
/// some of its columns. The others take the column of the same name.
///
/// # Errors
/// `BAD_QUERY`, `TABLE_EXISTS`, `NO_WORKER`, and as [`control::create`].
pub async fn start(
    client: &Client,
    source: &str,
    target: &str,
    schema: Schema,
    select: &str,
) -> Result<Report, Error> {
    let stored = client.internal().current_table(source).await?;
    control::check_table(&stored, Kind::Migration)?;
    refuse_if(
        Rules::of(&stored)?.are_enforced(),
        "ALTER TABLE keeps constraints, but a migration of a table that has some",
    )?;
    let schema = adapted(&Schema::of(&stored)?.unwrap_or_default(), schema)?;
    let migration =
        Migration { target: target.to_owned(), select: select.to_owned(), rekeys: false, revision: REVISION };
    let (migration, fields) = migration.plan(Table::of(Arc::clone(&stored))?, schema.clone()).await?;
    let mut first = vec![schema.definition(), to_wire(&Definition::new(TABLE, READ_ONLY, filled_by(source)))];
    first.push(to_wire(&migration.consent()));
    first.extend(
        [GROUPS, GROWS, DECLARED]
            .into_iter()
            .filter_map(|name| definitions(&stored).get(TABLE, name).map(to_wire)),
    );
    if is_source(&stored) {
        return Err(Error::new(
            Reason::TableExists,
            format!("table {source:?} is being migrated: end that with --finish or --cancel"),
        ));
    }
    client.internal().check_read(source, &KeyRange::all(), false).await?;
    control::check_worker(client, Kind::Migration).await?;
    let left_out = ebla_schema::left_out(client, source, &schema, LEFT_OUT_SAMPLE_ROWS).await?;
    let split_keys = if migration.rekeys { Vec::new() } else { split_keys(client, source).await? };
    let (name, leader_zone) = (target.to_owned(), stored.leader_zone.clone());
    let request =
        v1::CreateTableRequest { name, spec: stored.spec, split_keys, leader_zone, definitions: first };
    match Guard::of(client, target).await {
        // An interrupted start or cancel has left it.
        Ok(left) if left.is_target_of(source) => {
            client.admin().drop_table(v1::DropTableRequest::purging(target)).await?
        }
        Err(error) if error.reason() != Reason::TableNotFound => return Err(error),
        Ok(_) | Err(_) => {}
    }
    client.admin().create_table(request).await?;
    let mut spec = Spec::new(Kind::Migration, &migration, fields);
    spec.undivided = migration.rekeys;
    let feed = control::create(client, &stored, SUFFIX, spec).await?.name();
    Ok(Report { feed, target: migration.target, left_out })
}

pub(super) fn is_source(table: &Arc<v1::Table>) -> bool {
    Feed::all(table).any(|feed| feed.spec.sink == Kind::Migration && feed.is_original())
}

/// Those that give a new table the tablets of this one.
pub(super) async fn split_keys(client: &Client, table: &str) -> Result<Vec<Bytes>, Error> {
    let tablets = client.internal().tablet_ranges(table, &KeyRange::all()).await?;
    Ok(tablets.iter().filter_map(KeyRange::end).take(PRE_SPLIT_TABLETS_MAX - 1).cloned().collect())
}

/// The new schema, with what the columns of the old one say beyond their types.
fn adapted(old: &Schema, mut new: Schema) -> Result<Schema, Error> {
    if new.message().is_none() {
        // A declaration cannot say that a `json` column holds JSON's null, or that an array is rectangular.
        let columns = new.fields().iter().cloned().map(|mut column| {
            let before = old.fields().place(&column.name).map(|place| &old.fields()[place]);
            column.is_verbatim |= column.kind == Type::Json && before.is_some_and(|it| it.holds_json_null());
            if let Some(same) = before.filter(|it| it.kind == column.kind) {
                column.is_verbatim |= same.is_verbatim;
                column.is_rectangular = same.is_rectangular;
            }
            column
        });
        let mut exact = Schema::json(columns.collect());
        (exact.is_open, exact.is_from_sql) = (new.is_open, old.is_from_sql);
        let keyed = new.key().into_iter().try_fold(exact, |schema, key| schema.with_key(&key.text));
        new = keyed.map_err(|why| Error::new(Reason::BadRequest, why))?;
    }
    Ok(new)
}

/// Converts all rows again if an earlier release may have converted some.
async fn renew(client: &Client, name: &str) -> Result<(), Error> {
    let feed = control::find(client, name).await?;
    let migration: Migration = feed_settings(&feed.spec.settings)?;
    if migration.revision < REVISION {
        control::rebuild_with(client, feed, &Migration { revision: REVISION, ..migration }).await?;
    }
    Ok(())
}

/// Makes `source` read-only, waits for its last writes, and opens the target for writes.
///
/// # Errors
/// `SCHEMA_MISMATCH` while rows fail to convert, and as [`control::wait`]. The source then stays writable.
pub async fn finish(
    client: &Client,
    source: &str,
    target: Option<&str>,
    timeout: Duration,
) -> Result<Report, Error> {
    let (feed, target) = find(client, source, target).await?;
    if Guard::of(client, &target).await?.says(&filled_by(source)) {
        renew(client, &feed).await?;
        // Writers are refused only for the last step.
        catch_up(client, &feed, timeout).await?;
    }
    let (old, new) = (Guard::of(client, source).await?, Guard::of(client, &target).await?);
    if new.says(&filled_by(source)) {
        let old = old.set(Some(replaced_by(&target))).await?;
        let last_step = async {
            // No write is left afterwards that a leader has accepted before (q5).
            client.internal().confirm_definition(source, old.version).await?;
            if ebla_schema::is_seeded("FinishBeforeReadOnly") {
                Ok(())
            } else {
                catch_up(client, &feed, timeout).await
            }
        };
        if let Err(error) = last_step.await {
            // A concurrent call must not open the target any more.
            new.set(Some(filled_by(source))).await?;
            return old.set(None).await.and(Err(error));
        }
        new.set(None).await?;
    } else if new.says(CANCELLED.as_bytes()) || !old.says(&replaced_by(&target)) {
        return Err(not_the_target(&target));
    }
    let schema = Schema::of(&*client.internal().current_table(&target).await?)?.unwrap_or_default();
    let left_out = ebla_schema::left_out(client, source, &schema, u64::MAX).await?;
    control::remove(client, &feed).await?;
    Ok(Report { feed, target, left_out })
}

/// Drops the target, and leaves the source as it was. Gives the name of the table that it has dropped. If no migration
/// runs and no target is named, it opens a table that a migration has left read-only.
///
/// # Errors
/// `FEED_NOT_FOUND`, or `BAD_REQUEST` if the target takes writes already.
pub async fn cancel(client: &Client, source: &str, target: Option<&str>) -> Result<Option<String>, Error> {
    let old = Guard::of(client, source).await?;
    let (feed, target) = match find(client, source, target).await {
        Err(error) if error.reason() == Reason::FeedNotFound && target.is_none() && old.hint.is_some() => {
            let is_target = Feed::listed(&client.admin().list_tables(Default::default()).await?)
                .iter()
                .any(|feed| fills(feed, source));
            return if is_target { Err(error) } else { old.set(None).await.map(|_| None) };
        }
        found => found?,
    };
    let is_dropped = match Guard::of(client, &target).await {
        Ok(new) if new.is_target_of(source) => {
            new.set(Some(CANCELLED.into())).await?;
            client.admin().drop_table(v1::DropTableRequest::purging(&target)).await.map(|()| true)?
        }
        Ok(_) if Guard::of(client, source).await?.says(&replaced_by(&target)) => {
            return Err(Error::new(
                Reason::BadRequest,
                format!("table {target:?} takes writes already: repeat --finish"),
            ));
        }
        Err(error) if error.reason() != Reason::TableNotFound => return Err(error),
        Ok(_) | Err(_) => false,
    };
    let old = Guard::of(client, source).await?;
    if old.says(&replaced_by(&target)) {
        old.set(None).await?;
    }
    control::remove(client, &feed).await.map(|()| is_dropped.then_some(target))
}

/// Whether a feed is a migration to this table.
pub(crate) fn fills(feed: &Feed, table: &str) -> bool {
    feed_settings(&feed.spec.settings).is_ok_and(|it: Migration| it.target == table)
}

fn not_the_target(target: &str) -> Error {
    Error::new(
        Reason::BadRequest,
        format!("table {target:?} is not the target of this migration any more: end it with --cancel"),
    )
}

/// The names of the feed and of its target.
async fn find(client: &Client, source: &str, wanted: Option<&str>) -> Result<(String, String), Error> {
    let feed = control::find(client, &format!("{source}{SUFFIX}")).await?;
    let Migration { target, .. } = feed_settings(&feed.spec.settings)?;
    if wanted.is_some_and(|wanted| wanted != target) {
        return Err(Error::new(
            Reason::BadRequest,
            format!("table {source:?} is being migrated to {target:?}: name that table"),
        ));
    }
    Ok((feed.name(), target))
}

async fn catch_up(client: &Client, name: &str, timeout: Duration) -> Result<(), Error> {
    control::wait(client, name, timeout).await?;
    let feed = control::describe(client, name).await?;
    let Some(first) = feed.skipped_rows.first() else { return Ok(()) };
    let hint = format!(
        "{} rows cannot be converted, such as {} ({}): correct or delete those that `ebla feed describe {name}` shows",
        feed.skipped,
        first.key.escape_ascii(),
        first.why
    );
    Err(Error::new(Reason::SchemaMismatch, hint))
}

/// The hints are stored and compared, so they never change.
fn filled_by(source: &str) -> Bytes {
    format!(
        "a migration fills this table: write to {source:?}, or run `ebla schema migrate {source} --finish`"
    )
    .into()
}

fn replaced_by(target: &str) -> Bytes {
    format!("a migration has replaced this table: write to {target:?}").into()
}

/// The definition that makes a table read-only, or its absence.
struct Guard<'a> {
    client: &'a Client,
    table: String,
    hint: Option<Bytes>,
    version: u64,
}

impl<'a> Guard<'a> {
    async fn of(client: &'a Client, table: &str) -> Result<Self, Error> {
        client.admin().table(table).await.map(|table| Self::found(client, table))
    }

    fn found(client: &'a Client, table: v1::Table) -> Self {
        let all = definitions(&table);
        let version = all.get(TABLE, READ_ONLY).map_or(0, |present| present.version);
        Self { client, table: table.name, hint: all.read_only().cloned(), version }
    }

    fn says(&self, hint: &[u8]) -> bool {
        self.hint.as_deref() == Some(hint)
    }

    fn is_target_of(&self, source: &str) -> bool {
        self.says(&filled_by(source)) || self.says(CANCELLED.as_bytes())
    }

    /// Replaces or removes it, unless it has changed since it was read.
    async fn set(self, hint: Option<Bytes>) -> Result<Self, Error> {
        let (Self { client, table, version, .. }, remove) = (self, hint.is_none());
        let definition =
            Definition { version, ..Definition::new(TABLE, READ_ONLY, hint.unwrap_or_default()) };
        let request = v1::DefineRequest { table, definition: Some(to_wire(&definition)), remove };
        Ok(Self::found(client, client.admin().define(request).await?))
    }
}

impl Migration {
    /// The definition with which the target accepts it. Workers that cannot make new keys do not know `rekey`.
    fn consent(&self) -> Definition {
        Definition::new("sink", if self.rekeys { "rekey" } else { "select" }, self.select.clone())
    }

    /// Plans it on a thread with the engine's stack. Also gives the columns that its `SELECT` reads.
    async fn plan(self, source: Table, schema: Schema) -> Result<(Self, Vec<String>)> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        let plan = move || {
            let source = Arc::new(source);
            let planned = self.evaluator(&source, &schema).map(|(evaluator, computed)| {
                let rekeys = Rekey::new(source.schema.as_deref(), &schema, &computed).is_some();
                (Self { rekeys, ..self }, evaluator.fields)
            });
            answer.send(planned).ok()
        };
        std::thread::Builder::new().stack_size(STACK_BYTES).spawn(plan).map_err(|_| panicked())?;
        answered.await.map_err(|_| panicked())?
    }

    /// The evaluator, and the column of `schema` that each of its values fills.
    fn evaluator(&self, source: &Arc<Table>, schema: &Schema) -> Result<(Evaluator, Vec<Computed>)> {
        let mut items = BTreeMap::new();
        if !self.select.trim().is_empty() {
            let sql = format!("SELECT {}\nFROM {}", self.select, quote_ident(&source.name));
            let (exprs, columns) = bind_items(source, sql, &feed_context())?.ok_or_else(|| {
                unsupported("a migration that does more than compute columns from each row")
            })?;
            for (expr, Column { name, kind, .. }) in exprs.into_iter().zip(columns) {
                let hint = format!("the new schema has no column {name:?}: name each item with AS");
                let place = schema.fields().place(&name).ok_or_else(|| bad_query("42703", hint))?;
                let reads = expr.column_refs().iter().map(|column| column.name.clone()).collect();
                let renames = expr.try_as_col().map(|column| column.name.clone());
                items.insert(place, (expr, Computed { place, kind, reads, renames }));
            }
        }
        let (exprs, computed): (Vec<_>, _) = items.into_values().unzip();
        Ok((Evaluator::new(source, None, exprs)?, computed))
    }

    /// A rebuild empties the target. This makes a [`finish`] fail that has waited for the old generation.
    pub(super) async fn fence(&self, client: &Client, source: &str) -> Result<(), Error> {
        loop {
            let guard = Guard::of(client, &self.target).await?;
            if !guard.says(&filled_by(source)) {
                return Err(not_the_target(&self.target));
            }
            match guard.set(Some(filled_by(source))).await {
                Err(error) if error.reason() == Reason::ConditionFailed => {}
                fenced => return fenced.map(drop),
            }
        }
    }

    pub(super) async fn sink(
        self,
        client: &Client,
        source: &Arc<Table>,
        layout: &Arc<Layout>,
    ) -> Result<Mapped> {
        let target = client.internal().current_table(&self.target).await?;
        let (all, consent) = (definitions(&target), self.consent());
        let is_meant = all.read_only() == Some(&filled_by(&source.name))
            && all.get(&consent.kind, &consent.name).is_some_and(|given| given.bytes == consent.bytes);
        let (new, old) = (
            Schema::of(&target)?.filter(|_| is_meant).ok_or_else(|| not_the_target(&self.target))?,
            source.schema.clone(),
        );
        let (evaluator, computed) = self.evaluator(source, &new)?;
        let rekey = Rekey::new(old.as_deref(), &new, &computed).filter(|_| self.rekeys);
        let conversion = Conversion::new(old, new, computed, rekey, CASTS);
        let derive = evaluator.derive(move |row, values, _| conversion.entry(row, values));
        Ok(Mapped::copy(layout, self.target, derive))
    }
}

/// Converts a computed value as an `INSERT` does. But text keeps its offset from UTC, as in a direct write. JSON and
/// any other type convert into each other.
fn assigned(value: &Datum<'_>, from: &Type, column: &Column) -> ebla_pgtypes::Result<Datum<'static>> {
    let to = if column.kind == Type::Timestamp { &Type::Timestamptz } else { &column.kind };
    let value = match value {
        Datum::Null => Datum::Null,
        Datum::Text(text)
            if matches!(to, Type::Array(_) | Type::Struct(_))
                && let Some(list) = Datum::from_json(text, to) =>
        {
            list.into_owned()
        }
        _ if to.is_json() && coercion(from, to).is_none() => Datum::Text(value.json(from).into()),
        _ => cast(value, from, to, &DEFAULTS)?,
    };
    match column.modifier {
        Some(modifier) => modify(&value, to, modifier, false, &DEFAULTS),
        None => Ok(value),
    }
}
