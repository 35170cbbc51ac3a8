//! A small file system in memory, which tests can fill. Only root can mount one.

use crate::privilege::skip_outside_ci;
use anyhow::{Result, ensure};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Command;

/// A small file system; unmounted when dropped.
pub struct SmallDisk {
    /// Where it is mounted.
    pub dir: PathBuf,
}

impl SmallDisk {
    /// Mounts one of a size such as `2m` at `dir`; none where that is not allowed.
    ///
    /// # Errors
    /// When the directory cannot be made, there is no `mount`, or CI is not allowed to mount.
    pub fn mount(dir: PathBuf, size: &str) -> Result<Option<Self>> {
        fs::create_dir_all(&dir)?;
        let size = format!("size={size}");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&dir).output()?;
        if mounted.status.success() {
            return Ok(Some(Self { dir }));
        }
        skip_outside_ci(&format!(
            "cannot mount a tmpfs: {}",
            String::from_utf8_lossy(&mounted.stderr).trim()
        ))?;
        Ok(None)
    }

    /// Changes its size. It takes only as much memory as its files need.
    ///
    /// # Errors
    /// When the files are larger than that.
    pub fn resize(&self, size: &str) -> Result<()> {
        let resized =
            Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(&self.dir).output()?;
        ensure!(resized.status.success(), "cannot resize: {}", String::from_utf8_lossy(&resized.stderr));
        Ok(())
    }

    /// Leaves no byte free, and gives the file that frees space when it is removed.
    ///
    /// # Errors
    /// When another error comes before the disk is full.
    pub fn fill(&self) -> Result<PathBuf> {
        let ballast = self.fill_except(0)?;
        let filled = io::copy(&mut io::repeat(0), &mut File::options().append(true).open(&ballast)?);
        ensure!(
            filled.as_ref().is_err_and(|error| error.kind() == ErrorKind::StorageFull),
            "the disk is not full: {filled:?}"
        );
        Ok(ballast)
    }

    /// The same, but leaves up to `free_bytes`. It allocates pages without writing to them, which is much faster.
    ///
    /// # Errors
    /// When the space cannot be allocated.
    pub fn fill_except(&self, free_bytes: u64) -> Result<PathBuf> {
        let ballast = self.dir.join("ballast");
        let file = File::create(&ballast)?;
        loop {
            let space = statvfs(&self.dir)?;
            let bytes = (space.f_bavail * space.f_frsize).saturating_sub(free_bytes);
            if bytes == 0 {
                return Ok(ballast);
            }
            match fallocate(&file, FallocateFlags::empty(), file.metadata()?.len(), bytes.min(1 << 20)) {
                Ok(()) | Err(Errno::INTR) => {}
                Err(Errno::NOSPC) => return Ok(ballast),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Also while a process still uses it, whose test has failed.
        let _ = Command::new("umount").arg("--lazy").arg(&self.dir).status();
    }
}
