//! What a replica and a server share. Only `ebla` uses these types, which may change in any release.
//!
//! | File | What it holds |
//! |---|---|
//! | `data.rs`, `op.rs`, `message.rs` | keys and values; operations; messages, all with their JSON |
//! | `receipt.rs` | the row that records a replica's last write |
//! | `checksum.rs` | what travels in place of a long value |
//! | `rebase.rs` | fits a push to the rows of the table |
//! | `pushing.rs` | turns a push into batches of a tablet |
//! | `page.rs` | digests and corrections of a resync |
//! | `rest.rs` | what an update scans, and where it resumes |

mod checksum;
mod data;
mod message;
mod op;
mod page;
mod pushing;
mod rebase;
mod receipt;
mod rest;

pub use checksum::{Checksum, Held, Offer};
pub use data::{Blob, Decimal, Row, Value};
pub use message::{Digests, Have, Hello, Push, Renewal, Request, Response, Update, VERSION, Write};
pub use op::{Base, Op, PushedOp};
pub use page::Page;
pub use pushing::{Attempt, Pushing};
pub use rebase::Rebase;
pub use receipt::{Id, Receipt, Refusal};
pub use rest::{Continuity, Mode, Rest};

pub(crate) use data::add_hashes;
pub(crate) use op::{check_key, check_ops, check_prefix};
pub(crate) use rest::{CURSOR_MOVED, CURSOR_WENT_BACK};

/// The module for browsers.
pub const MODULE: &str = include_str!("../../js/replica.js");

/// Its type declarations.
pub const DECLARATIONS: &str = include_str!("../../js/replica.d.ts");
