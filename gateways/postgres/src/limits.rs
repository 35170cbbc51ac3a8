//! Every bound of the gateway, with its reason.

use std::time::Duration;

/// The first message, as in PostgreSQL.
pub const STARTUP_BYTES_MAX: usize = 10_000;

/// The message with the password: it has room for the longest JWT.
pub const PASSWORD_BYTES_MAX: usize = 16 * 1024;

/// The time from the connection to the accepted password.
pub const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// How long open transactions and statements may take once the port stops. Those of applications take milliseconds,
/// and a service manager kills the process after 10 s or more.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a stopping port waits for the next statement of an idle connection, to answer that with 57P01. libpq takes
/// an error right behind the last answer for a notice, so its caller would not learn that the statement has not run.
pub const DISMISSAL_PAUSE: Duration = Duration::from_millis(100);

/// A later message. It has room for parameters that fill a batch.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// The parameters of a portal as text. That of a `bytea` has twice its size.
pub const PARAMETER_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;

/// Longer messages count against the budget. Output is sent once it is this long.
pub const BUFFER_BYTES: usize = 64 << 10;

/// Long messages, prepared statements and portals of all connections.
pub const BUDGET_BYTES: usize = 1 << 30;

/// About the memory of a syntax tree for each byte of its text.
pub const TREE_BYTES_PER_BYTE: usize = 100;

/// Named statements of a connection, and also its portals. Drivers keep a few hundred.
pub const NAMED_MAX: usize = 2_000;

/// How long a statement keeps running after its client has closed the connection.
pub const GRACE: Duration = Duration::from_millis(500);

/// A line of `COPY`. It has room for the largest value as hexadecimal digits.
pub const COPY_LINE_BYTES_MAX: usize = 32 << 20;

/// The rows of `COPY FROM` that are converted together, and written as one batch if the statement is partial.
pub const COPY_CHUNK_ROWS: usize = 2_000;
pub const COPY_CHUNK_BYTES: usize = 1 << 20;
