//! The backups at a target, and whether they can be restored.
//!
//! It reads manifests and the names and sizes of files. Only `ebla backup verify` reads the files.

use super::{Context, Route};
use clap::Args;
use ebla_backup::{BackupError, Inventory, Location, Manifest, Repository, check_manifest};
use ebla_client::{Error, Reason};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_proto::convert::time_text;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/backups", "listBackups", list)
            .about("operations", "List the backups at a target of the cluster, as `ebla backup list`")
            .errors(&[404]),
    ]
}

#[derive(Args, Debug)]
pub struct BackupsAt {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long = "to", visible_alias = "from", value_name = "URL")]
    pub url: String,
}

async fn list(context: &Context, args: &BackupsAt) -> anyhow::Result<Vec<Backup>> {
    check_known(context, &args.url).await?;
    Ok(read(&args.url, |_| ()).await?)
}

/// A server reads the target with its own credentials. So a request may only name a target that the cluster uses.
pub(super) async fn check_known(context: &Context, target: &String) -> anyhow::Result<()> {
    let admin = context.admin();
    if admin.status().await?.standby.is_some_and(|standby| standby.url == *target) {
        return Ok(());
    }
    let (attempts, schedules) =
        (admin.list_backup_attempts().await?, admin.list_backup_schedules().await?.schedules);
    let tried = attempts.iter().filter_map(|attempt| Some(&attempt.backup.as_ref()?.url));
    if !tried.chain(schedules.iter().map(|schedule| &schedule.url)).any(|known| known == target) {
        let hint = format!(
            "the cluster knows no backups at {target:?}: GET /v1/backups/log shows targets, and \
             `ebla backup list` reads others"
        );
        return Err(Error::new(Reason::BackupNotFound, hint).into());
    }
    Ok(())
}

/// The backups at a target, oldest first. `warn` hears of those that cannot be restored.
///
/// # Errors
/// When the target cannot be read.
pub async fn read(url: &str, warn: impl Fn(&str)) -> Result<Vec<Backup>, BackupError> {
    let repository = repository(url).await?;
    let mut inventory = repository.inventory().await?;
    let current = repository.own_key().map(ebla_backup::Key::id).unwrap_or_default();
    let mut round_keys = repository.heads().await?.round_keys(&inventory, &current);
    let mut listing = Listing::new(repository);
    let mut backups = Vec::new();
    for id in inventory.ids() {
        if let Some(manifest) = inventory.manifest(&id) {
            let key_ids = listing.note_keys(manifest) | &round_keys.remove(&id).unwrap_or_default();
            let mut backup = Backup { key_ids: Some(key_ids), ..manifest.into() };
            for name in manifest.lacks.values() {
                warn(&format!("warning: backup {id} lacks table {name}, which was unavailable"));
            }
            if let Some((state, why)) = listing.fault(&inventory, manifest).await? {
                // A schedule may have deleted it meanwhile.
                if matches!(listing.repository.manifest_if_there(&id).await, Ok(None)) {
                    continue;
                }
                warn(&format!("warning: backup {id} cannot be restored: {why}"));
                (backup.state, backup.error) = (state, Some(why));
            }
            backups.push(backup);
        } else if let Some(error) = inventory.take_error(&id) {
            warn(&format!("warning: backup {id}: {error}"));
            let (state, error) = (state_of(&error), Some(error.to_string()));
            backups.push(Backup { id, contents: None, state, key_ids: None, error });
        }
    }
    listing.absent_keys().for_each(|error| warn(&format!("warning: some backups need another key: {error}")));
    Ok(backups)
}

/// The backups at a URL.
pub async fn repository(url: &str) -> Result<Repository, BackupError> {
    Repository::open(&Location::parse(url)?).await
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
        Ok(manifest.tables.iter().all(|table| !self.table_keys[cluster].contains(&table.oid())))
    }
}

/// A backup at a target. If its manifest cannot be read, it has only `id`, `state` and `error`.
#[derive(Serialize, JsonSchema)]
pub struct Backup {
    id: String,
    #[serde(flatten)]
    pub contents: Option<Contents>,
    /// `complete`, `damaged`, `unreadable`, `parent missing`, `key missing` or `keys destroyed`.
    state: &'static str,
    /// The backup keys that a restore needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_ids: Option<BTreeSet<String>>,
    /// Why it cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Contents {
    ts: String,
    time: String,
    /// `full` or `incremental`.
    kind: &'static str,
    parent: Option<String>,
    tables: Vec<String>,
    /// The `oid` of each of them. A later table of the same name has another one.
    table_oids: Vec<u32>,
    rows: u64,
    versions: u64,
    /// The size of its keys and values.
    bytes: u64,
    /// The size of its files.
    stored_bytes: u64,
    files: u64,
    encrypted: bool,
    pub cluster_id: String,
}

impl From<&Manifest> for Backup {
    fn from(manifest: &Manifest) -> Self {
        let totals = manifest.totals();
        let contents = Contents {
            ts: manifest.ts.to_string(),
            time: time_text(Hlc(manifest.ts).ms()),
            kind: if manifest.is_incremental() { "incremental" } else { "full" },
            parent: manifest.parent.as_ref().map(|parent| parent.id.clone()),
            tables: manifest.tables.iter().map(|table| table.name.clone()).collect(),
            table_oids: manifest.tables.iter().map(|table| table.oid().0).collect(),
            rows: totals.rows,
            versions: totals.versions,
            bytes: totals.bytes,
            stored_bytes: totals.stored_bytes,
            files: totals.files,
            encrypted: manifest.encryption.is_some(),
            cluster_id: manifest.cluster_id.clone(),
        };
        Self {
            id: manifest.id.clone(),
            contents: Some(contents),
            state: "complete",
            key_ids: None,
            error: None,
        }
    }
}

/// The state of a backup whose manifest or files gave this error.
fn state_of(error: &BackupError) -> &'static str {
    if matches!(error, BackupError::Damaged(_) | BackupError::NewerFormat(_)) {
        "damaged"
    } else {
        "unreadable"
    }
}
