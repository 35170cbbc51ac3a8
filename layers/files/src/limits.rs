//! Every bound of files, with its reason. Unit tests use small ones, so that a few bytes cross them.

use std::time::Duration;

/// Bytes of a path, as in S3.
pub const PATH_BYTES_MAX: usize = 1_024;

/// Bytes of a file. It stays in one tablet, which moves as a whole.
pub const FILE_BYTES_MAX: u64 = 32 << 30;

/// Parts of a file, as in S3. Its row names them all.
pub const FILE_PARTS_MAX: u32 = 10_000;

/// An upload may receive so many times the parts and bytes of a file, because parts can be replaced.
pub(crate) const REPLACED_FACTOR: u32 = 2;

/// Bytes of the content type and the metadata together. Gateways may add as many.
pub const META_BYTES_MAX: usize = 8 << 10;

/// Bytes of the labels of a part. One answer has those of all parts.
pub(crate) const PART_LABELS_BYTES: usize = 320;

/// A put looks for an upload to resume among the newest so many of its path. Their number has no limit.
pub const UPLOADS_MAX: usize = 100;

/// A file up to this size lies in its row.
pub(crate) const INLINE_BYTES: usize = if cfg!(test) { 2 } else { 16 << 10 };

/// Replacing a smaller file makes no garbage pass due: its row is hardly larger than its receipt, and can go with that.
pub(crate) const PASS_WORTHY_BYTES: u64 = if cfg!(test) { 1 } else { 1 << 10 };

/// Bytes of a chunk. It is part of the format: offsets are computed from it.
pub const CHUNK_BYTES: usize = if cfg!(test) { 4 } else { 256 << 10 };

/// Chunks that one upload has in flight: a batch in the log, the open batch, and one on its way. A download keeps no second
/// copy, and has about twice as many.
pub(crate) const WINDOW_CHUNKS: usize = if cfg!(test) { 4 } else { 12 };

/// Chunks that a download asks for at first. Each answer adds one. A rate limit counts answers only when they leave, so a full
/// window would pass at once, and then stall the download for longer than its reader waits.
pub(crate) const FIRST_WINDOW_CHUNKS: usize = 4;

/// How long a transfer has only one chunk in flight after it has waited for a rate limit. Its quota is full again by then.
pub(crate) const THROTTLED_AFTER_WAIT: Duration = Duration::from_secs(1);

/// How long one call waits for a rate limit. A refusal asks for up to a minute, and other transfers may come first.
pub(crate) const THROTTLE_PATIENCE: Duration = Duration::from_secs(600);

/// Transfers that one process serves. Only the first ones get a window of more than one chunk.
pub const TRANSFERS_MAX: usize = 1_000;
pub(crate) const WIDE_TRANSFERS: usize = 16;

/// How long a server waits for a silent sender or reader.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long an idle upload stays open by default.
pub const KEEP_UPLOADS: Duration = Duration::from_secs(24 * 3_600);

/// The default size at which a tablet of a bucket splits.
pub const SPLIT_BYTES: u64 = 4 << 30;

/// Rows that one write of a sweep deletes.
pub(crate) const SWEEP_ROWS: u64 = if cfg!(test) { 3 } else { 1_000 };

/// Chunks that one step of a commit reads for the hash: about 20 ms.
pub(crate) const HASHED_CHUNKS: usize = if cfg!(test) { 2 } else { 64 };

/// Rows of one scan of the store.
pub(crate) const SCAN_ROWS: usize = if cfg!(test) { 3 } else { 128 };

/// A page of a list ends after so many entries, scans or bytes of attributes.
pub(crate) const PAGE_ENTRIES: u32 = if cfg!(test) { 2 } else { 1_024 };
pub(crate) const PAGE_BYTES: usize = 1 << 20;

/// Tries of an edit whose outcome is unknown. Each waits for a leader until the client's timeout.
pub(crate) const TRIES: u32 = 3;

/// Tries also continue for so long, with pauses, because a dying server fails them at once.
pub(crate) const TRIES_FOR: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 3 });

/// How long a write with a receipt may be repeated, as for the tokens of rows.
pub(crate) const REPEATED_WITHIN: Duration = Duration::from_secs(300);

/// How long a receipt stays. The margin is for late messages, and for the clock of the client.
pub(crate) const RECEIPT_KEPT: Duration = Duration::from_secs(600);

/// How long a stream of `FileService` waits for a tablet that splits or is overloaded.
pub(crate) const LOCAL_PATIENCE: Duration = Duration::from_secs(3);

/// The pause between two tries.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);
