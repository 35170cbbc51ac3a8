//! The write of one row. It is encoded as it is built, so a mutation is copied once and needs no allocation.

use crate::mutation::{Mutation, Time};
use crate::mutations::MutationRef;
use crate::request;
use bytes::Bytes;

/// The mutations of one row. They run in order, and take effect together.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct RowWrite {
    pub(crate) row: Bytes,
    pub(crate) edit: Vec<u8>,
}

impl RowWrite {
    /// A write of these mutations.
    pub fn new(row: impl Into<Bytes>, mutations: Vec<Mutation>) -> Self {
        let mut write =
            Self::with_capacity(row, mutations.iter().map(|one| MutationRef::of(one).bytes()).sum());
        mutations.into_iter().for_each(|mutation| MutationRef::of(&mutation).put(&mut write.edit));
        write
    }

    /// A write without mutations, with space for about so many bytes of them.
    pub fn with_capacity(row: impl Into<Bytes>, bytes: usize) -> Self {
        let row = row.into();
        Self { edit: request::mutate(&row, bytes), row }
    }

    /// Adds a [`Mutation::Set`] of borrowed parts.
    pub fn set(&mut self, family: &str, qualifier: &[u8], time: Time, value: &[u8]) {
        MutationRef::Set((family, qualifier), time, value).put(&mut self.edit);
    }

    /// Makes the write fail with `BAD_REQUEST` if a set finds another value in the cell of its time, or without a time in
    /// the newest cell of its column. A set that finds its own value is skipped. The write then needs the right `read` too.
    pub fn unless_replacing(mut self) -> Self {
        self.edit[0] = request::INSERT;
        self
    }

    /// Names the write. For 15 minutes, another write of the row with this token succeeds and changes nothing.
    pub fn token(mut self, token: impl AsRef<[u8]>) -> Self {
        request::set_token(&mut self.edit, token.as_ref());
        self
    }
}
