//! Backups: plans for making, restoring, keeping and scheduling them. Nothing here reads or writes a row.
//!
//! ```text
//!   safe point ─▶ T ─▶ orders ─▶ parts at the target ─▶ they cover every key ─▶ manifest
//!                      ▲    │
//!                      └────┘ refused: the tablet was split, its copy was too late, a server went
//! ```
//!
//! | File | What it decides |
//! |---|---|
//! | `run.rs` | which copy exports which range next |
//! | `cover.rs` | whether parts cover every key once |
//! | `import.rs` | which copies of a restored table still take their rows |
//! | `schedule.rs`, `retention.rs` | when a backup is due, and of which kind; which backups may be deleted |
//! | `round.rs` | which leaders a round of a continuous backup still asks, and what a leader answers |
//! | `outage.rs` | when backups go on without an unavailable table, a stuck backup gives way, and a hold ends |
//! | `batch.rs`, `mirror.rs` | where the versions of rounds go on a standby; when its tables take them, and their present |
//! | `limits.rs`, `bug.rs` | the bounds and the seeded bugs of continuous backups and standbys |
//! | `site.rs`, `effort.rs` | the map of tablets; limits for each server, pauses, and when to give up |
//!
//! - A *part* is a range of a table whose versions one server has put into files. The parts at the target
//!   show how far a backup is, so any master continues it ([`run::BackupRun`]).
//! - A manifest is written of parts that cover every key once ([`cover::check_cover`]); parts of two
//!   masters may overlap, and then some of them are left out ([`cover::cover`]).
//! - A restore is done when every copy of every tablet has its rows from the files
//!   ([`import::RestoreRun`]).
//! - A backup that a kept one rests on is never deleted ([`retention::deletable`]).

pub mod batch;
#[cfg(feature = "mutations")]
pub mod bug;
pub mod cover;
mod effort;
pub mod import;
pub mod limits;
pub mod mirror;
pub mod outage;
pub mod retention;
pub mod round;
pub mod run;
pub mod schedule;
pub mod site;

/// How an order ended, in the words of the server that had it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// Everything is there for good.
    Done,
    /// Not now or not here: why, for people. The master asks again.
    Refused(String),
    /// This server cannot, for example because its disk is full. Another copy may.
    Unable(String),
    /// This server has collected versions that the order needs. A full export of the table needs fewer.
    Collected(String),
    /// No server can: why, and what to do about it.
    Impossible(String),
}

/// Where a backup or a restore stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Standing {
    /// There is something left to do.
    Running,
    /// Everything is done.
    Done,
    /// It has failed: why, and what to do about it.
    GivenUp(String),
}
