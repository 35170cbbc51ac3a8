//! Edits as the client sends them. They are never stored.
//!
//! An edit begins with its kind and its row. Lists of mutations follow as `mutations.rs` says, and other parts are
//! encoded by `borsh`.

use crate::codec::{put, put_bytes, take_bytes};
use crate::filter::Filter;
use crate::limits::GET_INLINE_BYTES;
use crate::mutation::{Modify, Mutation};
use crate::mutations::MutationRef;
use crate::versions::Versions;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use smallvec::SmallVec;
use std::io;

/// The kind of a get that at most limits versions, as most do: `07 · versions (4 LE) · row key`.
const PLAIN_GET: u8 = 7;

/// The kind of a [`Request::Insert`]. The rest is that of a [`Request::Mutate`].
pub(crate) const INSERT: u8 = 8;

/// An edit. At the leader, a list of mutations `M` is still bytes.
#[derive(Clone, Debug)]
pub(crate) enum Request<M = Vec<Mutation>> {
    /// Answered by a page.
    Read(Box<Read>),
    /// Reads one row. Answered by its cells, or by `LONG_ROW`.
    Get { row: Bytes, filter: Filter },
    /// Answered by nothing. An empty token is none.
    Mutate { row: Bytes, mutations: M, token: Option<Bytes> },
    /// The same, but it fails if it would replace the value of a cell.
    Insert { row: Bytes, mutations: M, token: Option<Bytes> },
    /// Answered by one byte: 1 if the predicate gave a cell.
    Check { row: Bytes, predicate: Filter, then: M, otherwise: M },
    /// Answered by the new cells.
    Modify { row: Bytes, rules: Vec<Modify> },
    /// Deletes the rows of a range that lie in the tablet of its start. Answered as `Describe` is.
    DropRows { rows: KeyRange },
    /// Answered by a [`Tablet`]: the one of this row.
    Describe { row: Bytes },
}

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        self.to_vec().into()
    }

    pub(crate) fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let put_all =
            |list: &[Mutation], out: &mut Vec<u8>| list.iter().for_each(|one| MutationRef::of(one).put(out));
        match self {
            Self::Read(read) => put(read, begin(0, &[], 128, &mut out)),
            Self::Get { row, filter } => out = get(row, filter).into_vec(),
            Self::Mutate { row, mutations, token } | Self::Insert { row, mutations, token } => {
                out = mutate(row, 0);
                if matches!(self, Self::Insert { .. }) {
                    out[0] = INSERT;
                }
                set_token(&mut out, token.as_deref().unwrap_or_default());
                put_all(mutations, &mut out);
            }
            Self::Check { row, predicate, then, otherwise } => {
                let mut first = Vec::new();
                put_all(then, &mut first);
                put(predicate, begin(3, row, 128 + first.len(), &mut out));
                put_bytes(&first, &mut out);
                put_all(otherwise, &mut out);
            }
            Self::Modify { row, rules } => put(rules, begin(4, row, 64, &mut out)),
            Self::DropRows { rows } => put(rows, begin(5, &[], 64, &mut out)),
            Self::Describe { row } => drop(begin(6, row, 0, &mut out)),
        }
        out
    }
}

/// A [`Request::Get`] from borrowed parts.
pub(crate) fn get(row: &[u8], filter: &Filter) -> SmallVec<u8, GET_INLINE_BYTES> {
    let versions = match filter {
        Filter::Pass => u32::MAX,
        Filter::CellsPerColumn(versions) => *versions,
        _ => {
            let mut out = Vec::new();
            put(filter, begin(1, row, 64, &mut out));
            return out.into();
        }
    };
    let mut out = SmallVec::new();
    [&[PLAIN_GET][..], &versions.to_le_bytes(), row].iter().for_each(|part| out.extend(*part));
    out
}

/// The row and the versions of a plain get.
pub(crate) fn plain_get(edit: &[u8]) -> Option<(&[u8], u32)> {
    let (versions, row) = edit.strip_prefix(&[PLAIN_GET])?.split_first_chunk()?;
    Some((row, u32::from_le_bytes(*versions)))
}

/// Begins a [`Request::Mutate`] without a token. About so many bytes of mutations follow.
pub(crate) fn mutate(row: &[u8], bytes: usize) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&[], begin(2, row, bytes, &mut out));
    out
}

/// Replaces the token of an edit that [`mutate`] has begun.
pub(crate) fn set_token(edit: &mut Vec<u8>, token: &[u8]) {
    let rest = &mut &edit[1..];
    let [start, end] = [(); 2].map(|()| take_bytes(rest).map_or(0, |_| edit.len() - rest.len()));
    let mut encoded = Vec::new();
    put_bytes(token, &mut encoded);
    edit.splice(start..end, encoded);
}

/// Begins an edit whose other parts have about so many bytes.
fn begin<'a>(kind: u8, row: &[u8], bytes: usize, out: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
    *out = Vec::with_capacity(4 + row.len() + bytes);
    out.push(kind);
    put_bytes(row, out);
    out
}

impl Request<Bytes> {
    pub(crate) fn decode(edit: &Bytes) -> io::Result<Self> {
        if let Some((row, versions)) = plain_get(edit) {
            return Ok(Self::Get { row: edit.slice_ref(row), filter: Filter::CellsPerColumn(versions) });
        }
        let from = &mut &edit[..];
        let part = |from: &mut &[u8]| {
            take_bytes(from).map(|part| edit.slice_ref(part)).ok_or_else(|| io::Error::other("it ends early"))
        };
        let (kind, row) = (u8::deserialize(from)?, part(from)?);
        Ok(match kind {
            0 => Self::Read(borsh::from_slice(from)?),
            1 => Self::Get { row, filter: borsh::from_slice(from)? },
            2 | INSERT => {
                let token = Some(part(from)?).filter(|token| !token.is_empty());
                let mutations = edit.slice_ref(from);
                if kind == INSERT {
                    Self::Insert { row, token, mutations }
                } else {
                    Self::Mutate { row, token, mutations }
                }
            }
            3 => {
                let (predicate, then) = (BorshDeserialize::deserialize(from)?, part(from)?);
                Self::Check { row, predicate, then, otherwise: edit.slice_ref(from) }
            }
            4 => Self::Modify { row, rules: borsh::from_slice(from)? },
            5 => Self::DropRows { rows: borsh::from_slice(from)? },
            6 => Self::Describe { row },
            _ => return Err(io::Error::other("its kind is unknown")),
        })
    }
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Read {
    /// A stored key that finds the tablet.
    pub key: Bytes,
    /// Stored keys, in the order of the read.
    pub spans: Vec<KeyRange>,
    pub is_reversed: bool,
    pub filter: Filter,
    /// Chooses the rows of samples.
    pub seed: u64,
    pub rows_max: u64,
    /// Continues the first row of the first span.
    pub within: Option<Progress>,
}

/// How far a row was read. Each condition of the filter takes a pass over the row, and the result takes the last.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Progress {
    /// The outcomes of the first conditions.
    pub decided: Vec<bool>,
    /// The cells that each limit and offset has seen in this pass.
    pub counts: Vec<u32>,
    /// Cells that this pass has seen of a packed row.
    pub cells: usize,
    /// Where it continues in a spilled row.
    pub next: Option<Bytes>,
    /// The column of its last cell, and how many versions of it were seen.
    pub versions: Versions,
    /// Whether the result has a cell yet.
    pub has_cells: bool,
}

/// Where a page has ended.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Next {
    /// So many spans were read to their end.
    pub spans_done: usize,
    /// What is left of the span after them; none if all of it is.
    pub rest: Option<KeyRange>,
    /// Its first row is read in part.
    pub within: Option<Progress>,
    /// A stored key nearer to the rest. A reverse read has come to a tablet that lies too low.
    pub elsewhere: Option<Bytes>,
    /// The last row that was read to its end, with or without a result.
    pub scanned: Option<Bytes>,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Tablet {
    /// The first row of the next tablet.
    pub end: Option<Bytes>,
    /// An estimate.
    pub bytes: u64,
}
