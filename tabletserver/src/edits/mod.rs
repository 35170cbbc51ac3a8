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
//! | `queue.rs` | the calls that wait at a tablet, and the task of its editor |
//! | `commit.rs` | writes one batch |
//! | `events.rs` | what a watch shows |
//! | `tidy.rs` | lets dialects remove their garbage |
//! | `limits.rs` | bounds, each with its reason |

mod call;
mod commit;
mod dialects;
mod events;
mod get;
mod limits;
mod preload;
mod queue;
mod stored;
mod tidy;

pub use call::CheckedEdits;
pub use dialects::Dialects;
pub use events::{check_watch, group_events};
pub use get::EditTarget;
pub use tidy::keep_tidy;
