//! The masters that the map named last, in the file `MASTERS`: after a restart this server begins with them,
//! also when none of `--masters` is one any more.

use crate::host::durable_file;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tracing::warn;

const FILE: &str = "MASTERS";
const HEAD: &str = "format 1";

/// Addresses of the masters, sorted. Clones share them.
#[derive(Clone)]
pub(super) struct Named {
    path: PathBuf,
    addresses: Arc<Mutex<Vec<String>>>,
}

impl Named {
    /// The masters that the directory names; none if the file is missing or damaged.
    pub fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let addresses = read(&path).unwrap_or_else(|error| {
            let path = path.display();
            warn!(%path, %error, "cannot read the masters' addresses: the server begins with --masters");
            Vec::new()
        });
        Self { path, addresses: Arc::new(Mutex::new(addresses)) }
    }

    pub fn all(&self) -> Vec<String> {
        self.lock().clone()
    }

    /// Whether these are others than before. Then they reach the disk soon.
    pub fn replace(&self, mut addresses: Vec<String>) -> bool {
        addresses.sort();
        addresses.dedup();
        if addresses.is_empty() || *self.lock() == addresses {
            return false;
        }
        *self.lock() = addresses;
        let this = self.clone();
        tokio::task::spawn_blocking(move || {
            // The last one to write has the newest.
            let addresses = this.lock();
            if let Err(error) = durable_file::replace(&this.path, print(&addresses).as_bytes()) {
                warn!(path = %this.path.display(), %error, "cannot write the masters' addresses");
            }
        });
        true
    }

    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn print(addresses: &[String]) -> String {
    let text = format!("{HEAD}\n{}\n", addresses.join("\n"));
    let crc = crc32fast::hash(text.as_bytes());
    text + &format!("check {crc:08x}\n")
}

fn read(path: &Path) -> io::Result<Vec<String>> {
    let text = match std::fs::read(path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let addresses: Vec<String> =
        text.lines().skip(1).take_while(|line| !line.starts_with("check ")).map(str::to_owned).collect();
    if print(&addresses) == text { Ok(addresses) } else { Err(ErrorKind::InvalidData.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn masters_survive_a_restart_and_a_damaged_file_names_none() {
        let dir = tempfile::tempdir().unwrap();
        let named = Named::open(dir.path());
        assert!(named.all().is_empty() && !named.replace(Vec::new()));
        let masters = || vec!["b:2".to_owned(), "a:1".to_owned()];
        assert!(named.replace(masters()) && !named.replace(masters()));
        let path = dir.path().join(FILE);
        while !path.exists() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_eq!(Named::open(dir.path()).all(), ["a:1", "b:2"]);
        let damaged = std::fs::read_to_string(&path).unwrap().replace("a:1", "a:2");
        std::fs::write(&path, damaged).unwrap();
        assert!(Named::open(dir.path()).all().is_empty());
    }
}
