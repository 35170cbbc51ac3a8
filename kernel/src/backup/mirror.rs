//! What a tablet server decides for a *mirror*, a table whose rows come from rounds (y8, y9).
//!
//! `published` is the timestamp at which the server reads the mirror. It is none while the mirror cannot be read.

use crate::definition::{Mirror, MirrorState};
use crate::hlc::Hlc;
use crate::mutated;

impl Mirror {
    /// Whether its rows come from rounds. The published timestamp is then its present.
    #[inline]
    #[must_use]
    pub fn is_replayed(self) -> bool {
        self.state != MirrorState::Demoting && !mutated!(archive ReadsNewest)
    }

    /// Whether its leaders log the versions of rounds that end at `ts`.
    ///
    /// A published round is refused. It could bring back a row whose tombstone has been collected.
    #[must_use]
    pub fn takes_rounds(self, published: Option<Hlc>, ts: Hlc) -> bool {
        match self.state {
            MirrorState::Filling => true,
            MirrorState::Following => {
                published.is_some_and(|published| published < ts) || mutated!(archive LateRoundApplied)
            }
            MirrorState::Importing | MirrorState::Demoting | MirrorState::Damaged => false,
        }
    }
}

/// The time from which the retention of a table reaches back. A mirror that cannot be read keeps everything.
#[must_use]
pub fn retention_now(mirror: Option<Mirror>, published: Option<Hlc>, clock: Hlc) -> Hlc {
    let is_replayed = mirror.is_some_and(Mirror::is_replayed) && !mutated!(archive StandbyCollects);
    if is_replayed { published.unwrap_or(Hlc::MIN) } else { clock }
}
