//! Every bound of the HTTP server, each with its reason. Those of all gateways are in `ebla_gateway`.

use crate::operations::batch::BATCH_JSON_BYTES_MAX;
use ebla_kernel::limits::{ROOM_MESSAGE_BYTES_MAX, VALUE_BYTES_MAX};
use std::time::Duration;

/// Bytes of the address and the headers of a request. The token of a watch is among them when a browser
/// resumes its events, and it may name sixteen long keys.
pub const HEAD_BYTES_MAX: usize = 256 * 1024;

/// Fields behind the `?`: more than any address takes. Each is compared with all others, before it is known
/// who asks.
pub const QUERY_FIELDS_MAX: usize = 64;

/// How long a connection may take to send the head of its next request. Those that are idle are closed then.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a stop waits for requests in flight. Most take milliseconds, and the role still has to stop.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest that a stop waits for a streamed response. A short scan finishes, and events never would.
pub const STOP_STREAM_TIMEOUT: Duration = Duration::from_millis(100);

/// How long a scan stays pinned after a page. With the default retention, a pin makes its first call later than this.
pub const PAGE_PIN_LEASE: Duration = Duration::from_secs(25);

/// Scans of one account that are pinned between their pages. Each may keep a call open at every tablet server.
pub const PAGE_PINS_MAX: usize = 64;

/// A first page is pinned only below this number, because most callers never ask for a second one.
pub const FIRST_PAGE_PINS_MAX: usize = 16;

/// Scans of `crdt` tables that a process keeps open between their pages. Each has read some megabytes ahead.
pub const OPEN_SCANS_MAX: usize = 16;

/// A scan stays open after its first page only below this number.
pub const FIRST_OPEN_SCANS_MAX: usize = 8;

/// Longest body with one value.
pub const VALUE_BODY_BYTES_MAX: usize = VALUE_BYTES_MAX;

/// Longest body with a number.
pub const DELTA_BODY_BYTES_MAX: usize = 64;

/// Looks at a row for conditions that a server cannot check with the write. Each look but the first one means
/// that another client was faster.
pub const CONDITION_LOOKS_MAX: usize = 10;

/// Longest body with a batch or a transaction: the same as for a file of the command line.
pub const BATCH_BODY_BYTES_MAX: usize = BATCH_JSON_BYTES_MAX;

/// Longest body with a digest. It is in memory until it is verified, also if it is a file. No other body in
/// memory is longer.
pub const DIGEST_BODY_BYTES_MAX: usize = BATCH_BODY_BYTES_MAX;

/// Bytes by which a gzip stream may exceed twice its data. Encoders add far less, and a stream of empty
/// blocks would never reach the limit of its route.
pub const GZIP_OVERHEAD_BYTES_MAX: u64 = 1024 * 1024;

/// Longest body with an order to the cluster: a new table may name some hundred keys.
pub const ORDER_BODY_BYTES_MAX: usize = 1024 * 1024;

/// Bodies of all requests that are in memory at once. Long answers have as much.
pub const BODIES_BYTES_MAX: usize = 256 * 1024 * 1024;

/// How long a client may send nothing of the body that it has begun.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the body of a refused file is discarded, so that its sender can read the refusal. nginx takes as long.
pub const REFUSED_BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Pieces of a file that are read ahead of its rows, some ten KiB each.
pub const BODY_CHUNKS_AHEAD: usize = 16;

/// Files that are loaded at once: each takes a thread, of which the process has some hundred for everything.
pub const LOADS_MAX: usize = 8;

/// Least bytes of a file that a sender brings in so long a time, if another file needs its place: 35 KB per
/// second. So those that keep all places load something.
pub const LOAD_BYTES_MIN: usize = 1024 * 1024;

/// Streamed answers at once, such as scans and events: as many watches as one tablet server accepts.
pub const STREAMS_MAX: usize = 10_000;

/// Bytes of a scan or of events that go out together.
pub const CHUNK_BYTES: usize = 32 * 1024;

/// Silence after which a client of events gets an empty comment: proxies close what is idle for a minute.
pub const EVENTS_SILENCE: Duration = Duration::from_secs(15);

/// How long a browser waits before it asks for its events again, in milliseconds.
pub const EVENTS_RETRY_MS: u64 = 2_000;

/// Longest message of a WebSocket: twice as long as one to a room, because JSON writes some bytes with
/// several letters.
pub const SOCKET_MESSAGE_BYTES_MAX: usize = 2 * ROOM_MESSAGE_BYTES_MAX;

/// Bytes that a socket reads at once, on the stack: idle sockets have no buffer.
pub const SOCKET_READ_BYTES: usize = 4 * 1024;

/// Frames that may wait for one socket: more than the answers to a request that joins all its rooms. A slower
/// client is cut off, so that memory stays bounded.
pub const SOCKET_FRAMES_WAITING_MAX: usize = 2 * SOCKET_ROOMS_MAX;

/// Bytes that may wait for one socket: some of the longest messages.
pub const SOCKET_BYTES_WAITING_MAX: usize = 4 * 1024 * 1024;

/// Frames that wait for a consumer before it gets no more messages. With twice as many, the server reads no
/// more of its requests.
pub const CONSUMER_FRAMES_AHEAD: usize = 64;

/// Rejected messages that the socket of a consumer remembers: twice as many as it has open at a tablet.
pub const CONSUMER_REJECTIONS_KEPT: usize = 2_000;

/// Rooms of one socket: some MiB here, and a fiftieth of those that all sockets with the same token may join.
pub const SOCKET_ROOMS_MAX: usize = 10_000;

/// Watches of one socket: a tenth of [`STREAMS_MAX`], towards which each counts.
pub const SOCKET_WATCHES_MAX: usize = 1_000;

/// Bytes of events in one message. A page sees no progress within a message, so a slow link must carry it in seconds.
pub const WATCH_PART_BYTES: usize = 128 * 1024;

/// How often a silent client is asked for a sign of life: proxies close what is idle for a minute.
pub const SOCKET_PING_EVERY: Duration = Duration::from_secs(45);

/// How long a client may take to read why its socket is closed.
pub const SOCKET_FAREWELL: Duration = Duration::from_secs(5);

/// How long a GraphQL socket may stay without a token.
pub const GRAPHQL_INIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes of its messages until then. The longest token fits.
pub const GRAPHQL_INIT_BYTES_MAX: usize = 32 * 1024;

/// Its open operations. Each also counts towards [`STREAMS_MAX`].
pub const GRAPHQL_OPERATIONS_MAX: usize = 100;

/// Requests of one socket that wait for a reply.
pub const SOCKET_REQUESTS_MAX: usize = 1_000;

/// Sockets of a room that get a message before other tasks have a turn: less than a millisecond of work.
pub const ROOM_SOCKETS_AT_ONCE: usize = 1_024;

/// Pause before the server looks again for a way to the rooms of the cluster.
pub const RELAY_PAUSE: Duration = Duration::from_secs(1);

/// Longest body with points, as it is sent and when it is unpacked: Prometheus and Telegraf send a hundredth
/// of it.
pub const POINTS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Longest body with questions of Prometheus. Long ones name some thousand hosts.
pub const QUESTIONS_BYTES_MAX: usize = 1024 * 1024;

/// Memory that a byte with points takes when it is read, counted with the bodies. Each series needs more.
pub const POINTS_MEMORY_FACTOR: usize = 8;

/// Bytes that are unpacked before the server looks for more memory.
pub const UNPACKED_AT_ONCE: u64 = 1024 * 1024;

/// Points, sums or names of series in one answer for people: they are some ten megabytes.
pub const POINTS_SHOWN_MAX: usize = 100_000;

/// Samples in one answer to Prometheus: they take nearly all memory for answers.
pub const READ_POINTS_MAX: usize = 5_000_000;

/// Memory that a sample takes until its answer is sent: as it is read, encoded and compressed.
pub const READ_POINT_BYTES: usize = 48;

/// Memory that a series takes at least until then, without its samples: its name, its labels, and both as they
/// are sent.
pub const READ_SERIES_BYTES: usize = 2 * 1024;

/// The same for each byte of a long name.
pub const READ_NAME_FACTOR: usize = 4;

/// Series that are read at once for it.
pub const READS_AT_ONCE: usize = 16;

/// Ranges of keys in the map of a day: as many as people can tell from each other on a screen.
pub const HEAT_MAP_ROWS_MAX: usize = 96;

/// Shortest time of which a rate is told, in milliseconds: a minute that has just begun has none.
pub const HEAT_WATCHED_MS_MIN: u64 = 1_000;

/// Cells of a wide row that is answered as one object. A scan streams longer rows.
pub const ROW_CELLS_MAX: usize = 10_000;

/// Their bytes: the longest value fits.
pub const ROW_BYTES_MAX: usize = 16 << 20;

/// The part of a token in one cookie: browsers drop a cookie above 4,096 bytes.
pub const COOKIE_BYTES_MAX: usize = 4_000;

/// Values of `Ebla-Request-Id` that a process remembers. A browser repeats a request at once, and people write slowly.
pub const REQUEST_IDS_MAX: usize = 1_024;
