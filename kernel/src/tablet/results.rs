//! What the operations of a write gave, as its token remembers it for minutes.
//!
//! Most operations give nothing. Then only their number is kept, so a batch takes no more memory than a single write.

use crate::op::OpResult;
use borsh::io::{Read, Write};
use borsh::{BorshDeserialize, BorshSerialize};

/// One result for each operation. Its bytes are those of a list of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Results(pub(super) Kept);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Kept {
    AllDone(usize),
    Counter(i64),
    /// The serialized list, which is a quarter of its size and shares no buffer.
    Each(Box<[u8]>),
}

impl Results {
    /// Keeps `results`.
    #[must_use]
    pub fn of(results: &[OpResult]) -> Self {
        Self(match results {
            [OpResult::Counter(sum)] => Kept::Counter(*sum),
            _ if results.iter().all(|result| *result == OpResult::Done) => Kept::AllDone(results.len()),
            _ => Kept::Each(borsh::to_vec(results).expect("writing to a vector does not fail")[..].into()),
        })
    }

    /// The results, in the order of their operations.
    #[must_use]
    pub fn to_vec(&self) -> Vec<OpResult> {
        match &self.0 {
            Kept::AllDone(count) => vec![OpResult::Done; *count],
            Kept::Counter(sum) => vec![OpResult::Counter(*sum)],
            Kept::Each(bytes) => borsh::from_slice(bytes).expect("these bytes were made of such a list"),
        }
    }

    /// Bytes that they take outside of this value.
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Kept::AllDone(_) | Kept::Counter(_) => 0,
            Kept::Each(bytes) => bytes.len(),
        }
    }
}

impl BorshSerialize for Results {
    fn serialize<W: Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        match &self.0 {
            Kept::AllDone(_) | Kept::Counter(_) => self.to_vec().serialize(writer),
            Kept::Each(bytes) => writer.write_all(bytes),
        }
    }
}

impl BorshDeserialize for Results {
    fn deserialize_reader<R: Read>(reader: &mut R) -> borsh::io::Result<Self> {
        Vec::deserialize_reader(reader).map(|results| Self::of(&results))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_back_and_have_the_bytes_of_their_list() {
        let sum = || OpResult::Counter(-7);
        for list in [vec![], vec![OpResult::Done; 100], vec![sum()], vec![OpResult::Done, sum()]] {
            let (results, bytes) = (Results::of(&list), borsh::to_vec(&list).unwrap());
            assert_eq!((results.to_vec(), &borsh::to_vec(&results).unwrap()), (list, &bytes));
            assert_eq!(borsh::from_slice::<Results>(&bytes).unwrap(), results);
        }
        assert_eq!(Results::of(&vec![OpResult::Done; 100]).0, Kept::AllDone(100));
    }
}
