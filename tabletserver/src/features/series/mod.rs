//! Series tables: queries where the points lie, and packing. Points come in through `request/points.rs`.
//!
//! | File | What it holds |
//! |---|---|
//! | `walk.rs` | a walk along the runs of a tablet, chunk after chunk |
//! | `query.rs` | points and sums of one tablet for a query; names of series |
//! | `packing.rs` | many runs of a chunk become one |
//! | `old_blocks.rs` | blocks that a table does not keep any more are deleted |
//! | `spreads.rs` | which series lie in several slots |
//! | `limits.rs` | bounds |

mod limits;
mod old_blocks;
mod packing;
mod query;
mod spreads;
mod walk;

pub use packing::Packer;
pub use query::{list, query};
pub use spreads::{read_spreads, spread};
