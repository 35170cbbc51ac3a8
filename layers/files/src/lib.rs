//! Files in *buckets*. A file is a row group, so one log orders its chunks, its commit and its garbage.
//!
//! ```no_run
//! use ebla_files::{FileClient as _, GetOptions, PutOptions};
//! use futures::TryStreamExt as _;
//!
//! # async fn example(client: ebla_client::Client) -> Result<(), ebla_client::Error> {
//! let media = client.bucket("media");
//! media.put_file("notes/a.txt", &b"hello"[..], PutOptions::default()).await?;
//! let mut download = media.get_file("notes/a.txt", GetOptions::default()).await?;
//! while let Some(bytes) = download.try_next().await? {
//!     println!("{} of {} bytes", bytes.len(), download.file.size);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`DIALECT`] runs at the leader of a tablet and does no I/O. [`Bucket`] sends it edits.
//!
//! - (b1) Only the commit shows a file. The same write ends its upload and gives up the replaced chunks.
//! - (b2) A part has one writer. A resumed upload closes it and opens another one. No chunk is written twice.
//! - (b3) The leader refuses a chunk or a commit unless its upload is open.
//! - (b4) A writer keeps each chunk until its write has committed.
//! - (b5) A stream that lacks its end, its length or its expected hash commits nothing.
//! - (b6) The leader sweeps only ended uploads. It deletes the upload row last.
//! - (b7) A download has the bytes of one commit.
//! - (b8) A repeated commit gets the first answer while the file row names its upload.
//! - (b9) A write that is not idempotent is repeated only under its write token, and then takes effect once.
//!
//! | File | What it holds |
//! |---|---|
//! | `file.rs` | what programs see of files and uploads |
//! | `key.rs`, `record.rs` | stored keys and values |
//! | `request.rs` | edits and their answers |
//! | `chunk_check.rs` | whether the files in a backup have their chunks |
//! | `leader/` | the dialect |
//! | `client/` | the client |
//! | `service.rs`, `wire.rs` | `FileService`; its messages |
//! | `web.rs` | the headers of a file at the ports |
//! | `limits.rs`, `bug.rs` | every bound with its reason; the bugs that `tests/` seeds |

mod bug;
mod chunk_check;
mod client;
mod file;
mod key;
mod leader;
pub mod limits;
mod record;
mod request;
mod service;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod web;
mod wire;

#[doc(hidden)]
pub use chunk_check::ChunkCheck;
pub use client::{
    Bucket, Download, FileChange, FileClient, FileEvent, GetOptions, ListOptions, PutOptions, Stored, Writer,
    drop_if_empty, is_bucket, keep_uploads, reopen,
};
pub use file::{
    Attributes, ByteRange, Condition, Entry, File, Hash, Labels, Part, Upload, UploadId, check_path,
};
pub use leader::DIALECT;
pub use service::SERVICE;

type Result<T, E = ebla_client::Error> = std::result::Result<T, E>;

fn bad_request(hint: impl Into<String>) -> ebla_client::Error {
    ebla_client::Error::new(ebla_client::Reason::BadRequest, hint)
}
