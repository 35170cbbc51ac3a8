//! Keys of encrypted tables as operators change them, and as the leading master keeps them wrapped.
//!
//! The master makes the keys and forgets them: only wrapped ones go into the metadata. It uses a master key
//! only if every connected tablet server has it, since any of them may lead a tablet next.

use super::Shared;
use super::answers::{no_table, unexpected};
use super::leases::unleased;
use super::warning::{Warning, WarningId};
use crate::backup::{note_destruction, remove_from_targets};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Command, KeyChange, Rejection, Reply, State, Table, WrappedKey};
use ebla_keys::{Key, KeyError, MasterKeys, Wrapped};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::keys::key_to_wire;
use ebla_proto::v1::{ChangeTableKeyRequest, ChangeTableKeyResponse, KeyAction};
use tracing::{info, warn};

/// A new key of a table, wrapped: its first one, or the one after `last`.
///
/// # Errors
/// As [`crate::keys::Keys::masters`], and `UNAVAILABLE` while a tablet server lacks the master key, or while
/// `last` does not open here.
pub(super) async fn new_key(shared: &Shared, last: Option<&WrappedKey>) -> Result<WrappedKey, ApiError> {
    let masters = shared.keys.masters().await?;
    if let Some(last) = last {
        // A wrong file may give other master keys. What they wrap would close the whole table once the file
        // is right again.
        open(&masters, last).map_err(|error| ApiError::new(Reason::Unavailable, error.to_string()))?;
    }
    check_servers(shared, &masters)?;
    let key = Key::random().map_err(|error| failed(&error))?;
    let number = last.map_or(1, |last| last.number + 1);
    wrap(&masters, &key, number, shared.now_ms()).map_err(|error| failed(&error))
}

fn open(masters: &MasterKeys, key: &WrappedKey) -> Result<Key, KeyError> {
    masters.open(&Wrapped { master: key.master.clone(), bytes: key.bytes.clone() })
}

fn wrap(masters: &MasterKeys, key: &Key, number: u16, created_ms: u64) -> Result<WrappedKey, KeyError> {
    let Wrapped { master, bytes } = masters.wrap(key)?;
    Ok(WrappedKey { number, master, bytes, created_ms })
}

fn failed(error: &KeyError) -> ApiError {
    ApiError::new(Reason::Internal, error.to_string())
}

/// Whether every connected tablet server has the master key that wraps from now on.
fn check_servers(shared: &Shared, masters: &MasterKeys) -> Result<(), ApiError> {
    let master_key = masters.first_id();
    let state = shared.raft.view().state();
    let lacks = |id| shared.liveness.health(id).connected && !shared.keys.has(id, &master_key);
    let lacking = state.servers().filter(|server| lacks(server.id));
    let lacking: Vec<String> =
        lacking.map(|server| format!("{} at {}", server.id.0, server.address)).collect();
    if lacking.is_empty() {
        return Ok(());
    }
    let hint = format!(
        "the master key {master_key} of the masters is missing at tablet server {}: give all of them the \
         same --key-file or --key-command",
        lacking.join(", ")
    );
    Err(ApiError::new(Reason::Unavailable, hint))
}

/// Gives an encrypted table a new key, or destroys its keys.
pub(super) async fn change(
    shared: &Shared,
    request: ChangeTableKeyRequest,
) -> Result<ChangeTableKeyResponse, ApiError> {
    shared.confirm_leading().await?;
    let (Table { id: table, definitions, .. }, last) = last_key(&shared.raft.view().state(), &request)?;
    let mut targets_left = Vec::new();
    match (request.action(), last) {
        (KeyAction::Rotate, Some(last)) => {
            let key = new_key(shared, Some(&last)).await?;
            let (known, _no_lease) = unleased(shared, &request.name).await?;
            propose(shared, known.id, KeyChange::Add(key)).await?;
        }
        (KeyAction::Rotate, None) => return Err(Rejection::KeyDestroyed(request.name).into()),
        // A repeated call removes the keys at targets that could not be reached before.
        (KeyAction::Destroy, last) => {
            let oid = definitions.oid().unwrap_or(table);
            note_destruction(shared, oid);
            if last.is_some() {
                propose(shared, table, KeyChange::Destroy).await?;
            }
            targets_left = remove_from_targets(shared, oid).await?;
        }
        (KeyAction::Unspecified, _) => {
            let hint = "the request names no action for the keys: give rotate or destroy";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
    }
    let state = shared.raft.view().state();
    let key = state.keyring().of(table).and_then(|keys| keys.last());
    Ok(ChangeTableKeyResponse { key: key.map(key_to_wire), targets_left })
}

/// The table of a request and its newest key; none if its keys were destroyed. A dropped table has keys until its purge.
fn last_key(state: &State, request: &ChangeTableKeyRequest) -> Result<(Table, Option<WrappedKey>), ApiError> {
    let name = &request.name;
    let dropped = || state.dropped_table(name).filter(|_| request.action() == KeyAction::Destroy);
    let table = state.table_named(name).or_else(dropped).ok_or_else(|| no_table(name))?;
    if request.action() == KeyAction::Destroy {
        crate::dependents::check_namespaces_unprotected(state, table)?;
    }
    let keys = state.keyring().of(table.id).ok_or_else(|| Rejection::NotEncrypted(name.clone()))?;
    Ok((table.clone(), keys.last().cloned()))
}

async fn propose(shared: &Shared, table: TableId, change: KeyChange) -> Result<(), ApiError> {
    match shared.propose(Command::ChangeKeys { table, change }).await? {
        Reply::Changed(_) => {
            shared.keys.catch_up(shared.raft.view());
            Ok(())
        }
        other => Err(unexpected(&other)),
    }
}

/// Wraps all keys again whenever another master key comes first. So operators can remove the former one
/// without an outage. Never returns.
pub(crate) async fn keep_wrapped(shared: Shared) {
    let Some(every) = shared.keys.look_every() else { return };
    let mut last_error = String::new();
    loop {
        tokio::time::sleep(every).await;
        let error = match shared.role().leading {
            true => wrap_anew(&shared).await.err().map(|error| error.message),
            false => None,
        };
        let error = error.unwrap_or_default();
        if !error.is_empty() && error != last_error {
            warn!(error, "cannot wrap the keys of encrypted tables with the current master key yet");
        }
        last_error = error;
    }
}

async fn wrap_anew(shared: &Shared) -> Result<(), ApiError> {
    if shared.raft.view().state().keyring().iter().all(|(_, keys)| keys.is_empty()) {
        return Ok(());
    }
    let masters = shared.keys.masters().await?;
    let master_key = masters.first_id();
    let stale: Vec<(TableId, Vec<WrappedKey>)> = {
        let state = shared.raft.view().state();
        let is_stale = |keys: &[WrappedKey]| keys.iter().any(|key| key.master != master_key);
        let stale = state.keyring().iter().filter(|(_, keys)| is_stale(keys));
        stale.map(|(table, keys)| (table, keys.to_vec())).collect()
    };
    if stale.is_empty() {
        return Ok(());
    }
    check_servers(shared, &masters)?;
    let mut error = None;
    for (table, keys) in stale {
        match wrap_all(&masters, keys) {
            Ok(keys) => {
                propose(shared, table, KeyChange::Wrap(keys)).await?;
                info!(%table, master_key, "wrapped the keys of a table with the current master key");
            }
            // The master key of one table may be lost for good: the loop still wraps the keys of all others.
            Err(why) => error = Some(why),
        }
    }
    error.map_or(Ok(()), Err)
}

/// The same keys, perhaps of another cluster, wrapped with the present master key.
///
/// # Errors
/// `UNAVAILABLE` when the master key that has wrapped them is missing here.
pub(crate) fn wrap_all(masters: &MasterKeys, keys: Vec<WrappedKey>) -> Result<Vec<WrappedKey>, ApiError> {
    let anew = |key: WrappedKey| wrap(masters, &open(masters, &key)?, key.number, key.created_ms);
    let keys = keys.into_iter().map(anew).collect::<Result<_, KeyError>>();
    keys.map_err(|error| ApiError::new(Reason::Unavailable, error.to_string()))
}

/// The master keys that wrap the keys of a backup for this cluster.
///
/// # Errors
/// As [`crate::keys::Keys::masters`], and `UNAVAILABLE` while a tablet server lacks the master key.
pub(crate) async fn masters_of_all(shared: &Shared) -> Result<MasterKeys, ApiError> {
    let masters = shared.keys.masters().await?;
    check_servers(shared, &masters)?;
    Ok(masters)
}

/// Warnings that an operator can do something about.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let warning = |server: &ebla_kernel::meta::Server| {
        let name = format!("tablet server {} at {}", server.id.0, server.address);
        if let Some(missing) = shared.keys.missing(server.id) {
            let text = format!("{name} cannot read encrypted tables: {missing}");
            return Some(WarningId::MasterKeyMissing.says(text));
        }
        let why = shared.keys.at_risk(server.id)?;
        let text = format!("{name} could not read encrypted tables after a restart: {why}");
        Some(WarningId::MasterKeyAtRisk.says(text))
    };
    let connected = state.servers().filter(|server| shared.liveness.health(server.id).connected);
    connected.filter_map(warning).collect()
}
