//! Bounds of keys, each with its reason.

use std::time::Duration;

/// How often a process reads a file of master keys again, as it does with certificates.
pub const KEY_FILE_LOOK_EVERY: Duration = Duration::from_secs(2);

/// How often it runs a command again that prints them: key services count requests.
pub const KEY_COMMAND_LOOK_EVERY: Duration = Duration::from_secs(60);

/// How long a command may take that prints master keys: a key service on another continent answers in less,
/// and an operator who creates a table or rotates its key waits for it, for 10 s at most.
pub const KEY_COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes that a source of master keys may give: some hundred keys. More is not a list of keys.
pub const KEY_SOURCE_BYTES_MAX: u64 = 64 * 1024;

/// Ciphers of other runs that are kept ready for one key, about a kilobyte each. A further one costs a few
/// microseconds.
pub const CIPHERS_MAX: usize = 256;
