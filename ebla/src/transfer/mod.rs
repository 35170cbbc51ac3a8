//! Moves files between the local disk and a bucket, for `ebla file` and modules.
//!
//! | File | What it holds |
//! |---|---|
//! | `folder.rs`, `draft.rs` | a local folder that no path can leave; a temporary file in it |
//! | `upload.rs`, `download.rs` | one file |
//! | `push.rs`, `pull.rs`, `tally.rs` | all files of a folder; their counts and failures |

mod download;
mod draft;
mod folder;
mod pull;
mod push;
mod tally;
mod upload;

pub use download::{download, has_bytes_of, save};
pub use folder::{Folder, is_safe};
pub use pull::pull;
pub use push::push;
pub use tally::Tally;
pub use upload::{Hashed, content_type, put_stream};

use ebla_files::limits::CHUNK_BYTES;
use ebla_files::{Bucket, Entry, Hash, ListOptions};
use futures::TryStreamExt as _;
use ring::digest;
use std::collections::BTreeMap;
use std::io;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Files in flight: enough for small ones to share the syncs of a server's log.
pub const FILES_AT_ONCE: usize = 64;

/// Those of more than one chunk. Each has several chunks in memory.
const LARGE_FILES_AT_ONCE: usize = 4;

/// Waits until a file of this size may be transferred.
async fn turn(size: u64) -> Option<SemaphorePermit<'static>> {
    static LARGE: Semaphore = Semaphore::const_new(LARGE_FILES_AT_ONCE);
    if size > CHUNK_BYTES as u64 { LARGE.acquire().await.ok() } else { None }
}

/// Runs local I/O on another thread, so that calls to the cluster proceed.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

fn hasher() -> digest::Context {
    digest::Context::new(&digest::SHA256)
}

fn hash_of(hasher: digest::Context) -> Hash {
    Hash(hasher.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

/// Sizes and hashes of files, by their paths without the prefix.
type Remote = BTreeMap<String, (u64, Hash)>;

/// The files, and the *folder markers*: S3 clients store a folder as an empty file whose path ends with a slash.
async fn list(bucket: &Bucket, prefix: &str) -> anyhow::Result<(Remote, Remote)> {
    let mut options = ListOptions::default();
    options.prefix = prefix.to_owned();
    let (mut entries, mut files, mut markers) = (bucket.list_files(&options), Remote::new(), Remote::new());
    while let Some(entry) = entries.try_next().await? {
        if let Entry::Item(file) = entry
            && let Some(path) = file.path.strip_prefix(prefix)
        {
            let kind = if file.size == 0 && file.path.ends_with('/') { &mut markers } else { &mut files };
            kind.insert(path.to_owned(), (file.size, file.sha256));
        }
    }
    Ok((files, markers))
}
