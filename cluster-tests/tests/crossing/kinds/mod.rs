//! The kinds of data. Each one stores the entries of the model in its own way.
//!
//! | File | Kinds |
//! |---|---|
//! | `rows.rs` | rows on disk, in memory, in a `crdt` table, and with a schema |
//! | `shapes.rs` | logs, series, wide rows and files |
//! | `derived.rs` | indexes, materialized views and search |
//! | `redis.rs` | Redis tables |
//! | `replica.rs` | offline replicas |
//! | `transactions.rs` | rows that transactions write across tablets |
//! | `constraints.rs` | a table with a unique constraint and a foreign key |

mod constraints;
mod derived;
mod redis;
mod replica;
mod rows;
mod shapes;
mod transactions;

pub use constraints::Constraints;
pub use derived::{Index, Search, View};
pub use redis::Redis;
pub use replica::Replica;
pub use rows::{Crdt, Memory, Rows, Typed};
pub use shapes::{Files, Log, Series, Wide};
pub use transactions::Transactions;

use crate::matrix::Row;
use crate::model::{Action, Entry, Model, Write};
use crate::shell::{ebla, text};
use crate::table::Table;
use anyhow::{Context as _, Result};
use serde_json::Value as Json;

/// A kind needs the first four methods. The others have the behaviour of plain rows.
pub trait Kind: Row + Sync {
    fn create(&self, table: &Table) -> Result<()>;

    fn write(&self, table: &Table, write: &Write) -> Result<()>;

    /// Changes a definition to `table.version`, and applies the effect on the data to the model.
    fn redefine(&self, table: &Table, model: &mut Model) -> Result<()>;

    /// Reads the entries of all owners, or of one with a prefix such as `ann/`.
    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>>;

    /// Applies a write to the model.
    fn apply(&self, model: &mut Model, write: &Write) {
        match write.action {
            Action::Put | Action::Add(_) => model.entries.insert(write.key.clone(), write.number),
            Action::Delete => model.entries.remove(&write.key),
        };
    }

    /// Text that first travels in the request that commits the write.
    fn marker(&self, write: &Write) -> String {
        write.key.clone()
    }

    /// The feed that maintains it.
    fn feed(&self) -> Option<&'static str> {
        None
    }

    /// Does what the manual asks of a user after the table has gone back, and has lost these entries.
    fn recover(&self, table: &Table, _lost: &[Entry]) -> Result<()> {
        self.feed().map_or(Ok(()), |feed| ebla!(table, "feed wait {feed}").map(drop))
    }

    /// Checks what its reads do not show.
    fn verify(&self, _: &Table, _: &Model) -> Result<()> {
        Ok(())
    }

    /// Returns what [`Self::load`] takes.
    fn export(&self, table: &Table) -> Result<String> {
        table.shell.pipe(&format!("export {table}"), "")
    }

    fn load(&self, table: &Table, export: &str) -> Result<()> {
        table.shell.pipe(&format!("load {table} - --format jsonl"), export).map(drop)
    }
}

fn entry(key: &Json, number: &Json) -> Result<Entry> {
    let parsed = text(number).trim_end_matches(".0").parse();
    Ok((text(key), parsed.with_context(|| format!("{key} has the value {number}"))?))
}

/// Changes a setting of a table that has no other definition.
fn change_setting(table: &Table) -> Result<()> {
    ebla!(table, "table set {table} --split-size {}GiB", table.version).map(drop)
}
