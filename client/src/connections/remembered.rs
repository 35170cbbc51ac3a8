//! Addresses of a cluster on the disk of a client: masters and tablet servers may have moved since its
//! endpoints were written down.

use std::path::{Path, PathBuf};
use std::{fs, io};
use tokio::sync::watch;

/// The addresses in a file, one a line; none when it cannot be read.
pub(crate) fn read(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Writes them down whenever they change. Ends with the client.
pub(crate) async fn keep(path: PathBuf, mut addresses: watch::Receiver<Vec<String>>) {
    while addresses.changed().await.is_ok() {
        let text = addresses.borrow_and_update().join("\n") + "\n";
        let to = path.clone();
        let written = tokio::task::spawn_blocking(move || write(&to, &text)).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(path = %path.display(), %error, "cannot save the addresses of the cluster");
        }
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    ebla_durable::replace_through(&beside(path), path, text.as_bytes())
}

/// Where a new content waits until it is whole: several clients may share a file.
fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{:016x}.new", rand::random::<u64>()));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_files_are_never_written_in_one_place() {
        let [x, y, again] = ["d/a.x", "d/a.y", "d/a.y"].map(|path| beside(Path::new(path)));
        assert!(x != y && y != again);
        assert!(x.starts_with("d") && x.to_string_lossy().starts_with("d/a.x."));
    }
}
