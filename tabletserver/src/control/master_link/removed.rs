//! The file `REMOVED`: the masters have refused this directory because its server was declared dead or
//! forgotten.
//!
//! Some copies serve before their server has reached a master. With this file the server does not start, so
//! it acknowledges no write that the cluster would never take.

use crate::host::durable_file;
use crate::storage::error::Error;
use std::path::Path;
use tracing::warn;

const FILE: &str = "REMOVED";

/// Records the masters' refusal.
pub(super) fn mark_removed(data_dir: &Path, refusal: &str) {
    if let Err(error) = durable_file::replace(&data_dir.join(FILE), refusal.as_bytes()) {
        warn!(%error, "cannot record that this server was removed: do not start it on this directory again");
    }
}

/// Repeats an earlier refusal of the masters.
///
/// # Errors
/// `Refused` if the directory has one.
pub fn check_not_removed(data_dir: &Path) -> Result<(), Error> {
    match std::fs::read(data_dir.join(FILE)) {
        Ok(refusal) => Err(Error::Refused { message: String::from_utf8_lossy(&refusal).into_owned() }),
        // The start reports a directory that cannot be read.
        Err(_) => Ok(()),
    }
}
