//! Requests of operators and schedules: resolves them, checks them as far as possible at once, and begins the
//! job.

use super::servers::cluster_id;
use super::tables::{Chosen, choose};
use super::timeline::{self, WantedMoment};
use super::{open, outage, related, settings};
use crate::service::Shared;
use crate::service::answers::unexpected;
use ebla_backup::limits::CHAIN_MAX;
use ebla_backup::timeline::Found;
use ebla_backup::{BackupError, KeyPlaces, Location, Manifest, Repository};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::limits::{CLOCK_OFFSET_MS_MAX, REPLICAS_MAX};
use ebla_kernel::meta::{
    BackupWish, Command, Job, Origin, QualifiedName, Rejection, Reply, RestoreWish, Wish, check_table_name,
    is_namespace, lies_in,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{CreateBackupRequest, RestoreBackupRequest};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// Begins a backup that a person or, if it is `scheduled`, a schedule wants. Also gives warnings.
pub(crate) async fn create_backup(
    shared: &Shared,
    request: CreateBackupRequest,
    scheduled: bool,
) -> Result<(Job, Vec<String>), ApiError> {
    shared.confirm_leading().await?;
    // A master that has just begun to lead hears from them what time it is.
    shared.settle().await;
    let repository = open(&request.url).await.map_err(|error| ApiError::from(&error))?;
    let is_encrypted = request.encrypted || !request.unencrypted && repository.own_key().is_some();
    let key_id = key_id(&repository, is_encrypted)?;
    outage::make_way(shared, &one_url(&request.url)?).await;
    let chain = parent_chain(shared, &repository, &request.parent_id, &key_id).await?;
    let parent = chain.last();
    let at = match request.ago_ms {
        0 => (request.at_ts != 0).then_some(Hlc(request.at_ts)),
        ago_ms => Some(Hlc::new(shared.now_ms().saturating_sub(ago_ms), u16::MAX)),
    };
    check_at(shared, at, parent)?;
    let mut chosen = choose(shared, &request, &chain, at)?;
    let is_partial = (scheduled || request.allow_partial) && outage::leave_out(shared, &mut chosen).await;
    let Chosen { tables, warnings } = chosen;
    let is_added = tables.iter().any(|(_, since)| *since != Hlc::MIN);
    let base = parent.filter(|_| is_added).map(|parent| Hlc(parent.ts));
    let wish = BackupWish {
        backup: ebla_backup::new_id(UNIX_EPOCH + Duration::from_millis(shared.now_ms())),
        url: one_url(&request.url)?,
        tables,
        parent: parent.map(|parent| (parent.id.clone(), Hlc(parent.ts))),
        at,
        safe: base.or(at).unwrap_or_else(|| shared.liveness.now()),
        rate_bytes: request.rate_bytes,
        key_id,
        by: request.by,
        scheduled,
    };
    let origin = if scheduled { Origin::Automatic } else { Origin::Operator };
    let kind = if request.tables.is_empty() && !is_partial && can_list_later(shared) {
        Wish::BackupAll
    } else {
        Wish::Backup
    };
    let mut may_be_partial = shared.backups.may_be_partial.lock().await;
    let job = begin(shared, kind(Box::new(wish)), origin).await?;
    *may_be_partial = request.allow_partial.then_some(job.id);
    Ok((job, warnings))
}

/// Whether a backup can list its tables at its timestamp. It must not wait for a drop that a wrong clock has dated.
fn can_list_later(shared: &Shared) -> bool {
    let now_ms = shared.now_ms();
    let state = shared.raft.view().state();
    state.table_dropped_ms() <= now_ms + CLOCK_OFFSET_MS_MAX
}

pub(super) async fn begin(shared: &Shared, wish: Wish, origin: Origin) -> Result<Job, ApiError> {
    let command = Command::StartJob { wish, origin, time_ms: shared.now_ms() };
    match shared.propose(command).await? {
        Reply::Job(job) => {
            shared.backups.begun.notify_one();
            Ok(*job)
        }
        other => Err(unexpected(&other)),
    }
}

/// The name of the key that files at a target are to be encrypted with, empty for none. The
/// target is one that can be used.
pub(crate) async fn key_of(url: &str, encrypted: bool) -> Result<String, ApiError> {
    let repository = open(url).await.map_err(|error| ApiError::from(&error))?;
    key_id(&repository, encrypted)
}

pub(super) fn key_id(repository: &Repository, encrypted: bool) -> Result<String, ApiError> {
    if !encrypted {
        return Ok(String::new());
    }
    repository.own_key().map(|key| key.id()).ok_or_else(|| {
        let hint = "the leading master has no backup key: start masters and servers with EBLA_BACKUP_KEY_FILE or EBLA_BACKUP_KEY";
        ApiError::new(Reason::BackupTarget, hint)
    })
}

/// The chain to which a backup with the key `key_id` is added, oldest first.
async fn parent_chain(
    shared: &Shared,
    repository: &Repository,
    id: &str,
    key_id: &str,
) -> Result<Vec<Manifest>, ApiError> {
    if id.is_empty() {
        return Ok(Vec::new());
    }
    // All of it must be there, or what is added is worth nothing.
    let chain = repository.chain(id).await.map_err(|error| ApiError::from(&error))?;
    for manifest in &chain {
        repository.check_presence(manifest).await.map_err(|error| ApiError::from(&error))?;
    }
    let parent = chain.last().ok_or_else(|| no_backup(id))?;
    let own = cluster_id(shared);
    if parent.cluster_id != own {
        let hint = format!("backup {id} is from cluster {}, not {own}: make a full one", parent.cluster_id);
        return Err(ApiError::new(Reason::WrongCluster, hint));
    }
    if chain.len() >= CHAIN_MAX {
        let hint =
            format!("a chain has at most {CHAIN_MAX} backups, and that of {id} is full: take a full backup");
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    check_encryption(&chain, key_id)?;
    Ok(chain)
}

fn no_backup(id: &str) -> ApiError {
    ApiError::from(&BackupError::NoBackup(format!("there is no backup {id}: `ebla backup list` shows them")))
}

/// One key must restore the whole chain. What was encrypted once is not added to in the clear by mistake.
fn check_encryption(chain: &[Manifest], key_id: &str) -> Result<(), ApiError> {
    let other = chain.iter().rfind(|manifest| manifest.encryption.is_some() && manifest.key_id() != key_id);
    let Some(other) = other else { return Ok(()) };
    let hint = if key_id.is_empty() {
        format!(
            "backup {} is encrypted, and the new one would not be: give the servers its key and omit --no-encrypt, or take a full backup",
            other.id
        )
    } else {
        format!(
            "backup {} is encrypted with the key {}, and the new one would have the key {key_id}: take a full backup to begin a new chain",
            other.id,
            other.key_id()
        )
    };
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// A URL as it is written down: one place has one.
pub(crate) fn one_url(url: &str) -> Result<String, ApiError> {
    let location = Location::parse(url).map_err(|error| ApiError::from(&BackupError::from(error)))?;
    Ok(location.to_string())
}

fn check_at(shared: &Shared, at: Option<Hlc>, parent: Option<&Manifest>) -> Result<(), ApiError> {
    let Some(at) = at else { return Ok(()) };
    if at > Hlc::new(shared.now_ms(), u16::MAX) {
        let hint = "--at is in the future: give a past timestamp, or now";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    if parent.is_some_and(|parent| Hlc(parent.ts) >= at) {
        let hint = "--at is not after the backup in --incremental-from: choose a later timestamp";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok(())
}

/// The value of `--replicas`; none for 0.
pub(super) fn replicas(wanted: u32) -> Result<Option<u8>, ApiError> {
    let too_many = || ApiError::new(Reason::BadRequest, format!("--replicas is at most {REPLICAS_MAX}"));
    let copies = u8::try_from(wanted).ok().filter(|copies| *copies <= REPLICAS_MAX).ok_or_else(too_many)?;
    Ok((copies != 0).then_some(copies))
}

/// A restore that has begun.
pub(crate) struct Restoring {
    pub job: Job,
    /// The cluster that made the backup.
    pub cluster_id: String,
    /// Encrypted tables that stay out, because their keys were destroyed.
    pub left_out: Vec<String>,
    /// What the restore chose or changes.
    pub warnings: Vec<String>,
    /// Set for a restore to a moment.
    pub timeline: Option<String>,
}

/// Checks that a restore can give its table another name.
fn check_renamed(tables: &[String], new_name: &str) -> Result<(), ApiError> {
    let database = |name| QualifiedName::of(name).database;
    let hint = match tables {
        [table] if !is_namespace(table) => {
            if !is_namespace(new_name) && database(table) == database(new_name) {
                return Ok(());
            }
            "a copy shares the sequences and types of its database: give --as a table's name in that one"
        }
        _ => "--as renames one table: choose it with --table",
    };
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// Begins to restore tables.
pub(crate) async fn restore_backup(
    shared: &Shared,
    request: RestoreBackupRequest,
    moment: Option<WantedMoment>,
) -> Result<Restoring, ApiError> {
    shared.confirm_leading().await?;
    if shared.raft.view().state().refuses_writes() {
        return Err(Rejection::Standby.into());
    }
    if !request.new_name.is_empty() {
        check_renamed(&request.tables, &request.new_name)?;
    }
    let replicas = replicas(request.replicas)?;
    let repository = open(&request.url).await.map_err(|error| ApiError::from(&error))?;
    let (found, mut warnings) = timeline::choose_restored(shared, &repository, &request, moment).await?;
    let (manifest, timeline, moment) = match found {
        Found::Moment(timeline, moment) => (moment.manifest(), Some(timeline), Some(moment)),
        Found::Backup(id) => (manifest_of(&repository, &id).await?, None, None),
    };
    warnings.extend(
        outage::restore_warnings(&repository, (&manifest, moment.as_deref()), &request.tables).await?,
    );
    // The table may be in what the restore leaves out.
    let mut tables = restored(&manifest, &request.tables, &request.new_name).map_err(|error| {
        let message =
            std::iter::once(&error.message).chain(&warnings).cloned().collect::<Vec<_>>().join("; ");
        ApiError { message, ..error }
    })?;
    check_prefix(&request, &manifest, &tables)?;
    warnings.extend(foreign(&manifest, &cluster_id(shared)));
    let left_out = if request.tables.is_empty() {
        let keys = moment.map_or_else(|| manifest.key_places(), |moment| moment.key_places());
        leave_out_unreadable(&repository, (&manifest, keys), &mut tables).await?
    } else {
        Vec::new()
    };
    // A prefix applies to every table of the job.
    if request.prefix.is_empty() {
        warnings.extend(related::add_needed(&shared.raft.view().state(), &manifest, &mut tables));
    }
    related::complete_namespaces(&shared.raft.view().state(), &manifest, &mut tables);
    for (source, name) in &tables {
        check_table_name(name)?;
        let state = shared.raft.view().state();
        if let Some(table) = state.table_named(name) {
            return Err(Rejection::TableExists(Box::new(table.clone())).into());
        }
        if let Some(entry) = manifest.tables.iter().find(|entry| entry.id == source.0) {
            warnings.extend(settings::warnings(&state, entry, name, replicas));
        }
    }
    drop(settings::reserve_names(shared, &manifest, &tables, &[]).await?);
    let wish = RestoreWish {
        backup: manifest.id,
        url: request.url,
        ts: Hlc(manifest.ts),
        tables,
        replicas,
        rate_bytes: request.rate_bytes,
        by: request.by,
    };
    let wish = match timeline.clone() {
        timeline if !request.prefix.is_empty() => {
            Wish::RestorePrefix { wish: Box::new(wish), timeline, prefix: request.prefix }
        }
        Some(timeline) => Wish::RestoreMoment(Box::new(wish), timeline),
        None => Wish::Restore(Box::new(wish)),
    };
    let job = begin(shared, wish, Origin::Operator).await?;
    for warning in &warnings {
        tracing::info!(job = %job.id, warning, "a restore begins with a warning");
    }
    Ok(Restoring { job, cluster_id: manifest.cluster_id, left_out, warnings, timeline })
}

/// A prefix selects rows only where keys are stored as users write them, and where no other row depends on them.
fn check_prefix(
    request: &RestoreBackupRequest,
    manifest: &Manifest,
    tables: &[(TableId, String)],
) -> Result<(), ApiError> {
    if request.prefix.is_empty() {
        return Ok(());
    }
    let ([_], [(source, _)]) = (&request.tables[..], tables) else {
        return Err(ApiError::new(
            Reason::BadRequest,
            "a prefix selects the rows of one table: name it with --table",
        ));
    };
    ebla_kernel::op::check_key(&request.prefix)?;
    let is_plain = |entry: &ebla_backup::TableEntry| {
        let has_rows = super::settings::spec(entry, None).is_ok_and(|spec| spec.shape.is_rows());
        has_rows && entry.settings.definitions().constraints().next().is_none()
    };
    if manifest.tables.iter().any(|entry| entry.id == source.0 && is_plain(entry)) {
        return Ok(());
    }
    let hint = "only a table of rows without constraints is restored by prefix: restore all of it under another name";
    Err(ApiError::new(Reason::WrongShape, hint))
}

/// Takes the encrypted tables away whose keys are not at the target, and gives their names.
async fn leave_out_unreadable(
    repository: &Repository,
    (manifest, keys): (&Manifest, KeyPlaces),
    tables: &mut Vec<(TableId, String)>,
) -> Result<Vec<String>, ApiError> {
    let unreadable = repository.missing_keys(keys).await.map_err(|error| ApiError::from(&error))?;
    let left_out = tables.extract_if(.., |(table, _)| unreadable.contains_key(table));
    let left_out: Vec<String> = left_out.map(|(_, name)| name).collect();
    if tables.is_empty() {
        let hint = format!(
            "the target has no keys of the encrypted tables of backup {}: they were destroyed, so the \
             values cannot be read",
            manifest.id
        );
        return Err(ApiError::new(Reason::KeyDestroyed, hint));
    }
    Ok(left_out)
}

/// The manifest of a backup whose chain is whole.
pub(super) async fn manifest_of(repository: &Repository, id: &str) -> Result<Manifest, ApiError> {
    let mut manifest = repository.chain(id).await?.pop().ok_or_else(|| no_backup(id))?;
    repository.complete_settings(&mut manifest).await?;
    Ok(manifest)
}

/// The warning about a backup of another cluster than `own`.
fn foreign(Manifest { id, cluster_id, .. }: &Manifest, own: &str) -> Option<String> {
    (cluster_id != own)
        .then(|| format!("backup {id} is from cluster {cluster_id}, and this is cluster {own}"))
}

/// Tables of the backup by id, with the names that they get.
pub(super) fn restored(
    manifest: &Manifest,
    tables: &[String],
    new_name: &str,
) -> Result<Vec<(TableId, String)>, ApiError> {
    if manifest.tables.is_empty() {
        let hint = format!("backup {} holds no tables: there is nothing to restore", manifest.id);
        return Err(ApiError::new(Reason::TableNotFound, hint));
    }
    if tables.is_empty() {
        return Ok(manifest.tables.iter().map(|entry| (TableId(entry.id), entry.name.clone())).collect());
    }
    let mut found = BTreeMap::new();
    for place in tables {
        let mut entries = manifest.tables.iter().filter(|entry| lies_in(&entry.name, place)).peekable();
        entries.peek().ok_or_else(|| {
            let names: Vec<&str> = manifest.tables.iter().map(|entry| entry.name.as_str()).collect();
            let hint = format!("backup {} has no table {place}: it has {}", manifest.id, names.join(", "));
            ApiError::new(Reason::TableNotFound, hint)
        })?;
        found.extend(entries.map(|entry| (entry.name.as_str(), TableId(entry.id))));
    }
    Ok(found
        .into_iter()
        .map(|(name, id)| (id, if new_name.is_empty() { name } else { new_name }.to_owned()))
        .collect())
}
