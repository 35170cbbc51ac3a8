//! A local folder that no path can leave.
//!
//! Each segment is opened relative to its parent, and never through a symbolic link. That also holds while another
//! process changes the folder. Only the root may be a link, because the user has named it.

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, mkdirat, openat, statat, unlinkat};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Without `NONBLOCK`, opening a named pipe would wait for a writer.
const READ: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC).union(OFlags::NONBLOCK);

/// An open folder.
#[derive(Clone)]
pub struct Folder(pub(super) Arc<File>);

/// Everything below a folder, by relative path.
#[derive(Default)]
pub struct Listing {
    /// Regular files and their sizes.
    pub files: BTreeMap<String, u64>,
    /// Symbolic links, pipes, sockets and devices.
    pub special: BTreeSet<String>,
    pub unreadable: Vec<(String, io::Error)>,
}

impl Listing {
    /// Whether a path is a special file, or leads through one.
    pub fn hides(&self, path: &str) -> bool {
        parents(path).chain([path]).any(|path| self.special.contains(path))
    }
}

/// Whether a path has no empty, `.` or `..` segment.
pub fn is_safe(path: &str) -> bool {
    path.split('/').all(|segment| !matches!(segment, "" | "." | ".."))
}

/// Refuses a path that is not safe.
pub fn check_safe(path: &str) -> io::Result<()> {
    let hint = "the path has an empty, `.` or `..` segment: use a path without them";
    if is_safe(path) { Ok(()) } else { Err(io::Error::other(hint)) }
}

/// `a/b` and `a` for `a/b/c`.
pub fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(end, _)| &path[..end])
}

impl Folder {
    pub fn open(root: &Path) -> io::Result<Self> {
        Ok(Self(Arc::new(rustix::fs::open(root, READ | OFlags::DIRECTORY, Mode::empty())?.into())))
    }

    /// Opens a folder below this one.
    pub fn folder(&self, path: &str) -> io::Result<Self> {
        self.parent(path, false).and_then(|(parent, name)| parent.child(name))
    }

    /// Opens a regular file for reading.
    pub fn file(&self, path: &str) -> io::Result<File> {
        let (parent, name) = self.parent(path, false)?;
        let file = parent.entry(name, READ)?;
        if file.metadata()?.is_file() {
            return Ok(file);
        }
        Err(io::Error::other("a folder or special file has this name: move it away"))
    }

    /// The folder that contains a path, and the last segment.
    pub(super) fn parent<'a>(&self, path: &'a str, creates: bool) -> io::Result<(Self, &'a str)> {
        check_safe(path)?;
        let (mut folder, mut rest) = (self.clone(), path);
        while let Some((name, below)) = rest.split_once('/') {
            folder = match folder.child(name) {
                Err(error) if creates && error.kind() == io::ErrorKind::NotFound => {
                    match mkdirat(&folder.0, name, Mode::from_raw_mode(0o777)) {
                        Ok(()) | Err(Errno::EXIST) => folder.child(name)?,
                        Err(error) => return Err(error.into()),
                    }
                }
                child => child?,
            };
            rest = below;
        }
        Ok((folder, rest))
    }

    fn child(&self, name: &str) -> io::Result<Self> {
        self.entry(name, READ | OFlags::DIRECTORY).map(|file| Self(Arc::new(file)))
    }

    fn entry(&self, name: &str, flags: OFlags) -> io::Result<File> {
        openat(&self.0, name, flags | OFlags::NOFOLLOW, Mode::empty()).map(File::from).map_err(|error| {
            match self.stat(name) {
                Ok((FileType::Symlink, _)) => io::Error::other(format!(
                    "{name:?} is a symbolic link, which is not followed: replace it"
                )),
                Ok(_) if error == Errno::NOTDIR => {
                    io::Error::other(format!("{name:?} is not a folder: move it away"))
                }
                Ok(_) | Err(_) => error.into(),
            }
        })
    }

    fn stat(&self, name: &str) -> io::Result<(FileType, u64)> {
        let stat = statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok((FileType::from_raw_mode(stat.st_mode), stat.st_size.unsigned_abs()))
    }

    /// Removes a file, and the folders that become empty.
    pub(super) fn remove(&self, path: &str) -> io::Result<()> {
        let unlink = |path, flags| -> io::Result<()> {
            let (parent, name) = self.parent(path, false)?;
            Ok(unlinkat(&parent.0, name, flags)?)
        };
        unlink(path, AtFlags::empty())?;
        // It stops at the first folder that has other entries.
        let _ = parents(path).try_for_each(|parent| unlink(parent, AtFlags::REMOVEDIR));
        Ok(())
    }

    /// Makes all changes durable, with one sync of the file system.
    pub(super) fn sync(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        rustix::fs::syncfs(&self.0)?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::sync();
        Ok(())
    }

    /// Lists everything below it.
    pub fn walk(&self) -> io::Result<Listing> {
        let mut listing = Listing::default();
        let mut left = self.read("", &mut listing)?;
        while let Some(path) = left.pop() {
            match self.folder(&path).and_then(|folder| folder.read(&format!("{path}/"), &mut listing)) {
                Ok(folders) => left.extend(folders),
                Err(error) => listing.unreadable.push((path, error)),
            }
        }
        Ok(listing)
    }

    /// Adds its files to a listing, and returns its folders.
    fn read(&self, prefix: &str, listing: &mut Listing) -> io::Result<Vec<String>> {
        let mut folders = Vec::new();
        for entry in Dir::read_from(&self.0)? {
            let entry = entry?;
            let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
            let stat = match entry.file_name().to_str() {
                Ok("." | "..") => continue,
                Ok(name) => self.stat(name),
                Err(_) => Err(io::Error::other("the name is not UTF-8: rename it")),
            };
            match stat {
                Ok((FileType::Directory, _)) => folders.push(path),
                Ok((FileType::RegularFile, size)) => _ = listing.files.insert(path, size),
                Ok(_) => _ = listing.special.insert(path),
                Err(error) => listing.unreadable.push((path, error)),
            }
        }
        Ok(folders)
    }
}
