//! Damaged files: the server replaces them by empty ones automatically when other copies have all rows.
//!
//! ```text
//! damage ─▶ masters: does a tablet need this disk? ─ yes ─▶ the start fails, nothing has changed
//!                       │ no
//!                       ▼
//!           log and registry go to damaged/, rows are removed ─▶ new disk generation ─▶ registration:
//!           the copies count as lost, and are rebuilt in place
//! ```
//!
//! A running server that finds damaged rows ends when its tablets can do without it, and replaces its files
//! at its next start: the program starts itself again. Until then it serves all other rows.
//!
//! An operator may discard the copies of a server that the masters refuse because it has seen newer metadata.
//! That server stops, too, and starts as a new one.
//!
//! The server removes the files first and writes the new generation afterwards. If it crashes in between, its
//! next start finds that stores are missing, which is damage, and asks again
//! (`docs/internals/decisions/damage.md`).
//!
//! | File | What it holds |
//! |---|---|
//! | `mod.rs` | a start with damaged files; a running server that finds some |
//! | `accepting.rs` | a start with `--accept-loss` |
//! | `asking.rs` | asks the masters whether a tablet needs these files |
//! | `discarding.rs` | copies that an operator discards |
//! | `limits.rs` | every bound with its reason |

mod accepting;
mod asking;
mod discarding;
mod limits;

pub use discarding::discard;

use crate::control::master_link::Masters;
use crate::copies::recovery::{self, Opened};
use crate::copies::scrub::{Scrub, first_damage};
use crate::host::config::Config;
use crate::host::durable_file::remove_dir;
use crate::storage::error::Error;
use crate::storage::identity::{DataDir, Identity, IdentityError, Verdict};
use crate::storage::registry_copy::{COPY, REGISTRY};
use crate::storage::store::Store as _;
use asking::ask_masters;
use ebla_proto::v1::MayBeginAnewRequest;
use ebla_tls::Transport;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, warn};

/// Kept for an operator: it may have writes that this server alone had acknowledged.
const KEPT: [&str; 2] = ["oplog", REGISTRY];

/// What a server keeps of the metadata that it has seen. A new server has seen none.
const TOLD: [&str; 3] = ["ACCESS", "METADATA", "lost"];

/// Removed, because other copies have the same.
const REMOVED: [&str; 5] = [COPY, "data", "tokens", "incoming", "backup"];

/// Opens the data directory. If it is damaged and the masters say that no tablet needs it, the server
/// replaces its files by empty ones. Otherwise the server starts only if nothing but rows is damaged, and
/// serves the other rows. If the end of its log is lost, it serves the rest only with `--accept-loss`. If it
/// can serve nothing, it waits until the masters answer.
///
/// # Errors
/// As [`recovery::open`].
pub async fn open_or_replace(config: &Config, transport: &Transport) -> Result<Opened, Error> {
    let opening = Config { accepts_loss: false, ..config.clone() };
    let (damage, opened) = match blocking(move || recovery::open(&opening)).await {
        Ok(opened) => match opened.store.damage() {
            Some(what) => (Error::Damaged { what }, Some(opened)),
            None => return Ok(opened),
        },
        Err(error) if error.is_damage() => (error, None),
        Err(error) => return Err(error),
    };
    let identity = match &opened {
        Some(opened) => opened.dir.lock().expect("no holder of this lock panics").identity().clone(),
        None => DataDir::open(&config.data_dir)?.identity().clone(),
    };
    let allowed = match (identity.verdict, request(&identity)) {
        (Some(Verdict::Discarded), _) => Ok(()),
        (Some(Verdict::Incomplete) | None, Some(request)) => {
            error!(
                error = &damage as &dyn std::error::Error,
                "asking the masters whether other copies have all rows"
            );
            let request = MayBeginAnewRequest { damage: damage.damage().unwrap_or_default(), ..request };
            let masters = Masters::new(config.masters.clone(), &config.data_dir);
            // Without the answer it can serve if log and registry are whole, or if writes may be lost.
            let can_serve = opened.is_some() || config.accepts_loss;
            ask_masters(transport, &masters, &request, can_serve.then_some(limits::ALLOWED_WITHIN))
                .await
                .map(drop)
        }
        (Some(Verdict::Incomplete) | None, None) => Err("the server has not registered yet".to_owned()),
    };
    if let Err(reason) = allowed {
        if config.accepts_loss && opened.is_none() {
            warn!(%reason, "trying to serve what is left, without the writes that the disk lost");
            return accepting::open(config, transport, &identity).await;
        }
        warn!(%reason, "the damaged data directory stays as it is");
        return opened.ok_or(damage);
    }
    let config = config.clone();
    blocking(move || {
        // The directory must be closed before its files are replaced.
        drop(opened);
        begin(&config)
    })
    .await
}

/// None for a server that never registered.
fn request(identity: &Identity) -> Option<MayBeginAnewRequest> {
    let registered = identity.registered.as_ref()?;
    Some(MayBeginAnewRequest {
        cluster_id: registered.cluster_id.clone(),
        server_id: registered.server_id.0,
        disk_generation: identity.disk_generation.0,
        runs: identity.runs.registered.iter().chain(&identity.runs.tried).copied().collect(),
        ..MayBeginAnewRequest::default()
    })
}

/// Waits until rows of a running server are damaged and its tablets can do without it, or until an operator
/// has discarded its copies. Returns the reason for which the server ends; its next start begins with empty
/// files.
pub async fn until_replaceable(scrub: &Scrub, dir: &Mutex<DataDir>, masters: &Masters) -> Error {
    let mut is_told = false;
    loop {
        sleep(limits::LOOK_EVERY).await;
        // The holder may wait for the disk. This task does not: it looks again soon.
        let verdict = dir.try_lock().ok().and_then(|dir| dir.identity().verdict);
        if verdict == Some(Verdict::Discarded) {
            return Error::Discarded;
        }
        let Some(what) = first_damage(&scrub.node) else { continue };
        let request = request(dir.lock().expect("no holder of this lock panics").identity());
        let Some(request) = request else { continue };
        let request = MayBeginAnewRequest { is_running: true, ..request };
        let asked = ask_masters(&scrub.node.transport, masters, &request, Some(limits::ALLOWED_WITHIN));
        let Err(reason) = asked.await else {
            return Error::ReplacesFiles { what };
        };
        warn!(%reason, "data files are damaged, and some tablet still needs this server");
        if !is_told {
            // The comparisons tell an operator which rows are damaged.
            scrub
                .node
                .directory
                .load()
                .tablets()
                .for_each(|tablet| scrub.asked.put(tablet.id, Duration::ZERO));
            is_told = true;
        }
        sleep(limits::ASK_EVERY).await;
    }
}

async fn blocking(work: impl FnOnce() -> Result<Opened, Error> + Send + 'static) -> Result<Opened, Error> {
    let done = spawn_blocking(work).await;
    done.map_err(|error| Error::Fatal { what: format!("recovery ({error})") })?
}

fn begin(config: &Config) -> Result<Opened, Error> {
    let mut dir = DataDir::open(&config.data_dir)?;
    let is_new = dir.identity().verdict == Some(Verdict::Discarded);
    clear(&config.data_dir, is_new).map_err(|source| IdentityError::Io {
        dir: config.data_dir.clone(),
        tried: "put damaged files aside",
        source,
    })?;
    dir.renew()?;
    warn!("the server starts with empty files; damaged/ keeps the old log until you remove it");
    recovery::open_in(config, dir)
}

/// Puts log and registry aside, for a server that `is_new` also what [`TOLD`] names, and removes the other
/// stores; durable on return.
fn clear(data_dir: &Path, is_new: bool) -> io::Result<()> {
    let aside = data_dir.join("damaged");
    fs::create_dir_all(&aside)?;
    for name in KEPT.iter().chain(TOLD.iter().filter(|_| is_new)) {
        let (from, to) = (data_dir.join(name), aside.join(name));
        // What an interrupted try or earlier damage has left there stays until something new replaces it.
        if from.exists() {
            if to.is_dir() {
                remove_dir(&to)?;
            }
            fs::rename(from, to)?;
        }
    }
    for store in REMOVED {
        remove_dir(&data_dir.join(store))?;
    }
    File::open(data_dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::settings;
    use crate::storage::identity::Registered;
    use ebla_kernel::ids::ServerId;

    #[test]
    fn a_directory_with_new_files_keeps_its_server_and_its_log() {
        let place = tempfile::tempdir().unwrap();
        let config = settings(place.path());
        let opened = recovery::open(&config).unwrap();
        let registered = Registered { cluster_id: "0198-aa".into(), server_id: ServerId(3) };
        opened.dir.lock().unwrap().register(registered.clone(), 5, 1).unwrap();
        drop(opened);
        [REGISTRY, COPY].iter().for_each(|name| fs::remove_dir_all(place.path().join(name)).unwrap());
        assert!(recovery::open(&config).is_err_and(|error| error.is_damage()));

        let old = DataDir::open(place.path()).unwrap().identity().clone();
        let opened = begin(&config).unwrap();
        let new = opened.dir.lock().unwrap().identity().clone();
        assert_eq!((new.registered, &new.runs), (Some(registered), &old.runs));
        assert_ne!(new.disk_generation, old.disk_generation);
        assert!(place.path().join("damaged/oplog").exists());
        drop(opened);
        recovery::open(&config).unwrap();
    }

    #[tokio::test]
    async fn a_server_whose_copies_were_discarded_begins_as_a_new_one() {
        let place = tempfile::tempdir().unwrap();
        let config = settings(place.path());
        let opened = recovery::open(&config).unwrap();
        let registered = Registered { cluster_id: "0198-aa".into(), server_id: ServerId(3) };
        opened.dir.lock().unwrap().register(registered, 5, 1).unwrap();
        opened.dir.lock().unwrap().judge(Verdict::Discarded).unwrap();
        drop(opened);
        fs::write(place.path().join("METADATA"), "newer").unwrap();
        assert!(recovery::open(&config).is_err_and(|error| error.is_damage()));

        // It asks no master: there is none.
        let transport = Transport::of_server(None, &config.listen).unwrap();
        let opened = open_or_replace(&config, &transport).await.unwrap();
        let new = opened.dir.lock().unwrap().identity().clone();
        assert_eq!((new.registered, new.runs.registered.len(), new.verdict), (None, 0, None));
        assert!(place.path().join("damaged/oplog").exists() && !place.path().join("METADATA").exists());
    }
}
