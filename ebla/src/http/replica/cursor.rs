//! The cursor of a replica, as the text `HISTORY.TS` or `HISTORY.TS.TOKEN`.
//!
//! That of an unfinished update is `HISTORY.TS..REST.TOKEN`, with a `!` behind the history if the table went back.
//! Release 0.3.0 finds no token in it, and so resyncs.

use ebla_client::{Hlc, WatchToken};
use ebla_kernel::ids::{Epoch, Lineage};
use ebla_kernel::watch::{Piece, Place, Token};
use ebla_replica::protocol::Rest;
use std::fmt;

#[derive(Clone, Default, Debug)]
pub struct Cursor {
    /// Names cluster and table. A table that is restored in another cluster can have the same id and log positions.
    pub history: String,
    /// The replica has the rows at this timestamp.
    pub ts: Hlc,
    /// Where its changes continue. Without one, the replica must resync.
    pub token: Option<WatchToken>,
    /// The keys that an unfinished update has not reached.
    pub rest: Option<Rest>,
    /// Whether that update must report `went_back`.
    pub went_back: bool,
}

impl Cursor {
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').peekable();
        let (history, ts) = (parts.next()?, Hlc(parts.next()?.parse().ok()?));
        let rest = match parts.next_if_eq(&"") {
            Some(_) => Some(Rest::decode(parts.next()?)?),
            None => None,
        };
        let (token, went_back) = (parts.next().and_then(|token| token.parse().ok()), history.ends_with('!'));
        Some(Self { history: history.trim_end_matches('!').to_owned(), ts, token, rest, went_back })
    }

    /// The epochs of the log positions in its token.
    pub fn epochs(&self) -> Vec<(Lineage, Epoch)> {
        let epoch = |piece: &Piece| match piece.place {
            Place::Entry { lineage, pos, .. } => Some((lineage, pos.epoch)),
            Place::Time(_) | Place::Rows(_) => None,
        };
        self.decoded_token().iter().flat_map(Token::pieces).filter_map(epoch).collect()
    }

    /// Its token, with the table and the positions.
    pub fn decoded_token(&self) -> Option<Token> {
        self.token.as_ref()?.to_string().parse().ok()
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}.{}", self.history, if self.went_back { "!" } else { "" }, self.ts.0)?;
        self.rest.iter().try_for_each(|rest| write!(f, "..{}", rest.encode()))?;
        self.token.iter().try_for_each(|token| write!(f, ".{token}"))
    }
}
