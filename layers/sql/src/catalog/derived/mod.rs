//! The stored forms of what feeds derive from a table.
//!
//! | File | What it holds |
//! |---|---|
//! | `index.rs`, `materialized.rs`, `totals.rs` | an index; a materialized view; how it stores its aggregates |

pub(crate) mod index;
pub(crate) mod materialized;
pub(crate) mod totals;
