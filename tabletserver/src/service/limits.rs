//! Bounds of lines, each with its reason.

use crate::storage::store::scan::PageLimits;
use std::time::Duration;

/// Silence of a client after which its line counts as lost: as with HTTP/2, which gives an answer 20 seconds.
pub const LINE_SILENCE_MAX: Duration = Duration::from_secs(30);

/// Bytes of rows after which a call of a fragment ends. They bound its memory.
pub const FRAGMENT_BYTES: usize = 16 << 20;

/// Time after which it ends. So it soon stops if its caller has left, and other queries get their turn.
pub const FRAGMENT_TIME: Duration = Duration::from_millis(250);

/// The rows that a fragment takes at once: enough for vectorized code, and few enough for the CPU caches.
pub const FRAGMENT_PAGE: PageLimits = PageLimits { rows_max: 4_096, bytes_max: 1 << 20, work_max: 50_000 };

/// Beside busy request threads, a fragment gets a tenth of a core.
pub const FRAGMENT_NICENESS: i32 = 10;

/// Stack of its thread, for nested expressions. Only the used part takes memory.
pub const FRAGMENT_STACK_BYTES: usize = 16 << 20;

/// Fragments that run at once, for each core. A long scan of one tablet leaves half of them to other queries.
pub const FRAGMENTS_PER_CORE: usize = 2;

/// Bytes in files for which a part of a tablet is worth its own calls.
pub const FRAGMENT_PART_BYTES_MIN: u64 = 1 << 20;

/// Bytes that a stream may send ahead. HTTP/2 keeps them while the call waits for memory, in buffers of up to twice the size.
pub(super) const STREAM_WINDOW_BYTES: u32 = 512 << 10;

/// The longest frame of HTTP/2 that the server takes. Each connection keeps a read buffer for its longest one.
pub(super) const REQUEST_FRAME_BYTES: u32 = 64 << 10;

/// Bytes that a connection may send ahead. The callers of a gateway share a connection, and
/// a stream that waits must not hold up the others.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// How many of them may belong to unary calls that wait for memory. With the whole window, they would block the
/// uploads that they wait for.
pub(super) const UNREAD_BYTES_MAX: usize = CONNECTION_WINDOW_BYTES as usize / 4 * 3;

/// Calls and operations of one request. A frame of the client library has fewer, and a batch far fewer.
pub(super) const REQUEST_ITEMS_MAX: usize = 1 << 18;

/// How long the answers of an evicted call may stay. HTTP/2 drops them only while its socket takes bytes, so after this
/// time the connection is closed.
pub(super) const RESET_PATIENCE: Duration = Duration::from_secs(1);

/// So many pipes with long answers fit into the backlog. One slow client cannot fill it.
pub(super) const PIPES_PER_BACKLOG: usize = 4;

/// Responses that wait for a stream which subscriptions share. They take turns for these places.
pub const SUBSCRIPTION_RESPONSES_WAITING: usize = 32;

/// Requests of one such subscription that wait for its token's rate limit. A gateway's own credit is far lower.
pub const SUBSCRIPTION_REQUEST_BYTES_MAX: usize = 512 << 10;

/// How long a pin outlasts its call. A client whose connection broke has several tries to pin again.
pub const PIN_GRACE: Duration = Duration::from_secs(5);

/// The weight at which a portion of a throttled frame is full: about 60 short writes. A server needs about a
/// millisecond for them.
pub(super) const PORTION_WEIGHT: usize = 64 << 10;
