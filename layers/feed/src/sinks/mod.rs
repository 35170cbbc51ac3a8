//! The sinks that write tables. A layer gives each a pure function of rows.
//!
//! | File | What it holds |
//! |---|---|
//! | `mapped.rs` | one row for each row: indexes and migrations |
//! | `grouped.rs` | totals of groups: materialized views |
//! | `converter.rs` | calls the function, and keeps track of rows on which it fails |
//! | `layout.rs` | the keys and values of hidden tables |

mod converter;
mod grouped;
mod layout;
mod mapped;

pub use converter::Derive;
pub use grouped::{Contribution, Group, Grouped};
pub use layout::Layout;
pub use mapped::{Entry, Mapped};
