//! Every bound of this crate, with its reason.

use std::time::Duration;

/// Niceness of threads that work in the background: about a tenth of a core while all cores are
/// wanted by others, all of one while it has nothing better to do.
pub const BACKGROUND_NICENESS: i32 = 10;

/// Versions that a check reads before other work goes first: well below a millisecond.
pub const VERSIONS_PER_YIELD: u64 = 128;

/// How long work without a rate continues before it rests, in pieces that a request hardly notices.
pub const STRETCH: Duration = Duration::from_millis(2);

/// Longest such rest.
pub const REST_MAX: Duration = Duration::from_millis(500);

/// Without a rate a restore has half a core of each server, and of the master that checks it: what
/// asks for rows at the same time has the rest.
pub const RESTORE_CORE_PARTS: u32 = 2;

/// ... and a backup one: it does nothing while it waits for its disk and its target.
pub const BACKUP_CORE_PARTS: u32 = 1;

/// Files of a backup that are checked at once: one is fetched while another is read.
pub const CHECKS_MAX: usize = 2;

/// Longest manifest that is read: a million files of 256 MiB have a fifth of it.
pub const MANIFEST_BYTES_MAX: u64 = 2 << 30;

/// Longest metadata that is read: a million tablets have a quarter of it.
pub const METADATA_BYTES_MAX: u64 = 2 << 30;

/// Longest description of a part that is read; a part is one tablet.
pub const PART_BYTES_MAX: u64 = 256 << 20;

/// Longest file with the keys of a table that is read: a thousand keys have a third of it.
pub const KEYS_BYTES_MAX: u64 = 1 << 20;

/// Bytes that are read, hashed and written at once: enough that a change of threads costs nothing.
pub const COPY_BYTES: usize = 4 << 20;

/// Size above which an object goes up in parts, and of each part; S3 takes no less than 5 MiB.
pub const S3_PART_BYTES: u64 = 8 << 20;

/// Parts that S3 takes of one object are 10,000; larger objects get larger parts.
pub const S3_PARTS_MAX: u64 = 9_000;

/// Parts of one object on their way at once: they hide the way there and back, and take 32 MiB.
pub const S3_TRANSFERS_MAX: usize = 4;

/// Removals on their way at once.
pub const S3_REMOVALS_MAX: usize = 8;

/// How long a connection to a bucket may be silent, and about how long a bucket may be offline, unless its
/// URL says otherwise: longer than it takes to put the parts of a large object together.
pub const S3_PATIENCE: Duration = Duration::from_secs(60);

/// The fewest tries of a request, unless the bucket is silent.
pub const S3_TRIES: u32 = 10;

/// The first pause between two tries is one nth of the patience with a bucket. It doubles up to ...
pub const S3_BACKOFF_PART: u32 = 300;

/// ... one in so many of it, and each is taken at random below that.
pub const S3_BACKOFF_MAX_PART: u32 = 6;

/// A process keeps the client of a bucket for so long. Then it reads the profile again, whose keys may have been rotated.
pub const BUCKET_KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The buckets whose clients a process keeps: far more than a cluster has schedules.
pub const BUCKETS_KEPT_MAX: usize = 16;

/// Bytes that leave at once: how finely it shows how far a part is.
pub const S3_PIECE_BYTES: usize = 64 << 10;

/// Bytes that the kernel takes before it can send them: what it has taken counts as sent, and a line of
/// some KB/s must not look silent.
pub const S3_UNSENT_BYTES: u32 = 64 << 10;

/// Longest wait for a connection.
pub const S3_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest head of a proxy's answer to `CONNECT`: real ones have a few hundred bytes.
pub const PROXY_HEAD_BYTES_MAX: usize = 64 << 10;

/// Longest wait for an answer of those who give credentials: they say little.
pub const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes of versions that a reader of a file holds.
pub const READ_PAGE_BYTES: usize = 256 << 10;

/// Bytes in one block of a file of versions: files are read from end to end.
pub const FILE_BLOCK_BYTES: usize = 32 << 10;

/// Bytes of a file that are written before the disk is told to begin with them.
pub const FILE_SYNC_BYTES: u64 = 1024 * 1024;

/// Longest name of a backup.
pub const ID_BYTES_MAX: usize = 64;

/// Backups that one may depend on: each is read before anything is restored.
pub const CHAIN_MAX: usize = 1_000;

/// How often a backup that is being made says so at its target.
pub const SIGN_EVERY: Duration = Duration::from_secs(15);

/// After so long without a sign of life a backup is taken for dead: a master that elects again, or
/// whose target does not answer for a minute, is not.
pub const SIGN_DEAD_AFTER: Duration = Duration::from_secs(120);

/// Reads of an object that the target lists, but claims not to have. A proxy or cache errs only now and then.
pub const DENIED_READS_MAX: u32 = 10;

/// A block of a round's file is closed at this size: large enough to compress, small enough for one log entry.
pub const ROUND_BLOCK_BYTES: usize = 256 << 10;

/// Longest block that is read: the size above, and the largest row.
pub const ROUND_BLOCK_BYTES_MAX: usize = 64 << 20;

/// A server begins another file of its round at this size.
pub const ROUND_FILE_BYTES: u64 = 256 << 20;

/// Longest manifest of a round, and longest head, that is read: it may have the definitions of all tables.
pub const ROUND_MANIFEST_BYTES_MAX: u64 = 1 << 30;

/// Manifests of rounds that are fetched at once. They are small, so the way there and back counts.
pub const ROUND_READS_MAX: usize = 16;

/// Gaps that the head of a timeline lists. Older ones are joined.
pub const HEAD_GAPS_MAX: usize = 1_000;

/// A source that has stored no round for so long has stopped. An idle one stores a round every 10 s.
pub const SOURCE_SILENCE_MS: u64 = 30_000;

/// A source rewrites its head every minute. One that has missed that twice is taken for lost.
pub const HEAD_SILENCE_MS: u64 = 120_000;
