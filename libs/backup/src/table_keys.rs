//! The keys of encrypted tables at a target, wrapped as in the metadata of their cluster: one small file per
//! table, `keys/CLUSTER-TABLE.json`, for all backups of the table there.
//!
//! They lie beside the backups, not in their manifests. So the keys of a table can be destroyed: without
//! this file the table's values cannot be read in any backup, while all other tables stay whole. A target that
//! denies deletes gets an empty file in its place.

use crate::document;
use crate::error::BackupError;
use crate::limits::KEYS_BYTES_MAX;
use crate::manifest::{MANIFEST_FORMAT, Manifest};
use crate::names;
use crate::repository::Repository;
use crate::target::TargetError;
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::WrappedKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const KEYS: &str = "keys";

/// The cluster and the oid that name the keys of a table at the target.
pub type KeyPlace = (String, TableId);

/// By encrypted table.
pub type KeyPlaces = BTreeMap<TableId, KeyPlace>;

impl Manifest {
    /// Where the keys of its tables are.
    #[must_use]
    pub fn key_places(&self) -> KeyPlaces {
        let encrypted = self.tables.iter().filter(|entry| entry.encrypted);
        encrypted.map(|entry| (TableId(entry.id), (self.cluster_id.clone(), entry.oid()))).collect()
    }
}

/// What the file of a table says.
#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    /// The cluster, in hexadecimal.
    cluster_id: String,
    /// The table's id there.
    table: u32,
    /// Oldest first.
    keys: Vec<StoredKey>,
}

/// A key as the metadata records it.
#[derive(Serialize, Deserialize)]
struct StoredKey {
    number: u16,
    master_key: String,
    /// In hexadecimal.
    #[serde(with = "crate::hex")]
    wrapped: Vec<u8>,
    created_ms: u64,
}

impl From<&WrappedKey> for StoredKey {
    fn from(key: &WrappedKey) -> Self {
        let WrappedKey { number, master, bytes, created_ms } = key.clone();
        Self { number, master_key: master, wrapped: bytes, created_ms }
    }
}

impl From<StoredKey> for WrappedKey {
    fn from(key: StoredKey) -> Self {
        let StoredKey { number, master_key, wrapped, created_ms } = key;
        Self { number, master: master_key, bytes: wrapped, created_ms }
    }
}

impl Repository {
    /// Removes the keys of a table from a target where backups lie.
    ///
    /// # Errors
    /// As the target says. `NoBackup` when neither backups nor keys lie there: a directory looks so while its
    /// file system is not mounted, and the keys are still there.
    pub async fn remove_table_keys(&self, cluster_id: &str, table: TableId) -> Result<(), BackupError> {
        let has_backups = !self.target().list_directories(names::BACKUPS).await?.is_empty();
        if !has_backups && self.target().list(names::KEYS).await?.is_empty() {
            let hint = "there are no backups here: mount the file system of the target, if it has one";
            return Err(BackupError::NoBackup(hint.to_owned()));
        }
        self.put_table_keys(cluster_id, table, &[]).await
    }

    /// Does not take the target's word for a delete.
    async fn erase(&self, place: &str) -> Result<(), BackupError> {
        match self.target().delete(&[place.to_owned()]).await {
            Ok(()) | Err(TargetError::Refused(_)) => {}
            Err(error) => return Err(error.into()),
        }
        if self.get_if_there(place, KEYS_BYTES_MAX).await?.is_some_and(|bytes| !bytes.is_empty()) {
            self.target().put(place, Bytes::new()).await?;
        }
        Ok(())
    }

    /// The places of all keys that are there.
    pub(crate) async fn key_files(&self) -> Result<BTreeSet<KeyPlace>, BackupError> {
        let listed = self.target().list(names::KEYS).await?;
        Ok(listed.iter().filter(|it| it.bytes > 0).filter_map(|it| names::place_of_keys(&it.name)).collect())
    }

    /// Puts the keys of a table in the place of those that are there; without any, these are removed.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_table_keys(
        &self,
        cluster_id: &str,
        table: TableId,
        keys: &[WrappedKey],
    ) -> Result<(), BackupError> {
        let place = names::table_keys(cluster_id, table)?;
        if keys.is_empty() {
            for revision in self.revisions(&place).await? {
                self.erase(&revision).await?;
            }
            return Ok(());
        }
        let keys = keys.iter().map(StoredKey::from).collect();
        let stored =
            Stored { format: MANIFEST_FORMAT, cluster_id: cluster_id.to_owned(), table: table.0, keys };
        self.put_revision(&place, document::write(KEYS, &stored).into()).await
    }

    /// The tables of a cluster whose keys are there.
    ///
    /// # Errors
    /// As the target says.
    pub async fn tables_with_keys(&self, cluster_id: &str) -> Result<BTreeSet<TableId>, BackupError> {
        Ok(self
            .key_files()
            .await?
            .into_iter()
            .filter(|(of, _)| of == cluster_id)
            .map(|(_, oid)| oid)
            .collect())
    }

    /// Those of the places that have no keys.
    ///
    /// # Errors
    /// As the target says.
    pub async fn missing_keys(&self, mut places: KeyPlaces) -> Result<KeyPlaces, BackupError> {
        for cluster_id in places.values().map(|(cluster_id, _)| cluster_id.clone()).collect::<BTreeSet<_>>() {
            let there = self.tables_with_keys(&cluster_id).await?;
            places.retain(|_, (of, oid)| *of != cluster_id || !there.contains(oid));
        }
        Ok(places)
    }

    /// The keys of a table, oldest first; none if they are not there.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`, and as the target says.
    pub async fn table_keys(&self, cluster_id: &str, table: TableId) -> Result<Vec<WrappedKey>, BackupError> {
        let place = self.newest_revision(&names::table_keys(cluster_id, table)?).await?;
        let bytes = self.get_if_there(&place, KEYS_BYTES_MAX).await?;
        let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(Vec::new()) };
        let stored: Stored = document::read(KEYS, &place, &bytes)?;
        if (stored.cluster_id.as_str(), stored.table) != (cluster_id, table.0) {
            return Err(BackupError::damaged(&place, "belongs to another table"));
        }
        Ok(stored.keys.into_iter().map(WrappedKey::from).collect())
    }
}
