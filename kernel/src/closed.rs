//! Closed timestamps, and how they differ from the other timestamps of a log.
//!
//! | Timestamp | Meaning | Rises with positions |
//! |---|---|---|
//! | `Entry::ts` | when the entry was sequenced | strictly |
//! | `Entry::version_ts` | what its versions carry | for each row |
//! | `Entry::closed` | no later entry has a version at or below it | yes |

use crate::hlc::Hlc;

/// A timestamp at or below which some keys get no further version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Closed(Hlc);

impl Closed {
    /// Closes everything up to and including `ts`.
    #[must_use]
    pub const fn at(ts: Hlc) -> Self {
        Self(ts)
    }

    /// The latest timestamp that it covers.
    #[must_use]
    pub const fn ts(self) -> Hlc {
        self.0
    }

    /// Whether a read at `ts` is final.
    #[must_use]
    pub fn covers(self, ts: Hlc) -> bool {
        ts <= self.0
    }
}
