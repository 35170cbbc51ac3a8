//! The access tokens that this server knows. The leading master sends them, and the server keeps them on
//! disk, so that it knows them also while all masters are down.
//!
//! ```text
//! DATA_DIR/ACCESS := 01 · crc32 of the rest (4 LE) · AccessList as protobuf
//! ```

use crate::host::config::Config;
use crate::host::durable_file::{self, replace_private};
use crate::storage::clock::Clock;
use ebla_proto::access::{
    Audit, Gate, GateSettings, Mode, STAYS_CLOSED, record_mode, record_tls, recorded_mode, start_mode, wire,
};
use ebla_proto::v1::{AccessList, Protection};
use ebla_tls::peer_at_gate;
use prost::Message as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use tracing::{error, warn};

/// The tokens, below the data directory.
const FILE: &str = "ACCESS";

/// Directory of the audit log below the data directory.
pub(crate) const AUDIT_DIR: &str = "audit";

const FORMAT: u8 = 1;

/// The access tokens that this server knows.
pub struct Access {
    /// Stands before all services.
    pub gate: Gate,
    data_dir: PathBuf,
    path: PathBuf,
    /// The tokens that are on disk.
    stored: Mutex<Option<AccessList>>,
}

impl Access {
    /// Knows from the first call on what the directory has. A damaged file has nothing: the masters tell all
    /// of it again.
    #[must_use]
    pub fn open(config: &Config, clock: Arc<Clock>) -> Self {
        let gate = Gate::new(GateSettings {
            mode: start_mode(config.given_auth(), &config.data_dir),
            audit: Audit::new(config.data_dir.join(AUDIT_DIR), config.audit_keys),
            now_ms: Box::new(move || clock.now_ms()),
            peer: peer_at_gate,
            lobby_places: config.unauthenticated_connections,
        });
        match (config.given_auth(), recorded_mode(&config.data_dir)) {
            (Some(given), _) => record_mode(&config.data_dir, given),
            (None, Some(Mode::Required)) => warn!("{STAYS_CLOSED}"),
            // Masters that require tokens do not accept this server.
            (None, _) if !config.proves_itself() => {}
            (None, Some(Mode::Off | Mode::Optional)) => gate.follow(),
            (None, None) => gate.follow_undecided(),
        }
        if config.tls.is_some() {
            record_tls(&config.data_dir);
        }
        let data_dir = config.data_dir.clone();
        let access = Self { gate, data_dir, path: config.data_dir.join(FILE), stored: Mutex::default() };
        match read(&access.path) {
            Ok(Some(list)) if access.know(&list) => *access.stored() = Some(list),
            Ok(None) => {}
            Ok(Some(_)) | Err(_) => {
                let path = access.path.display();
                warn!(%path, "cannot read the access tokens: none is accepted until a master sends them");
            }
        }
        access
    }

    /// Notes what the master of a new session requires. A server without `--auth` requires tokens if it does.
    pub fn follow_master(&self, protection: Option<Protection>) {
        self.gate.hear(protection.is_some_and(|protection| protection.requires_tokens));
        record_mode(&self.data_dir, self.gate.mode());
    }

    /// Whether the masters had secrets in `--admin-token-file` when they last sent the tokens.
    #[must_use]
    pub fn has_admin_secrets(&self) -> bool {
        self.stored().as_ref().is_some_and(|list| !list.admin_hashes.is_empty())
    }

    /// Knows these tokens and no others from now on, then writes them down. Each session begins with a list
    /// that is mostly on disk already.
    pub async fn take(self: &Arc<Self>, list: AccessList) {
        if !self.know(&list) {
            error!("the masters' access tokens need a newer version: start this server with it");
            return;
        }
        if self.stored().as_ref() == Some(&list) {
            return;
        }
        let this = Arc::clone(self);
        let write = move || -> io::Result<()> {
            replace_private(&this.path, &encode(&list))?;
            *this.stored() = Some(list);
            Ok(())
        };
        let written = tokio::task::spawn_blocking(write).await;
        if let Err(error) = written.map_err(io::Error::other).flatten() {
            let path = self.path.display();
            error!(%path, %error, "cannot write the access tokens: after a restart, a master must send them");
        }
    }

    /// Version of the tokens that are on disk; 0 for none.
    #[must_use]
    pub fn version_stored(&self) -> u64 {
        self.stored().as_ref().map_or(0, |list| list.version)
    }

    fn stored(&self) -> MutexGuard<'_, Option<AccessList>> {
        self.stored.lock().expect("no holder of this lock panics")
    }

    fn know(&self, list: &AccessList) -> bool {
        let Some((cluster, tokens, admin)) = wire::list(list) else { return false };
        self.gate.take(Some(cluster), &tokens, admin);
        true
    }
}

/// Whether the masters had secrets in `--admin-token-file` when the server of this directory last heard them.
#[must_use]
pub fn had_admin_secrets(data_dir: &Path) -> bool {
    read(&data_dir.join(FILE)).ok().flatten().is_some_and(|list| !list.admin_hashes.is_empty())
}

fn encode(list: &AccessList) -> Vec<u8> {
    durable_file::frame(FORMAT, &list.encode_to_vec())
}

/// The tokens of a file; none when there is no file.
fn read(path: &Path) -> io::Result<Option<AccessList>> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let list = durable_file::content(FORMAT, &bytes).and_then(|list| AccessList::decode(list).ok());
    list.map(Some).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::access::Grant;
    use ebla_kernel::ids::AccessTokenId;
    use ebla_kernel::meta::{AccessToken, AccessTokens, ClusterId, SecretHash, TokenLimits};
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn tokens_survive_a_restart_and_a_damaged_file_has_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let token = AccessToken {
            id: AccessTokenId(1),
            name: "t".to_owned(),
            grants: vec![Grant::everything()],
            secret: Some(SecretHash([1; 32])),
            former: None,
            expires_ms: None,
            created_ms: 1,
            limits: TokenLimits { requests_per_s: 5, ..TokenLimits::default() },
            issuer: None,
        };
        let tokens = AccessTokens::from_parts(vec![token], AccessTokenId(1), 17);
        let list = wire::list_to_wire(ClusterId(7), &tokens, &[]);
        assert_eq!(read(&path).unwrap(), None);
        replace_private(&path, &encode(&list)).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(read(&path).unwrap(), Some(list));
        let whole = fs::read(&path).unwrap();
        for at in [0, 3, 8, whole.len() - 1] {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&path, damaged).unwrap();
            assert!(read(&path).is_err(), "byte {at}");
        }
        fs::write(&path, &whole[..4]).unwrap();
        assert!(read(&path).is_err());
    }
}
