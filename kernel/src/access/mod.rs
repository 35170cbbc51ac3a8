//! Rights: who may do what with which rows, rooms and servers.
//!
//! [`decide()`] is the one decision. A service names the caller, an [`Action`] and what the call is about,
//! and every way to a row asks the same question.
//!
//! **One example.** The grants `read customers/eu/` and `read,write orders` become [`Rights`]:
//!
//! | Call | Decision |
//! |---|---|
//! | get `eu/7` of `customers` | allowed: the key begins with `eu/` |
//! | scan all of `customers` | denied: some keys do not |
//! | set any key of `orders` | allowed |
//! | list the tablets of `orders` | denied: that is `operate` |
//!
//! | File | What it holds |
//! |---|---|
//! | `grant.rs` | a right as people write it |
//! | `template.rs` | the placeholders in the rights of users |
//! | `rights.rs` | all rights of a caller, sorted for the check |
//! | `decide.rs` | the decision, and why a call is denied |
//! | `bucket.rs` | how much passes in a second |
//!
//! Nothing here knows how a caller proves who it is, or which call needs which action.

mod bucket;
mod decide;
mod grant;
mod rights;
mod template;

pub use bucket::{Bucket, Nanos, Rate};
pub use decide::{Denied, Holder, Identity, decide, decide_known};
pub use grant::{Action, BadGrant, Grant};
pub use rights::{Keys, Object, Rights};
