//! Reads a record so that its keys and values stay parts of its bytes.
//!
//! borsh copies each of them, and a follower reads thousands of rows for each sync. This file knows the layout of
//! writes of plain values. It leaves all other changes and records to borsh, and all errors.

use super::{ENTRY_FORMAT_PLAIN, Entry, EntryError, Payload, WriteRecord};
use crate::op::{Body, Change};
use borsh::BorshDeserialize;
use bytes::Bytes;

/// The number of [`Payload::Write`] in a record.
const WRITE: u8 = 1;

/// That of [`Change::Put`].
const PUT: u8 = 0;

/// That of [`Body::Value`].
const VALUE: u8 = 1;

/// The shortest change is a range tombstone over all keys.
const CHANGE_BYTES_MIN: usize = 6;

impl Entry {
    /// As [`Self::decode`]. A key or value that is kept holds all of `record` in memory.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_shared(record: &Bytes) -> Result<Self, EntryError> {
        Reader { record, rest: record }.write().map_or_else(|| Self::decode(record), Ok)
    }
}

/// Reads a record from left to right. Each method gives none if something else stands there.
#[derive(Clone, Copy)]
struct Reader<'a> {
    record: &'a Bytes,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn write(mut self) -> Option<Entry> {
        self.expect(ENTRY_FORMAT_PLAIN)?;
        let (pos, prev, hash, ts) = self.read()?;
        self.expect(WRITE)?;
        let (token, level) = self.read()?;
        let (changes, results) = (self.changes()?, self.read()?);
        let payload = Payload::Write(WriteRecord { token, level, changes, results });
        self.rest.is_empty().then_some(Entry { pos, prev, hash, ts, payload })
    }

    fn changes(&mut self) -> Option<Vec<Change>> {
        let count = self.length().filter(|count| *count <= self.rest.len() / CHANGE_BYTES_MIN)?;
        let mut changes = Vec::with_capacity(count);
        for _ in 0..count {
            let before = *self;
            changes.push(self.plain_put().or_else(|| {
                *self = before;
                self.read()
            })?);
        }
        Some(changes)
    }

    fn plain_put(&mut self) -> Option<Change> {
        self.expect(PUT)?;
        let key = self.bytes()?;
        self.expect(VALUE)?;
        Some(Change::Put { key, body: Body::Value(self.bytes()?), expires_ms: self.read()? })
    }

    fn bytes(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        Some(self.record.slice_ref(self.rest.split_off(..length)?))
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(self.read::<u32>()?).ok()
    }

    fn expect(&mut self, byte: u8) -> Option<()> {
        (*self.rest.split_off_first()? == byte).then_some(())
    }

    fn read<T: BorshDeserialize>(&mut self) -> Option<T> {
        T::deserialize(&mut self.rest).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::LogEnd;
    use crate::hlc::Hlc;
    use crate::ids::Epoch;
    use crate::op::{AckLevel, Cause, OpResult, Token};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn record(changes: Vec<Change>) -> Vec<u8> {
        let token = Some(Token { issued_ms: 1, client: 2, seq: 3 });
        let results = vec![OpResult::Done; changes.len()];
        let write = WriteRecord { token, level: AckLevel::Copies(2), changes, results };
        LogEnd::default().follow(Epoch(1), Hlc(5), Payload::Write(write)).encode()
    }

    fn change() -> impl Strategy<Value = Change> {
        let bytes = || vec(any::<u8>(), 0..8).prop_map(Bytes::from);
        let body = prop_oneof![
            8 => bytes().prop_map(Body::Value),
            1 => bytes().prop_map(Body::Sealed),
            2 => any::<i64>().prop_map(Body::Counter),
            2 => Just(Body::Tombstone(Cause::Deleted)),
        ];
        prop_oneof![
            4 => (bytes(), body, any::<Option<u64>>())
                .prop_map(|(key, body, expires_ms)| Change::Put { key, body, expires_ms }),
            1 => (bytes(), proptest::option::of(bytes())).prop_map(|(from, to)| Change::RangeTombstone { from, to }),
        ]
    }

    #[test]
    fn plain_values_are_parts_of_the_record_also_behind_other_changes() {
        let put = |body| Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: Some(7) };
        let record =
            Bytes::from(record(vec![put(Body::Counter(1)), put(Body::Value(Bytes::from_static(b"v")))]));
        let entry = Entry::decode_shared(&record).unwrap();
        let [_, Change::Put { key, body: Body::Value(value), .. }] = entry.changes() else {
            panic!("{entry:?}")
        };
        assert!([key, value].iter().all(|part| record.as_ptr_range().contains(&part.as_ptr())));
    }

    proptest! {
        #[test]
        fn whole_changed_and_cut_records_read_as_with_borsh(
            changes in vec(change(), 0..5),
            damage in vec(any::<(Index, u8)>(), 0..3),
            cut: Option<Index>,
        ) {
            let mut record = record(changes);
            for (at, byte) in damage {
                *at.get_mut(&mut record) = byte;
            }
            record.resize(cut.map_or(record.len(), |cut| cut.index(record.len() + 4)), 0);
            let record = Bytes::from(record);
            prop_assert_eq!(Entry::decode_shared(&record), Entry::decode(&record));
        }
    }
}
