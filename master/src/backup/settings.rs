//! The settings of restored tables. A table gets those of its backup, and a warning names every difference
//! that the request did not ask for.

use crate::names::{Name, reserve};
use crate::service::Shared;
use ebla_backup::{Manifest, TableEntry, TableSettings};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{State, TableSpec};
use ebla_proto::error::ApiError;
use tokio::sync::MutexGuard;

/// What the table promised, with as many copies as are wanted now.
pub(super) fn spec(entry: &TableEntry, replicas: Option<u8>) -> Result<TableSpec, String> {
    let spec = entry.settings.spec().map_err(|error| error.to_string())?;
    let spec = spec.with_replicas(replicas.unwrap_or(spec.replicas));
    spec.check().map_err(|error| format!("cannot restore the settings of table {}: {error}", entry.name))?;
    Ok(spec)
}

/// Reserves the names of these tables of a backup, and of their views and feeds. The restore has `created` some tables.
pub(super) async fn reserve_names<'a>(
    shared: &'a Shared,
    manifest: &Manifest,
    tables: &[(TableId, String)],
    created: &[TableId],
) -> Result<MutexGuard<'a, ()>, ApiError> {
    let mut names = Vec::new();
    for (source, name) in tables {
        let entry = manifest.tables.iter().find(|entry| entry.id == source.0);
        names.extend(Name::all(name, &entry.map(|entry| entry.settings.definitions()).unwrap_or_default()));
    }
    reserve(shared, &names, |table, _| created.contains(&table.id)).await
}

/// The zone in which the table had its leaders; none for any zone.
pub(super) fn leader_zone(entry: &TableEntry) -> Option<&str> {
    entry.settings.leader_zone.as_deref().filter(|zone| !zone.is_empty())
}

/// How the table `name` will differ from the one that was backed up.
pub(super) fn warnings(state: &State, entry: &TableEntry, name: &str, replicas: Option<u8>) -> Vec<String> {
    let mut warnings = Vec::new();
    // The job reports settings that cannot be restored at all.
    let changes = spec(entry, replicas).map(|spec| changes(entry, &spec)).unwrap_or_default();
    if !changes.is_empty() {
        warnings.push(format!("because of --replicas, table {name} gets {}", changes.join(", ")));
    }
    if let Some(zone) = leader_zone(entry).filter(|zone| state.servers().all(|server| server.zone != *zone)) {
        warnings.push(format!(
            "table {name} keeps its leader zone {zone:?}, which has no server in this cluster: its leaders are in other zones until it has one, or until `ebla table set` changes the zone"
        ));
    }
    let views = Name::views(&entry.name, &entry.settings.definitions());
    if name != entry.name && !views.is_empty() {
        warnings.push(format!(
            "table {name} lacks the views {}: they return if you rename it to {}",
            views.join(", "),
            entry.name
        ));
    }
    if !entry.missing_servers.is_empty() {
        let servers: Vec<String> = entry.missing_servers.iter().map(u64::to_string).collect();
        warnings.push(format!(
            "table {name} lacks the writes that only tablet servers {} had at the time of the backup",
            servers.join(", ")
        ));
    }
    warnings
}

/// The settings that follow from another number of copies.
fn changes(entry: &TableEntry, spec: &TableSpec) -> Vec<String> {
    let (old, new) = (&entry.settings, TableSettings::of(spec));
    let flags = [
        ("--min-in-sync", new.min_in_sync.to_string(), old.min_in_sync.to_string()),
        ("--ack", new.ack, old.ack.clone()),
    ];
    let changed = flags.into_iter().filter(|(_, new, old)| new != old);
    changed.map(|(flag, new, old)| format!("{flag} {new} instead of {old}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::meta::Policy;
    use ebla_kernel::op::AckLevel;
    use ebla_kernel::shape::Shape;

    #[test]
    fn the_number_of_copies_is_all_that_changes_if_the_rest_can_stay() {
        let was = TableSpec {
            replicas: 3,
            min_in_sync: 3,
            policy: Policy::Degraded,
            ack: AckLevel::Copies(3),
            ..TableSpec::default()
        };
        let settings = TableSettings::of(&was);
        let (name, missing_servers, parts) = ("t".to_owned(), Vec::new(), Vec::new());
        let entry =
            TableEntry { id: 1, name, since_ts: 0, encrypted: false, settings, missing_servers, parts };
        assert_eq!(spec(&entry, None), Ok(was.clone()));
        assert_eq!(spec(&entry, Some(3)), Ok(was.clone()));
        assert_eq!(spec(&entry, Some(5)), Ok(TableSpec { replicas: 5, min_in_sync: 2, ..was.clone() }));
        assert!(changes(&entry, &was).is_empty());
        let changed = changes(&entry, &spec(&entry, Some(1)).unwrap());
        assert_eq!(changed, ["--min-in-sync 1 instead of 3", "--ack copies=1 instead of copies=3"]);
        let fewer = TableSpec { replicas: 1, min_in_sync: 1, ack: AckLevel::Copies(1), ..was };
        assert_eq!(spec(&entry, Some(1)), Ok(fewer));
        let crdt = TableSpec { shape: Shape::CRDT, replicas: 3, min_in_sync: 2, ..TableSpec::default() };
        let entry = TableEntry {
            settings: TableSettings::of(&TableSpec { ack: AckLevel::Copies(3), ..crdt }),
            ..entry
        };
        assert_eq!(spec(&entry, Some(2)).map(|spec| spec.ack), Ok(AckLevel::Local));
    }
}
