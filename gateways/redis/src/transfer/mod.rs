//! Copies keys into a table and out of it. A thread reads the source, and hands batches of commands to a task.
//!
//! | File | What it holds |
//! |---|---|
//! | `import.rs`, `export.rs` | runs the commands on a table; prints them |
//! | `census.rs` | finds the imported keys that a table in memory has lost |
//! | `server.rs`, `streams.rs` | reads a running server or a table; its streams |
//! | `link.rs`, `tls.rs` | the connection to either; its encryption |
//! | `dump.rs` | verifies and reads an RDB file |
//! | `sink.rs` | turns values into commands of bounded size |

mod census;
mod dump;
mod export;
mod import;
mod link;
mod server;
mod sink;
mod streams;
mod tls;

pub use export::export;
pub use import::{Import, Source};
pub use link::Remote;

use crate::limits::IMPORT_NAMED;
use crate::table::RedisTable;
use ebla_redis::limits::DATABASES;

/// How far an import or an export is.
#[derive(Default, Debug)]
pub struct Report {
    /// The keys of the source, as far as they are known.
    pub expected: u64,
    /// The keys that were read.
    pub keys: u64,
    /// How many things the copy lacks.
    pub left_out: u64,
    /// The first of them, each with the reason.
    pub examples: Vec<String>,
}

impl Report {
    fn leave_out(&mut self, what: String) {
        self.left_out += 1;
        self.examples.extend((self.examples.len() < IMPORT_NAMED).then_some(what));
    }

    fn count(&mut self, batch: &mut sink::Batch) {
        self.expected += batch.expected;
        self.keys += batch.keys;
        batch.left_out.drain(..).for_each(|what| self.leave_out(what));
    }
}

fn database_count(table: &RedisTable) -> u8 {
    if table.has_slots { 1 } else { DATABASES }
}
