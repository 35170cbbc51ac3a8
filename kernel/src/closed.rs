//! Closed timestamps. They have their own type, so that the timestamp of an entry cannot pass for one.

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
