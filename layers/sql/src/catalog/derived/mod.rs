//! The stored forms of what feeds derive from a table.
//!
//! | File | What it holds |
//! |---|---|
//! | `index.rs`, `materialized.rs`, `totals.rs` | an index; a materialized view; how it stores its aggregates |
//! | `conversion.rs` | encodes a migrated row |
//! | `lossless.rs`, `rekey.rs`, `left_out.rs` | the values and the keys of migrated rows; the fields that they lose |
//! | `statements.rs` | `CREATE` of indexes and materialized views |
//! | `opener.rs` | opens the sinks in a worker |
//! | `migration.rs` | migrations |

mod conversion;
pub(crate) mod index;
mod left_out;
mod lossless;
pub(crate) mod materialized;
pub mod migration;
pub(crate) mod opener;
mod rekey;
pub(crate) mod statements;
pub(crate) mod totals;
