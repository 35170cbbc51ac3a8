//! What the operations of a write gave, as its token remembers it for minutes.
//!
//! Most operations give nothing. Then only their number is kept, so a batch takes no more memory than a single write.

use crate::op::OpResult;
use borsh::io::{Read, Write};
use borsh::{BorshDeserialize, BorshSerialize};

/// One result for each operation. Its bytes are those of a list of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Results(Kept);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Kept {
    AllDone(usize),
    Each(Box<[OpResult]>),
}

impl Results {
    /// Keeps `results`.
    #[must_use]
    pub fn of(results: &[OpResult]) -> Self {
        let are_done = results.iter().all(|result| *result == OpResult::Done);
        Self(if are_done { Kept::AllDone(results.len()) } else { Kept::Each(results.into()) })
    }

    /// The results, in the order of their operations.
    #[must_use]
    pub fn to_vec(&self) -> Vec<OpResult> {
        match &self.0 {
            Kept::AllDone(count) => vec![OpResult::Done; *count],
            Kept::Each(results) => results.to_vec(),
        }
    }
}

impl BorshSerialize for Results {
    fn serialize<W: Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        self.to_vec().serialize(writer)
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
        for list in [vec![], vec![OpResult::Done; 100], vec![OpResult::Done, OpResult::Counter(-7)]] {
            let (results, bytes) = (Results::of(&list), borsh::to_vec(&list).unwrap());
            assert_eq!((results.to_vec(), &borsh::to_vec(&results).unwrap()), (list, &bytes));
            assert_eq!(borsh::from_slice::<Results>(&bytes).unwrap(), results);
        }
        assert_eq!(Results::of(&vec![OpResult::Done; 100]).0, Kept::AllDone(100));
    }
}
