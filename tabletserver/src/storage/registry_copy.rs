//! The registry is kept twice, so that a damaged one does not keep a server from starting.
//!
//! Other copies of a tablet have its rows, and a part of its log can be given up. But no other server knows
//! what this one has promised, and how far its rows are flushed. So each change is synced in two directories,
//! and a start compares them while neither is open:
//!
//! | `registry/` | `registry-copy/` | The start |
//! |---|---|---|
//! | whole | the same | uses both |
//! | whole | older, damaged or missing | makes the copy again. It is older after a crash between the two |
//! | older | whole | puts the copy in its place: a disk may have lost the last changes of one |
//! | damaged | whole | puts the copy in its place |
//! | damaged | damaged | refuses |

use crate::host::durable_file::{remove_dir, take_place};
use crate::storage::registry::{Registry, RegistryContent, RegistryError};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use tracing::{error, warn};

/// The directory of the registry.
pub const REGISTRY: &str = "registry";

/// The directory of its copy.
pub const COPY: &str = "registry-copy";

/// Opens the registry of a data directory, which had at least so many `changes`.
///
/// # Errors
/// `Damaged` when both are, `NewerFormat`, `Io`.
pub fn open(data_dir: &Path, changes: u64) -> Result<(Registry, RegistryContent), RegistryError> {
    let (own, copy) = (data_dir.join(REGISTRY), data_dir.join(COPY));
    let is_new = changes == 0 && !own.join("CURRENT").exists() && !copy.join("CURRENT").exists();
    let has_copy = is_new || compare(data_dir, changes)?;
    let (mut registry, content) = Registry::open(&own)?;
    if has_copy {
        registry.keep_copy(&copy)?;
    }
    Ok((registry, content))
}

/// Makes both the same. False when there is no space for a copy.
fn compare(data_dir: &Path, changes: u64) -> Result<bool, RegistryError> {
    let (own, copy) = (data_dir.join(REGISTRY), data_dir.join(COPY));
    match Registry::look(&own, changes) {
        Ok(has) => {
            let copied = Registry::look(&copy, changes);
            if copied.as_ref().is_ok_and(|copied| *copied == has) {
                return Ok(true);
            }
            if copied.is_ok_and(|(changes, _)| changes > has.0) && duplicate(&copy, &own).is_ok() {
                warn!("the registry lacked the last changes, which its copy has");
                return Ok(true);
            }
            let copied = duplicate(&own, &copy);
            if let Err(error) = &copied {
                warn!(%error, "cannot copy the registry: if it is damaged, the next start fails");
                // An old one must not take its place later.
                remove_dir(&copy).map_err(failed)?;
            }
            Ok(copied.is_ok())
        }
        // A file that is missing or cannot be read is an error of the system.
        Err(damage @ (RegistryError::Damaged { .. } | RegistryError::Io { .. })) => {
            if Registry::look(&copy, changes).is_err() {
                return Err(damage);
            }
            error!(
                error = &damage as &dyn std::error::Error,
                "the registry is damaged, and its copy replaces it: nothing is lost; check the disk"
            );
            put_aside(data_dir).and_then(|()| duplicate(&copy, &own)).map_err(failed)?;
            Ok(true)
        }
        Err(
            error @ (RegistryError::NewerFormat { .. }
            | RegistryError::OlderFormat { .. }
            | RegistryError::TooManyEpochs { .. }),
        ) => Err(error),
    }
}

/// Keeps the damaged files for people.
fn put_aside(data_dir: &Path) -> io::Result<()> {
    let (own, aside) = (data_dir.join(REGISTRY), data_dir.join("damaged"));
    if !own.exists() {
        return Ok(());
    }
    fs::create_dir_all(&aside)?;
    remove_dir(&aside.join(REGISTRY))?;
    take_place(&own, &aside.join(REGISTRY))
}

/// Puts a copy of the files in `from` in the place of `to`. Durable on return.
fn duplicate(from: &Path, to: &Path) -> io::Result<()> {
    let new = to.with_extension("new");
    remove_dir(&new)?;
    fs::create_dir(&new)?;
    for file in fs::read_dir(from)? {
        let path = file?.path();
        let copied = new.join(path.file_name().unwrap_or_default());
        fs::copy(&path, &copied)?;
        File::open(copied)?.sync_all()?;
    }
    File::open(&new)?.sync_all()?;
    remove_dir(to)?;
    take_place(&new, to)
}

fn failed(source: io::Error) -> RegistryError {
    RegistryError::Io { tried: "put its copy in its place", source: source.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::registry::RegistryBatch;
    use ebla_kernel::hlc::Hlc;
    use std::path::PathBuf;

    /// Opens the registry, notes a later bound of the clock, and gives the one before.
    fn turn(data_dir: &Path, changes: u64) -> Result<(u64, u64), RegistryError> {
        let (registry, content) = open(data_dir, changes)?;
        let mut batch = RegistryBatch::new();
        batch.set_hlc_bound(Hlc(content.hlc_bound.0 + 1));
        registry.commit(batch).unwrap();
        Ok((content.hlc_bound.0, registry.changes()))
    }

    /// Empties the last log of a registry, in which the newest changes are.
    fn damage(dir: &Path) {
        let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
        let logs =
            files.filter(|path: &PathBuf| path.extension().is_some_and(|extension| extension == "log"));
        fs::write(logs.max().unwrap(), b"").unwrap();
    }

    #[test]
    fn a_start_goes_on_with_whatever_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let (own, copy) = (dir.path().join(REGISTRY), dir.path().join(COPY));
        assert_eq!(turn(dir.path(), 0).unwrap(), (0, 1));
        assert_eq!(turn(dir.path(), 1).unwrap(), (1, 2));
        damage(&own);
        assert_eq!(turn(dir.path(), 2).unwrap(), (2, 3), "the copy takes its place");
        assert!(dir.path().join("damaged").join(REGISTRY).exists());
        fs::remove_dir_all(&own).unwrap();
        assert_eq!(turn(dir.path(), 3).unwrap(), (3, 4));
        damage(&copy);
        assert_eq!(turn(dir.path(), 4).unwrap(), (4, 5), "the copy is made anew");
        damage(&own);
        assert_eq!(turn(dir.path(), 5).unwrap(), (5, 6));
        damage(&own);
        damage(&copy);
        assert!(matches!(turn(dir.path(), 6), Err(RegistryError::Damaged { .. })));
    }

    #[test]
    fn changes_that_only_the_copy_has_count() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(turn(dir.path(), 0).unwrap(), (0, 1));
        assert_eq!(turn(dir.path(), 1).unwrap(), (1, 2));
        damage(&dir.path().join(REGISTRY));
        assert_eq!(turn(dir.path(), 1).unwrap(), (2, 3), "it was not noted yet that there were two");
    }

    #[test]
    fn a_copy_that_lacks_the_last_changes_is_made_anew() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(turn(dir.path(), 0).unwrap(), (0, 1));
        // As an older release does, or a crash between the two.
        let (registry, _) = Registry::open(&dir.path().join(REGISTRY)).unwrap();
        let mut batch = RegistryBatch::new();
        batch.set_hlc_bound(Hlc(70));
        registry.commit(batch).unwrap();
        drop(registry);
        assert_eq!(turn(dir.path(), 0).unwrap(), (70, 3));
        damage(&dir.path().join(REGISTRY));
        assert_eq!(turn(dir.path(), 3).unwrap(), (71, 4));
    }
}
