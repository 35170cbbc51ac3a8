//! The decisions of feeds. Nothing here reads a clock or does I/O.
//!
//! | File | What it holds |
//! |---|---|
//! | `part.rs` | the stored state of a part |
//! | `generation.rs` | which generation answers, and how far it is |
//! | `placement.rs` | which worker claims a part |
//! | `chores.rs` | what is to be created, removed and held |
//! | `hidden.rs` | the settings of hidden tables |
//! | `report.rs` | a feed as lists show it |

mod chores;
mod generation;
mod hidden;
mod part;
mod placement;
mod report;

pub(crate) use chores::{Chore, chores, parts_wanted};
pub use generation::Generation;
pub(crate) use generation::{is_wanted, parts_of};
pub(crate) use hidden::sink_spec;
pub use part::{Part, PartId, Progress, Skipped};
pub(crate) use part::{Step, later};
pub(crate) use placement::Placement;
pub(crate) use report::describe;
