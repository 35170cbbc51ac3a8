//! Which writes this copy's log holds, by the name their clients gave them.
//!
//! The table covers the whole log from `floor_ms` on: queued entries, entries of earlier
//! epochs and token fences too (m37). A token issued before the floor is refused, never run:
//! it may have run once and been forgotten.
//!
//! A busy tablet remembers millions of tokens, and its children begin with all of them while writes wait. So only
//! the newest lie in a map. The others are packed into small, immutable layers, which a clone shares.
//!
//! | File | What it holds |
//! |---|---|
//! | `token/layer.rs` | records as numbers |
//! | `token/columns.rs` | tokens and their numbers in a few bytes each |
//! | `token/limits.rs` | the sizes of layers |

mod columns;
mod layer;
mod limits;

pub use columns::TokenColumns;
pub use limits::loose_tokens_max;

use super::results::Results;
use crate::entry::{Entry, Payload, Written};
use crate::hlc::Hlc;
use crate::ids::{Pos, Seq};
use crate::limits::{TOKEN_WINDOW_MS, TOKENS_PER_SERVER_MAX};
use crate::mutated;
use crate::op::{AckLevel, Committed, Token};
use borsh::{BorshDeserialize, BorshSerialize};
use layer::Layer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The log's record of a token.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum TokenRecord {
    /// A write stands in the log.
    Write {
        /// Where.
        pos: Pos,
        /// At what timestamp.
        ts: Hlc,
        /// The level that its client asked for.
        level: AckLevel,
        /// What its operations gave.
        results: Results,
        /// The revert that took it back, if one did. Boxed, because few writes have one.
        reverted: Option<Box<Pos>>,
    },
    /// No write with this token may run after this position.
    Fenced {
        /// Where the fence stands.
        pos: Pos,
    },
}

impl TokenRecord {
    /// The entry that decides.
    #[must_use]
    pub fn pos(&self) -> Pos {
        match self {
            Self::Write { reverted: Some(by), .. } => **by,
            Self::Write { pos, .. } | Self::Fenced { pos } => *pos,
        }
    }

    /// The answer to the client of a write that stands.
    #[must_use]
    pub fn committed(&self) -> Option<Committed> {
        match self {
            Self::Write { pos, ts, level, results, reverted: None } => {
                Some(Committed { pos: *pos, ts: *ts, level: *level, results: results.to_vec() })
            }
            Self::Write { .. } | Self::Fenced { .. } => None,
        }
    }

    /// Whether a fence or a revert decided that no write of the token stands.
    #[must_use]
    pub fn is_fence(&self) -> bool {
        matches!(self, Self::Fenced { .. })
    }

    /// Its size in a map. Tokens come in rising order, which leaves the nodes half empty.
    fn loose_bytes(&self) -> usize {
        let results = if let Self::Write { results, .. } = self { results.heap_bytes() } else { 0 };
        2 * size_of::<(Token, Self)>() + results
    }

    /// Which of two records of one token counts: a write, and else the younger.
    fn or_older(self, older: Self) -> Self {
        if self.is_fence() && !older.is_fence() { older } else { self }
    }
}

/// The tokens of one copy's log.
#[derive(Clone, Debug, Default)]
pub struct TokenTable {
    /// The newest records.
    loose: BTreeMap<Token, TokenRecord>,
    loose_bytes: usize,
    /// What was noted before, oldest first.
    shared: Vec<Shared>,
    /// Totals of the layers: a busy tablet has hundreds of them, and each of its steps asks.
    shared_records: usize,
    shared_bytes: usize,
    floor_ms: u64,
}

/// A layer in its table.
#[derive(Clone, Debug)]
struct Shared {
    layer: Arc<Layer>,
    /// No token of it or of an older one was issued later, milliseconds since 1970.
    issued_ms: u64,
}

/// The result of looking a token up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TokenLookup {
    /// The log holds it.
    Known(TokenRecord),
    /// The log does not hold it.
    New,
    /// It is older than what is remembered.
    TooOld,
}

impl TokenTable {
    /// A table that is complete for tokens issued from `floor_ms` on.
    #[must_use]
    pub fn complete_from(floor_ms: u64) -> Self {
        Self { floor_ms, ..Self::default() }
    }

    /// Remembers the tokens of a log entry.
    pub fn note_entry(&mut self, entry: &Entry) {
        match &entry.payload {
            Payload::EpochStart { .. }
            | Payload::Close
            | Payload::Seal(_)
            | Payload::Unseal { .. }
            | Payload::Transaction(_)
            | Payload::Apply(_)
            | Payload::Journal { .. } => {}
            Payload::Write(write) => {
                let is_kept = |own: &Written<'_>| own.ts == entry.ts || !mutated!(PackedTokensForgotten);
                for Written { ts, token, .. } in entry.writes().filter(is_kept) {
                    let Some(token) = token else { return };
                    let (pos, level, results) = (entry.pos, write.level, Results::of(&write.results));
                    self.note(token, TokenRecord::Write { pos, ts, level, results, reverted: None });
                }
            }
            Payload::TokenFence { token } => self.note(*token, TokenRecord::Fenced { pos: entry.pos }),
            Payload::Revert { targets } => {
                for target in targets.iter().filter(|_| !mutated!(RevertedTokensForgotten)) {
                    self.note_reverted(target.token, target.pos, entry.pos);
                }
            }
        }
    }

    fn note_reverted(&mut self, token: Option<Token>, target: Pos, by: Pos) {
        let Some(token) = token else { return };
        let Some(TokenRecord::Write { pos, ts, level, results, .. }) = self.get(token) else { return };
        if pos == target {
            let record = TokenRecord::Write { pos, ts, level, results, reverted: Some(Box::new(by)) };
            self.note(token, record);
        }
    }

    /// Remembers what the log says of `token`.
    pub fn note(&mut self, token: Token, record: TokenRecord) {
        if token.issued_ms < self.floor_ms {
            return;
        }
        self.loose_bytes += record.loose_bytes();
        self.loose_bytes -= self.loose.insert(token, record).map_or(0, |known| known.loose_bytes());
        if self.loose.len() >= loose_tokens_max(self.shared_records) {
            self.pack();
        }
    }

    /// Makes a layer of the loose records.
    fn pack(&mut self) {
        let loose = std::mem::take(&mut self.loose);
        self.loose_bytes = 0;
        self.push(Arc::new(Layer::new(&loose)));
    }

    /// Adds the youngest layer, unless nothing of it counts.
    fn push(&mut self, layer: Arc<Layer>) {
        if layer.count() == 0 || layer.issued_ms < self.floor_ms {
            return;
        }
        let issued_ms = self.shared.last().map_or(0, |older| older.issued_ms).max(layer.issued_ms);
        self.shared_records += layer.count();
        self.shared_bytes += layer.bytes();
        self.shared.push(Shared { layer, issued_ms });
    }

    /// Replaces each layer, and counts everything again.
    fn rebuild(&mut self, replace: impl Fn(Arc<Layer>) -> Arc<Layer>) {
        (self.shared_records, self.shared_bytes) = (0, 0);
        for shared in std::mem::take(&mut self.shared) {
            self.push(replace(shared.layer));
        }
        self.loose_bytes = self.loose.values().map(TokenRecord::loose_bytes).sum();
        if self.loose.is_empty() {
            // An emptied map keeps a node.
            self.loose = BTreeMap::new();
        }
    }

    /// What is known of a token: its write, if one layer has one.
    fn get(&self, token: Token) -> Option<TokenRecord> {
        let shared = self.shared.iter().rev().take_while(|shared| token.issued_ms <= shared.issued_ms);
        let packed = shared.filter_map(|shared| shared.layer.get(token));
        self.loose.get(&token).cloned().into_iter().chain(packed).reduce(TokenRecord::or_older)
    }

    /// Visits each token from the floor on once, in rising order. It unpacks one record of each layer at a time.
    fn visit(&self, mut each: impl FnMut(Token, TokenRecord)) {
        let newest = Layer::new(&self.loose);
        let layers = std::iter::once(&newest).chain(self.shared.iter().rev().map(|shared| &*shared.layer));
        let mut layers: Vec<_> = layers.map(Layer::records).collect();
        let ages = 0..layers.len();
        let mut next = |age: usize| layers[age].next().map(|(token, record)| ((token, age), record));
        let mut heads: BTreeMap<(Token, usize), TokenRecord> = ages.filter_map(&mut next).collect();
        while let Some(((token, age), record)) = heads.pop_first() {
            heads.extend(next(age));
            match heads.iter_mut().next().filter(|((other, _), _)| *other == token) {
                Some((_, older)) => *older = record.or_older(older.clone()),
                None if token.issued_ms >= self.floor_ms => each(token, record),
                None => {}
            }
        }
    }

    /// Looks `token` up at wall time `wall_ms`.
    #[must_use]
    pub fn look_up(&self, token: Token, wall_ms: u64) -> TokenLookup {
        if token.issued_ms < self.floor_ms {
            return TokenLookup::TooOld;
        }
        match self.get(token) {
            Some(record) => TokenLookup::Known(record),
            None if token.issued_ms < wall_ms.saturating_sub(TOKEN_WINDOW_MS) => TokenLookup::TooOld,
            None => TokenLookup::New,
        }
    }

    /// Forgets the tokens issued before `floor_ms`; from then on they are too old.
    pub fn forget_before(&mut self, floor_ms: u64) {
        if floor_ms <= self.floor_ms {
            return;
        }
        self.floor_ms = floor_ms;
        self.loose = self.loose.split_off(&Token { issued_ms: floor_ms, client: 0, seq: 0 });
        // A layer stays until its newest token is old. No lookup returns the others.
        self.rebuild(|layer| layer);
    }

    /// Forgets what entries from `from` on said: they were never written.
    pub fn cut(&mut self, from: Seq) {
        cut(&mut self.loose, from);
        self.rebuild(|layer| {
            if layer.last < from {
                return layer;
            }
            let mut records: BTreeMap<_, _> = layer.records().collect();
            cut(&mut records, from);
            Arc::new(Layer::new(&records))
        });
    }

    /// The tokens of two logs together. A token that both know has one record with a write, if any
    /// has one: its rows lay in one of the two.
    #[must_use]
    pub fn join(mut self, mut other: Self) -> Self {
        let floor_ms = self.floor_ms.max(other.floor_ms);
        self.pack();
        other.pack();
        // Two children of one tablet have its layers in common.
        let known: BTreeSet<_> = other.shared.iter().map(|shared| Arc::as_ptr(&shared.layer)).collect();
        let own = self.shared.into_iter().filter(|shared| !known.contains(&Arc::as_ptr(&shared.layer)));
        own.for_each(|shared| other.push(shared.layer));
        other.forget_before(floor_ms);
        other
    }

    /// The table's bytes, for a copy that begins where this log is: a map of the records, then the floor. When they
    /// are more than `bytes_max` or [`TOKENS_PER_SERVER_MAX`], older tokens are left out, and are too old there.
    #[must_use]
    pub fn encode(&self, bytes_max: usize) -> Vec<u8> {
        let mut skipped = self.len().saturating_sub(TOKENS_PER_SERVER_MAX);
        loop {
            let bytes = self.encode_without(skipped);
            if bytes.len() <= bytes_max || skipped == self.len() {
                return bytes;
            }
            skipped += (self.len() - skipped).div_ceil(2);
        }
    }

    /// The bytes of the table, with a floor above so many of its oldest tokens.
    fn encode_without(&self, mut skipped: usize) -> Vec<u8> {
        let (mut bytes, mut count, mut floor_ms) = (vec![0_u8; size_of::<u32>()], 0_u32, self.floor_ms);
        self.visit(|token, record| {
            if skipped > 0 {
                (skipped, floor_ms) = (skipped - 1, token.issued_ms.saturating_add(1));
            } else if token.issued_ms >= floor_ms {
                (token, record).serialize(&mut bytes).expect("writing to a vector does not fail");
                count += 1;
            }
        });
        bytes[..size_of::<u32>()].copy_from_slice(&count.to_le_bytes());
        bytes.extend(floor_ms.to_le_bytes());
        bytes
    }

    /// Reads a table back; none for bytes that are none.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut records, floor_ms) = bytes.split_last_chunk::<8>()?;
        let mut table = Self::complete_from(u64::from_le_bytes(*floor_ms));
        for _ in 0..u32::deserialize(&mut records).ok()? {
            let (token, record) = <(Token, TokenRecord)>::deserialize(&mut records).ok()?;
            table.note(token, record);
        }
        records.is_empty().then_some(table)
    }

    /// Issue time from which on the table is complete, milliseconds since 1970.
    #[must_use]
    pub fn floor_ms(&self) -> u64 {
        self.floor_ms
    }

    /// Issue time, milliseconds since 1970, from which on no token is known and none is
    /// forgotten.
    #[must_use]
    pub fn unknown_from_ms(&self) -> u64 {
        let loose = self.loose.last_key_value().map(|(token, _)| token.issued_ms);
        let newest = loose.max(self.shared.last().map(|shared| shared.issued_ms));
        newest.map_or(0, |issued_ms| issued_ms.saturating_add(1)).max(self.floor_ms)
    }

    /// Its size in memory. A layer counts in each table that shares it.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.shared_bytes + self.loose_bytes
    }

    /// How many tokens are remembered; one that two layers know counts twice.
    #[must_use]
    pub fn len(&self) -> usize {
        self.shared_records + self.loose.len()
    }

    /// Whether none is.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Forgets what entries from `from` on said.
fn cut(records: &mut BTreeMap<Token, TokenRecord>, from: Seq) {
    records.retain(|_, record| match record {
        TokenRecord::Write { pos, reverted, .. } => {
            reverted.take_if(|by| by.seq >= from);
            pos.seq < from
        }
        TokenRecord::Fenced { pos } => pos.seq < from,
    });
}

#[cfg(test)]
mod tests {
    use super::limits::LAYER_TOKENS_MAX;
    use super::*;
    use crate::op::OpResult;
    use proptest::prelude::*;

    fn token(issued_ms: u64, seq: u64) -> Token {
        Token { issued_ms, client: 1, seq }
    }

    #[test]
    fn a_forgotten_token_is_too_old_and_never_new() {
        let mut table = TokenTable::default();
        table.note(token(10, 1), TokenRecord::Fenced { pos: Pos::ZERO });
        table.note(token(20, 2), TokenRecord::Fenced { pos: Pos::ZERO });
        table.forget_before(15);
        assert_eq!(table.look_up(token(10, 1), 20), TokenLookup::TooOld);
        assert!(matches!(table.look_up(token(20, 2), 20), TokenLookup::Known(_)));
        assert_eq!(table.look_up(token(20, 3), 20), TokenLookup::New);
    }

    #[test]
    fn joined_tables_know_what_either_knew_from_the_higher_floor_on() {
        let write = TokenRecord::Write {
            pos: Pos::ZERO,
            ts: Hlc(7),
            level: AckLevel::Leader,
            results: Results::of(&[]),
            reverted: None,
        };
        let fence = || TokenRecord::Fenced { pos: Pos::ZERO };
        let (mut left, mut right) = (TokenTable::default(), TokenTable::complete_from(15));
        left.note(token(10, 1), fence());
        left.note(token(20, 2), fence());
        right.note(token(20, 2), write.clone());
        right.note(token(30, 3), fence());
        for joined in [left.clone().join(right.clone()), right.join(left)] {
            assert_eq!(joined.get(token(20, 2)).as_ref(), Some(&write));
            let joined = TokenTable::decode(&joined.encode(usize::MAX)).unwrap();
            assert_eq!((joined.len(), joined.floor_ms()), (2, 15));
            assert_eq!(joined.look_up(token(10, 1), 20), TokenLookup::TooOld);
            assert_eq!(joined.look_up(token(20, 2), 20), TokenLookup::Known(write.clone()));
        }
    }

    fn write(seq: u64) -> TokenRecord {
        let (pos, ts) = (Pos { seq: Seq(seq), ..Pos::ZERO }, Hlc(seq));
        TokenRecord::Write { pos, ts, level: AckLevel::Leader, results: Results::of(&[]), reverted: None }
    }

    /// A step with a table. `Clone` makes another table that shares its layers from there on.
    #[derive(Clone, Debug)]
    enum Step {
        Note(u64),
        Revert(u64),
        Cut(u64),
        Forget(u64),
        Clone,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0_u64..40).prop_map(Step::Note),
            1 => (0_u64..40).prop_map(Step::Revert),
            1 => (20_u64..80).prop_map(Step::Cut),
            1 => (0_u64..20).prop_map(Step::Forget),
            2 => Just(Step::Clone),
        ]
    }

    proptest! {
        /// However often a table is shared, each table answers as one flat map would.
        #[test]
        fn layers_say_what_one_map_would(steps in proptest::collection::vec(step(), 0..200)) {
            let mut table = TokenTable::default();
            let mut model: BTreeMap<Token, TokenRecord> = BTreeMap::new();
            let mut kept: Vec<(TokenTable, BTreeMap<Token, TokenRecord>)> = Vec::new();
            for (seq, step) in (1..).zip(steps) {
                match step {
                    // A log holds a token once.
                    Step::Note(issued) if model.contains_key(&token(issued, issued)) => {}
                    Step::Note(issued) => {
                        table.note(token(issued, issued), write(seq));
                        if issued >= table.floor_ms() {
                            model.insert(token(issued, issued), write(seq));
                        }
                    }
                    Step::Revert(issued) => {
                        let by = Pos { seq: Seq(seq), ..Pos::ZERO };
                        let Some(record) = model.get_mut(&token(issued, issued)) else { continue };
                        let TokenRecord::Write { pos, reverted, .. } = record else { continue };
                        table.note_reverted(Some(token(issued, issued)), *pos, by);
                        *reverted = Some(Box::new(by));
                    }
                    Step::Cut(from) => {
                        table.cut(Seq(from));
                        cut(&mut model, Seq(from));
                    }
                    Step::Forget(floor) => {
                        table.forget_before(floor);
                        model.retain(|token, _| token.issued_ms >= floor.max(table.floor_ms()));
                    }
                    Step::Clone => kept.push((table.clone(), model.clone())),
                }
                let counts = || table.shared.iter().map(|shared| shared.layer.count()).chain([table.loose.len()]);
                prop_assert!(counts().all(|count| count <= LAYER_TOKENS_MAX));
                prop_assert_eq!(table.len(), counts().sum::<usize>());
                prop_assert_eq!(table.is_empty(), table.bytes() == 0);
            }
            kept.push((table, model));
            for (table, model) in kept {
                // The format of all releases.
                let bytes = borsh::to_vec(&(&model, table.floor_ms())).unwrap();
                prop_assert_eq!(&table.encode(usize::MAX), &bytes);
                prop_assert!(TokenTable::decode(&bytes[..bytes.len() - 1]).is_none());
                prop_assert_eq!(&TokenTable::decode(&bytes).unwrap().encode(usize::MAX), &bytes);
                for issued in table.floor_ms()..40 {
                    let known = model.get(&token(issued, issued));
                    prop_assert_eq!(table.get(token(issued, issued)), known.cloned());
                }
            }
        }
    }

    #[test]
    fn a_table_that_is_too_large_to_send_forgets_its_oldest_tokens() {
        let mut table = TokenTable::complete_from(3);
        (3..1_000).for_each(|seq| table.note(token(seq, seq), write(seq)));
        let whole = table.encode(usize::MAX);
        assert_eq!(table.encode(whole.len()), whole);
        let part = table.encode(whole.len() / 3);
        let sent = TokenTable::decode(&part).unwrap();
        assert!(part.len() <= whole.len() / 3 && sent.len() > 200, "{} tokens were sent", sent.len());
        for seq in 3..1_000 {
            let known = sent.look_up(token(seq, seq), 1_000);
            match seq < sent.floor_ms() {
                true => assert_eq!(known, TokenLookup::TooOld),
                false => assert_eq!(known, TokenLookup::Known(write(seq))),
            }
        }
        assert!(TokenTable::decode(&table.encode(1)).unwrap().is_empty());
    }

    #[test]
    fn splits_and_merges_neither_copy_nor_multiply_layers() {
        let mut table = TokenTable::default();
        (0..1_000).for_each(|seq| table.note(token(seq, seq), write(seq)));
        let first = Arc::clone(&table.shared[0].layer);
        for seq in 1_000..1_010 {
            let mut child = table.clone();
            child.note(token(seq, seq), write(seq));
            table = table.join(child);
        }
        assert!(Arc::ptr_eq(&first, &table.shared[0].layer));
        assert!(table.len() <= 1_010 + LAYER_TOKENS_MAX, "{} tokens", table.len());
        assert!((0..1_010).all(|seq| table.get(token(seq, seq)) == Some(write(seq))));
    }

    #[test]
    fn the_results_of_a_batch_count_as_bytes() {
        let (mut table, results) = (TokenTable::default(), Results::of(&vec![OpResult::Counter(1); 1_000]));
        let batch = TokenRecord::Write {
            pos: Pos::ZERO,
            ts: Hlc(1),
            level: AckLevel::Leader,
            results,
            reverted: None,
        };
        for seq in 1..10 {
            table.note(token(seq, seq), batch.clone());
            assert!((9_000..10_000).contains(&(table.bytes() / table.len())), "{} bytes", table.bytes());
        }
    }

    #[test]
    fn the_window_moves_with_the_wall_clock() {
        let table = TokenTable::default();
        assert_eq!(table.look_up(token(10, 1), 10 + TOKEN_WINDOW_MS), TokenLookup::New);
        assert_eq!(table.look_up(token(10, 1), 11 + TOKEN_WINDOW_MS), TokenLookup::TooOld);
    }
}
