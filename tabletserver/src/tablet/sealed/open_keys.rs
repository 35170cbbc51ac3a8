//! The keys of encrypted tables on this server. Masters send them wrapped. The server opens them with its
//! master keys, in memory only.
//!
//! - A table whose keys cannot be opened here waits, and says why. All others serve.
//! - An open key stays open, also when the source of the master keys fails or gives other keys.

use crate::limits::KEYS_RETRY_EVERY;
use arc_swap::ArcSwap;
use ebla_kernel::ids::TableId;
use ebla_keys::{KeyError, KeySource, MasterKeys, TableKey, TableKeys, Wrapped};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::KeyList;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;
use tracing::{info, warn};

/// What a table without an open key is told when this process has no master keys at all.
const NO_SOURCE: &str = "this tablet server has no master keys: start it with --key-file or --key-command";

/// The keys of encrypted tables as this server has them.
pub struct OpenKeys {
    source: Option<KeySource>,
    /// What requests look at.
    tables: ArcSwap<HashMap<TableId, Keys>>,
    known: Mutex<Known>,
    /// Told when keys came that no master key here opens.
    wanted: Notify,
}

/// The keys of one table.
#[derive(Clone)]
enum Keys {
    Open(Arc<TableKeys>),
    /// And why.
    Closed(String),
    Destroyed,
}

/// What the keys are made of.
struct Known {
    list: KeyList,
    masters: Result<MasterKeys, String>,
    /// Why the source of these failed when it was last read; empty when it did not.
    failed: String,
    /// Why some keys cannot be opened; empty when all can.
    missing: String,
    /// Why keys that are open would not open after a restart; empty when they would.
    at_risk: String,
}

impl Known {
    /// Notes whether this process could open everything again if it started now.
    fn look_ahead(&mut self) {
        let at_risk = self.risk();
        if !at_risk.is_empty() && at_risk != self.at_risk {
            warn!(why = at_risk.as_str(), "encrypted tables could not be read here after a restart");
        }
        self.at_risk = at_risk;
    }

    fn risk(&self) -> String {
        let Ok(masters) = &self.masters else { return String::new() };
        // What is missing now is told already.
        if !self.missing.is_empty() {
            return String::new();
        }
        let (names, has_failed) = (masters.ids(), !self.failed.is_empty());
        let mut wrapped = self.list.tables.iter().flat_map(|table| &table.keys);
        match wrapped.find(|key| has_failed || !names.contains(&key.master_key)) {
            Some(_) if has_failed => self.failed.clone(),
            Some(key) => KeyError::NoMaster(key.master_key.clone()).to_string(),
            None => String::new(),
        }
    }
}

impl OpenKeys {
    /// No key is open before a master has told of it.
    #[must_use]
    pub fn new(source: Option<KeySource>) -> Self {
        let masters =
            Err(if source.is_some() { "the master keys are being read" } else { NO_SOURCE }.to_owned());
        let known = Known {
            list: KeyList::default(),
            masters,
            failed: String::new(),
            missing: String::new(),
            at_risk: String::new(),
        };
        Self { source, tables: ArcSwap::default(), known: Mutex::new(known), wanted: Notify::new() }
    }

    /// Takes what a master says of all keys.
    pub fn take(&self, list: KeyList) {
        let mut known = self.known();
        known.list = list;
        self.open_all(&mut known);
        known.look_ahead();
        if !known.missing.is_empty() {
            self.wanted.notify_one();
        }
    }

    /// Looks after the master keys for ever.
    pub async fn keep(&self) {
        let Some(source) = &self.source else { return };
        loop {
            let read = source.read().await;
            let is_missing = self.take_masters(read);
            let every = source.look_every();
            let pause = tokio::time::sleep(if is_missing { every.min(KEYS_RETRY_EVERY) } else { every });
            tokio::select! {
                () = pause => {}
                () = self.wanted.notified(), if !is_missing => {}
            }
        }
    }

    /// Takes master keys, or why there are none. Whether some key is missing.
    fn take_masters(&self, read: Result<MasterKeys, KeyError>) -> bool {
        let mut known = self.known();
        let were_read = known.masters.is_ok();
        match read {
            Ok(masters) => {
                known.masters = Ok(masters);
                known.failed.clear();
            }
            // Those that were read before still open what they did.
            Err(error) if were_read => known.failed = error.to_string(),
            Err(error) => known.masters = Err(error.to_string()),
        }
        // What is open needs no master key.
        if !known.missing.is_empty() {
            self.open_all(&mut known);
        }
        known.look_ahead();
        known.masters.is_err() || !known.missing.is_empty()
    }

    fn open_all(&self, known: &mut Known) {
        let before = self.tables.load();
        let (mut tables, mut missing) = (HashMap::new(), String::new());
        for table in &known.list.tables {
            let id = TableId(table.table_id);
            let keys = match open(table, &known.masters, before.get(&id)) {
                Ok(keys) => keys,
                Err(why) => {
                    missing.clone_from(&why);
                    // A newer key is closed: what was open still opens most values.
                    let open = before.get(&id).filter(|keys| matches!(keys, Keys::Open(_)));
                    open.cloned().unwrap_or(Keys::Closed(why))
                }
            };
            tables.insert(id, keys);
        }
        if missing != known.missing {
            match missing.as_str() {
                "" => info!("the keys of all encrypted tables are open"),
                why => warn!(why, "some encrypted tables cannot be read or written here"),
            }
        }
        known.missing = missing;
        self.tables.store(Arc::new(tables));
    }

    /// The first key of a table, as the masters keep it.
    #[must_use]
    pub fn first_wrapped(&self, table: TableId) -> Option<v1::WrappedKey> {
        self.known().list.tables.iter().find(|keys| keys.table_id == table.0)?.keys.first().cloned()
    }

    /// The names of the master keys here.
    #[must_use]
    pub fn master_keys(&self) -> Vec<String> {
        self.known().masters.as_ref().map(MasterKeys::ids).unwrap_or_default()
    }

    /// Why some keys cannot be opened; empty when all can.
    #[must_use]
    pub fn missing(&self) -> String {
        self.known().missing.clone()
    }

    /// Why keys that are open would not open after a restart; empty when they would.
    #[must_use]
    pub fn at_risk(&self) -> String {
        self.known().at_risk.clone()
    }

    /// The keys of an encrypted table.
    ///
    /// # Errors
    /// `UNAVAILABLE` while they are not open here, `KEY_DESTROYED`.
    pub fn of(&self, table: TableId) -> Result<Arc<TableKeys>, ApiError> {
        match self.tables.load().get(&table) {
            Some(Keys::Open(keys)) => Ok(Arc::clone(keys)),
            Some(Keys::Closed(why)) => {
                let hint = format!(
                    "the tablet server cannot read or write the values of this encrypted table yet: {why}"
                );
                Err(ApiError::new(Reason::Unavailable, hint))
            }
            Some(Keys::Destroyed) => {
                let hint = "the keys of this encrypted table were destroyed, and its values are lost: drop \
                            the table";
                Err(ApiError::new(Reason::KeyDestroyed, hint))
            }
            None => {
                let hint = "no master has told this server the keys of this encrypted table yet: try again, \
                            unless the table was dropped";
                Err(ApiError::new(Reason::Unavailable, hint))
            }
        }
    }

    /// The keys of all tables that are open here.
    pub(super) fn all_open(&self) -> Vec<Arc<TableKeys>> {
        let open = |keys: &Keys| if let Keys::Open(keys) = keys { Some(Arc::clone(keys)) } else { None };
        self.tables.load().values().filter_map(open).collect()
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Opens the keys of a table. Those that are open already stay the same.
fn open(
    table: &v1::TableKeys,
    masters: &Result<MasterKeys, String>,
    before: Option<&Keys>,
) -> Result<Keys, String> {
    let before = match before {
        Some(Keys::Open(keys)) => Some(keys),
        Some(Keys::Closed(_) | Keys::Destroyed) | None => None,
    };
    let open_one = |key: &v1::WrappedKey| {
        let number = u16::try_from(key.number).map_err(|_| "a key has an unknown form".to_owned())?;
        if let Some(known) = before.and_then(|keys| keys.key(number)) {
            return Ok(Arc::clone(known));
        }
        let masters = masters.as_ref().map_err(String::clone)?;
        let wrapped = Wrapped { master: key.master_key.clone(), bytes: key.wrapped.to_vec() };
        let opened = masters.open(&wrapped).and_then(|secret| TableKey::new(number, secret));
        opened.map(Arc::new).map_err(|error| error.to_string())
    };
    let keys = table.keys.iter().map(open_one).collect::<Result<Vec<_>, String>>()?;
    Ok(TableKeys::new(keys).map_or(Keys::Destroyed, |keys| Keys::Open(Arc::new(keys))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_keys::Key;

    const TABLE: TableId = TableId(7);

    fn masters(byte: u8) -> MasterKeys {
        MasterKeys::read(&[byte; 32]).unwrap()
    }

    fn wrapped(masters: &MasterKeys, number: u32) -> v1::WrappedKey {
        let Wrapped { master, bytes } = masters.wrap(&Key::random().unwrap()).unwrap();
        v1::WrappedKey { number, master_key: master, wrapped: bytes.into() }
    }

    fn list(keys: Vec<v1::WrappedKey>) -> KeyList {
        KeyList { version: 1, tables: vec![v1::TableKeys { table_id: TABLE.0, keys }] }
    }

    fn reason(keys: &OpenKeys) -> Option<Reason> {
        keys.of(TABLE).err().map(|error| error.reason)
    }

    #[test]
    fn a_table_waits_for_its_master_key_and_stays_open() {
        let keys = OpenKeys::new(Some(KeySource::File("master.key".into())));
        assert_eq!(reason(&keys), Some(Reason::Unavailable), "nobody told of the table");
        keys.take(list(vec![wrapped(&masters(1), 1)]));
        assert_eq!(reason(&keys), Some(Reason::Unavailable), "the master keys were not read");
        let away = || Err(KeyError::Source("the file is away".to_owned()));
        assert!(keys.take_masters(away()));
        assert!(keys.of(TABLE).err().unwrap().message.contains("the file is away"));
        assert!(keys.take_masters(Ok(masters(2))), "another key");
        assert!(!keys.take_masters(Ok(masters(1))));
        assert_eq!((reason(&keys), keys.missing()), (None, String::new()));
        assert_eq!(keys.at_risk(), "");
        assert!(!keys.take_masters(away()));
        assert!(keys.at_risk().contains("the file is away"), "{}", keys.at_risk());
        assert!(!keys.take_masters(Ok(masters(2))));
        assert!(keys.at_risk().contains(&masters(1).first_id()), "{}", keys.at_risk());
        assert_eq!(reason(&keys), None, "what is open stays open");
        assert!(!keys.take_masters(Ok(masters(1))));
        assert_eq!((keys.at_risk(), keys.missing()), (String::new(), String::new()));
    }

    #[test]
    fn a_new_key_that_stays_closed_takes_no_old_one_away() {
        let keys = OpenKeys::new(Some(KeySource::File("master.key".into())));
        assert!(!keys.take_masters(Ok(masters(1))));
        let first = wrapped(&masters(1), 1);
        keys.take(list(vec![first.clone()]));
        let open = keys.of(TABLE).unwrap();
        keys.take(list(vec![first, wrapped(&masters(2), 2)]));
        assert!(Arc::ptr_eq(&open, &keys.of(TABLE).unwrap()));
        assert!(keys.missing().contains(&masters(2).first_id()), "{}", keys.missing());
    }

    #[test]
    fn destroyed_keys_are_gone_at_once() {
        let keys = OpenKeys::new(Some(KeySource::File("master.key".into())));
        assert!(!keys.take_masters(Ok(masters(1))));
        keys.take(list(vec![wrapped(&masters(1), 1)]));
        assert_eq!(reason(&keys), None);
        keys.take(list(Vec::new()));
        assert_eq!((reason(&keys), keys.missing()), (Some(Reason::KeyDestroyed), String::new()));
    }

    #[test]
    fn without_any_source_the_flag_is_named() {
        let keys = OpenKeys::new(None);
        keys.take(list(vec![wrapped(&masters(1), 1)]));
        assert!(keys.missing().contains("--key-file"));
        assert!(keys.master_keys().is_empty());
    }
}
