//! The rows that every database gets. Unlike those of `crate::rows`, their keys are loaded in no order and
//! their values are random bytes or random words, so that no store has an easy case.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng as _, RngExt as _};

/// 2^64 divided by the golden ratio. It is odd, so its multiples all differ, and they spread evenly.
const KEY_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Text has about 2,000 different words.
const VOCABULARY_BITS: usize = 11;

/// A key and its value.
pub type Row = (Bytes, Bytes);

/// How many rows there are and how large.
#[derive(Clone, Copy)]
pub struct Data {
    pub rows: u64,
    /// At least 8.
    pub value_bytes: usize,
    /// Of Ebla's table.
    pub tablets: u64,
    /// Ebla's tablet servers.
    pub servers: usize,
    pub is_text: bool,
    /// Whether a turn begins without the files in the page cache.
    pub is_cold: bool,
}

impl Data {
    /// Key of a row, 20 bytes.
    pub fn key(number: u64) -> Bytes {
        key_at(number.wrapping_mul(KEY_STEP))
    }

    /// The key at which about so many of the loaded rows end that begin with this row.
    pub fn key_after(self, number: u64, rows: u64) -> Bytes {
        key_at(number.wrapping_mul(KEY_STEP).saturating_add((u64::MAX / self.rows).saturating_mul(rows)))
    }

    /// Keys that cut the rows into equal tablets.
    pub fn split_keys(self) -> Vec<Bytes> {
        (1..self.tablets).map(|part| key_at(u64::MAX / self.tablets * part)).collect()
    }

    /// Any row of another tablet than that of this row. There must be one.
    pub fn apart_from(self, number: u64, rng: &mut SmallRng) -> u64 {
        let tablet = |number: u64| number.wrapping_mul(KEY_STEP) / (u64::MAX / self.tablets);
        loop {
            let other = rng.random_range(0..self.rows);
            if tablet(other) != tablet(number) {
                return other;
            }
        }
    }

    /// A row with a new value: its number, then random bytes or words.
    pub fn row(self, number: u64, rng: &mut SmallRng) -> Row {
        let mut value = vec![0; self.value_bytes];
        let (head, rest) = value.split_at_mut(size_of::<u64>());
        head.copy_from_slice(&number.to_le_bytes());
        if self.is_text {
            fill_words(rest, rng)
        } else {
            rng.fill_bytes(rest)
        }
        (Self::key(number), value.into())
    }

    /// Checks what a get returned.
    ///
    /// # Errors
    /// When the value is missing, has the wrong length or belongs to another row.
    pub fn check(self, number: u64, value: Option<Bytes>) -> Result<()> {
        let value = value.with_context(|| format!("row {number} is missing"))?;
        let is_right = value.len() == self.value_bytes && value.starts_with(&number.to_le_bytes());
        ensure!(is_right, "row {number} has a wrong value");
        Ok(())
    }
}

/// Words whose frequencies follow Zipf's law. Frequent ones are short, as in a language.
fn fill_words(text: &mut [u8], rng: &mut SmallRng) {
    let word = || {
        let bits = rng.random_range(0..VOCABULARY_BITS);
        let letters = rng.random_range(1_u64 << bits..2 << bits).wrapping_mul(KEY_STEP).to_be_bytes();
        letters.into_iter().take(3 + bits / 2).map(|byte| b'a' + byte % 26).chain(*b" ")
    };
    text.iter_mut().zip(std::iter::repeat_with(word).flatten()).for_each(|(place, byte)| *place = byte);
}

fn key_at(place: u64) -> Bytes {
    format!("row-{place:016x}").into()
}
