//! Topics of log tables: reads, consumer groups, and how much a lane keeps.
//!
//! ```text
//!   consumer ◀── messages ── Group: one task per group and tablet ◀── wakes ── Feed of the tablet
//!            ── acks ──────▶   core: kernel::shape::group            ── writes ──▶ the way of every write
//! ```
//!
//! - The leader of a tablet runs the groups of the lanes that end there, while they have consumers.
//! - The rows of a group say all that it knows. So a group that has ended begins again from
//!   them.
//! - Each write of a place names the version that it replaces. So no two tasks can both move a group.
//!
//! | File | What it holds |
//! |---|---|
//! | `read.rs` | reads of a topic from any copy |
//! | `groups.rs` | the groups that run here, and how consumers join them |
//! | `group.rs` | one group: a shell around its core |
//! | `known.rs` | what its rows say when it begins |
//! | `places.rs` | how far it is in its lanes, on the way into batches |
//! | `results.rs` | the rows that consumers write with an acknowledgement |
//! | `recent.rs` | the newest messages of its topic, in memory |
//! | `listing.rs`, `dead_letters.rs` | how far groups are, and their deletion; the messages that they gave up |
//! | `set_group.rs` | moves a group, and sets its number of tries |
//! | `lane_limit.rs`, `lane_bytes.rs` | the oldest messages of lanes that are too large are deleted; how large they are |
//! | `limits.rs` | bounds |

mod dead_letters;
mod group;
mod groups;
mod known;
mod lane_bytes;
mod lane_limit;
pub mod limits;
mod listing;
mod places;
mod read;
mod recent;
mod results;
mod set_group;

#[cfg(test)]
mod tests;

pub use groups::{Consumer, Groups};
pub use lane_limit::Trimmer;
pub use read::read;
