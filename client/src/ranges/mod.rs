//! Requests over many tablets. Each is cut by tablet, and the answers are put together.
//!
//! | File | What it holds |
//! |---|---|
//! | `scan/` | scans and counts |
//! | `common_time.rs`, `pin.rs` | the timestamp of a read over several leaders; how a long read keeps its versions |
//! | `positions.rs` | what the reads of one query depend on |
//! | `split.rs` | batches and delete ranges that are atomic only within each tablet |
//! | `log.rs` | appends to topics, and reads of their messages |
//! | `points.rs`, `series.rs` | writes and queries of series |

mod common_time;
pub(crate) mod log;
pub(crate) mod pin;
pub(crate) mod points;
pub(crate) mod positions;
pub(crate) mod scan;
pub(crate) mod series;
pub(crate) mod split;
