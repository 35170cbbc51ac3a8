//! An immutable map from tokens to a few numbers, in frame-of-reference encoding.
//!
//! Writes of one period have close times, positions and counts, and few clients. So each column stores its least
//! value once, and each difference from it in as many bytes as the greatest needs:
//!
//! ```text
//!   values 70,001  70,004  70,200   ──▶   base 70,001, width 1, bytes 00 03 c7
//! ```

use crate::op::Token;
use std::cmp::Ordering;

/// Tokens in rising order, each with `N` numbers.
#[derive(Debug)]
pub struct TokenColumns<const N: usize> {
    count: usize,
    /// In rising order.
    clients: Box<[u128]>,
    /// The greatest `seq` of each client.
    last_seq: Column,
    issued_ms: Column,
    /// An index into `clients`.
    client: Column,
    /// How far `seq` lies below the greatest of its client.
    seq_below: Column,
    values: [Column; N],
}

#[derive(Debug)]
struct Column {
    base: u64,
    width: usize,
    bytes: Box<[u8]>,
}

impl<const N: usize> TokenColumns<N> {
    /// Packs `rows`, whose tokens must rise.
    #[must_use]
    pub fn new(rows: &[(Token, [u64; N])]) -> Self {
        let tokens = || rows.iter().map(|(token, _)| token);
        let mut clients: Vec<u128> = tokens().map(|token| token.client).collect();
        clients.sort_unstable();
        clients.dedup();
        let places: Vec<usize> =
            tokens().map(|token| clients.partition_point(|client| *client < token.client)).collect();
        let mut last_seq = vec![0_u64; clients.len()];
        for (token, place) in tokens().zip(&places) {
            last_seq[*place] = last_seq[*place].max(token.seq);
        }
        Self {
            count: rows.len(),
            clients: clients.as_slice().into(),
            last_seq: Column::new(last_seq.iter().copied()),
            issued_ms: Column::new(tokens().map(|token| token.issued_ms)),
            client: Column::new(places.iter().map(|place| *place as u64)),
            seq_below: Column::new(tokens().zip(&places).map(|(token, place)| last_seq[*place] - token.seq)),
            values: std::array::from_fn(|at| Column::new(rows.iter().map(move |(_, values)| values[at]))),
        }
    }

    /// The numbers of `token`.
    #[must_use]
    pub fn get(&self, token: Token) -> Option<[u64; N]> {
        // Nearly every new token ends here.
        if token.seq > self.last_seq.get(self.clients.binary_search(&token.client).ok()?) {
            return None;
        }
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = usize::midpoint(low, high);
            match self.token(middle).cmp(&token) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Some(self.values(middle)),
            }
        }
        None
    }

    /// All tokens with their numbers, in rising order.
    pub fn rows(&self) -> impl Iterator<Item = (Token, [u64; N])> {
        (0..self.count).map(move |at| (self.token(at), self.values(at)))
    }

    /// How many tokens it has.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// Its size in memory.
    pub(super) fn bytes(&self) -> usize {
        let keys = [&self.last_seq, &self.issued_ms, &self.client, &self.seq_below];
        let columns = keys.into_iter().chain(&self.values).map(|column| column.bytes.len());
        size_of::<Self>() + size_of_val(&*self.clients) + columns.sum::<usize>()
    }

    fn token(&self, at: usize) -> Token {
        let place = self.client.get(at) as usize;
        let seq = self.last_seq.get(place) - self.seq_below.get(at);
        Token { issued_ms: self.issued_ms.get(at), client: self.clients[place], seq }
    }

    fn values(&self, at: usize) -> [u64; N] {
        self.values.each_ref().map(|column| column.get(at))
    }
}

impl Column {
    fn new(values: impl ExactSizeIterator<Item = u64> + Clone) -> Self {
        let (base, greatest) = (values.clone().min().unwrap_or(0), values.clone().max().unwrap_or(0));
        let width = (u64::BITS - (greatest - base).leading_zeros()).div_ceil(8) as usize;
        // Each value is written as a whole word, and the next one overwrites its leading zeros.
        let mut bytes = vec![0_u8; values.len() * width + size_of::<u64>()];
        for (at, value) in values.enumerate() {
            bytes[at * width..][..size_of::<u64>()].copy_from_slice(&(value - base).to_le_bytes());
        }
        Self { base, width, bytes: bytes.into() }
    }

    fn get(&self, at: usize) -> u64 {
        let bytes = &self.bytes[at * self.width..][..self.width];
        self.base + bytes.iter().rfold(0_u64, |value, byte| (value << 8) | u64::from(*byte))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Numbers of every width.
    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![0..3_u64, (any::<u64>(), 0..64_u32).prop_map(|(number, shift)| number >> shift)]
    }

    fn token() -> impl Strategy<Value = Token> {
        (number(), number(), number()).prop_map(|(issued_ms, client, seq)| Token {
            issued_ms,
            client: u128::from(client) << 60,
            seq,
        })
    }

    proptest! {
        #[test]
        fn columns_answer_as_a_map(
            map in proptest::collection::btree_map(token(), number(), 0..20),
            other in token(),
        ) {
            let rows: Vec<_> = map.iter().map(|(token, value)| (*token, [*value])).collect();
            let columns = TokenColumns::new(&rows);
            prop_assert_eq!(columns.rows().collect::<Vec<_>>(), rows);
            for token in map.keys().chain([&other]) {
                prop_assert_eq!(columns.get(*token), map.get(token).map(|value| [*value]));
            }
        }
    }
}
