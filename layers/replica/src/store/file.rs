//! Creates, opens and closes the file of a replica.

use super::{Head, Store, from_json, to_json};
use crate::limits::{CHANGES_QUEUED_MAX, LOCK_WAIT_MS_MAX};
use crate::protocol::CURSOR_MOVED;
use crate::{Error, Result, Settings, State};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, TransactionBehavior};
use std::fs::{DirBuilder, File};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::sync::broadcast;

const FILE: &str = "replica.sqlite";

/// The `user_version` of the file. It is 0 until the tables exist.
const FORMAT: u32 = 1;

const ADDITIONS: &str = include_str!("additions.sql");

impl Store {
    pub(crate) fn create(directory: &Path, settings: &Settings) -> Result<Self> {
        create_directory(directory).map_err(|error| {
            let reason = if error.kind() == io::ErrorKind::StorageFull { "DISK_FULL" } else { "BAD_REQUEST" };
            Error::new(
                reason,
                format!("cannot create {}: {error}; choose another directory", directory.display()),
            )
        })?;
        let sqlite = connect(directory)?;
        // SQLite does not wait for a lock here.
        for tries in 0.. {
            match sqlite.pragma_update(None, "journal_mode", "WAL") {
                Err(error)
                    if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) && wait_for_lock(tries) => {
                }
                Err(error) => return Err(error.into()),
                Ok(()) => break,
            }
        }
        Self::initialize(sqlite, settings)
    }

    pub(crate) fn open(directory: &Path) -> Result<Self> {
        let missing = || {
            let hint = format!(
                "there is no replica in {}: create it with `ebla replica create`",
                directory.display()
            );
            Error::bad_request(hint)
        };
        if directory.is_file() || directory.join(FILE).try_exists().is_ok_and(|exists| !exists) {
            return Err(missing());
        }
        let sqlite = connect(directory)?;
        let settings = read_settings(&sqlite)?.ok_or_else(missing)?;
        Ok(Self::new(sqlite, settings))
    }

    /// Creates the tables, or gives an existing replica new settings.
    pub(crate) fn initialize(mut sqlite: Connection, settings: &Settings) -> Result<Self> {
        let transaction = sqlite.transaction_with_behavior(TransactionBehavior::Immediate)?;
        match read_settings(&transaction)? {
            None => {
                transaction.execute_batch(include_str!("schema.sql"))?;
                transaction.execute(
                    "INSERT INTO replica VALUES (?, ?)",
                    [to_json(settings), to_json(&Head::default())],
                )?;
                transaction.pragma_update(None, "user_version", FORMAT)?;
            }
            Some(known) if known == *settings => {}
            Some(known) if known.has_rows_of(settings) || can_correct(&transaction, settings)? => {
                transaction.execute("UPDATE replica SET settings = ?", [to_json(settings)])?;
            }
            Some(known) if known.has_keys_of(settings) => {
                let head = moved(Head::read(&transaction)?, &known)?;
                transaction.execute(
                    "UPDATE replica SET settings = ?, head = ?",
                    [to_json(settings), to_json(&head)],
                )?;
            }
            Some(known) => {
                return Err(Error::bad_request(format!(
                    "the directory already holds {known}: choose another one"
                )));
            }
        }
        transaction.commit()?;
        Ok(Self::new(sqlite, settings.clone()))
    }

    /// The head with which a connection begins. Fails if another process has moved the replica.
    pub(crate) fn prepare_sync(&self) -> Result<Head> {
        self.sqlite.execute_batch(ADDITIONS)?;
        let head = self.head()?;
        if let Some(stored) =
            read_settings(&self.sqlite)?.filter(|stored| !stored.has_rows_of(&self.settings))
        {
            return Err(Error::bad_request(format!("the directory now holds {stored}: sync again")));
        }
        self.begin_update()?;
        Ok(head)
    }

    fn new(sqlite: Connection, settings: Settings) -> Self {
        sqlite.set_prepared_statement_cache_capacity(48);
        // A replica on a full device still opens. Its next sync tries again.
        let _ = sqlite.execute_batch(ADDITIONS);
        Self { sqlite, settings, commits: broadcast::Sender::new(CHANGES_QUEUED_MAX) }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // The next open is faster with an empty log. A failure loses nothing.
        let _ = self.sqlite.busy_timeout(Duration::ZERO);
        let _ = self.sqlite.pragma_update(None, "wal_checkpoint", "TRUNCATE");
    }
}

fn create_directory(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory)?;
    // SQLite syncs only the directory itself. Not every system can open the parent.
    File::open(directory.join("..")).map_or(Ok(()), |parent| parent.sync_all())
}

fn connect(directory: &Path) -> Result<Connection> {
    let mut sqlite = Connection::open(directory.join(FILE))?;
    sqlite.busy_handler(Some(wait_for_lock))?;
    // The log's index then keeps its space, so that a replica still opens on a full device.
    sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    sqlite.pragma_update(None, "synchronous", "FULL")?;
    sqlite.pragma_update(None, "fullfsync", true)?;
    sqlite.pragma_update(None, "journal_size_limit", 16 << 20)?;
    Ok(sqlite)
}

/// SQLite's own pauses grow to 100 ms, with which a busy writer would starve the sync.
fn wait_for_lock(tries: i32) -> bool {
    std::thread::sleep(Duration::from_millis(1));
    tries < LOCK_WAIT_MS_MAX
}

/// A mistyped table or prefix shows only at the first sync, when writes may be pending.
fn can_correct(sqlite: &Connection, settings: &Settings) -> Result<bool> {
    let Head { position, error, resume, .. } = Head::read(sqlite)?;
    let misfits = "SELECT count(*) FROM overlays WHERE substr(key, 1, length(?1)) != ?1 OR ?2";
    let misfits: u64 =
        sqlite.query_row(misfits, (settings.prefix(), settings.is_read_only()), |row| row.get(0))?;
    Ok(error.is_some()
        && position.id.is_none()
        && position.cursor.is_none()
        && resume.is_none()
        && misfits == 0)
}

/// The head for another table. The id stays: a table without its receipt turns the outbox into conflicts (o9).
fn moved(mut head: Head, known: &Settings) -> Result<Head> {
    let is_refused = head.error.as_ref().is_some_and(|error| error.state() != State::Offline);
    if !is_refused && head.position.cursor.as_deref() != Some(CURSOR_MOVED) {
        return Err(Error::bad_request(format!(
            "the directory already holds {known}: choose another one, or move it after that table has refused a sync"
        )));
    }
    (head.position.cursor, head.resume) = (Some(CURSOR_MOVED.to_owned()), None);
    head.version = head.version.wrapping_add(1);
    Ok(head)
}

fn read_settings(sqlite: &Connection) -> Result<Option<Settings>> {
    match sqlite.pragma_query_value(None, "user_version", |row| row.get(0))? {
        0 => Ok(None),
        FORMAT => {
            let json: String = sqlite.query_row("SELECT settings FROM replica", [], |row| row.get(0))?;
            from_json(&json).map(Some)
        }
        format => Err(Error::bad_request(format!("the replica has format {format}: use a newer release"))),
    }
}
