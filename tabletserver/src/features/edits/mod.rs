//! Edits of tables with a dialect: the shell around [`ebla_kernel::edit`].
//!
//! ```text
//!   call ──▶ reads ─────────────────────────────────────────▶ answer
//!     └────▶ queue of the tablet ──▶ editor ──▶ sequencer ──▶ answer
//! ```
//!
//! Everything is first tried on the runtime's thread, from memory. What needs a file runs again on another thread.
//!
//! | File | What it holds |
//! |---|---|
//! | `dialects.rs` | the dialects that the program has handed over |
//! | `call.rs` | checks a call, and answers reads |
//! | `get.rs` | the fast path for a read of one stored row |
//! | `stored.rs` | the store as edits read it |
//! | `preload.rs` | reads the rows of a long call together |
//! | `queue.rs`, `task.rs` | the calls that wait at a tablet; the task of its editor |
//! | `wait.rs`, `probe.rs` | a call that waits for rows; the check that its client is still there |
//! | `messages.rs` | publishes the messages of edits |
//! | `reclaim.rs` | frees the garbage of a full table in memory |
//! | `eviction.rs` | lets dialects evict their objects |
//! | `commit.rs` | writes one batch |
//! | `events.rs` | what a watch shows |
//! | `tidy.rs` | lets dialects remove their garbage |
//! | `usage.rs` | the statistics of each table |
//! | `limits.rs` | bounds, each with its reason |

mod call;
mod commit;
mod dialects;
mod events;
mod eviction;
mod get;
mod limits;
mod messages;
mod preload;
mod probe;
mod queue;
mod reclaim;
mod stored;
mod task;
mod tidy;
mod usage;
mod wait;

pub use call::CheckedEdits;
pub use dialects::Dialects;
pub use events::{check_watch, group_events};
pub use eviction::evict;
pub use get::EditTarget;
pub use messages::{Count, Outlet, Publish};
pub use reclaim::deleted_ranges;
pub use tidy::keep_tidy;
pub use wait::wait;
