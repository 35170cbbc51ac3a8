//! Encrypted tables: which of their keys are open here, and where rows are opened and writes sealed.
//!
//! A write takes what seals it along to the sequencer (`request/write.rs`). From there on every part of the
//! server handles sealed values, and needs no key. They are opened again where they leave for a client:
//! reads, scans, watches, lost writes, messages to rooms. The task of a request also opens what the
//! sequencer has to compare or add to.
//!
//! | File | What it holds |
//! |---|---|
//! | `open_keys.rs` | the keys that this server could unwrap, and why it could not unwrap others |
//! | `opening.rs` | opens rows, sums and events |

mod open_keys;
mod opening;

pub use open_keys::OpenKeys;
