//! Every bound of the client, each with its reason.

use ebla_kernel::transaction::limits::{CHECKS_BYTES_MAX, LOCK_RENEW_MS};
use std::time::Duration;

/// Deadline of a request when the caller gives none.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_millis(ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT);

/// How long a dead address may hold up a connection attempt; a live one answers in a
/// fraction of it, and the deadline leaves space to try others.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a write is tried again while too few copies are in sync for its level: longer than a
/// copy that died stays in the in-sync set. If it lasts, the caller wants to know before the
/// deadline.
pub const COPIES_PATIENCE: Duration = Duration::from_secs(4);

/// How long one source of routes may take before the next is asked.
pub const ROUTE_FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Head start of each source of routes over the next: a live one answers within, a dead machine never.
pub const ROUTE_STAGGER: Duration = Duration::from_millis(250);

/// Sources with contact to the masters that are asked when the first knows nothing new: of so many
/// masters one is not cut off from the majority.
pub const ROUTE_OPINIONS: usize = 2;

/// Sources without such contact of which the newest map is taken, while no other answers.
pub const ROUTE_OLD_OPINIONS: usize = 4;

/// Silence of a call after which the client looks whether another server leads the tablet by now: a
/// machine that has vanished says nothing.
pub const CALL_DOUBTED_AFTER: Duration = Duration::from_millis(700);

/// Pause between two such looks.
pub const CALL_LOOK_EVERY: Duration = Duration::from_millis(250);

/// Least time between two questions for news of a table's routes while calls are silent.
pub const ROUTE_NEWS_EVERY: Duration = Duration::from_millis(500);

/// Age of a table's route at which it begins to be watched: a short-lived client, such as
/// one command of the command line, never pays for a stream.
pub const ROUTE_WATCH_AFTER: Duration = Duration::from_millis(500);

/// Most tables whose routes are kept and watched. Above it the client still fetches routes, and drops those
/// of the table that was used longest ago.
pub const TABLES_CACHED_MAX: usize = 1_024;

/// Silence after which a connection is probed, and silence of the probe after which the
/// connection counts as lost. Together they bound how long a frozen server holds its calls.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// See [`KEEP_ALIVE_INTERVAL`].
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a copy may be silent before another one is asked that takes the same reads and writes: longer
/// than a server waits for other copies.
pub const COPY_SILENCE_MAX: Duration = Duration::from_millis(1_500);

/// Copies whose connections open within so much of each other count as near as one another: machines of one
/// place differ by less, and places by more.
pub const NEAR: Duration = Duration::from_millis(10);

/// How long the first call to a tablet waits for copies that may be nearer than the one that answered first.
pub const NEAREST_PATIENCE: Duration = Duration::from_millis(20);

/// How soon the client looks again for a copy that did not answer. The pause doubles each time.
pub const AWAY_PAUSE_FIRST: Duration = Duration::from_millis(200);
/// See [`AWAY_PAUSE_FIRST`].
pub const AWAY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A copy that was there for so long counts as good again: the next pause is short.
pub const AWAY_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// Rows that one write deletes of a range where every copy takes writes: half of what a copy deletes at
/// once, since others may add rows meanwhile.
pub const DELETE_STEP_ROWS: u64 = 500;

/// How long one copy may take over a read that the leader can answer as well.
pub const COPY_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a copy may take before a second one gets the same read: far more than a disk or a close needs.
pub(crate) const HEDGE_READ_AFTER: Duration = Duration::from_millis(50);

/// Reads that earn one hedge or probe, so that a busy cluster gets only 4 % more requests.
pub(crate) const READS_PER_HEDGE: u32 = 25;

/// Most hedges that a client saves up. With them, any 1,000 reads cause at most 5 % more requests.
pub(crate) const HEDGES_SAVED_MAX: u32 = 10;

/// The pause between probes of a slow server. After a single stall it soon gets reads again.
pub(crate) const SLOW_PROBE_EVERY: Duration = Duration::from_millis(100);

/// A slow server that was not asked for so long may have left the cluster.
pub(crate) const SLOW_FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// How long a server may take to answer after it has watched its requests.
pub const HEAT_SLACK: Duration = Duration::from_secs(2);

/// Ranges of keys in a slot of the history of all servers together. Some MiB of them come at once, however
/// many servers there are.
pub const HEAT_RANGES_MAX: usize = 1_000;

/// How long one server may take to send the last lines of its audit log before it counts as unreachable.
pub const AUDIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the leading master may take to name all servers, each of which is to be asked. Then others name
/// those that they know.
pub const AUDIT_MASTERS_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause before a server is asked again that has stopped sending its audit log: a restart takes some seconds.
pub const AUDIT_AGAIN_EVERY: Duration = Duration::from_millis(500);

/// Lines that such a server sends first, the last known one among them: as many as servers give.
pub const AUDIT_AGAIN_LINES: u32 = 10_000;

/// How long one server may take to list its loss ledger before it counts as unreachable.
pub const LEDGER_TIMEOUT: Duration = Duration::from_secs(5);

/// Records of a loss ledger that one call asks for: about a megabyte, which arrives well within
/// [`LEDGER_TIMEOUT`].
pub const LOST_RECORDS_PER_CALL: u32 = 10_000;

/// How long a transfer of leadership may take: the masters themselves give up before.
pub const TRANSFER_LEADER_TIMEOUT: Duration = Duration::from_secs(20);

/// How long tablets may take to serve that continue without some of their copies: the masters themselves
/// give up before.
pub const RECOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// Most calls of one frame. Frames of 32 to 64 calls already spread the cost of a message;
/// larger ones only add memory.
pub const FRAME_CALLS_MAX: usize = 128;

/// Bytes of a get that needs no memory of its own. Most gets take a few bytes beside their table and key.
pub(crate) const GET_INLINE_BYTES: usize = 72;

/// The same for an edit. It has no hash of its key, and uses that space.
pub(crate) const EDIT_INLINE_BYTES: usize = GET_INLINE_BYTES + 8;

/// Operations in a batch that joins writes of several callers: far more would gain little, and a write
/// waits for its whole batch.
pub const WRITES_JOINED_MAX: usize = 128;

/// Bytes of such a batch. The way through the servers costs little beside larger rows.
pub const WRITES_JOINED_BYTES_MAX: usize = 128 * 1024;

/// How long a write waits at most for company. Where answers take long, this adds little to them.
pub const WRITE_HELD_MAX: Duration = Duration::from_millis(10);

/// Writes whose deadlines differ by more wait for different times, and join no common batch. Nor do writes with
/// little time left, if theirs differ by more than a tenth of it.
pub const WRITES_JOINED_TIMEOUT_MS: u64 = 100;

/// Bytes at which a frame is full. One call may be larger and then travels alone.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Largest message that the client takes or sends: a frame that is nearly full plus one
/// batch at the limit of the data model, several times over for a server's answers.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Longest request that is sent: what a server takes, less the framing of a call.
pub const REQUEST_BYTES_MAX: usize = ebla_proto::message::REQUEST_BYTES_MAX - 1_024;

/// Calls for which the queue of one server keeps its memory once it is empty. A burst may fill it with as
/// many as [`PIPE_UNITS_MAX`] allows.
pub const PIPE_QUEUE_CALLS_MAX: usize = 1_024;

/// When the alarm of a busy pipe wakes all of its callers. It must come before [`CALL_DOUBTED_AFTER`], and callers with
/// a shorter deadline may not be able to use it.
pub(crate) const PIPE_ALARM_AFTER: Duration = Duration::from_millis(250);

/// Calls with timers of their own after which a pipe sets its alarm: that wakes a task twice.
pub(crate) const PIPE_CALLS_WORTH_AN_ALARM: usize = 16;

/// After a frame of so many bytes a line lets its callers run. They then find their rows in the processor's caches, and
/// the next frame takes the memory that they free.
pub(crate) const LONG_FRAME_BYTES: usize = 64 * 1024;

/// Capacity for calls in flight to one server, in units of [`PIPE_UNIT_BYTES`]. A call takes one
/// unit and one more per unit of its size: at most 64 Ki small calls or 64 MiB. Above it
/// callers wait, which is the back-pressure.
pub const PIPE_UNITS_MAX: usize = 64 * 1024;

/// See [`PIPE_UNITS_MAX`].
pub const PIPE_UNIT_BYTES: usize = 1_024;

/// Age of the stream to a server at which a line is opened, which takes the next calls: a short-lived client,
/// such as one command of the command line, never pays for a second connection.
pub const LINE_AFTER: Duration = Duration::from_millis(100);

/// Polls of a line in a row, before other tasks run. One that wakes itself again and again wants to yield.
pub(crate) const LINE_POLLS_MAX: usize = 3;

/// How long it may take to open a line. No call waits for that.
pub const LINE_OPENING_MAX: Duration = Duration::from_secs(5);

/// Flow control windows of a connection: one large value must not need many round trips.
pub const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// See [`STREAM_WINDOW_BYTES`].
pub const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// Streams of scans or watches on a connection that the callers of a gateway share. Its window is the sum of theirs, so
/// unread streams hold up no others. HTTP/2 allows less than 2 GiB.
pub(crate) const POOL_STREAMS_MAX: u32 = 500;

/// How often a user of a gateway asks for the routes that it has used since. It forgets the others.
pub(crate) const USER_ROUTE_POLL: Duration = Duration::from_secs(1);

/// How long a tablet server may take to check the token of such a user. Then the masters are asked.
pub(crate) const USER_CHECK_PATIENCE: Duration = Duration::from_secs(1);

/// Fetches of routes that these users run at once. When all reconnect, only so many receive a large map.
pub(crate) const USER_ROUTE_FETCHES_MAX: usize = 16;

/// Bytes of room names that such a user may have in unanswered requests. A server does not read the requests of a
/// throttled user, and [`POOL_STREAMS_MAX`] of them must not fill the window of their connection.
pub(crate) const USER_ROOM_CREDIT_BYTES: usize = 64 << 10;

/// How long the users of a gateway rely on what one of them has found out about the cluster.
pub(crate) const USER_FINDING_LASTS: Duration = Duration::from_secs(10);

/// Lines of all callers of a gateway. Each takes a file descriptor at both ends.
pub(crate) const POOL_LINES_MAX: usize = 512;

/// A caller of a gateway gets a line when it makes so many calls within [`POOL_LINE_LOOK_EVERY`].
pub(crate) const POOL_CALLS_WORTH_A_LINE: u64 = 8;
/// See [`POOL_CALLS_WORTH_A_LINE`].
pub(crate) const POOL_LINE_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Its pipe closes after so long without a call, or twice as long. Opening another one costs no round trip.
pub(crate) const POOL_PIPE_IDLE: Duration = Duration::from_secs(5);

/// A pipe with fewer calls than [`POOL_CALLS_WORTH_A_LINE`] closes sooner. Each replica that connects opens one.
pub(crate) const POOL_NEW_PIPE_IDLE: Duration = Duration::from_millis(100);

/// Flow control window of a subscriber: one that does not read holds so much of the window of the
/// connection that it shares with others, and many of them must not fill that.
pub const ROOM_STREAM_WINDOW_BYTES: u32 = 256 * 1024;

/// Users of the first connection for scans, whose streams have [`STREAM_WINDOW_BYTES`]. An open scan counts twice.
pub(crate) const FIRST_SCANS_MAX: usize = 128;

/// Flow control window of each further scan. So many fill the network together, and unread ones keep little memory.
pub(crate) const FURTHER_SCAN_WINDOW_BYTES: u32 = 256 * 1024;

/// Pages of one tablet that a scan reads ahead of its caller.
pub const SCAN_PAGES_AHEAD: usize = 2;

/// How often a scan of a `crdt` table begins again without getting further. Each time it reads all earlier rows.
pub(crate) const SCAN_RESTARTS_MAX: u32 = 3;

/// Tablets that a scan without limit has open at once: the one it delivers and the next
/// ones, so that many small tablets do not cost a round trip each.
pub const SCAN_TABLETS_OPEN: usize = 4;

/// Limit up to which a scan over several tablets is expected to end with its first page. A server
/// brings about so many rows of a kilobyte in an answer.
pub const SHORT_SCAN_ROWS: u64 = 256;

/// How long a scan over tablets of several leaders waits for the clock of one. It is the greatest clock offset: by
/// then the other clocks have passed every write that a silent leader had acknowledged.
pub const LEADER_TIME_PATIENCE: Duration = Duration::from_millis(ebla_kernel::limits::CLOCK_OFFSET_MS_MAX);

/// How long a snapshot waits for the clock of a server that was silent before. A dead one must not delay each of them.
pub const SILENT_CLOCK_PATIENCE: Duration = Duration::from_millis(20);

/// Tablets that a scan which only counts has open at once; it holds no rows.
pub const COUNT_TABLETS_OPEN: usize = 16;

/// Parts of one split batch, or tablets of one delete range, that are written at once.
pub const PARTS_IN_FLIGHT: usize = 32;

/// Bytes of points in one batch, as they are sent: a frame takes them, and others of the same tablet go at
/// the same time.
pub const POINTS_BATCH_BYTES: usize = 768 * 1024;

/// Runs of points in one batch: as many as a server puts into its log quickly.
pub const POINTS_BATCH_RUNS: usize = 2_000;

/// First and longest pause between two tries; the true pause is drawn evenly below it.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// See [`BACKOFF_FIRST`].
pub const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Longest timeout of a request that outwaits rate limits. A debt of bytes lasts up to a minute, and the receipt of a
/// Redis command must outlast its retries.
pub(crate) const THROTTLED_TIMEOUT_MAX: Duration = Duration::from_secs(70);

/// Time that a try after `OVERLOADED` must have left. With less, a refusal could become an unknown outcome.
pub const OVERLOADED_TRY_MIN: Duration = Duration::from_millis(100);

/// How long a lost stream of routes waits at most before it is opened again: servers serve
/// from their cached map meanwhile, and a wrong route corrects itself.
pub const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// How long the creation of a table may take: thousands of tablets are placed, appointed
/// and served before it returns.
pub const CREATE_TABLE_TIMEOUT: Duration = Duration::from_secs(120);

/// How long one master may take over a question before another is asked: a frozen one must
/// not use up the deadline.
pub const ADMIN_READ_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a split may take on the master until its children serve.
pub const SPLIT_TIMEOUT: Duration = Duration::from_secs(25);

/// How long a tablet server may look for split points.
pub const SUGGEST_SPLIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a job that is waited for is looked at.
pub const JOB_POLL: Duration = Duration::from_millis(100);

/// How much sooner than its caller a server gives up a message or a request: a round trip between regions.
pub(crate) const ROOM_ANSWER_MARGIN: Duration = Duration::from_millis(200);

/// Rooms in one request of a subscriber: the longest names fit a message.
pub const ROOMS_PER_REQUEST: usize = 1_000;

/// Requests of a subscriber that wait to be sent.
pub const SUBSCRIBE_REQUESTS_WAITING: usize = 4;

/// Messages of a publisher that wait for a frame.
pub const PUBLISH_QUEUE_MAX: usize = 4_096;

/// Leaders of rooms to which a publisher has a stream of its own. With more, its frames would be small.
pub(crate) const PUBLISH_LEADERS_MAX: usize = 8;

/// How long a new publisher waits for those streams.
pub(crate) const PUBLISH_LEADER_PATIENCE: Duration = Duration::from_millis(250);

/// Messages of one frame of a publisher.
pub const PUBLISH_CALLS_MAX: usize = 512;

/// Messages of changes that wait for a slow caller; behind them the servers wait, and cut the
/// watch off when that lasts.
pub const WATCH_MESSAGES_AHEAD: usize = 16;

/// Tablets that one watch opens at once. Each may wait for a log write, and concurrent ones share its sync.
pub(crate) const WATCH_OPENS_AT_ONCE: usize = 64;

/// Silence after which a stream of changes counts as lost: a server says once a second that it
/// lives.
pub const WATCH_SILENCE: Duration = Duration::from_secs(5);

/// The same for a quiet commit watch, which gets a message every 30 s. Probes of the connection find a frozen server.
pub(crate) const QUIET_WATCH_SILENCE: Duration = Duration::from_secs(45);

/// Shortest time between two resolved timestamps of a watch: each tablet gives one a second.
pub const WATCH_RESOLVED_EVERY: Duration = Duration::from_millis(900);

/// How long a master may take to look at a target and to begin a backup or a restore.
pub const BACKUP_TIMEOUT: Duration = Duration::from_secs(65);

/// Lost rows that are written again at once: as many as keep a few tablets busy.
pub const REPLAYS_IN_FLIGHT: usize = 64;

/// Lost messages that are appended again in one batch: a server syncs it quickly.
pub const REPLAY_BATCH_MESSAGES: usize = 1_000;

/// Bytes of such a batch: a quarter of what one may have, since a message alone may have half of that.
pub const REPLAY_BATCH_BYTES: usize = 4 << 20;

/// How long a process may take to send its metrics and log lines: some megabytes.
pub const INSPECT_TIMEOUT: Duration = Duration::from_secs(20);

/// How much longer than its time a profile may take: the names of all functions are looked up then.
pub const PROFILE_SLACK: Duration = Duration::from_secs(60);

/// Messages of a log that are read ahead of their reader.
pub const LOG_MESSAGES_AHEAD: usize = 256;

/// Requests of a consumer that wait for its connection.
pub const CONSUMER_REQUESTS_AHEAD: usize = 64;

/// How often a consumer says that it lives: servers take one for gone after 30 seconds of silence.
pub const CONSUMER_BEAT: Duration = Duration::from_secs(10);

/// How long a change of a definition waits for tablet servers to know it. One that takes longer is probably down.
pub(crate) const DEFINITION_SPREADS_WITHIN: Duration = Duration::from_secs(3);

/// How often it asks them. A master's push takes about as long.
pub(crate) const DEFINITION_LOOK_EVERY: Duration = Duration::from_millis(5);

/// Longest output of a fragment, and longest message of a worker. Decoded rows can be larger than stored ones.
pub const FRAGMENT_OUTPUT_BYTES_MAX: usize = 128 << 20;

/// How long a worker waits for one master. The others must hear from it again before they forget it.
pub const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

/// After so long, a call without effect also goes to the next worker or server.
pub(crate) const HEDGE_AFTER: Duration = Duration::from_secs(1);

/// How long a worker may take past the deadline, so that its own error arrives.
pub(crate) const WORKER_GRACE: Duration = Duration::from_secs(1);

/// How long searches use a list of workers.
pub(crate) const WORKERS_KEPT: Duration = Duration::from_secs(3);

/// How long a granted right counts at a worker. A revoked token sees counts for so long.
pub(crate) const RIGHTS_KEPT: Duration = Duration::from_millis(100);

/// Granted rights that a client remembers.
pub(crate) const RIGHTS_KEPT_MAX: usize = 64;

/// Runs of a transaction before it takes locks. One conflict may be chance, and a second one means contention.
pub(crate) const OPTIMISTIC_RUNS: u32 = 2;

/// Keys of a read set before its spans are joined. The rest of the limit is left to checks.
pub(crate) const READ_SET_BYTES_MAX: usize = CHECKS_BYTES_MAX / 2;

/// How often row locks are renewed. A renewal or an unlock may take as long.
pub(crate) const LOCK_RENEW_EVERY: Duration = Duration::from_millis(LOCK_RENEW_MS);

/// Spans in one call for locks. With the longest keys they still fit into 4 MiB.
pub(crate) const LOCK_CALL_SPANS_MAX: usize = 500;

/// Concurrent gets of locked rows that did not fit into the answer. So many share a frame.
pub(crate) const LOCKED_ROW_READS: usize = 64;

/// Rows that a scan may read in place of each such get. That still takes less time.
pub(crate) const SCANNED_PER_LOCKED_ROW: u64 = 4;

/// A commit leaves one part in this many of its timeout for the answer, so that `LOCKED` does not arrive too late.
pub(crate) const COMMIT_ANSWER_SHARE: u64 = 10;

/// How long a read runs before it pins its timestamp, at least. A full table in memory keeps five times as much history.
pub(crate) const PIN_DELAY_MIN: Duration = Duration::from_millis(50);

/// The same at most, because the client's clock may be wrong.
pub(crate) const PIN_DELAY_MAX: Duration = Duration::from_secs(30);

/// How often a pin looks for new servers, and repeats a broken call. A server waits five times as long for that.
pub(crate) const PIN_INTERVAL: Duration = Duration::from_secs(1);

/// How long a page waits to hear that it is replicated. A leader answers within a quarter of this.
pub(crate) const POSITION_PATIENCE: Duration = Duration::from_secs(1);

/// How long a pin lasts without progress, so that a forgotten scan or cursor does not fill the disks.
pub(crate) const PIN_IDLE_MAX: Duration = Duration::from_secs(600);

/// Keys and ranges of one `get_many`: as many as a batch has operations.
pub const GET_MANY_SPANS_MAX: usize = 10_000;

/// The keys and values that it returns. They are all in memory at once.
pub const GET_MANY_BYTES_MAX: usize = 64 << 20;

/// The tablets, and the ranges, that it reads at once.
pub const GET_MANY_READS_AT_ONCE: usize = 64;

/// The keys of one of its calls. A server reads no more in one page.
pub const GET_MANY_KEYS_PER_CALL: usize = 256;

/// A revert writes a batch when it has so many rows, or the bytes below. Each row may take two operations.
pub const REVERT_BATCH_ROWS: usize = 500;

/// See [`REVERT_BATCH_ROWS`]. With a longest value on top, it still fits a batch.
pub const REVERT_BATCH_BYTES: usize = 1 << 20;

/// A revert restores an expiry through a time to live, which counts from the arrival of the write. So it takes two
/// expiries for the same if they differ by no more than this, and need not write the row again when it is repeated.
pub const REVERT_EXPIRY_SLACK_MS: u64 = 2_000;

/// How long a revert waits until a quota has noticed its deletes.
pub(crate) const REVERT_ROOM_WITHIN: Duration = Duration::from_secs(20);

/// The prefixes of one answer about usage. They are all in memory.
pub(crate) const USAGE_PREFIXES_MAX: usize = 100_000;

/// The parts of a snapshot. Each takes a few bisections at the servers.
pub(crate) const SNAPSHOT_PARTS_MAX: u32 = 1_024;

/// So many keys are candidates for each cut of a snapshot. A part then misses its size by about an eighth at most.
pub(crate) const CUTS_PER_PART: u32 = 8;

/// How long a snapshot lasts unless its caller says otherwise.
pub(crate) const SNAPSHOT_TTL: Duration = Duration::from_secs(60 * 60);

/// How often a named watch saves its position while it has changes. Each save is a write of the masters.
pub(crate) const BUSY_WATCH_SAVED_EVERY: Duration = Duration::from_secs(1);

/// The same without changes, so that it holds few old versions.
pub(crate) const IDLE_WATCH_SAVED_EVERY: Duration = Duration::from_secs(30);

/// How long a save may hold up its watch. Rows are served without the masters, so the watch goes on after that.
pub(crate) const WATCH_SAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The old values of a watch that are read at once. Each may have 8 MiB.
pub(crate) const OLD_VALUE_READS: usize = 32;

/// How long a lock lasts after its last renewal, unless its caller says otherwise.
pub(crate) const LOCK_TTL: Duration = Duration::from_secs(10);

/// The first waiter for a lock reads its row after a tenth of the time that it has waited, within these bounds.
pub(crate) const LOCK_POLL: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));
