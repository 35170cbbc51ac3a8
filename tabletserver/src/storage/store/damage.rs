//! Damage in the rows on disk, from the moment that it was met.
//!
//! The engine takes no more writes once a compaction has met a damaged block, and the process ends. So damage
//! is noted beside the rows at once. From then on nothing is compacted, and all other rows are served.

use crate::host::durable_file;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use tracing::{error, warn};

/// What is known of damage in one store.
pub(super) struct Damage {
    path: PathBuf,
    known: OnceLock<String>,
}

impl Damage {
    /// The damage that an earlier run has noted in `dir`.
    pub fn open(dir: &Path) -> Self {
        let path = dir.join("DAMAGED");
        let known = match fs::read(&path) {
            Ok(text) => OnceLock::from(String::from_utf8_lossy(&text).into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => OnceLock::new(),
            Err(error) => OnceLock::from(error.to_string()),
        };
        Self { path, known }
    }

    /// The first damage that was found.
    pub fn known(&self) -> Option<&str> {
        self.known.get().map(String::as_str)
    }

    /// Notes what was met. Whether it is the first damage.
    pub fn note(&self, what: &str) -> bool {
        let is_first = self.known.set(what.to_owned()).is_ok();
        if is_first {
            error!(
                what,
                "a data file is damaged: the server returns no rows from it, and has stopped compactions"
            );
            if let Err(error) = durable_file::replace(&self.path, what.as_bytes()) {
                warn!(%error, "cannot record the damage: after a restart, the server must find it again");
            }
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_damage_is_remembered() {
        let dir = tempfile::tempdir().unwrap();
        let damage = Damage::open(dir.path());
        assert_eq!(damage.known(), None);
        assert!(damage.note("a block of 7.sst"));
        assert!(!damage.note("a block of 8.sst"));
        assert_eq!(Damage::open(dir.path()).known(), Some("a block of 7.sst"));
    }
}
