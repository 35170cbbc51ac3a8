//! How keys and their members are rows. Every key has a *head*, and every change rewrites it.
//!
//! | Form | For | Why |
//! |---|---|---|
//! | packed in the head | strings, and up to one page of members | a row in memory costs 200 bytes |
//! | a row for each member | larger hashes and sets; scores of sorted sets | one lookup finds a member |
//! | a tree of pages, with counts | lists, streams, and the order of sorted sets | a rank takes a few lookups |
//!
//! Trees need no scan. That matters for queues: a scan for the first element would pass all that were deleted.
//!
//! | File | What it holds |
//! |---|---|
//! | `keys.rs`, `head.rs` | the keys of rows; the value of a head |
//! | `context.rs` | what a command sees: rows, time, rights and budgets |
//! | `keyspace.rs` | finds, writes and expires heads |
//! | `channels.rs` | messages and keyspace events |
//! | `patterns.rs` | the patterns that have subscribers |
//! | `page.rs`, `tree.rs` | one page; the tree |
//! | `garbage.rs` | large removals, and the sweep that follows them |
//! | `members.rs`, `sorted.rs`, `stream.rs` | hashes and sets; sorted sets; streams |

pub(crate) mod channels;
mod context;
mod garbage;
mod head;
pub(crate) mod keys;
mod keyspace;
mod members;
mod page;
mod patterns;
pub(crate) mod sorted;
pub(crate) mod stream;
mod tree;

pub(crate) use context::{Context, Cx, Fail, Mode, Result, damaged, random_below, too_slow, undone};
pub(crate) use head::{Head, Kind};
pub(crate) use keyspace::WRONG_TYPE;

/// A field with its value, or a key of a tree with its value.
pub(crate) type Item = (bytes::Bytes, bytes::Bytes);
