//! Every bound of a tablet server, each with its reason. Those of the protocol are in `ebla_kernel::limits`.

use ebla_kernel::limits::{
    ENTRY_BYTES_MAX, IN_SYNC_LAG_BYTES, IN_SYNC_LAG_MS, REQUEST_TIMEOUT_MS_DEFAULT, TOKEN_CLOCK_SLACK_MS,
};
use std::time::Duration;

/// Memory for the caches and buffers of an embedded server, or where that of the machine is not known.
pub const MEMORY_BYTES_DEFAULT: u64 = 512 * 1024 * 1024;

/// More memory than memtables have use for. Most of what a server has beyond it goes to the row cache: a cached row
/// is read several times as fast as one of a cached block.
pub const MEMORY_BYTES_AMPLE: usize = 2 * 1024 * 1024 * 1024;

/// The least memory of a server: with less, memtables are so small that files are mostly rewritten.
pub const MEMORY_BYTES_MIN: u64 = 32 * 1024 * 1024;

/// Largest memtable of the store: a crash replays that much from the log, and the disk keeps space for it.
pub const MEMTABLE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Memtables of the store: one takes rows, others wait for their flush. Writes wait when all are full.
pub const MEMTABLES_MAX: u8 = 3;

/// How often to look whether something was removed that can be worked out of the files.
pub const LEFTOVERS_PACE: Duration = Duration::from_millis(200);

/// Size of one file of the log. Whole files are purged, so it is the grain of the space
/// that a purge gives back.
pub const OPLOG_FILE_BYTES_DEFAULT: u64 = 32 * 1024 * 1024;

/// Above its limit the log still keeps what live copies are about to be sent, up to one nth of the
/// limit more, and at least [`OPLOG_PINNED_BYTES_MIN`].
pub const OPLOG_PINNED_SHARE: u64 = 4;

/// The least of that, for any limit: some times what an in-sync copy may be behind.
pub const OPLOG_PINNED_BYTES_MIN: u64 = 4 * IN_SYNC_LAG_BYTES;

/// How long a copy that follows keeps what it has flushed when the log is above its limit: as long
/// as another may be behind and yet in sync, and some more. If it comes to lead, that one wants it.
pub const OPLOG_LIVE_WINDOW: Duration = Duration::from_millis(IN_SYNC_LAG_MS + 1_000);

/// Memory for the place of an entry in the log: 48 bytes, and a share of the space for further entries.
pub const LOG_INDEX_ENTRY_BYTES: usize = 64;

/// How long flushed entries stay in the log when there are more of them than memory for their places, if
/// every copy has them.
pub const OPLOG_SHORT_WINDOW: Duration = Duration::from_secs(20);

// A restart forgets the tokens of entries that left the log, and refuses their retries. By then the clients
// have given up.
const _: () =
    assert!(1_000 * OPLOG_SHORT_WINDOW.as_secs() > REQUEST_TIMEOUT_MS_DEFAULT + TOKEN_CLOCK_SLACK_MS);

/// Bytes of log below which a purge does nothing.
pub const OPLOG_PURGE_BYTES_DEFAULT: u64 = 128 * 1024 * 1024;

/// Records of a journal that are read together, if they are no longer than [`REPLAY_BATCH_BYTES`]: a power of
/// two. If one of them is damaged, fewer are read.
pub const JOURNAL_RECORDS_TOGETHER: u64 = 1 << 16;

/// Bytes of entries that one append may bring; the log's own limit is 2 GiB per batch.
pub const OPLOG_GROUP_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes of entries that the logs of tables in memory keep, all together. A restart reads nothing
/// from them and tokens are remembered apart, so they are only for copies and watchers that are a
/// little behind; who is further behind is rebuilt.
pub const MEMORY_LOG_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The same when copies still need the entries: above this they lose, and are rebuilt.
pub const MEMORY_LOG_BYTES_HARD: u64 = 256 * 1024 * 1024;

/// How often the keeper of tables in memory runs. It frees memory up to this much later.
pub const MEMORY_KEEPER_PACE: Duration = Duration::from_millis(20);

/// How often it runs while no room is in use, until the process gets another table in memory.
pub const MEMORY_KEEPER_IDLE_PACE: Duration = Duration::from_secs(1);

/// One tick of the clock of heat, in milliseconds.
pub const MEMORY_HEAT_TICK_MS: u128 = 100;

/// Thousandths of its limit above which a table in memory keeps old versions for a moment only.
pub const MEMORY_TIGHT_ABOVE: u64 = 750;

/// How long a table in memory near its limit keeps old versions, in milliseconds: for reads of
/// copies that are about to come.
pub const MEMORY_HISTORY_MS: u64 = 250;

/// How long old versions of tables in memory are kept at most for a backup that has not begun to
/// read them, in milliseconds: a backup whose servers are busy comes to them within seconds, and
/// what is kept for the next incremental one must not take their space for hours.
pub const MEMORY_SAFE_POINT_MS: u64 = 60_000;

/// A table in memory evicts rows above this many thousandths of its limit. Writes continue meanwhile, and may
/// use the rest of the limit.
pub const MEMORY_EVICT_ABOVE: u64 = 900;

/// It stops below this many thousandths.
pub const MEMORY_EVICT_TO: u64 = 870;

/// Most writes that wait for memory in one table, in the order in which they asked first.
pub const MEMORY_WAITERS_MAX: usize = 1_024;

/// How long the server remembers a write that did not fit: it tries again sooner.
pub const MEMORY_SHORT_FOR: Duration = Duration::from_secs(1);

/// Versions of one stretch in which the keeper looks for cold rows, and stretches in a round.
pub const MEMORY_SAMPLE_VERSIONS: usize = 2_000;

/// Stretches in a round.
pub const MEMORY_EVICT_STRETCHES: usize = 8;

/// One in so many rows of a stretch goes at most.
pub const MEMORY_EVICT_PART: usize = 8;

/// Rows of one eviction: one that was written meanwhile spares the others.
pub const MEMORY_EVICT_BATCH_ROWS: usize = 16;

/// Thousandths of its limit above which a table in memory takes no deletes either, for a moment:
/// they add before they free.
pub const MEMORY_DELETES_UPTO: u64 = 1_030;

/// Log batches above this are compressed, which are those of loads. A smaller one is synced no sooner for it.
pub const OPLOG_COMPRESS_BYTES: u64 = 64 * 1024;

/// How many bytes LZ4 skips at least where it finds nothing to compress in such a batch: writers wait for it.
pub const OPLOG_LZ4_ACCELERATION: usize = 8;

/// Threads that read the log at start.
pub const OPLOG_RECOVERY_THREADS: usize = 2;

/// Memtable of the registry in bytes: some 100,000 records.
pub const REGISTRY_WRITE_BUFFER_BYTES: usize = 4 * 1024 * 1024;

/// Block cache of the registry in bytes: it is read once, at start.
pub const REGISTRY_BLOCK_CACHE_BYTES: usize = 1024 * 1024;

/// Files that the registry keeps open.
pub const REGISTRY_FILES_OPEN_MAX: i32 = 16;

/// Epochs that a copy's record may list. One is added per change of leader and dropped
/// when its entries are purged; more than this means that purging does not work.
pub const EPOCHS_PER_REPLICA_MAX: usize = 4_096;

/// Longest IDENTITY file that is read; a valid one has some hundred bytes, and with all the runs that it
/// may name about 4,500.
pub const IDENTITY_BYTES_MAX: u64 = 16 * 1024;

/// Log bytes from which on entries go although the token window wants them.
pub const OPLOG_BYTES_MAX_DEFAULT: u64 = 8 * 1024 * 1024 * 1024;

/// Longest time that applied rows stay unflushed: it bounds what a restart replays.
pub const FLUSH_INTERVAL_DEFAULT: Duration = Duration::from_secs(60);

/// Bytes of large rows after which a flush is due. A restart replays them in a few seconds.
pub const LARGE_UNFLUSHED_BYTES: u64 = 1 << 30;

/// How often the janitor looks for dead tombstones and expired rows.
pub const GC_INTERVAL_DEFAULT: Duration = Duration::from_secs(60);

/// Copies that the janitor looks at in a second, for a thousandth of a core.
pub const COPIES_LOOKED_AT_PER_S: usize = 2_500;

/// With many copies, floors, loads and metrics are at most about this old.
pub const LOOKS_APART_MAX: Duration = Duration::from_secs(5);

/// How often the flusher looks whether something is due.
pub const FLUSHER_PACE: Duration = Duration::from_millis(200);

/// How long a flush waits for checkpoints. A sequencer that is stuck must not keep the rows in memory.
pub const CHECKPOINTS_PATIENCE: Duration = Duration::from_secs(1);

/// How often it is noted how far the log reaches while it grows: what a disk loses of the log's end unnoticed
/// is at most this young. It costs one small synced file.
pub const MARK_EVERY: Duration = Duration::from_secs(3);

/// How often rows and bytes of changed tablets are counted again.
pub const COUNT_INTERVAL: Duration = Duration::from_secs(10);

/// Versions looked at in one round of counting: a fraction of a second of one core.
pub const COUNT_WORK_MAX: usize = 400_000;

/// Versions of one tablet looked at in one step of counting, so that a large one does not keep
/// others waiting. Tablets of fewer rows are counted whenever they were written.
pub const COUNT_STEP_MAX: usize = 100_000;

/// A larger tablet is counted again when as many versions were written as it has rows, divided by
/// this: its numbers are off by so much at most.
pub const COUNT_DOUBT_PART: u64 = 16;

/// Rounds for which a count waits while writes only replace rows. It still finds the rows that have expired.
pub const COUNT_ROUNDS_WAITED_MAX: u8 = 5;

/// Bytes of a large row that count as one version in these budgets.
pub const COUNT_BYTES_PER_VERSION: usize = 256;

/// Samples confirm a number if they differ from it by no more than the number, divided by this.
pub const COUNT_SAMPLED_PART: u64 = 24;

/// They wait for a flush if no more than the bytes, divided by this, are missing. Too high a number splits a tablet.
pub const COUNT_UNFLUSHED_PART: u64 = 4;

/// Two counts agree if they differ by less than the rows, divided by this.
pub const COUNT_STEADY_PART: u64 = 64;

/// A tablet that is not written, or has messages or points, is looked through at most so often for what has
/// expired.
pub const GC_EXPIRED_EVERY_MS: u64 = 600_000;

/// Versions looked at in one step of a garbage pass, after which it pauses.
pub const GC_STEP_VERSIONS: usize = 10_000;

/// Pause between two steps of a garbage pass: it takes a small share of one core.
pub const GC_STEP_PAUSE: Duration = Duration::from_millis(20);

/// Cores for each sequencer. Its apply thread needs one of them, and the connections of its writes need the rest.
pub const CORES_PER_SEQUENCER: usize = 4;

/// Sequencers by default. So many order more writes than the log and the memtable take.
pub const SEQUENCERS_DEFAULT_MAX: usize = 8;

/// Requests that wait for one sequencer; past it they are refused with a retry hint.
pub const REQUESTS_WAITING_MAX: usize = 16 * 1024;

/// Requests that one sequencer has taken and not answered; past it no more are taken.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 64 * 1024;

/// Inputs that the sequencer takes between two looks at the log: some milliseconds of work.
pub const SEQUENCER_TAKE_MAX: usize = 8 * 1024;

/// Bytes of a group past which it takes no more requests, if the budget of memory allows so many. One
/// fsync of this much takes tens of milliseconds on an ordinary disk.
pub const GROUP_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Tablets with news in one round of a sequencer from which on it tells copies less often what is safe.
pub const CROWD_TABLETS: usize = 32;

/// How long that lasts after such a round, in milliseconds.
pub const CROWD_MS: u64 = 1_000;

/// How long requests wait for the successor of a tablet, in milliseconds: longer than it
/// takes unless something is wrong.
pub const SUCCESSOR_WAIT_MS: u64 = 200;

/// How often they look.
pub const SUCCESSOR_LOOK_EVERY: Duration = Duration::from_millis(1);

/// Probes that a sequencer keeps for copies that it does not have yet. The copies may come soon, and a leader
/// would repeat its probe only after a while.
pub const EARLY_PROBES_MAX: usize = 4 * 1024;

/// How long they are kept, in milliseconds.
pub const EARLY_PROBES_MS: u64 = 1_000;

/// Steps of cores that a thread runs itself, where it would otherwise wake the sequencer's thread. They take about
/// a tenth of a millisecond, in which that thread's other work waits.
pub const COURIER_STEPS_MAX: usize = 64;

/// Bytes of keys and values that are about as much work as one step.
pub const STEP_BYTES: usize = 1024;

/// How often tokens that left their window are dropped, in milliseconds.
pub const TOKENS_CHECK_MS: u64 = 10_000;

/// Longest timeout that a request may ask for, in milliseconds.
pub const REQUEST_TIMEOUT_MS_MAX: u64 = 10 * 60 * 1000;

/// Calls of one stream that wait for an answer; past it no further call is taken.
pub const PIPE_CALLS_WAITING: usize = 8 * 1024;

/// Writes of a frame that the sequencer takes together: as many as a frame of the client library has. The
/// sequencer works on those of a longer frame while the rest is checked.
pub const PIPE_WRITES_TOGETHER: usize = 128;

/// Bytes at which they go to the sequencer, so that a group stays near its bound.
pub const PIPE_WRITES_BYTES: usize = 64 * 1024;

/// Bytes of long answers that wait for a slow client, in units of [`PIPE_UNIT_BYTES`]: some of the
/// longest rows.
pub const PIPE_UNITS_WAITING: u32 = 8 * 1024;

/// See [`PIPE_UNITS_WAITING`].
pub const PIPE_UNIT_BYTES: usize = 4 * 1024;

/// Calls after which no answer waits for those of the next frame.
pub const PIPE_CALLS_WORTH_A_FRAME: usize = 16;

/// Answers with which a frame leaves at once.
pub const PIPE_ANSWERS_PER_FRAME: usize = 1_024;

/// Bytes at which it does: the client reads them while the server answers the next calls. A longer frame would not
/// stay in the processor's caches, and its memory would come from the system each time.
pub const PIPE_FRAME_BYTES: usize = 96 * 1024;

/// Reads that wait for files at once: enough for any disk. Other work needs such threads, too.
pub const FILE_READS_AT_ONCE: usize = 64;

/// Rows in one page of a scan.
pub const SCAN_PAGE_ROWS: usize = 1_000;

/// Bytes of keys and values in one page of a scan, but for its last row.
pub const SCAN_PAGE_BYTES: usize = 512 * 1024;

/// Stored versions that a page looks at: in a field of tombstones that takes some tens of milliseconds.
pub const SCAN_PAGE_WORK: usize = 50_000;

/// Bytes of keys and values in a page that is an answer in a frame, but for its last row: other answers
/// share the frame.
pub const FRAME_PAGE_BYTES: usize = 256 * 1024;

/// Stored versions that such a page looks at: in less than a millisecond, as the gets of a full frame.
pub const FRAME_PAGE_WORK: usize = 1_000;

/// Stored versions at which the scans of one frame have looked enough in the task that reads it: the
/// other calls of the stream wait meanwhile.
pub const FRAME_VERSIONS: usize = 2_000;

/// Pages that wait for a slow client.
pub const SCAN_PAGES_WAITING: usize = 2;

/// How long a scan waits for its client to read a page. A scan holds
/// old versions; a client that comes back later continues with its resume token.
pub const SCAN_CLIENT_PATIENCE: Duration = Duration::from_secs(60);

/// Largest gRPC message that is taken from clients and from other servers, and sent.
pub const MESSAGE_BYTES_MAX: usize = ebla_proto::message::REQUEST_BYTES_MAX;

/// Bytes of rows applied in one batch while the log is replayed at start.
pub const REPLAY_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Sets and adds are refused when less than this share of the disk (one in n) is free ...
pub const DISK_FREE_SHARE_FOR_SETS: u64 = 12;
/// ... or less than this many bytes, whichever is smaller.
pub const DISK_FREE_BYTES_FOR_SETS: u64 = 512 * 1024 * 1024;

/// Every write is refused when less than this share of the disk (one in n) is free ...
pub const DISK_FREE_SHARE_FOR_WRITES: u64 = 20;
/// ... or less than this many bytes, whichever is smaller.
pub const DISK_FREE_BYTES_FOR_WRITES: u64 = 128 * 1024 * 1024;

/// How often the disk's fill is read.
pub const DISK_GAUGE_PACE: Duration = Duration::from_secs(1);

/// Longest wait for a master to answer while a session is opened.
pub const MASTER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Silence of a master after which its connection is probed; the answer may take as long as a connection.
pub const MASTER_PING_EVERY: Duration = Duration::from_secs(1);

/// Head start of each master over the next in the search for the leader: a healthy one answers within.
pub const MASTER_STAGGER: Duration = Duration::from_millis(200);

/// How long a master may take to open a watch of the map: a healthy one does so at once.
pub const MAP_WATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often other tablet servers are asked for the map while no master tells it.
pub const MAP_ASKED_EVERY: Duration = Duration::from_secs(1);

/// Tablet servers that are asked for it each time.
pub const MAP_ASKED_SERVERS: usize = 3;

/// How long one of them may take.
pub const MAP_ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long orders of the masters may wait until the metadata behind them is written down.
pub const JOURNAL_PATIENCE: Duration = Duration::from_millis(200);

/// Messages that this server takes early while an order waits for that: as many as a master lets wait.
pub const ORDERS_EARLY_MAX: usize = 256;

/// Pause before a master is asked again for metadata, unless the next session begins earlier.
pub const JOURNAL_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Bytes of commands behind the metadata, above which a server asks for all of it again.
pub const JOURNAL_GROWTH_BYTES: u64 = 16 * 1024 * 1024;

/// Pause before another master is tried.
pub const MASTER_RETRY_PAUSE: Duration = Duration::from_millis(150);

/// How long a server that has just started waits for the masters' word before it says that there is none.
pub const MASTERS_HEARD_WITHIN: Duration = Duration::from_secs(5);

/// Longest wait for what is in flight when the server stops.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How often an embedded server that has ended checks whether its tasks still use its files.
pub const CLOSE_LOOK_EVERY: Duration = Duration::from_millis(1);

/// Epochs that a copy's record lists: as many as copies tell each other. Older ones are of
/// no use once their entries are purged.
pub const EPOCHS_KEPT: usize = ebla_kernel::limits::HELLO_EPOCHS_MAX;

/// How often a server tells its master about itself until the master says otherwise.
pub const HEARTBEAT_DEFAULT: Duration = Duration::from_millis(500);

/// Messages to a master that wait for a slow stream.
pub const SESSION_MESSAGES_WAITING: usize = 64;

/// Share, one nth, of the load at which a tablet is split, from which on it is sampled ...
pub const LOAD_SAMPLE_FROM: u64 = 2;

/// ... and below which it is no longer.
pub const LOAD_SAMPLE_UNTIL: u64 = 4;

/// Busy tablets of one server that are sampled at the same time, up to 100 KiB each. No server does
/// so much that more were busy by any sensible measure.
pub const LOAD_SAMPLERS_MAX: usize = 256;

/// Shortest time of one window of a sample. A decision uses two of them, and a tablet must have been busy for
/// about thirty seconds before it is split.
pub const LOAD_WINDOW: Duration = Duration::from_secs(10);

/// Of how many requests a watcher of a busy server, or the sampler of a busy tablet, looks at one.
pub(crate) const HEAT_SAMPLE_EVERY: u64 = 16;

/// Looks of the janitor over which a tablet's rate is averaged, at most one a second: a pause of a second
/// does not end its sample.
pub(crate) const LOAD_RATE_LOOKS: u64 = 8;

/// Bytes of a key that a sample keeps: all of them, because only a whole key names a busy series. Only busy
/// tablets have a sample.
pub const LOAD_SAMPLE_KEY_BYTES_MAX: usize = ebla_kernel::limits::KEY_BYTES_MAX;

/// Connections that have said what they are, and that their runtime has not taken yet.
pub const CONNECTIONS_AT_THE_DOOR_MAX: usize = 1_024;

/// How long a new connection may say nothing: a client speaks first.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a ticket for a line counts. Its client connects at once.
pub(crate) const LINE_TICKET_TIME: Duration = Duration::from_secs(10);

/// Tickets for lines that count at once: as many clients may come back after a restart. A client whose ticket
/// no longer counts keeps its stream.
pub(crate) const LINE_TICKETS_MAX: usize = 1_024;

/// How often an idle connection is asked whether it still lives.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Tablets named in one message to a master.
pub const REPORTS_PER_MESSAGE: usize = 20_000;

/// Largest message from a master: the whole map of a large cluster.
pub const MASTER_MESSAGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes of the loss ledger; past it its oldest records are dropped. It is for people, who
/// look at it after a failover, not for ever.
pub const LEDGER_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of one entry of the loss ledger: the largest batch and its framing.
pub const LEDGER_ENTRY_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// Longest text in the receipt of an offline replica: the message of a refusal.
pub const RECEIPT_TEXT_BYTES_MAX: usize = 400;

/// Longest receipt: 1,000 refusals, whose messages JSON escapes to six times their length.
pub const RECEIPT_BYTES_MAX: usize = 1_000 * (6 * RECEIPT_TEXT_BYTES_MAX + 100);

/// Its longest TTL: two years.
pub const RECEIPT_TTL_MS_MAX: u64 = 732 * 24 * 60 * 60 * 1_000;

/// Bytes of entries that one tablet keeps in memory after they are durable, so that a copy
/// that lags a little is not served from the disk.
pub const TAIL_BYTES_PER_TABLET: usize = 256 * 1024;

/// Bytes of such entries of all tablets together; past it durable ones go at once.
pub const TAIL_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How often the server drops entries from memory that no copy has asked for, in milliseconds.
pub const TAIL_SWEEP_MS: u64 = 1_000;

/// Bytes of rows that wait for other copies and are kept in memory; past it they are read
/// again from the log.
pub const HELD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Groups that the apply thread joins into one batch of the store.
pub const APPLY_JOINED_MAX: usize = 256;

/// Durable groups that wait for the apply thread. It sleeps while nothing of them may be applied.
pub const GROUPS_DURABLE_MAX: usize = 64;

/// Bytes of a group for which it may sleep: few megabytes of all such groups together.
pub const HELD_ASLEEP_BYTES_MAX: usize = 64 * 1024;

// One round takes all of them, so a cut of the log finds every group for which it waits.
const _: () = assert!(GROUPS_DURABLE_MAX < APPLY_JOINED_MAX);

/// How long the server waits before it repeats a write that a full disk has refused: the data store looks
/// every five seconds whether the disk has space.
pub const DISK_FULL_PAUSE: Duration = Duration::from_secs(2);

/// How long the masters' orders wait for rows of removed copies on their way to the disk. Masters suspect a
/// server after ten seconds of silence.
pub const REMOVAL_PATIENCE: Duration = Duration::from_secs(1);

/// How often a log asks how full the disk is, unless it has written much since.
pub const DISK_READ_EVERY: Duration = Duration::from_millis(100);

/// Bytes of keys and values after which it asks at once: little beside any reserve.
pub const DISK_READ_BYTES: u64 = 256 * 1024;

/// Exact versions that an undo removes in one batch.
pub const UNDO_BATCH_VERSIONS: usize = 10_000;

/// Bytes of entries in one frame to another server, but for its last message: a frame takes
/// some milliseconds of an ordinary network, so that small messages are not held up.
pub const FRAME_BYTES: usize = 1024 * 1024;

// A full frame, and in its last message many entries and the longest one.
const _: () = assert!(2 * FRAME_BYTES + ENTRY_BYTES_MAX < MESSAGE_BYTES_MAX);

/// Messages in one frame.
pub const FRAME_MESSAGES_MAX: usize = 4_096;

/// Frames to another server that wait in its connection.
pub const FRAMES_WAITING: usize = 2;

/// Messages that wait for a slow server. There is one stream of entries per tablet and copy
/// and few small messages beside it; more means that the connection is of no use.
pub const MESSAGES_WAITING_MAX: usize = 200_000;

/// Bytes of entries from other servers that are taken and not durable yet, if the budget of memory
/// allows so many; past it no frame is read, and the senders wait.
pub const REPLICATED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Least bytes that a frame counts for: its messages are not free either.
pub const FRAME_BYTES_COUNTED_MIN: usize = 1_024;

/// Pause before a connection to another server is tried again.
pub const PEER_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Longest wait for another server to greet.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the server checks whether others are silent.
pub const SILENCE_LOOK_EVERY: Duration = Duration::from_millis(100);

/// Age of the last completed sync, while one is under way, from which on nothing is promised:
/// a leader must not live on behind a disk that hangs.
pub const DISK_HANGS_AFTER_MS: u64 = 500;

/// The stretch of time whose shortest sync tells the speed of the disk, in milliseconds.
pub const SYNC_STRETCH_MS: u64 = 5_000;

/// How long the log is idle before the disk is tried with a small write.
pub const DISK_PROBE_IDLE: Duration = Duration::from_millis(250);

/// How long a read of a copy waits for what it must see before it is sent elsewhere.
pub const REPLICA_READ_PATIENCE: Duration = Duration::from_secs(1);

/// How often a waiting read of a copy looks again.
pub const REPLICA_READ_LOOK_EVERY: Duration = Duration::from_millis(3);

/// How long a handover may hold up writes before it is given up.
pub const TRANSFER_PATIENCE_MS: u64 = 2_000;

/// Longest wait for metadata to name other leaders when the server stops.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a server that stops looks whether others have taken over.
pub const HAND_OVER_LOOK_EVERY: Duration = Duration::from_millis(20);

/// Bytes per second at which copies are sent to servers that lack them: a third of what an
/// ordinary network or disk gives, so that clients keep the rest.
pub const BOOTSTRAP_BYTES_PER_S_DEFAULT: u64 = 50 * 1024 * 1024;

/// Largest message of a bootstrap: its first one has an entry and all range tombstones, of two tablets
/// that were merged if need be.
pub const BOOTSTRAP_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of versions in one part of a bootstrap, but for its last version: one file of the
/// store, held in memory while it is received and checked.
pub const BOOTSTRAP_PART_BYTES: usize = 32 * 1024 * 1024;

/// Largest part that is taken: one version more than a part holds.
pub const BOOTSTRAP_PART_BYTES_MAX: usize = 48 * 1024 * 1024;

/// Bytes in one chunk of a part, but for its last version: what is sent between two looks at the rate.
pub const BOOTSTRAP_CHUNK_BYTES: usize = 512 * 1024;

/// Chunks that wait for a slow receiver.
pub const BOOTSTRAP_CHUNKS_WAITING: usize = 4;

/// Copies that a server builds at once; each holds a part in memory.
pub const BOOTSTRAPS_IN_MAX: usize = 2;

/// Copies that a server sends at once; each holds a thread.
pub const BOOTSTRAPS_OUT_MAX: usize = 4;

/// How long old versions are kept for a copy whose stream broke.
pub const BOOTSTRAP_PIN_TTL: Duration = Duration::from_secs(60);

/// Bytes of tokens that come with a copy: those of the whole window of a busy server.
pub const BOOTSTRAP_TOKENS_BYTES_MAX: usize = 512 * 1024 * 1024;

/// Bytes of them in one message.
pub const BOOTSTRAP_TOKENS_CHUNK_BYTES: usize = 1024 * 1024;

/// Pause before a copy is asked for again.
pub const BOOTSTRAP_RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A longer one when its source has damaged rows: until another copy leads, each try reads them in vain.
pub const BOOTSTRAP_DAMAGED_PAUSE: Duration = Duration::from_secs(5);

/// How long a source may take until the next message of a stream.
pub const BOOTSTRAP_SILENCE: Duration = Duration::from_secs(30);

/// Up to so many bytes on disk a tablet is walked for its split points: well below a second.
pub const SPLIT_WALK_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Keys that are noted on such a walk; when there are more, every second one is forgotten.
pub const SPLIT_NOTES_MAX: usize = 8_192;

/// Bytes that may wait for one subscriber of rooms. Above it the server cuts the subscriber off, so that
/// memory stays bounded and other subscribers do not wait.
pub const SUBSCRIBER_BYTES_WAITING_MAX: usize = 8 * 1024 * 1024;

/// Messages in one frame to a subscriber, calls in one between servers, answers in one to a
/// publisher: enough to spread the cost of a frame.
pub const ROOM_FRAME_ITEMS_MAX: usize = 1_024;

/// Bytes at which such a frame is full.
pub const ROOM_FRAME_BYTES_MAX: usize = 256 * 1024;

/// Bytes of calls about rooms that may wait for one server, and of answers: above it callers are
/// told to come back.
pub const ROOM_CALLS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Calls about rooms to one server that wait for their answers.
pub const ROOM_CALLS_WAITING_MAX: usize = 262_144;

/// Subscriptions of one stream: a few hundred MiB would be needed to say what more of them missed.
pub const SUBSCRIPTIONS_PER_STREAM_DEFAULT: usize = 500_000;

/// Subscriptions of one server: some 200 bytes each.
pub const SUBSCRIPTIONS_PER_SERVER_DEFAULT: usize = 2_000_000;

/// Names in one request of a subscriber.
pub const ROOMS_PER_REQUEST_MAX: usize = 10_000;

/// Rooms that are left under one lock: messages wait meanwhile.
pub const ROOMS_PER_LOCK: usize = 1_000;

/// How long a subscriber waits for the bits of its rooms until it is told, in milliseconds: as
/// long as any request.
pub const ROOM_JOIN_TIMEOUT_MS: u64 = ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT;

/// How often the server looks for waiters past their deadline, in milliseconds.
pub const ROOM_JOINS_LOOK_MS: u64 = 500;

/// Bits in one call to a leader, which makes one write of them: one log entry of some hundred KiB.
pub const ROOM_BITS_PER_CALL: usize = 1_000;

/// How long one write of bits may take: less than a bit is kept after its last subscriber, so
/// that none comes after the clear.
pub const ROOM_BITS_TIMEOUT_MS: u64 = 3_000;

/// Shortest pause between two looks at what is due of bits.
pub const ROOM_LOOK_PAUSE: Duration = Duration::from_millis(20);

/// A server that is silent for this long counts as down for messages and for `who`.
pub const ROOM_SILENCE: Duration = Duration::from_secs(3);

/// How often a server says something on a connection about rooms.
pub const ROOM_NUDGE_EVERY: Duration = Duration::from_secs(1);

/// Pause before a connection about rooms is tried again.
pub const ROOM_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// An unused connection about rooms is closed after this time.
pub const ROOM_LINK_IDLE: Duration = Duration::from_secs(60);

/// How long `who` waits for the servers.
pub const ROOM_WHO_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before a message whose room's row has no leader here is tried again.
pub const ROOM_LEADER_PAUSE: Duration = Duration::from_millis(25);

/// Messages that wait for a leader of their room's row; above it publishers are told to come back.
pub const ROOM_PUBLISHES_PARKED_MAX: usize = 65_536;

/// Rooms of which a leader remembers the last number given, per lock: of those used least lately
/// it keeps the greatest number only.
pub const ROOM_SEQS_PER_SHARD: usize = 4_096;

/// Locks among which the numbers are spread.
pub const ROOM_SEQ_SHARDS: usize = 64;

/// Rows that one step of a sweep checks for bits of runs that are over.
pub const ROOM_SWEEP_ROWS: usize = 10_000;

/// Pause between two steps of a sweep.
pub const ROOM_SWEEP_EVERY: Duration = Duration::from_secs(1);

/// Watches that a server serves at once; each costs some kilobytes and a message per second.
pub const WATCHES_MAX: usize = 10_000;

/// Bytes of entries that a watch reads at once, but for the last one.
pub const WATCH_READ_BYTES: usize = 512 * 1024;

/// Old versions of one row group that a watch holds to sort them by time. For more, it reads the group again.
pub const WATCH_SORTED_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of events in one message of a watch, but for the last one.
pub const WATCH_MESSAGE_BYTES: usize = 256 * 1024;

/// Events in one message of a watch.
pub const WATCH_MESSAGE_EVENTS: usize = 1_000;

/// Messages that wait for a slow consumer.
pub const WATCH_MESSAGES_WAITING: usize = 4;

/// How long a watch waits for its consumer to take a message before the server cuts it off. The consumer
/// continues with its token, from the log.
pub const WATCH_CONSUMER_PATIENCE: Duration = Duration::from_secs(10);

/// How often a watch says that it lives, and that it has missed nothing.
pub const WATCH_BEAT: Duration = Duration::from_secs(1);

/// How often a watch of a sealed tablet looks whether others have taken its place.
pub const WATCH_SEALED_LOOK: Duration = Duration::from_millis(10);

/// Pause of a watch that found nothing and has missed a call: its tablet moved just then.
pub const WATCH_LOOK_AGAIN: Duration = Duration::from_millis(1);

/// How long a watch may wait for what it begins with to be safe.
pub const WATCH_BEGIN_PATIENCE: Duration = Duration::from_secs(3);

/// Pages of rows and old versions that are read for watches at once: watches that begin must not
/// slow down other requests.
pub const WATCH_PAGES_AT_ONCE: usize = 4;

/// How often the server looks for tablets that begin to serve among those whose changes are published.
pub const PUBLISHED_LOOK_EVERY: Duration = Duration::from_millis(50);

/// Longest wait for the next change of a tablet before it is looked whether it still serves.
pub const PUBLISHED_PATIENCE: Duration = Duration::from_secs(1);

/// How long the server tries to publish a change while its room's row has no leader.
pub const PUBLISHED_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long an order of a master waits for the registration that the same master has taken: a start
/// after a crash may wait for its clock first.
pub const REGISTERED_WITHIN: Duration = Duration::from_secs(5);

/// How often such an order looks whether it has come.
pub const REGISTERED_LOOK_EVERY: Duration = Duration::from_millis(20);

/// Exports for backups that a server runs at once for one target; each holds a thread and two files on disk.
pub const BACKUP_EXPORTS_MAX: usize = 2;

/// Imports of restores that a server runs at once for one target; each holds a thread and a batch in memory.
pub const BACKUP_IMPORTS_MAX: usize = 2;

/// Bytes at which a file of a backup ends, with the row that it is at: large enough for targets
/// that count requests, small enough to be sent again, and to lie twice on the local disk.
pub const BACKUP_FILE_BYTES: u64 = 256 * 1024 * 1024;

/// With a rate, a file is what goes to the target in so many seconds ...
pub const BACKUP_FILE_SECONDS: u64 = 60;

/// ... but not smaller than this.
pub const BACKUP_FILE_BYTES_MIN: u64 = 64 * 1024;

/// How long an export or an import waits for the copy here to have everything that it must have,
/// before the coordinator is told to try elsewhere.
pub const BACKUP_CLOSE_PATIENCE: Duration = Duration::from_secs(20);

/// How often it looks meanwhile.
pub const BACKUP_LOOK_EVERY: Duration = Duration::from_millis(10);

/// Versions between two looks at the time and at whether the caller still waits: well below a
/// millisecond of work ...
pub const BACKUP_VERSIONS_PER_LOOK: usize = 128;

/// ... of which a large one counts for as many as it holds so many bytes.
pub const BACKUP_BYTES_PER_VERSION: usize = 8 * 1024;

/// Answers that wait for a slow coordinator; the last one waits for space, others are left out.
pub const BACKUP_ANSWERS_WAITING: usize = 4;

/// How often a coordinator is told how far an export or an import is.
pub const BACKUP_SAY_EVERY: Duration = Duration::from_secs(1);

/// How often the master keys are read again while some table waits for one.
pub const KEYS_RETRY_EVERY: Duration = Duration::from_secs(5);
