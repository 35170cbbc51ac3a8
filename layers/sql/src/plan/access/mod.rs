//! Access paths: what the conditions of a scan say about the keys that it must read.
//!
//! | File | What it holds |
//! |---|---|
//! | `paths.rs` | chooses the keys, the entries or the feed that a scan reads |
//! | `indexes.rs` | finds the expressions and the predicate of an index in a scan |
//! | `conditions.rs`, `operands.rs` | what conditions say about single columns; through sort keys and casts |
//! | `ranges.rs` | conditions as ranges of keys, and orders that keys have |
//! | `seeks.rs` | conditions as ranges of an index |

pub(crate) mod conditions;
pub(crate) mod indexes;
pub(crate) mod operands;
pub(crate) mod paths;
pub(crate) mod ranges;
pub(crate) mod seeks;
