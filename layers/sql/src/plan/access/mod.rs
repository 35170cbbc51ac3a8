//! Access paths: what the conditions of a scan say about the keys that it must read.
//!
//! | File | What it holds |
//! |---|---|
//! | `conditions.rs`, `operands.rs` | what conditions say about single columns; through sort keys and casts |
//! | `ranges.rs` | conditions as ranges of keys, and orders that keys have |
//! | `seeks.rs` | conditions as ranges of an index |

pub(crate) mod conditions;
pub(crate) mod operands;
pub(crate) mod ranges;
pub(crate) mod seeks;
