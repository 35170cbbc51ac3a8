//! A replica in SQLite. Any number of connections and processes may share it: each call is one transaction.
//!
//! | File | What it holds |
//! |---|---|
//! | `file.rs`, `schema.sql`, `additions.sql` | opens the file; its tables |
//! | `rows.rs` | reads |
//! | `outbox.rs`, `conflicts.rs`, `history.rs` | pending writes; refused ones; applied ones |
//! | `checksums.rs` | the values that need not travel |
//! | `update.rs` | staged messages, their digests, and the transaction that stores them |

mod checksums;
mod conflicts;
mod file;
mod history;
mod outbox;
mod rows;
mod update;

pub(crate) use update::{Origin, Resume, Stored};

use crate::changes::{Change, Commit};
use crate::limits::CHANGE_KEYS_MAX;
use crate::position::Position;
use crate::protocol::Id;
use crate::{Error, Result, Settings, State, Status};
use rusqlite::{Connection, Params, TransactionBehavior};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tokio::sync::broadcast;

/// One connection to the file.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) sqlite: Connection,
    pub(crate) settings: Settings,
    /// Tells this process of commits.
    pub(crate) commits: broadcast::Sender<Commit>,
}

/// What every transaction reads and writes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    /// Counts commits.
    pub(crate) version: u64,
    pub(crate) position: Position,
    outbox_bytes: u64,
    conflicts: u64,
    ts: Option<u64>,
    went_back: Option<u64>,
    error: Option<Error>,
    /// Release 0.3.0 drops this field and the next one when it writes.
    pub(crate) resume: Option<Resume>,
    /// The history has every applied write above this number. None stands for `settled`.
    pub(crate) history_from: Option<u64>,
}

impl Head {
    fn read(sqlite: &Connection) -> Result<Self> {
        let json: String =
            sqlite.prepare_cached("SELECT head FROM replica")?.query_row([], |row| row.get(0))?;
        from_json(&json)
    }

    pub(crate) fn status(self) -> Status {
        let Self { position, conflicts, ts, went_back, error, resume, .. } = self;
        let pending = position.last.saturating_sub(position.settled);
        let state = match (&error, ts) {
            (Some(error), _) => error.state(),
            (None, None) => State::New,
            (None, Some(_)) if pending > 0 || resume.is_some() => State::Pending,
            (None, Some(_)) => State::Synced,
        };
        Status { state, error, pending, conflicts, ts, went_back }
    }
}

/// A transaction that writes.
pub(crate) struct Transaction<'a> {
    pub(crate) sqlite: &'a Connection,
    settings: &'a Settings,
    pub(crate) head: Head,
    /// Keys whose value may have changed, up to one more than a notification takes.
    touched: BTreeSet<Vec<u8>>,
}

impl Transaction<'_> {
    /// Returns how many rows the statement changed.
    fn execute(&self, sql: &str, params: impl Params) -> Result<usize> {
        Ok(self.sqlite.prepare_cached(sql)?.execute(params)?)
    }

    fn touch(&mut self, key: Vec<u8>) {
        if self.touched.len() <= CHANGE_KEYS_MAX {
            self.touched.insert(key);
        }
    }
}

impl Store {
    pub(crate) fn head(&self) -> Result<Head> {
        Head::read(&self.sqlite)
    }

    /// Stores the id of a `welcome`, unless another connection has stored one. Returns the stored id.
    pub(crate) fn adopt(&mut self, id: Id) -> Result<Id> {
        self.transact(|transaction| Ok(*transaction.head.position.id.get_or_insert(id)))
    }

    /// Records why a sync failed.
    pub(crate) fn fail(&mut self, error: Error) -> Result<()> {
        self.transact(|transaction| {
            transaction.head.error = Some(error);
            Ok(())
        })
    }

    /// Runs `work`, and returns when its changes are on disk.
    pub(crate) fn transact<T>(&mut self, work: impl FnOnce(&mut Transaction<'_>) -> Result<T>) -> Result<T> {
        let sqlite = self.sqlite.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let before = Head::read(&sqlite)?;
        let mut transaction = Transaction {
            sqlite: &sqlite,
            settings: &self.settings,
            head: before.clone(),
            touched: BTreeSet::new(),
        };
        let result = work(&mut transaction)?;
        let Transaction { mut head, touched, .. } = transaction;
        if head == before && touched.is_empty() {
            return Ok(result);
        }
        head.version = head.version.wrapping_add(1);
        sqlite.prepare_cached("UPDATE replica SET head = ?")?.execute([to_json(&head)])?;
        sqlite.commit()?;
        let keys = (touched.len() <= CHANGE_KEYS_MAX).then(|| touched.into_iter().collect());
        // It fails if nobody listens.
        let _ = self.commits.send(Commit { version: head.version, change: Change { keys } });
        Ok(result)
    }
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("stored types are JSON")
}

fn from_json<T: DeserializeOwned>(json: &str) -> Result<T> {
    serde_json::from_str(json).map_err(Error::corrupt)
}
