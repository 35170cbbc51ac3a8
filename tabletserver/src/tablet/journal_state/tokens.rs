//! Names of writes that are folded: a retry of one is recognised as long as retries come, also by a process
//! that finds the fold in the log. The issue time of a write tells whether the server may have forgotten it
//! already.

use super::limits;
use crate::storage::clock::wall_ms;
use crate::storage::oplog::{Oplog, OplogError};
use ebla_kernel::entry::{Entry, LogEnd, Payload};
use ebla_kernel::ids::{OpSeq, Seq, TabletId, Writer};
use ebla_kernel::journal::marks::Record;
use ebla_kernel::journal::operation::OpId;
use ebla_kernel::limits::{TOKEN_CLOCK_SLACK_MS, TOKEN_WINDOW_MS};
use ebla_kernel::op::Token;
use ebla_kernel::tablet::token::{TokenColumns, loose_tokens_max};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long retries of a write come.
const WINDOW: Duration = Duration::from_millis(TOKEN_WINDOW_MS);

/// Names of writes by the operations that they became: those since a time, and those of a window before.
#[derive(Clone)]
pub struct Tokens {
    young: Generation,
    old: Generation,
    since: Instant,
    /// One that was issued before this may be forgotten, milliseconds since 1970.
    floor_ms: u64,
    /// Higher floors, for the clients whose tokens were forgotten before their issue time.
    client_floors_ms: BTreeMap<u128, u64>,
}

/// Names that are forgotten together. All but the newest are packed.
#[derive(Clone, Default)]
struct Generation {
    loose: BTreeMap<Token, OpId>,
    /// Oldest first, each with `issued_before_ms` as it was then.
    packed: Vec<(u64, Arc<TokenColumns<2>>)>,
    count: usize,
    /// All were issued before this, milliseconds since 1970.
    issued_before_ms: u64,
}

impl Generation {
    fn insert(&mut self, token: Token, id: OpId) {
        self.count += usize::from(self.loose.insert(token, id).is_none());
        self.issued_before_ms = self.issued_before_ms.max(token.issued_ms.saturating_add(1));
        if self.loose.len() >= loose_tokens_max(self.count) {
            let loose = std::mem::take(&mut self.loose).into_iter();
            let rows: Vec<_> = loose.map(|(token, id)| (token, [id.writer.0, id.seq.0])).collect();
            self.packed.push((self.issued_before_ms, Arc::new(TokenColumns::new(&rows))));
        }
    }

    fn get(&self, token: Token) -> Option<OpId> {
        let mut packed = self.packed.iter().rev().take_while(|(before_ms, _)| token.issued_ms < *before_ms);
        self.loose.get(&token).copied().or_else(|| packed.find_map(|(_, layer)| layer.get(token)).map(op_id))
    }

    fn iter(&self) -> impl Iterator<Item = (Token, OpId)> + '_ {
        let packed = self.packed.iter().flat_map(|(_, layer)| layer.rows());
        packed.map(|(token, id)| (token, op_id(id))).chain(self.loose.iter().map(|(token, id)| (*token, *id)))
    }
}

fn op_id([writer, seq]: [u64; 2]) -> OpId {
    OpId { writer: Writer(writer), seq: OpSeq(seq) }
}

impl Default for Tokens {
    fn default() -> Self {
        let (young, old, client_floors_ms) = Default::default();
        Self { young, old, since: Instant::now(), floor_ms: 0, client_floors_ms }
    }
}

impl Tokens {
    /// Those that another copy has told, which may have forgotten any that was issued before `floor_ms`.
    #[must_use]
    pub fn told(tokens: Vec<(Token, OpId)>, floor_ms: u64) -> Self {
        let mut told = Self { floor_ms, ..Self::default() };
        told.add(tokens);
        told
    }

    /// The operation that a write became.
    #[must_use]
    pub fn get(&self, token: Token) -> Option<OpId> {
        self.young.get(token).or_else(|| self.old.get(token))
    }

    /// Whether a write of this name may be folded although it is not here.
    #[must_use]
    pub fn may_have_had(&self, token: Token) -> bool {
        token.issued_ms < self.floor_ms
            || self.client_floors_ms.get(&token.client).is_some_and(|floor_ms| token.issued_ms < *floor_ms)
    }

    /// One that was issued before this may be forgotten, milliseconds since 1970.
    #[must_use]
    pub fn floor_ms(&self) -> u64 {
        let highest = self.client_floors_ms.values().copied().max();
        highest.map_or(0, |floor_ms| floor_ms.min(issued_by(wall_ms()))).max(self.floor_ms)
    }

    /// Another journal may have taken whatever was issued up to `now_ms`.
    pub fn doubt_before(&mut self, now_ms: u64) {
        self.floor_ms = issued_by(now_ms).max(self.floor_ms);
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = (Token, OpId)> + '_ {
        self.old.iter().chain(self.young.iter())
    }

    /// Takes in those of a tablet that this one continues from.
    pub fn join(&mut self, other: &Self) {
        self.floor_ms = other.floor_ms().max(self.floor_ms);
        // Two children of one tablet have its names in common.
        let new: Vec<_> = other.iter().filter(|(token, id)| self.young.get(*token) != Some(*id)).collect();
        self.add(new);
    }

    /// Remembers more.
    pub fn add(&mut self, tokens: impl IntoIterator<Item = (Token, OpId)>) {
        for (token, id) in tokens {
            if self.young.count >= limits::TOKENS_MAX / 2 {
                self.turn();
            }
            self.young.insert(token, id);
        }
    }

    /// Forgets those of which no retry comes any more. Gives how soon there may be others.
    pub fn forget_old(&mut self) -> Option<Duration> {
        if self.since.elapsed() >= WINDOW {
            self.turn();
        }
        let has_some = self.young.count + self.old.count > 0;
        has_some.then(|| WINDOW.saturating_sub(self.since.elapsed()))
    }

    fn turn(&mut self) {
        // The clock of a client may be ahead: that must not make later names old.
        self.floor_ms = self.old.issued_before_ms.min(wall_ms()).max(self.floor_ms);
        self.client_floors_ms.retain(|_, floor_ms| *floor_ms > self.floor_ms);
        if self.old.issued_before_ms > self.floor_ms {
            for (token, _) in self.old.iter().filter(|(token, _)| token.issued_ms >= self.floor_ms) {
                let floor_ms = self.client_floors_ms.entry(token.client).or_default();
                *floor_ms = token.issued_ms.saturating_add(1).max(*floor_ms);
            }
        }
        (self.old, self.since) = (std::mem::take(&mut self.young), Instant::now());
    }
}

/// A write that came before `ms` has a token from before this: the clock of its client may have been ahead.
fn issued_by(ms: u64) -> u64 {
    ms + TOKEN_CLOCK_SLACK_MS + 1
}

/// Those that the log of `tablet` has up to an entry. It knows none from before its own beginning.
///
/// # Errors
/// When the log cannot be read.
pub fn folded_before(oplog: &Oplog, tablet: TabletId, upto: LogEnd) -> Result<Tokens, OplogError> {
    let first = oplog.bounds(tablet).map(|(first, _)| first);
    let floor_ms = match first {
        Some(Seq(1)) => 0,
        Some(first) if first <= upto.pos.seq => {
            oplog.read(tablet, first, 1)?.first().map_or(0, |entry| issued_by(entry.ts.ms()))
        }
        Some(_) | None => issued_by(upto.ts.ms()),
    };
    let mut tokens = Tokens { floor_ms, ..Tokens::default() };
    let mut next = first.unwrap_or(Seq(u64::MAX));
    while next <= upto.pos.seq {
        let entries = oplog.read(tablet, next, crate::limits::REPLAY_BATCH_BYTES)?;
        let Some(last) = entries.last().map(Entry::seq) else { break };
        for entry in entries.iter().filter(|entry| entry.seq() <= upto.pos.seq) {
            if let Payload::Journal { record: Record::Fold(fold), .. } = &entry.payload {
                tokens.add(fold.tokens.iter().copied());
            }
        }
        next = last.next();
    }
    Ok(tokens)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::oplog::OplogConfig;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Pos};

    #[test]
    fn the_latest_names_stay_and_memory_is_bounded() {
        let token = |seq: u64| Token { issued_ms: 1, client: 1, seq };
        let id = |seq: u64| OpId { writer: Writer(7), seq: OpSeq(seq) };
        let (mut tokens, most) = (Tokens::default(), limits::TOKENS_MAX as u64);
        tokens.add((1..=2 * most).map(|seq| (token(seq), id(seq))));
        assert_eq!(tokens.iter().count(), limits::TOKENS_MAX);
        assert_eq!((tokens.get(token(1)), tokens.get(token(2 * most))), (None, Some(id(2 * most))));
        assert!(tokens.young.loose.len() + tokens.old.loose.len() < limits::TOKENS_MAX / 10);
        assert_eq!(tokens.get(token(most + 1)), Some(id(most + 1)));
        let later = Token { issued_ms: 2, ..token(1) };
        assert!(tokens.may_have_had(token(1)) && !tokens.may_have_had(later));
        for left in [limits::TOKENS_MAX / 2, 0] {
            tokens.since = Instant::now().checked_sub(WINDOW).unwrap();
            assert_eq!(tokens.forget_old().is_some(), left > 0);
            assert_eq!(tokens.iter().count(), left);
        }
    }

    #[test]
    fn a_forgotten_token_of_a_fast_clock_is_not_new() {
        let ahead = Token { issued_ms: u64::MAX / 2, client: 1, seq: 1 };
        let mut tokens = Tokens::told(vec![(ahead, op_id([7, 1]))], 0);
        for _ in 0..3 {
            tokens.turn();
        }
        assert!(tokens.get(ahead).is_none() && tokens.may_have_had(ahead));
        assert!(!tokens.may_have_had(Token { client: 2, ..ahead }));
        assert!(!tokens.may_have_had(Token { issued_ms: ahead.issued_ms + 1, ..ahead }));
        assert!(tokens.floor_ms() > tokens.floor_ms);
    }

    #[test]
    fn what_the_tablet_before_has_folded_may_be_forgotten_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap();
        // The log of a child begins behind that of its parent, whose names only memory had.
        let base = LogEnd { pos: Pos::new(Epoch(1), Seq(5)), hash: 0, ts: Hlc::new(1_000, 0) };
        let tokens = folded_before(&oplog, TabletId(5), base).unwrap();
        let may_have_had = |issued_ms| tokens.may_have_had(Token { issued_ms, client: 1, seq: 1 });
        let latest_ms = 1_000 + TOKEN_CLOCK_SLACK_MS;
        assert_eq!([may_have_had(latest_ms), may_have_had(latest_ms + 1)], [true, false]);
    }
}
