//! The calls that need no network.

use crate::store::Store;
use crate::{Batch, Conflict, Error, Keep, Result, Scan, Settings, Status, Value};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A replica in a directory. Clones are cheap, and several processes may open the same directory.
///
/// Calls that are not `async` block for the disk. Any call can fail with `DISK_FULL` or `CORRUPT`.
#[derive(Clone, Debug)]
pub struct Replica {
    directory: Arc<Path>,
    store: Arc<Mutex<Store>>,
}

impl Replica {
    /// Creates a replica without contacting a server. If the directory already has one of the same rows, this opens
    /// it and replaces its URLs. While its first sync keeps failing, this can also correct the table and the prefix.
    /// After its table has refused a sync, as a migrated one does, this moves the replica to another table.
    ///
    /// # Errors
    /// `BAD_REQUEST` for invalid settings, and for a directory with another replica.
    pub fn create(directory: impl AsRef<Path>, settings: &Settings) -> Result<Self> {
        settings.check()?;
        let directory = absolute(directory.as_ref())?;
        Ok(Self::new(Store::create(&directory, settings)?, directory))
    }

    /// Opens an existing replica.
    ///
    /// # Errors
    /// `BAD_REQUEST` if there is none.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        let directory = absolute(directory.as_ref())?;
        Ok(Self::new(Store::open(&directory)?, directory))
    }

    fn new(store: Store, directory: PathBuf) -> Self {
        Self { directory: directory.into(), store: Arc::new(Mutex::new(store)) }
    }

    /// Reads a row, with the pending writes applied.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a key outside of the prefix.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>> {
        self.store().get(key.as_ref())
    }

    /// Reads the rows of a range in key order, from one snapshot.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn scan(&self, scan: &Scan) -> Result<Vec<(Vec<u8>, Value)>> {
        let mut rows = Vec::new();
        self.store().scan(scan, |key, value| -> Result<()> {
            rows.push((key, value));
            Ok(())
        })?;
        Ok(rows)
    }

    /// The same for a range that does not fit in memory. `visit` may use the replica.
    ///
    /// # Errors
    /// As [`Self::scan`], and the first error of `visit`.
    pub fn for_each<E: From<Error>>(
        &self,
        scan: &Scan,
        visit: impl FnMut(Vec<u8>, Value) -> Result<(), E>,
    ) -> Result<(), E> {
        self.another_store()?.scan(scan, visit)
    }

    /// Appends a write to the outbox. Returns its number when it is on disk.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `READ_ONLY`, `NOT_A_COUNTER`, `COUNTER_OVERFLOW`, or `LIMIT_REACHED` for a full outbox.
    /// Nothing was written then.
    pub fn write(&self, batch: Batch) -> Result<u64> {
        self.store().transact(|transaction| transaction.write(batch))
    }

    /// The unresolved conflicts, oldest first.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn conflicts(&self) -> Result<Vec<Conflict>> {
        let mut store = self.store();
        let conflicts = store.conflicts()?;
        // A full device still lists them. Keeping one may then lead to another conflict.
        let _ = store.show(&conflicts);
        Ok(conflicts)
    }

    /// Removes a conflict. [`Keep::Mine`] replaces only the values that [`Self::conflicts`] returned last.
    /// To merge both sides, write the merged value and then keep [`Keep::Theirs`].
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`, and those of [`Self::write`]. The conflict stays then.
    pub fn resolve(&self, conflict: u64, keep: Keep) -> Result<()> {
        self.store().transact(|transaction| transaction.resolve(conflict, keep, &[]))
    }

    /// The same, but [`Keep::Mine`] replaces only the values in `conflict`, even if the conflicts were listed since.
    ///
    /// # Errors
    /// As [`Self::resolve`].
    pub fn resolve_as_shown(&self, conflict: &Conflict, keep: Keep) -> Result<()> {
        self.store().transact(|transaction| transaction.resolve(conflict.number, keep, &conflict.rows))
    }

    /// Where the replica stands.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn status(&self) -> Result<Status> {
        Ok(self.store().head()?.status())
    }

    /// What it was created with.
    #[must_use]
    pub fn settings(&self) -> Settings {
        self.store().settings.clone()
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection for long work, which then delays no read.
    pub(crate) fn another_store(&self) -> Result<Store> {
        let mut store = Store::open(&self.directory)?;
        store.commits = self.store().commits.clone();
        Ok(store)
    }
}

/// The working directory may change before a sync opens the file again.
fn absolute(directory: &Path) -> Result<PathBuf> {
    std::path::absolute(directory).map_err(|error| Error::bad_request(format!("{error}: name a directory")))
}
