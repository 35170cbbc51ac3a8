//! Backups by name: manifests, parts and files at a target.

use crate::Pace;
use crate::document;
use crate::encryption;
use crate::error::BackupError;
use crate::key::{KEY_FILE_VARIABLE, KEY_VARIABLE, keys_of_environment};
use crate::limits::{MANIFEST_BYTES_MAX, PART_BYTES_MAX};
use crate::location::Location;
use crate::manifest::{FileEntry, MANIFEST_FORMAT, Manifest, Part, SEALED_FORMAT};
use crate::names;
use crate::sealed;
use crate::target::{self, Content, Target, TargetError};
use bytes::Bytes;
use ebla_keys::Key;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::spawn_blocking;

const MANIFEST: &str = "manifest";
const PART: &str = "part";

/// The backups at one target.
#[derive(Clone)]
pub struct Repository {
    target: Arc<dyn Target>,
    /// The first one encrypts.
    keys: Vec<Key>,
}

impl Repository {
    /// Opens a target with the keys of this process.
    ///
    /// # Errors
    /// When it cannot be used.
    pub async fn open(location: &Location) -> Result<Self, BackupError> {
        let keys = keys_of_environment()?;
        Ok(Self::new(target::open(location).await?, keys))
    }

    /// The backups at a target.
    #[must_use]
    pub fn new(target: Arc<dyn Target>, keys: impl IntoIterator<Item = Key>) -> Self {
        Self { target, keys: keys.into_iter().collect() }
    }

    /// The target itself.
    #[must_use]
    pub fn target(&self) -> &Arc<dyn Target> {
        &self.target
    }

    /// The key that encrypts new backups.
    #[must_use]
    pub fn own_key(&self) -> Option<&Key> {
        self.keys.first()
    }

    /// The key with this id; none for an empty id.
    ///
    /// # Errors
    /// `Key`: with what to set.
    pub fn key(&self, key_id: &str) -> Result<Option<&Key>, BackupError> {
        if key_id.is_empty() {
            return Ok(None);
        }
        if let Some(key) = self.keys.iter().find(|key| key.id() == key_id) {
            return Ok(Some(key));
        }
        let own: Vec<String> = self.keys.iter().map(Key::id).collect();
        let own = if own.is_empty() { "no key".to_owned() } else { format!("only {}", own.join(", ")) };
        Err(BackupError::Key(format!(
            "the backup is encrypted with the key {key_id}, but this process has {own}: add that key as a \
             line to the file of {KEY_FILE_VARIABLE}, or to {KEY_VARIABLE}, for every Ebla process"
        )))
    }

    /// Puts a local file of versions under `backups/ID/NAME`, encrypted if `key` is given. Gives
    /// the bytes as they lie there and their sha256 in hexadecimal. For encryption a file is
    /// written beside it, and removed.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_file(
        &self,
        backup: &str,
        name: &str,
        from: &Path,
        key: Option<&Key>,
        pace: &dyn Pace,
    ) -> Result<(u64, String), BackupError> {
        self.put_at(&names::file(backup, name)?, names::sealed(backup, name), from, key, pace).await
    }

    /// The same at any `place`. The encryption authenticates `name`.
    pub(crate) async fn put_at(
        &self,
        place: &str,
        name: String,
        from: &Path,
        key: Option<&Key>,
        pace: &dyn Pace,
    ) -> Result<(u64, String), BackupError> {
        let content = match key {
            None => self.target.put_file(place, from, pace).await?,
            Some(key) => {
                let sealed = Beside::new(from, "sealed");
                let (key, from, to) = (key.clone(), from.to_owned(), sealed.0.clone());
                blocking(move || {
                    let local = |error| BackupError::local("encrypt a file of a backup", error);
                    let mut from = BufReader::new(File::open(from).map_err(local)?);
                    let mut to = BufWriter::new(File::create(to).map_err(local)?);
                    encryption::seal(&key, &name, &mut from, &mut to).map_err(local)
                })
                .await?;
                self.target.put_file(place, &sealed.0, pace).await?
            }
        };
        Ok((content.bytes, content.sha256))
    }

    /// Brings a file here, checked against its sha256 and decrypted. `to` must not be there yet.
    ///
    /// # Errors
    /// `Damaged` when it is not what was written.
    pub async fn get_file(
        &self,
        backup: &str,
        file: &FileEntry,
        key: Option<&Key>,
        to: &Path,
        pace: &dyn Pace,
    ) -> Result<(), BackupError> {
        let (place, name) = (names::file(backup, &file.name)?, names::sealed(backup, &file.name));
        let content = Content { bytes: file.stored_bytes, sha256: file.sha256.clone() };
        self.get_at((&place, name), &content, key, to, pace).await
    }

    /// The same for a file that [`Self::put_at`] has put.
    pub(crate) async fn get_at(
        &self,
        (place, name): (&str, String),
        file: &Content,
        key: Option<&Key>,
        to: &Path,
        pace: &dyn Pace,
    ) -> Result<(), BackupError> {
        let Some(key) = key else {
            let got = self.target.get_file(place, to, pace).await;
            return check_content(place, file, found(place, got)?);
        };
        let sealed = Beside::new(to, "sealed");
        let got = self.target.get_file(place, &sealed.0, pace).await;
        check_content(place, file, found(place, got)?)?;
        let (key, from, to) = (key.clone(), sealed.0.clone(), to.to_owned());
        blocking(move || {
            let local = |error| BackupError::local("decrypt a file of a backup", error);
            let mut from = BufReader::new(File::open(from).map_err(local)?);
            let mut to = BufWriter::new(File::create_new(to).map_err(local)?);
            encryption::open(&key, &name, &mut from, &mut to)
        })
        .await
    }

    /// Puts a part that is done. A key, which needs cluster version 6, hides its row keys.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_part(&self, backup: &str, part: &Part, key: Option<&Key>) -> Result<(), BackupError> {
        let place = names::part(backup, &part.name)?;
        let part = Part { format: key.map_or(part.format, |_| SEALED_FORMAT), ..part.clone() };
        Ok(self.target.put(&place, sealed::write((PART, &place), part, key)?.into()).await?)
    }

    /// The parts that are done.
    ///
    /// # Errors
    /// As the target says; `Damaged` for one that is not what was written.
    pub async fn parts(&self, backup: &str) -> Result<Vec<Part>, BackupError> {
        let mut parts = Vec::new();
        for listed in self.target.list(&names::parts(backup)?).await? {
            let bytes = self.get_if_there(&listed.name, PART_BYTES_MAX).await?;
            let bytes = bytes.ok_or_else(|| TargetError::NotFound(listed.name.clone()))?;
            let mut part: Part = document::read(PART, &listed.name, &bytes)?;
            if part.format >= SEALED_FORMAT {
                sealed::reveal((PART, &listed.name), &bytes, &mut part, |id| self.key(id))?;
                part.format = MANIFEST_FORMAT;
            }
            if names::part(backup, &part.name)? != listed.name {
                return Err(BackupError::damaged(&listed.name, "is a different part"));
            }
            parts.push(part);
        }
        Ok(parts)
    }

    /// Puts the manifest, once all its files lie there: from here on there is a backup. Parts are
    /// removed, and files that it does not name.
    ///
    /// # Errors
    /// As the target says, `Damaged` when a file is missing; then there is no backup.
    pub async fn put_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        self.check_presence(manifest).await?;
        let place = names::manifest(&manifest.id)?;
        let key = if manifest.is_sealed() { self.key(manifest.key_id())? } else { None };
        self.target.put(&place, sealed::write((MANIFEST, &place), manifest.clone(), key)?.into()).await?;
        // The backup is complete. `ebla backup prune` removes leftovers that cannot be removed now.
        if let Err(error) = self.remove_unnamed(manifest).await {
            tracing::warn!(backup = manifest.id, %error, "cannot remove files that are not in the manifest");
        }
        Ok(())
    }

    async fn remove_unnamed(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let listed = self.target.list(&names::directory(&manifest.id)?).await?;
        let named = named_files(manifest)?;
        let unnamed = listed.into_iter().map(|listed| listed.name).filter(|name| !named.contains(name));
        Ok(self.target.delete(&unnamed.collect::<Vec<_>>()).await?)
    }

    /// The manifest of a backup.
    ///
    /// # Errors
    /// `NoBackup`, `Damaged`, `NewerFormat`.
    pub async fn manifest(&self, backup: &str) -> Result<Manifest, BackupError> {
        self.manifest_if_there(backup).await?.ok_or_else(|| BackupError::no_backup(backup))
    }

    /// The manifest of a backup that may not be there, or not be finished. Without its key, that of an encrypted
    /// backup has placeholders for its row keys and definitions.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`.
    pub async fn manifest_if_there(&self, backup: &str) -> Result<Option<Manifest>, BackupError> {
        let place = names::manifest(backup)?;
        let Some(bytes) = self.get_if_there(&place, MANIFEST_BYTES_MAX).await? else { return Ok(None) };
        let manifest: Manifest = read_manifest(self.clone(), place.clone(), bytes).await?;
        if manifest.id != backup {
            return Err(BackupError::damaged(&place, format!("belongs to the backup {}", manifest.id)));
        }
        Ok(Some(manifest))
    }

    /// Refuses a manifest that has ranks in place of its texts, because this process lacks its key.
    pub(crate) fn check_revealed(&self, manifest: &Manifest) -> Result<(), BackupError> {
        if manifest.is_sealed() { self.key(manifest.key_id()).map(drop) } else { Ok(()) }
    }

    /// The manifest of a backup as it lies there, and its name. Servers compare them to find out whether they
    /// see the same target.
    ///
    /// # Errors
    /// As the target says, also when it has more than `bytes_max`.
    pub async fn manifest_bytes(&self, backup: &str, bytes_max: u64) -> Result<(String, Bytes), BackupError> {
        let place = names::manifest(backup)?;
        let bytes = self.get_if_there(&place, bytes_max).await?;
        Ok((place.clone(), bytes.ok_or(TargetError::NotFound(place))?))
    }

    /// Every backup, oldest first by timestamp.
    ///
    /// # Errors
    /// As the target says, `NotFound` for a directory that is not there; `Damaged` for a manifest
    /// that is not what was written.
    pub async fn list(&self) -> Result<Vec<Manifest>, BackupError> {
        let mut found = Vec::new();
        for (_, manifest) in self.survey().await? {
            found.extend(manifest?);
        }
        found.sort_by(|a, b| (a.ts, &a.id).cmp(&(b.ts, &b.id)));
        Ok(found)
    }

    /// Everything that looks like a backup: its name, and its manifest if it is finished.
    ///
    /// # Errors
    /// As the target says when it cannot be listed.
    #[allow(clippy::type_complexity, reason = "a list of names and what was read of each")]
    pub async fn survey(&self) -> Result<Vec<(String, Result<Option<Manifest>, BackupError>)>, BackupError> {
        let mut found = Vec::new();
        for id in self.target.list_directories(names::BACKUPS).await? {
            if names::check_id(&id).is_ok() {
                let manifest = self.manifest_if_there(&id).await;
                found.push((id, manifest));
            }
        }
        Ok(found)
    }
}

/// Names at the target of everything that belongs to a backup that is done.
pub(crate) fn named_files(manifest: &Manifest) -> Result<BTreeSet<String>, BackupError> {
    let files = manifest.files().map(|file| names::file(&manifest.id, &file.name));
    files.chain([names::manifest(&manifest.id), names::metadata(&manifest.id)]).collect()
}

/// A large manifest takes its time.
async fn read_manifest(repository: Repository, place: String, bytes: Bytes) -> Result<Manifest, BackupError> {
    blocking(move || {
        let mut manifest: Manifest = document::read(MANIFEST, &place, &bytes)?;
        if manifest.is_sealed() && repository.key(manifest.key_id()).is_ok() {
            sealed::reveal((MANIFEST, &place), &bytes, &mut manifest, |id| repository.key(id))?;
        }
        Ok(manifest)
    })
    .await
}

/// A file that a manifest names is there, or the backup is damaged.
fn found(place: &str, got: Result<Content, TargetError>) -> Result<Content, BackupError> {
    match got {
        Err(TargetError::NotFound(_)) => Err(BackupError::damaged(place, "is missing")),
        other => Ok(other?),
    }
}

fn check_content(place: &str, file: &Content, content: Content) -> Result<(), BackupError> {
    if content.bytes != file.bytes {
        let what = format!("has {} bytes, but had {} when it was written", content.bytes, file.bytes);
        return Err(BackupError::damaged(place, what));
    }
    if content.sha256 != file.sha256 {
        return Err(BackupError::damaged(place, "was changed after it was written: its sha256 differs"));
    }
    Ok(())
}

/// A local file beside another one; it goes at the end.
struct Beside(PathBuf);

impl Beside {
    fn new(file: &Path, ending: &str) -> Self {
        let mut name = file.as_os_str().to_owned();
        name.push(".");
        name.push(ending);
        Self(name.into())
    }
}

impl Drop for Beside {
    fn drop(&mut self) {
        // It lies in a directory that is removed as a whole sooner or later.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Runs what computes for long or may wait for a disk.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, BackupError> {
    let ended = spawn_blocking(work).await;
    ended.unwrap_or_else(|error| Err(BackupError::local("work on a file of a backup", error)))
}
