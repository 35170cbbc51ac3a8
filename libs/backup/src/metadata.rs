//! The masters' metadata in a backup: settings, access tokens and the places of all copies.
//!
//! It is a snapshot as masters write them, and encrypted as the other files are. No manifest names it, and a
//! backup of release 0.1.0 has none. The keys of encrypted tables are not in it: they lie beside the backups,
//! so that they can be destroyed.

use crate::encryption;
use crate::error::BackupError;
use crate::limits::METADATA_BYTES_MAX;
use crate::manifest::Manifest;
use crate::names;
use crate::repository::{Repository, blocking};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{SnapshotError, State, decode_snapshot};
use std::collections::BTreeMap;

impl Repository {
    /// Puts the metadata into a backup that is being made: what `encode_snapshot_without_keys` gives.
    ///
    /// # Errors
    /// `Key`, and as the target says.
    pub async fn put_metadata(
        &self,
        backup: &str,
        key_id: &str,
        snapshot: Vec<u8>,
    ) -> Result<(), BackupError> {
        let (place, key) = (names::metadata(backup)?, self.key(key_id)?.cloned());
        let name = names::sealed(backup, names::METADATA);
        let seal = move || {
            let Some(key) = key else { return Ok(snapshot) };
            let mut sealed = Vec::with_capacity(snapshot.len());
            encryption::seal(&key, &name, &mut &snapshot[..], &mut sealed)
                .map_err(|error| BackupError::local("encrypt the metadata in a backup", error))?;
            Ok(sealed)
        };
        Ok(self.target().put(&place, blocking(seal).await?.into()).await?)
    }

    /// The metadata in a backup, with the keys of encrypted tables that lie beside it; none if it has none.
    ///
    /// # Errors
    /// As [`Repository::metadata`].
    pub async fn metadata_with_keys(&self, backup: &str, key_id: &str) -> Result<Option<State>, BackupError> {
        let Some(mut state) = self.metadata(backup, key_id).await? else { return Ok(None) };
        let cluster_id = state.cluster_id().map(|id| id.to_string()).unwrap_or_default();
        let mut kept = BTreeMap::new();
        for table in self.tables_with_keys(&cluster_id).await? {
            kept.insert(table, self.table_keys(&cluster_id, table).await?);
        }
        state.bring_keys(kept);
        Ok(Some(state))
    }

    /// Adds the settings that manifests of release 0.2.0 lack, from the metadata in the backup.
    ///
    /// # Errors
    /// As [`Repository::metadata`].
    pub async fn complete_settings(&self, manifest: &mut Manifest) -> Result<(), BackupError> {
        if manifest.tables.iter().all(|entry| entry.settings.leader_zone.is_some()) {
            return Ok(());
        }
        let Some(state) = self.metadata(&manifest.id, manifest.key_id()).await? else { return Ok(()) };
        for entry in &mut manifest.tables {
            entry.settings.leader_zone =
                state.table(TableId(entry.id)).map(|table| table.leader_zone.clone());
        }
        Ok(())
    }

    /// The metadata in a backup, without the keys of tables; none if it has none.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`, `Key`, and as the target says.
    pub async fn metadata(&self, backup: &str, key_id: &str) -> Result<Option<State>, BackupError> {
        let (place, key) = (names::metadata(backup)?, self.key(key_id)?.cloned());
        let Some(bytes) = self.get_if_there(&place, METADATA_BYTES_MAX).await? else { return Ok(None) };
        let name = names::sealed(backup, names::METADATA);
        let open = move || {
            let mut opened = Vec::new();
            let snapshot = match &key {
                None => &bytes[..],
                Some(key) => {
                    encryption::open(key, &name, &mut &bytes[..], &mut opened)?;
                    &opened[..]
                }
            };
            decode_snapshot(snapshot).map(Some).map_err(|error| match error {
                SnapshotError::UnknownFormat(_) => BackupError::NewerFormat(format!("{place}: {error}")),
                SnapshotError::NotASnapshot | SnapshotError::Damaged | SnapshotError::Malformed(_) => {
                    BackupError::damaged(&place, format!("was changed after it was written ({error})"))
                }
            })
        };
        blocking(open).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::location::Location;
    use crate::target;
    use ebla_kernel::ids::ServerId;
    use ebla_kernel::meta::{
        ClusterId, Command, NewTablet, RegisterServer, TableSpec, WrappedKey, apply,
        encode_snapshot_without_keys,
    };
    use ebla_kernel::range::KeyRange;
    use ebla_keys::Key;
    use std::slice;

    const ID: &str = "20261121T182203Z-1a2b3c4d";

    #[tokio::test]
    async fn metadata_comes_back_and_damage_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let location = Location::parse(&format!("file://{}/there", dir.path().display())).unwrap();
        let target = target::open(&location).await.unwrap();
        for key in [None, Some(Key::parse(&"07".repeat(32)).unwrap())] {
            let key_id = key.as_ref().map(Key::id).unwrap_or_default();
            let repository = Repository::new(target.clone(), key);
            let snapshot = encode_snapshot_without_keys(&State::default());
            repository.put_metadata(ID, &key_id, snapshot).await.unwrap();
            let found = repository.metadata(ID, &key_id).await.unwrap();
            assert_eq!(found, Some(State::default()));
            let place = names::metadata(ID).unwrap();
            let mut bytes = target.get(&place, METADATA_BYTES_MAX).await.unwrap().to_vec();
            *bytes.last_mut().unwrap() ^= 1;
            target.put(&place, bytes.into()).await.unwrap();
            let damaged = repository.metadata(ID, &key_id).await;
            assert!(matches!(damaged, Err(BackupError::Damaged(_))), "{damaged:?}");
            target.delete(&[place]).await.unwrap();
            assert_eq!(repository.metadata(ID, &key_id).await.unwrap(), None);
        }
    }

    /// A cluster with a table whose values a key seals.
    fn with_encrypted_table(key: WrappedKey) -> State {
        let cluster_id = ClusterId(7);
        let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
        let (name, spec) = ("notes".to_owned(), TableSpec::default());
        let commands = [
            Command::InitCluster { cluster_id, masters: BTreeMap::new() },
            Command::RegisterServer(RegisterServer::first(1, "h:1")),
            Command::CreateEncryptedTable { name, spec, tablets, time_ms: 1, key },
        ];
        let mut state = State::default();
        for (index, command) in (1..).zip(commands) {
            let _ = apply(&mut state, index, command);
        }
        state
    }

    #[tokio::test]
    async fn keys_of_tables_come_from_beside_the_backup_and_can_be_destroyed() {
        let dir = tempfile::tempdir().unwrap();
        let location = Location::parse(&format!("file://{}/there", dir.path().display())).unwrap();
        let repository = Repository::new(target::open(&location).await.unwrap(), None);
        let key =
            WrappedKey { number: 1, master: "m".to_owned(), bytes: b"a wrapped key".to_vec(), created_ms: 5 };
        let state = with_encrypted_table(key.clone());
        let (cluster_id, table) = (ClusterId(7).to_string(), state.table_named("notes").unwrap().id);
        assert_eq!(state.keyring().of(table), Some(slice::from_ref(&key)));
        repository.put_metadata(ID, "", encode_snapshot_without_keys(&state)).await.unwrap();
        let place = names::metadata(ID).unwrap();
        let bytes = repository.target().get(&place, METADATA_BYTES_MAX).await.unwrap();
        assert!(!bytes.windows(key.bytes.len()).any(|bytes| bytes == key.bytes));
        repository.put_table_keys(&cluster_id, table, &[key]).await.unwrap();
        assert_eq!(repository.metadata_with_keys(ID, "").await.unwrap(), Some(state));
        repository.remove_table_keys(&cluster_id, table).await.unwrap();
        let found = repository.metadata_with_keys(ID, "").await.unwrap().unwrap();
        assert_eq!(found.keyring().of(table), Some(&[][..]));
    }
}
