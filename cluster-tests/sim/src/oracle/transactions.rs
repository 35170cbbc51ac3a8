//! What the clients of transactions read, asked and were told.

use super::Outcome;
use bytes::Bytes;
use ebla_kernel::entry::{Entry, Payload};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Epoch;
use ebla_kernel::op::{Token, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::{Part, Record};
use std::collections::BTreeMap;

/// A read of a span in one tablet.
#[derive(Clone, Debug)]
pub struct Read {
    /// The keys.
    pub span: KeyRange,
    /// The timestamp.
    pub at: Hlc,
    /// The epoch that served it.
    pub epoch: Epoch,
    /// Whether it came with a row lock.
    pub is_locked: bool,
    /// The newest version of each row, live or not.
    pub rows: BTreeMap<Bytes, Version>,
}

/// A transaction whose commit was sent.
#[derive(Clone, Debug)]
pub struct Submitted {
    /// When it began, in microseconds.
    pub began_us: u64,
    /// What it has read.
    pub reads: Vec<Read>,
    /// Its operations and checks.
    pub part: Part,
    /// When the client of one with writes was told, and what.
    pub ended: Option<(u64, Outcome)>,
    /// When the client of one without writes was told that it is valid.
    pub validated_us: Option<u64>,
}

impl Submitted {
    /// When its client learned that it has committed.
    #[must_use]
    pub fn committed_us(&self) -> Option<u64> {
        if let Some((us, Outcome::Committed(_))) = self.ended { Some(us) } else { self.validated_us }
    }
}

/// The write or transaction whose changes an entry has.
#[must_use]
pub fn writer(entry: &Entry) -> Option<Token> {
    if let Payload::Transaction(Record::Resolve { token, committed: Some(_), .. }) = entry.payload {
        return Some(token);
    }
    let Payload::Write(write) = &entry.payload else { return None };
    write.token
}
