//! Edits: code at the leader that reads rows and changes one row group atomically.
//!
//! A *dialect* turns the bytes of a call into edits. The core knows it only by its name. The *editor* of a tablet runs
//! edits in order, and collects their changes into ordinary writes. Copies never run an edit.
//!
//! ```text
//!   an edit sees:  its own changes, those of its call, the open batch, the batch in flight, the store
//! ```
//!
//! - (e1) No boundary of a tablet lies inside a row group.
//! - (e2) Rows and answers are those of running the committed edits in order.
//! - (e3) No answer or message rests on a change that is not committed.
//! - (e4) An edit takes effect wholly or not at all, also for readers.
//! - (e5) No edit waits for a row that has changed.
//!
//! | File | What it holds |
//! |---|---|
//! | `dialect.rs` | what a dialect provides |
//! | `rows.rs`, `changes.rs` | the rows as one edit sees them; changes that are not in the store |
//! | `editor.rs` | the open batch, the batch in flight, and the answers that wait for them |
//! | `waiters.rs` | edits that wait for rows |
//! | `events.rs` | brings the events of stored rows together by group and by time, for watches |
//! | `usage.rs` | the statistics of a table |
//! | `bug.rs` | the bugs that `tests.rs` seeds |

pub(crate) mod bug;
mod changes;
mod dialect;
mod editor;
mod events;
pub mod limits;
mod rows;
#[cfg(test)]
mod tests;
mod usage;
mod waiters;

pub use changes::Message;
pub use dialect::{
    CallEffects, Context, Demand, Dialect, Fault, GroupChange, Permits, Receipt, RowEdit, Stop, StoredObject,
    TableDialect, Tidied,
};
pub use editor::{Answers, Editor, Ended, Step, Submission, WouldWait, has_room, is_overtaken, read};
pub use events::{InOrder, Part, parts};
pub use rows::{Chunk, Order, Rows, Scope, Stored, sees_newest};
pub use usage::{Counter, Tally, Usage};
pub use waiters::WaiterId;
