//! Keys of encrypted tables on a master: it tells them to tablet servers in their sessions, wrapped, and
//! hears which master keys these have.

use crate::raft::view::View;
use ebla_kernel::ids::{ServerId, TabletId};
use ebla_kernel::meta::State;
use ebla_keys::{KeySource, MasterKeys};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::keys::list_to_wire;
use ebla_proto::v1::{Heartbeat, KeyList};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// What a master knows of keys.
pub(crate) struct Keys {
    source: Option<KeySource>,
    /// Version of the keys that this master knows.
    known: Mutex<u64>,
    /// The list for tablet servers; none before the first encrypted table.
    list: watch::Sender<Option<Arc<KeyList>>>,
    said: Mutex<BTreeMap<ServerId, Said>>,
}

/// What a tablet server says of its keys.
struct Said {
    master_keys: Vec<String>,
    missing: String,
    at_risk: String,
}

impl Keys {
    /// Knows the keys of the applied state from the first call on.
    pub fn new(source: Option<KeySource>, view: &View) -> Self {
        let (known, list, said) = (Mutex::new(0), watch::Sender::new(None), Mutex::default());
        let keys = Self { source, known, list, said };
        keys.catch_up(view);
        keys
    }

    /// Knows the keys of the applied state when it returns.
    pub fn catch_up(&self, view: &View) {
        // Held to the end, so that no older state is taken after a newer one.
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let list = {
            let state = view.state();
            if state.keyring().version() == *known {
                return;
            }
            list_to_wire(state.keyring())
        };
        *known = list.version;
        self.list.send_replace(Some(Arc::new(list)));
    }

    /// The wrapped keys for tablet servers.
    pub fn watch_list(&self) -> watch::Receiver<Option<Arc<KeyList>>> {
        self.list.subscribe()
    }

    /// The master keys as they are now.
    ///
    /// # Errors
    /// `BAD_REQUEST` when this master was started without any, `UNAVAILABLE` when their source fails.
    pub async fn masters(&self) -> Result<MasterKeys, ApiError> {
        let Some(source) = &self.source else {
            let hint = "encrypted tables need a master key: start all masters and tablet servers with \
                        --key-file or --key-command";
            return Err(ApiError::new(Reason::BadRequest, hint).with("master_key", "none"));
        };
        source.read().await.map_err(|error| ApiError::new(Reason::Unavailable, error.to_string()))
    }

    /// How often to look whether the master keys have changed; none without any.
    pub fn look_every(&self) -> Option<Duration> {
        self.source.as_ref().map(KeySource::look_every)
    }

    /// Notes what a tablet server says of its keys.
    pub fn hear(&self, server: ServerId, heartbeat: &Heartbeat) {
        let said = Said {
            master_keys: heartbeat.master_keys.clone(),
            missing: heartbeat.keys_missing.clone(),
            at_risk: heartbeat.keys_at_risk.clone(),
        };
        self.said().insert(server, said);
    }

    /// Whether a tablet server has a master key.
    pub fn has(&self, server: ServerId, master_key: &str) -> bool {
        self.said().get(&server).is_some_and(|said| said.master_keys.iter().any(|known| known == master_key))
    }

    /// Why a tablet server cannot read some tables; none when it can.
    pub fn missing(&self, server: ServerId) -> Option<String> {
        self.said().get(&server).map(|said| said.missing.clone()).filter(|missing| !missing.is_empty())
    }

    /// The tablet servers that last reported that they cannot read some encrypted tables.
    pub fn keyless(&self) -> BTreeSet<ServerId> {
        let said = self.said();
        said.iter().filter(|(_, said)| !said.missing.is_empty()).map(|(server, _)| *server).collect()
    }

    /// Why a tablet server could not read tables after a restart that it reads now; none when it could.
    pub fn at_risk(&self, server: ServerId) -> Option<String> {
        self.said().get(&server).map(|said| said.at_risk.clone()).filter(|at_risk| !at_risk.is_empty())
    }

    /// Whether a tablet server that is to lead a tablet can read its values.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_leader(&self, state: &State, tablet: TabletId, server: ServerId) -> Result<(), String> {
        let table = state.tablet(tablet).and_then(|tablet| state.table(tablet.table));
        match self.missing(server) {
            Some(missing) if table.is_some_and(|table| table.encrypted) => {
                Err(format!("server {} cannot read encrypted tables: {missing}", server.0))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn said(&self) -> MutexGuard<'_, BTreeMap<ServerId, Said>> {
        self.said.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::meta::{
        ClusterId, Command, NewTablet, RegisterServer, Reply, TableSpec, WrappedKey, apply,
    };
    use ebla_kernel::range::KeyRange;

    /// A state with a tablet of a table in the clear, and one of an encrypted table.
    fn state() -> (State, TabletId, TabletId) {
        let mut state = State::default();
        apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() });
        apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "h:1")));
        let (spec, time_ms) = (TableSpec::default(), 1);
        let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
        let key = WrappedKey { number: 1, master: "a".to_owned(), bytes: vec![7; 80], created_ms: 1 };
        let name = "open".to_owned();
        let open = Command::CreateTable { name, spec: spec.clone(), tablets: tablets.clone(), time_ms };
        let name = "notes".to_owned();
        let notes = Command::CreateEncryptedTable { name, spec, tablets, time_ms, key };
        let mut create = |index, command| match apply(&mut state, index, command).0 {
            Reply::Created(_, tablets) => tablets[0],
            other => panic!("{other:?}"),
        };
        let (open, notes) = (create(3, open), create(4, notes));
        (state, open, notes)
    }

    #[test]
    fn a_server_without_a_key_leads_only_what_it_can_read() {
        let (state, open, notes) = state();
        let keys = Keys::new(None, &View::new(State::default()));
        let heartbeat = Heartbeat { keys_missing: "the file is gone".to_owned(), ..Heartbeat::default() };
        keys.hear(ServerId(1), &heartbeat);
        let refused = keys.check_leader(&state, notes, ServerId(1)).unwrap_err();
        assert!(refused.contains("the file is gone"), "{refused}");
        assert_eq!(keys.check_leader(&state, open, ServerId(1)), Ok(()));
        assert_eq!(keys.check_leader(&state, notes, ServerId(2)), Ok(()));
        keys.hear(ServerId(2), &Heartbeat::default());
        assert_eq!(keys.keyless(), [ServerId(1)].into());
    }

    #[test]
    fn the_last_word_of_a_server_counts() {
        let keys = Keys::new(None, &View::new(State::default()));
        assert!(!keys.has(ServerId(1), "a") && keys.missing(ServerId(1)).is_none());
        let master_keys = vec!["a".to_owned(), "b".to_owned()];
        let all_well = Heartbeat { master_keys, ..Heartbeat::default() };
        keys.hear(ServerId(1), &all_well);
        assert!(keys.has(ServerId(1), "b") && !keys.has(ServerId(2), "b"));
        let lost = Heartbeat { keys_missing: "the file is gone".to_owned(), ..Heartbeat::default() };
        keys.hear(ServerId(1), &lost);
        assert_eq!(keys.missing(ServerId(1)).as_deref(), Some("the file is gone"));
        assert!(!keys.has(ServerId(1), "b") && keys.at_risk(ServerId(1)).is_none());
        let still_open = Heartbeat { keys_at_risk: "the file is gone".to_owned(), ..Heartbeat::default() };
        keys.hear(ServerId(1), &still_open);
        assert_eq!(keys.at_risk(ServerId(1)).as_deref(), Some("the file is gone"));
        assert!(keys.missing(ServerId(1)).is_none());
    }

    #[tokio::test]
    async fn without_a_source_there_is_a_hint() {
        let keys = Keys::new(None, &View::new(State::default()));
        let error = keys.masters().await.unwrap_err();
        assert!(error.reason == Reason::BadRequest && error.message.contains("--key-file"), "{error}");
        assert_eq!(*keys.watch_list().borrow(), None);
    }
}
