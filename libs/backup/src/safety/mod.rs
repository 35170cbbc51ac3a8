//! Proofs that data may be deleted or replaced.
//!
//! Only this folder can create a [`Deletion`] or a [`Rejoin`], and nothing else removes a backup, a round or the tables
//! of a cluster that rejoins. A proof keeps whatever it cannot read.
//!
//! | File | What it holds |
//! |---|---|
//! | `deletion.rs` | what was proven unneeded, and the order of its removal |
//! | `stock.rs` | what a target has, and what the restore of each timeline needs |
//! | `hold.rs` | the backups that clusters are restoring |
//! | `last_copy.rs` | the writes that only one timeline has |
//! | `garbage.rs` | the proofs for `ebla backup prune`, and for a failed backup |
//! | `old_timeline.rs` | the proof for `ebla backup prune --timeline` |
//! | `retention.rs` | the proof for `--keep` |
//! | `rejoin.rs` | the proof for `ebla standby create --rejoin` |

mod deletion;
mod garbage;
mod hold;
mod last_copy;
mod old_timeline;
mod rejoin;
mod retention;
mod stock;

pub use deletion::{Deletion, Garbage, Kept, KeptWhy};
pub use garbage::{PruneWish, Spared};
pub use hold::Hold;
pub use last_copy::Loss;
pub use rejoin::{Rejoin, RejoinWish};
pub use retention::Retention;
