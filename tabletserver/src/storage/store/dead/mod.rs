//! Dead ranges: ranges without a live row, which scans skip.
//!
//! A deleted or expired row stays in the store for its table's retention. A garbage pass then leaves a deletion marker
//! of the engine, which stays until a compaction. A scan for the head of a queue would step over all of these.
//!
//! So a scan that meets many of them starts a *survey*. That skips the known dead ranges, reads on to the next live
//! row, and records what it has read as another dead range. Other scans never look here.
//!
//! ```text
//! rows          x x x x x x x x x x x x x x o o o      x dead, o live
//! dead ranges   [ since 10     )[ since 17 )
//! survey at 20  ───────────────────────────▶ x ▶
//! ```
//!
//! A dead range describes the store alone, so it outlasts splits, merges and changes of leader. Its invariant: no
//! version in it is above its timestamp, and no read at or above that timestamp finds a row in it.
//!
//! | File | What it holds |
//! |---|---|
//! | `set.rs` | the dead ranges of one table, and how they split and merge |
//! | `ranges.rs` | those of all tables, and how writes invalidate them |
//! | `survey.rs` | finds the next live row, and records the dead ones before it |
//! | `walk.rs` | the cursor of a scan, and when it starts a survey |

pub(super) mod ranges;
mod set;
pub(super) mod survey;
pub(super) mod walk;
