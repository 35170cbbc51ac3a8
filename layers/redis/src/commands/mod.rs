//! What each command does. Port, `COMMAND`, transactions and scripts all use one table.
//!
//! A command checks its arguments in Redis's order, so that the same error wins.
//!
//! | File | What it holds |
//! |---|---|
//! | `command.rs`, `table.rs` | what is known of a command, and its checks; all commands |
//! | `strings.rs`, `lcs.rs`, `hashes.rs`, `sets.rs`, `lists.rs`, `streams/` | those of one type |
//! | `bits.rs`, `bitfield.rs` | strings as bitmaps; integers within them |
//! | `sorted.rs`, `ranges.rs` | sorted sets; their ranges |
//! | `combine.rs` | unions, intersections and differences |
//! | `pops.rs` | pops of lists and sorted sets, and how they block |
//! | `keys.rs`, `expiry.rs`, `scans.rs` | keys of any type; their expiry; walks through a database |
//! | `transaction.rs`, `scripts.rs`, `server.rs`, `time.rs` | `WATCH` and `EXEC`; `EVAL` and `SCRIPT`; commands without keys; `TIME` |

mod bitfield;
mod bits;
mod combine;
mod command;
mod expiry;
mod hashes;
mod keys;
mod lcs;
mod lists;
mod pops;
mod ranges;
mod scans;
mod scripts;
mod server;
mod sets;
mod sorted;
mod streams;
mod strings;
mod table;
mod time;
mod transaction;

pub use command::Command;
pub(crate) use command::flags;
pub use server::database;
pub use transaction::watched_since;
