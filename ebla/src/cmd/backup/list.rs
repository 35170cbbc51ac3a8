//! `ebla backup list`: what lies at a target, and whether it can be restored.
//!
//! It reads manifests and the names and sizes of files. Only `ebla backup verify` reads the files.

use super::repository;
use crate::cli::{BackupsAt, Global};
use crate::cmd::{note, output};
use ebla_backup::{BackupError, Inventory, Manifest, Repository, check_manifest};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_proto::convert::time_text;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

const COLUMNS: [&str; 10] =
    ["id", "ts", "time", "kind", "parent", "tables", "rows", "bytes", "files", "state"];

/// Lists the backups, oldest first.
pub async fn run(global: &Global, at: BackupsAt) -> anyhow::Result<()> {
    let objects = backups_json(&at.url, note).await?;
    let clusters: BTreeSet<&str> =
        objects.iter().filter_map(|object| object["cluster_id"].as_str()).collect();
    let mut columns = COLUMNS.to_vec();
    if clusters.len() > 1 {
        note(&format!(
            "{} clusters share this target: `ebla status` shows the id of a cluster",
            clusters.len()
        ));
        columns.push("cluster_id");
    }
    output(global).list(&columns, &objects)
}

/// The backups at a target as objects, oldest first. `tell` hears of those that cannot be restored.
///
/// # Errors
/// When the target cannot be read.
pub async fn backups_json(url: &str, tell: impl Fn(&str)) -> Result<Vec<Json>, BackupError> {
    let repository = repository(url).await?;
    let mut inventory = repository.inventory().await?;
    let mut listing = Listing::new(repository);
    let mut objects = Vec::new();
    for id in inventory.ids() {
        if let Some(manifest) = inventory.manifest(&id) {
            let mut object = backup_json(manifest);
            object["key_ids"] = json!(listing.note_keys(manifest));
            if let Some((state, why)) = listing.fault(&inventory, manifest).await? {
                // A schedule may have deleted it meanwhile.
                if matches!(listing.repository.manifest_if_there(&id).await, Ok(None)) {
                    continue;
                }
                tell(&format!("warning: backup {id} cannot be restored: {why}"));
                (object["state"], object["error"]) = (state.into(), why.into());
            }
            objects.push(object);
        } else if let Some(error) = inventory.take_error(&id) {
            tell(&format!("warning: backup {id}: {error}"));
            objects.push(json!({ "id": id, "state": state_of(&error), "error": error.to_string() }));
        }
    }
    listing.absent_keys().for_each(|error| tell(&format!("warning: some backups need another key: {error}")));
    Ok(objects)
}

/// The state of a backup that is not complete, and the cause.
type Fault = (&'static str, String);

/// What is known of the backups so far. A parent is listed before its children.
struct Listing {
    repository: Repository,
    /// The ids of the keys that the chain of each backup needs.
    key_ids: BTreeMap<String, BTreeSet<String>>,
    /// Backups with damage in their chain.
    damaged: BTreeMap<String, Fault>,
    /// The encrypted tables whose keys are at the target, by cluster.
    table_keys: BTreeMap<String, BTreeSet<TableId>>,
}

impl Listing {
    fn new(repository: Repository) -> Self {
        Self { repository, key_ids: BTreeMap::new(), damaged: BTreeMap::new(), table_keys: BTreeMap::new() }
    }

    /// Records the keys of a backup's chain, and returns their ids.
    fn note_keys(&mut self, manifest: &Manifest) -> &BTreeSet<String> {
        let inherited = manifest.parent.as_ref().and_then(|parent| self.key_ids.get(&parent.id));
        let mut ids = inherited.cloned().unwrap_or_default();
        ids.extend(manifest.encryption.as_ref().map(|encryption| encryption.key_id.clone()));
        self.key_ids.entry(manifest.id.clone()).or_insert(ids)
    }

    /// An error for each key that backups need and this process lacks. A process needs no keys to list, so
    /// one without any gets none.
    fn absent_keys(&self) -> impl Iterator<Item = BackupError> {
        let ids: BTreeSet<&String> = self.key_ids.values().flatten().collect();
        let ids = ids.into_iter().filter(|_| self.repository.own_key().is_some());
        ids.filter_map(|id| self.repository.key(id).err())
    }

    /// Why a backup cannot be restored; none if it is complete.
    async fn fault(
        &mut self,
        inventory: &Inventory,
        manifest: &Manifest,
    ) -> Result<Option<Fault>, BackupError> {
        let parent = manifest.parent.as_ref().map_or("", |parent| &parent.id);
        if inventory.fault(&manifest.id).is_some() {
            let why = format!("it builds on {parent}, and that backup or one below it is missing");
            return Ok(Some(("parent missing", why)));
        }
        let damage = match self.damaged.get(parent) {
            Some(inherited) => Some(inherited.clone()),
            None => {
                self.check(inventory, manifest).await.err().map(|error| (state_of(&error), error.to_string()))
            }
        };
        if let Some(damage) = damage {
            self.damaged.insert(manifest.id.clone(), damage.clone());
            return Ok(Some(damage));
        }
        let key_ids = self.key_ids.get(&manifest.id).filter(|ids| ids.len() > 1);
        if let Some(error) = key_ids.into_iter().flatten().find_map(|id| self.repository.key(id).err()) {
            return Ok(Some(("key missing", format!("its chain has several keys, and {error}"))));
        }
        let why = "the target has no keys of its encrypted tables";
        Ok(self.lacks_all_table_keys(manifest).await?.then(|| ("keys destroyed", why.to_owned())))
    }

    async fn check(&self, inventory: &Inventory, manifest: &Manifest) -> Result<(), BackupError> {
        check_manifest(manifest)?;
        inventory.check_parent(manifest)?;
        self.repository.check_presence(manifest).await
    }

    /// Whether all tables of a backup are encrypted with keys that were destroyed.
    async fn lacks_all_table_keys(&mut self, manifest: &Manifest) -> Result<bool, BackupError> {
        if manifest.tables.is_empty() || manifest.tables.iter().any(|table| !table.encrypted) {
            return Ok(false);
        }
        let cluster = &manifest.cluster_id;
        if !self.table_keys.contains_key(cluster) {
            self.table_keys.insert(cluster.clone(), self.repository.tables_with_keys(cluster).await?);
        }
        Ok(manifest.tables.iter().all(|table| !self.table_keys[cluster].contains(&TableId(table.id))))
    }
}

/// A backup as an object.
pub fn backup_json(manifest: &Manifest) -> Json {
    let totals = manifest.totals();
    json!({
        "id": manifest.id,
        "ts": manifest.ts.to_string(),
        "time": time_text(Hlc(manifest.ts).ms()),
        "kind": if manifest.is_incremental() { "incremental" } else { "full" },
        "parent": manifest.parent.as_ref().map(|parent| &parent.id),
        "tables": manifest.tables.iter().map(|table| &table.name).collect::<Vec<_>>(),
        "rows": totals.rows,
        "versions": totals.versions,
        "bytes": totals.bytes,
        "stored_bytes": totals.stored_bytes,
        "files": totals.files,
        "encrypted": manifest.encryption.is_some(),
        "cluster_id": manifest.cluster_id,
        "state": "complete",
    })
}

/// The state of a backup whose manifest or files gave this error.
fn state_of(error: &BackupError) -> &'static str {
    if matches!(error, BackupError::Damaged(_) | BackupError::NewerFormat(_)) {
        "damaged"
    } else {
        "unreadable"
    }
}

/// The error of a target at which there is no backup.
pub fn none_there(url: &str) -> BackupError {
    BackupError::NoBackup(format!(
        "there is no finished backup at {url}: `ebla backup create --to URL` makes one, `ebla job list` shows running ones"
    ))
}
