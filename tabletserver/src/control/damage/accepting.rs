//! A start with `--accept-loss`, because some tablet has no other copy.
//!
//! A leader notices a log that is too short, and sends the rest. It cannot notice rows that a store has lost. So a server
//! with such a store rebuilds every copy that others can replace: as a leader, that copy would spread the loss.

use super::asking::ask_masters;
use super::{blocking, limits, request};
use crate::control::master_link::Masters;
use crate::copies::recovery::{self, Opened};
use crate::host::config::Config;
use crate::storage::error::Error;
use crate::storage::identity::Identity;
use crate::storage::registry::{ReplicaRecord, ReplicaState};
use ebla_proto::v1::MayBeginAnewRequest;
use ebla_tls::Transport;
use std::collections::BTreeSet;
use tracing::warn;

/// Opens what is left of a damaged directory.
pub(super) async fn open(
    config: &Config,
    transport: &Transport,
    identity: &Identity,
) -> Result<Opened, Error> {
    let (spare, config) =
        (spare_copies(config, transport, identity).await.unwrap_or_default(), config.clone());
    blocking(move || {
        let mut opened = recovery::open(&config)?;
        // A staged copy must stay until its split or merge has ended.
        let spare =
            opened.recovered.extract_if(.., |it| it.staged.is_none() && spare.contains(&it.record.replica.0));
        let state = ReplicaState::Bootstrapping { attempt: 0 };
        opened.replicas.put(spare.map(|copy| ReplicaRecord { state, ..copy.record }).collect())?;
        Ok(opened)
    })
    .await
}

/// If the store has lost rows: the copies here that no tablet needs.
async fn spare_copies(config: &Config, transport: &Transport, identity: &Identity) -> Option<BTreeSet<u64>> {
    let damage = identity.reached.store.shortfall(&config.data_dir.join("data")).ok()??;
    let request = MayBeginAnewRequest { damage, keeps_files: true, ..request(identity)? };
    let masters = Masters::new(config.masters.clone(), &config.data_dir);
    let answer = ask_masters(transport, &masters, &request, Some(limits::ALLOWED_WITHIN)).await;
    let answer = answer.inspect_err(|reason| warn!(%reason, "no copy is rebuilt: run `ebla tablet verify`"));
    Some(answer.ok()?.known_replica_ids.into_iter().collect())
}
