//! Timelines at a target. A timeline is a head and a chain of rounds. The manifest of each round names the next one.
//!
//! | File | What it holds |
//! |---|---|
//! | `head.rs` | whose timeline it is, and where it has left its parent |
//! | `round.rs` | manifests of rounds |
//! | `file.rs` | the files with their versions |
//! | `summary.rs` | which timestamps can be restored |
//! | `choice.rs` | all heads at a target; where two timelines have forked |
//! | `ranking.rs`, `newest.rs` | which backup or timeline a command takes; what a restore of it leaves out |
//! | `moment.rs` | the backup and the files that make up one timestamp |
//! | `round_keys.rs` | which backup keys the rounds need |
//! | `relatives.rs` | where other timelines have the keys of an encrypted table |
//! | `upkeep.rs` | checks rounds, and lists their objects |

mod choice;
mod file;
mod head;
mod moment;
mod newest;
mod ranking;
mod relatives;
mod round;
mod round_keys;
mod summary;
mod upkeep;

pub use choice::Heads;
pub use file::{Block, RoundReader, RoundWriter, file_name, since_of};
pub use head::{GapEntry, Head, ScheduleEntry};
pub use moment::{Moment, MomentFile, MomentTable, table_entry};
pub use newest::{Found, Wanted};
pub use relatives::{DestroyedTable, Relatives};
pub use summary::Summary;
pub use upkeep::Checked;

use crate::error::BackupError;
use crate::names;
use crate::target::Between;
use ebla_kernel::hlc::Hlc;

/// Version of heads and of the manifests of rounds.
const FORMAT: u32 = 1;

/// Version of the manifests of rounds that hide definitions.
const SEALED_FORMAT: u32 = 2;

/// Version of the other manifests of rounds that leave a table out. Release 0.5.0 would take them for complete.
const STALLED_FORMAT: u32 = 3;

const TIMELINES: &str = "timelines/";
const ROUNDS: &str = "rounds/";
const DATA: &str = "data/";

/// The directory of a timeline, with a slash at its end.
pub(crate) fn directory(id: &str) -> Result<String, BackupError> {
    names::check_id(id).map_err(|_| no_timeline(id))?;
    Ok(format!("{TIMELINES}{id}/"))
}

/// The error for a name that no timeline has.
#[must_use]
pub fn no_timeline(id: &str) -> BackupError {
    BackupError::NoBackup(format!(
        "there is no timeline {id:?} here: `ebla backup timelines` shows all timelines"
    ))
}

/// The names in `folder` of the rounds that begin from `from` on, and before `until`. Timestamps of this era have 18
/// digits, so they sort as text.
fn between(folder: &str, from: Option<Hlc>, until: Option<Hlc>) -> Between {
    let name = |ts: Hlc| format!("{folder}{}", ts.0);
    Between { after: from.map(name), before: until.map(name) }
}
