//! The bounds of Redis tables, each with its reason.

use std::time::Duration;

/// As in Redis's default configuration.
pub const DATABASES: u8 = 16;

/// Longest key. With its prefix it is about as long as the key of an ordinary row.
pub const REDIS_KEY_BYTES_MAX: usize = 4_088;

/// Longest string or member. Two of them fit one edit.
pub const REDIS_VALUE_BYTES_MAX: usize = (8 << 20) - 1_024;

/// Longest command or transaction: what one edit may change.
pub const COMMAND_BYTES_MAX: usize = 16 << 20;

/// Most arguments of a command. Each takes 16 bytes at the leader, however short it is.
pub const ARGUMENTS_MAX: usize = 1 << 20;

/// Longest inline command, as in Redis.
pub const INLINE_BYTES_MAX: usize = 64 << 10;

/// Longest command before `AUTH`. It has space for a token.
pub const STRANGER_BYTES_MAX: usize = 4 << 10;

/// Longest reply. It fits one message from the leader.
pub const REPLY_BYTES_MAX: usize = 30 << 20;

/// Deepest nesting of a reply, and of the tables that scripts encode or decode. It bounds the stack.
pub const NESTING_MAX: usize = 200;

/// Memory of the members that one command holds at once.
pub const HELD_BYTES_MAX: usize = 256 << 20;

/// What a held member counts beside its bytes.
pub const HELD_OVERHEAD_BYTES: usize = 64;

/// Rows and members that an edit handles on a thread that must not wait: about a millisecond.
pub const AT_ONCE_WORK_MAX: usize = 4_096;

/// Commands in one call. Their rows can still be read without another thread.
pub const CALL_COMMANDS_MAX: usize = 128;

/// Scripts in one call. The leader answers only when all of them have run.
pub const CALL_SCRIPTS_MAX: usize = 16;

/// Bytes at which a call takes no further command. The leader's batch closes there.
pub const CALL_BYTES_MAX: usize = 1 << 20;

/// Size of a page, and of the members that are packed into a head. Each change rewrites one page for each level.
pub const PAGE_BYTES: usize = 2 << 10;

/// What an element counts in a page at least. So a page has up to 128, as Redis's small collections do.
pub const ELEMENT_BYTES_MIN: usize = 16;

/// The same for a child. Each change reads all children on its path.
pub const CHILD_BYTES_MIN: usize = 64;

/// Bytes of a child's first key that its parent keeps.
pub const SEPARATOR_BYTES_MAX: usize = 64;

/// A longer member stands in the key of its row by its SHA-256.
pub const PLAIN_MEMBER_BYTES_MAX: usize = 1_024;

/// Rows or elements that a long walk reads at a time.
pub const CHUNK_ROWS: usize = 256;

/// Rows among which a random one is chosen. A single one would favour those after a gap of hashes.
pub const SAMPLE_ROWS: usize = 16;

/// Keys of a tablet that `DBSIZE` reads, which takes some seconds.
pub const DBSIZE_KEYS_MAX: usize = 5_000_000;

/// Keys up to which `INFO` counts. Their hashes then give the rest within one percent.
pub const COUNTED_KEYS_MAX: usize = 100_000;

/// Rows that a step of the tidy walk reads or deletes. `FLUSHDB` deletes as many without a range tombstone.
pub const TIDY_ROWS: usize = 1_000;

/// Longest pause between two tidy walks.
pub const TIDY_PAUSE_MS_MAX: u64 = 10_000;

/// Rows of members that an eviction deletes. The tidy walk deletes the others.
pub const EVICTED_ROWS_MAX: usize = 10_000;

/// Rows that a walk through the owners reads at a time. Most slots have no owner.
pub const OWNER_CHUNK_ROWS: usize = 4;

/// Changes of an edit, in pages, above which it leaves removed elements to the sweep. The leader's batch closes there.
pub const EAGER_PAGES_MAX: usize = 512;

/// What one edit of the sweep reads and changes, in pages. Commands wait behind it.
pub const SWEEP_PAGES: usize = 128;

/// Percentage of the memory limit up to which a script may add data after a write command that has changed nothing.
/// Redis has no bound, but here other tables share the server.
pub const OVERFILL_PERCENT: u64 = 105;

/// The same after it has changed a key, as a worker does that pops a job. So producers cannot take the workers' space.
pub const DRAIN_OVERFILL_PERCENT: u64 = 150;

/// About what a row takes in memory beside its bytes.
pub const ROW_MEMORY_BYTES: usize = 200;

/// Time of a script or transaction. Writes behind them must not reach their timeout of 10 s.
pub const SCRIPT_TIME_MAX: Duration = Duration::from_secs(5);

/// Time of a script on a thread that must not wait. It then starts again on another one.
pub const SCRIPT_AT_ONCE_MAX: Duration = Duration::from_millis(10);

/// A slower script is the last of its call, so that a pipeline of them does not hold up other writers.
pub const SCRIPT_ENDS_CALL_AFTER: Duration = Duration::from_millis(100);

/// No call is this long. An edit that lags further behind `TIME` shows that the clock was set back.
pub const TIME_LAG_MS_MAX: u64 = 120_000;

/// Memory of a running script.
pub const SCRIPT_MEMORY_MAX: usize = 64 << 20;

/// Stack of a running script. A thread has 2 MiB, and the script's commands and libraries need some too.
pub const SCRIPT_STACK_BYTES: usize = 512 << 10;

/// Longest script. Each `EVALSHA` reads it.
pub const SCRIPT_BYTES_MAX: usize = 1 << 20;

/// Bytes of the scripts that `SCRIPT LOAD` has stored. An eviction reads them all.
pub const LOADED_BYTES_MAX: u64 = 64 << 20;

/// The same for `EVAL`, whose callers have the text.
pub const EVALUATED_BYTES_MAX: u64 = 4 << 20;

/// Either kind takes one part in so many of a table's memory limit. Any token can store scripts, and they displace keys.
pub const SCRIPT_POOL_SHARE: u64 = 16;

/// The least space for `SCRIPT LOAD`. A quarter of it holds the longest script. Not every client loads a script again.
pub const LOADED_BYTES_MIN: u64 = 4 * SCRIPT_BYTES_MAX as u64;

/// The same for `EVAL`. A quarter of it holds a long script of a queue library.
pub const EVALUATED_BYTES_MIN: u64 = 256 << 10;

/// Stored scripts of either kind. A program that builds a script for each call must not fill the table.
pub const SCRIPTS_MAX: u64 = 10_000;

/// Memory that a thread's interpreter keeps for compiled scripts.
pub const INTERPRETER_BYTES_KEPT: usize = 8 << 20;

/// Subscribed patterns of a table. Each message is matched against all of them.
pub const TABLE_PATTERNS_MAX: usize = 10_000;

/// Those of one token. Each change sends all that it has at its port.
pub const PATTERNS_MAX: usize = 1_000;

/// A token leaves space for so many times its own patterns. So a crowded table refuses its heaviest users first.
pub const PATTERNS_LEFT_FACTOR: usize = 4;

/// How long a pattern stays after its port last entered it.
pub const PATTERN_KEPT_MS: u64 = 60_000;

/// Bytes of replies and messages that a receipt keeps: those of a full call that ends with the longest element.
pub const RECEIPT_BYTES_MAX: usize = 10 << 20;

/// The same in memory or on a full disk, where space is scarce.
pub const SMALL_RECEIPT_BYTES_MAX: usize = 64 << 10;

/// Bytes of replies that may stay in a receipt in memory after the port has them. Longer ones are worth a write that erases them.
pub const IDLE_RECEIPT_BYTES_MAX: usize = 1 << 10;

/// Unused tickets that a process keeps: eight for each slot, in a few MiB.
pub const FREE_TICKETS_MAX: usize = 1 << 17;

/// How long a receipt stays. A port asks for it within a few timeouts of 10 s.
pub const RECEIPT_KEPT_MS: u64 = 120_000;
