//! Which storage a new backup reads. For an earlier time that includes tables that were dropped or rewritten since.

use super::history::{check_no_loss, incremental_tables};
use super::revisions::{check_no_gap, table_at};
use crate::names::Name;
use crate::service::Shared;
use ebla_backup::Manifest;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{State, Table, is_built_in_namespace, is_namespace, is_system_name, lies_in};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::time_text;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::CreateBackupRequest;
use std::time::Duration;

pub(super) struct Chosen {
    /// Each with the timestamp above which its versions are wanted.
    pub tables: Vec<(TableId, Hlc)>,
    /// One for each table that is left out.
    pub warnings: Vec<String>,
}

/// The tables that a request names, or all. `at` an earlier time, those that were there then.
pub(super) fn choose(
    shared: &Shared,
    request: &CreateBackupRequest,
    chain: &[Manifest],
    at: Option<Hlc>,
) -> Result<Chosen, ApiError> {
    let names = &request.tables[..];
    let (now_ms, state) = (shared.now_ms(), &*shared.raft.view().state());
    let mut wanted: Vec<&Table> = match (names, at) {
        ([], None) => state.tables_for_backups().collect(),
        ([], Some(at)) => {
            check_drops(state, at)?;
            state.tables().filter(|table| state.name_at(table, at).is_some()).collect()
        }
        _ => {
            let own = names.iter().filter(|name| !is_built_in_namespace(name));
            let mut tables = own.map(|name| named(state, name, at)).collect::<Result<Vec<_>, _>>()?;
            for namespace in names.iter().filter(|name| is_namespace(name)) {
                tables.extend(within(state, namespace, at)?);
            }
            tables
        }
    };
    let (incremental, mut warnings) = (incremental_tables(state, chain, now_ms), Vec::new());
    for namespace in names.iter().filter(|name| is_namespace(name)) {
        let is_left_out = |table: &&Table| !names.iter().any(|name| lies_in(&table.name, name));
        for table in state.tables_for_backups().filter(is_left_out) {
            let lacks = |view| {
                format!("the backup lacks the view {view}: add --table {}, which stores it", table.name)
            };
            warnings.extend(Name::within(table, namespace).map(lacks));
        }
    }
    let since = |table: &Table| incremental.get(&table.id).copied().unwrap_or(Hlc::MIN);
    if let Some(at) = at {
        let check = |table: &Table| match since(table) {
            Hlc::MIN => check_retention((table, state.name_at(table, at).unwrap_or(&table.name)), at, now_ms),
            _ => Ok(()),
        };
        let is_optional = names.is_empty() && wanted.iter().any(|table| check(table).is_ok());
        for mut why in wanted.iter().filter_map(|table| check(table).err()) {
            if !is_optional || !request.allow_partial {
                why.message.extend(is_optional.then_some(", or leave the table out with --allow-partial"));
                return Err(why);
            }
            warnings.push(format!("the backup lacks a table: {}", why.message));
        }
        wanted.retain(|table| check(table).is_ok());
        check_no_gap(state, at, |id| names.is_empty() || wanted.iter().any(|table| table.id == id))
            .map_err(|hint| ApiError::new(Reason::TimestampOutOfRange, hint))?;
        for table in &wanted {
            let known = check_no_loss(state, table.id, &KeyRange::all(), at).and(table_at(state, table, at));
            known.map_err(|hint| ApiError::new(Reason::TimestampOutOfRange, hint))?;
        }
    }
    let mut tables: Vec<(TableId, Hlc)> = wanted.iter().map(|table| (table.id, since(table))).collect();
    tables.sort_unstable();
    tables.dedup();
    Ok(Chosen { tables, warnings })
}

/// The tables of a database or a schema, and the database around a schema.
fn within<'a>(state: &'a State, namespace: &str, at: Option<Hlc>) -> Result<Vec<&'a Table>, ApiError> {
    let belongs = |name: &str| lies_in(name, namespace) || lies_in(namespace, name);
    let Some(at) = at else { return Ok(state.tables_for_backups().filter(|it| belongs(&it.name)).collect()) };
    check_drops(state, at)?;
    Ok(state.tables().filter(|table| state.name_at(table, at).is_some_and(belongs)).collect())
}

/// The storage that today's table of this name had `at` an earlier time, or else the table that had the name then.
fn named<'a>(state: &'a State, name: &str, at: Option<Hlc>) -> Result<&'a Table, ApiError> {
    if is_system_name(name) {
        let hint = format!("table {name} is a system table: system tables are never backed up");
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let present = state.table_named(name);
    let earlier = at.and_then(|at| {
        let own = present.and_then(|table| state.storage_at(table.oid(), at));
        own.or_else(|| state.tables().find(|table| state.name_at(table, at) == Some(name)))
    });
    let table = earlier.or(present).ok_or_else(|| {
        let hint = format!(
            "there is no table {name}: name one that `ebla table list` shows; if a schedule names it, change that with `ebla backup schedule set` or end it with `ebla backup schedule remove`"
        );
        ApiError::new(Reason::TableNotFound, hint)
    })?;
    let hint = match at.filter(|_| earlier.is_none() && table.restoring.is_none()) {
        None => return Ok(table),
        Some(at) if table.created_ms < at.ms() => {
            format!("table {name} was dropped before --at, and came back later: choose another timestamp")
        }
        Some(_) => format!(
            "table {name} was {} at {}, after --at: choose a later timestamp",
            if table.oid() == table.id { "created" } else { "rewritten" },
            time_text(table.created_ms)
        ),
    };
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// Of a table that was purged since, nothing can be read at an earlier time: a backup of all tables
/// would lack it.
fn check_drops(state: &State, at: Hlc) -> Result<(), ApiError> {
    let dropped_ms = state.table_dropped_ms();
    if dropped_ms < at.ms() {
        return Ok(());
    }
    let hint = format!(
        "a table was dropped at {}, after --at, and its rows are gone: choose a later timestamp, or name \
         existing tables with --table",
        time_text(dropped_ms)
    );
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// Versions that were replaced before the retention's time may be gone already.
fn check_retention((table, name): (&Table, &str), at: Hlc, now_ms: u64) -> Result<(), ApiError> {
    let oldest_ms = now_ms.saturating_sub(table.spec.retention_ms);
    if at.ms() >= oldest_ms {
        return Ok(());
    }
    let retention = humantime::format_duration(Duration::from_millis(table.spec.retention_ms));
    let hint = format!(
        "table {name} keeps old versions for {retention}, and --at is older: choose a timestamp after {} (after `ebla \
         table set --retention` later backups reach back further)",
        time_text(oldest_ms)
    );
    Err(ApiError::new(Reason::TimestampOutOfRange, hint).with("oldest", Hlc::new(oldest_ms, 0).0))
}
