//! Replaces files so that they are there whole or not at all, also after a power cut.
//!
//! The new content goes into a temporary file in the same directory, `NAME.new`. That file is synced and renamed,
//! and then the directory is synced. A failed write removes the temporary file, because the disk may be full. The
//! next write replaces one that a crash has left.
//!
//! It also creates the files and directories that only their owner may read.
//!
//! This crate knows nothing of what the files hold.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// Replaces the content of the file `path`, or creates it. Durable on return.
///
/// # Errors
/// When a step fails. The file then has its old content or the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_through(&temporary(path), path, bytes)
}

/// As [`replace`], with a temporary file of the caller's choice: several writers may share `path`.
///
/// # Errors
/// As [`replace`].
pub fn replace_through(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    put(options.create(true).truncate(true), (temporary, path), |file| file.write_all(bytes))
}

/// As [`replace`], for a file that only its owner may read.
///
/// # Errors
/// As [`replace`].
pub fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_private_with(path, |file| file.write_all(bytes))
}

/// As [`replace_private`], with the content that `write` puts into the new file.
///
/// # Errors
/// As [`replace`], and that of `write`.
pub fn replace_private_with(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = temporary(path);
    // A leftover may have another mode.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => put(File::options().create_new(true).mode(0o600), (&temporary, path), write),
    }
}

/// Creates a file that only its owner may read, and syncs it.
///
/// # Errors
/// `AlreadyExists` when there is one, which stays as it is; or when a step fails.
pub fn create_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes).and_then(|()| file.sync_all()).inspect_err(|_| {
        // A part of the content would pass for all of it.
        let _ = fs::remove_file(path);
    })
}

/// Creates a directory if it is missing, and takes all permissions for it from the group and from others.
///
/// A sticky directory such as `/tmp` is shared on purpose, and stays as it is. If the directory belongs to another
/// account, as a mount point may, its entries become private instead. Some file systems have no permissions.
///
/// # Errors
/// When it cannot be created or read.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    const STICKY: u32 = 0o1000;
    fs::create_dir_all(path)?;
    if fs::metadata(path)?.permissions().mode() & STICKY == 0 && make_private(path).is_err() {
        for entry in fs::read_dir(path)?.flatten() {
            // It may belong to that account too, as `lost+found` does.
            let _ = make_private(&entry.path());
        }
    }
    Ok(())
}

/// As [`create_private_dir`], for a directory that may hold the files of other programs too. Then it keeps its
/// permissions, and only the entries whose names pass `is_own` become private.
///
/// # Errors
/// When it cannot be created or read.
pub fn create_private_entries(path: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    fs::create_dir_all(path)?;
    let names = fs::read_dir(path)?.flatten().map(|entry| entry.file_name());
    let (own, foreign): (Vec<_>, Vec<_>) = names.partition(|name| name.to_str().is_some_and(&is_own));
    if foreign.iter().all(|name| name == "lost+found") {
        return create_private_dir(path);
    }
    for name in own {
        // Some file systems have no permissions.
        let _ = make_private(&path.join(name));
    }
    Ok(())
}

fn make_private(path: &Path) -> io::Result<()> {
    const NOT_OWNER: u32 = 0o077;
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & NOT_OWNER == 0 {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(mode & !NOT_OWNER))
}

/// Renames the synced file or directory `new` to `path`, within one directory. Durable on return: a power cut
/// undoes a rename whose directory is not synced.
///
/// # Errors
/// When the rename or the sync fails.
pub fn take_place(new: &Path, path: &Path) -> io::Result<()> {
    fs::rename(new, path)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

fn temporary(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

fn put(
    options: &mut OpenOptions,
    (temporary, path): (&Path, &Path),
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let written = options.write(true).open(temporary).and_then(|mut file| {
        write(&mut file)?;
        file.sync_all()
    });
    written.and_then(|()| take_place(temporary, path)).inspect_err(|_| {
        // It may not be there.
        let _ = fs::remove_file(temporary);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn a_leftover_neither_stays_nor_lends_its_content_or_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.key");
        for write in [replace, replace_private] {
            fs::write(dir.path().join("a.key.new"), "a long leftover").unwrap();
            write(&path, b"new").unwrap();
            assert_eq!((fs::read(&path).unwrap(), names(dir.path())), (b"new".into(), vec!["a.key".into()]));
        }
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_directory_becomes_private_unless_it_is_shared() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o1777;
        create_private_dir(&path).unwrap();
        assert_eq!(mode(), 0o700);
        for (before, after) in [(0o755, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&path, fs::Permissions::from_mode(before)).unwrap();
            create_private_dir(&path).unwrap();
            assert_eq!(mode(), after);
        }
        fs::create_dir(path.join("own")).unwrap();
        fs::create_dir(path.join("other")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        create_private_entries(&path, |name| name == "own").unwrap();
        let own = fs::metadata(path.join("own")).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(), own), (0o755, 0o700));
        create_private_entries(&path, |_| true).unwrap();
        assert_eq!(mode(), 0o700);
    }

    #[test]
    fn a_failed_write_leaves_the_old_content_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("A");
        replace(&path, b"old").unwrap();
        let full = |file: &mut File| file.write_all(b"ne").and(Err(ErrorKind::StorageFull.into()));
        assert_eq!(replace_private_with(&path, full).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!((fs::read(&path).unwrap(), names(dir.path())), (b"old".into(), vec!["A".into()]));
    }
}
