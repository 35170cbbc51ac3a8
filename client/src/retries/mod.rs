//! Tries a request until it has an answer, is refused for good, or its deadline passes.
//!
//! | File | What it holds |
//! |---|---|
//! | `tries.rs` | the server for each try, and the pause before it |
//! | `silence.rs` | the wait for one answer, which ends when another server takes over |
//! | `masters.rs` | the tries of a call to the leading master |

pub(crate) mod masters;
pub(crate) mod silence;
pub(crate) mod tries;
