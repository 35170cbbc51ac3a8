//! How far the manifests of both engines are durable.
//!
//! RocksDB lists its files in a manifest. If that loses its end, the engine opens in an earlier state and deletes the
//! files that it does not know. The registry would still say that their rows are flushed. So each flush records the
//! ends of the manifests outside of the store before the registry learns of it (`marks.rs`), and a start compares them
//! before it opens an engine.

use super::StoreError;
use ebla_logfiles::{Reach, inspect_store, manifest_end};
use std::io;
use std::path::Path;

/// The ends of the manifests. The default is that of engines which do not exist, or of which nothing is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Manifests {
    /// That of the engine with ordinary rows.
    pub rows: Reach,
    /// That of the engine with large rows.
    pub large: Reach,
}

impl Manifests {
    /// The later end of each.
    #[must_use]
    pub fn furthest(self, other: Self) -> Self {
        Self { rows: self.rows.max(other.rows), large: self.large.max(other.large) }
    }

    /// The present ends in the store in `dir`. It reads only what follows these ends.
    ///
    /// # Errors
    /// `Engine` when a file cannot be read.
    pub fn advanced(self, dir: &Path) -> Result<Self, StoreError> {
        let rows = manifest_end(dir, self.rows).map_err(unreadable)?;
        let large = manifest_end(&dir.join(super::large::DIR), self.large).map_err(unreadable)?;
        Ok(Self { rows, large })
    }

    /// Names a manifest of the closed store in `dir` that ends before these ends. Changes no file.
    ///
    /// # Errors
    /// `Corrupt` for a manifest that is broken or missing; `Engine` when a file cannot be read.
    pub fn shortfall(self, dir: &Path) -> Result<Option<String>, StoreError> {
        let mut shortfall = None;
        for (dir, wanted) in [(dir, self.rows), (&dir.join(super::large::DIR), self.large)] {
            if let Some(what) = inspect_store(dir).map_err(unreadable)? {
                return Err(StoreError::corrupt(what));
            }
            let found = manifest_end(dir, Reach::default()).map_err(unreadable)?;
            let has_existed = wanted != Reach::default() || dir.join(super::format::FILE).exists();
            if has_existed && found == Reach::default() {
                let what = format!("{} is missing or names no manifest", dir.join("CURRENT").display());
                return Err(StoreError::corrupt(what));
            }
            if found < wanted {
                let place = |end: Reach| format!("byte {} of MANIFEST-{:06}", end.bytes, end.file);
                let (dir, found, wanted) = (dir.display(), place(found), place(wanted));
                shortfall =
                    Some(format!("{dir} has lost flushed rows: it reaches {found} instead of {wanted}"));
            }
        }
        Ok(shortfall)
    }
}

fn unreadable(source: io::Error) -> StoreError {
    StoreError::Engine { tried: "read its manifest", source: source.into() }
}
