//! Access tokens on a master: its gate knows those of the applied state, and tablet servers hear of them in
//! their sessions.

use crate::config::Config;
use crate::liveness::Liveness;
use crate::raft::view::View;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{ClusterId, SecretHash};
use ebla_proto::access::wire::list_to_wire;
use ebla_proto::access::{
    Audit, Gate, GateSettings, Mode, STAYS_CLOSED, record_mode, record_tls, recorded_mode,
};
use ebla_proto::v1::AccessList;
use ebla_tls::peer_at_gate;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Directory of the audit log below a master's own.
pub(crate) const AUDIT_DIR: &str = "audit";

/// What a master knows of callers.
pub(crate) struct Access {
    /// Stands before all services.
    pub gate: Gate,
    /// Whether an operator chose the mode of the gate.
    pub is_mode_given: bool,
    data_dir: PathBuf,
    /// Secrets of the file that this master reads.
    admin: Vec<SecretHash>,
    /// The cluster, and the version of its tokens, that this master knows.
    known: Mutex<Option<(Option<ClusterId>, u64)>>,
    /// The list for tablet servers; none before the cluster is formed.
    list: watch::Sender<Option<Arc<AccessList>>>,
    /// Version of the tokens that each server has written down.
    confirmed: Mutex<BTreeMap<ServerId, u64>>,
}

impl Access {
    /// Knows the tokens of the applied state from the first call on.
    pub fn new(config: &Config, liveness: &Arc<Liveness>, view: &View) -> Self {
        let liveness = Arc::clone(liveness);
        let gate = Gate::new(GateSettings {
            mode: config.start_auth(),
            audit: Audit::new(config.data_dir.join(AUDIT_DIR), config.audit_keys),
            now_ms: Box::new(move || liveness.now_ms()),
            peer: peer_at_gate,
            lobby_places: config.unauthenticated_connections,
        });
        if config.given_auth().is_none() && gate.mode() == Mode::Off && config.proves_itself() {
            gate.follow();
        }
        let admin = config.admin_secrets.hashes().to_vec();
        let (known, list, confirmed) = (Mutex::default(), watch::Sender::new(None), Mutex::default());
        let (is_mode_given, data_dir) = (config.given_auth().is_some(), config.data_dir.clone());
        let access = Self { gate, is_mode_given, data_dir, admin, known, list, confirmed };
        access.catch_up(view);
        access
    }

    /// Records the mode of this start in the data directory, and warns if no operator chose it.
    pub fn record(&self, config: &Config, view: &View) {
        let has_tokens = view.state().access_tokens().iter().next().is_some();
        match (config.given_auth(), recorded_mode(&self.data_dir)) {
            (None, Some(Mode::Required)) => tracing::warn!("{STAYS_CLOSED}"),
            (None, _) if has_tokens => tracing::warn!(
                "the cluster has access tokens, and this master does not require them: give --auth \
                 required, or --auth off if that is intended"
            ),
            (Some(_) | None, _) => {}
        }
        record_mode(&self.data_dir, self.gate.mode());
        if config.tls.is_some() {
            record_tls(&self.data_dir);
        }
    }

    /// Notes that another master requires tokens. A master without `--auth` then does the same.
    pub fn follow_peer(&self) {
        if self.gate.hear(true) {
            record_mode(&self.data_dir, Mode::Required);
        }
    }

    /// Whether this master has secrets of `--admin-token-file`.
    pub fn has_admin_secrets(&self) -> bool {
        !self.admin.is_empty()
    }

    /// Knows the tokens of the applied state when it returns. A change of them calls it before it is
    /// answered, so that the leading master does what it has said.
    pub fn catch_up(&self, view: &View) {
        // Held to the end, so that no older state is taken after a newer one.
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let (cluster, tokens) = {
            let state = view.state();
            let present = Some((state.cluster_id(), state.access_tokens().version()));
            if *known == present {
                return;
            }
            *known = present;
            (state.cluster_id(), state.access_tokens().clone())
        };
        self.gate.take(cluster, &tokens, self.admin.clone());
        if let Some(cluster) = cluster {
            self.list.send_replace(Some(Arc::new(list_to_wire(cluster, &tokens, &self.admin))));
        }
    }

    /// The access tokens for tablet servers.
    pub fn watch_list(&self) -> watch::Receiver<Option<Arc<AccessList>>> {
        self.list.subscribe()
    }

    /// Notes which version of the tokens a server has written down.
    pub fn confirm(&self, server: ServerId, version: u64) {
        self.confirmed().insert(server, version);
    }

    /// Whether a server has written down this version of the tokens, or a later one.
    pub fn is_confirmed(&self, server: ServerId, version: u64) -> bool {
        self.confirmed().get(&server).is_some_and(|confirmed| *confirmed >= version)
    }

    fn confirmed(&self) -> MutexGuard<'_, BTreeMap<ServerId, u64>> {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::access::Grant;
    use ebla_kernel::meta::{Command, NewAccessToken, State, TokenLimits, apply};

    #[test]
    fn servers_are_told_of_all_tokens_once_the_cluster_is_formed() {
        let config = Config::new(1, BTreeMap::new(), PathBuf::new());
        let mut state = State::default();
        let access = Access::new(&config, &Arc::new(Liveness::new()), &View::new(state.clone()));
        let mut list = access.watch_list();
        assert_eq!(*list.borrow_and_update(), None);

        apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() });
        let (name, grants) = ("t".to_owned(), vec![Grant::everything()]);
        let (secret, limits) = (Some(SecretHash([1; 32])), TokenLimits::default());
        let token = NewAccessToken { name, grants, secret, expires_ms: None, time_ms: 1, limits };
        apply(&mut state, 2, Command::CreateAccessToken { token: Box::new(token) });
        access.catch_up(&View::new(state));
        let told = list.borrow_and_update().clone().unwrap();
        assert_eq!((told.version, told.tokens.len(), told.last_token_id), (2, 1, 1));

        access.confirm(ServerId(3), 2);
        assert!(access.is_confirmed(ServerId(3), 1) && !access.is_confirmed(ServerId(3), 3));
        assert!(!access.is_confirmed(ServerId(4), 1));
    }
}
