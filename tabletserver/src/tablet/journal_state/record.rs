//! The records of a copy's journal on disk.
//!
//! ```text
//! record := 01 · last log entry (position, hash, timestamp) · marks     ; what is folded up to that entry
//!         | 02 · operation                                              ; kernel::journal::operation
//!         | 03 · table (4) · lineage (8) · copy (8) · keys              ; the copy has left this server
//! ```
//!
//! The last record of the first kind counts. Operations that it calls folded count no more.

use crate::storage::oplog::OplogError;
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Lineage, ReplicaId, TableId};
use ebla_kernel::journal::marks::Marks;
use ebla_kernel::journal::operation::{BadBytes, Operation};
use ebla_kernel::range::KeyRange;

const FOLDED: u8 = 1;
const OPERATION: u8 = 2;
const LEFT: u8 = 3;

/// The marks at an entry of the log.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Folded {
    /// The entry, at or below a Q.
    pub at: LogEnd,
    /// What the log says up to there.
    pub marks: Marks,
}

/// A copy that has left this server before everything of its journal was folded.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Left {
    /// The table.
    pub table: TableId,
    /// What its history went back to.
    pub lineage: Lineage,
    /// The copy.
    pub copy: ReplicaId,
    /// The keys of the tablet.
    pub range: KeyRange,
}

/// A journal as a start finds it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// What was folded; none when there is no journal.
    pub folded: Option<Folded>,
    /// Operations with the numbers of their records, in their order. Some may be folded.
    pub operations: Vec<(u64, Operation)>,
    /// Set when the copy has left.
    pub left: Option<Left>,
    /// The number of the last record; 0 for none.
    pub last: u64,
    /// Numbers of records that cannot be read.
    pub damaged: Vec<u64>,
}

/// The record of what is folded.
#[must_use]
pub fn folded(folded: &Folded) -> Vec<u8> {
    with_kind(FOLDED, folded)
}

/// The record of an operation.
#[must_use]
pub fn operation(operation: &Operation) -> Vec<u8> {
    let mut record = vec![OPERATION];
    record.extend(operation.encode());
    record
}

/// The record of a copy that has left.
#[must_use]
pub fn left(left: &Left) -> Vec<u8> {
    with_kind(LEFT, left)
}

fn with_kind<T: BorshSerialize>(kind: u8, content: &T) -> Vec<u8> {
    let mut record = vec![kind];
    content.serialize(&mut record).expect("writing to a vector does not fail");
    record
}

/// Reads the records of a journal, as far as they can be read.
///
/// # Errors
/// `NewerFormat` for a record of a later version.
pub fn read(records: &[(u64, Vec<u8>)]) -> Result<Found, OplogError> {
    let mut found = Found::default();
    for (number, record) in records {
        let is_read = match record.split_first() {
            Some((&FOLDED, content)) => match borsh::from_slice(content) {
                Ok(folded) => {
                    // A copy that came back under the same name has left no more.
                    (found.folded, found.left) = (Some(folded), None);
                    true
                }
                Err(_) => false,
            },
            Some((&OPERATION, content)) => match Operation::decode(content) {
                Ok(operation) => {
                    found.operations.push((*number, operation));
                    true
                }
                Err(BadBytes::UnknownFormat(format)) => return Err(OplogError::NewerFormat { format }),
                Err(BadBytes::Malformed) => false,
            },
            Some((&LEFT, content)) => match borsh::from_slice(content) {
                Ok(left) => {
                    found.left = Some(left);
                    true
                }
                Err(_) => false,
            },
            Some((&format, _)) => return Err(OplogError::NewerFormat { format }),
            None => false,
        };
        if !is_read {
            found.damaged.push(*number);
        }
        found.last = *number;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, OpSeq, Pos, Seq, Writer};
    use ebla_kernel::journal::operation::{Known, OpId};

    #[test]
    fn the_last_word_of_what_is_folded_counts() {
        let written = Operation {
            id: OpId { writer: Writer(7), seq: OpSeq(1) },
            stamp: Hlc(9),
            place: Seq(3),
            seen: Known::new(),
            token: None,
            changes: Vec::new(),
        };
        let at = |seq| Folded {
            at: LogEnd { pos: Pos::new(Epoch(1), Seq(seq)), ..LogEnd::default() },
            marks: Marks::default(),
        };
        let (table, lineage, copy) = (TableId(2), Lineage(1), ReplicaId(9));
        let left_here = Left { table, lineage, copy, range: KeyRange::all() };
        let records = [folded(&at(3)), operation(&written), left(&left_here), folded(&at(5))];
        let mut records: Vec<(u64, Vec<u8>)> = (4..).zip(records).collect();
        let found = read(&records).unwrap();
        let (operations, damaged) = (vec![(5, written)], Vec::new());
        assert_eq!(found, Found { folded: Some(at(5)), operations, left: None, last: 7, damaged });
        records.truncate(3);
        assert_eq!(read(&records).unwrap().left, Some(left_here));
        assert!(matches!(read(&[(1, vec![9])]), Err(OplogError::NewerFormat { format: 9 })));
    }

    #[test]
    fn damaged_records_leave_the_others_readable() {
        let written = |seq: u64| Operation {
            id: OpId { writer: Writer(7), seq: OpSeq(seq) },
            stamp: Hlc(9),
            place: Seq(3),
            seen: Known::new(),
            token: None,
            changes: Vec::new(),
        };
        let mut cut = folded(&Folded::default());
        cut.pop();
        let records = [operation(&written(1)), cut, Vec::new(), operation(&written(4))];
        let records: Vec<(u64, Vec<u8>)> = (1..).zip(records).collect();
        let found = read(&records).unwrap();
        assert_eq!((found.damaged, found.folded, found.last), (vec![2, 3], None, 4));
        assert_eq!(found.operations, [(1, written(1)), (4, written(4))]);
    }
}
