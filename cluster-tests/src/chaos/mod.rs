//! Breaking a cluster of real processes while clients use it, and checking everything afterwards.
//!
//! - The **crash matrix**: each failpoint of [`ebla_failpoints::ALL`], in each role that reaches it, kills,
//!   fails or delays the step.
//! - The **storm**: a script splits, moves, hands over, drains and kills at random under full load, replaces
//!   masters and upgrades processes, and no client may notice.
//!
//! | File | What it holds |
//! |---|---|
//! | `cases.rs`, `workflow.rs` | which workflow leads to each failpoint; the workflows |
//! | `matrix.rs`, `rig.rs` | runs a case and checks what is left; its cluster with one armed process |
//! | `backup.rs`, `orphan.rs` | backups and restores in the matrix; a prepare that has lost its home |
//! | `migration.rs`, `standby.rs` | commits with definitions in the matrix; timelines |
//! | `storm.rs` | the storm |
//! | `renewal.rs` | masters that are replaced and processes that are upgraded, in the storm |
//!
//! The matrix needs the chaos build (`make chaos-bin`), the storm does not.

mod backup;
pub mod cases;
pub mod matrix;
mod migration;
mod orphan;
pub mod renewal;
pub mod rig;
mod standby;
pub mod storm;
pub mod workflow;
