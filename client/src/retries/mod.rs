//! Tries a request until it has an answer, is refused for good, or its deadline passes.
//!
//! | File | What it holds |
//! |---|---|
//! | `tries.rs` | the server for each try, and the pause before it |
//! | `silence.rs` | the wait for one answer, which ends when another server takes over |
//! | `masters.rs` | the tries of a call to the leading master |
//! | `dry_run.rs` | the scope in which such a call changes nothing |

mod dry_run;
mod masters;
mod silence;
mod tries;

pub use dry_run::dry_run;
pub(crate) use dry_run::{ACCEPTED, refuse_in_dry_run};
pub(crate) use masters::{Kind, admin};
pub(crate) use silence::{TableKey, Target, Unanswered};
pub(crate) use tries::{ServedBy, Tries};
