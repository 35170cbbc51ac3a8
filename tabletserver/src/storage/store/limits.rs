//! Bounds of the stores and their caches, with their reasons. Those of their memory are in `crate::limits`.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// Size of a part of a memtable. A row goes into the last part, which the processor's caches should hold. A read that
/// misses the row cache looks at all parts. With 4 MiB such reads lose more than writes gain.
pub const MEMTABLE_PART_BYTES: usize = 8 * 1024 * 1024;

/// Most parts of a memtable. A large one has larger parts.
pub const MEMTABLE_PARTS_MAX: u8 = 16;

/// Size of a run of the insert buffer: an eighth of a part, so few rows stand between two neighbours of a run. Four
/// times as much gains nothing.
pub const INSERT_RUN_BYTES: usize = 1024 * 1024;

/// Size of a run that a scan searches in some microseconds. After a scan, a longer one enters the memtable at once.
pub const INSERT_SEARCHED_BYTES_MAX: usize = 32 * 1024;

/// The same for a get, in versions of its row.
pub const INSERT_SEARCHED_VERSIONS_MAX: usize = 64;

/// Size of the insert buffer up to which a thread that must not wait searches it: that takes up to 0.2 ms.
pub const INSERT_SEARCHED_AT_ONCE_BYTES_MAX: usize = 128 * 1024;

/// How long a flush waits for the insert buffer before it looks why: a drain takes some milliseconds.
pub const INSERT_WAIT_STEP: Duration = Duration::from_millis(100);

/// Bytes of memtables that have become files of the first level, which count as many.
/// Small memtables give more files for them.
pub const FIRST_LEVEL_BYTES_MAX: usize = 1280 * 1024 * 1024;

/// Least number of such files, of any size: the engine's default.
pub const FIRST_LEVEL_FILES_MIN: usize = 20;

/// Their greatest number: every read looks at each of them.
pub const FIRST_LEVEL_FILES_MAX: usize = 64;

/// Bytes that compactions have yet to rewrite, from the first backpressure to [`COMPACTION_PENDING_DEBT_MAX`]. One
/// thread needs some minutes for the first number.
pub const COMPACTION_PENDING_BYTES: Range<u64> = 32 << 30..256 << 30;

/// The greatest debt that these bytes cause; it allows 16 MiB a second. They never refuse writes, because the estimate
/// jumps when a large table is dropped.
pub const COMPACTION_PENDING_DEBT_MAX: u32 = 600;

/// Size of a data block before compression. A get reads, checks and decompresses a whole block. Smaller blocks
/// compress worse, and their index is larger.
pub const BLOCK_BYTES: usize = 4 * 1024;

/// Bits of a Bloom filter for each row. One get in a hundred then reads a block in vain.
pub const FILTER_BITS_PER_ROW: u8 = 10;

/// Indexes and filters may pin one in so many bytes of the block cache.
pub const PINNED_INDEXES_SHARE: u64 = 4;

/// The shortest rows take about ten bytes of a file each.
pub const DATA_BYTES_PER_FILTER_BYTE_MIN: u64 = 8;

/// An index has about 16 bytes for a block, which compresses to half.
pub const DATA_BYTES_PER_INDEX_BYTE: u64 = 128;

/// Entries of a file's index that are delta-encoded together. The block cache then holds the index of more data, and a
/// get decodes half as many entries on average.
pub const INDEX_RESTART_INTERVAL: i32 = 8;

/// Gets in a row that need the disk, after which the next ones go to other threads without a try. It seldom happens
/// while half of the rows are in memory.
pub const MISSES_IN_A_ROW: u8 = 6;

/// How many do, before one is tried again.
pub const MISSES_SKIPPED: u8 = 15;

/// The aligned part of a file that a get reads while the page cache is cold. An SSD delivers it in about twice the time
/// of one block.
pub const WARMING_READ_BYTES: u32 = 128 * 1024;

/// Gets do that only if the data files take at most one in so many bytes of the machine's memory. The rest is for
/// `--memory` and the log.
pub const WARMING_FILES_SHARE: u64 = 2;

/// And only while one in so many bytes is unused, so that they evict nothing.
pub const WARMING_FREE_SHARE: u64 = 8;

/// How often both are checked, at most. A check reads several files of the kernel.
pub const WARMING_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// With a full block cache, one in so many gets adds the blocks that it has found in the page cache. An eviction costs
/// about as much as such a read.
pub const GETS_PER_CACHE_FILL: usize = 8;

/// Shards of the block cache, each with a lock, as a power of two.
pub const BLOCK_CACHE_SHARD_BITS: RangeInclusive<i32> = 4..=8;

/// Size of a shard, within those bounds. Memtables count against the cache in steps of 256 KiB, which must spread
/// evenly.
pub const BLOCK_CACHE_SHARD_BYTES: usize = 16 * 1024 * 1024;

/// The data store keeps one in so many of the files that the process may have open. Three servers may share a process
/// with its connections.
pub const DATA_FILES_OPEN_SHARE: u64 = 5;

/// It keeps at least so many open: a get needs one in each level and each file of the first level.
pub const DATA_FILES_OPEN_MIN: u64 = 200;

/// Bytes of the store's memory for each open file. A file of the least size pins up to a third of them for the top
/// level of its index and filter.
pub const DATA_FILE_OPEN_BYTES: u64 = 64 * 1024;

/// Threads of the data store for flushes and compactions: half of the cores, within these bounds. With fewer, one long
/// compaction keeps level 0 waiting. More would exceed the bandwidth of a disk.
pub const STORE_THREADS: RangeInclusive<u8> = 3..=16;

/// Size of a data file, unless so many could not stay open. Ranges are cleared and moved by file.
pub const DATA_FILE_BYTES: u64 = 64 * 1024 * 1024;

/// Its greatest size: that at which a tablet splits by default.
pub const DATA_FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// Parts of equal size in the files, from each of which an estimate reads one sample.
pub const SAMPLES: usize = 16;

/// Bytes of rows at which a sample ends: so many blocks that the two at its ends hardly count.
pub const SAMPLE_BYTES: usize = 1024 * 1024;

/// Versions at which it ends.
pub const SAMPLE_VERSIONS: usize = 8_000;

/// Ranges that are noted because files may still hold versions that were removed. The server replaces the
/// file of the notes with each new one. When there are more, they become one.
pub const LEFTOVER_NOTES_MAX: usize = if cfg!(test) { 8 } else { 1_000 };

/// How many bytes LZ4 skips at least where it finds nothing to compress. Each row passes the upper levels of the
/// store several times, and they hold only a tenth of all rows.
pub const UPPER_LEVELS_LZ4_ACCELERATION: i32 = 8;

/// How hard Zstd works on the last level: its default.
pub const LAST_LEVEL_ZSTD_LEVEL: i32 = 3;

/// What a row takes in a batch of the store beside its key and value, about.
pub const BATCH_ROW_BYTES: usize = 40;

/// How hard Zstd works on files that are made to be put in, of copies and restores: packing is a third of
/// the work of a restore at this level.
pub const DATA_FILE_IN_ZSTD_LEVEL: i32 = 1;

/// Bytes of a data file that are written before the disk is told to begin with them.
pub const DATA_SYNC_BYTES: u64 = 1024 * 1024;

/// Bytes that are read ahead on long walks through the store: the disk is asked seldom.
pub const COLD_READ_BYTES: usize = 2 * 1024 * 1024;

/// Rows above this share of a shard of the row cache are not cached: one of them would drive out thousands of others.
/// That is 960 KiB by default, and 3.75 MiB at most.
pub const ROW_CACHE_ROW_SHARE_MAX: usize = 4;

/// Parts of the row cache, each with a lock. A large cache has more of them.
pub const ROW_CACHE_SHARDS_MIN: usize = 16;

/// Their greatest number, which makes a cache of 1 TiB.
pub const ROW_CACHE_SHARDS_MAX: usize = 65_536;

/// The share of the row cache that its index may take. It then has a slot for every 64 bytes.
pub const ROW_CACHE_INDEX_SHARE: usize = 16;

/// Rows that the row cache spares for one new row, before it evicts one that was read. Readers wait meanwhile.
pub const ROWS_SPARED_MAX: usize = 64;

/// Rows that the cache prefetches together. The first row arrives while the cache asks for the others.
pub const ROWS_PREFETCHED_TOGETHER: usize = 32;

/// Bytes that the cache prefetches of each record. The processor prefetches the rest of a long record.
pub const ROW_CACHE_PREFETCHED_BYTES: usize = 256;

/// Counters that guard the filling of the row cache. A write makes fills of the same stripe
/// fail, so there must be many more stripes than writes in flight.
pub const ROW_CACHE_STRIPES: usize = 16_384;

/// Parts of the hash table of rows in memory, each with a lock: with ten million rows one of them
/// grows within a millisecond.
pub const NEWEST_SHARDS: usize = 1_024;

/// Memory that the short keys and values of a page share: some tens of rows of a kilobyte.
pub const PAGE_PIECE_BYTES: usize = 32 * 1024;

/// Locks among which the timestamps of running reads are spread.
pub const READ_PIN_SHARDS: usize = 16;

/// Versions of one row that a cursor steps over before it seeks past the rest. A seek costs
/// about as much as this many steps.
pub const VERSIONS_STEPPED_MAX: usize = 8;

/// Exact versions that a garbage pass removes in one batch.
pub const GC_BATCH_VERSIONS_MAX: usize = 1_000;

/// Range tombstones that a pass takes from a tablet's map in one update. The update starts again if a write changes the
/// map meanwhile, so it must be short.
pub const GC_FORGOTTEN_TOMBSTONES_MAX: usize = 64;

/// Bytes at which a segment of the range cache ends. A write takes its whole segment out of the cache, and each
/// segment costs a scan one lookup.
pub const SEGMENT_BYTES: usize = if cfg!(test) { 200 } else { 16 * 1024 };

/// Rows that a scan reads into the range cache at least. Its last rows may be deleted ones, and each read begins
/// with a seek.
pub const FILL_ROWS_MIN: usize = if cfg!(test) { 2 } else { 8 };

/// Segments above this share of the range cache are not cached: one of them would drive out many others.
pub const SEGMENT_SHARE_MAX: usize = 64;

/// Segments that the range cache spares before it evicts one that was read. Scans wait meanwhile.
pub const SEGMENTS_SPARED_MAX: usize = 64;

/// What it costs a page to open a cursor, in versions that it could look at meanwhile.
pub const CURSOR_WORK: usize = 16;

/// Dead rows that a scan steps over before it starts a survey, which costs about as much.
pub const DEAD_ROWS_STEPPED_MAX: u64 = if cfg!(test) { 2 } else { 32 };

/// The same for deletion markers and the versions below them. The engine passes those much faster.
pub const MARKERS_STEPPED_MAX: u64 = if cfg!(test) { 8 } else { 256 };

/// Bytes of a dead value that cost a survey as much as one more version.
pub const SURVEY_BYTES_PER_WORK: usize = 1024;

/// Dead ranges take one byte for so many of the range cache.
pub const DEAD_SHARE: usize = 8;

/// The bounds of that memory. A queue needs about 2 KiB. An eviction visits all ranges while writes wait.
pub const DEAD_BYTES: RangeInclusive<usize> = 1 << 20..=16 << 20;

/// What a dead range takes beside its bounds, about.
pub const DEAD_RANGE_BYTES: usize = 288;

/// Adjoining dead ranges merge if their rows died within so many times the age of the last one. A read of the past steps
/// over at most so many old rows for each row that has died since, at a steady rate.
pub const DEAD_AGE_FACTOR: u64 = 4;

/// More adjoining ranges merge whatever their ages. A survey visits each of them.
pub const DEAD_NEIGHBOURS_MAX: usize = 16;

/// Writes after which a dead range is dropped if no scan uses it. A load into it pays some milliseconds for them.
pub const DEAD_CUTS_MAX: u32 = 16_384;

/// Written keys that a survey remembers: those of about a millisecond.
pub const DEAD_FILL_KEYS_MAX: usize = 256;

/// Counters that tell which tables may have dead ranges. Few busy tables share one.
pub const DEAD_TABLE_SLOTS: usize = 256;

/// A garbage pass leaves a dead row with more versions to compactions. Each get would step over their deletion markers.
pub const GC_ROW_VERSIONS_MAX: usize = 64;

/// A version counts so many bytes beside its value when overwrites are summed up: about its stored key.
pub const REPLACED_VERSION_BYTES: u64 = 32;

/// Less garbage in a tablet is not worth a compaction, which also rewrites the rows of neighbours in the same files.
pub const SPACE_GARBAGE_BYTES_MIN: u64 = 4 << 20;

/// So many versions are worth it at any size, because reads step over them.
pub const SPACE_GARBAGE_VERSIONS_MIN: u64 = 10_000;

/// A range is compacted again without delay if that rewrites at most so many times its garbage.
pub const SPACE_AMPLIFICATION_FREE: u64 = 8;

/// The delay for each further multiple. 4 MiB of garbage beside 256 MiB of other rows wait for half an hour.
pub const SPACE_DELAY_STEP: Duration = Duration::from_secs(30);

/// The longest such delay, after which a compaction is forgotten.
pub const SPACE_DELAY_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Such a compaction may rewrite about so many files of other tablets.
pub const SPACE_NEIGHBOUR_FILES: u64 = 4;

/// The pause after it is so many times as long as it was.
pub const SPACE_REST_FACTOR: u32 = 4;

/// Size and number of the memtables of large rows. Each becomes a blob file.
pub const LARGE_MEMTABLE_BYTES: usize = 16 << 20;
pub const LARGE_MEMTABLES: i32 = 3;

/// A flush of large rows begins only if it leaves this much of the disk free, for the log and the registry.
pub const LARGE_FLUSH_MARGIN_BYTES: u64 = 1 << 20;

/// Blob files go to the disk in pieces of this size.
pub const LARGE_SYNC_BYTES: u64 = 256 << 10;

/// Large rows keep one in so many of the process's files open.
pub const LARGE_FILES_OPEN_SHARE: u64 = 16;

/// All keys of large rows are compacted when one in so many of their bytes was removed. Keys are a thousandth of these.
pub const LARGE_REMOVED_PART: u64 = 32;

/// Blob files are rewritten while more than one in so many of their bytes is garbage.
pub const LARGE_GARBAGE_PART: u64 = 3;

/// One round rewrites so many bytes, or more, so that so many rounds cover all files.
pub const LARGE_REWRITE_BYTES: u64 = 1 << 30;
pub const LARGE_REWRITE_ROUNDS: u64 = 64;

/// The least pause between two rounds.
pub const LARGE_PAUSE_MIN: std::time::Duration = std::time::Duration::from_secs(2);

/// With less than one in so many bytes of the disk free, much less garbage is tolerated.
pub const LARGE_DISK_SHORT_PART: u64 = 10;

/// Disk space that is kept for a flush and a compaction of large rows.
pub const LARGE_RESERVE_BYTES: u64 = 64 << 20;

/// Steps of a cursor that cost about as much as a get.
pub const NEIGHBOUR_STEPS_MAX: usize = 8;

/// Gets of distant rows after which a cursor is tried again.
pub const NEIGHBOUR_PAUSE_MAX: usize = 512;

/// Steps that a multi-get may take for each row that it reads, on average. They cost about as much as a get.
pub const MULTI_GET_STEPS_PER_ROW: usize = 16;

/// What a step over another row counts. Gets would not have read its block.
pub const MULTI_GET_FOREIGN_STEP_COST: usize = 4;

/// Bytes of the versions that a multi-get steps over. They take a few milliseconds on a thread of the runtime.
pub const MULTI_GET_BYTES_MAX: usize = 4 << 20;

/// Removed versions at which one step gives up.
pub const MULTI_GET_REMOVED_KEYS_MAX: u64 = 256;

/// Memory of the receipts that a table keeps outside of its limit: those of 50,000 connections, or of 15 ports that write to all
/// hash slots. Further ones count as rows do.
pub const EXEMPT_RECEIPTS_BYTES_MAX: u64 = 64 << 20;

/// An engine starts a new manifest above this size, if most of the old one is obsolete. A start reads all of it.
pub const MANIFEST_BYTES_MAX: usize = 8 << 20;
