//! What feeds derive from a table. The sinks are those of `ebla-feed`; this module gives each its function of rows.
//!
//! | File | What it holds |
//! |---|---|
//! | `index.rs`, `materialized.rs`, `migration.rs` | the settings of each kind |
//! | `evaluator.rs`, `conversion.rs` | computes expressions row by row; encodes a migrated row |
//! | `lossless.rs`, `rekey.rs`, `left_out.rs` | the values and the keys of migrated rows; the fields that they lose |
//! | `totals.rs`, `portable.rs` | how a materialized view stores its aggregates; which views release 0.3.0 stores alike |
//! | `deferred.rs` | reads the other views of that release until they are rebuilt |
//! | `statements.rs` | `CREATE` of indexes and materialized views |
//! | `opener.rs` | opens the sinks in a worker |

mod conversion;
pub(crate) mod deferred;
pub(crate) mod evaluator;
pub(crate) mod index;
mod left_out;
mod lossless;
pub(crate) mod materialized;
pub mod migration;
pub(crate) mod opener;
pub(crate) mod portable;
mod rekey;
pub(crate) mod statements;
pub(crate) mod totals;
