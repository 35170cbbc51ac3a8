//! Bootstrap: builds a copy from the rows of another one instead of its log. New copies need it, and
//! those of servers that lost their data.
//!
//! ```text
//!   target                                  source: the server that leads
//!     record Bootstrapping (sync)
//!     ── Bootstrap(tablet, copy) ─────────▶ P: the last entry that is safe, and in the store
//!     ◀── manifest: entry P, epochs, .. ─── pin the versions at P
//!     ◀── open transactions at P, tokens ──
//!     ◀── versions at or below P, in parts ─ at a bounded rate; each part with its sha256
//!     clear · flush · ingest · range tombstones · flush
//!     the tokens, and the log: entry P alone (sync)
//!     record Active, flushed up to P, with the open transactions (sync)
//!     the copy says Hello, and is sent what follows P
//! ```
//!
//! P is at or below a published Q, so no entry up to P is ever cut or reverted. The entries above P stay
//! in the logs of the other copies while metadata lists a copy that is not in sync. When those logs are
//! above their size limit, the source keeps the entries by a pin (`log_pins.rs`). After a broken stream
//! the target asks for the same P and continues after the last complete part. After a crash it starts
//! again: until the last step the range is garbage, and no request reads it.
//!
//! | File | What it holds |
//! |---|---|
//! | `source.rs` | `BootstrapService`: the leader sends its rows |
//! | `target.rs` | builds a copy here: into the store, the log and the registry |
//! | `arrivals.rs` | the copies that are being built here |
//! | `log_pins.rs` | keeps log entries that copies need next |
//! | `chunk.rs` | versions in a message |
//! | `delivery.rs` | writes of a copy that has left its server, for the leader that folds them |

mod arrivals;
mod chunk;
mod delivery;
mod log_pins;
mod source;
mod target;
#[cfg(test)]
mod tests;

pub use arrivals::{Arrivals, Received, clear_leftovers, is_of_a_try};
pub use log_pins::LogPins;
pub use source::Source;
pub use target::Target;
