//! A temporary file that takes the place of another one when it is complete.
//!
//! `ebla-durable` renames by path, which follows symbolic links. A draft is renamed within an open folder.

use super::folder::Folder;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, fchmod, openat, renameat, statat, unlinkat};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::sync::Arc;

/// Dropping it removes the temporary file.
pub struct Draft {
    pub file: Arc<File>,
    folder: Folder,
    /// It does not contain `name`, which may have the maximum length.
    temporary: String,
    name: OsString,
    replaces: bool,
}

impl Draft {
    /// It gets the permissions of the file that it replaces.
    pub fn new(folder: Folder, name: OsString) -> io::Result<Self> {
        let old = statat(&folder.0, &name, AtFlags::SYMLINK_NOFOLLOW).ok();
        let old = old.filter(|old| FileType::from_raw_mode(old.st_mode) == FileType::RegularFile);
        let mode = Mode::from_raw_mode(old.map_or(0o666, |old| old.st_mode & 0o777));
        let temporary = format!(".ebla-{:016x}.part", rand::random::<u64>());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = Arc::new(File::from(openat(&folder.0, &temporary, flags, mode)?));
        if old.is_some() {
            // Undoes the umask. Some file systems have no permissions.
            let _ = fchmod(&file, mode);
        }
        Ok(Self { file, folder, temporary, name, replaces: old.is_some() })
    }

    /// Without `syncs`, the caller syncs later. A power cut never loses both the old and the new bytes.
    pub fn finish(self, syncs: bool) -> io::Result<()> {
        if syncs || self.replaces {
            self.file.sync_all()?;
        }
        renameat(&self.folder.0, &self.temporary, &self.folder.0, &self.name)?;
        if syncs { self.folder.0.sync_all() } else { Ok(()) }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // It is gone after a rename.
        let _ = unlinkat(&self.folder.0, &self.temporary, AtFlags::empty());
    }
}
