//! The cursor of a replica, as the text `HISTORY.TS` or `HISTORY.TS.TOKEN`.

use ebla_client::{Hlc, WatchToken};
use std::fmt;

#[derive(Clone, Default, Debug)]
pub struct Cursor {
    /// Names cluster and table. A table that is restored in another cluster can have the same id and log positions.
    pub history: String,
    /// The replica has the rows at this timestamp.
    pub ts: Hlc,
    /// Where its changes continue. Without one, the replica must resync.
    pub token: Option<WatchToken>,
}

impl Cursor {
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let (history, ts) = (parts.next()?.to_owned(), Hlc(parts.next()?.parse().ok()?));
        Some(Self { history, ts, token: parts.next().and_then(|token| token.parse().ok()) })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.history, self.ts.0)?;
        self.token.iter().try_for_each(|token| write!(f, ".{token}"))
    }
}
