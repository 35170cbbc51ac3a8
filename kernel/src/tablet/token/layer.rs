//! The token records of a stretch of one log, packed into columns.
//!
//! A write without results, or with one counter, is five numbers: epoch, index, timestamp, form and value. Any other
//! record is serialized, and its value is the offset of its bytes.

use super::TokenRecord;
use super::columns::TokenColumns;
use crate::hlc::Hlc;
use crate::ids::{Epoch, Pos, Seq};
use crate::op::{AckLevel, Token};
use crate::tablet::results::{Kept, Results};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

// A form is one of these, plus `FORMS` times the number of the level.
const ALL_DONE: u64 = 0;
const COUNTER: u64 = 1;
const SERIALIZED: u64 = 2;
const FORMS: u64 = 3;

/// Records that no longer change.
#[derive(Debug)]
pub(super) struct Layer {
    columns: TokenColumns<5>,
    serialized: Box<[u8]>,
    /// No record was decided by a later entry.
    pub last: Seq,
    /// No token was issued later, milliseconds since 1970.
    pub issued_ms: u64,
}

impl Layer {
    pub(super) fn new(records: &BTreeMap<Token, TokenRecord>) -> Self {
        let mut serialized = Vec::new();
        let rows: Vec<_> =
            records.iter().map(|(token, record)| (*token, pack(record, &mut serialized))).collect();
        Self {
            columns: TokenColumns::new(&rows),
            serialized: serialized.into(),
            last: rows.iter().map(|(_, [_, seq, ..])| Seq(*seq)).max().unwrap_or_default(),
            issued_ms: rows.last().map_or(0, |(token, _)| token.issued_ms),
        }
    }

    pub(super) fn get(&self, token: Token) -> Option<TokenRecord> {
        self.columns.get(token).map(|numbers| self.unpack(numbers))
    }

    /// In the order of their tokens.
    pub(super) fn records(&self) -> impl Iterator<Item = (Token, TokenRecord)> {
        self.columns.rows().map(move |(token, numbers)| (token, self.unpack(numbers)))
    }

    pub(super) fn count(&self) -> usize {
        self.columns.count()
    }

    pub(super) fn bytes(&self) -> usize {
        self.columns.bytes() + self.serialized.len()
    }

    fn unpack(&self, [epoch, seq, ts, form, value]: [u64; 5]) -> TokenRecord {
        let results = Results(match form % FORMS {
            ALL_DONE => Kept::AllDone(value as usize),
            COUNTER => Kept::Counter(value.cast_signed()),
            _ => {
                let mut bytes = &self.serialized[value as usize..];
                return TokenRecord::deserialize(&mut bytes).expect("this layer has serialized it");
            }
        });
        let level = match form / FORMS {
            0 => AckLevel::Leader,
            1 => AckLevel::InSync,
            2 => AckLevel::Local,
            number => AckLevel::Copies((number - 3) as u8),
        };
        TokenRecord::Write {
            pos: Pos::new(Epoch(epoch), Seq(seq)),
            ts: Hlc(ts),
            level,
            results,
            reverted: None,
        }
    }
}

fn pack(record: &TokenRecord, serialized: &mut Vec<u8>) -> [u64; 5] {
    let (pos, offset) = (record.pos(), serialized.len() as u64);
    let [ts, form, value] = as_numbers(record).unwrap_or_else(|| {
        record.serialize(serialized).expect("writing to a vector does not fail");
        [0, SERIALIZED, offset]
    });
    [pos.epoch.0, pos.seq.0, ts, form, value]
}

/// The timestamp, form and value of a record that needs no more.
fn as_numbers(record: &TokenRecord) -> Option<[u64; 3]> {
    let TokenRecord::Write { ts, level, results, reverted: None, .. } = record else { return None };
    let (form, value) = match results.0 {
        Kept::AllDone(count) => (ALL_DONE, count as u64),
        Kept::Counter(sum) => (COUNTER, sum.cast_unsigned()),
        Kept::Each(_) => return None,
    };
    let level = match *level {
        AckLevel::Leader => 0,
        AckLevel::InSync => 1,
        AckLevel::Local => 2,
        AckLevel::Copies(copies) => 3 + u64::from(copies),
    };
    Some([ts.0, form + FORMS * level, value])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::OpResult::{Counter, Done, Sealed};

    #[test]
    fn every_kind_of_record_comes_back() {
        let (pos, ts) = (Pos::new(Epoch(2), Seq(9)), Hlc(77));
        let lists = [
            vec![],
            vec![Done; 3],
            vec![Counter(i64::MIN)],
            vec![Counter(-1)],
            vec![Done, Counter(5)],
            vec![Sealed("sum".into())],
        ];
        let mut records = vec![TokenRecord::Fenced { pos }];
        for level in [AckLevel::Leader, AckLevel::InSync, AckLevel::Local, AckLevel::Copies(u8::MAX)] {
            for list in &lists {
                let write =
                    |reverted| TokenRecord::Write { pos, ts, level, results: Results::of(list), reverted };
                records.extend([None, Some(Box::new(Pos::new(Epoch(2), Seq(12))))].map(write));
            }
        }
        let records: BTreeMap<_, _> =
            (0..).map(|seq| Token { issued_ms: 5, client: 1, seq }).zip(records).collect();
        let layer = Layer::new(&records);
        assert_eq!(layer.records().collect::<BTreeMap<_, _>>(), records);
        assert_eq!((layer.last, layer.issued_ms), (Seq(12), 5));
    }

    #[test]
    fn the_token_of_a_hot_counter_takes_a_dozen_bytes() {
        let add = |seq: u64| {
            let token = Token { issued_ms: 1_800_000_000_000 + seq / 40, client: u128::from(seq % 8), seq };
            let (pos, ts) = (Pos::new(Epoch(3), Seq(seq)), Hlc::new(token.issued_ms, 0));
            let results = Results::of(&[Counter(seq.cast_signed())]);
            (token, TokenRecord::Write { pos, ts, level: AckLevel::Copies(2), results, reverted: None })
        };
        let layer = Layer::new(&(1_000_000..1_004_000).map(add).collect());
        assert!(layer.bytes() <= 12 * layer.count(), "{} bytes", layer.bytes());
    }
}
