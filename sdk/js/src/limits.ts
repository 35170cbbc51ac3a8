// The client's bounds and intervals.

const MIB = 2 ** 20

/** A server gives up after 10 s, so this leaves time for other servers. */
export const TIMEOUT_MS_DEFAULT = 30_000
/** Longer delays overflow `setTimeout`, which then fires at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1
export const BACKOFF_MS_MAX = 2_000
/** How long the first try waits for a byte. It doubles after each silent try. */
export const SILENCE_MS_MIN = 4_000
export const SILENCE_MS_MAX = 64_000
/** Without another server to try, the first try outlasts the server's own deadline. */
export const SOLE_URL_SILENCE_MS = 15_000
/** Browsers report no upload progress, so a body gets the time that a slow link needs. */
export const UPLOAD_BYTES_PER_MS_MIN = 20
/** A server sends a keep-alive on a watch every 15 s. */
export const WATCH_SILENCE_MS = 20_000
/** A WebSocket is pinged after so much silence, and has as long to answer. */
export const SOCKET_SILENCE_MS = 10_000
/** The server closes a WebSocket that sends a longer message. */
export const SOCKET_MESSAGE_BYTES_MAX = 2 * MIB
/** A server that answered this recently needs no probe. */
export const PROBE_AFTER_MS = 1_000
/** `Date` has whole seconds and arrives late, so a smaller difference is noise. */
export const CLOCK_TOLERANCE_MS = 3_000
/** A token is renewed this long before it expires, or after half of its remaining life. */
export const RENEWAL_LEAD_MS = 60_000
/** How long a token function may take before it is called again. */
export const RENEWAL_TIMEOUT_MS = 10_000
/** How many refused tokens one call replaces. */
export const RENEWALS_MAX = 3
export const RENEWAL_PAUSE_MS = 1_000
/** How long the old socket of a subscription stays open, for messages that are in transit to it. */
export const OVERLAP_MS = 1_000
/** Unread messages of a subscription. */
export const UNREAD_BYTES_MAX = 32 * MIB
/** Rooms below a prefix that are known to have reported its last gap. Beyond that, a room reports it again. */
export const REPORTED_ROOMS_MAX = 100_000
/** Unresolved changes that a watch remembers. Only a large snapshot has so many. */
export const REMEMBERED_CHANGES_MAX = 1_000_000
/** A named watch with changes saves its position so often. Each save is a write at the masters. */
export const BUSY_WATCH_SAVED_EVERY_MS = 1_000
export const IDLE_WATCH_SAVED_EVERY_MS = 30_000
/** A save holds its watch up. */
export const WATCH_SAVE_TIMEOUT_MS = 2_000
export const LOCK_TTL_MS_DEFAULT = 10_000
/** How long one request waits for a lock. The next one begins at the end of the queue. */
export const LOCK_WAIT_MS_MAX = 24 * 3_600_000
/** Pages start small because a row may have 8 MiB, and grow towards `PAGE_BYTES`. */
export const PAGE_ROWS_FIRST = 32
export const PAGE_ROWS_MAX = 4_096
export const PAGE_BYTES = 4 * MIB
/** Node.js queues further requests to one server, so a burst cannot exhaust file descriptors. */
export const CONNECTIONS_MAX = 64
/** A download is held in memory. */
export const DOWNLOAD_BYTES_MAX = 1024 * MIB
