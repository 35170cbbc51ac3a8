//! Watches: streams of the changes of a tablet.
//!
//! ```text
//!   commit ──moved──▶ Progress ──wakes──▶ Dispatcher: entries at or below Q, out of memory or the log
//!                                           │ wakes, if they touch the range
//!   Session: token ─▶ rows or versions ─▶ events of its range ─▶ bounded messages ─▶ consumer
//! ```
//!
//! - `kernel::watch` decides which entries a watch shows and from where it continues.
//! - A watch holds a position in the log and no queue, so that a slow one costs a few messages, and
//!   nothing to others. The server disconnects a consumer that reads nothing for long.
//! - A tablet without watches pays one look at a number per commit (`tablets/progress.rs`).
//! - A watch ends with its tablet. The client continues with the token, at the server of the successor.
//!
//! | File | What it holds |
//! |---|---|
//! | `session.rs` | one watch, from its first message to its end |
//! | `begin.rs` | where a watch begins or continues |
//! | `past.rs` | rows and old versions, shown before the log |
//! | `feed.rs` | entries of a tablet as they become definite |
//! | `dispatcher.rs` | wakes the watches whose range a commit touches |
//! | `difference.rs`, `candidates.rs` | the rows that differ between two timestamps; the keys to compare |
//! | `limits.rs` | bounds, each with its reason |
//! | `messages.rs` | events that wait for their consumer |

mod begin;
mod candidates;
mod difference;
mod dispatcher;
pub mod feed;
mod limits;
mod messages;
mod past;
mod session;

pub use begin::{Kind, Watches};
pub use difference::read_changes;
pub use session::watch;
