//! Errors of keys.

/// An error of keys. Displays what to do, where that does not depend on the caller.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// The machine.
    #[error("the system provides no random bytes: check its random number generator")]
    NoRandomness,
    /// The source of the master keys cannot be read or gives something else.
    #[error("{0}")]
    Source(String),
    /// Another master key has wrapped the key of a table.
    #[error("the master key {0} is missing here: add it to --key-file, or let --key-command print it")]
    NoMaster(String),
    /// What was wrapped or sealed has changed, or belongs to another row or table.
    #[error("decryption failed: the data was changed, or belongs elsewhere")]
    Damaged,
    /// A value is sealed with a key that its table does not have.
    #[error("a value is encrypted with key {0} of its table, which is not known here")]
    NoKey(u16),
}
