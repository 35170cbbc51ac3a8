//! The index of one part.
//!
//! | File | What it holds |
//! |---|---|
//! | `files.rs`, `sealed.rs` | opens, writes and commits it; the directory of an encrypted table |
//! | `part.rs` | its sink, and the snapshots that searches use |
//! | `snapshot.rs` | one state of it |
//! | `survey.rs`, `collect.rs` | the first phase of a search; the second |
//! | `trie.rs`, `typo.rs` | find typos faster than the dictionary |

mod collect;
mod files;
mod part;
mod sealed;
mod snapshot;
mod survey;
mod trie;
mod typo;

pub(crate) use collect::{Found, Hit, Place, Wanted, collect};
#[cfg(test)]
pub(crate) use files::Files;
pub(crate) use part::PartIndex;
pub(crate) use snapshot::Snapshot;
pub(crate) use survey::survey;
