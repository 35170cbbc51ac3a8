//! Directories of files on their way.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A directory of files on their way; it goes with its user.
pub struct Scratch(
    /// Where it is.
    pub PathBuf,
);

impl Scratch {
    /// Makes an empty directory, and removes an earlier one.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn make(dir: PathBuf) -> io::Result<Self> {
        clear(&dir)?;
        std::fs::create_dir_all(&dir)?;
        Ok(Self(dir))
    }
}

fn clear(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next start clears what is left, or the next `make` of the same directory does.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
