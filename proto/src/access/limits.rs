//! Every bound of the gate, each with its reason.

use std::time::Duration;

/// How long a call waits whose token the server does not know yet. A new token must work everywhere at once,
/// and servers learn of it within some milliseconds.
pub(super) const NEWS_PATIENCE: Duration = Duration::from_millis(800);

/// How often a stream checks whether its token has expired, if no news of tokens comes before.
pub(super) const EXPIRY_LOOK_EVERY: Duration = Duration::from_secs(1);

/// The same for a JWT, because a server may have many thousands of idle users. A stream still ends on time,
/// unless the cluster's time jumps.
pub(super) const JWT_EXPIRY_LOOK_EVERY: Duration = Duration::from_secs(10);

/// Least length of a secret in the masters' file: 32 random hexadecimal digits cannot be guessed.
pub(super) const ADMIN_SECRET_CHARS_MIN: usize = 32;

/// Its greatest length: servers of 0.2.0 accept no longer token.
pub(super) const ADMIN_SECRET_CHARS_MAX: usize = 1_024;

/// Longest token that is looked at, in bytes: JWTs reach 8 KiB, and all headers of a call must fit into 16 KiB.
pub(super) const TOKEN_BYTES_MAX: usize = 12 * 1024;

/// Longest `sub` of a JWT in bytes, as in OpenID Connect.
pub(super) const SUBJECT_BYTES_MAX: usize = 255;

/// How long before its `nbf` a JWT is accepted: the clock of its issuer may be ahead.
pub(super) const NOT_BEFORE_LEEWAY_MS: u64 = 60_000;

/// The rights of one user, once the values of claims are filled in. Providers list up to 200 groups.
pub(super) const USER_GRANTS_MAX: usize = 1_000;

/// How long a JWT with an unknown key waits for a fetch of its issuer's keys: a heartbeat, and the download.
pub(super) const KEYS_PATIENCE: Duration = Duration::from_secs(4);

/// After a wait without new keys, JWTs with that key id are refused at once until this time is over.
pub(super) const KEYS_WAIT_EVERY: Duration = Duration::from_secs(30);

/// The key ids of an issuer that get a wait within that time. Some may be those of retired keys.
pub(super) const KEYS_AWAITED_MAX: usize = 3;

/// JWTs whose signatures need no second verification. Each takes about a kilobyte for each table in its rights.
pub(super) const VERIFIED_JWTS_MAX: usize = 32 * 1024;

/// Lines of the audit file that wait for its disk. Callers never wait for it: further lines are counted
/// and lost.
pub(super) const AUDIT_LINES_WAITING_MAX: usize = 4_096;

/// Size of one audit file, in bytes, from which on the next one begins.
pub(super) const AUDIT_FILE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Audit files that are kept, the present one included: 64 MiB, some hundred thousand lines.
pub(super) const AUDIT_FILES_MAX: u64 = 8;

/// Bytes of the text that an audit line has of one object or reason.
pub(super) const AUDIT_TEXT_BYTES_MAX: usize = 1_024;

/// How long an equal refusal is only counted: a program that lacks a right asks thousands of times.
pub(super) const REFUSAL_AGAIN_MS: u64 = 60_000;

/// Refusals that are remembered for that, each with up to 2 KiB of text if it repeats.
pub(super) const REFUSALS_KNOWN_MAX: usize = 2_000;

/// How often the audit log looks for refusals whose minute has passed.
pub(super) const REFUSALS_LOOK_EVERY: Duration = Duration::from_secs(5);

/// How often the audit file is looked at for a reader who follows it.
pub(super) const AUDIT_LOOK_EVERY: Duration = Duration::from_millis(200);

/// Most of the last lines that one reader gets at first.
pub(super) const AUDIT_TAIL_LINES_MAX: usize = 10_000;

/// Lines in one message to a reader: with the longest texts they stay below what gRPC clients take.
pub(super) const AUDIT_LINES_PER_MESSAGE: usize = 500;

/// How long a client is asked to wait whose token has too many connections: no server knows when one of them
/// is closed.
pub(super) const CONNECTION_RETRY: Duration = Duration::from_secs(1);

/// Longest pause of a stream that has brought more than its token allows, before it looks again: the limit
/// may have been raised.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Connections in the lobby of a server by default: as many clients may come back at once after a restart.
/// Each takes a few hundred KiB at most.
pub const LOBBY_PLACES_DEFAULT: usize = 1_000;

/// Share of the connections in the lobby, one nth, that are closed when the system accepts no more: others
/// wait in its queue.
pub(super) const LOBBY_ROOM_PART: usize = 8;

/// Calls that a connection in the lobby may have under way, some kilobytes each: a client may begin with many
/// at once, and health checks stay open.
pub(super) const LOBBY_CALLS_MAX: usize = 64;

/// Bytes that a connection in the lobby may send between two answers: the longest headers several times over.
pub(super) const LOBBY_BYTES_MAX: usize = 64 * 1024;

/// Largest request of a call that needs no token, such as a health check: it names a service or a symbol.
pub const OPEN_REQUEST_BYTES_MAX: usize = 4 * 1024;
